//! After the faults: ends them all, restarts every replica, and waits until the hints are delivered.
//!
//! All damage to runs must be repaired by then, unless no other replica has the value. The operator gives up such a value
//! if it was the only copy, and otherwise replaces the disk.

use std::cmp::Ordering;
use std::time::Duration;

use super::Run;
use super::context::Context;
use super::relays::Relays;
use crate::cluster::node_id;
use crate::observe::RunEvent;
use crate::plan::Restart;

/// Longest virtual time until all hints are delivered, unless there are so many that [`HINT_TIME_MAX`] gives more.
const DELIVERY_MAX: Duration = Duration::from_mins(5);
/// With the smallest limits that plans have, a page has three hints, and four pages are sent each second.
const HINT_TIME_MAX: Duration = Duration::from_millis(84);
/// Longest virtual time until a replica is loaded and repaired. It rewrites a few buckets a second.
const REPAIR_MAX: Duration = Duration::from_mins(2);
/// How long a value that no other replica has may stay unreadable before the disk is replaced.
const REPLACE_AFTER: Duration = Duration::from_secs(8);
/// Longest virtual time without faults until every copy is where it belongs.
const BALANCED_WITHIN: Duration = Duration::from_mins(5);
/// Longest virtual time until a new disk has all its copies, with the smallest limits that plans have.
const CATCH_UP_MAX: Duration = Duration::from_mins(1);

