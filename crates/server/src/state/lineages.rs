//! The check of lineages and of the floor in handshakes, and the nodes that it has refused recently.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::{Duration, Instant};

use quorate_membership::{LineageGuard, Topology, TopologyInvalid};
use quorate_types::{NodeId, is_name};
use quorate_wire::{Conditions, HandshakeRefusal, Lineage, PROTOCOL_MAX, PROTOCOL_MIN, release_of};
use tracing::error;

use crate::mutex::Mutex;

/// How long a refused node is reported. While it runs, it dials or is dialled every second.
const REPORTED_FOR: Duration = Duration::from_secs(5);
/// The most nodes that are reported. Further ones are refused all the same.
const REPORTED_MAX: usize = 256;

/// The last handshake with a node that gets no link.
struct Refused {
    name: String,
    at: Instant,
    /// Its protocol, if that is below the floor. Otherwise it is of another lineage.
    protocol: Option<u16>,
    /// Which side has gone back to older disks, if that has separated the two.
    fork: Option<Fork>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fork {
    PeerWentBack,
    PeerKeptNewer,
}

/// This node's lineage, and the running nodes that it refuses.
pub(crate) struct Lineages {
    guard: Mutex<LineageGuard>,
    others: Mutex<BTreeMap<NodeId, Refused>>,
    /// The last topology that was refused for a further voter, with the epoch that this node kept.
    unconfirmed: Mutex<Option<(u64, (String, String))>>,
}

impl Lineages {
    pub(crate) fn new(guard: LineageGuard) -> Lineages {
        Lineages { guard: Mutex::new(guard), others: Mutex::default(), unconfirmed: Mutex::default() }
    }

    pub(crate) fn guard(&self) -> MutexGuard<'_, LineageGuard> {
        self.guard.lock()
    }

    /// As [`LineageGuard::admit`], and records the result. It also refuses a `protocol` below the floor.
    pub(crate) fn admit(
        &self,
        topology: &Topology,
        peer: NodeId,
        theirs: Option<&Lineage>,
        protocol: u16,
    ) -> Result<(), HandshakeRefusal> {
        let ours_min = topology.protocol_min();
        if protocol < ours_min {
            self.note_older(topology, peer, theirs, protocol);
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
            if let Some(refused) = self.recent().get_mut(&peer) {
                refused.fork = match theirs.and_then(|theirs| theirs.id) {
                    Some(id) if topology.has_left(id) => Some(Fork::PeerWentBack),
                    Some(id) if topology.was_left_by(id) => Some(Fork::PeerKeptNewer),
                    _ => None,
                };
            }
        } else {
            self.recent().remove(&peer);
        }
        admitted
    }

    /// Records a refusal of `peer`. Returns the name for the log, unless it was refused a moment ago.
    fn note(&self, peer: NodeId, name: &str, protocol: Option<u16>) -> Option<String> {
        let name = if is_name(name) { name.to_owned() } else { peer.to_string() };
        let mut others = self.recent();
        // A refusal of this node's own dial does not show the lineage of the peer.
        let fork = others.get(&peer).and_then(|earlier| earlier.fork);
        let refused = Refused { name: name.clone(), at: Instant::now(), protocol, fork };
        (others.len() < REPORTED_MAX && others.insert(peer, refused).is_none()).then_some(name)
    }

    /// Records that the newest `protocol` of `peer` is below the floor.
    pub(crate) fn note_older(
        &self,
        topology: &Topology,
        peer: NodeId,
        theirs: Option<&Lineage>,
        protocol: u16,
    ) {
        let name =
            topology.member(peer).map(|member| &member.name).or(theirs.map(|theirs| &theirs.node_name));
        if let Some(peer) = self.note(peer, name.map_or("", |name| name), Some(protocol)) {
            let (release, needed) = (release_of(protocol.into()), release_of(topology.protocol_min().into()));
            error!(peer, release, needed, "a node of an older release gets no link; upgrade it");
        }
    }

    /// Records that `peer`, which calls itself `name`, is of another lineage.
    pub(crate) fn note_other(&self, peer: NodeId, name: &str) {
        if let Some(name) = self.note(peer, name, None) {
            error!(
                peer = name,
                "a node of another lineage gets no link, and no data was exchanged: one side was founded separately, or \
                 went back to a backup or to older disks without the other; `kvctl status` says what each side has, and how to \
                 choose one"
            );
        }
    }

    /// The names of the nodes of another lineage that were seen in the last seconds.
    pub(crate) fn others(&self) -> Vec<String> {
        self.recent().values().filter(|it| it.protocol.is_none()).map(|it| it.name.clone()).collect()
    }

    /// Records why this node keeps `topology`.
    pub(crate) fn note_refusal(&self, topology: &Topology, why: &TopologyInvalid) {
        if let TopologyInvalid::UnconfirmedVoter { voter, peer } = why {
            *self.unconfirmed.lock() = Some((topology.epoch(), (voter.clone(), peer.clone())));
        }
    }

    /// The nodes that were refused in the last seconds, and the voter because of which this node still has `topology`.
    pub(crate) fn conditions(&self, topology: &Topology) -> Conditions {
        let unconfirmed = self.unconfirmed.lock().clone().filter(|(epoch, _)| *epoch == topology.epoch());
        let other_lineages = self.others().into_iter().collect();
        let recent = self.recent();
        let side =
            |fork| recent.values().filter(|it| it.fork == Some(fork)).map(|it| it.name.clone()).collect();
        let older = recent.values().filter_map(|it| Some((it.name.clone(), it.protocol?.into())));
        Conditions {
            other_lineages,
            peers_gone_back: side(Fork::PeerWentBack),
            peers_kept_newer: side(Fork::PeerKeptNewer),
            refused_protocols: older.collect(),
            unconfirmed_voter: unconfirmed.map(|(_, names)| names),
            ..Conditions::default()
        }
    }

    fn recent(&self) -> MutexGuard<'_, BTreeMap<NodeId, Refused>> {
        let mut others = self.others.lock();
        others.retain(|_, refused| refused.at.elapsed() < REPORTED_FOR);
        others
    }
}
