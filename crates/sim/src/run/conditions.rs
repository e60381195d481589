//! The conditions and answers that a scenario expects.

use std::time::Duration;

use quorate_types::{BucketId, PartitionId, Record};

use super::Run;
use super::recorder::Key;
use super::requests::Intent;
use crate::cluster::node_id;
use crate::history::{Outcome, Value};
use crate::observe::RunEvent;
use crate::plan::{Action, Condition, Expect};

/// How often a condition is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

fn are_same(nodes: &[usize], others: &[usize]) -> bool {
    nodes.len() == others.len() && nodes.iter().all(|node| others.contains(node))
}

impl Run<'_> {
    /// The key for a name in the plan.
    pub(super) fn key(&self, space: usize, name: &str) -> Key {
        let name = self.key_names.get(name).cloned().unwrap_or_else(|| name.to_owned());
        Key { space, name }
    }

    /// Waits for a condition. Returns how long it took.
    pub(super) fn wait_until(&mut self, wanted: &Condition, within_ms: u64) -> Duration {
        let begun = self.cluster.now().mono;
        let until = begun + Duration::from_millis(within_ms);
        while let Some(actual) = self.unmet(wanted) {
            let now = self.cluster.now().mono;
            if now >= until {
                self.violation(None, format!("expected within {within_ms} ms: {wanted}; {actual}"));
                return now.since(begun);
            }
            self.run_to((now + CHECK_INTERVAL).min(until));
        }
        self.report(RunEvent::ConditionMet(wanted));
        self.cluster.now().mono.since(begun)
    }

    /// Checks a condition for some time. Returns how long it held.
    pub(super) fn check_throughout(&mut self, wanted: &Condition, for_ms: u64) -> Duration {
        let begun = self.cluster.now().mono;
        let until = begun + Duration::from_millis(for_ms);
        loop {
            let now = self.cluster.now().mono;
            if let Some(actual) = self.unmet(wanted) {
                let held_for = now.since(begun);
                let what = format!("expected for {for_ms} ms: {wanted}; after {held_for:?}: {actual}");
                self.violation(None, what);
            } else if now < until {
                self.run_to((now + CHECK_INTERVAL).min(until));
                continue;
            }
            return now.since(begun);
        }
    }

    /// The actual state as text, unless `wanted` holds.
    fn unmet(&self, wanted: &Condition) -> Option<String> {
        let exactly = |is: u64, count: u64| (is != count).then(|| format!("there are {is}"));
        let within = |is: u64, least, most| (is < least || is > most).then(|| format!("it is {is}"));
        match *wanted {
            Condition::Hints(count) => exactly(self.hints(), count),
            Condition::HintsAt { node, target, count } => exactly(self.hints_at(node, target), count),
            Condition::Counter { node, ref name, least, most } => {
                within(self.counter(node, name), least, most)
            }
            Condition::Happened { ref name, least } => within(self.happened(name), least, u64::MAX),
            Condition::Copies { ref key, of, count } => exactly(self.copies_of(key, of) as u64, count as u64),
            Condition::Tombstones { ref key, count } => exactly(self.tombstones(key) as u64, count as u64),
            Condition::Equal => (!self.cluster.converged()).then(|| "they are not".to_owned()),
            Condition::Up(node) => (!self.cluster.is_up(node)).then(|| "it is not".to_owned()),
            Condition::Members(ref nodes) => {
                let ring = self.cluster.topology().ring();
                let members: Vec<usize> =
                    (1..=self.plan.cluster.nodes).filter(|k| ring.contains(node_id(*k))).collect();
                if are_same(&members, nodes) {
                    self.cluster.unbalanced()
                } else {
                    Some(format!("they are {members:?}"))
                }
            }
            Condition::Shares(ref wanted) => {
                let shares: Vec<usize> = (1..=wanted.len()).map(|k| self.percent_of(k)).collect();
                shares
                    .iter()
                    .zip(wanted)
                    .any(|(is, wanted)| is.abs_diff(*wanted) > 2)
                    .then(|| format!("they have {shares:?}"))
            }
            Condition::Replicas { ref key, ref nodes } => {
                let replicas = self.cluster.replicas_of(self.key(0, key).name.as_bytes());
                (!are_same(&replicas, nodes)).then(|| format!("they are {replicas:?}"))
            }
            Condition::Suspected(ref nodes) => self.running().filter(|k| !nodes.contains(k)).find_map(|k| {
                let suspected = self.cluster.suspected_by(k);
                (!are_same(&suspected, nodes)).then(|| format!("n{k} suspects {suspected:?}"))
            }),
        }
    }

    /// The share of node `k` in the copies of the first keyspace.
    fn percent_of(&self, k: usize) -> usize {
        let (topology, keyspace, node) = (self.cluster.topology(), self.cluster.keyspace(), node_id(k));
        let copies =
            || PartitionId::all().flat_map(|partition| topology.replicas(BucketId { keyspace, partition }));
        100 * copies().filter(|holder| **holder == node).count() / copies().count()
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (1..=self.plan.cluster.nodes).filter(|k| self.cluster.is_up(*k))
    }

    fn hints(&self) -> u64 {
        self.running().map(|k| self.cluster.hints_at(k) + self.cluster.hints_pending(k)).sum()
    }

    fn hints_at(&self, node: usize, target: Option<usize>) -> u64 {
        if !self.cluster.is_up(node) {
            return 0;
        }
        let hints = self.cluster.durable_hints(node).into_iter();
        hints.filter(|(of, _)| target.is_none_or(|k| *of == node_id(k))).map(|(_, count)| count).sum()
    }

    fn counter(&self, node: Option<usize>, name: &str) -> u64 {
        let nodes = self.running().filter(|k| node.is_none_or(|node| node == *k));
        nodes.filter_map(|k| self.cluster.counters(k).get(name).copied()).sum()
    }

    fn happened(&self, name: &str) -> u64 {
        self.tally.get(name).copied().unwrap_or(0)
    }

    /// The running replicas of a key that hold the value of a request.
    fn copies_of(&self, key: &str, request: u64) -> usize {
        let number = self.is_atomic(&self.key(0, key)).then(|| super::atomic::value_of(request).to_string());
        let Some(value) = number.as_deref().or(self.value_of(request)) else { return 0 };
        let holds = |record: &&Record| record.value.as_deref() == Some(value.as_bytes());
        self.running_copies(key).iter().filter(holds).count()
    }

    fn tombstones(&self, key: &str) -> usize {
        self.running_copies(key).iter().filter(|record| record.value.is_none()).count()
    }

    /// The records of a key at its running replicas.
    fn running_copies(&self, key: &str) -> Vec<Record> {
        let key = self.key(0, key);
        let replicas = self.cluster.replicas_in(0, key.name.as_bytes()).into_iter();
        let running = replicas.filter(|k| self.cluster.is_up(*k));
        running.filter_map(|k| self.cluster.copy_in(0, k, key.name.as_bytes())).collect()
    }

    /// The value that a request of the plan wrote.
    fn value_of(&self, request: u64) -> Option<&str> {
        match &self.recorder.ops[*self.op_of_request.get(&request)?].intent {
            Intent::Put { value, .. } => Some(value),
            _ => None,
        }
    }

    /// Checks every answer for which the plan has an expectation.
    pub(super) fn check_expectations(&mut self) {
        let mut wrong = Vec::new();
        for step in &self.plan.steps {
            let Action::Ask(request) = &step.act else { continue };
            let Some(expect) = request.expect.filter(|_| !self.atomic_was_sent(request)) else { continue };
            let outcome = self.op_of_request.get(&request.id).and_then(|op| self.recorder.outcome(*op));
            if !self.is_expected(expect, outcome) {
                let actual = outcome.map_or("not answered", Outcome::kind);
                let what = format!("#{} by n{}: expected: {expect}; it was {actual}", request.id, request.by);
                wrong.push((self.key(request.space, &request.key), what));
            }
        }
        for (key, what) in wrong {
            self.violation(Some(&key), what);
        }
    }

    pub(super) fn is_expected(&self, expect: Expect, outcome: Option<&Outcome>) -> bool {
        let Some(outcome) = outcome else { return false };
        match (expect, outcome) {
            (Expect::Written, Outcome::Written { .. })
            | (Expect::NotFound, Outcome::NotFound { .. })
            | (Expect::Deleted, Outcome::Deleted { .. })
            | (Expect::Unavailable, Outcome::Unavailable { .. })
            | (Expect::Rejected, Outcome::Rejected { .. })
            | (Expect::Indeterminate, Outcome::Indeterminate { .. })
            | (
                Expect::Fails,
                Outcome::Unavailable { .. }
                | Outcome::TimedOut { .. }
                | Outcome::Indeterminate { .. }
                | Outcome::Rejected { .. },
            ) => true,
            (Expect::Sees(request), Outcome::Found(record)) => {
                let value = self.value_of(request).map(|value| Value::of(value.as_bytes()));
                value.is_some() && record.value == value
            }
            _ => false,
        }
    }
}
