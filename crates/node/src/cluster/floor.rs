//! Keeps the way back to the previous release open until the operator finishes the upgrade.
//!
//! No node begins to store a format above the floor, which is an entry of the topology.

use quorate_membership::Topology;
use quorate_wire::ChangeRefusedKind::{Conflict, Unavailable};
use quorate_wire::{ChangeRefused, MemberState};

use crate::context::Context;
use crate::peers::protocol::Feature;

/// Refuses the change to `next` if it must wait for the finish, or if it is the finish and a member may not be upgraded.
pub(super) fn check_formats(cx: &Context, current: &Topology, next: &Topology) -> Result<(), ChangeRefused> {
    if next.stored_floor() > current.stored_floor() {
        return check_all_upgraded(cx, current);
    }
    if next.protocol_min() > current.protocol_min() {
        let advice = "upgrade all nodes, and run `kvctl upgrade finish`";
        return Err(Conflict.because("this change needs a finished upgrade", advice));
    }
    Ok(())
}

/// Fails unless every member that may run again is known to read what this release stores.
fn check_all_upgraded(cx: &Context, topology: &Topology) -> Result<(), ChangeRefused> {
    let started =
        topology.members().iter().filter(|member| member.disk.is_some() && member.state != MemberState::Lost);
    let is_upgraded = |node| node == cx.config.node || cx.peers.links().had(node, Feature::LatestFormats);
    let mut names: Vec<_> =
        started.filter(|member| !is_upgraded(member.node)).map(|member| member.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    names.sort_unstable();
    let advice = format!("start or upgrade {}", names.join(", "));
    Err(Unavailable.because("the new formats need this release on all members", advice))
}
