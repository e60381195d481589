mod evictions;
mod summaries;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_commands::{Environment, Reply, Stored, instruction};
use quorate_types::{
    Generation, KeyspaceId, NodeId, PartitionId, ReadOutcome, Record, Version, WriteOutcome,
};
use quorate_wire::{
    BatchId, BatchReply, Changed, CommandResult, Output, Program, RequestBody, ResponseBody, Work,
};

use super::*;
use crate::journal::{Journal, is_part_key, write_bytes};

/// The records of a keyspace, each with one copy.
#[derive(Default)]
struct Records {
    /// Whether a read for a summary leaves the value out.
    omits_values: bool,
    journal: Stored,
    others: BTreeMap<Bytes, Stored>,
    commits: u64,
    /// The size of all journals that were committed.
    committed_bytes: usize,
    put_bytes: usize,
    reads: usize,
    scans: usize,
}

impl Records {
    fn accessed(&mut self, access: Access) -> Accessed {
        let omits = self.omits_values && matches!(access, Access::Read(_, quorate_commands::Need::Summary));
        let (mut body, mut omitted_bytes) = (self.access(access), 0);
        if omits && let ResponseBody::Read(ReadOutcome::Found { record }) = &mut body {
            omitted_bytes = record.value.replace(Bytes::new()).unwrap().len() as u32;
        }
        Accessed { body, omitted_bytes, sealed: Timestamp(0) }
    }

    fn access(&mut self, access: Access) -> ResponseBody {
        let read =
            |state: Option<&Stored>| match state.map(|it| (it.value.clone(), it.version, it.expires_at_ms)) {
                Some((Some(value), Some(version), at_ms)) => {
                    ReadOutcome::Found { record: Record::put(version, value, at_ms) }
                }
                Some((None, Some(version), _)) => ReadOutcome::Deleted { version },
                _ => ReadOutcome::NotFound { expired: None },
            };
        match access {
            Access::ReadJournal => ResponseBody::Read(read(Some(&self.journal))),
            Access::Read(key, _) => {
                self.reads += 1;
                ResponseBody::Read(read(self.others.get(&key)))
            }
            Access::Commit { value, replaces, .. } if replaces == self.journal.version => {
                self.commits += 1;
                self.committed_bytes += value.len();
                let version = Some(Version::new(Timestamp(self.commits), NodeId(0)));
                self.journal = Stored { value: Some(value), expires_at_ms: None, version };
                ResponseBody::Changed(Box::new(Changed { is_written: true, version, ..Changed::default() }))
            }
            Access::Commit { .. } => ResponseBody::Changed(Box::new(Changed {
                results: vec![CommandResult::Unmet],
                ..Changed::default()
            })),
            Access::Put(key, state) => {
                self.put_bytes += write_bytes(&key, &state);
                let (version, old) = (state.version.unwrap(), self.others.entry(key).or_default());
                if old.version < state.version {
                    *old = state;
                }
                ResponseBody::Write(WriteOutcome::Written {
                    version,
                    expires_at_ms: None,
                    acked: 1,
                    required: 1,
                })
            }
            // All keys are in the first partition.
            Access::Scan(scan) => {
                self.scans += 1;
                let is_first = matches!(*scan, RequestBody::Scan { partition: PartitionId(0), .. });
                let entry = |(key, state): (&Bytes, &Stored)| {
                    Some((
                        key.clone(),
                        Record::put(state.version?, state.value.clone()?, state.expires_at_ms),
                    ))
                };
                let entries = self.others.iter().take_while(|_| is_first).filter_map(entry).collect();
                ResponseBody::Page(quorate_wire::PageOutcome::Page { entries, next: None })
            }
        }
    }

    fn journal(&self) -> Journal {
        Journal::decode(self.journal.value.as_ref().unwrap()).unwrap()
    }
}

