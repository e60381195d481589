//! The cost of the dashboard's view, from the statuses of the nodes to JSON: `cargo bench --bench view`.

use criterion::Criterion;
use quorate_status::{Requests, View, sample};

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    for nodes in [4, 50] {
        let mut cluster = sample::cluster(nodes, &[3]);
        for status in cluster.statuses.iter_mut().flatten() {
            // A real node has about as many counters.
            status.counters.extend((0..150).map(|k| (format!("other_counter_{k}"), k)));
            Requests { latency: [1_000_000; _], failed: 12 }.report(status);
        }
        let before = View::of(&sample::cluster(nodes, &[]), 0);
        criterion.bench_function(&format!("view/nodes={nodes}"), |bencher| {
            bencher.iter(|| {
                let view = View::of(&cluster, 1_000);
                assert_eq!((view.rtt_us.len(), view.changes(&before).len()), (nodes, 2));
                serde_json::to_vec(&view).expect("a view is JSON")
            });
        });
    }
    criterion.final_summary();
}
