//! Whole increments without a disk: direct on one replica and combined on three, alone and joined. Also the coding of a chain.

use std::hint::black_box;

use criterion::{Criterion, Throughput};
use quorate_wire::{Chain, ChangeId, Command, MadeChange, Request, RequestBody};

use super::cluster::{Cluster, Log};
use super::samples::{MEASURED_FOR, keyspace, version};

const IN_FLIGHT: usize = 256;

pub(crate) fn benches(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("change");
    group.measurement_time(MEASURED_FOR).warm_up_time(MEASURED_FOR / 4).sample_size(20);
    for listed in [0, 32] {
        let (ballot, made) =
            (version(99), |at| MadeChange { id: version(at), version: None, number: Some(7) });
        let chain =
            Chain { changes: (0..listed).map(made).collect(), rounds: vec![ballot], ..Chain::default() };
        group.bench_function(format!("chain/encode_and_decode/listed={listed}"), |b| {
            b.iter(|| assert_eq!(Chain::decode(&black_box(&chain).encode(ballot)), chain));
        });
    }
    for (n, joined) in [(1, 1), (3, 1), (3, 64)] {
        let increment = |key| {
            let commands = vec![Command::Increment(1); joined];
            let body = RequestBody::Change { keyspace: keyspace(), key, commands, id: ChangeId::SentOnce };
            Request { number: 0, time_left_ms: 2_000, want_receipt: false, body }
        };
        let mut cluster = Cluster::sending((0..n).map(|_| Log::Instant).collect(), increment);
        group.throughput(Throughput::Elements((IN_FLIGHT * joined) as u64));
        group.bench_function(format!("increment/n={n}/joined={joined}/in_flight={IN_FLIGHT}"), |b| {
            b.iter(|| assert_eq!(cluster.run(IN_FLIGHT), IN_FLIGHT, "every increment is written"));
        });
        cluster.assert_converged();
    }
    group.finish();
}
