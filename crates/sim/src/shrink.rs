//! Reduces a failing plan to a small one that still fails.
//!
//! It removes steps by delta debugging (Zeller and Hildebrandt, Simplifying and Isolating Failure-Inducing Input, TSE
//! 2002), and then simplifies the cluster: default settings, fewer keyspaces, shards and nodes. Each candidate is run.
//! Random streams have names, so removing a step does not change the others.

use crate::cluster::{ClusterSpec, KeyspaceSpec, Membership, Storage, Tuning};
use crate::plan::Change::{Alter, Order, Place, PurgeByMajority, Serial};
use crate::plan::{
    Action, Burst, CacheClients, ClientRequest, ConversionClients, Plan, RangeClients, SessionRequest,
    TransactionClients, WatchAction, WatchSpec,
};

/// The outcome of shrinking.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shrunk {
    /// The smallest plan found that still fails.
    pub plan: Plan,
    /// The number of plans that were run.
    pub runs: u64,
    /// Whether it stopped at `runs_max`: then there may be a smaller plan.
    pub gave_up: bool,
}

/// Reduces `plan` as long as it `fails`, with at most `runs_max` runs.
pub fn shrink(plan: &Plan, runs_max: u64, fails: impl FnMut(&Plan) -> bool) -> Shrunk {
    let mut search = Search { best: plan.clone(), runs: 0, runs_max, fails };
    loop {
        let before = search.best.clone();
        search.remove_steps();
        search.simplify_cluster();
        search.shorten();
        if search.best == before || search.is_over() {
            break;
        }
    }
    Shrunk { gave_up: search.is_over(), runs: search.runs, plan: search.best }
}

struct Search<F> {
    best: Plan,
    runs: u64,
    runs_max: u64,
    fails: F,
}

impl<F: FnMut(&Plan) -> bool> Search<F> {
    fn is_over(&self) -> bool {
        self.runs >= self.runs_max
    }

    /// Runs a candidate, and keeps it as the best if it fails too. Whether it does.
    fn try_plan(&mut self, candidate: Plan) -> bool {
        let candidate = candidate.without_dangling_references();
        if self.is_over() || candidate == self.best || candidate.check().is_err() {
            return false;
        }
        self.runs += 1;
        let is_failing = (self.fails)(&candidate);
        if is_failing {
            self.best = candidate;
        }
        is_failing
    }

    /// Removes smaller and smaller groups of steps, from the end, because late steps are less likely to matter.
    fn remove_steps(&mut self) {
        let mut group = self.best.steps.len().div_ceil(2).max(1);
        loop {
            let mut end = self.best.steps.len();
            while end > 0 {
                let from = end.saturating_sub(group);
                let mut steps = self.best.steps.clone();
                steps.drain(from..end.min(steps.len()));
                self.try_plan(Plan { steps, ..self.best.clone() });
                end = from.min(self.best.steps.len());
            }
            if group == 1 || self.is_over() {
                return;
            }
            group /= 2;
        }
    }

    /// Ends the run soon after the last step.
    fn shorten(&mut self) {
        let last = self.best.steps.last().map_or(0, |step| step.at_ms);
        for run_ms in [last + 1, last + 5_000] {
            if run_ms < self.best.run_ms && self.try_plan(Plan { run_ms, ..self.best.clone() }) {
                return;
            }
        }
    }

    fn simplify_cluster(&mut self) {
        self.try_plan(Plan { membership: Membership::default(), ..self.best.clone() });
        self.try_plan(Plan { storage: Storage::default(), ..self.best.clone() });
        self.try_plan(Plan { older: None, ..self.best.clone() });
        for change in CHANGES {
            let mut plan = self.best.clone();
            change(&mut plan.cluster);
            self.try_plan(plan);
        }
        let last = self.best.cluster.keyspaces.len() - 1;
        for space in (0..=last).rev().filter(|_| last > 0) {
            let plan = without_space(&self.best, space);
            self.try_plan(plan);
        }
    }
}

/// A simplification.
type Change = fn(&mut ClusterSpec);

const CHANGES: &[Change] = &[
    |cluster| cluster.tuning = Tuning::default(),
    |cluster| cluster.keyspaces.iter_mut().for_each(|space| *space = with_defaults(space)),
    |cluster| cluster.shards = 1,
    |cluster| cluster.order = crate::kernel::Order::Arrival,
    |cluster| cluster.nodes -= 1,
    |cluster| cluster.tuning.rare_branches = false,
    |cluster| cluster.tuning.turn_us = 0,
    |cluster| cluster.tuning.sync_us_most = cluster.tuning.sync_us_least,
    |cluster| cluster.tuning.wal_segment_bytes = Tuning::default().wal_segment_bytes,
    |cluster| cluster.tuning.hint_segment_bytes = Tuning::default().hint_segment_bytes,
    |cluster| cluster.tuning.hint_bytes_per_target_max = Tuning::default().hint_bytes_per_target_max,
    |cluster| cluster.tuning.slice_bytes = Tuning::default().slice_bytes,
    |cluster| cluster.tuning.slice_us = Tuning::default().slice_us,
    |cluster| cluster.tuning.session_numbers = Tuning::default().session_numbers,
    |cluster| cluster.tuning.clock_parked_max = Tuning::default().clock_parked_max,
    |cluster| cluster.tuning.hints_pending_max = Tuning::default().hints_pending_max,
    |cluster| cluster.tuning.peer_requests_max = Tuning::default().peer_requests_max,
    |cluster| cluster.tuning.link_outstanding_batches_max = Tuning::default().link_outstanding_batches_max,
    |cluster| cluster.tuning.link_outstanding_bytes_max = Tuning::default().link_outstanding_bytes_max,
    |cluster| cluster.tuning.clock_ahead_ms = Tuning::default().clock_ahead_ms,
    |cluster| cluster.tuning.digest_above_bytes = Tuning::default().digest_above_bytes,
];

