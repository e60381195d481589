//! What requests on large collections read and write.

use quorate_types::{Limit, Refusal};

use super::*;

/// An element of 250 bytes.
fn job() -> String {
    format!("#{}", "j".repeat(243))
}

/// The average bytes that a push writes into a list of `len` elements, at its back and at its front.
fn bytes_per_push(len: usize) -> [usize; 2] {
    let mut keyspace = Keyspace::new(2_048);
    keyspace.fill("RPUSH k", &job(), len);
    assert!(keyspace.pages().len() < len / 8 + len / 500 + 3, "the pages are full");
    ["RPUSH", "LPUSH"].map(|push| {
        let mut push = |_| {
            keyspace.fill(&format!("{push} k"), &job(), 1);
            keyspace.written_bytes()
        };
        (0..200).map(&mut push).sum::<usize>() / 200
    })
}

/// `TREE_LIST_LEN` sets the length of the long list when this is compiled.
#[test]
fn a_push_into_a_long_list_writes_at_most_twice_the_bytes_of_one_into_a_short_list() {
    let len = option_env!("TREE_LIST_LEN").map_or(30_000, |len| len.parse().unwrap());
    let (short, long) = (bytes_per_push(1_000), bytes_per_push(len));
    println!("bytes per RPUSH and LPUSH: {short:?} with 1000 elements, {long:?} with {len}");
    assert!(short.iter().zip(long).all(|(short, long)| long <= 2 * short && long < 2_500));
}

#[all_tests::only("long")]
#[test]
fn a_scan_of_unread_pages_needs_few_runs_and_ends_at_the_limit() {
    let mut keyspace = Keyspace::new(2_048);
    keyspace.fill("RPUSH k", &"#".repeat(290), 17_000);
    keyspace.forget();
    let error = error_of(keyspace.call("LPOS k absent"));
    let refusal = keyspace.last.refusal.clone().unwrap();
    assert!(error.contains("serial_read_bytes_max") && refusal.to_string() == error);
    assert_eq!(refusal.limit, Some(Limit::SerialReadBytes));
    assert!(keyspace.runs <= 20, "{}", keyspace.runs);
    let refusal = keyspace.commit(|database, _| database.read(b"k")).unwrap_err();
    assert!(refusal.to_string().contains("Read it in ranges"));
    assert_eq!(refusal.limit, None);
    assert!(matches!(Refusal::from(refusal), Refusal::NeedsRanges { .. }));
    assert!(error_of(keyspace.call("DUMP k")).contains("Read it in ranges"));
    assert!(
        keyspace
            .commit(|database, _| database.copy_value(b"k", b"l"))
            .unwrap_err()
            .to_string()
            .contains("serial_write_bytes_max")
    );
}

#[test]
fn a_scan_needs_few_runs_if_members_differ_only_at_their_ends() {
    let mut keyspace = Keyspace::new(2_048);
    keyspace.fill("SADD k", &format!("{}#", "j".repeat(500)), 4_000);
    keyspace.forget();
    keyspace.call("SMEMBERS k");
    assert!(keyspace.last.refusal.is_none() && keyspace.runs <= 30, "{}", keyspace.runs);
}

#[test]
fn a_search_of_positions_reads_the_pages_around_its_result_and_finds_what_a_flat_set_does() {
    // 10,000 members, about 500 metres apart.
    let places = (0..10_000).map(|at| {
        format!(" {} {} m{at}", 13.0 + f64::from(at % 100) / 150.0, 50.0 + f64::from(at / 100) / 200.0)
    });
    let add = format!("GEOADD k{}", places.collect::<String>());
    let (mut keyspace, mut flat) =
        (Keyspace::new(2_048), crate::KeyState { value_bytes_max: 1 << 20, ..Default::default() });
    let mut on_flat = |line: &str| crate::call(&line.split(' ').collect::<OwnedArgs>().args(), &mut flat);
    assert_eq!(keyspace.call(&add), on_flat(&add));
    for search in [
        "FROMMEMBER m5050 BYRADIUS 2 km WITHDIST",
        "FROMLONLAT 13.2 50.3 BYBOX 1 4 km DESC COUNT 7",
        "FROMLONLAT 13.2 50.3 BYRADIUS 20000 km COUNT 10",
        "FROMLONLAT 13.2 50.3 BYBOX 5000 0.3 km COUNT 5",
    ] {
        keyspace.forget();
        let line = format!("GEOSEARCH k {search}");
        let found = keyspace.call(&line);
        assert!(
            matches!(&found, Reply::Array(members) if members.len() >= 5) && found == on_flat(&line),
            "{line}"
        );
        let (read, pages) = (keyspace.cache.0.len(), keyspace.pages().len());
        assert!(
            read < pages / 4 && keyspace.runs <= 12,
            "{line}: {read} of {pages} pages in {} runs",
            keyspace.runs
        );
    }
}