/// A runner with its node, whose journal takes 4 KiB by default.
struct Host {
    runner: Runner,
    node: NodeId,
    now: Now,
    is_first: bool,
    effects: VecDeque<RunnerEffect>,
    replies: Vec<BatchReply>,
    batches: u64,
    has_loan: bool,
    value_bytes_max: u32,
    page_bytes: usize,
    notifications: quorate_types::Notifications,
    events: Vec<String>,
    fullness: Option<Fullness>,
}

impl Host {
    fn new(node: u32) -> Host {
        let (runner, effects, replies) = Default::default();
        let now = Now { mono: Mono(1), wall_ms: 1_000_000 };
        Host {
            runner,
            node: NodeId(node),
            now,
            is_first: true,
            effects,
            replies,
            batches: 0,
            has_loan: false,
            value_bytes_max: 4_096,
            page_bytes: 1_024,
            notifications: quorate_types::Notifications::default(),
            events: Vec::new(),
            fullness: None,
        }
    }

    fn submit(&mut self, line: &str) {
        self.submit_batch(&[line]);
    }

    /// Each line is a request, whose commands are separated by semicolons.
    fn submit_batch(&mut self, lines: &[&str]) {
        let work = |line: &&str| {
            let instructions =
                line.split("; ").map(|it| instruction(it.split(' ').map(str::as_bytes))).collect();
            let may_write = line.contains("SET") || line.contains("DEL");
            Work::Program(Program { instructions, may_write, ..Program::default() }.into())
        };
        let works = lines.iter().map(work).collect();
        self.batches += 1;
        let batch = Batch::new(KeyspaceId(1), BatchId::new(Generation(1), self.batches), 2_000, works);
        self.runner.on_batch(self.now.mono, Caller { node: self.node, link: None }, batch, &mut Vec::new());
    }

    fn poll(&mut self) {
        let mut out = Vec::new();
        let mut cx = Context {
            keyspace: KeyspaceId(1),
            is_protected: false,
            hash_seed: 0,
            now: self.now,
            clock_skew_max_ms: 5_000,
            value_bytes_max: self.value_bytes_max,
            page_bytes: self.page_bytes,
            cache_bytes_max: 1 << 20,
            has_large_values: false,
            is_first: self.is_first,
            notifications: self.notifications,
            shortage: None,
            fullness: self.fullness,
            own_store: None,
            environment: &mut Environment::default(),
            stamp: &mut |above| Ok(Some(Timestamp(above.0 + u64::from(self.node.0)))),
        };
        self.runner.poll(&mut cx, &mut out);
        self.effects.extend(out);
    }

    /// Carries out effects until none is left, or until `is_done`.
    fn run_until(&mut self, records: &mut Records, is_done: impl Fn(&Host, &Records) -> bool) {
        self.poll();
        while !is_done(self, records) {
            let mut out = Vec::new();
            match self.effects.pop_front() {
                Some(RunnerEffect::Access(ticket, access)) => {
                    let accessed = records.accessed(access);
                    self.runner.on_accessed(self.now, ticket, accessed, &mut out);
                }
                Some(RunnerEffect::Execute(ticket, execution)) => {
                    self.runner.on_executed(ticket, execution.run(&mut Environment::default()));
                }
                Some(RunnerEffect::Borrow) => {
                    self.has_loan = true;
                    self.runner.on_lent(1 << 20, Duration::from_secs(10));
                }
                Some(RunnerEffect::Notify(events, _)) => {
                    self.events
                        .extend(events.iter().map(|it| format!("{} {}", it.name, it.key.escape_ascii())));
                }
                Some(RunnerEffect::Release) => self.has_loan = false,
                Some(RunnerEffect::Reply(_, _, reply)) => self.replies.push(reply),
                Some(RunnerEffect::Unrecorded(_, results)) => self.replies.push(BatchReply::Ran(results)),
                None if self.runner.next_timer(self.now) > self.now.mono => return,
                _ => {}
            }
            self.effects.extend(out);
            self.poll();
        }
    }

    fn run(&mut self, records: &mut Records) {
        self.run_until(records, |_, _| false);
    }

