//! Lost and invalid pages, limits, expiry, and the records of a backup.

use super::*;
use crate::{KeyState, is_due_key};

fn with_sorted_set() -> Keyspace {
    let mut keyspace = Keyspace::new(100);
    keyspace.fill("ZADD k", "# #", 60);
    keyspace.forget();
    keyspace
}

#[test]
fn a_lost_page_is_an_error_that_names_its_key_and_del_still_works() {
    for page in with_sorted_set().pages() {
        let mut keyspace = with_sorted_set();
        keyspace.records.remove(&page);
        assert!(check_pages(&keyspace.records).is_err());
        let lines = ["SET other 1", "ZRANGE k 0 -1", "ZSCAN k 0 COUNT 99"];
        let error = error_of(keyspace.transaction(&lines.map(|line| line.split(' ').collect())).remove(0));
        assert_eq!(error, "ERR a page of the key 'k' is missing; nothing was written. DEL still works");
        assert_eq!(keyspace.last.writes, []);
        assert_eq!(keyspace.call("DEL k"), Reply::Integer(1));
        while keyspace.commit(|database, _| database.free_due()).is_some() {}
        assert_eq!(keyspace.records.len(), keyspace.pages().len(), "only the pages below the lost one stay");
    }
}

#[test]
fn no_bytes_in_a_head_or_a_page_cause_a_panic() {
    let (random, intact, mut invalid) = (KeyState::default(), with_sorted_set().records, 0);
    let below = |end: usize| random.random() as usize % end;
    let lines = [
        "ZRANGE k 0 -1",
        "ZADD k 7 x 7 0000030",
        "ZPOPMIN k 9",
        "ZREMRANGEBYSCORE k 20 50",
        "ZSCAN k 0",
        "DEL k",
    ];
    for _ in 0..300 {
        let mut keyspace = Keyspace { records: intact.clone(), ..Keyspace::new(100) };
        keyspace.conditions.version.timestamp.0 += 100;
        let stored = keyspace.records.values_mut().nth(below(intact.len()) * below(4).min(1)).unwrap();
        let mut bytes = stored.value.take().unwrap().to_vec();
        let at = below(bytes.len());
        match below(4) {
            0 => bytes.truncate(at),
            1 => bytes[at] = bytes[at].wrapping_add(1),
            _ => bytes[at] = below(256) as u8,
        }
        stored.value = Some(bytes.into());
        for line in lines {
            invalid += usize::from(
                matches!(keyspace.call(line), Reply::Error(error) if error.contains("is invalid")),
            );
        }
        assert!(!keyspace.records.contains_key(&b"k"[..]) || keyspace.call("EXISTS k") == Reply::Integer(0));
        keyspace.commit(|database, _| database.free_due());
    }
    assert!(invalid > 100, "{invalid}");
}

#[test]
fn a_loop_that_waits_for_a_skipped_write_is_stopped() {
    let mut keyspace = with_sorted_set();
    keyspace.call("ZCARD k");
    let (mut database, pop) =
        (Database::new(keyspace.cache.clone(), keyspace.conditions), OwnedArgs::from_iter(["ZPOPMIN", "k"]));
    let calls = (0..100_000)
        .take_while(|_| database.call(crate::find(b"zpopmin").unwrap(), &pop.args()).is_ok())
        .count();
    assert!((1..5_000).contains(&calls), "{calls}");
    let finished = database.finish();
    assert!(finished.writes.is_empty() && !finished.guessed.is_empty() && finished.refusal.is_some());
}

#[test]
fn a_request_that_writes_too_many_pages_writes_nothing() {
    let mut keyspace = Keyspace::new(100);
    keyspace.fill("SADD k", "#", 1_000);
    keyspace.conditions.value_bytes_max = 2_000;
    let members: Vec<_> = (0..100).map(|number| format!("{:07}", number * 10)).collect();
    assert!(
        error_of(keyspace.call(&format!("SREM k {}", members.join(" ")))).contains("serial_write_bytes_max")
    );
    assert_eq!(keyspace.call("SCARD k"), Reply::Integer(1_000));
}

#[test]
fn an_expired_collection_is_freed_but_a_later_value_or_expiry_is_kept() {
    for (line, left) in [("ZCARD k", 0), ("SET k new", 1), ("PERSIST k", 1), ("PEXPIREAT k 9000", 1)] {
        let mut keyspace = with_sorted_set();
        keyspace.call("PEXPIREAT k 2000");
        assert_eq!(keyspace.commit(|database, _| database.free_due()), Some(2_000));
        keyspace.call(line);
        keyspace.conditions.wall_ms = 2_000;
        assert_eq!(keyspace.call("EXISTS k"), Reply::Integer(left), "{line}");
        keyspace.forget();
        keyspace.free();
        assert_eq!(keyspace.call("EXISTS k"), Reply::Integer(left), "{line}");
        assert_eq!(keyspace.records.is_empty(), left == 0, "{line}");
    }
}

