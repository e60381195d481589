//! The clients of a serial keyspace, and the random plans that have them.

use std::fmt;

use quorate_types::BucketId;
use serde::{Deserialize, Serialize};

use super::{Action, Change, Fault, Plan, Restart, Step};
use crate::clocks::ClockError;
use crate::cluster::{KeyspaceKind, Tuning, node_id};
use crate::random::{Stream, pick};

/// A command may wait for the commit before its own. Each takes a round trip to the runner, one for reads, and two for its phases.
pub(crate) const COMMAND_ROUND_TRIPS: u32 = 8;

/// Random requests for the serial keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SerialClients {
    /// The mean time between two requests.
    pub every_ms: u64,
    /// How long they send requests.
    pub for_ms: u64,
    /// The nodes that receive them; all if it is empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub by: Vec<usize>,
    /// What they send. A kind that is listed twice is sent twice as often.
    pub what: Vec<SerialKind>,
    /// What each of their requests must get, whatever the faults; `None`: only the other rules apply.
    pub expect: Option<SerialExpect>,
}

/// What clients of a serial keyspace expect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum SerialExpect {
    /// Success within this time. For a blocking command, the time counts while its key has elements.
    ServedWithinMs(u64),
    /// A refusal because disks or memory are full.
    NoRoom,
}

impl fmt::Display for SerialExpect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SerialExpect::ServedWithinMs(ms) => write!(f, "served within {ms} ms"),
            SerialExpect::NoRoom => f.write_str("refused for lack of room"),
        }
    }
}

/// A kind of request in a serial keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum SerialKind {
    /// Writes and deletions of strings, also of several at once.
    Strings,
    /// Pushes, pops and moves between lists.
    Lists,
    /// Writes of many elements to a list, a hash or a sorted set, and their deletion or replacement.
    Large,
    /// Commands that only read.
    Reads,
    /// Transactions of the commands of those four kinds.
    Transactions,
    /// Transactions after `WATCH`.
    Watches,
    /// Scripts that use undeclared keys, call `KEYS`, or are aborted after a write.
    Scripts,
    /// Blocking pops and moves. Some of their clients disconnect.
    Blocking,
    /// Commands on a key whose type changes, so that many fail.
    Errors,
    /// Large lists that expire or are replaced.
    Expiry,
    /// Gets, puts, deletions and changes of the native protocol.
    Native,
    /// Pages of a scan.
    Scans,
    /// Many transactions at once through one node.
    Bursts,
    /// Snapshots of all nodes between two `KV.SETTLE`.
    Backups,
    /// The deletion of all keys.
    Flushes,
    /// The same in a transaction, which then sets a string.
    FlushingTransactions,
    /// Writes and reads of sets, also of two at once.
    Sets,
    /// Writes and reads of a stream, and of its consumer group.
    Streams,
    /// Pushes of a few elements to the first list.
    Pushes,
    /// Pops from the first list.
    Pops,
    /// Blocking pops from the first list that time out after 10 ms.
    Polls,
    /// Transactions that write 7 KB to ten strings.
    Bulk,
    /// Scripts that write, and then use memory or time until they are refused.
    Oversized,
    /// Scripts that fail because their first key is absent, and never use their other keys.
    UnusedKeys,
    /// Writes of long strings, and questions whether keys exist, also before a read of the same key.
    Existence,
    /// Scripts that write a string and a list with a common expiry, and others that read both just when it passes.
    Pairs,
    /// Writes of new keys with an expiry, and others that write one of the older ones again without it.
    Evictable,
    /// Writes of 900 keys without an expiry.
    Permanent,
}

impl SerialClients {
    /// Clients of all nodes that expect nothing, and whose time is yet to be set.
    pub(super) fn new(every_ms: u64, what: Vec<SerialKind>) -> SerialClients {
        SerialClients { every_ms, for_ms: 0, by: Vec::new(), what, expect: None }
    }

    /// Returns the nodes that it names.
    pub(super) fn check(&self, plan: &Plan) -> Result<Vec<usize>, String> {
        plan.check_serial_space()?;
        if self.what.is_empty() {
            return Err("`what` is empty".to_owned());
        }
        Ok(self.by.clone())
    }
}

impl Plan {
    /// The index of its serial keyspace.
    pub(crate) fn serial_space(&self) -> Option<usize> {
        self.cluster.serial_space()
    }

