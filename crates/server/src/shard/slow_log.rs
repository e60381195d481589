//! Log lines about slow requests: the request, how long it took, and what it waited for.
//!
//! Invariants:
//! - the state machine decides what is slow;
//! - at most one line a second and shard, with the number of those not logged; the counter has all of them;
//! - no line has a whole key.

use std::fmt::Write as _;
use std::time::Duration;

use quorate_coordinator::{Replies, RequestTarget};
use quorate_node::{LEVELS, Labels, SlowAnswer, Wait, WaitedFor};
use quorate_types::{Mono, NodeId, NodeTiming, PageStart, ReadRepair};
use quorate_wire::{ResponseBody, Verb};
use tracing::warn;

use crate::connection_id::ConnectionId;
use crate::logs::key_in_log;
use crate::metrics::request_labels::{Outcome, Protocol};
use crate::state::log_limiter::LogLimiter;
use crate::state::node_info::NodeInfo;

/// Shorter waits are left out.
const WAIT_SHOWN_MIN: Duration = Duration::from_micros(50);

/// Logs slow requests, at a limited rate.
#[derive(Debug, Default)]
pub(crate) struct SlowLog(LogLimiter);

impl SlowLog {
    /// Logs a slow request with its response, unless there was a line within the last second.
    #[cold]
    pub(crate) fn log(&mut self, now: Mono, slow: &SlowAnswer, body: &ResponseBody, info: &NodeInfo) {
        let Some(passed_over) = self.0.allow(now) else { return };
        let SlowAnswer { origin, keyspace, target, waits } = slow;
        let (labels, target) = (Labels::of(origin.tag), Target::of(target));
        let receipts = Receipts::of(waits, |node| info.name_of(node));
        warn!(
            door = Protocol::WORDS[Protocol::of(ConnectionId(origin.connection)) as usize],
            verb = Verb::WORDS[labels.verb()],
            level = LEVELS[labels.level()],
            outcome = Outcome::WORDS[Outcome::of(body) as usize],
            elapsed_ms = origin.tag.elapsed_ns(now) / 1_000_000,
            keyspace = info.keyspace_name(*keyspace),
            key = target.key,
            partition = target.partition,
            start = target.start,
            waited = describe_waits(waits),
            read_first = receipts.read_first,
            receipt = receipts.last(),
            passed_over,
            "slow request"
        );
    }
}

/// The key of the request, or the partition and position of a page.
#[derive(Debug, Default, PartialEq, Eq)]
struct Target {
    key: Option<String>,
    partition: Option<u16>,
    start: Option<String>,
}

impl Target {
    fn of(target: &RequestTarget) -> Target {
        match target {
            RequestTarget::Key(key) => Target { key: Some(key_in_log(key)), ..Target::default() },
            RequestTarget::Page { partition, start } => {
                let start = match start {
                    PageStart::First => "first".to_owned(),
                    PageStart::After(key) => format!("after {}", key_in_log(key)),
                    PageStart::At(token) => format!("at token {:016x}", token.0),
                };
                Target { key: None, partition: Some(partition.0), start: Some(start) }
            }
            RequestTarget::Truncation | RequestTarget::Keyspace => Target::default(),
        }
    }
}

/// The waits of the request in their order, with durations. Short ones are left out, but never the last.
fn describe_waits(waits: &[Wait]) -> String {
    let last = waits.len().saturating_sub(1);
    let shown = waits.iter().enumerate().filter(|(at, wait)| *at == last || wait.took >= WAIT_SHOWN_MIN);
    let waits = shown.map(|(_, Wait { what, took })| {
        let what = match what {
            WaitedFor::Shard => "shard",
            WaitedFor::ClockCeiling => "clock ceiling",
            WaitedFor::ReadFirst(_) => "read first",
            WaitedFor::Earlier => "earlier",
            WaitedFor::Runner => "runner",
            WaitedFor::Transaction => "transaction",
            WaitedFor::Replicas(_) => "replicas",
        };
        format!("{what} {:.1}ms", took.as_secs_f64() * 1e3)
    });
    waits.collect::<Vec<_>>().join(", ")
}

/// The receipts of the request's phases, as text.
#[derive(Debug, Default)]
struct Receipts {
    read_first: Option<String>,
    last: Option<String>,
}

impl Receipts {
    fn of(waits: &[Wait], name: impl Fn(NodeId) -> String) -> Receipts {
        let mut receipts = Receipts::default();
        for wait in waits {
            match &wait.what {
                WaitedFor::ReadFirst(replies) => receipts.read_first = Some(describe_receipt(replies, &name)),
                WaitedFor::Replicas(replies) => receipts.last = Some(describe_receipt(replies, &name)),
                WaitedFor::Transaction => {
                    receipts.last = Some("a transaction has asked the replicas".to_owned());
                }
                WaitedFor::Runner => receipts.last = Some("only the runner has asked replicas".to_owned()),
                WaitedFor::Shard | WaitedFor::ClockCeiling | WaitedFor::Earlier => {}
            }
        }
        receipts
    }

