//! Ranges and prefixes in ordered keyspaces, with `kvctl`, over HTTP, from Rust and for Redis clients.

use futures_util::TryStreamExt as _;
use quorate_client::{Bytes, ClientError, Options, RangeOptions};
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;
use quorate_test_support::http::request;

use crate::transcript::replay;

const REDIS: u16 = 7379;
const HTTP: u16 = 7380;
const ADVICE: &str = "kvctl keyspace alter default --ordered";
/// In their order.
const KEYS: [&str; 7] = ["a", "a:1", "a:10", "a:2", "a:3", "a;", "b"];

/// A cluster with [`KEYS`], and a deleted key between them.
fn start(spec: &Spec) -> Cluster {
    let mut cluster = Cluster::prepare(spec);
    let (redis, http) = (cluster.at(REDIS), cluster.at(HTTP));
    let listeners = format!("id = \"n1\"\nresp_addr = \"{redis}\"\nhttp_addr = \"{http}\"\n");
    cluster.edit_config(|text| {
        text.replace("id = \"n1\"\n", &listeners) + "[limits]\nrequest_deadline = \"30s\"\n"
    });
    cluster.start_all();
    cluster.await_members(&(1..=spec.nodes).collect::<Vec<_>>());
    let mut redis = Connection::to(&redis, None);
    for command in KEYS.iter().map(|key| format!("SET {key} v")).chain(["KV.DEL a:20".to_owned()]) {
        assert_eq!(redis.redis(&command).expect("a reply"), "+OK");
    }
    cluster
}

/// The keys of one page, and its cursor.
type Page = (Vec<String>, Option<String>);

/// `query` is that of HTTP, whose parameters have the names of the flags.
fn with_kvctl(cluster: &Cluster, query: &str) -> Result<Page, String> {
    let flags = query.replace("=true", "").replace('&', " --");
    let ran = cluster.attempt(&format!("scan --timeout 30s -o json --{flags}"));
    if ran.code != 0 {
        return Err(ran.stdout + &ran.stderr);
    }
    let answer = ran.json();
    let entries = answer["entries"].as_array().expect("entries").iter();
    let keys = entries.map(|entry| entry["key"]["utf8"].as_str().expect("text").to_owned());
    Ok((keys.collect(), answer["cursor"].as_str().map(str::to_owned)))
}

fn over_http(cluster: &Cluster, query: &str) -> Result<Page, String> {
    let (_, answer) = request(&cluster.at(HTTP), &format!("GET /api/v1/scan.json?{query}"));
    let records = answer["records"].as_array().ok_or_else(|| answer.to_string())?.iter();
    let keys = records.map(|record| record["key"].as_str().expect("text").to_owned());
    Ok((keys.collect(), answer["next"].as_str().map(str::to_owned)))
}

type Scan = fn(&Cluster, &str) -> Result<Page, String>;
const SCANS: [Scan; 2] = [with_kvctl, over_http];

/// The keys of `first`, and of all pages after it.
fn follow(cluster: &Cluster, scan: Scan, query: &str, first: Page) -> Vec<String> {
    let (mut keys, mut next) = first;
    while let Some(cursor) = next {
        let page = scan(cluster, &format!("{query}&cursor={cursor}")).expect("a page");
        keys.extend(page.0);
        next = page.1;
    }
    keys
}

fn from_rust(cluster: &Cluster, range: RangeOptions) -> Result<Vec<Bytes>, ClientError> {
    let client = cluster.client_of(&[1]).expect("connected");
    cluster.block_on(async {
        client.range(range, &Options::default()).map_ok(|(key, _)| key).try_collect().await
    })
}

#[test]
fn every_command_of_the_manual_answers_as_shown() {
    replay("../../docs/ranges.md");
}

#[test]
fn every_client_reads_ranges_in_order_with_a_node_down() {
    let mut cluster = start(&Spec { shards: 2, keyspace: "ordered = true\n", ..Spec::default() });
    cluster.kill(4);
    cluster.await_peers_up(1, 2);
    let all = RangeOptions::default;
    for (query, range, expected) in [
        ("limit=4", all(), &KEYS[..]),
        (
            "limit=3&prefix=a:&reverse=true",
            RangeOptions::prefix("a:").reverse(),
            &["a:3", "a:2", "a:10", "a:1"],
        ),
        ("limit=2&from=a:10&to=a:3&keys-only=true", all().from("a:10").to("a:3").keys_only(), &KEYS[2..5]),
        ("limit=9&from=a:4&to=&reverse=true", all().after("c").from("a:4").reverse(), &["b", "a;"]),
        ("limit=9&prefix=a:&from=b", all().limit(0), &[]),
    ] {
        for scan in SCANS {
            assert_eq!(follow(&cluster, scan, query, scan(&cluster, query).unwrap()), expected, "{query}");
        }
        assert_eq!(from_rust(&cluster, range).unwrap(), expected, "{query}");
    }
    assert_eq!(from_rust(&cluster, all().after("a:1").limit(2)).unwrap(), KEYS[2..4]);
    for scan in SCANS {
        assert!(scan(&cluster, "from=b&to=a&reverse=true").unwrap_err().contains("from is above to"));
    }

    let mut redis = Connection::to(&cluster.at(REDIS), None);
    redis.send(b"KV.SCAN a: REV AFTER a:10 WITHVALUES\r\nKEYS a:?\r\nQUIT\r\n").unwrap();
    let replies = String::from_utf8(redis.rest()).unwrap().replace("\r\n", " ");
    assert_eq!(replies, "*2 $-1 *2 $3 a:1 $1 v *3 $3 a:1 $3 a:2 $3 a:3 +OK ");

    let exported = cluster.run("export - --prefix a: --format csv --timeout 30s").stdout;
    assert!(
        exported.lines().filter_map(|line| line.split('"').nth(1)).eq(KEYS[1..5].iter().copied()),
        "{exported}"
    );
    assert_eq!(cluster.run("del --prefix a:1 --yes --timeout 30s -o json").json()["deleted"], 2);
    let (_, answer) = request(&cluster.at(HTTP), "POST /api/v1/delete-prefix?prefix=a:&confirm=a:");
    assert!(answer["deleted"] == 2 && answer["next"].is_null(), "{answer}");
    assert_eq!(from_rust(&cluster, all()).unwrap(), ["a", "a;", "b"]);
}

