//! Whole reads at `QUORUM`, on one replica and on three. A read with a receipt has a task, and one without is direct.

use criterion::{Criterion, Throughput};
use quorate_wire::{Request, RequestBody};

use super::cluster::{Cluster, Log};
use super::samples::{KEYS, MEASURED_FOR, keyspace, put, value};

const IN_FLIGHT: usize = 256;

pub(crate) fn benches(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("read");
    group.measurement_time(MEASURED_FOR).warm_up_time(MEASURED_FOR / 4).sample_size(20);
    group.throughput(Throughput::Elements(IN_FLIGHT as u64));
    for n in [1, 3] {
        let mut cluster =
            Cluster::sending((0..n).map(|_| Log::Instant).collect(), |key| put(0, key, value()));
        for _ in 0..KEYS.div_ceil(IN_FLIGHT) {
            cluster.run(IN_FLIGHT);
        }
        for want_receipt in [false, true] {
            cluster.set_requests(|key| {
                let body = RequestBody::Get { keyspace: keyspace(), key, level: None };
                Request { number: 0, time_left_ms: 2_000, want_receipt, body }
            });
            group.bench_function(format!("n={n}/receipt={want_receipt}/in_flight={IN_FLIGHT}"), |b| {
                b.iter(|| assert_eq!(cluster.run(IN_FLIGHT), IN_FLIGHT, "every key is found"));
            });
        }
    }
    group.finish();
}
