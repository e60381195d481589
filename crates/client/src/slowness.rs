//! Finds the node that answers this client much later than the others, so that requests avoid it.
//!
//! The client measures for itself, because the slow link may be its own. It uses the rule of the nodes, a [`Suspicion`].
//!
//! Invariant: at most one node is avoided. It still gets the requests that no other node can take.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_types::Suspicion;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::inner::Inner;
use crate::node::Node;

const PROBE_DELAY_MS_MAX: u64 = 500;

/// Compares the nodes once a second, while the client exists.
pub(crate) async fn avoid_slow_node(client: Weak<Inner>) {
    let (mut suspicions, mut next) = (BTreeMap::new(), Instant::now() + Suspicion::OBSERVE_EVERY);
    loop {
        sleep_until(next).await;
        next = Instant::now() + Suspicion::OBSERVE_EVERY;
        let Some(client) = client.upgrade() else { return };
        let routing = client.routing();
        let Some(slow) = judge(routing.local_nodes(), &mut suspicions) else { continue };
        // It gets no requests now, so only this shows whether it is still slow.
        if let Some(connection) = slow.open_connection() {
            // A throttled process runs at regular times, and probes at a fixed interval could meet only those.
            sleep(Duration::from_millis(client.random() % PROBE_DELAY_MS_MAX)).await;
            let sent = Instant::now();
            let _ = timeout(Suspicion::OBSERVE_EVERY, client.fetch_ring(slow, &connection)).await;
            slow.note_latency(sent);
        }
    }
}

/// Records the last second in `suspicions`, which are by the index of the node. Marks the node to avoid, and returns it.
fn judge<'a>(nodes: &'a [Arc<Node>], suspicions: &mut BTreeMap<usize, Suspicion>) -> Option<&'a Arc<Node>> {
    let latencies: Vec<_> = nodes.iter().map(|node| node.take_latency_max()).collect();
    // The probe of an avoided node needs no other replica, so it is not comparable with the requests that the others get.
    let in_use = nodes.iter().zip(&latencies).filter(|(node, _)| !node.is_slow());
    let best = in_use.filter_map(|(_, latency)| *latency).min();
    suspicions.retain(|index, _| nodes.iter().any(|node| node.index == *index));
    for (node, latency) in nodes.iter().zip(latencies) {
        let is_late = |latency: &Duration| best.is_some_and(|best| Suspicion::is_answer_late(*latency, best));
        suspicions.entry(node.index).or_default().observe(latency.filter(is_late));
    }
    let suspects = nodes.iter().filter(|node| suspicions[&node.index].is_raised());
    let slow = suspects.min_by_key(|node| !suspicions[&node.index].is_current());
    for node in nodes {
        node.on_verdict(slow);
    }
    slow
}