#[test]
fn a_node_that_has_restarted_answers_ranges_as_soon_as_it_is_healthy() {
    let mut cluster = start(&Spec { nodes: 1, n: 1, keyspace: "ordered = true\n", ..Spec::default() });
    cluster.kill_all();
    cluster.start_all();
    cluster.await_that("it is healthy", || cluster.attempt("status --exit-code").code == 0);
    assert_eq!(cluster.counter(1, "indexing"), Some(0));
    assert_eq!(over_http(&cluster, "from=").unwrap().0, KEYS);
}

#[test]
fn a_cursor_keeps_its_order_when_the_option_changes_and_an_error_names_the_command() {
    let cluster = start(&Spec { nodes: 1, n: 1, ..Spec::default() });
    let query = "prefix=a&limit=3";
    let on_ring = SCANS.map(|scan| scan(&cluster, query).unwrap());
    assert_eq!(cluster.counter(1, "requests_rejected").unwrap_or(0), 0, "a scan without order is no error");
    assert!(from_rust(&cluster, RangeOptions::default()).unwrap_err().to_string().contains(ADVICE));
    assert!(Connection::to(&cluster.at(REDIS), None).redis("KV.SCAN a").unwrap().contains(ADVICE));
    for scan in SCANS {
        assert!(scan(&cluster, "from=").unwrap_err().contains(ADVICE));
    }

    cluster.change("keyspace alter default --ordered --wait");
    cluster.await_that("the index is built", || over_http(&cluster, "from=").is_ok());
    for (scan, first) in SCANS.into_iter().zip(on_ring) {
        let refused = scan(&cluster, &format!("reverse=true&cursor={}", first.1.as_ref().unwrap()));
        assert!(refused.unwrap_err().contains("a scan without order"));
        let mut keys = follow(&cluster, scan, query, first);
        keys.sort();
        assert_eq!(keys, KEYS[..6]);
    }

    let in_order = SCANS.map(|scan| scan(&cluster, query).unwrap());
    cluster.change("keyspace alter default --ordered false --wait");
    for (scan, (keys, cursor)) in SCANS.into_iter().zip(in_order) {
        assert_eq!(keys, KEYS[..3]);
        assert!(scan(&cluster, &format!("{query}&cursor={}", cursor.unwrap())).unwrap_err().contains(ADVICE));
    }
}

#[test]
fn a_range_refuses_the_cursor_of_another_one_and_takes_those_of_release_0_5() {
    let cluster = start(&Spec { nodes: 1, n: 1, keyspace: "ordered = true\n", ..Spec::default() });
    cluster.await_that("the index is built", || over_http(&cluster, "from=").is_ok());
    for (scan, after_a_2) in SCANS.into_iter().zip(["key:613a32", "__8BYToy"]) {
        for (first, second, error) in [
            ("prefix=a:", "prefix=a:&reverse=true", "other direction"),
            ("prefix=a:&reverse=true", "prefix=a:", "other direction"),
            ("prefix=a:", "prefix=b", "another range"),
            ("from=a:2", "to=a:1", "another range"),
        ] {
            let cursor = scan(&cluster, &format!("limit=1&{first}")).unwrap().1.unwrap();
            assert!(
                scan(&cluster, &format!("{second}&cursor={cursor}")).unwrap_err().contains(error),
                "{second}"
            );
        }
        let rest = |query| scan(&cluster, &format!("{query}&cursor={after_a_2}")).unwrap().0;
        assert_eq!(rest("prefix=a:"), ["a:3"]);
        assert_eq!(rest("prefix=a:&reverse=true"), ["a:10", "a:1"]);
    }
    assert_eq!(
        request(&cluster.at(HTTP), "POST /api/v1/delete-prefix?prefix=a:1&confirm=a:1&cursor=__8BYToy").0,
        400
    );
    assert!(
        Connection::to(&cluster.at(REDIS), None)
            .redis("KV.SCAN a: AFTER b")
            .unwrap()
            .contains("another range")
    );
}