    pub(super) fn check_serial_space(&self) -> Result<(), String> {
        self.serial_space().map(drop).ok_or_else(|| "no keyspace is serial; set the `kind` of one".to_owned())
    }

    /// Adds clients that send requests from `at_ms` to the end of the run.
    pub(super) fn add_serial_clients(&mut self, at_ms: u64, clients: SerialClients) {
        if let Some(for_ms) = self.run_ms.checked_sub(at_ms) {
            self.steps.push(Step { at_ms, act: Action::Serial(SerialClients { for_ms, ..clients }) });
        }
    }

    /// Whether any client of the serial keyspace sends one of `kinds`.
    pub(crate) fn has_serial_clients(&self, kinds: &[SerialKind]) -> bool {
        let is_meant = |kind| kinds.contains(kind);
        self.steps.iter().any(|step| matches!(&step.act, Action::Serial(it) if it.what.iter().any(is_meant)))
    }

    /// The first replicas of the journal, in the order in which they become its runner. Without a serial keyspace, they are those of some key.
    pub(super) fn journal_replicas(&self) -> Vec<usize> {
        let topology = self.first_topology().expect("a drawn cluster is valid");
        let keyspace = self.cluster.keyspaces[self.serial_space().unwrap_or(0)].id();
        let partition = topology.ring().token(&quorate_serial::journal_key(keyspace)).partition();
        let number = |node: &_| (1..=self.cluster.nodes).find(|k| node_id(*k) == *node);
        topology.replicas(BucketId { keyspace, partition }).iter().filter_map(number).collect()
    }
}

/// Adds a keyspace of this `kind` with the replicas of the first one.
pub(super) fn add_keyspace(plan: &mut Plan, kind: KeyspaceKind) {
    plan.cluster.keyspaces.push(plan.cluster.keyspaces[0].beside("jobs", kind));
}

/// Draws the settings of the nodes and of their storage. Most of these plans purge within seconds.
pub(super) fn settings(draw: &mut Stream, plan: &mut Plan) {
    let tuning = &mut plan.cluster.tuning;
    // This limits the journal to 31 KiB, which a burst can fill.
    tuning.wal_segment_bytes = 256 << 10;
    tuning.sync_us_most = tuning.sync_us_most.min(20_000);
    tuning.rare_branches = draw.one_in(2);
    tuning.session_numbers = Tuning::default().session_numbers;
    tuning.repair_interval_ms = pick(draw, &[1_000, 2_000, 3_000]).max(plan.run_ms / 20);
    if !draw.one_in(3) {
        let (skew_ms, deadline_ms) = pick(draw, &[(100, 400), (500, 1_000)]);
        (tuning.clock_skew_max_ms, tuning.purge_delay_ms) = (skew_ms, 2 * (skew_ms + deadline_ms));
    }
    let storage = &mut plan.storage;
    (storage.lazy_start, storage.syncs_every_write) = (draw.one_in(4), !draw.one_in(3));
    if draw.one_in(4) {
        storage.checkpoint_interval_ms = Some(500.max(plan.run_ms / 300));
        storage.memory_bytes_max = Some(0);
        storage.read_us_most = pick(draw, &[100, 3_000]);
    }
}

/// Plans with quick purges have short deadlines. Their data centres must be near enough for a command to end in time.
pub(super) fn distance(_: &mut Stream, plan: &mut Plan) {
    let rtt_ms_max = plan.longest_deadline_ms() / COMMAND_ROUND_TRIPS;
    plan.datacenters.rtt_ms = plan.datacenters.rtt_ms.min(rtt_ms_max.into());
}

/// Each plan leaves some kinds of request out.
pub(super) fn clients(draw: &mut Stream, plan: &mut Plan) {
    use SerialKind::{
        Backups, Blocking, Bursts, Errors, Expiry, Flushes, Large, Lists, Native, Reads, Scans, Scripts,
        Strings, Transactions, Watches,
    };
    let common =
        [Strings, Lists, Large, Transactions, Watches, Scripts, Blocking, Errors, Expiry, Native, Scans];
    let mut what = vec![Reads];
    for kind in common {
        what.extend(std::iter::repeat_n(kind, pick(draw, &[0, 1, 1, 3])));
    }
    let every_ms = pick(draw, &[20, 30, 60]);
    let mut add = |every_ms, what| plan.add_serial_clients(0, SerialClients::new(every_ms, what));
    add(every_ms, what);
    for (kind, every_ms, one_in) in [(Bursts, 3_000, 2), (Backups, 700, 2), (Flushes, 1_500, 3)] {
        if draw.one_in(one_in) {
            add(every_ms, vec![kind]);
        }
    }
}