    fn wait(&mut self, ms: u64) {
        self.now = Now { mono: self.now.mono + Duration::from_millis(ms), wall_ms: self.now.wall_ms + ms };
    }

    fn call(&mut self, records: &mut Records, line: &str) -> Output {
        self.submit(line);
        self.run(records);
        match &self.replies.pop() {
            Some(BatchReply::Ran(results)) if let [WorkResult::Executed(executed)] = &results[..] => {
                executed.output.clone()
            }
            other => panic!("{other:?}"),
        }
    }
}

fn replied(reply: Reply) -> Output {
    Output::of(vec![reply])
}

/// Writes 30 keys of 150 bytes, which is twice what the journal takes.
fn large_write() -> String {
    format!("MSET {}", (0..30).map(|key| format!("k{key} {key:0150}")).collect::<Vec<_>>().join(" "))
}

fn count_keys() -> String {
    format!("EXISTS {}", (0..30).map(|key| format!("k{key}")).collect::<Vec<_>>().join(" "))
}

#[test]
fn a_large_run_is_whole_or_absent_after_whichever_commit_its_runner_dies() {
    let mut outcomes = Vec::new();
    for commits in 1..=30 {
        let (mut records, mut first, mut second) = (Records::default(), Host::new(1), Host::new(2));
        first.submit(&large_write());
        first.run_until(&mut records, |_, records| records.commits == commits);
        let Output::Finished { replies, .. } = second.call(&mut records, &count_keys()) else {
            panic!("aborted")
        };
        assert!(
            first.replies.is_empty() || replies == [Reply::Integer(30)],
            "{replies:?} after {commits} commits"
        );
        outcomes.extend(replies);
        second.wait(1_000);
        second.run(&mut records);
        assert_eq!(records.journal().parts.count, 0);
        assert!(records.others.iter().all(|(key, state)| !is_part_key(key) || state.value.is_none()));
    }
    // Each of the 15 parts has two writes.
    assert_eq!(outcomes, [vec![Reply::Integer(0); 14], vec![Reply::Integer(30); 16]].concat());
}

#[test]
fn a_large_run_is_announced_once_when_it_is_decided() {
    let (mut records, mut host) = (Records::default(), Host::new(1));
    host.notifications = "E$".parse().unwrap();
    host.submit(&large_write());
    host.run_until(&mut records, |_, records| records.commits == 14);
    assert!(host.events.is_empty());
    host.run(&mut records);
    assert_eq!(host.events, (0..30).map(|key| format!("set k{key}")).collect::<Vec<_>>());
}

#[test]
fn the_next_runner_announces_keys_that_are_older_than_the_flags_and_expire_during_its_takeover() {
    let (mut records, mut first, mut second) = (Records::default(), Host::new(1), Host::new(2));
    for line in ["SET a 1 PX 9000", "SET b 1 PX 9001", "SET lasting 1", "SET replaced 1 PX 9000"] {
        first.call(&mut records, line);
    }
    first.wait(1_000);
    first.run(&mut records);
    assert!(records.journal().writes.is_empty());
    (first.notifications, second.notifications) = ("Ex".parse().unwrap(), "Ex".parse().unwrap());
    first.call(&mut records, "SET replaced 2");
    for ms in [10_000, 1_000, 1_000] {
        second.wait(ms);
        second.run(&mut records);
    }
    assert!(first.events.is_empty());
    assert_eq!(second.events, ["expired a", "expired b"]);
}

#[test]
fn a_staged_run_begins_again_after_the_commit_of_another_runner() {
    let (mut records, mut first, mut second) = (Records::default(), Host::new(1), Host::new(2));
    first.submit(&large_write().replace("MSET", "MSETNX"));
    first.run_until(&mut records, |_, records| records.commits == 3);
    assert_eq!(second.call(&mut records, "SET k7 1"), replied(Reply::OK));
    first.run(&mut records);
    assert_eq!((first.replies.len(), first.has_loan), (1, false));
    assert_eq!(first.call(&mut records, &count_keys()), replied(Reply::Integer(1)));
}