    fn last(&self) -> &str {
        let none =
            if self.read_first.is_some() { "no replica was asked to write" } else { "no replica was asked" };
        self.last.as_deref().unwrap_or(none)
    }
}

/// A receipt in one line, with names of nodes and times in milliseconds.
fn describe_receipt(Replies { receipt, silent }: &Replies, name: impl Fn(NodeId) -> String) -> String {
    let names = |nodes: &[NodeId]| nodes.iter().map(|node| name(*node)).collect::<Vec<_>>().join(",");
    let mut text = format!("replicas {}", names(&receipt.replicas));
    for (what, timings) in [("queried", &receipt.queried), ("answered", &receipt.answered)] {
        let timing = |timing: &NodeTiming| {
            format!("{}:{:.1}ms", name(timing.node), f64::from(timing.elapsed_us) / 1e3)
        };
        if !timings.is_empty() {
            let _ = write!(text, "; {what} {}", timings.iter().map(timing).collect::<Vec<_>>().join(","));
        }
    }
    for (what, nodes) in [("silent", silent), ("hinted", &receipt.hinted)] {
        if !nodes.is_empty() {
            let _ = write!(text, "; {what} {}", names(nodes));
        }
    }
    for (node, why) in &receipt.refused {
        let _ = write!(text, "; refused {}: {why}", name(*node));
    }
    if let ReadRepair::Blocking(nodes) = &receipt.repair {
        let _ = write!(text, "; repaired {}", names(nodes));
    }
    text
}

#[cfg(test)]
mod tests {
    use quorate_types::{PartitionId, Receipt, Token};

    use super::*;

    fn replies(answered: &[(u32, u32)], silent: &[u32]) -> Replies {
        let timing = |&(node, elapsed_us)| NodeTiming { node: NodeId(node), elapsed_us, version: None };
        let receipt = Receipt {
            coordinator: NodeId(1),
            replicas: vec![NodeId(1), NodeId(2)],
            queried: Vec::new(),
            answered: answered.iter().map(timing).collect(),
            hinted: Vec::new(),
            refused: Vec::new(),
            repair: ReadRepair::None,
        };
        Replies { receipt, silent: silent.iter().map(|&node| NodeId(node)).collect() }
    }

    fn wait(what: WaitedFor, took_us: u64) -> Wait {
        Wait { what, took: Duration::from_micros(took_us) }
    }

    fn described(waits: &[Wait]) -> (String, Option<String>, String) {
        let receipts = Receipts::of(waits, |node| format!("n{}", node.0));
        (describe_waits(waits), receipts.read_first.clone(), receipts.last().to_owned())
    }

    #[test]
    fn a_page_is_shown_by_its_partition_and_start() {
        let target = |start| Target::of(&RequestTarget::Page { partition: PartitionId(4_095), start });
        let at = |start: &str| Target { key: None, partition: Some(4_095), start: Some(start.to_owned()) };
        assert_eq!(target(PageStart::First), at("first"));
        assert_eq!(target(PageStart::After("abc".into())), at("after …ba7816bf"));
        assert_eq!(target(PageStart::At(Token(0xfff0_0000_0000_0007))), at("at token fff0000000000007"));
    }

    #[test]
    fn waits_are_shown_in_order_with_the_receipts_of_both_phases() {
        let waits = [
            wait(WaitedFor::Shard, 612_000),
            wait(WaitedFor::ReadFirst(replies(&[(2, 30_100)], &[1])), 30_100),
            wait(WaitedFor::ClockCeiling, 49),
            wait(WaitedFor::Replicas(replies(&[(1, 7), (2, 40)], &[])), 40),
        ];
        let (waited, read_first, last) = described(&waits);
        assert_eq!(waited, "shard 612.0ms, read first 30.1ms, replicas 0.0ms");
        assert_eq!(read_first.as_deref(), Some("replicas n1,n2; answered n2:30.1ms; silent n1"));
        assert_eq!(last, "replicas n1,n2; answered n1:0.0ms,n2:0.0ms");
    }

    #[test]
    fn without_a_receipt_the_waits_are_shown_all_the_same() {
        let none = || "no replica was asked".to_owned();
        assert_eq!(described(&[wait(WaitedFor::Shard, 612_000)]), ("shard 612.0ms".to_owned(), None, none()));
        let waits = [wait(WaitedFor::Earlier, 10_000), wait(WaitedFor::ClockCeiling, 600_000)];
        assert_eq!(described(&waits), ("earlier 10.0ms, clock ceiling 600.0ms".to_owned(), None, none()));
        let (_, read_first, last) = described(&[wait(WaitedFor::ReadFirst(replies(&[], &[2])), 600_000)]);
        assert_eq!(read_first.as_deref(), Some("replicas n1,n2; silent n2"));
        assert_eq!(last, "no replica was asked to write");
    }
}
