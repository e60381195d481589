//! The keys that a runner evicts next.
//!
//! It scans the ring, whose order does not depend on the age of keys, and keeps the oldest quarter of each sample. If few keys may be
//! evicted, the sample goes on once round the ring. The runner then knows all of them, and learns the further ones from its own
//! commits. Either way it scans a bounded number of keys for each one that may be evicted, however many others there are.
//!
//! A candidate may be outdated, because the run that evicts it compares its version first.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Evict, PARTITIONS, Version, mutant};

use super::host::Tickets;
use super::key_scan::Survey;
use super::view::{States, View};
use super::{Context, RunnerEffect};

/// The fewest candidates with which a sample ends early.
const SAMPLE_KEYS: usize = 2_048;
/// One in so many keys of a sample is evicted.
const OLDEST_ONE_IN: usize = 4;
/// If less than one in so many keys may be evicted, remembering all of those costs less than scanning again.
const SPARSE_ONE_IN: usize = 16;

/// Which keys are candidates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Extent {
    /// The oldest of the last sample.
    #[default]
    Oldest,
    /// Those that the scan has `found` since the sample began, less those that runs have `taken`. It `follows_writes` if it also has
    /// all that were written since the scan began, so that none is missing once that has gone round the ring.
    Sample { found: usize, taken: usize, follows_writes: bool },
    /// All that may be evicted. Above `len_max`, the expired ones are dropped.
    All { len_max: usize },
}

#[derive(Debug, Default)]
pub(super) struct Candidates {
    extent: Extent,
    versions: BTreeMap<Bytes, Version>,
    /// The same, each with its expiry.
    by_age: BTreeMap<(Version, Bytes), Option<u64>>,
    survey: Option<Survey>,
}

impl Candidates {
    /// Drops expired candidates, and searches if there are none.
    pub(super) fn poll(
        &mut self,
        cx: &Context,
        (policy, view): (Evict, &View),
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) {
        while let Some(oldest) = self.by_age.first_entry().filter(|it| has_passed(*it.get(), cx.now.wall_ms))
        {
            self.versions.remove(&oldest.remove_entry().0.1);
        }
        loop {
            if self.extent == Extent::Oldest && self.by_age.is_empty() {
                self.extent = Extent::Sample { found: 0, taken: 0, follows_writes: self.survey.is_none() };
                self.survey.get_or_insert_with(|| Survey::new(cx)).restart_counts();
                self.on_written(&view.unstored, policy);
            }
            let (Extent::Sample { found, follows_writes, .. }, Some(survey)) =
                (&mut self.extent, &mut self.survey)
            else {
                return;
            };
            let Some(mut page) = survey.next_page(cx, tickets, out) else { return };
            page.entries
                .retain(|(key, it)| policy.takes(it.expiry.at_ms) && view.unstored_state(key).is_none());
            *found += page.entries.len();
            let (is_dense, len_max) = (*found >= sparse_max(survey.keys), 2 * sparse_max(survey.keys));
            let (is_whole, follows_writes) = (survey.partitions == PARTITIONS, *follows_writes);
            page.entries
                .iter()
                .for_each(|(key, record)| self.insert(key, record.version, record.expiry.at_ms));
            self.survey.take_if(|_| is_whole);
            if is_whole && follows_writes {
                self.extent = Extent::All { len_max };
            } else if is_whole || is_dense {
                self.keep_oldest(self.oldest_of_sample());
            }
        }
    }

    pub(super) fn survey(&self) -> Option<&Survey> {
        self.survey.as_ref()
    }

    pub(super) fn survey_mut(&mut self) -> Option<&mut Survey> {
        self.survey.as_mut()
    }

    /// How many may be evicted now. A long sample gives its oldest before it ends.
    pub(super) fn available(&self) -> usize {
        match (self.extent, &self.survey) {
            (Extent::Sample { .. }, Some(survey)) if survey.keys < SPARSE_ONE_IN * SAMPLE_KEYS => 0,
            _ => self.oldest_of_sample(),
        }
    }

    /// Whether the keyspace has no key that may be evicted.
    pub(super) fn are_exhausted(&self) -> bool {
        matches!(self.extent, Extent::All { .. }) && self.by_age.is_empty()
    }