#[test]
fn a_lost_part_is_skipped_and_counted() {
    let (mut records, mut first, mut second) = (Records::default(), Host::new(1), Host::new(2));
    first.submit(&large_write());
    first.run_until(&mut records, |_, records| records.commits == 15);
    records.others.remove(&crate::journal::part_key(3)).unwrap();
    assert_eq!(second.call(&mut records, &count_keys()), replied(Reply::Integer(28)));
    assert_eq!(second.runner.take_counters().parts_lost, 1);
}

#[test]
fn a_key_that_a_read_has_seen_expired_stays_so_for_a_runner_with_a_slower_clock() {
    let (mut records, mut ahead, mut behind) = (Records::default(), Host::new(1), Host::new(2));
    ahead.call(&mut records, "SET lock 1 PX 500");
    for _ in 0..2 {
        ahead.wait(200);
        ahead.run(&mut records);
    }
    ahead.wait(200);
    let commits = records.commits;
    for _ in 0..2 {
        assert_eq!(ahead.call(&mut records, "EXISTS lock"), replied(Reply::Integer(0)));
        assert_eq!(records.commits, commits + 1);
    }
    assert_eq!(behind.call(&mut records, "EXISTS lock"), replied(Reply::Integer(0)));
}

#[test]
fn a_key_that_a_scan_has_left_out_as_expired_stays_so_for_a_runner_with_a_slower_clock() {
    let (mut records, mut ahead, mut behind) = (Records::default(), Host::new(1), Host::new(2));
    let version = Some(Version::new(Timestamp(1), NodeId(0)));
    let expires_at_ms = Some(ahead.now.wall_ms + 500);
    records.others.insert("lock".into(), Stored { value: Some("1".into()), expires_at_ms, version });
    ahead.wait(600);
    assert_eq!(ahead.call(&mut records, "DBSIZE"), replied(Reply::Integer(0)));
    assert_eq!(behind.call(&mut records, "EXISTS lock"), replied(Reply::Integer(0)));
}

#[test]
fn senders_hear_of_an_execution_and_a_back_off_but_not_of_a_commit_that_hangs() {
    let notices = |host: &mut Host| {
        host.effects.clear();
        for _ in 0..60 {
            host.wait(50);
            host.poll();
        }
        host.effects
            .iter()
            .filter(|effect| matches!(effect, RunnerEffect::Reply(_, _, BatchReply::Working)))
            .count()
    };
    let (mut records, mut host) = (Records::default(), Host::new(1));
    host.submit(&large_write());
    host.run_until(&mut records, |host, _| matches!(host.runner.phase, Phase::Executing(..)));
    assert_eq!(notices(&mut host), 60);
    let mut host = Host::new(2);
    host.submit("SET k 1");
    host.run_until(&mut records, |host, _| matches!(host.runner.phase, Phase::Committing(..)));
    assert_eq!(notices(&mut host), 0);
    let Phase::Committing(ticket, _) = host.runner.phase else { panic!("{:?}", host.runner.phase) };
    host.runner.on_back_off(ticket, host.now.mono + Duration::from_millis(300));
    assert_eq!(notices(&mut host), 6);
}

#[test]
fn only_a_runner_that_is_not_first_hands_its_batches_back_when_it_loses_a_commit() {
    let (mut records, mut first, mut second) = (Records::default(), Host::new(1), Host::new(2));
    second.is_first = false;
    first.call(&mut records, "SET k 1");
    second.call(&mut records, "SET k 2");
    assert_eq!(first.call(&mut records, "SET k 3"), replied(Reply::OK));
    second.submit("SET k 4");
    second.run(&mut records);
    assert_eq!(second.replies, [BatchReply::HandedBack]);
    assert_eq!(first.call(&mut records, "GET k"), replied(Reply::Bulk("3".into())));
}

