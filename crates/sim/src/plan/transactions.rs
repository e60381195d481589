//! The clients that send transactions to an ordinary keyspace, and the random plans that have them.

use serde::{Deserialize, Serialize};

use super::{Action, Fault, LinkConditions, Plan, Restart, Step};
use crate::cluster::KeyspaceKind;
use crate::random::{Stream, pick};

/// Random transactions and plain requests on small groups of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TransactionClients {
    /// The index of the keyspace.
    #[serde(default)]
    pub space: usize,
    /// The mean time between two requests.
    pub every_ms: u64,
    /// How long they send requests.
    pub for_ms: u64,
    /// What they send. A kind that is listed twice is sent twice as often.
    pub what: Vec<TransactionKind>,
    /// How many groups of keys they use at a time. With 0, they share one group with all such clients, whose order is not judged.
    pub groups: usize,
    /// Whether they use the groups of the first clients instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joins: bool,
    /// The nodes that receive the requests; all if it is empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub by: Vec<usize>,
    /// Whether a request that fails is a violation, whatever the faults.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub must_succeed: bool,
}

/// A kind of request of [`TransactionClients`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TransactionKind {
    /// `MSET` of two or three keys.
    Sets,
    /// A script that swaps two values, and declares only one of their keys.
    Swaps,
    /// Transactions that append to two strings, or move an element between two lists.
    Transfers,
    /// Transactions that read one key and write another.
    Skews,
    /// Transactions after `WATCH`.
    Watches,
    /// `DEL` of two keys, and `RENAME`.
    Deletions,
    /// Transactions that only read.
    Reads,
    /// Plain puts and deletions.
    Puts,
    /// Atomic changes of one key.
    Changes,
    /// Changes of an expiry alone, to a time beyond the run, and puts that keep the expiry.
    Expiries,
    /// Plain reads at a majority.
    Gets,
    /// Reads at ONE, and pages of a scan.
    Scans,
    /// Snapshots of all nodes while their transactions pause.
    Backups,
}

impl TransactionClients {
    /// Returns the nodes that it names.
    pub(super) fn check(&self, plan: &Plan) -> Result<Vec<usize>, String> {
        if !plan.cluster.keyspaces.get(self.space).is_some_and(|space| space.kind == KeyspaceKind::Ordinary) {
            return Err(format!("there is no ordinary keyspace {}", self.space));
        }
        if self.joins
            && plan.transaction_clients().is_none_or(|first| first.joins || first.space != self.space)
        {
            return Err("`joins` needs earlier clients in the same keyspace".to_owned());
        }
        if self.what.is_empty() {
            return Err("`what` is empty".to_owned());
        }
        Ok(self.by.clone())
    }
}

impl Plan {
    /// Its first clients that send transactions.
    pub(crate) fn transaction_clients(&self) -> Option<&TransactionClients> {
        let mut actions = self.steps.iter().map(|step| &step.act);
        actions.find_map(|act| if let Action::Transactions(clients) = act { Some(clients) } else { None })
    }

    fn add_transactions(&mut self, at_ms: u64, clients: TransactionClients) {
        self.steps.push(Step { at_ms, act: Action::Transactions(clients) });
    }
}

/// Each plan leaves some kinds of request out. Its keyspace may be the one that becomes serial.
pub(super) fn clients(draw: &mut Stream, plan: &mut Plan) {
    use TransactionKind::{
        Changes, Deletions, Expiries, Gets, Puts, Reads, Scans, Sets, Skews, Swaps, Transfers, Watches,
    };
    let spaces = 0..plan.cluster.keyspaces.len();
    let spaces: Vec<_> =
        spaces.filter(|space| plan.cluster.keyspaces[*space].kind == KeyspaceKind::Ordinary).collect();
    let mut what = vec![Reads, Gets, pick(draw, &[Sets, Swaps, Transfers])];
    for kind in [Sets, Swaps, Transfers, Skews, Watches, Deletions, Reads, Puts, Changes, Expiries, Scans] {
        what.extend(std::iter::repeat_n(kind, pick(draw, &[0, 1, 1, 3])));
    }
    let clients = TransactionClients {
        space: pick(draw, &[0, spaces[spaces.len() - 1]]),
        every_ms: pick(draw, &[15, 25, 40]).max(plan.run_ms / 2_000),
        for_ms: plan.run_ms,
        what,
        groups: pick(draw, &[1, 2, 3]),
        joins: false,
        by: Vec::new(),
        must_succeed: false,
    };
    plan.add_transactions(0, clients.clone());
    // For a moment, most requests meet others.
    let crowd =
        TransactionClients { every_ms: 1, for_ms: 400.min(plan.run_ms / 2), joins: true, ..clients.clone() };
    plan.add_transactions(draw.below(plan.run_ms.div_ceil(2)), crowd);
    if draw.one_in(2) {
        let what = vec![TransactionKind::Backups];
        plan.add_transactions(0, TransactionClients { every_ms: 700, what, groups: 0, ..clients });
    }
}

