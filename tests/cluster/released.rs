//! This release opens the data of every earlier one, with its configuration: `tests/released`.

use std::collections::BTreeMap;

use flate2::read::GzDecoder;
use quorate_client::{Client, Options, Read, ScanOptions};
use quorate_types::{Level, Record};

use crate::harness::{Cluster, node_id};

/// The first moment of 2100, in milliseconds.
const EXPIRY_MS: u64 = 4_102_444_800_000;

/// How many writes n2 keeps for n3.
const HINTS: u64 = 115;

/// What a read finds: the value, and when it expires.
type Found = Option<(Vec<u8>, Option<u64>)>;

/// A text that never expires.
fn text(value: String) -> (Vec<u8>, Option<u64>) {
    (value.into_bytes(), None)
}

fn value_of(record: &Record) -> Found {
    record.value.as_ref().map(|value| (value.to_vec(), record.expiry.at_ms))
}

/// What `tests/released/make` stored, after all its writes.
fn stored() -> BTreeMap<Vec<u8>, Found> {
    let mut keys = BTreeMap::new();
    for i in 0..500 {
        let value = match i % 10 {
            // Deleted; those with 2 while n3 was down.
            0 | 2 => None,
            // Written again while n3 was down.
            1 => Some(text(format!("new{i}"))),
            _ => Some(text(format!("v{i}"))),
        };
        keys.insert(format!("k{i}").into_bytes(), value);
    }
    for i in 0..50 {
        keys.insert(format!("late{i}").into_bytes(), Some(text(format!("l{i}"))));
    }
    for i in 0..20 {
        keys.insert(format!("ttl{i}").into_bytes(), Some((format!("t{i}").into_bytes(), Some(EXPIRY_MS))));
        keys.insert(format!("expired{i}").into_bytes(), None);
    }
    for i in 0..5 {
        keys.insert(format!("empty{i}").into_bytes(), Some(text(String::new())));
        let key = [b"\0bin\xff\n", i.to_string().as_bytes()].concat();
        keys.insert(key, Some(((0..=255).collect::<Vec<u8>>().repeat(4), None)));
    }
    for i in 0..3 {
        keys.insert(format!("big{i}").into_bytes(), Some(text(format!("x{i}").repeat(20_000))));
    }
    keys
}

fn unpack(archive: &[u8], cluster: &Cluster) {
    tar::Archive::new(GzDecoder::new(archive)).unpack(cluster.folder()).expect("unpacked");
}

/// Reads every key at QUORUM, through one node after the other, and lists all that there are.
fn check(cluster: &Cluster) {
    let client = cluster.client_of(&[1, 2, 3, 4]).expect("the cluster answers");
    cluster.block_on(check_with(&client, &stored()));
}

async fn check_with(client: &Client, stored: &BTreeMap<Vec<u8>, Found>) {
    let options = Options::default().level(Level::Quorum);
    for (i, (key, expected)) in stored.iter().enumerate() {
        let through = options.clone().coordinator(node_id(1 + i % 4));
        let found = match client.get(key.clone(), &through).await.expect("answered").value {
            Read::Found(record) => value_of(&record),
            _ => None,
        };
        assert_eq!(&found, expected, "{}", key.escape_ascii());
    }
    let (mut scan, mut listed) = (client.scan(ScanOptions::default(), &options), BTreeMap::new());
    while let Some(page) = scan.next().await {
        let entries = page.expect("scanned").entries;
        listed.extend(entries.iter().map(|(key, record)| (key.to_vec(), value_of(record))));
    }
    let live = stored.iter().filter(|(_, found)| found.is_some());
    assert!(live.eq(&listed), "the scan lists other keys or values: {:?}", listed.keys());
}

#[test]
fn what_release_0_1_0_stored_opens_whole() {
    let config = include_str!("../released/0.1.0/cluster.toml");
    let mut cluster = Cluster::prepare_shipped(config, 4);
    unpack(include_bytes!("../released/0.1.0/data.tar.gz"), &cluster);
    for k in [1, 2, 4] {
        cluster.spawn(k);
    }
    assert_eq!(cluster.hints_at(2), Some(HINTS));
    cluster.start_all();
    cluster.await_that("the hints for n3 are done with", || cluster.hints_at(2) == Some(0));
    check(&cluster);
    cluster.kill_all();
    cluster.start_all();
    check(&cluster);
}
