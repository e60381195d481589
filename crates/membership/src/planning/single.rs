//! Keeps a single node of an older release from spreading its keys over new members without copying them.
//!
//! Those releases gave such a node `n = 1` by themselves. So one copy counts as chosen only if a later release has founded the cluster, or
//! if the operator has confirmed it.

use std::collections::BTreeSet;

use quorate_types::KeyspaceId;
use quorate_wire::ChangeRefusedKind::Conflict;
use quorate_wire::{ChangeRefused, KeyspaceSpec, TopologyEntries};

use super::{Planner, listed};

/// The entry that is true if all numbers of copies were chosen.
const ALL_CHOSEN: &str = "copies-chosen";
/// The entry with the keyspaces whose one copy was confirmed.
const CONFIRMED: &str = "one-copy";

/// Marks the entries of a cluster that this release founds.
pub(crate) fn mark_copies_as_chosen(entries: &mut TopologyEntries) {
    entries.set(ALL_CHOSEN, &true);
}

impl Planner<'_> {
    /// Refuses a second member while a keyspace has one copy that nobody has chosen.
    pub(super) fn check_copies_chosen(&self) -> Result<(), ChangeRefused> {
        let unchosen = self.goal.keyspaces.iter().filter(|spec| self.is_unchosen(spec));
        let names: BTreeSet<&String> = unchosen.map(|spec| &spec.name).collect();
        let Some(first) = names.first() else { return Ok(()) };
        let problem = format!(
            "the single node has n = 1 in {}, so new members would share its keys without copying them",
            listed(names.iter().copied())
        );
        let others = if names.len() > 1 { "; do the same for each other keyspace" } else { "" };
        let advice = format!(
            "first run `kvctl keyspace alter {first} -n 3`, or the same with `-n 1` to keep one copy of each key{others}"
        );
        Err(Conflict.because(problem, advice))
    }

    /// The operator has given the keyspace at `at` the one copy that it has.
    pub(super) fn confirm_one_copy(&mut self, at: usize) {
        let spec = &self.goal.keyspaces[at];
        if self.is_unchosen(spec) {
            let mut confirmed = self.confirmed();
            confirmed.insert(spec.id);
            self.entries.set(CONFIRMED, &confirmed);
        }
    }

    fn is_unchosen(&self, spec: &KeyspaceSpec) -> bool {
        self.topology.is_single()
            && spec.policy.n == 1
            && self.entries.get(ALL_CHOSEN) != Some(true)
            && !self.confirmed().contains(&spec.id)
    }

    fn confirmed(&self) -> BTreeSet<KeyspaceId> {
        self.entries.get(CONFIRMED).unwrap_or_default()
    }
}
