//! Keeps the alert rules in the operator's directory at the release of `kvctl`.
//!
//! The operator may edit them. A copy of the unedited rules shows which release they are from, so edits last until the next one.

use std::path::Path;

use super::read_text;
use crate::output::answer::Answer;
use crate::output::files::{self, Readers};

const RULES: &str = include_str!("../../../../docs/operations/alerts.yml");
const IN_USE: &str = "prometheus/quorate/alerts.yml";
const UNEDITED: &str = "prometheus/alerts.yml.unedited";
const PREVIOUS: &str = "prometheus/alerts.yml.previous";

pub(super) fn write(dir: &Path) -> Result<(), Answer> {
    [IN_USE, UNEDITED].iter().try_for_each(|name| files::replace(&dir.join(name), RULES, Readers::Owner))
}

/// Replaces the rules of another release. Returns a warning if there were any.
pub(super) fn renew(dir: &Path) -> Option<String> {
    let text = |name| read_text(&dir.join(name)).ok();
    let old = text(IN_USE).filter(|_| text(UNEDITED).as_deref() != Some(RULES))?;
    if old == RULES {
        // A directory that can only be read still gives bundles.
        let _ = write(dir);
        return None;
    }
    Some(match files::replace(&dir.join(PREVIOUS), &old, Readers::Owner).and_then(|()| write(dir)) {
        Ok(()) => format!(
            "WARN  {IN_USE} now has the rules of this release: repeat any edits of yours from {PREVIOUS}, and copy it \
             to Prometheus\n"
        ),
        Err(_) => format!("WARN  {IN_USE} lacks the rules of this release, and can't be written\n"),
    })
}
