//! Trees with tiny pages behave like collections in one value, which `tests/clients` compares with Redis.

use std::collections::BTreeSet;

use quorate_types::collection::Kind;
use quorate_types::{Head, Refusal};

use super::*;
use crate::KeyState;

/// Commands in which `K` is a key, `M` a member, `V` a value, `N` a number and `I` an index. The first two let a collection grow.
const COMMANDS: [(Kind, &str); 5] = [
    (
        Kind::Hash,
        "HSET K M V;HSET K M V M V M V M V M V;HSETNX K M V;HINCRBY K M N;HDEL K M;HDEL K M M M M M M M M;HGET K M;HMGET K M M M;\
         HLEN K;HGETALL K;KV.RANGE K [M (M;KV.RANGE K (M - REV LIMIT 3",
    ),
    (
        Kind::Set,
        "SADD K M V;SADD K M M M M M M;SREM K M;SREM K M M M M M M;SPOP K;SPOP K 9;SISMEMBER K M;SMISMEMBER K M M;SMEMBERS K;\
         SRANDMEMBER K;SRANDMEMBER K 5;SRANDMEMBER K -5;SORT K ALPHA;DUMP K;SMOVE a b M;SINTER a b;SDIFFSTORE b a b",
    ),
    (
        Kind::SortedSet,
        "ZADD K N M;ZADD K CH N M N M N M 7 M 7 M;ZINCRBY K N M;ZREM K M M M;ZPOPMIN K;ZPOPMAX K 3;ZREMRANGEBYSCORE K N 40;\
         ZREMRANGEBYRANK K I I;ZSCORE K M;ZRANK K M;ZREVRANK K M;ZCOUNT K (N N;ZRANGE K I I;ZREVRANGEBYSCORE K N N LIMIT 2 5;\
         ZRANDMEMBER K 4 WITHSCORES;DUMP K;ZRANGESTORE b a I I;ZINTER 2 a b WITHSCORES",
    ),
    (
        Kind::SortedSet,
        "ZADD K 0 M;ZADD K 0 M 0 M 0 M 0 M 0 M;ZREM K M M M;ZRANGEBYLEX K [M (M;ZLEXCOUNT K (M +;ZREVRANGEBYLEX K [M - LIMIT 1 4;\
         ZRANK K M;ZPOPMIN K 2;ZREMRANGEBYLEX K [M [M",
    ),
    (
        Kind::List,
        "RPUSH K M V V V;LPUSH K M V V;LINSERT K AFTER M V;LPOP K;RPOP K 3;LSET K I V;LREM K 1 M;LREM K -1 M;LREM K 0 M;\
         LTRIM K 2 -3;LTRIM K I I;LMOVE K K LEFT RIGHT;LINDEX K I;LRANGE K I I;LPOS K M COUNT 2;DUMP K;RPOPLPUSH a b;\
         LMOVE b a LEFT RIGHT",
    ),
];
const ON_KEYS: [&str; 8] =
    ["DEL K", "SET K V PX 20", "PEXPIRE K N", "PEXPIRE K 9000", "PERSIST K", "PTTL K", "TYPE K", "GET K"];

fn seeds() -> impl Iterator<Item = u64> {
    all_tests::seeds!(0..1)
}

fn below(random: &KeyState, end: usize) -> usize {
    random.random() as usize % end
}

fn member(random: &KeyState) -> String {
    let number = below(random, 300);
    if number == 0 { String::new() } else { format!("{}{number}", "m".repeat(number % 3 * 9)) }
}

fn words(template: &str, random: &KeyState) -> OwnedArgs {
    let key = ["a", "a", "a", "b"][below(random, 4)];
    let word = |word: &str| match word {
        "K" => key.into(),
        "M" => member(random),
        "[M" | "(M" => word.replace('M', &member(random)),
        "V" if below(random, 30) == 0 => "v".repeat(below(random, 600)),
        "V" | "N" | "(N" => word.replace(['V', 'N'], &below(random, 300).to_string()),
        "I" => (below(random, 300).cast_signed() - 150).to_string(),
        other => other.to_owned(),
    };
    template.split(' ').map(word).collect()
}

