//! Tells the senders whose clients are blocked that a key was written.
//!
//! This state only saves time. If it is lost with its runner, the senders find out by trying again.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::Mono;

use super::RunnerEffect;
use super::run::Run;

/// Waiters try again every second, which renews their entries.
const KEPT_FOR: Duration = Duration::from_secs(3);

/// For each key, the links on which a command has found it empty, and when. The local sender has no link.
#[derive(Debug, Default)]
pub(super) struct Announcements(BTreeMap<Bytes, BTreeMap<Option<u64>, Mono>>);

impl Announcements {
    /// The announcements of a run that was committed. They must follow its results.
    pub(super) fn on_run(&mut self, now: Mono, run: &Run) -> impl Iterator<Item = RunnerEffect> + use<> {
        let mut filled: BTreeMap<Option<u64>, Vec<Bytes>> = BTreeMap::new();
        for (batch, blocked, writes) in run.effects() {
            for (key, _) in writes.iter().filter(|(_, state)| state.value.is_some()) {
                for link in self.0.remove(key).into_iter().flat_map(BTreeMap::into_keys) {
                    filled.entry(link).or_default().push(key.clone());
                }
            }
            for key in blocked.into_iter().flat_map(|blocked| &blocked.keys) {
                self.0.entry(key.clone()).or_default().insert(batch.caller.link, now);
            }
        }
        filled.into_iter().map(|(link, keys)| RunnerEffect::Filled(link, keys))
    }

    pub(super) fn expire(&mut self, now: Mono) {
        self.0.retain(|_, links| {
            links.retain(|_, since| now.since(*since) < KEPT_FOR);
            !links.is_empty()
        });
    }
}
