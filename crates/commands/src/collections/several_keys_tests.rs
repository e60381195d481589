//! What a comparison with Redis cannot show of the commands on several keys: what they wait for, read and refuse.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::{Blocked, Output, Program, Reply};

use crate::{Conditions, Database, Environment, Finished, OwnedArgs, Records, Stored};

#[derive(Clone, Debug, Default)]
struct Keyspace(BTreeMap<Bytes, Stored>);

impl Records for Keyspace {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.0.get(key)
    }
}

impl Keyspace {
    fn after(lines: &[&str]) -> Keyspace {
        let mut keyspace = Keyspace::default();
        for line in lines {
            let (_, finished) = keyspace.run(line);
            assert!(!finished.writes.is_empty(), "{line:.40}");
            keyspace.0.extend(finished.writes);
        }
        keyspace
    }

    fn run(&self, line: &str) -> (Reply, Finished) {
        let version = Version { timestamp: Timestamp(1 + self.0.len() as u64), node: NodeId(1) };
        let conditions = Conditions {
            wall_ms: 1_000,
            value_bytes_max: 1 << 20,
            page_bytes: 2_048,
            version,
            flushed: Timestamp(0),
            allowance: None,
        };
        let mut database = Database::new(Arc::new(self.clone()), conditions);
        let instruction = line.split(' ').collect::<OwnedArgs>().args().to_instruction();
        let program = Program { instructions: vec![instruction], ..Program::default() };
        let reply = match database.run_program(&program, &mut Environment::default()) {
            Output::Finished { mut replies, .. } => replies.remove(0),
            Output::Aborted { error, .. } => Reply::Error(error),
            Output::WatchFailed => unreachable!("nothing is watched"),
        };
        (reply, database.finish())
    }
}

#[test]
fn a_blocking_command_that_finds_nothing_waits_for_its_sources() {
    for (line, reply, keys, timeout_ms) in [
        ("BLPOP b a b 0", Reply::NullArray, &["a", "b"][..], 0),
        ("BZPOPMIN a 0.0001", Reply::NullArray, &["a"], 1),
        ("BLMPOP 1.5 2 a b LEFT COUNT 3", Reply::NullArray, &["a", "b"], 1_500),
        ("BZMPOP 2 1 a MAX", Reply::NullArray, &["a"], 2_000),
        ("BLMOVE a list LEFT LEFT 405", Reply::Null, &["a"], 405_000),
        ("BRPOPLPUSH a a 1", Reply::Null, &["a"], 1_000),
    ] {
        let (found, finished) = Keyspace::after(&["RPUSH list x"]).run(line);
        let blocked =
            Blocked::pop(keys.iter().copied().map(Bytes::from).collect(), timeout_ms, Reply::NullArray);
        assert_eq!(
            (found, finished.blocked, finished.writes),
            (reply, Some(Box::new(blocked)), Vec::new()),
            "{line}"
        );
    }
    let (reply, finished) = Keyspace::after(&["RPUSH b x y"]).run("BRPOP a b 0");
    assert_eq!(
        (reply, finished.blocked.map(|blocked| *blocked)),
        (Reply::Array(["b", "y"].map(|it| Reply::Bulk(it.into())).into()), None)
    );
}

#[test]
fn the_first_run_of_a_command_asks_for_all_its_keys() {
    for line in [
        "BLPOP a b 0",
        "LMOVE a b LEFT LEFT",
        "SMOVE a b m",
        "RENAME a b",
        "COPY a b",
        "SINTER a b",
        "SDIFFSTORE a b",
        "ZINTERSTORE a 1 b",
        "ZRANGESTORE a b 0 -1",
        "MSETEX 2 a 1 b 2 XX",
        "BITOP NOT a b",
        "SORT a STORE b",
    ] {
        let mut guessed: Vec<_> =
            Keyspace::default().run(line).1.guessed.into_iter().map(|guess| guess.key).collect();
        guessed.sort();
        assert_eq!(guessed, ["a", "b"], "{line}");
    }
}

#[test]
fn a_command_beyond_a_limit_names_it_and_writes_nothing() {
    let long = |letter: &str| letter.repeat(600_000);
    let lines =
        ["SADD s", "SADD t", "SET v"].map(|start| format!("{start} {}", long(&start[start.len() - 1..])));
    let keyspace = Keyspace::after(&lines.each_ref().map(String::as_str));
    for (line, limit) in [
        ("SUNIONSTORE d s t".to_owned(), "value_bytes_max"),
        ("ZUNIONSTORE d 2 s t".to_owned(), "value_bytes_max"),
        ("SORT s ALPHA GET # GET # STORE d".to_owned(), "value_bytes_max"),
        (format!("MSETNX a 1 b {0}{0}", long("b")), "value_bytes_max"),
        (format!("SUNIONSTORE d{}", " s".repeat(200)), "command_work_bytes_max"),
        (format!("SINTERSTORE d{}", " s".repeat(200)), "command_work_bytes_max"),
        (format!("BITOP OR d{}", " v".repeat(200)), "command_work_bytes_max"),
        (format!("SORT s ALPHA{} STORE d", " GET #".repeat(200)), "command_work_bytes_max"),
        ("LCS v v".to_owned(), "command_work_bytes_max"),
    ] {
        let (reply, finished) = keyspace.run(&line);
        assert!(matches!(&reply, Reply::Error(error) if error.contains(limit)), "{line:.40}");
        assert!(finished.writes.is_empty(), "{line:.40}");
    }
}

#[test]
fn a_key_with_many_elements_can_be_named_again_only_a_limited_number_of_times() {
    let members: Vec<_> = (0..500).map(|member| member.to_string()).collect();
    let keyspace = Keyspace::after(&[&format!("SADD s {}", members.join(" "))]);
    let count = |times: usize| keyspace.run(&format!("SINTERCARD {times}{}", " s".repeat(times))).0;
    assert_eq!(count(5), Reply::Integer(500));
    assert!(matches!(count(600), Reply::Error(error) if error.contains("command_work_bytes_max")));
}

#[test]
fn no_combination_of_strings_becomes_a_collection() {
    let mut keyspace = Keyspace::default();
    let inverse = quorate_types::collection::MARK.map(|byte| !byte).to_vec();
    keyspace.0.insert("a".into(), Stored { value: Some(inverse.into()), ..Stored::default() });
    let (reply, finished) = keyspace.run("BITOP NOT b a");
    assert!(
        matches!(reply, Reply::Error(error) if error.contains("cannot begin")) && finished.writes.is_empty()
    );
}
