use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::{Blocked, Output, Program, Reply, Writes};

use super::id::Id;
use super::is_map_of_streams;
use super::layout::Metadata;
use crate::{Conditions, Database, Environment, OwnedArgs, Records, Stored};

const ABSENT: &Stored = &Stored { value: None, expires_at_ms: None, version: None };

#[derive(Clone, Debug, Default)]
struct AllRecords(BTreeMap<Bytes, Stored>);

impl Records for AllRecords {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        Some(self.0.get(key).unwrap_or(ABSENT))
    }
}

/// Runs each command as a request of its own, with small pages.
#[derive(Default)]
struct Keyspace {
    records: Arc<AllRecords>,
    wall_ms: u64,
    requests: u64,
    /// How many records the last command has written.
    writes: usize,
    blocked: Option<Box<Blocked>>,
}

fn words(line: &str) -> OwnedArgs {
    line.split(' ').collect()
}

fn show(reply: &Reply) -> String {
    let list = |items: Vec<String>| format!("[{}]", items.join(" "));
    match reply {
        Reply::Null | Reply::NullArray => "nil".into(),
        Reply::Status(text) => text.to_string(),
        Reply::Error(text) => text.split(' ').next().unwrap().into(),
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into(),
        Reply::Array(items) => list(items.iter().map(show).collect()),
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            assert!(matches!(reply, Reply::Map(_)) || is_map_of_streams(pairs));
            list(pairs.iter().map(|(name, value)| format!("{}={}", show(name), show(value))).collect())
        }
        other => panic!("{other:?}"),
    }
}

impl Keyspace {
    /// The database of the next request.
    fn begin(&mut self) -> Database {
        self.requests += 1;
        let conditions = Conditions {
            wall_ms: self.wall_ms,
            value_bytes_max: 1 << 20,
            page_bytes: 256,
            version: Version { timestamp: Timestamp(self.requests), node: NodeId(0) },
            flushed: Timestamp(0),
            allowance: None,
        };
        Database::new(self.records.clone(), conditions)
    }

    fn commit(&mut self, database: Database) {
        let finished = database.finish();
        (self.writes, self.blocked) = (finished.writes.len(), finished.blocked);
        Arc::make_mut(&mut self.records).0.extend(finished.writes);
    }

    fn run(&mut self, line: &str) -> String {
        let program = Program {
            instructions: vec![words(line).args().to_instruction()],
            watch: None,
            writes: Writes::Usually,
            may_write: true,
            may_publish: false,
            needs_upgrade: false,
            any_keys: None,
        };
        let mut database = self.begin();
        let output = database.run_program(&program, &mut Environment::default());
        self.commit(database);
        match output {
            Output::Finished { replies, .. } => show(&replies[0]),
            Output::Aborted { error, .. } => show(&Reply::Error(error)),
            Output::WatchFailed => panic!("no key is watched"),
        }
    }

    /// Runs lines of the form `command -> reply`. Of an error, only the code is given.
    fn expect(&mut self, lines: &str) {
        for (line, reply) in lines.lines().map(|line| line.trim().split_once(" -> ").unwrap()) {
            assert_eq!(self.run(line), reply, "{line}");
        }
    }
}

#[test]
fn generated_ids_ascend_when_the_clock_goes_back_and_after_all_entries_are_deleted() {
    let mut keyspace = Keyspace { wall_ms: 50, ..Keyspace::default() };
    keyspace.expect("XADD s * a 1 -> 50-0\nXADD s * a 2 -> 50-1");
    keyspace.wall_ms = 20;
    keyspace.expect(
        "XTRIM s MAXLEN 0 -> 2
         TYPE s -> stream
         XADD s * a 3 -> 50-2
         XADD s 50-18446744073709551615 a 4 -> 50-18446744073709551615
         XADD s 50-* a 5 -> ERR
         XADD s * a 5 -> 51-0
         XREVRANGE s + - COUNT 1 -> [[51-0 [a 5]]]",
    );
}

#[test]
fn an_append_stores_the_same_bytes_as_separate_writes_of_its_entry_and_the_metadata() {
    for value_bytes_max in [20, 120, 400] {
        let (mut together, mut apart) = (Keyspace::default(), Keyspace::default());
        for number in 1..=400_u64 {
            let value = "v".repeat((number * number * 31 % value_bytes_max) as usize);
            together.run(&format!("XADD s {number}-0 f {value}"));
            let (mut database, id) = (apart.begin(), Id::new(number, 0));
            let added = super::change(&mut database, b"s", |stream| {
                stream.add_entry(id, [b"f", value.as_bytes()].into_iter());
                stream.set_metadata(Metadata { last_id: id, entries_added: number, ..stream.metadata() });
                Ok(())
            });
            added.unwrap();
            apart.commit(database);
            let other = match number % 90 {
                20 => format!("XDEL s {number}-0 {}-0 {}-0", number - 1, number - 2),
                40 => format!("XGROUP CREATE s g{number} 0"),
                50 => "XREADGROUP GROUP g40 c COUNT 5 STREAMS s >".into(),
                _ if number == 100 => "XTRIM s MAXLEN 0".into(),
                _ => "XLEN s".into(),
            };
            assert_eq!(together.run(&other), apart.run(&other), "{other}");
            assert!(
                together.records.0 == apart.records.0,
                "entry {number} of at most {value_bytes_max} bytes"
            );
        }
    }
}