    /// They stay here until a run has looked at them.
    pub(super) fn oldest(&self, wanted: usize) -> Vec<(Bytes, Version)> {
        self.by_age
            .keys()
            .take(wanted.min(self.available()))
            .map(|(version, key)| (key.clone(), *version))
            .collect()
    }

    pub(super) fn on_written(&mut self, writes: &States, policy: Evict) {
        let follows_writes =
            matches!(self.extent, Extent::All { .. } | Extent::Sample { follows_writes: true, .. });
        for (key, state) in writes.iter().filter(|(key, _)| !key.starts_with(&RESERVED_KEY_PREFIX)) {
            mutant!(forgetting::NewerWriteEvicted if state.value.is_some() && self.versions.contains_key(key) => continue);
            self.forget(key);
            let expires_at_ms = state.summary().expires_at_ms();
            let is_wanted = follows_writes && state.value.is_some() && policy.takes(expires_at_ms);
            if let Some(version) = state.version.filter(|_| is_wanted) {
                self.insert(key, version, expires_at_ms);
            }
        }
    }

    /// Bounds the memory for the written keys, at a constant cost for each.
    pub(super) fn shorten(&mut self, wall_ms: u64) {
        match (&mut self.extent, &self.survey) {
            (Extent::Sample { follows_writes, .. }, Some(survey)) => {
                *follows_writes &= self.by_age.len() <= 2 * sparse_max(survey.keys);
            }
            (&mut Extent::All { len_max }, _) if self.by_age.len() > len_max => {
                for ((_, key), _) in self.by_age.extract_if(.., |_, at_ms| has_passed(*at_ms, wall_ms)) {
                    self.versions.remove(&key);
                }
                if self.by_age.len() > len_max * 3 / 4 {
                    self.keep_oldest(self.by_age.len() / OLDEST_ONE_IN);
                }
            }
            _ => {}
        }
    }

    /// A run has looked at `keys`.
    pub(super) fn remove(&mut self, keys: &[(Bytes, Version)]) {
        for (key, version) in keys {
            if self.versions.get(key) == Some(version) {
                self.forget(key);
            }
        }
        if let Extent::Sample { taken, .. } = &mut self.extent {
            *taken += keys.len();
        }
    }

    /// A run could not read `keys`. They must not hold up the others, so they are left to a later sample.
    pub(super) fn give_up(&mut self, keys: &[(Bytes, Version)]) {
        self.remove(keys);
        if !keys.is_empty() {
            self.extent = Extent::Oldest;
        }
    }

    fn insert(&mut self, key: &[u8], version: Version, expires_at_ms: Option<u64>) {
        if !self.versions.contains_key(key) {
            // A key is a slice of its page or command, which it would keep in memory.
            let key = Bytes::copy_from_slice(key);
            self.versions.insert(key.clone(), version);
            self.by_age.insert((version, key), expires_at_ms);
        }
    }

    fn forget(&mut self, key: &[u8]) {
        if let Some((key, version)) = self.versions.remove_entry(key) {
            self.by_age.remove(&(version, key));
        }
    }

    /// How many are old enough to be evicted.
    fn oldest_of_sample(&self) -> usize {
        let Extent::Sample { found, taken, .. } = self.extent else { return self.by_age.len() };
        found.div_ceil(OLDEST_ONE_IN).saturating_sub(taken).min(self.by_age.len())
    }

    fn keep_oldest(&mut self, kept: usize) {
        self.by_age = std::mem::take(&mut self.by_age).into_iter().take(kept).collect();
        self.versions = self.by_age.keys().map(|(version, key)| (key.clone(), *version)).collect();
        self.extent = Extent::Oldest;
    }
}

/// The most candidates among `passed` keys that count as few.
fn sparse_max(passed: usize) -> usize {
    SAMPLE_KEYS.max(passed / SPARSE_ONE_IN)
}

fn has_passed(expires_at_ms: Option<u64>, wall_ms: u64) -> bool {
    expires_at_ms.is_some_and(|at_ms| at_ms <= wall_ms)
}
