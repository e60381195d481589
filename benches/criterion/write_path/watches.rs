//! Whole writes on one node without a disk, alone and beside watches that do not match them.
//!
//! Each filter is a written key with one more byte, which is the longest search in the index of filters.

use std::cell::Cell;

use bytes::Bytes;
use criterion::{Criterion, Throughput};
use quorate_wire::{Request, RequestBody, WatchFilter, WatchQuery, WatchRequest, WatchStart};

use super::cluster::{Cluster, Log};
use super::samples::{KEYS, MEASURED_FOR, keys, keyspace, put, value};

const IN_FLIGHT: usize = 512;

pub(crate) fn benches(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("watched_write");
    group.measurement_time(MEASURED_FOR).warm_up_time(MEASURED_FOR / 4).sample_size(20);
    group.throughput(Throughput::Elements(IN_FLIGHT as u64));
    for watches in [0, 1_000] {
        let mut cluster = watched_by(watches);
        group.bench_function(format!("n=1/watches={watches}/in_flight={IN_FLIGHT}/value=100"), |b| {
            b.iter(|| assert_eq!(cluster.run(IN_FLIGHT), IN_FLIGHT, "every write is acknowledged"));
        });
        let status = cluster.status();
        assert_eq!((status.watch_streams, status.counters["watch_keys_reported"]), (watches as u64, 0));
    }
    group.finish();
}

/// A node with so many watches, of which every tenth has a prefix.
fn watched_by(watches: usize) -> Cluster {
    let write = |key| put(0, key, value());
    let (mut cluster, keys, last_id) = (Cluster::sending(vec![Log::Instant], write), keys(), Cell::new(0));
    cluster.set_requests(|_| {
        let id = last_id.replace(last_id.get() + 1);
        let bytes = Bytes::from([&keys[id * 16 % KEYS][..], b"/"].concat());
        let filter = if id % 10 == 0 { WatchFilter::Prefix(bytes) } else { WatchFilter::Key(bytes) };
        let query = WatchQuery { keyspace: keyspace(), filter, wants_values: true };
        let watch =
            WatchRequest { id: id as u64, sequence: 0, query, start: WatchStart::Now, wait_ms: 1_000 };
        Request {
            number: 0,
            time_left_ms: 2_000,
            want_receipt: false,
            body: RequestBody::Watch(Box::new(watch)),
        }
    });
    for _ in 0..watches {
        cluster.run(1);
    }
    cluster.set_requests(write);
    cluster.run(1);
    cluster
}