#[test]
fn a_series_of_pops_finds_its_pages_in_few_runs() {
    for pop in ["LPOP k", "RPOP k"] {
        let mut keyspace = Keyspace::new(2_048);
        keyspace.fill("RPUSH k", &"#".repeat(290), 600);
        keyspace.forget();
        let replies = keyspace.transaction(&vec![pop.split(' ').collect(); 500]);
        assert!(replies.iter().all(|reply| matches!(reply, Reply::Bulk(_))));
        assert!(keyspace.runs <= 20, "{pop}: {}", keyspace.runs);
    }
}

#[test]
fn commands_on_a_few_elements_read_a_few_pages() {
    let mut keyspace = Keyspace::new(256);
    keyspace.fill("SADD s", "member:#", 6_000);
    keyspace.fill("RPUSH l", "element:#", 6_000);
    for line in [
        "SRANDMEMBER s 3",
        "SRANDMEMBER s -3",
        "SSCAN s 0",
        "SREM s member:0000007",
        "SPOP s 3",
        "SADD t member:0000008 member:0004000 other",
        "SINTER s t",
        "SDIFF t s",
        "SINTERCARD 2 s s LIMIT 3",
        "LPOS l element:0005990 RANK -1",
        "LREM l -1 element:0005990",
        "LREM l 1 element:0000009",
        "LINSERT l AFTER element:0000003 new",
        "RENAME l m",
        "RENAME m l",
        "LTRIM l 3000 3050",
        "DEL s",
    ] {
        keyspace.forget();
        keyspace.call(line);
        let read = keyspace.cache.0.len() - keyspace.last.writes.len();
        assert!(read < 40 && keyspace.last.writes.len() < 40, "{line}: {read}");
    }
    keyspace.commit(|database, _| database.free_due());
    assert!((20..300).contains(&keyspace.last.writes.len()) && keyspace.pages().len() > 300);
    keyspace.free();
    assert!(keyspace.pages().len() < 10);
}

#[test]
fn only_requests_that_add_data_need_room() {
    let mut keyspace = Keyspace::new(64);
    for line in ["RPUSH k", "LPUSH k"] {
        keyspace.fill(line, "#", 500);
        assert!(keyspace.last.grows, "{line}");
    }
    let removals = ["LTRIM k 100 -100", "LPOP k", "RPOP k 7", "LMOVE k k LEFT RIGHT", "PEXPIRE k 5000"];
    for line in std::iter::repeat_n(removals, 3).flatten().chain(["SET k small", "DEL k"]) {
        keyspace.call(line);
        assert!(!keyspace.last.grows && !keyspace.last.writes.is_empty(), "{line}");
        keyspace.free();
    }
}

#[test]
fn a_collection_is_one_value_again_when_it_fits_into_a_page() {
    let mut keyspace = Keyspace::new(64);
    keyspace.fill("ZADD k", "1 #", 100);
    keyspace.call("PEXPIREAT k 5000");
    assert_eq!(keyspace.call("OBJECT ENCODING k"), Reply::Bulk("skiplist".into()));
    assert_eq!(keyspace.records[&b"k"[..]].expires_at_ms, None);
    keyspace.call("ZPOPMIN k 99");
    assert_eq!(keyspace.call("OBJECT ENCODING k"), Reply::Bulk("listpack".into()));
    assert_eq!(keyspace.records[&b"k"[..]].expires_at_ms, Some(5_000));
    keyspace.free();
    assert_eq!(keyspace.pages(), [""; 0]);
}

#[test]
fn a_collection_is_one_value_up_to_8_kib_with_pages_of_1_or_2_kib() {
    for page_bytes in [1_024, 2_048] {
        let mut keyspace = Keyspace::new(page_bytes);
        keyspace.fill("RPUSH k", "#", 1_000);
        assert_eq!(keyspace.call("OBJECT ENCODING k"), Reply::Bulk("listpack".into()));
        keyspace.fill("RPUSH k", "#", 30);
        assert_eq!(keyspace.call("OBJECT ENCODING k"), Reply::Bulk("quicklist".into()));
    }
}

#[all_tests::only("long")]
#[test]
fn a_tree_with_larger_pages_can_still_be_changed() {
    let mut keyspace = Keyspace::new(2_048);
    keyspace.fill("ZADD k", "# #", 12_000);
    keyspace.conditions.page_bytes = 1_024;
    keyspace.fill("ZADD k", "#.5 #x", 4_000);
    assert_eq!(keyspace.call("ZREMRANGEBYSCORE k 2000 (9000"), Reply::Integer(9_000));
    assert_eq!(keyspace.call("ZRANK k 0009000"), Reply::Integer(4_000));
    keyspace.free();
}

#[test]
fn jobs_above_the_size_of_a_page_write_less_with_pages_of_1_kib_than_of_2() {
    let [small, large] = [1_024, 2_048].map(|page_bytes| {
        let (mut keyspace, job) = (Keyspace::new(page_bytes), format!("#{}", "j".repeat(1_093)));
        keyspace.fill("LPUSH k", &job, 1_000);
        let mut bytes = 0;
        for _ in 0..200 {
            keyspace.fill("LPUSH k", &job, 1);
            bytes += keyspace.written_bytes();
            keyspace.call("RPOP k");
            bytes += keyspace.written_bytes();
        }
        bytes
    });
    assert!(small < large, "{small} and {large}");
}
