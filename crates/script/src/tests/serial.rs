//! Scripts in a serial keyspace: small and large runs, guesses, and full nodes.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;
use quorate_commands::{Allowance, Finished};
use quorate_types::Limit;
use quorate_types::collection::{Element, Kind, encode};

use super::*;

/// The list `queue` with one job, and the strings `v1` to `v9` of a megabyte each. All other keys are unread.
#[derive(Debug)]
struct Known(BTreeMap<Bytes, Stored>);

impl Records for Known {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.0.get(key)
    }
}

#[derive(Clone, Copy)]
enum Size {
    /// A small run that no large one can follow.
    OnlySmall,
    Small,
    Large(Allowance),
}

fn large(bytes: usize) -> Size {
    Size::Large(Allowance { bytes, time_max: Duration::from_mins(1), time_used: Duration::ZERO })
}

/// The reply to `source`, what its run has done, and the limits that the interpreter has counted. Its own limit is 4 MiB.
fn run(size: Size, source: &str) -> (String, Finished, Vec<Limit>) {
    let stored = |value| Stored { value, ..Stored::default() };
    let value = stored(Some(vec![b'v'; 1_000_000].into()));
    let mut known: BTreeMap<_, _> = (1..10).map(|n| (Bytes::from(format!("v{n}")), value.clone())).collect();
    known.insert("queue".into(), stored(encode(Kind::List, [Element::new(b"job")]).ok()));
    let conditions = Conditions {
        wall_ms: 0,
        value_bytes_max: 1 << 20,
        page_bytes: 1_024,
        version: Version { timestamp: Timestamp(1), node: NodeId(0) },
        flushed: Timestamp(0),
        allowance: if let Size::Large(allowance) = size { Some(allowance) } else { None },
    };
    let mut database = Database::new(Arc::new(Known(known)), conditions);
    if matches!(size, Size::Small) {
        database.allow_large_run();
    }
    let script = Script {
        source: source.to_owned().into(),
        sha: sha1_smol::Sha1::from(source).digest().bytes(),
        arguments: ["a", "b", "queue", "c"].map(Bytes::from).into(),
        keys: 4,
        ..Script::default()
    };
    let instructions = vec![Instruction::Script(script)];
    let program = Program { instructions, may_write: true, may_publish: true, ..Program::default() };
    let (hits, mut environment) = (Arc::new(Mutex::new(Vec::new())), Environment::default());
    let (counted, limits) = (hits.clone(), Limits::new(Duration::from_mins(1), 4 << 20));
    environment.interpreter = Some(Box::new(Luau::new(limits, move |hit| counted.lock().unwrap().push(hit))));
    let reply = match database.run_program(&program, &mut environment) {
        Output::Finished { replies, .. } => shown(&replies[0]),
        other => format!("{other:?}"),
    };
    let hits = hits.lock().unwrap().clone();
    (reply, database.finish(), hits)
}

fn refused_by(finished: Finished) -> Option<Limit> {
    assert!(finished.writes.is_empty() && !finished.is_too_large);
    finished.refusal?.limit
}

#[test]
fn a_limit_of_scripts_counts_as_hit_only_if_no_large_run_follows() {
    let source = "return #string.rep('x', 6000000)";
    for (size, counted) in [(Size::OnlySmall, vec![Limit::ScriptMemory]), (Size::Small, Vec::new())] {
        let (reply, finished, hits) = run(size, source);
        assert!(reply.contains("script_memory_max") && finished.is_too_large, "{reply}");
        assert_eq!(hits, counted);
    }
    assert_eq!(run(large(32 << 20), source).0, ":6000000");
    let (_, finished, hits) = run(large(5 << 20), source);
    assert_eq!((refused_by(finished), hits), (Some(Limit::SerialWorkBytes), Vec::new()));
}

#[test]
fn a_script_and_its_commands_share_one_allowance() {
    let (reads, keeps) =
        ("for n = 1, 9 do redis.call('strlen', 'v' .. n) end", "local kept = string.rep('x', 9000000)");
    for part in [reads, keeps] {
        assert_eq!(run(large(15_000_000), &format!("{part} return 1")).0, ":1", "{part}");
    }
    for source in [format!("{reads} {keeps} return #kept"), format!("{keeps} {reads} return #kept")] {
        assert_eq!(refused_by(run(large(15_000_000), &source).1), Some(Limit::SerialWorkBytes), "{source}");
    }
}

#[test]
fn a_large_run_ends_when_its_attempts_together_have_used_its_time() {
    let (time_max, time_used) = (Duration::from_hours(1), Duration::from_millis(3_599_950));
    let (_, finished, hits) =
        run(Size::Large(Allowance { bytes: 1 << 25, time_max, time_used }), "while true do end");
    assert_eq!((refused_by(finished), hits), (Some(Limit::SerialTime), Vec::new()));
}

#[test]
fn a_large_run_pushes_and_publishes_more_than_a_small_one() {
    for (command, reply) in [("rpush", ":1000"), ("publish", ":1")] {
        let source = format!(
            "local job, reply = string.rep('j', 10000) \
             for _ = 1, 1000 do reply = redis.call('{command}', 'new', job) end return reply"
        );
        assert!(run(Size::Small, &source).1.is_too_large, "{command}");
        assert_eq!(run(large(32 << 20), &source).0, reply);
        assert_eq!(refused_by(run(large(8 << 20), &source).1), Some(Limit::SerialWorkBytes), "{command}");
    }
}

#[test]
fn a_script_that_fails_after_a_guess_asks_for_all_its_keys() {
    let (_, finished, _) = run(Size::Small, "return 1 + redis.call('get', KEYS[1])");
    assert_eq!(finished.guessed.iter().map(|guess| &guess.key).collect::<Vec<_>>(), ["a"]);
    assert_eq!(finished.ahead, ["b", "c"]);
    for source in ["return redis.call('get', KEYS[1])", "return 1 + false"] {
        assert_eq!(run(Size::Small, source).1.ahead, [""; 0], "{source}");
    }
}

#[test]
fn a_script_that_begins_by_draining_may_add_64_kib_on_a_full_node() {
    let add = |bytes: usize| format!("redis.call('zadd', 'reserved', 1, string.rep('j', {bytes}))");
    for (source, grows) in [
        (format!("redis.call('llen', 'queue') redis.call('lpop', 'queue') {}", add(60_000)), false),
        (format!("redis.call('lpop', 'queue') {}", add(70_000)), true),
        (format!("{} redis.call('lpop', 'queue')", add(100)), true),
        (format!("redis.call('lpop', 'empty') {}", add(100)), true),
    ] {
        let (_, finished, _) = run(Size::Small, &source);
        assert_eq!((finished.grows, finished.writes.is_empty()), (grows, false), "{source}");
    }
}
