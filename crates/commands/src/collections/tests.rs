//! What a comparison with Redis cannot show: limits, damaged values, and randomness.

use std::collections::BTreeMap;
use std::fmt::Display;

use quorate_types::collection::MARK;
use quorate_wire::{Command, CommandError, CommandResult, Condition};

use super::*;
use crate::{OwnedArgs, PATTERN_TOO_SLOW, WRONG_TYPE, call};

fn run(key: &mut KeyState, line: &str) -> Reply {
    call(&line.split(' ').collect::<OwnedArgs>().args(), key)
}

fn key_after(line: &str) -> KeyState {
    let mut key = KeyState { value_bytes_max: 1 << 20, ..KeyState::default() };
    run(&mut key, line);
    assert!(std::mem::take(&mut key.is_written), "{line}");
    key
}

#[track_caller]
fn assert_refused(key: &mut KeyState, line: &str, words: impl Display) {
    let (before, reply, words) = (key.value.clone(), run(key, line), format!("{words}"));
    assert!(matches!(&reply, Reply::Error(error) if error.contains(&words)), "{line:.40}: {reply:?}");
    assert!(key.value == before && !key.is_written, "{line:.40}");
}

#[test]
fn a_write_beyond_the_size_of_a_value_is_refused_whole_and_a_removal_never() {
    for (first, too_much, removal) in [
        ("HSET k a 1 b 2", "HSET k a 3 c 4", "HDEL k a"),
        ("SADD k a b", "SADD k c d", "SPOP k"),
        ("ZADD k 1 a 2 b", "ZADD k 3 a 4 c", "ZPOPMIN k"),
        ("RPUSH k a b", "LPUSH k c d", "RPOP k"),
    ] {
        let mut key = key_after(first);
        key.value_bytes_max = key.bytes().len() as u32 + 3;
        assert_refused(&mut key, too_much, "value_bytes_max");
        key.value_bytes_max = 1;
        run(&mut key, removal);
        assert!(key.is_written && key.value.is_some(), "{removal}");
    }
}

#[test]
fn a_write_with_more_arguments_than_fit_is_refused_unless_they_repeat_or_are_skipped() {
    let distinct: String = (0..200).flat_map(|number| [" 1 ".to_owned(), number.to_string()]).collect();
    let small = |first| KeyState { value_bytes_max: 100, ..key_after(first) };
    for (first, write) in [
        ("HSET k a 1", "HSET k f"),
        ("SADD k a", "SADD k"),
        ("ZADD k 1 a", "ZADD k"),
        ("RPUSH k a", "LPUSH k"),
    ] {
        let (mut key, end) = (small(first), if write == "HSET k f" { " v" } else { "" });
        assert_refused(&mut key, &format!("{write}{distinct}{end}"), "value_bytes_max");
        assert!(key.is_oversized, "{write}");
        assert_refused(&mut small("SET k v"), &format!("{write}{distinct}{end}"), WRONG_TYPE);
    }
    let replaced = format!("HSET k a {} b 2 a 3", "x".repeat(200));
    assert_eq!(run(&mut small("HSET k a 1"), &replaced), Reply::Integer(1));
    assert_eq!(run(&mut small("SADD k a"), &format!("SADD k{}", " b a".repeat(200))), Reply::Integer(1));
    assert_eq!(run(&mut small("ZADD k 2 7"), &format!("ZADD k XX CH{distinct}")), Reply::Integer(1));
}

#[test]
fn replies_and_patterns_are_bounded() {
    let long = "a".repeat(100_000);
    let (mut hash, mut set) = (key_after(&format!("HSET k f {long}")), key_after(&format!("SADD k {long}")));
    assert_refused(&mut hash, &format!("HMGET k{}", " f".repeat(400)), REPLY_TOO_LARGE);
    assert_refused(&mut hash, "HRANDFIELD k -400 WITHVALUES", REPLY_TOO_LARGE);
    assert_refused(&mut hash, "HRANDFIELD k -9223372036854775807", REPLY_TOO_LARGE);
    assert_refused(&mut set, "SRANDMEMBER k -400", REPLY_TOO_LARGE);
    assert_refused(&mut set, &format!("SORT k ALPHA{}", " GET #".repeat(400)), REPLY_TOO_LARGE);
    assert_refused(&mut set, &format!("SSCAN k 0 MATCH *[{}]", "x-z".repeat(1_000)), PATTERN_TOO_SLOW);
}

#[test]
fn a_damaged_collection_can_be_deleted_but_not_used() {
    let value = key_after("RPUSH k a b").value.unwrap();
    let mut key = KeyState { value: Some(value.slice(..value.len() - 1)), ..KeyState::default() };
    for line in ["LLEN k", "LPOP k", "RPUSH k c"] {
        assert_refused(&mut key, line, "does not match its elements");
    }
    assert_eq!(run(&mut key, "DEL k"), Reply::Integer(1));
}

#[test]
fn commands_on_strings_leave_a_collection_unchanged() {
    let mut key = key_after("SADD k a");
    for line in ["GETDEL k", "GETSET k v", "GETEX k EX 9", "SET k v IFNE w", "SETBIT k 0 0", "STRLEN k"] {
        assert_refused(&mut key, line, WRONG_TYPE);
    }
    let results = key.run_all(&[Command::Append("x".into()), Command::Delete(Condition::Always)]);
    assert_eq!(results, vec![CommandResult::Failed(CommandError::WrongType); 2]);
    assert_eq!(run(&mut key, "MGET k"), Reply::Array(vec![Reply::Null]));
}

#[test]
fn no_command_on_strings_writes_the_mark() {
    let mut key = KeyState { value: Some(MARK[..7].to_vec().into()), ..key_after("SET k v") };
    for line in
        ["SET k @", "SET k @ XX", "SETEX k 9 @", "SETNX k @", "GETSET k @", "MSET k @ k v", "SETRANGE k 0 @"]
    {
        let words: OwnedArgs =
            line.split(' ').map(|word| if word == "@" { &MARK } else { word.as_bytes() }).collect();
        let reply = call(&words.args(), &mut key);
        assert!(matches!(reply, Reply::Error(error) if error.contains("cannot begin")), "{line}");
    }
    assert_refused(&mut key, "BITFIELD k SET u8 #7 212", "cannot begin");
}

#[test]
fn each_member_is_chosen_equally_often_and_a_pop_removes_what_it_returns() {
    for line in ["SRANDMEMBER k 2", "SRANDMEMBER k -2", "SPOP k 2"] {
        let (mut key, mut counts) = (key_after("SADD k a b c d"), BTreeMap::new());
        for _ in 0..1_000 {
            let (Reply::Array(chosen) | Reply::Set(chosen)) = run(&mut key, line) else { panic!("{line}") };
            for member in chosen {
                let Reply::Bulk(member) = member else { panic!("{member:?}") };
                let added = run(&mut key, &format!("SADD k {}", member.escape_ascii()));
                assert_eq!(added, Reply::Integer(line.starts_with("SPOP").into()));
                *counts.entry(member).or_insert(0) += 1;
            }
        }
        assert!(
            counts.len() == 4 && counts.values().all(|count| (430..570).contains(count)),
            "{line}: {counts:?}"
        );
    }
}

#[test]
fn a_second_key_is_refused() {
    let mut key = key_after("RPUSH k 1");
    for line in
        ["RPOPLPUSH k other", "LMPOP 2 k other LEFT", "SUNION k other", "SORT k STORE other", "SORT k BY w*"]
    {
        assert_refused(&mut key, line, "UNSUPPORTED");
    }
}
