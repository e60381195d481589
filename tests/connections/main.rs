//! Thousands of idle or invalid Redis and HTTP clients against a real node.
//!
//! The assertions hold on any machine: the node answers, refusals name their limit, every connection is released, an idle
//! one costs 20,000 bytes at most, a second wave of garbage needs no more memory than the first, and that memory is
//! released afterwards. Latency depends on the machine and is only printed:
//!
//! ```text
//! CONNECTIONS_IDLE=10000 CONNECTIONS_GARBAGE=100000 CONNECTIONS_AT_ONCE=5000 \
//!     QUORATE_TESTS=all cargo test --release --test connections -- --nocapture --test-threads 1
//! ```
//!
//! Client and node are two processes, so that each has its own descriptors: `ulimit -n` must exceed the sizes.

use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

mod clients;
mod garbage;
mod node;

use clients::{Idle, Protocol};
use node::Node;

/// The memory of an idle connection: 200 MB for ten thousand.
const IDLE_BYTES_MAX: usize = 20_000;
/// The allowance for unrelated memory: pages that the allocator reserves, counters, logs.
const UNRELATED_KIB: usize = 8 << 10;
/// The allowed growth of resident memory once the node is idle after the garbage: a tenth, and this much.
const GARBAGE_LEAVES_KIB: u64 = 4 << 10;
/// Reached only if something hangs.
const DEADLINE: Duration = Duration::from_mins(1);

fn size(name: &str, small: usize) -> usize {
    std::env::var(name).map_or(small, |text| text.parse().expect("a size is a whole number"))
}

/// A thousand connections, or fewer if the limit of open files has no room for those of all tests.
fn open_at_once() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;
    (limit.unwrap_or(u64::MAX) / 4).min(1_000) as usize
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /proc")]
fn idle_connections_are_held_and_cost_little() {
    let node = Node::start(
        "[resp]\nconnections_max = 20000\n[http]\nconnections_max = 20000\nhead_timeout = \"10m\"\n",
    );
    let many = size("CONNECTIONS_IDLE", open_at_once());
    for protocol in [Protocol::Resp, Protocol::Http] {
        let (sockets, before) = (node.sockets(), node.resident_kib());
        let idle = runtime().block_on(Idle::open(&node, protocol, many));
        let held = node.sockets() - sockets;
        let cost = node.resident_kib().saturating_sub(before);
        println!(
            "{many} idle connections, {protocol:?}: {:.1} MiB, {:.1} KiB each",
            cost as f64 / 1024.0,
            cost as f64 / many as f64
        );
        assert_eq!(held, many, "{protocol:?}");
        let most = many * IDLE_BYTES_MAX / 1024 + UNRELATED_KIB;
        assert!(
            cost as usize <= most,
            "{many} idle connections, {protocol:?}: {cost} KiB, {most} were expected at most"
        );
        node.must_serve();
        drop(idle);
        node.wait_for_sockets(sockets);
    }
}

#[all_tests::only("long")]
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /proc")]
fn garbage_leaves_a_node_as_it_was() {
    let node = Node::start(
        "[resp]\nconnections_max = 20000\n[http]\nconnections_max = 20000\nhead_timeout = \"5s\"\n",
    );
    let (many, at_once) = (size("CONNECTIONS_GARBAGE", 4_000), size("CONNECTIONS_AT_ONCE", open_at_once()));
    node.must_serve();
    println!("before: {}, {} KiB resident", node.latencies(), node.resident_kib());
    let (sockets, before) = (node.sockets(), node.resident_kib());
    // The second wave reuses the memory of the first; a leak would add to it.
    let mut peaks = Vec::new();
    for wave in 1..=2 {
        let peak = runtime().block_on(garbage::send(&node, many, at_once));
        node.wait_for_sockets(sockets);
        node.must_serve();
        println!(
            "wave {wave}: {many} garbage connections, at most {} sockets and {} KiB; then {}, {} KiB resident",
            peak.sockets,
            peak.resident_kib,
            node.latencies(),
            node.resident_kib()
        );
        // Other allocators may keep free memory.
        #[cfg(feature = "mimalloc")]
        {
            let taken = node.wait_for_resident_kib(before + before / 10 + GARBAGE_LEAVES_KIB);
            println!("released within {taken:.1?}: {} KiB resident", node.resident_kib());
        }
        peaks.push(peak.resident_kib as usize);
    }
    assert!(node.is_alive());
    assert!(peaks[1] <= peaks[0] + UNRELATED_KIB, "the second wave took more than the first: {peaks:?} KiB");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /proc")]
fn a_client_above_the_limit_is_refused_with_its_name_and_counted() {
    const MAX: usize = 20;
    let node = Node::start("[resp]\nconnections_max = 20\n[http]\nconnections_max = 20\n");
    for (protocol, refusal, counter) in [
        (Protocol::Resp, "-ERR max number of clients reached", "resp_connections_max_hit"),
        (Protocol::Http, "\"limit\":\"http.connections_max\"", "http_connections_max_hit"),
    ] {
        let sockets = node.sockets();
        let idle = runtime().block_on(Idle::open(&node, protocol, MAX));
        for _ in 0..10 {
            let received = node.first_bytes(protocol);
            assert!(received.contains(refusal), "{protocol:?}: {received:?}");
        }
        assert_eq!(node.counter(counter), 10);
        drop(idle);
        node.wait_for_sockets(sockets);
        node.must_serve();
        node.wait_for_sockets(sockets);
    }
}
