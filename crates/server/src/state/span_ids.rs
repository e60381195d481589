//! Ids of the node's own spans in traces.
//!
//! Invariant: a generation of a node never uses an id twice. Ids are hashes of node, generation and a counter: between nodes
//! and generations they collide as rarely as random ones, without a random source.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_types::SpanId;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::state::NodeIdentity;

/// Generates an id for each span that this node records.
#[derive(Debug)]
pub(crate) struct SpanIds {
    seed: u64,
    count: AtomicU64,
}

impl SpanIds {
    pub(crate) fn new(identity: &NodeIdentity) -> SpanIds {
        let seed = xxh3_64_with_seed(&identity.generation.0.to_le_bytes(), u64::from(identity.node.0));
        SpanIds { seed, count: AtomicU64::new(0) }
    }

    pub(crate) fn new_id(&self) -> SpanId {
        loop {
            let count = self.count.fetch_add(1, Ordering::Relaxed);
            let hash = xxh3_64_with_seed(&count.to_le_bytes(), self.seed);
            if let Some(span) = SpanId::new(hash.to_be_bytes()) {
                return span;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_types::{ClusterId, Generation, NodeId};

    use super::*;

    fn span_ids(node: u32, generation: u64) -> SpanIds {
        SpanIds::new(&NodeIdentity {
            node: NodeId(node),
            name: "n1".to_owned(),
            cluster: ClusterId(1),
            cluster_name: "demo".to_owned(),
            generation: Generation(generation),
        })
    }

    #[test]
    fn a_node_its_peers_and_its_next_generation_have_different_ids() {
        let mut seen = BTreeSet::new();
        for (node, generation) in [(1, 1), (2, 1), (1, 2)] {
            let ids = span_ids(node, generation);
            assert!((0..10_000).all(|_| seen.insert(ids.new_id())));
        }
    }
}