#[test]
fn approximate_trimming_deletes_a_hundred_entries_at_a_time() {
    let mut keyspace = Keyspace::default();
    for _ in 0..109 {
        keyspace.run("XADD s MAXLEN ~ 10 * a b");
    }
    keyspace.expect(
        "XLEN s -> 109
         XADD s MAXLEN ~ 10 * a b -> 0-110
         XRANGE s - + COUNT 1 -> [[0-101 [a b]]]
         XTRIM s MAXLEN ~ 1 -> 0
         XTRIM s MAXLEN ~ 0 -> 10",
    );
}

#[test]
fn approximate_trimming_keeps_no_large_entries_in_reserve() {
    let mut keyspace = Keyspace::default();
    for _ in 0..20 {
        keyspace.run(&format!("XADD s MAXLEN ~ 5 * a {}", "b".repeat(5_000)));
    }
    keyspace.expect("XLEN s -> 5");
}

#[test]
fn an_entry_stays_pending_until_the_consumer_that_claimed_it_acknowledges_it() {
    let mut keyspace = Keyspace { wall_ms: 1_000, ..Keyspace::default() };
    keyspace.expect(
        "XGROUP CREATE s g $ MKSTREAM -> OK
         XADD s 1 job a -> 1-0
         XADD s 2 job b -> 2-0
         XADD s 3 job c -> 3-0
         XREADGROUP GROUP g dead COUNT 2 STREAMS s > -> [s=[[1-0 [job a]] [2-0 [job b]]]]
         XINFO GROUPS s -> [[name=g consumers=1 pending=2 last-delivered-id=2-0 entries-read=2 lag=1]]
         XDEL s 2 -> 1",
    );
    keyspace.wall_ms += 500;
    keyspace.expect(
        "XCLAIM s g live 501 1 -> []
         XAUTOCLAIM s g live 500 - -> [0-0 [[1-0 [job a]]] [2-0]]
         XPENDING s g - + 9 -> [[1-0 live 0 2]]
         XINFO CONSUMERS s g -> [[name=dead pending=0 idle=500 inactive=500] [name=live pending=1 idle=0 inactive=0]]
         XREADGROUP GROUP g dead STREAMS s 0 -> [s=[]]
         XACK s g 1 2 3 -> 1
         XPENDING s g -> [0 nil nil nil]",
    );
}

#[test]
fn a_blocked_read_is_retried_from_the_id_that_was_last_when_it_began() {
    let mut keyspace = Keyspace::default();
    keyspace.expect("XADD s 7-1 a b -> 7-1\nXREAD BLOCK 5 STREAMS s t $ + -> nil");
    let blocked = keyspace.blocked.take().unwrap();
    assert_eq!((blocked.keys, blocked.timeout_ms, blocked.group), (vec!["s".into(), "t".into()], 5, None));
    assert_eq!(blocked.retry, Some(words("XREAD BLOCK 5 STREAMS s t 7-1 0-0").args().to_instruction()));
    keyspace.expect("XREAD STREAMS s $ -> nil");
    assert_eq!(keyspace.blocked, None);
}

#[test]
fn a_waiting_consumer_writes_at_most_once_a_second() {
    let mut keyspace = Keyspace::default();
    keyspace.run("XGROUP CREATE s g $ MKSTREAM");
    for (wall_ms, writes) in [(0, true), (0, false), (1_000, false), (1_001, true), (1_002, false)] {
        keyspace.wall_ms = wall_ms;
        keyspace.expect("XREADGROUP GROUP g c BLOCK 0 STREAMS s > -> nil");
        assert_eq!(keyspace.writes > 0, writes, "at {wall_ms}");
        assert_eq!(keyspace.blocked.take().unwrap().group, Some("g".into()));
    }
}

#[test]
fn a_command_that_fails_writes_nothing() {
    let mut keyspace = Keyspace::default();
    keyspace.expect("XADD s 1 a b -> 1-0\nXGROUP CREATE s g 0 -> OK\nSET text x -> OK");
    for (line, code) in [
        ("XDEL s 1 x", "ERR"),
        ("XADD new MAXLEN 0 0-0 a b", "ERR"),
        ("XGROUP CREATE new g x MKSTREAM", "ERR"),
        ("XREADGROUP GROUP g c STREAMS s text > >", "WRONGTYPE"),
        ("XCLAIM s g c 0 1 FORCE LASTID 5 BOGUS", "ERR"),
        ("XTRIM s MAXLEN 0 ACKED", "UNSUPPORTED"),
        (&format!("XGROUP CREATECONSUMER s g {}", "c".repeat(1_025)), "UNSUPPORTED"),
    ] {
        assert_eq!((keyspace.run(line).as_str(), keyspace.writes), (code, 0), "{line}");
    }
}
