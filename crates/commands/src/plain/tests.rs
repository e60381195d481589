//! Compares both ways to run a command, for all commands with random arguments on keys in every state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_types::collection::MARK;
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::Output;

use super::*;
use crate::{COMMANDS, Database, Environment, Finished, Records, instruction};

#[derive(Clone, Debug, Default)]
struct Known(BTreeMap<Bytes, Stored>);

impl Records for Known {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.0.get(key)
    }
}

/// The commands that make the keys. The key `unknown` is not among them, so it is guessed.
const KEYS: &str = "SET string text; SET number 12; SET expiring 1 PX 5000; SET expired 1 PX 1; SET deleted 1; DEL deleted; \
    HSET hash a 1 b x; SADD set a b 1; ZADD zset 1 a 2 b; RPUSH list a b a; GEOADD geo 1 2 a 2 1 b; PFADD counter a; \
    RPUSH fleeting a; PEXPIRE fleeting 1; XADD stream 1-1 a b; RPUSH tree LONG LONG LONG; HSET wide a LONG; SET long LONG";
const WORDS: &str = "a b 0 1 2 -1 5000 1.5 (1 +inf - + * 9999999999999 km u8 LONG";

fn conditions(seed: u64) -> Conditions {
    Conditions {
        wall_ms: 1_000 + seed,
        value_bytes_max: [8 << 20, 8 << 20, 100, 10][seed as usize % 4],
        page_bytes: [1 << 10, 16, 4][seed as usize % 3],
        version: Version::new(Timestamp(seed + 1), NodeId(seed as u32 % 5)),
        flushed: Timestamp(0),
        allowance: None,
    }
}

fn program(words: &[Bytes]) -> Program {
    Program { instructions: vec![instruction(words)], may_write: true, ..Program::default() }
}

fn words(line: &str) -> Vec<Bytes> {
    let word = |word: &str| if word == "LONG" { "x".repeat(5_000) } else { word.to_owned() }.into();
    line.split_whitespace().map(word).collect()
}

fn run_general(known: &Arc<Known>, program: &Program, conditions: Conditions) -> (Output, Finished) {
    let mut database = Database::new(known.clone(), conditions);
    database.allow_large_run();
    (database.run_program(program, &mut Environment::default()), database.finish())
}

fn keyspace() -> Arc<Known> {
    let mut known = Arc::<Known>::default();
    for (line, number) in KEYS.split(';').zip(1..) {
        let conditions = Conditions { version: Version::new(Timestamp(number), NodeId(9)), ..conditions(0) };
        let (_, finished) = run_general(&known, &program(&words(line)), conditions);
        assert!(!finished.writes.is_empty(), "{line}");
        Arc::make_mut(&mut known).0.extend(finished.writes);
    }
    let damaged = Stored { value: Some([&MARK[..], b"\x01\x01\x09"].concat().into()), ..Stored::default() };
    Arc::make_mut(&mut known).0.extend([("damaged".into(), damaged), ("absent".into(), Stored::default())]);
    known
}

/// Returns whether the command has run without a `Database`.
fn compare(known: &Arc<Known>, words: &[Bytes], conditions: Conditions) -> bool {
    let program = program(words);
    let Some(mut plain) = run_plain(&program, &conditions, &|key, _| known.get(key).cloned()) else {
        return false;
    };
    let (output, mut finished) = run_general(known, &program, conditions);
    let line: Vec<_> = words.iter().map(|word| word.slice(..word.len().min(20))).collect();
    assert_eq!(output, Output::of(vec![plain.reply]), "{line:?}");
    assert_eq!(std::mem::take(&mut finished.writes), plain.writes, "{line:?}");
    let mut seen = BTreeSet::new();
    plain.guessed.retain(|guess| seen.insert(guess.key.clone()));
    assert_eq!(std::mem::take(&mut finished.guessed), plain.guessed, "{line:?}");
    finished.grows = false;
    assert_eq!(format!("{finished:?}"), format!("{:?}", Finished::default()), "{line:?}");
    true
}