#[test]
fn collections_can_be_deleted_after_the_pages_of_due_are_lost() {
    let mut keyspace = Keyspace::new(64);
    for number in 0..30 {
        keyspace.fill(&format!("RPUSH k{number}"), "#", 40);
        keyspace.call(&format!("PEXPIRE k{number} 9000"));
    }
    keyspace.fill("RPUSH k", "#", 400);
    let pages = keyspace.pages();
    keyspace.records.retain(|name, _| !pages.contains(name));
    keyspace.forget();
    assert_eq!(keyspace.call("DEL k"), Reply::Integer(1));
    while keyspace.commit(|database, _| database.free_due()).is_some() {}
    assert!(!keyspace.records.keys().any(|name| is_due_key(name)));
}

#[test]
fn loading_all_records_reproduces_a_keyspace() {
    let (mut source, mut target) = (with_sorted_set(), Keyspace::new(100));
    for line in ["PEXPIRE k 5000", "SET s v PX 70"] {
        source.call(line);
    }
    let load = |(name, stored): (&Bytes, &Stored)| {
        let at_ms = stored.expires_at_ms.unwrap_or(0).to_string();
        OwnedArgs::from_iter([&b"KV.LOAD"[..], name, stored.value.as_ref().unwrap(), at_ms.as_bytes()])
    };
    let replies = target.transaction(&source.records.iter().map(load).collect::<Vec<_>>());
    assert!(replies.iter().all(|reply| *reply == Reply::OK));
    assert_eq!((target.last.newest_page, target.last.grows), (Timestamp(2), true));
    assert_eq!(check_pages(&target.records), Ok(Some(6_000)));
    for line in ["ZRANGE k 0 -1 WITHSCORES", "PTTL k", "PTTL s"] {
        assert_eq!(target.call(line), source.call(line));
    }
    let journal = Bytes::from([&quorate_types::limits::RESERVED_KEY_PREFIX[..], b"j"].concat());
    let future = Bytes::from(PageId { timestamp: Timestamp(u64::MAX), number: 0 }.key().to_vec());
    for name in [journal, future] {
        assert!(
            error_of(target.transaction(&[load((&name, &source.records[&b"s"[..]]))]).remove(0))
                .starts_with("UNSUPPORTED")
        );
    }
}

#[test]
fn the_pages_of_a_loaded_head_are_freed_when_it_expires() {
    let (mut source, mut target) = (with_sorted_set(), Keyspace::new(100));
    source.call("PEXPIRE k 5000");
    let load = |(name, stored): (&Bytes, &Stored)| {
        OwnedArgs::from_iter([&b"KV.LOAD"[..], name, stored.value.as_ref().unwrap(), b"0"])
    };
    let records = source.records.iter().filter(|(name, _)| !is_due_key(name));
    target.transaction(&records.map(load).collect::<Vec<_>>());
    assert_eq!(check_pages(&target.records), Ok(Some(6_000)));
}

#[test]
fn the_checker_finds_pages_that_are_unused_or_shared() {
    let intact = with_sorted_set().records;
    let (mut leaked, mut shared) = (intact.clone(), intact.clone());
    shared.insert("l".into(), leaked.remove(&b"k"[..]).unwrap());
    assert_eq!(check_pages(&intact), Ok(None));
    assert!(check_pages(&leaked).unwrap_err().contains("unreachable"));
    assert!(check_pages(&shared).unwrap_err().contains("used twice"));
}

#[test]
fn freeing_does_not_count_the_large_values_that_have_replaced_collections() {
    let mut keyspace = Keyspace::new(64);
    let large = Stored { value: Some(vec![0; 8 << 20].into()), ..Stored::default() };
    for name in ["a", "b", "c", "d", "e"] {
        keyspace.fill(&format!("RPUSH {name}"), "#", 40);
        keyspace.call(&format!("PEXPIREAT {name} 2000"));
        keyspace.call(&format!("DEL {name}"));
        keyspace.records.insert(name.into(), large.clone());
    }
    keyspace.forget();
    keyspace.conditions.wall_ms = 2_000;
    keyspace.free();
    assert_eq!(keyspace.records.len(), 5);
}