#[test]
fn a_key_that_each_commit_writes_is_put_once_in_seventeen_commits() {
    let (mut records, mut host, mut stored) = (Records::default(), Host::new(1), Vec::new());
    for number in 1..=40 {
        host.call(&mut records, &format!("SET k {number}"));
        stored.extend(records.others.get(&b"k"[..]).and_then(|state| state.value.clone()));
    }
    stored.dedup();
    assert_eq!(stored, ["17", "34"]);
}

const LARGE_BYTES: usize = 300_000;

fn set_large(key: usize) -> String {
    format!("SET k{key} {}", "v".repeat(LARGE_BYTES))
}

#[test]
fn a_large_value_is_in_one_commit_and_is_not_put_if_the_next_replaces_it() {
    for (keys, stored) in [(10, 9), (1, 0)] {
        let (mut records, mut host) = (Records::default(), Host { value_bytes_max: 8 << 20, ..Host::new(1) });
        for number in 0..10 {
            assert_eq!(host.call(&mut records, &set_large(number % keys)), replied(Reply::OK));
        }
        assert_eq!((records.committed_bytes / LARGE_BYTES, records.others.len()), (10, stored));
    }
}

#[test]
fn a_put_that_hangs_delays_only_one_commit_and_its_value_stays_in_the_journal() {
    let (mut records, mut host) = (Records::default(), Host { value_bytes_max: 8 << 20, ..Host::new(1) });
    host.call(&mut records, &set_large(0));
    host.submit("SET a 1");
    host.run_until(&mut records, |host, _| matches!(host.runner.phase, Phase::Storing(..)));
    host.effects.clear();
    assert_eq!(host.runner.next_timer(host.now).since(host.now.mono).as_millis(), 6);
    host.wait(7);
    host.run(&mut records);
    assert_eq!(host.replies.len(), 1);
    assert_eq!(host.call(&mut records, "SET b 1"), replied(Reply::OK));
    assert_eq!(records.journal().writes.into_keys().collect::<Vec<_>>(), ["a", "b", "k0"]);
}

#[test]
fn a_get_of_a_cached_key_respects_its_expiry_and_its_type() {
    let (mut records, mut host) = (Records::default(), Host::new(1));
    for line in ["SET plain 1", "SET live 2 PX 1001", "SET expired 3 PX 1000", "HSET hash f 4"] {
        host.call(&mut records, line);
    }
    host.wait(1_000);
    let (bulk, wrong_type) =
        (|text: &'static str| Reply::Bulk(text.into()), quorate_commands::WRONG_TYPE.into());
    for (key, reply) in [
        ("plain", bulk("1")),
        ("live", bulk("2")),
        ("expired", Reply::Null),
        ("absent", Reply::Null),
        ("hash", wrong_type),
    ] {
        for _ in 0..2 {
            assert_eq!(host.call(&mut records, &format!("GET {key}")), replied(reply.clone()), "{key}");
        }
    }
}

#[test]
fn an_hset_among_100_fields_writes_a_busy_hash_once_any_other_three_times_and_a_tree_in_part() {
    for (keys, page_bytes, bytes_max) in [(1, 1_024, 5_000), (4, 1_024, 12_500), (4, 512, 2_500)] {
        let (mut records, mut host) =
            (Records::default(), Host { value_bytes_max: 8 << 20, page_bytes, ..Host::new(1) });
        let fields = (0..100).map(|field| format!("{field:06} {field:032}")).collect::<Vec<_>>().join(" ");
        for key in 0..keys {
            host.call(&mut records, &format!("HSET k{key} {fields}"));
        }
        (records.committed_bytes, records.put_bytes) = (0, 0);
        for field in 0..100 {
            let line = format!("HSET k{} {field:06} {field:x>32}", field % keys);
            assert_eq!(host.call(&mut records, &line), replied(Reply::Integer(0)));
        }
        let bytes = (records.committed_bytes + records.put_bytes) / 100;
        assert!(bytes <= bytes_max, "{bytes} bytes with {keys} keys and pages of {page_bytes}");
    }
}