impl Run<'_> {
    pub(super) fn quiesce(&mut self) {
        self.cx.is_quiescent = true;
        self.relays = Relays::default();
        self.cx.report(RunEvent::Quiescence);
        self.faults.end_all(&mut self.cx);
        self.processes.restart_corrupt(&mut self.cx);
        // A stalled sync does not end earlier because the fault is over.
        let settled = self.cx.now() + Duration::from_secs(8);
        self.run_to(settled.max(self.cx.cluster.stalled_until() + Duration::from_secs(3)));
        // A node that was down has started with the page cache that hides its corruption.
        if self.processes.restart_corrupt(&mut self.cx) {
            self.run_for(Duration::from_secs(8));
        }
        self.empty_nodes_left_out();
        self.wait_for_sound_runs();
        self.wait_for_hints();
        if self.cx.plan.has_changes() {
            self.wait_until_balanced();
        }
    }

    /// Does what the reason `other-lineage` tells the operator to do.
    ///
    /// docs/operations/failures.md: "Stop all nodes of the other side first. Then empty their data directories"
    fn empty_nodes_left_out(&mut self) {
        let cx = &self.cx;
        let active = |k: usize| cx.cluster.active_topology(k);
        let is_left_out = |k: &usize| cx.topologies().is_left_out(*k, &active(*k).topology);
        let Some(old) = cx.running().find(is_left_out).map(|k| active(k).topology.lineage()) else { return };
        // A node with an empty disk may have learned the old lineage from one that is left out.
        let has_learned_it =
            |k: &usize| active(*k).topology.lineage() == old && !active(*k).is_disk_registered;
        let side: Vec<usize> = cx.running().filter(|k| is_left_out(k) || has_learned_it(k)).collect();
        self.replace_disks(&side);
    }

    fn replace_disks(&mut self, nodes: &[usize]) {
        for &k in nodes {
            self.processes.kill(&mut self.cx, k, Restart::default());
            self.processes.disks.wipe(&mut self.cx, k);
        }
        self.run_for(REPLACE_AFTER);
    }

    /// Scrubs all runs, and waits until every replica is loaded and its damage is repaired.
    fn wait_for_sound_runs(&mut self) {
        let (nodes, mut scrubbed) = (self.cx.plan.cluster.nodes, vec![None; self.cx.plan.cluster.nodes + 1]);
        let mut begun = self.cx.now();
        loop {
            for k in self.cx.running().collect::<Vec<_>>() {
                if scrubbed[k].replace(self.cx.cluster.incarnation(k)) != Some(self.cx.cluster.incarnation(k))
                {
                    self.cx.cluster.scrub(k);
                }
                self.processes.disks.give_up_lost_values(&mut self.cx, k);
                if self.cx.cluster.has_damage(k) {
                    if !self.processes.disks.had_bad_reads(&self.cx, k) {
                        return self.cx.fail(format!("n{k} has a damaged run on a sound disk"));
                    }
                    self.cx.cluster.begin_checkpoint(k);
                }
            }
            let mut unsound = (1..=nodes).filter(|k| !is_sound(&self.cx, *k));
            let Some(first) = unsound.clone().next() else { return };
            let waited = self.cx.now().since(begun);
            if let Some(k) = unsound.find(|k| waited >= REPLACE_AFTER && is_beyond_repair(&self.cx, *k)) {
                self.cx.count("value lost on all replicas, disk wiped");
                self.replace_disks(&[k]);
                begun = self.cx.now();
            } else if waited >= REPAIR_MAX {
                let lost = self.cx.cluster.replica(first).lost_values();
                let what =
                    format!("n{first} is not loaded and repaired after {REPAIR_MAX:?}; lost: {lost:?}");
                return self.cx.fail(what);
            }
            self.run_for(Duration::from_millis(200));
        }
    }

    pub(super) fn wait_for_hints(&mut self) {
        let (begun, within) = (self.cx.now(), DELIVERY_MAX.max(HINT_TIME_MAX * self.cx.hints() as u32));
        let undelivered = |cx: &Context<'_>| {
            let hints = |k| (cx.cluster.durable_hints(k), cx.cluster.hints_pending(k));
            let left: Vec<_> = cx.nodes().map(|k| (k, cx.cluster.is_up(k).then(|| hints(k)))).collect();
            (!cx.are_all_up() || cx.hints() > 0)
                .then(|| format!("hints are not delivered after {within:?}: {left:?}"))
        };
        if !self.wait_for(within, 200, undelivered) {
            return;
        }
        let took = self.cx.now().since(begun);
        self.cx.add("milliseconds until hints were delivered", took.as_millis() as u64);
        self.run_for(Duration::from_secs(3));
    }

    /// T6: without faults every copy gets where it belongs, and few more have moved than had to.
    fn wait_until_balanced(&mut self) {
        let late = |why| format!("after {BALANCED_WITHIN:?} without faults, {why}");
        if !self.wait_for(BALANCED_WITHIN, 500, |cx| cx.cluster.unbalanced().map(late)) {
            return;
        }
        let (moved, least) = (self.cx.cluster.topology().view().copies_moved, self.operator.copies_to_move);
        if moved > least + least / 10 {
            self.cx.fail(format!("{moved} copies have moved where {least} had to"));
        }
    }

    /// If the plan has anti-entropy: waits for two rounds and a purge, until all copies are equal.
    pub(super) fn wait_for_repair(&mut self) {
        let tuning = &self.cx.plan.cluster.tuning;
        if !self.cx.plan.has_repair() {
            return;
        }
        // A round waits so long for a message that was lost while its link stayed open.
        // docs/internals/resources.md: "What hints and anti-entropy sent into a cut is sent again after five to ten seconds."
        let answer_wait_ms = 10_000 + 12 * self.cx.plan.datacenters.round_trip().as_millis() as u64;
        let rounds_ms = 2 * tuning.repair_interval_ms + tuning.purge_delay_ms + answer_wait_ms;
        let mut begun = self.cx.now();
        let caught_up_by = begun + CATCH_UP_MAX;
        while !self.cx.cluster.converged() {
            // Incomplete copies take no part in rounds.
            let is_behind =
                |k| self.cx.cluster.is_up(k) && !self.cx.cluster.active_topology(k).behind.is_empty();
            if self.cx.nodes().any(is_behind) {
                begun = self.cx.now().min(caught_up_by);
            }
            if self.cx.now() >= begun + Duration::from_millis(rounds_ms) {
                let what = format!("copies still differ after {rounds_ms} ms without faults");
                return self.cx.fail(what);
            }
            self.run_for(Duration::from_millis(200));
        }
    }
}

fn is_sound(cx: &Context<'_>, k: usize) -> bool {
    let cluster = &cx.cluster;
    cluster.is_up(k)
        && !cluster.is_loading(k)
        && !cluster.has_damage(k)
        && cluster.replica(k).lost_values().is_empty()
}

/// Whether node `k` has lost a value that it can neither restore nor give up. Only anti-entropy brings a newer one, and
/// only to a member.
///
/// docs/operations/storage.md: "Without another replica, a value can be lost."
fn is_beyond_repair(cx: &Context<'_>, k: usize) -> bool {
    let has_repair = cx.plan.has_repair() && !cx.cluster.topology().is_lost(node_id(k));
    cx.cluster.replica(k).lost_values().iter().any(|lost| {
        let others = cx.cluster.other_copies(k, lost);
        let is_restored = others.iter().flatten().any(|it| it.is_eq() || it.is_gt() && has_repair);
        let is_given_up = !others.is_empty() && others.iter().all(|it| it.is_some_and(Ordering::is_lt));
        !is_restored && !is_given_up
    })
}