/// A large hash does not keep the order in which its fields were added.
fn sorted(mut replies: Vec<Reply>) -> Vec<Reply> {
    for reply in &mut replies {
        if let Reply::Map(pairs) = reply {
            pairs.sort_by_cached_key(|pair| format!("{pair:?}"));
        }
    }
    replies
}

fn height(keyspace: &Keyspace) -> u8 {
    let head = keyspace.records.get(&b"a"[..]).and_then(|stored| Head::parse(stored.value.as_ref()?));
    head.and_then(|head| crate::tree::Inner::subtrees(head.roots[0]).next())
        .map_or(0, |child| child.height + 1)
}

#[test]
fn commands_on_trees_give_the_replies_of_commands_on_one_value_and_leave_no_page_behind() {
    for (seed, (kind, commands)) in seeds().flat_map(|seed| COMMANDS.map(|commands| (seed, commands))) {
        let (random, commands) =
            (KeyState { seed, ..KeyState::default() }, commands.split(';').collect::<Vec<_>>());
        let mut both = [Keyspace::new([64, 120, 16, 300][seed as usize % 4]), Keyspace::new(usize::MAX)];
        let mut height_max = 0;
        for step in 0..420 {
            let choices = [&commands[..2], &commands, &commands, &commands[2..]][step / 70 % 4];
            let template = |_| if below(&random, 60) == 0 { &ON_KEYS[..] } else { choices };
            let templates = (0..=below(&random, 4)).map(template);
            let request: Vec<_> =
                templates.map(|all| words(all[below(&random, all.len())], &random)).collect();
            let (action, [from, to]) =
                (below(&random, 100), [(); 2].map(|()| [b"a", b"b"][below(&random, 2)]));
            let [found, expected] = both.each_mut().map(|keyspace| {
                keyspace.conditions.wall_ms += 1;
                keyspace.conditions.version.timestamp = Timestamp::from_parts(keyspace.conditions.wall_ms, 0);
                let replies = sorted(keyspace.transaction(&request));
                let is_written = keyspace.last.writes.iter().any(|(name, _)| name.len() == 1);
                match action {
                    0 => keyspace.commit(|database, _| database.move_value(from, to)).unwrap(),
                    1 => keyspace.commit(|database, _| database.copy_value(from, to)).unwrap(),
                    2..8 => keyspace.free(),
                    8..30 => keyspace.forget(),
                    _ => {}
                }
                (replies, is_written)
            });
            assert_eq!(found, expected, "seed {seed}, step {step}: {request:?}");
            height_max = height_max.max(height(&both[0]));
        }
        assert!(height_max >= 2, "{kind:?} had only the height {height_max}");
        both[0].call("DEL a b");
        both[0].conditions.wall_ms += 9_000;
        both[0].free();
        both[0].records.retain(|_, stored| stored.expires_at_ms.is_none());
        assert_eq!(both[0].records, BTreeMap::new());
    }
}

#[test]
fn the_map_of_a_stream_behaves_like_an_ordered_map() {
    for seed in seeds() {
        let (random, mut keyspace) = (KeyState { seed, ..KeyState::default() }, Keyspace::new(100));
        let mut model = BTreeMap::<Vec<u8>, Vec<u8>>::new();
        for step in 0..1_000 {
            let (name, value, action) =
                (member(&random).into_bytes(), vec![7; below(&random, 40)], below(&random, 40));
            let start = below(&random, model.len() + 1);
            let positions = start..start + below(&random, model.len() - start + 1);
            let found = keyspace.commit(|database, _| {
                let key = database.key(b"a").unwrap();
                let change = |map: &mut crate::tree::SortedMap| match action {
                    0 => map.remove_range(positions.clone()),
                    1..12 => _ = map.remove(&name),
                    _ => _ = map.set(&name, &value),
                };
                let map = key.stream().unwrap();
                let slice: Vec<_> = map.slice(positions.clone()).map(|field| field.member.to_vec()).collect();
                let found = (map.len(), map.position(&name), map.get(&name).map(<[u8]>::to_vec), slice);
                key.change_stream(change).unwrap();
                found
            });
            let slice: Vec<_> = model.keys().skip(start).take(positions.len()).cloned().collect();
            let expected =
                (model.len(), model.range(..name.clone()).count(), model.get(&name).cloned(), slice);
            assert_eq!(found, expected, "seed {seed}, step {step}");
            match action {
                0 => model.retain(|name, _| !expected.3.contains(name)),
                1..12 => _ = model.remove(&name),
                _ => _ = model.insert(name, value),
            }
            if step % 20 == 0 {
                keyspace.free();
                keyspace.forget();
                assert_eq!(
                    keyspace.call("TYPE a"),
                    Reply::Status(if model.is_empty() { "none" } else { "stream" }.into())
                );
            }
        }
        assert!(error_of(keyspace.call("HLEN a")).starts_with("WRONGTYPE"));
        let refusal = keyspace.commit(|database, _| database.read(b"a")).unwrap_err();
        assert!(refusal.to_string().contains("XRANGE"));
        assert!(matches!(Refusal::from(refusal), Refusal::NeedsRanges { .. }));
        keyspace.commit(|database, _| database.copy_value(b"a", b"b")).unwrap();
        assert_eq!(
            keyspace.commit(|database, _| database.key(b"b").unwrap().stream().unwrap().len()),
            model.len()
        );
        keyspace.free();
    }
}

