//! Large runs, reads in portions, and reading ahead.

use std::time::Duration;

use quorate_types::Limit;

use super::*;
use crate::Allowance;

fn allowance(bytes: usize) -> Allowance {
    Allowance { bytes, time_max: Duration::from_secs(10), time_used: Duration::ZERO }
}

impl Keyspace {
    fn call_within(&mut self, allowance: Allowance, line: &str) -> Reply {
        self.conditions.allowance = Some(allowance);
        let reply = self.call(line);
        self.conditions.allowance = None;
        assert!(!self.last.is_too_large, "{line:.40}");
        reply
    }

    /// Asserts that `line` is too large for a small run, and returns its reply in a large one.
    fn call_large(&mut self, line: &str) -> Reply {
        let instructions = vec![line.split(' ').collect::<OwnedArgs>().args().to_instruction()];
        let program = Program { instructions, may_write: true, ..Program::default() };
        let output = self.commit(|database, environment| {
            database.allow_large_run();
            database.run_program(&program, environment)
        });
        assert!(matches!(output, Output::Aborted { .. }), "{line:.40}");
        assert!(self.last.is_too_large && self.last.writes.is_empty(), "{line:.40}");
        self.call_within(allowance(128 << 20), line)
    }

    /// Stores `count` strings of a megabyte, and returns their keys.
    fn add_large_values(&mut self, count: usize) -> String {
        let stored = Stored { value: Some(vec![b'v'; 1_000_000].into()), ..Stored::default() };
        let names: Vec<_> = (0..count).map(|number| format!("v{number}")).collect();
        self.records.extend(names.iter().map(|name| (name.clone().into(), stored.clone())));
        names.join(" ")
    }

    fn refused_by(&self) -> Option<Limit> {
        self.last.refusal.as_ref()?.limit
    }
}

