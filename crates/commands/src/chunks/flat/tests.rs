//! A collection in many chunks behaves like one in a single chunk, which `tests/clients` compares with Redis.

use super::*;
use crate::chunks::Chunks;
use crate::{KeyState, OwnedArgs, Reply, call, call_in_sequence};

/// Commands in which `M` is a member, `V` a value, `N` a number and `I` an index. The first ones let the collection grow.
const COMMANDS: [(Kind, &str); 4] = [
    (
        Kind::Hash,
        "HSET k M V;HSET k M V M V M V;HSETNX k M V;HINCRBY k M N;HDEL k M;HDEL k M M M;HGET k M;HMGET k M M M;HLEN k;\
         HGETALL k;HRANDFIELD k;HRANDFIELD k -2",
    ),
    (
        Kind::Set,
        "SADD k M;SADD k M M M;SADD k V;SREM k M;SREM k M M;SPOP k;SPOP k 3;SISMEMBER k M;SMISMEMBER k M M;SMEMBERS k;\
         SRANDMEMBER k;SORT k ALPHA",
    ),
    (
        Kind::SortedSet,
        "ZADD k N M;ZADD k CH N M N M N M;ZINCRBY k N M;ZREM k M M;ZPOPMIN k;ZPOPMAX k 3;ZREMRANGEBYSCORE k N 40;\
         ZREMRANGEBYRANK k I 9;ZSCORE k M;ZRANK k M;ZREVRANK k M;ZCOUNT k (N N;ZRANGE k I I;ZREVRANGEBYSCORE k N N LIMIT 2 5",
    ),
    (
        Kind::List,
        "RPUSH k M V;LPUSH k M M V;LINSERT k AFTER M V;LPOP k;RPOP k 3;LSET k I V;LREM k 1 M;LREM k -1 M;LREM k 0 M;\
         LTRIM k 2 -3;LMOVE k k LEFT RIGHT;RPOPLPUSH k k;LINDEX k I;LRANGE k I I;LPOS k M COUNT 2",
    ),
];

fn flat(key: &KeyState) -> Option<&Flat> {
    if let Chunks::Flat(flat) = &**key.chunks.get()? { Some(flat) } else { None }
}

fn words(template: &str, random: &KeyState) -> OwnedArgs {
    let below = |end: u64| random.random() % end;
    let word = |word: &str| match word {
        "M" => format!("member-{:030}", below(200)),
        "V" if below(20) == 0 => "v".repeat(below(2_000) as usize),
        "V" => below(1_000).to_string(),
        "N" => below(300).to_string(),
        "(N" => format!("({}", below(300)),
        "I" => (below(300).cast_signed() - 150).to_string(),
        other => other.to_owned(),
    };
    template.split(' ').map(word).collect()
}

#[test]
fn commands_in_a_sequence_give_the_replies_and_the_value_of_single_ones() {
    for (kind, commands) in COMMANDS {
        let (random, mut chunks_max) = (KeyState::default(), 0);
        let commands: Vec<_> =
            commands.split(';').chain(["PEXPIRE k 9", "TYPE k", "DUMP k", "GET k"]).collect();
        let mut single = KeyState { value_bytes_max: 1 << 20, ..KeyState::default() };
        let mut sequence = single.clone();
        for step in 0..6_000 {
            // The collection grows, changes and shrinks in turn.
            let choices =
                [&commands[..3], &commands, &commands, &commands[3..], &commands[3..7]][step / 400 % 5];
            let words = words(choices[random.random() as usize % choices.len()], &random);
            let expected = call(&words.args(), &mut single);
            assert_eq!(call_in_sequence(&words.args(), &mut sequence), expected, "{words:?}");
            let [a, b] = [&mut single, &mut sequence]
                .map(|key| (std::mem::take(&mut key.is_written), key.value_bytes(), key.expires_at_ms));
            assert_eq!(a, b, "{words:?}");
            chunks_max = chunks_max.max(flat(&sequence).map_or(0, |chunks| chunks.order.len()));
        }
        sequence.end_sequence();
        assert_eq!(sequence.value, single.value);
        assert!(chunks_max > 10, "{kind:?} had only {chunks_max} chunks");
    }
}

/// Runs `template` for each of `numbers`, which take the place of `#`, and returns the last reply.
fn repeat(key: &mut KeyState, template: &str, numbers: Range<u32>) -> Reply {
    let run = |number: u32| {
        let words: OwnedArgs = template.replace('#', &number.to_string()).split(' ').collect();
        call_in_sequence(&words.args(), key)
    };
    numbers.map(run).reduce(|_, last| last).unwrap()
}

#[test]
fn a_write_in_a_loop_copies_one_small_chunk_and_a_search_reads_one() {
    for write in ["HSET k # v", "SADD k #", "ZADD k # #", "RPUSH k #", "LPUSH k #"] {
        let mut key = KeyState { value_bytes_max: 1 << 20, ..KeyState::default() };
        repeat(&mut key, write, 0..2_000);
        let before = flat(&key).unwrap().clone();
        repeat(&mut key, write, 2_000..2_001);
        let after = flat(&key).unwrap();
        let is_new =
            |chunk: &&Chunk| before.slots.iter().all(|old| old.value.as_ptr() != chunk.value.as_ptr());
        assert!(
            after.slots.iter().filter(is_new).map(|chunk| chunk.value.len()).sum::<usize>() < 1_000,
            "{write}"
        );
        assert!(after.kind == Kind::List || after.holders([&b"777"[..]]).len() == 1, "{write}");
    }
}

#[test]
fn the_command_that_exceeds_the_size_of_a_value_is_refused_and_no_earlier_one() {
    // The header has 12 bytes, and each element 5.
    let mut key = KeyState { value_bytes_max: 12 + 5 * 1_000, ..KeyState::default() };
    assert_eq!(repeat(&mut key, "RPUSH k #", 1_000..2_000), Reply::Integer(1_000));
    assert!(!key.is_oversized);
    assert!(
        matches!(repeat(&mut key, "RPUSH k ", 0..1), Reply::Error(error) if error.contains("value_bytes_max"))
    );
    assert!(key.is_oversized);
}
