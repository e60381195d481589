//! The state with which a node joins the agreement.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_membership::{LineageGuard, Saved, Topology, TopologyInvalid};
use quorate_store::LogEnds;
use quorate_store::disk::FirstTopology;
use quorate_types::{DiskId, KeyspaceId, KeyspacePolicy, NodeId, mutant};
use quorate_wire::{DiskMark, KeyspaceSpec, SeedReport};

use crate::peers::protocol::Protocol;

/// The state with which a node joins the agreement.
#[derive(Clone, Debug)]
pub struct AgreementStart {
    pub(super) saved: Saved,
    pub(super) log_ends: LogEnds,
    lost_records: u64,
    /// The new id of this disk if it turns out to be an older copy; `None` if its log has shown that already.
    pub(super) spare: Option<DiskId>,
    /// The `[[keyspace]]` entries that are new or edited since they were last applied.
    pub(super) edits: Vec<KeyspaceSpec>,
    pub(super) seed: Option<Box<SeedReport>>,
    /// The newest protocol that the driver offers to other founders.
    pub protocol_max: u16,
}

impl AgreementStart {
    /// The first content of the file `topology` of `node`, on a disk that gets the id `disk`.
    ///
    /// `initial` is the topology of the `[[node]]` list or of a seed; `configured` are the `[[keyspace]]` entries.
    pub fn first(
        node: NodeId,
        disk: DiskId,
        initial: &Arc<Topology>,
        configured: &[KeyspaceSpec],
    ) -> FirstTopology {
        let encode = |mut saved: Saved| {
            saved.configured = settings(configured);
            saved.encode().expect("memory suffices for a topology")
        };
        let in_empty = encode(Saved::empty(disk, node, Arc::clone(initial)));
        // Only the founding takes data of an unknown disk as complete.
        let beside_data = if initial.is_founded() {
            in_empty.clone()
        } else {
            encode(Saved::first(disk, Arc::clone(initial)))
        };
        FirstTopology { in_empty, beside_data }
    }

    /// From the content of the file, the ends of the log, an unused disk id, and the configuration.
    ///
    /// # Errors
    /// `payload` was not written by a node.
    pub fn new(
        payload: &[u8],
        log_ends: LogEnds,
        spare: DiskId,
        initial: Option<&Arc<Topology>>,
        configured: &[KeyspaceSpec],
    ) -> Result<AgreementStart, TopologyInvalid> {
        let mut saved = Saved::decode(payload, initial)?;
        if !saved.topology.is_founded() {
            saved.configured = settings(configured);
        }
        let lost_since = |mark: DiskMark| mark.durable.saturating_sub(log_ends.lowest_after(mark.generation));
        let mut beyond_log = saved.own_mark().filter(|(_, mark)| lost_since(*mark) > 0);
        mutant!(returns::OwnMarkIgnored => beyond_log = None);
        let lost_records = beyond_log.map_or(0, |(_, mark)| lost_since(mark));
        // A mark names only what was synced, so no crash leads here. The only voter has nobody to catch up from.
        let spare = match beyond_log {
            Some((node, _)) if saved.topology.voters() != [node] => {
                saved.replace_disk(node, spare);
                None
            }
            _ => Some(spare),
        };
        let current = settings(configured);
        let edits = configured.iter().filter(|spec| saved.configured.get(&spec.id) != current.get(&spec.id));
        let edits = edits.cloned().collect();
        Ok(AgreementStart {
            edits,
            saved,
            log_ends,
            lost_records,
            spare,
            seed: None,
            protocol_max: Protocol::NEWEST.0,
        })
    }

    /// For a configuration without entries: removing the last one must not restore the defaults.
    #[must_use]
    pub fn without_edits(self) -> AgreementStart {
        AgreementStart { edits: Vec::new(), ..self }
    }

    /// For the entries of the keyspaces that `is_open` selects, which leave `n` to the cluster: they keep the one that they last had.
    #[must_use]
    pub fn keeping_copies(mut self, is_open: impl Fn(&KeyspaceSpec) -> bool) -> AgreementStart {
        self.edits.retain_mut(|spec| {
            let Some(policy) = self.saved.configured.get(&spec.id) else { return true };
            if is_open(spec) {
                spec.policy.n = policy.n;
                spec.policy.copies.clone_from(&policy.copies);
            }
            spec.policy != *policy
        });
        self
    }

    /// With the answer of another node, which the only voter of a topology compares with its own before it serves.
    #[must_use]
    pub fn with_seed(self, seed: Option<Box<SeedReport>>) -> AgreementStart {
        AgreementStart { seed, ..self }
    }

    /// The guard for the handshakes of `node`, which is called `name`.
    pub fn lineage_guard(&self, node: NodeId, name: &str) -> LineageGuard {
        LineageGuard::new(node, name, self.saved.disk, &self.saved.topology)
    }

    /// The log lacks at least so many records that were durable.
    pub fn lost_records(&self) -> u64 {
        self.lost_records
    }

    /// The topology with which the node starts.
    pub fn topology(&self) -> &Arc<Topology> {
        &self.saved.topology
    }
}

fn settings(keyspaces: &[KeyspaceSpec]) -> BTreeMap<KeyspaceId, KeyspacePolicy> {
    keyspaces.iter().map(|spec| (spec.id, spec.policy.clone())).collect()
}
