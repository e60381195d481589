//! Ends the wait for stand-ins in keyspaces that were sloppy.
//!
//! Any member may hold writes of such a keyspace, so its purges wait for the heartbeats of all members, and not only for its replicas.
//! That can end once no member plans a write with stand-ins any more, and all have handed over beyond the last such write.

use quorate_membership::Placement;
use quorate_types::{KeyspaceId, Timestamp, mutant};
use quorate_wire::Step;

use super::AgreementDriver;
use crate::context::Context;

/// A bound on the writes of stand-ins in the keyspaces that are not sloppy.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastStandIn {
    /// The change of the goal for which it holds. After a later one, a keyspace may have been sloppy again.
    change: u64,
    stamp: Timestamp,
}

impl AgreementDriver {
    pub(super) fn stand_ins_step(&mut self, cx: &Context) -> Option<Step> {
        let (topology, table) = (&self.active, &self.gossip.table);
        let has_ended = |keyspace: &Placement<'_>| keyspace.entry.was_sloppy && !keyspace.policy().sloppy;
        let keyspaces: Vec<KeyspaceId> = topology.keyspaces().filter(has_ended).map(Placement::id).collect();
        if keyspaces.is_empty() {
            return None;
        }
        mutant!(aside::StandInsEndEarly => return Some(topology.step_ending_stand_ins(&keyspaces)));
        let started =
            topology.members().iter().filter(|member| member.disk.is_some() && !member.state.is_lost());
        let heartbeats: Vec<_> = started.map(|member| table.newest(member.node)).collect::<Option<_>>()?;
        let change = topology.last_change();
        let known = self.automatic.last_stand_in.filter(|last| last.change == change);
        self.automatic.last_stand_in = known.or_else(|| {
            // Half of `purge_delay` outlasts the requests that are still under way, and the differences between clocks.
            let wall_ms =
                cx.clock.fastest_ms(cx.now, cx.peers) + cx.config.repair.purge_delay.as_millis() as u64 / 2;
            let last = LastStandIn { change, stamp: Timestamp::from_parts(wall_ms, 0) };
            heartbeats.iter().all(|heartbeat| heartbeat.epoch >= change).then_some(last)
        });
        let last = self.automatic.last_stand_in?.stamp;
        let is_handed_over = heartbeats.iter().all(|heartbeat| heartbeat.handed_over_through > last);
        is_handed_over.then(|| topology.step_ending_stand_ins(&keyspaces))
    }
}
