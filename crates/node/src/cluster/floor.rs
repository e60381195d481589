//! Keeps the way back to an older release open until the operator finishes the upgrade.
//!
//! No node begins to store a format above the floor by itself ([`Context::may_store`]). The floor is an entry of the topology, but
//! older releases can't carry entries. So until the first finish, each node derives it, and reports it to its peers.

use quorate_membership::Topology;
use quorate_wire::ChangeRefusedKind::{Conflict, Unavailable};
use quorate_wire::{ChangeRefused, DerivedFloor, MemberState};

use super::AgreementDriver;
use crate::context::Context;
use crate::outcome::Outcome;
use crate::peers::protocol::{Feature, Protocol};

/// What an operator can ask for without finishing the upgrade, as in older releases. The newest comes first.
const ON_REQUEST: [(Feature, &str); 3] = [
    (Feature::SetAside, "ordered keyspaces, notifications and purges by a majority"),
    (Feature::Caches, "caches and serial keyspaces"),
    (Feature::Datacenters, "data centres, their levels and memory_compression"),
];

impl AgreementDriver {
    pub(super) fn note_empty_founders(&mut self) {
        let floors = self
            .linked
            .iter()
            .map(|(node, linked)| (*node, linked.floor, linked.protocol))
            .chain([(self.machine.node(), self.disk.floor, self.disk.protocol_max)]);
        self.machine.set_empty_founders(
            floors
                .filter(|(_, floor, _)| *floor == DerivedFloor::Empty)
                .map(|(node, _, protocol)| (node, protocol)),
        );
    }

    /// Raises this node's floor once the formats of 0.5.0 may be stored anywhere in the cluster.
    pub(super) fn derive_floor(&mut self, cx: &mut Context) {
        if self.disk.floor == DerivedFloor::Protocol8 || self.active.floor() > 0 {
            return;
        }
        let mut members = self.active.members().iter().filter_map(|member| self.linked.get(&member.node));
        let is_reported = members.any(|linked| linked.floor == DerivedFloor::Protocol8);
        // A node of 0.5.0 begins them by itself as soon as no member is older.
        let has_begun = cx.all_members_have(Feature::SetAside)
            && cx.peers.links().peers_without(Feature::Entries).any(|node| !self.active.is_lost(node));
        if is_reported || has_begun || Protocol(cx.topology.floor()).has(Feature::SetAside) {
            self.disk.floor = DerivedFloor::Protocol8;
            cx.emit(Outcome::Floor(self.disk.floor));
        }
    }
}

/// Refuses the change to `next` if a member could not decode that, or if it must wait for the finish.
pub(super) fn check_formats(cx: &Context, current: &Topology, next: &Topology) -> Result<(), ChangeRefused> {
    if next.floor() > current.floor() {
        return check_all_upgraded(cx, current, Feature::LatestFormats, "the new formats");
    }
    let (before, after) = (Protocol(current.protocol_min()), Protocol(next.protocol_min()));
    let is_new = |feature| after.has(feature) && !before.has(feature);
    if after.has(Feature::Entries) && after.0 > before.0 {
        let advice = "upgrade all nodes, and run `kvctl upgrade finish`";
        return Err(Conflict.because("this change needs a finished upgrade", advice));
    }
    let new = ON_REQUEST.into_iter().find(|(feature, _)| is_new(*feature));
    new.map_or(Ok(()), |(feature, what)| check_all_upgraded(cx, current, feature, what))
}

/// Refuses the first topology that needs `feature`, unless every member that may run again is known to have it.
pub(super) fn check_all_upgraded(
    cx: &Context,
    topology: &Topology,
    feature: Feature,
    what: &str,
) -> Result<(), ChangeRefused> {
    let mut names = not_upgraded(cx, topology, feature);
    if names.is_empty() {
        return Ok(());
    }
    names.sort_unstable();
    let problem = format!("{what} need this release on all members");
    Err(Unavailable.because(problem, format!("start or upgrade {}", names.join(", "))))
}

/// The names of the members that may run again, and are not known to have `feature`.
fn not_upgraded<'a>(cx: &Context, topology: &'a Topology, feature: Feature) -> Vec<&'a str> {
    let started =
        topology.members().iter().filter(|member| member.disk.is_some() && member.state != MemberState::Lost);
    let is_upgraded = |node| node == cx.config.node || cx.peers.links().had(node, feature) == Some(true);
    started.filter(|member| !is_upgraded(member.node)).map(|member| member.name.as_str()).collect()
}

/// Whether this node may propose by itself to set a member aside, or to end the wait for stand-ins.
pub(super) fn may_change_purges(cx: &Context, topology: &Topology) -> bool {
    Protocol(cx.topology.floor()).has(Feature::SetAside)
        && not_upgraded(cx, topology, Feature::SetAside).is_empty()
}
