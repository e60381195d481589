//! Records the loss of last copies in an entry of the topology, until the operator accepts it.
//!
//! The step that makes a loss final carries the entry, so no crash can leave the one without the other. Until that step the member may
//! still return with its disk.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{NodeId, PartitionId};
use quorate_wire::{Decree, Step, TopologyEntries};

use super::Topology;

const ENTRY: &str = "losses";

/// The names of the keyspaces that have lost keys, by the name of the member that had their last copy.
type Losses = BTreeMap<String, BTreeSet<String>>;

impl Topology {
    /// The losses that the operator has not accepted yet. The topology of a client has none.
    pub fn losses(&self) -> BTreeMap<String, BTreeSet<String>> {
        self.entries().get(ENTRY).unwrap_or_default()
    }

    /// Its entries without any loss.
    pub(crate) fn entries_without_losses(&self) -> TopologyEntries {
        self.entries_with_losses(&Losses::new()).unwrap_or_else(|| self.entries().clone())
    }

    /// `decree`, which also records the last copies that it gives up. `has_new_disk` tells the members that wait for their registration.
    pub(crate) fn noting_losses(&self, decree: Decree, has_new_disk: impl Fn(NodeId) -> bool) -> Decree {
        let mut losses = self.losses();
        for (layout, members) in self.last_copies_given_up(&decree.step, has_new_disk) {
            let keyspaces = self.keyspaces().filter(|keyspace| keyspace.entry.layout == layout);
            let names: Vec<String> = keyspaces.map(|keyspace| keyspace.spec().name.clone()).collect();
            for member in members {
                losses.entry(self.name_of(member).to_owned()).or_default().extend(names.clone());
            }
        }
        Decree { entries: decree.entries.or_else(|| self.entries_with_losses(&losses)), ..decree }
    }

    /// By layout, the members with whose disks `step` gives up all copies of a partition.
    fn last_copies_given_up(
        &self,
        step: &Step,
        has_new_disk: impl Fn(NodeId) -> bool,
    ) -> BTreeMap<u16, BTreeSet<NodeId>> {
        let mut found: BTreeMap<u16, BTreeSet<NodeId>> = BTreeMap::new();
        match step {
            Step::Admit { node, .. } => {
                let is_gone =
                    |replica: &NodeId| replica == node || self.is_lost(*replica) || has_new_disk(*replica);
                for keyspace in self.keyspaces_by_layout().into_iter().map(|keyspaces| keyspaces[0]) {
                    let sets = PartitionId::all().map(|partition| keyspace.replicas(partition));
                    for replicas in sets.filter(|set| set.contains(node) && set.iter().all(is_gone)) {
                        found.entry(keyspace.entry.layout).or_default().extend(replicas);
                    }
                }
            }
            Step::Move { pulled, .. } => {
                for id in pulled {
                    let place = self.view.layouts[usize::from(id.layout)].places.get(&id.partition);
                    if let Some(place) = place.filter(|it| it.replicas.iter().all(|node| self.is_lost(*node)))
                    {
                        found.entry(id.layout).or_default().extend(&place.replicas);
                    }
                }
            }
            Step::Found(_) | Step::Change(_) | Step::Cancel(_) | Step::Leave(_) => {}
        }
        found
    }

    /// `None` if it has these `losses` already.
    fn entries_with_losses(&self, losses: &Losses) -> Option<TopologyEntries> {
        (*losses != self.losses()).then(|| {
            let mut entries = self.entries().clone();
            entries.set(ENTRY, losses);
            entries
        })
    }
}