/// For a moment, one node alone uses some keys. In half of the plans, others are written without a pause for longer than any deadline,
/// and transactions use them meanwhile.
pub(super) fn constant_writes(draw: &mut Stream, plan: &mut Plan) {
    use TransactionKind::{Changes, Puts, Reads, Sets, Transfers};
    let Some(clients) = plan.transaction_clients().cloned() else { return };
    let (has_writers, at_ms) = (draw.one_in(2), draw.below(plan.run_ms.div_ceil(2)));
    let of =
        |every_ms, for_ms, what| TransactionClients { every_ms, for_ms, what, groups: 0, ..clients.clone() };
    let writers = std::iter::repeat_n(of(1, 2_500, vec![Puts]), 3);
    for clients in writers.chain([of(60, 500, vec![Reads, Transfers, Changes])]).filter(|_| has_writers) {
        plan.add_transactions(at_ms, clients);
    }
    let alone = TransactionClients { groups: 1, by: vec![1], ..of(1, 200, vec![Sets, Changes]) };
    plan.add_transactions(0, alone);
}

/// A few clients of the `healthy` nodes must be served from a time on.
pub(super) fn served(plan: &mut Plan, healthy: &[usize], from_ms: u64) {
    let Some(clients) = plan.transaction_clients().cloned() else { return };
    let (for_ms, by) = (plan.run_ms - from_ms, healthy.to_vec());
    let clients = TransactionClients { every_ms: 200, for_ms, groups: 4, by, must_succeed: true, ..clients };
    plan.add_transactions(from_ms, clients);
}

/// One coordinator after the other is made busy. Then it stops, or its messages are late, until others have finished its transactions.
pub(super) fn late_coordinators(draw: &mut Stream, plan: &mut Plan) {
    use TransactionKind::{Sets, Skews, Transfers};
    let Some(clients) = plan.transaction_clients().cloned() else { return };
    // Uneven delays let the steps for different keys overtake each other.
    let more_us = pick(draw, &[1_000, 5_000, 15_000]);
    let weather = LinkConditions { more_us, tailed: draw.one_in(2), ..LinkConditions::default() };
    plan.add_fault(0, Fault::Weather(weather));
    let (busy_ms, mut at_ms) = (30 + more_us / 100, draw.below(500));
    while at_ms + busy_ms < plan.run_ms {
        let (node, ms) =
            (plan.random_node(draw), pick(draw, &[500, 1_100, 1_100, 1_100, 1_100, 3_500]) + draw.below(400));
        let rival = 1 + node % plan.cluster.nodes;
        let (what, mut by) = (vec![Sets, Skews, Transfers], vec![node]);
        // Its own copies then lack what the rival has written.
        if rival != node && draw.one_in(3) {
            by.push(rival);
            plan.add_fault(at_ms, Fault::Clog { from: rival, to: node, ms: busy_ms });
        }
        let busy =
            TransactionClients { every_ms: 2, for_ms: busy_ms, what, joins: true, by, ..clients.clone() };
        plan.add_transactions(at_ms, busy.clone());
        at_ms += busy_ms;
        let others = (1..=plan.cluster.nodes).filter(|other| *other != node);
        let faults = match draw.below(8) {
            0 => vec![Fault::Kill { node, back: Restart::after(ms) }],
            1 => vec![Fault::Pause { node, ms }],
            2..5 => others.map(|from| Fault::Clog { from, to: node, ms: ms + draw.below(20) }).collect(),
            _ => others.map(|to| Fault::Clog { from: node, to, ms: ms + draw.below(20) }).collect(),
        };
        for fault in faults {
            plan.add_fault(at_ms, fault);
        }
        // It uses its decision keys again while finishers may still be at work on them.
        at_ms += ms;
        if at_ms + busy_ms < plan.run_ms {
            plan.add_transactions(at_ms, busy);
        }
        at_ms += busy_ms + draw.below(200);
    }
}