fn with_defaults(space: &KeyspaceSpec) -> KeyspaceSpec {
    let KeyspaceSpec { read_repair, hinted_handoff, .. } = KeyspaceSpec::default();
    KeyspaceSpec { read_repair, hinted_handoff, ..space.clone() }
}

/// The plan without a keyspace and the requests for it.
fn without_space(plan: &Plan, gone: usize) -> Plan {
    let mut plan = plan.clone();
    plan.cluster.keyspaces.remove(gone);
    plan.steps.retain_mut(|step| match &mut step.act {
        Action::Ask(ClientRequest { space, .. })
        | Action::Session(SessionRequest { ask: ClientRequest { space, .. }, .. })
        | Action::Watch { what: WatchAction::Start(WatchSpec { space, .. }), .. }
        | Action::Burst(Burst { space, .. })
        | Action::Cache(CacheClients { space, .. })
        | Action::Conversion(ConversionClients { space, .. })
        | Action::Ranges(RangeClients { space, .. })
        | Action::Transactions(TransactionClients { space, .. })
        | Action::Change {
            what:
                Alter { space, .. }
                | Order { space, .. }
                | Place { space, .. }
                | PurgeByMajority { space }
                | Serial { space },
            ..
        } => std::mem::replace(space, *space - usize::from(*space > gone)) != gone,
        _ => true,
    });
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Fault, Shape};

    fn cuts_power_of(plan: &Plan, nodes: &[usize]) -> bool {
        let cut = |node: &usize| {
            plan.faults().any(|(_, fault)| matches!(fault, Fault::CutPower { node: at, .. } if at == node))
        };
        nodes.iter().all(cut)
    }

    /// A plan of many steps in which the power of nodes 1 and 2 is cut.
    fn large() -> Plan {
        let shape = Shape { nodes: Some(4), ..Shape::default() };
        (0..1_000).map(|seed| Plan::draw(seed, shape)).find(|plan| cuts_power_of(plan, &[1, 2])).unwrap()
    }

    #[test]
    fn what_remains_is_what_the_failure_needs_in_the_simplest_cluster() {
        let shrunk = shrink(&large(), 10_000, |plan| cuts_power_of(plan, &[1, 2]));
        let names: Vec<_> = shrunk.plan.faults().map(|(_, fault)| fault.name()).collect();
        assert_eq!((names, shrunk.plan.steps.len()), (vec!["power cut"; 2], 2));
        let cluster = &shrunk.plan.cluster;
        let n = cluster.keyspaces[0].n;
        assert_eq!((cluster.nodes, &cluster.tuning), (n.max(2), &Tuning::default()));
        assert!(!shrunk.gave_up && shrunk.runs < 2_000, "{} runs", shrunk.runs);
    }

    #[test]
    fn it_stops_after_as_many_runs_as_it_may() {
        let shrunk = shrink(&large(), 10, |plan| cuts_power_of(plan, &[1, 2]));
        assert!(shrunk.gave_up);
        assert_eq!(shrunk.runs, 10);
        assert!(cuts_power_of(&shrunk.plan, &[1, 2]));
    }

    #[test]
    fn without_a_keyspace_the_others_keep_their_requests() {
        let mut two = Plan::draw(1, Shape::default());
        two.steps.retain(|step| matches!(step.act, Action::Ask(_)));
        two.cluster.keyspaces =
            ["a", "b"].map(|name| KeyspaceSpec { name: name.into(), n: 1, ..KeyspaceSpec::default() }).into();
        for (i, step) in two.steps.iter_mut().enumerate() {
            if let Action::Ask(ask) = &mut step.act {
                ask.space = i % 2;
            }
        }
        let kept = without_space(&two, 0);
        assert_eq!(kept.cluster.keyspaces[0].name, "b");
        let asks = |plan: &Plan, space| {
            plan.steps.iter().filter(|s| matches!(&s.act, Action::Ask(a) if a.space == space)).count()
        };
        assert!(asks(&two, 1) > 0);
        assert_eq!(asks(&kept, 0), asks(&two, 1));
        assert_eq!(kept.without_dangling_references().check(), Ok(()));
    }
}