/// The number of elements in an array, or of entries in the reply of `XREAD` for its first stream.
fn len_of(reply: &Reply) -> usize {
    match reply {
        Reply::Array(elements) => elements.len(),
        Reply::Pairs(streams) => len_of(&streams[0].1),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_command_on_many_elements_stops_early_only_if_a_large_run_can_follow() {
    let mut keyspace = Keyspace::new(1_024);
    keyspace.fill("RPUSH k", "#", 110_000);
    for (line, len) in [("LRANGE k 0 -1", 110_000), ("SORT k LIMIT 0 2", 2), ("LPOS k 0109999 COUNT 0", 1)] {
        assert_eq!(len_of(&keyspace.call(line)), len, "{line}");
        assert_eq!(len_of(&keyspace.call_large(line)), len, "{line}");
    }
    assert_eq!(keyspace.call_large(&format!("RPUSH l{}", " a".repeat(110_000))), Reply::Integer(110_000));
}

#[all_tests::only("long")]
#[test]
fn a_large_run_stores_collections_that_are_larger_than_a_value() {
    let mut keyspace = Keyspace::new(1_024);
    keyspace.fill("ZADD z", "# #", 20_000);
    keyspace.conditions.value_bytes_max = 16 << 10;
    for (line, reply, length) in [
        ("ZUNIONSTORE a 1 z", 20_000, "ZCARD a"),
        ("ZRANGESTORE b z 0 -1", 20_000, "ZCARD b"),
        ("SORT z STORE c", 20_000, "LLEN c"),
        ("COPY z d", 1, "ZCARD d"),
    ] {
        keyspace.forget();
        assert_eq!(keyspace.call_large(line), Reply::Integer(reply), "{line}");
        assert!(
            keyspace.last.writes.iter().all(|(_, it)| it.value.as_ref().unwrap().len() < 2_048),
            "{line}"
        );
        assert_eq!(keyspace.call(length), Reply::Integer(20_000), "{line}");
    }
    assert!(matches!(keyspace.call_large("DUMP z"), Reply::Bulk(payload) if payload.len() > 16 << 10));
    assert_eq!(check_pages(&keyspace.records), Ok(None));
}

#[test]
fn a_large_run_reads_and_returns_more_than_a_small_one() {
    let mut keyspace = Keyspace::new(1_024);
    let names = keyspace.add_large_values(40);
    assert_eq!(len_of(&keyspace.call_large(&format!("MGET {names}"))), 40);
}

#[test]
fn values_that_are_only_deleted_or_asked_about_count_against_no_limit() {
    let mut keyspace = Keyspace::new(1_024);
    let names = keyspace.add_large_values(40);
    assert_eq!(keyspace.call(&format!("EXISTS {names}")), Reply::Integer(40));
    let reply = keyspace.call_within(allowance(100_000), &format!("DEL {names} absent absent"));
    assert_eq!(reply, Reply::Integer(40));
    assert!(keyspace.records.is_empty());
}

#[test]
fn reads_writes_and_replies_share_one_allowance() {
    let (mut keyspace, allowance) = (Keyspace::new(1_024), allowance(15_000_000));
    let names = keyspace.add_large_values(10);
    assert_eq!(keyspace.call_within(allowance, &format!("EXISTS {names}")), Reply::Integer(10));
    let error = error_of(keyspace.call_within(allowance, &format!("MGET {names}")));
    assert_eq!(error, allowance.memory_error().to_string());
    assert_eq!(keyspace.refused_by(), Some(Limit::SerialWorkBytes));
    assert!(error.contains(Limit::SerialWorkBytes.name()), "{error}");

    keyspace.conditions.allowance = Some(allowance);
    let append = |name| OwnedArgs::from_iter(["APPEND", name, "more"]);
    keyspace.transaction(&names.split(' ').map(append).collect::<Vec<_>>());
    assert_eq!((keyspace.refused_by(), keyspace.last.writes.len()), (Some(Limit::SerialWorkBytes), 0));
}

#[test]
fn a_search_does_not_count_as_a_copy_but_a_range_does() {
    let (mut keyspace, allowance) = (Keyspace::new(1_024), allowance(3_000_000));
    keyspace.fill("RPUSH k", &format!("#{}", "j".repeat(100_000)), 20);
    assert_eq!(keyspace.call_within(allowance, "LREM k 1 absent"), Reply::Integer(0));
    assert_eq!(
        error_of(keyspace.call_within(allowance, "LRANGE k 0 -1")),
        allowance.memory_error().to_string()
    );
}

#[test]
fn keys_count_even_if_they_are_absent() {
    let mut keyspace = Keyspace::new(1_024);
    let names: Vec<_> = (0..5_000).map(|number| number.to_string()).collect();
    keyspace.call_within(allowance(100_000), &format!("DEL {}", names.join(" ")));
    assert_eq!(keyspace.refused_by(), Some(Limit::SerialWorkBytes));
    assert!(keyspace.last.guessed.len() < 500, "{}", keyspace.last.guessed.len());
}

#[test]
fn no_attempt_starts_after_the_time_is_used_up() {
    let mut keyspace = Keyspace::new(1_024);
    let allowance = Allowance { time_used: Duration::from_secs(10), ..allowance(1 << 20) };
    let error = error_of(keyspace.call_within(allowance, "SET k v"));
    assert_eq!(keyspace.refused_by(), Some(Limit::SerialTime));
    assert!(error.contains(Limit::SerialTime.name()), "{error}");
    assert!(keyspace.last.guessed.is_empty() && keyspace.last.writes.is_empty());
}

#[test]
fn a_small_run_stops_while_its_values_grow() {
    let mut keyspace = Keyspace::new(1_024);
    keyspace.conditions.value_bytes_max = 10_000;
    let set = |number| format!("SET k{number:02} {}", "v".repeat(1_000)).split(' ').collect::<OwnedArgs>();
    keyspace.transaction(&(0..100).map(set).collect::<Vec<_>>());
    assert_eq!((keyspace.refused_by(), keyspace.last.is_too_large), (Some(Limit::SerialWriteBytes), true));
    assert_eq!(keyspace.last.guessed.len(), 20);
}

#[test]
fn a_string_that_exceeds_a_value_is_no_reason_for_a_large_run() {
    let mut keyspace = Keyspace::new(1_024);
    assert!(error_of(keyspace.call("SETRANGE k 9000000 v")).contains("value_bytes_max"));
    assert!(!keyspace.last.is_too_large);
}

#[test]
fn a_scan_continues_in_an_environment_that_shares_the_cursors() {
    let mut keyspace = Keyspace::new(64);
    keyspace.fill("SADD k", "#", 100);
    let Reply::Array(first) = keyspace.call("SSCAN k 0 COUNT 60") else { panic!("no array") };
    let Reply::Bulk(cursor) = &first[0] else { panic!("no cursor") };
    let cursors = keyspace.environment.cursors.clone();
    keyspace.environment = Environment::default();
    keyspace.environment.cursors = cursors;
    let line = format!("SSCAN k {} COUNT 60", cursor.escape_ascii());
    let Reply::Array(second) = keyspace.call(&line) else { panic!("no array") };
    assert_eq!((&second[0], len_of(&second[1])), (&Reply::Bulk("0".into()), 40));
}

#[test]
fn without_count_only_a_consumer_stops_before_its_reply_is_too_large() {
    let mut keyspace = Keyspace::new(1_024);
    keyspace.call("XGROUP CREATE s g 0 MKSTREAM");
    for _ in 0..12 {
        keyspace.call(&format!("XADD s * f {}", "v".repeat(1_000_000)));
    }
    for (line, len) in [
        ("XREAD STREAMS s 1000-7", 4),
        ("XREADGROUP GROUP g c STREAMS s >", 8),
        ("XREADGROUP GROUP g c STREAMS s >", 4),
        ("XREADGROUP GROUP g c STREAMS s 0", 8),
    ] {
        assert_eq!(len_of(&keyspace.call(line)), len, "{line}");
    }
    for line in ["XRANGE s - +", "XREAD STREAMS s 0", "XREAD COUNT 99 STREAMS s 0"] {
        assert_eq!(len_of(&keyspace.call_large(line)), 12, "{line}");
    }
}

#[test]
fn a_consumer_without_count_stops_before_its_pending_entries_are_too_many_for_a_commit() {
    let mut keyspace = Keyspace::new(1_024);
    keyspace.call("XGROUP CREATE s g 0 MKSTREAM");
    keyspace.transaction(&vec!["XADD s * f v".split(' ').collect(); 2_500]);
    keyspace.conditions.value_bytes_max = 136_000;
    for len in [1_000, 1_000, 500] {
        assert_eq!(len_of(&keyspace.call("XREADGROUP GROUP g c STREAMS s >")), len);
        assert!(keyspace.written_bytes() < 102_000, "{}", keyspace.written_bytes());
    }
}

#[all_tests::only("long")]
#[test]
fn a_cold_queue_is_drained_with_few_round_trips() {
    let job = format!("#{}", "j".repeat(1_093));
    for pop in ["LPOP l", "RPOP l", "ZPOPMIN z", "XREADGROUP GROUP g c COUNT 1 STREAMS s >"] {
        let mut keyspace = Keyspace { reads_ahead: true, ..Keyspace::new(1_024) };
        keyspace.fill("RPUSH l", &job, 2_000);
        keyspace.fill("ZADD z", &format!("# {job}"), 2_000);
        keyspace.call("XGROUP CREATE s g 0 MKSTREAM");
        keyspace.transaction(&vec![OwnedArgs::from_iter(["XADD", "s", "*", "f", job.as_str()]); 2_000]);
        keyspace.forget();
        let mut round_trips = 0;
        for _ in 0..1_000 {
            assert!(keyspace.call(pop).bytes() >= job.len(), "{pop}");
            round_trips += keyspace.runs - 1;
        }
        assert!(round_trips < 60, "{pop}: {round_trips}");
    }
}

#[test]
fn a_command_that_drains_nothing_reads_nothing_ahead() {
    let mut keyspace = Keyspace { reads_ahead: true, ..Keyspace::new(1_024) };
    keyspace.fill("ZADD z", "# #", 5_000);
    for line in ["ZSCORE z 0002500", "ZREVRANGE z 0 9", "ZRANGEBYSCORE z 2500 +inf LIMIT 0 1"] {
        keyspace.forget();
        keyspace.call(line);
        assert!(keyspace.cache.0.len() < 10, "{line}: {}", keyspace.cache.0.len());
    }
}

#[test]
fn a_peek_returns_the_version_of_a_live_value_and_a_run_reports_the_expiry_that_it_saw() {
    let mut keyspace = Keyspace::new(64);
    keyspace.fill("RPUSH k", "#", 100);
    keyspace.call("PEXPIREAT k 2000");
    let version = keyspace.conditions.version;
    keyspace.forget();
    assert_eq!(keyspace.commit(|database, _| database.peek(b"k")), Ok(Some(version)));
    assert_eq!((keyspace.cache.0.len(), keyspace.last.expired_ms), (1, 0));
    keyspace.conditions.wall_ms = 3_000;
    assert_eq!(keyspace.commit(|database, _| database.peek(b"k")), Ok(None));
    assert_eq!(keyspace.last.expired_ms, 2_000);
    assert_eq!((keyspace.call("LLEN k"), keyspace.last.expired_ms), (Reply::Integer(0), 2_000));
}

fn restore(keyspace: &mut Keyspace, key: &str, payload: &Reply) -> Reply {
    let Reply::Bulk(payload) = payload else { panic!("{payload:?}") };
    keyspace.transaction(&[[b"RESTORE", key.as_bytes(), b"0", payload].into_iter().collect()]).remove(0)
}

#[test]
fn a_restored_stream_has_its_counters_and_its_pending_entries_even_if_they_are_deleted() {
    let mut keyspace = Keyspace::new(256);
    for number in 1..=250 {
        keyspace.call(&format!("XADD s {}-{} f{} {number}", number * 99_999, 250 - number, number % 2));
    }
    for line in ["XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 3 STREAMS s >", "XDEL s 99999-249"] {
        keyspace.call(line);
    }
    keyspace.forget();
    let payload = keyspace.call("DUMP s");
    assert_eq!(restore(&mut keyspace, "t", &payload), Reply::OK);
    assert!(error_of(restore(&mut keyspace, "t", &payload)).starts_with("BUSYKEY"));
    for read in ["XRANGE # - +", "XINFO STREAM #", "XINFO GROUPS #", "XPENDING # g - + 9 c"] {
        assert_eq!(keyspace.call(&read.replace('#', "t")), keyspace.call(&read.replace('#', "s")), "{read}");
    }
    keyspace.free();
}

#[test]
fn a_stream_whose_ids_do_not_rise_is_not_restored() {
    use quorate_interchange::{rdb, stream::Row};
    let rows = [2, 1].map(|id| Row::Entry { id, words: vec![b"f", b"v"] });
    let (mut keyspace, payload) = (Keyspace::new(256), rdb::stream_to_payload(rows.into_iter(), 0));
    assert_eq!(error_of(restore(&mut keyspace, "s", &Reply::Bulk(payload.into()))), "ERR Bad data format");
    assert_eq!(keyspace.last.writes, []);
}

#[test]
fn a_collection_above_one_value_is_restored_by_a_large_run_within_its_allowance() {
    let mut keyspace = Keyspace::new(1 << 10);
    keyspace.fill("ZADD z", "# #", 2_000);
    let payload = keyspace.call("DUMP z");
    keyspace.conditions.value_bytes_max = 16 << 10;
    restore(&mut keyspace, "copy", &payload);
    assert!(keyspace.last.is_too_large && keyspace.last.writes.is_empty());
    let allowance = |bytes| Some(Allowance { bytes, time_max: Duration::MAX, time_used: Duration::ZERO });
    keyspace.conditions.allowance = allowance(64 << 10);
    assert!(error_of(restore(&mut keyspace, "copy", &payload)).contains("serial_work_bytes_max"));
    keyspace.conditions.allowance = allowance(8 << 20);
    assert_eq!(restore(&mut keyspace, "copy", &payload), Reply::OK);
    assert_eq!(keyspace.call("DUMP copy"), payload);
}
