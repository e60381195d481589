//! With data centres, a stale read is a violation exactly where the levels promise a fresh one.

use quorate_checker::history::{Limits, read};
use quorate_checker::{Invariant, Ruling, check};

use crate::verdict;

/// A level, and the number of the coordinator.
type Request = (&'static str, u8);

const EU: u8 = 1;
const US: u8 = 2;
const BOTH: &str = r#""copies":{"eu":3,"us":3}"#;
const HOME: &str = r#""copies":{"eu":3,"us":3},"home":"eu""#;
const ONLY_EU: &str = r#""copies":{"eu":3}"#;
const HEADER: &str = r#"{"history":{"version":1,"made_by":"a test","keyspaces":[{"name":"default","n":6}]}}"#;

fn layout(at_ns: u64, copies: &str) -> String {
    let members = r#"[{"node":"00000001","datacenter":"eu"},{"node":"00000002","datacenter":"us"}]"#;
    format!(r#"{{"datacenters":{{"at_ns":{at_ns},"members":{members},{copies}}}}}"#)
}

fn operation(id: u64, (level, node): Request, ask: &str, outcome: &str) -> String {
    let request = format!(r#""client":1,"level":"{level}","coordinator":"0000000{node}","ask":{ask}"#);
    format!(
        r#"{{"invoke":{{"at_ns":{id},"id":{id},{request}}}}}
{{"complete":{{"at_ns":{id},"id":{id},"outcome":{outcome}}}}}"#
    )
}

/// Whether it is a violation that `get` misses `put`. The events `between` have the time 2.
fn must_be_fresh(copies: &str, put: Request, between: &[String], get: Request) -> bool {
    let written = r#"{"written":{"version":"7.0@00000001","acked":2,"required":2}}"#;
    let put = operation(1, put, r#"{"put":{"key":"a","value":"x"}}"#, written);
    let get = operation(3, get, r#"{"get":{"key":"a"}}"#, r#"{"not_found":{}}"#);
    let lines = [&[HEADER.to_owned(), layout(0, copies), put], between, &[get, String::new()]].concat();
    let history = read(lines.join("\n").as_bytes(), Limits::default()).unwrap();
    verdict(&check(&history), Invariant::Freshness).ruling == Ruling::Violated
}

#[test]
fn levels_overlap_as_documented_also_while_copies_and_the_home_change() {
    for (put, get, is_promised) in [
        (("LOCAL_QUORUM", US), ("LOCAL_QUORUM", US), true),
        (("LOCAL_QUORUM", EU), ("LOCAL_QUORUM", US), false),
        (("LOCAL_QUORUM", US), ("LOCAL_ONE", US), false),
        (("LOCAL_QUORUM", US), ("QUORUM", US), false),
        (("LOCAL_QUORUM", US), ("EACH_QUORUM", EU), true),
        (("LOCAL_ONE", US), ("ALL", EU), true),
        (("EACH_QUORUM", EU), ("LOCAL_QUORUM", US), true),
        (("EACH_QUORUM", EU), ("QUORUM", US), true),
        (("QUORUM", EU), ("QUORUM", US), true),
        (("QUORUM", US), ("LOCAL_QUORUM", US), false),
    ] {
        for (first, then) in [(BOTH, BOTH), (HOME, HOME), (BOTH, HOME), (ONLY_EU, HOME), (BOTH, ONLY_EU)] {
            let is_checked = must_be_fresh(first, put, &[layout(2, then)], get);
            assert_eq!(is_checked, is_promised, "{put:?} with {first}, then {get:?} with {then}");
        }
    }
}

#[test]
fn a_quorum_is_a_local_quorum_of_the_home() {
    assert!(must_be_fresh(HOME, ("QUORUM", US), &[], ("LOCAL_QUORUM", EU)));
    assert!(!must_be_fresh(BOTH, ("QUORUM", US), &[], ("LOCAL_QUORUM", EU)));
}

#[test]
fn a_lost_disk_excuses_a_local_read_only_in_its_own_data_centre() {
    let wipe = |node| [format!(r#"{{"node":{{"at_ns":2,"node":"0000000{node}","what":"wipe"}}}}"#)];
    let local = ("LOCAL_QUORUM", US);
    assert!(must_be_fresh(BOTH, local, &wipe(EU), local));
    assert!(!must_be_fresh(BOTH, local, &wipe(US), local));
}

#[test]
fn an_impossible_number_of_copies_is_refused() {
    let lines = format!("{HEADER}\n{}\n", layout(0, r#""copies":{"eu":200}"#));
    let error = read(lines.as_bytes(), Limits::default()).unwrap_err().to_string();
    assert_eq!(
        error,
        "line 2: 200 copies in 2 data centres; a keyspace has 1 to 15 copies, and at most 64 data centres are checked"
    );
}
