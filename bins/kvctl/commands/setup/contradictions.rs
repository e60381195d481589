//! Finds the files of the operator's directory that contradict each other.
//!
//! A contradiction that would reach a machine is an error. Any other is a warning, so that it can't prolong an outage.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use quorate_auth::SecretHash;
use quorate_config::Config;
use quorate_server::{check_files, read_secret};
use serde_json::Value;

use super::backup_settings::temporary_key;
use super::{BACKUP_ENV, CA, CONFIG, PROMETHEUS, USERS, read_text, targets};
use crate::commands::{cert, user};
use crate::output::answer::Answer;
use crate::output::files::{refused, unusable};

/// The file `NAME.secret` of each user that has one. Refuses a secret that the users file does not have.
pub(super) fn secret_files(dir: &Path) -> Result<BTreeMap<String, PathBuf>, Answer> {
    let mut found = BTreeMap::new();
    for (name, user) in user::read_file(&dir.join(USERS))? {
        let files = [dir.to_owned(), dir.join(PROMETHEUS)].map(|dir| dir.join(format!("{name}.secret")));
        for file in files.into_iter().filter(|file| file.exists()) {
            let hash = SecretHash::of(&read_secret(&file).map_err(|error| unusable("read", &file, &error))?);
            if !user.secrets.contains(&hash.0) {
                let why = format!("{} is not a secret of {name} in {USERS}", file.display());
                let advice = format!(
                    "if the cluster accepts that file, give {name} the line `secret = \"{hash}\"` in {USERS}; otherwise put \
                     the current secret into the file"
                );
                return Err(refused(&why, &advice));
            }
            found.insert(name.clone(), file);
        }
    }
    Ok(found)
}

/// Refuses a certificate that does not fit its key, the CA, the cluster or the address of `node`, or that has expired.
pub(super) fn check_certificate(config: &Config, node: &str) -> Result<(), Answer> {
    // Only `setup install` can check settings that name files on the machines.
    let mut named = [&*config.tls.ca, &*config.auth.users_file].into_iter().chain(config.client_ca());
    if !named.all(Path::exists) {
        return Ok(());
    }
    let advice =
        "correct the directory; `kvctl cert renew` makes certificates that fit its configuration and CA";
    check_files(config, node).map_err(|why| refused(&format!("{node} would not start: {why}"), advice))
}

/// A line for each contradiction that does not affect the bundle of `node`.
pub(super) fn warnings(dir: &Path, config: &Config, node: &str) -> Result<String, Answer> {
    let (mut found, text) = (Vec::new(), |name: &str| read_text(&dir.join(name)).ok());
    if text(&format!("{PROMETHEUS}/ca.crt")).is_some_and(|copy| Some(copy) != text(CA)) {
        found.push(format!(
            "{PROMETHEUS}/ca.crt differs from {CA}, so scrapes may fail: copy that file over it"
        ));
    }
    if text(&format!("{PROMETHEUS}/targets.json")).is_some_and(|json| !lists(&json, &targets(config))) {
        let expected = targets(config).join(", ");
        found.push(format!("{PROMETHEUS}/targets.json differs from the nodes in {CONFIG}: list {expected}"));
    }
    for seed in config.seeds().iter().filter(|seed| config.nodes.iter().all(|node| node.addr != **seed)) {
        found.push(format!("the seed {seed} in {CONFIG} is not the address of any of its nodes"));
    }
    if config.tls.ca.with_extension("key").exists()
        && let Err(refusal) = cert::prepare_further(config, node, Vec::new())
    {
        found.push(format!(
            "no certificate can be renewed: {}",
            refusal.json["error"].as_str().unwrap_or_default()
        ));
    }
    let may_back_up = user::read_file(&dir.join(USERS))?
        .get("backup")
        .is_some_and(|user| user.operate && user.read.iter().any(|it| it == "*"));
    if dir.join(BACKUP_ENV).exists() && !may_back_up {
        found
            .push(format!("{BACKUP_ENV} needs a user backup with `operate` and `read = [\"*\"]` in {USERS}"));
    }
    found.extend(temporary_key(dir).map(str::to_owned));
    Ok(found.iter().flat_map(|line| ["WARN  ", line, "\n"]).collect())
}

/// Whether the groups of targets in `json` together have exactly the `expected` ones.
fn lists(json: &str, expected: &[&str]) -> bool {
    let groups: Vec<Value> = serde_json::from_str(json).unwrap_or_default();
    let listed = groups.iter().filter_map(|group| group["targets"].as_array()).flatten();
    listed.filter_map(Value::as_str).collect::<BTreeSet<_>>() == expected.iter().copied().collect()
}
