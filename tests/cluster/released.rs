//! This release opens the data of every earlier one, and keeps its interfaces. The fixtures are in `tests/released`.

mod data_0_1;
mod data_0_2;
mod data_0_3;
mod interfaces;

use std::collections::BTreeMap;

use flate2::read::GzDecoder;
use quorate_client::{ClientError, Options, Read, ScanOptions};
use quorate_test_support::cluster::{Cluster, node_id};
use quorate_types::{Level, Record, collection};

/// What a read finds: the value, and when it expires.
type Found = Option<(Vec<u8>, Option<u64>)>;
type Keys = BTreeMap<Vec<u8>, Found>;

/// A text that never expires.
fn text(value: impl Into<Vec<u8>>) -> (Vec<u8>, Option<u64>) {
    (value.into(), None)
}

fn value_of(record: &Record) -> Found {
    record.value.as_ref().map(|value| (value.to_vec(), record.expiry.at_ms))
}

fn unpack(archive: &[u8], cluster: &Cluster) {
    tar::Archive::new(GzDecoder::new(archive)).unpack(cluster.folder()).expect("unpacked");
}

/// Reads every key at QUORUM, through one node after the other, and lists all that are no collections.
fn assert_keys(cluster: &Cluster, keyspace: &str, stored: &Keys) {
    let nodes: Vec<_> = (1..=cluster.nodes().min(4)).collect();
    let client = cluster.client_of(&nodes).expect("the cluster answers");
    let options = Options::default().level(Level::Quorum).keyspace(keyspace);
    for (i, (key, expected)) in stored.iter().enumerate() {
        let through = options.clone().coordinator(node_id(nodes[i % nodes.len()]));
        let mut answer = None;
        // After a restore the nodes are busy catching up.
        cluster.await_that("enough replicas answer a read", || {
            let read = answer.insert(cluster.block_on(client.get(key.clone(), &through)));
            !matches!(
                read,
                Err(ClientError::ReadTimedOut { .. }
                    | ClientError::Unavailable { .. }
                    | ClientError::NoAnswer { .. })
            )
        });
        let found = match answer.expect("it was asked").expect("answered").value {
            Read::Found(record) => value_of(&record),
            _ => None,
        };
        assert_eq!(&found, expected, "{}", key.escape_ascii());
    }
    let listed = cluster.block_on(async {
        let (mut scan, mut listed) = (client.scan(ScanOptions::default(), &options), Keys::new());
        while let Some(page) = scan.next().await {
            let entries = page.expect("scanned").entries;
            listed.extend(entries.iter().map(|(key, record)| (key.to_vec(), value_of(record))));
        }
        listed.retain(|_, found| !found.as_ref().is_some_and(|(value, _)| collection::has_mark(value)));
        listed
    });
    let live = stored.iter().filter(|(_, found)| found.is_some());
    assert!(live.eq(&listed), "the scan lists other keys or values: {:?}", listed.keys());
}