#[test]
fn a_command_that_runs_without_a_database_does_exactly_what_it_does_with_one() {
    let (known, random) = (keyspace(), KeyState::default());
    let pick = |words: &[Bytes]| words[random.random() as usize % words.len()].clone();
    let keys: Vec<_> = known.0.keys().cloned().chain(["unknown".into(), Bytes::new()]).collect();
    let common = words(WORDS);
    let mut never_plain = Vec::new();
    for command in COMMANDS.iter() {
        let options = command.syntax.split([' ', '[', ']', '|', '<', '>']).skip(1);
        let options = options.filter(|word| word.starts_with(char::is_uppercase)).map(Bytes::from);
        let options: Vec<_> = options.chain(["1".into()]).collect();
        let mut is_plain = false;
        for seed in 2..if all_tests::enabled!() { 3_000 } else { 400 } {
            let extra = if command.arity < 0 { random.random() as usize % 4 } else { 0 };
            let mut line = vec![command.name.into()];
            for at in 1..usize::from(command.arity.unsigned_abs()) + extra {
                let is_key = at == 1 || command.keys != Keys::ONE && random.random().is_multiple_of(2);
                let choices = [&common, &common[..6], &options][random.random() as usize % 3];
                line.push(pick(if is_key { &keys } else { choices }));
            }
            is_plain |= compare(&known, &line, conditions(seed));
        }
        never_plain.extend((!is_plain && may_be_plain(command)).then_some(command.name));
    }
    // The first four need a `Database`. Random words don't form the arguments of the others, so the next test has them.
    let exceptions = "msetnx sdiffstore sinterstore sunionstore geoadd georadius_ro geosearch hsetex kv.range restore \
        restore-asking zlexcount zrangebylex zremrangebylex zrevrangebylex";
    never_plain.retain(|name| !exceptions.split(' ').any(|exception| exception == *name));
    assert!(never_plain.is_empty(), "never compared: {never_plain:?}");
}

#[test]
fn only_a_command_on_plain_values_within_all_limits_runs_without_a_database() {
    const PLAIN: &str = "GET long; MGET string unknown absent; MSET b 1 string 2; DEL hash unknown; SPOP set; SET wide 1 PX 9; \
        GEOADD geo 3 4 c; GEORADIUS_RO geo 1 2 500 km; GEOSEARCH geo FROMMEMBER a BYRADIUS 500 km; HSETEX hash FIELDS 1 a 2; \
        KV.RANGE hash - +; ZLEXCOUNT zset - +; ZRANGEBYLEX zset [a +; ZREVRANGEBYLEX zset + -; ZREMRANGEBYLEX zset - [a; \
        BITFIELD long INCRBY u8 0 1";
    const OTHERS: &str = "GET expired; GET hash; DEL tree; SET stream 1; LLEN tree; HSET wide b LONG; DEL set set; \
        MSET a 1 a 2; INCR string; SETRANGE long 9000000 a; HRANDFIELD wide -2000 WITHVALUES";
    let (known, conditions) = (keyspace(), conditions(12));
    let many = format!("EXISTS{}", " string".repeat(30_000));
    for (expected, lines) in [(true, PLAIN), (false, OTHERS), (false, &many)] {
        for line in lines.split(';') {
            assert_eq!(compare(&known, &words(line), conditions), expected, "{line:.60}");
        }
    }
    for (key, expected) in [("hash", true), ("tree", false), ("stream", false)] {
        let (dumped, _) = run_general(&known, &program(&words(&format!("DUMP {key}"))), conditions);
        let Output::Finished { replies, .. } = dumped else { panic!("{dumped:?}") };
        let [Reply::Bulk(payload)] = &replies[..] else { panic!("{replies:?}") };
        for line in ["RESTORE absent 0", "RESTORE-ASKING unknown 9"] {
            let line = [words(line), vec![payload.clone()]].concat();
            assert_eq!(compare(&known, &line, conditions), expected, "{key}");
        }
    }
}
