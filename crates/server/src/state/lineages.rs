//! The check of lineages in handshakes, and the nodes that it has refused recently.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::{Duration, Instant};

use quorate_membership::{LineageGuard, Topology, TopologyInvalid};
use quorate_types::{NodeId, is_name};
use quorate_wire::{
    HandshakeRefusal, Lineage, PROTOCOL_CACHES, PROTOCOL_MAX, PROTOCOL_MIN, PROTOCOL_SET_ASIDE,
};
use tracing::error;

use crate::mutex::Mutex;

/// How long a refused node is reported. While it runs, it dials or is dialled every second.
const REPORTED_FOR: Duration = Duration::from_secs(5);
/// The most nodes that are reported. Further ones are refused all the same.
const REPORTED_MAX: usize = 256;

/// This node's lineage, and the running nodes that are known to have another one.
pub(crate) struct Lineages {
    guard: Mutex<LineageGuard>,
    /// The name of each, and the time of the last handshake with it.
    others: Mutex<BTreeMap<NodeId, (String, Instant)>>,
    /// The last topology that was refused for a further voter, with the epoch that this node kept.
    unconfirmed: Mutex<Option<(u64, String)>>,
}

impl Lineages {
    pub(crate) fn new(guard: LineageGuard) -> Lineages {
        Lineages { guard: Mutex::new(guard), others: Mutex::default(), unconfirmed: Mutex::default() }
    }

    pub(crate) fn guard(&self) -> MutexGuard<'_, LineageGuard> {
        self.guard.lock()
    }

    /// As [`LineageGuard::admit`], and records the result. It also refuses a `protocol` in which `topology` can't be sent.
    pub(crate) fn admit(
        &self,
        topology: &Topology,
        peer: NodeId,
        theirs: Option<&Lineage>,
        protocol: u16,
    ) -> Result<(), HandshakeRefusal> {
        let needed = [
            (PROTOCOL_SET_ASIDE, topology.view().needs_protocol_8()),
            (PROTOCOL_CACHES, topology.view().needs_protocol_7()),
        ];
        if let Some((ours_min, _)) =
            needed.into_iter().find(|(first, is_needed)| *is_needed && protocol < *first)
        {
            let (ours_max, theirs_min) = (PROTOCOL_MAX, PROTOCOL_MIN);
            return Err(HandshakeRefusal::ProtocolMismatch {
                ours_min,
                ours_max,
                theirs_min,
                theirs_max: protocol,
            });
        }
        let admitted = self.guard().admit(topology, peer, theirs);
        if let Err(HandshakeRefusal::OtherLineage { .. }) = admitted {
            self.note_other(peer, theirs.map_or("", |theirs| &theirs.node_name));
        } else {
            self.recent().remove(&peer);
        }
        admitted
    }

    /// Records that `peer`, which calls itself `name`, is of another lineage.
    pub(crate) fn note_other(&self, peer: NodeId, name: &str) {
        let name = if is_name(name) { name.to_owned() } else { peer.to_string() };
        let mut others = self.recent();
        if others.len() < REPORTED_MAX && others.insert(peer, (name.clone(), Instant::now())).is_none() {
            error!(
                peer = name,
                "a node of another lineage gets no link, and no data was exchanged: one side was founded separately, or \
                 went back to a backup or to older disks without the other; stop the nodes whose data is not wanted, empty their data \
                 directories, and start them with --join"
            );
        }
    }

    /// The names of the nodes of another lineage that were seen in the last seconds.
    pub(crate) fn others(&self) -> Vec<String> {
        self.recent().values().map(|(name, _)| name.clone()).collect()
    }

    /// Records why this node keeps `topology`.
    pub(crate) fn note_refusal(&self, topology: &Topology, why: &TopologyInvalid) {
        if let TopologyInvalid::UnconfirmedVoter { voter, peer } = why {
            *self.unconfirmed.lock() = Some((topology.epoch(), format!("{voter}:{peer}")));
        }
    }

    /// The voter because of which this node still has `topology`, and the peer that has named it, with a colon between them.
    pub(crate) fn unconfirmed_voter(&self, topology: &Topology) -> Option<String> {
        self.unconfirmed
            .lock()
            .clone()
            .filter(|(epoch, _)| *epoch == topology.epoch())
            .map(|(_, names)| names)
    }

    fn recent(&self) -> MutexGuard<'_, BTreeMap<NodeId, (String, Instant)>> {
        let mut others = self.others.lock();
        others.retain(|_, (_, seen)| seen.elapsed() < REPORTED_FOR);
        others
    }
}
