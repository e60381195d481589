//! This release opens the data of every earlier one, and keeps its interfaces. The fixtures are in `tests/released`.

mod data_0_1;
mod data_0_2;
mod data_0_3;
mod data_0_4;
mod data_0_5;
mod data_0_6;
mod data_0_7;
mod data_0_8;
mod interfaces;
mod replies;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use flate2::read::GzDecoder;
use futures_util::{StreamExt as _, stream};
use quorate_client::{ClientError, Options, Read, ScanOptions};
use quorate_test_support::cluster::{Cluster, PATIENCE, node_id};
use quorate_types::{Level, Record, collection};

const CONCURRENT_READS: usize = 32;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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
    let read = async |(i, (key, expected)): (usize, (&Vec<u8>, &Found))| {
        let (through, began) = (options.clone().coordinator(node_id(nodes[i % nodes.len()])), Instant::now());
        let found = loop {
            match client.get(key.clone(), &through).await.map(|reply| reply.value) {
                Ok(Read::Found(record)) => break value_of(&record),
                Ok(_) => break None,
                // After a restore the nodes are busy catching up.
                Err(
                    ClientError::ReadTimedOut { .. }
                    | ClientError::Unavailable { .. }
                    | ClientError::NoAnswer { .. },
                ) if began.elapsed() < PATIENCE => tokio::time::sleep(POLL_INTERVAL).await,
                Err(error) => panic!("{}: {error}", key.escape_ascii()),
            }
        };
        assert_eq!(&found, expected, "{}", key.escape_ascii());
    };
    cluster.block_on(stream::iter(stored.iter().enumerate()).for_each_concurrent(CONCURRENT_READS, read));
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