#[test]
fn a_scan_returns_each_lasting_member_once_while_others_come_and_go() {
    for (add, template, remove, scan) in [
        ("SADD k", "job:#", "SREM", "SSCAN"),
        ("HSET k", "job:# 1", "HDEL", "HSCAN"),
        ("ZADD k", "1 job:#", "ZREM", "ZSCAN"),
    ] {
        let (random, mut keyspace) = (KeyState::default(), Keyspace::new(128));
        keyspace.fill(add, template, 400);
        let (mut cursor, mut seen, mut calls) = ("0".to_owned(), BTreeSet::new(), 0);
        while calls == 0 || cursor != "0" {
            let Reply::Array(reply) = keyspace.call(&format!("{scan} k {cursor} COUNT 20")) else { panic!() };
            let [Reply::Bulk(next), Reply::Array(found)] = &reply[..] else { panic!("{reply:?}") };
            for member in found.iter().step_by(template.split(' ').count()) {
                let Reply::Bulk(member) = member else { panic!("{member:?}") };
                assert!(seen.insert(member.clone()));
            }
            (cursor, calls) = (String::from_utf8(next.to_vec()).unwrap(), calls + 1);
            for _ in 0..10 {
                keyspace.call(&format!("{remove} k job:{:07}", below(&random, 200) * 2));
            }
            keyspace.call(&format!(
                "{add} {}",
                template.replace('#', &format!("{:07}", below(&random, 200) * 2))
            ));
        }
        assert!((1..400).step_by(2).all(|odd| seen.contains(format!("job:{odd:07}").as_bytes())));
        assert!((10..=20).contains(&calls), "{calls}");
        assert_eq!(keyspace.call(&format!("{scan} k 12345")), keyspace.call(&format!("{scan} k 0")));
    }
}

#[test]
fn a_range_of_a_hash_has_the_fields_between_its_bounds_in_order() {
    for page_bytes in [4, usize::MAX] {
        let mut keyspace = Keyspace::new(page_bytes);
        keyspace.call("HSET k d 4 b 2 e 5 a 1 c 3");
        for (bounds, fields) in [
            ("- +", "a1b2c3d4e5"),
            ("(a [d", "b2c3d4"),
            ("[b + LIMIT 2", "b2c3"),
            ("(e - REV LIMIT 2", "d4c3"),
            ("[d [b", ""),
        ] {
            let bulk = |byte| Reply::Bulk(vec![byte].into());
            let pairs = fields.as_bytes().chunks(2).map(|pair| (bulk(pair[0]), bulk(pair[1])));
            assert_eq!(
                keyspace.call(&format!("KV.RANGE k {bounds}")),
                Reply::Pairs(pairs.collect()),
                "{bounds}"
            );
        }
        for invalid in ["a +", "- + LIMIT", "- + LIMIT -1", "- + WITHVALUES"] {
            assert!(
                error_of(keyspace.call(&format!("KV.RANGE k {invalid}"))).starts_with("ERR"),
                "{invalid}"
            );
        }
    }
}
