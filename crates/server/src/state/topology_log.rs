//! Log lines about a new topology.

use quorate_node::{ActiveTopology, AgreementStart, Topology};
use tracing::{error, info, warn};

use crate::state::NodeIdentity;

/// Logs what differs in `new`.
pub(super) fn log_changes(identity: &NodeIdentity, old: &ActiveTopology, new: &ActiveTopology) {
    let (before, topology) = (&old.topology, &new.topology);
    for change in topology.view().history.iter().filter(|change| change.epoch > before.epoch()) {
        info!(epoch = change.epoch, change = change.description, "topology changed");
    }
    if before.is_founded() && topology.stored_floor() > before.stored_floor() {
        info!("the upgrade is finished: nodes of older releases are refused from now on");
    }
    if topology.is_balanced() && !before.is_balanced() {
        let copies_moved = topology.view().copies_moved - topology.view().copies_moved_before;
        info!(epoch = topology.epoch(), copies_moved, "all moves have ended");
    }
    if topology.is_separated_from(before) && !before.has_only_voter(identity.node) {
        error!(
            "other nodes went back to older disks, and have written a serial keyspace since; this node keeps its newer data in \
             a lineage of its own, because the two can't be merged; `kvctl status` says how to choose one side"
        );
    }
    if before.member(identity.node).is_some() {
        warn_if_no_member(identity, topology);
    }
    for member in topology.members() {
        let [from, to] =
            [old, new].map(|active| Some(&active.contacts.get(&member.node)?.contact.endpoints.addr));
        if from.is_some() && to.is_some() && from != to {
            info!(peer = member.name, from, to, "peer has a new address");
        }
    }
}

pub(crate) fn warn_if_log_is_short(start: &AgreementStart) {
    if let records @ 1.. = start.lost_records() {
        warn!(
            records,
            "the log has lost records that were synced; they are pulled from the other replicas, and are gone where this \
             node has the only copy; check the disk and its write cache"
        );
    }
}

pub(super) fn warn_if_no_member(NodeIdentity { node, name, .. }: &NodeIdentity, topology: &Topology) {
    if topology.member(*node).is_none() {
        warn!(
            "{name} is not a member: it was removed or never added, and only forwards requests; stop it, or make it a \
             member with `kvctl topology add {name}`"
        );
    }
}

/// The partitions that are not where they belong; each keyspace counts separately.
pub(crate) fn partitions_to_move(topology: &Topology) -> u64 {
    topology
        .keyspaces_by_layout()
        .iter()
        .map(|alike| (alike[0].misplaced().count() * alike.len()) as u64)
        .sum()
}