/// Most plans have clients of sets and of streams.
pub(super) fn collection_clients(draw: &mut Stream, plan: &mut Plan) {
    for kind in [SerialKind::Sets, SerialKind::Streams] {
        if !draw.one_in(3) {
            plan.add_serial_clients(0, SerialClients::new(60, vec![kind]));
        }
    }
}

/// In half of the plans, the runner's cache holds only a few keys, so that it often reads a key only for its summary, or just
/// when it expires.
pub(super) fn small_cache(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(2) {
        plan.storage.runner_cache_bytes = Some(pick(draw, &[1 << 10, 4 << 10]));
        // Nearly each request then reads pages, one round trip after another. With ticks of 4 ms the clients would overload the runner.
        plan.cluster.tuning.turn_us = plan.cluster.tuning.turn_us.min(300);
        let what = vec![SerialKind::Existence, SerialKind::Existence, SerialKind::Large];
        plan.add_serial_clients(0, SerialClients::new(40, what));
        plan.add_serial_clients(0, SerialClients::new(200, vec![SerialKind::Pairs]));
    }
}

/// The usual quota of a keyspace that evicts.
const KEYS_MAX: u64 = 100;

/// The keyspace evicts. Two keys with a common expiry may then vanish one by one.
pub(super) fn eviction(_: &mut Stream, plan: &mut Plan) {
    let Some(space) = plan.serial_space() else { return };
    plan.cluster.keyspaces[space].keys_max = Some(KEYS_MAX);
    plan.steps.retain(|step| !matches!(&step.act, Action::Serial(it) if it.what == [SerialKind::Pairs]));
    plan.add_serial_clients(0, SerialClients::new(30, vec![SerialKind::Evictable]));
}

/// In half of the plans, the quota is lowered while a replica of the journal is away. Its copy is then too large when it returns.
pub(super) fn lowered_quota(draw: &mut Stream, plan: &mut Plan) {
    let Some(space) = plan.serial_space().filter(|_| draw.one_in(2)) else { return };
    plan.cluster.keyspaces[space].keys_max = Some(1_000);
    plan.add_serial_clients(0, SerialClients::new(30, vec![SerialKind::Evictable]));
    let (node, at_ms, ms) = (pick(draw, &plan.journal_replicas()), plan.run_ms / 2, 500 + draw.below(2_500));
    let back = Restart::after(ms);
    let faults = [Fault::Kill { node, back }, Fault::Pause { node, ms }, Fault::isolate(node, ms)];
    plan.add_fault(at_ms, faults[draw.below(3) as usize].clone());
    plan.add_change(draw, at_ms + 1, Change::Quota { space, keys_max: KEYS_MAX });
}

/// In a third of the other plans, keys without an expiry fill the keyspace so far that evictions can't reach their target.
pub(super) fn permanent_keys(draw: &mut Stream, plan: &mut Plan) {
    let Some(space) = plan.serial_space() else { return };
    if plan.cluster.keyspaces[space].keys_max == Some(KEYS_MAX) && draw.one_in(3) {
        plan.cluster.keyspaces[space].keys_max = Some(1_000);
        plan.add_serial_clients(0, SerialClients::new(50, vec![SerialKind::Permanent]));
    }
}

/// In half of the plans all clocks differ. In an eighth, all are far ahead for a while.
pub(super) fn clocks(draw: &mut Stream, plan: &mut Plan) {
    let (nodes, skew_ms) = (plan.cluster.nodes, plan.cluster.tuning.clock_skew_max_ms);
    if draw.one_in(2) {
        for node in 1..=nodes {
            let ms = draw.below(skew_ms).cast_signed() - (skew_ms / 2).cast_signed();
            plan.add_fault(0, Fault::Clock { node, error: ClockError::Step { ms } });
        }
    }
    if draw.one_in(8) {
        let ahead_ms = draw.below(plan.run_ms / 2);
        let right_ms = ahead_ms + 1 + draw.below(plan.run_ms / 3);
        for node in 1..=nodes {
            plan.add_fault(ahead_ms, Fault::Clock { node, error: ClockError::Step { ms: 12_000 } });
            plan.add_fault(right_ms, Fault::Clock { node, error: ClockError::None });
        }
    }
}
