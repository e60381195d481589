//! The slots of Redis Cluster, so that cluster clients distribute their requests over the nodes.
//!
//! Any node serves any key. A slot only selects the node that a client should use; there are no redirects (`MOVED`, `ASK`).
//!
//! Invariants:
//! - each slot is assigned to one node, also if nodes are down;
//! - all nodes with the same topology give the same answer while the same nodes are down;
//! - the slots of a node that is down are assigned to the next live one, in the order of the node numbers; all others keep
//!   theirs.
//!
//! Source: the Redis cluster specification (redis.io/docs/reference/cluster-spec): slots, hash tags, CRC16.

use std::fmt::Write;

use quorate_types::{ClusterId, NodeId};

use crate::encode::Writer;
use crate::sections::{RingSections, SLOTS};

/// The address of a node for Redis clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterEndpoint {
    /// The node.
    pub node: NodeId,
    /// Its host name or address.
    pub host: String,
    /// Its port.
    pub port: u16,
}

/// The endpoints to which slots are assigned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMap {
    cluster: ClusterId,
    own: NodeId,
    /// Sorted by node; never empty.
    endpoints: Vec<ClusterEndpoint>,
}

/// Replies of `CLUSTER` that depend on which nodes are down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterView {
    Slots,
    Shards,
    Nodes,
    Summary,
}

/// Consecutive slots of one endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SlotRange {
    from: usize,
    to: usize,
    endpoint: usize,
}

impl ClusterMap {
    /// The endpoint of this node, and those of the others.
    pub fn new(cluster: ClusterId, own: ClusterEndpoint, others: Vec<ClusterEndpoint>) -> ClusterMap {
        let node = own.node;
        let mut endpoints = others;
        endpoints.push(own);
        endpoints.sort_by_key(|endpoint| endpoint.node);
        ClusterMap { cluster, own: node, endpoints }
    }

    /// The map of this node with other endpoints, among which its own may be missing. Unchanged if there are none.
    #[must_use]
    pub fn with_endpoints(&self, mut endpoints: Vec<ClusterEndpoint>) -> ClusterMap {
        endpoints.sort_by_key(|endpoint| endpoint.node);
        if endpoints.is_empty() { self.clone() } else { ClusterMap { endpoints, ..*self } }
    }

    /// The endpoint of `node`.
    pub fn endpoint(&self, node: NodeId) -> Option<&ClusterEndpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.node == node)
    }

    /// The division of the ring among the nodes.
    pub(crate) fn sections(&self) -> RingSections {
        let own = self.endpoints.iter().position(|endpoint| endpoint.node == self.own);
        RingSections { count: self.endpoints.len(), own: own.unwrap_or(0) }
    }

    /// The number of nodes that this one replaces: those directly before it that are `down`.
    pub(crate) fn taken_over(&self, down: &[NodeId]) -> usize {
        let RingSections { count, own } = self.sections();
        let before = (1..count).map(|back| self.endpoints[(own + count - back) % count].node);
        before.take_while(|node| down.contains(node)).count()
    }

    /// The cluster id of this node.
    pub(crate) fn own_id(&self) -> String {
        self.id(self.own)
    }

    fn id(&self, node: NodeId) -> String {
        node_id(self.cluster, node)
    }

    /// The slots in order. Nodes in `down` have none while another is up.
    fn slot_ranges(&self, down: &[NodeId]) -> Vec<SlotRange> {
        let endpoints = self.endpoints.len();
        let mut ranges: Vec<SlotRange> = Vec::with_capacity(endpoints);
        for home in 0..endpoints {
            let (from, end) = (home * SLOTS / endpoints, (home + 1) * SLOTS / endpoints);
            let next = (home..home + endpoints).map(|at| at % endpoints);
            let endpoint =
                next.into_iter().find(|&at| !down.contains(&self.endpoints[at].node)).unwrap_or(home);
            match ranges.last_mut() {
                Some(last) if last.endpoint == endpoint => last.to = end - 1,
                _ => ranges.push(SlotRange { from, to: end - 1, endpoint }),
            }
        }
        ranges
    }

    /// Writes the reply for `view` while the nodes of `down` are down.
    pub(crate) fn reply(&self, view: ClusterView, down: &[NodeId], w: &mut Writer<'_>) {
        match view {
            ClusterView::Slots => self.reply_slots(down, w),
            ClusterView::Shards => self.reply_shards(down, w),
            ClusterView::Nodes => w.verbatim(&self.nodes(down)),
            ClusterView::Summary => w.verbatim(&self.summary(down)),
        }
    }

    fn reply_slots(&self, down: &[NodeId], w: &mut Writer<'_>) {
        let ranges = self.slot_ranges(down);
        w.array(ranges.len());
        for SlotRange { from, to, endpoint } in ranges {
            let ClusterEndpoint { node, host, port } = &self.endpoints[endpoint];
            w.array(3);
            w.count(from as u64);
            w.count(to as u64);
            w.array(4);
            w.bulk(host.as_bytes());
            w.count(u64::from(*port));
            w.bulk(self.id(*node).as_bytes());
            w.map(0);
        }
    }

    fn reply_shards(&self, down: &[NodeId], w: &mut Writer<'_>) {
        let ranges = self.slot_ranges(down);
        w.array(self.endpoints.len());
        for (at, endpoint) in self.endpoints.iter().enumerate() {
            let own: Vec<&SlotRange> = ranges.iter().filter(|range| range.endpoint == at).collect();
            w.map(2);
            w.bulk(b"slots");
            w.array(2 * own.len());
            for range in own {
                w.count(range.from as u64);
                w.count(range.to as u64);
            }
            w.bulk(b"nodes");
            w.array(1);
            self.reply_shard_node(endpoint, down, w);
        }
    }

    fn reply_shard_node(&self, endpoint: &ClusterEndpoint, down: &[NodeId], w: &mut Writer<'_>) {
        let health = if down.contains(&endpoint.node) { "fail" } else { "online" };
        w.map(6);
        w.count_field("port", endpoint.port);
        w.field("id", self.id(endpoint.node));
        w.field("ip", &endpoint.host);
        w.field("endpoint", &endpoint.host);
        w.field("role", "master");
        w.field("health", health);
    }

    fn nodes(&self, down: &[NodeId]) -> String {
        let (ranges, mut text) = (self.slot_ranges(down), String::new());
        for (at, endpoint) in self.endpoints.iter().enumerate() {
            let is_down = down.contains(&endpoint.node);
            let myself = if endpoint.node == self.own { "myself," } else { "" };
            let (fail, link) = if is_down { (",fail", "disconnected") } else { ("", "connected") };
            // There is no cluster bus: its port, pings and epochs are 0.
            let ClusterEndpoint { node, host, port } = endpoint;
            let _ = write!(text, "{} {host}:{port}@0 {myself}master{fail} - 0 0 0 {link}", self.id(*node));
            for range in ranges.iter().filter(|range| range.endpoint == at) {
                let _ = write!(text, " {}-{}", range.from, range.to);
            }
            text.push('\n');
        }
        text
    }

    fn summary(&self, down: &[NodeId]) -> String {
        let mut serving: Vec<usize> = self.slot_ranges(down).iter().map(|range| range.endpoint).collect();
        serving.sort_unstable();
        serving.dedup();
        let fields = [
            ("cluster_slots_assigned", SLOTS),
            ("cluster_slots_ok", SLOTS),
            ("cluster_slots_pfail", 0),
            ("cluster_slots_fail", 0),
            ("cluster_known_nodes", self.endpoints.len()),
            ("cluster_size", serving.len()),
        ];
        let mut text = "cluster_state:ok\r\n".to_owned();
        for (name, value) in fields {
            let _ = write!(text, "{name}:{value}\r\n");
        }
        text
    }
}

/// 40 hexadecimal digits, as clients expect: cluster id, then node number.
pub(crate) fn node_id(cluster: ClusterId, node: NodeId) -> String {
    format!("{:016x}{:024x}", cluster.0, node.0)
}

/// The slot of a key: the hash of what is between its first braces if that is not empty, else of the whole key.
pub(crate) fn slot(key: &[u8]) -> u16 {
    let tag = key.iter().position(|byte| *byte == b'{').and_then(|open| {
        let rest = &key[open + 1..];
        let len = rest.iter().position(|byte| *byte == b'}')?;
        (len > 0).then_some(&rest[..len])
    });
    crc16(tag.unwrap_or(key)) % SLOTS as u16
}

/// CRC-16/XMODEM.
fn crc16(bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |crc, byte| (crc << 8) ^ CRC16[usize::from((crc >> 8) as u8 ^ byte)])
}

const CRC16: [u16; 256] = {
    const POLYNOMIAL: u16 = 0x1021;
    let mut table = [0; 256];
    let mut at = 0;
    while at < table.len() {
        let (mut crc, mut bit) = ((at as u16) << 8, 0);
        while bit < 8 {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ POLYNOMIAL };
            bit += 1;
        }
        table[at] = crc;
        at += 1;
    }
    table
};

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn endpoint(node: u32) -> ClusterEndpoint {
        ClusterEndpoint { node: NodeId(node), host: format!("10.0.0.{node}"), port: 7379 }
    }

    fn map(own: u32) -> ClusterMap {
        let others = (1..=4).rev().filter(|node| *node != own).map(endpoint).collect();
        ClusterMap::new(ClusterId(7), endpoint(own), others)
    }

    fn nodes_of_slots(map: &ClusterMap, down: &[NodeId]) -> Vec<u32> {
        let ranges = map.slot_ranges(down);
        let slots = ranges
            .iter()
            .flat_map(|range| vec![map.endpoints[range.endpoint].node.0; range.to + 1 - range.from]);
        slots.collect()
    }

    #[test]
    fn all_slots_are_divided_evenly_and_every_node_says_the_same() {
        let slots = nodes_of_slots(&map(1), &[]);
        assert_eq!(slots.len(), SLOTS);
        for node in 1..=4 {
            assert_eq!(slots.iter().filter(|endpoint| **endpoint == node).count(), SLOTS / 4);
            assert_eq!(nodes_of_slots(&map(node), &[NodeId(3)]), nodes_of_slots(&map(1), &[NodeId(3)]));
        }
    }

    #[test]
    fn the_slots_of_a_dead_node_go_to_the_next_and_all_others_stay() {
        let (before, after) = (nodes_of_slots(&map(1), &[]), nodes_of_slots(&map(1), &[NodeId(4)]));
        for (before, after) in before.iter().zip(&after) {
            assert_eq!(*after, if *before == 4 { 1 } else { *before });
        }
        let two = nodes_of_slots(&map(1), &[NodeId(2), NodeId(3)]);
        assert_eq!(two.iter().filter(|endpoint| **endpoint == 4).count(), 3 * SLOTS / 4);
        let all: Vec<NodeId> = (1..=4).map(NodeId).collect();
        assert_eq!(nodes_of_slots(&map(1), &all), before, "all are down: they stay");
    }

    #[test]
    fn a_key_s_slot_is_that_of_its_tag() {
        assert_eq!(crc16(b"123456789"), 0x31c3, "the check value of CRC-16/XMODEM");
        assert_eq!(slot(b"foo"), 12_182, "from the cluster specification");
        assert_eq!(slot(b"{user1000}.following"), slot(b"user1000"));
        assert_eq!(slot(b"foo{bar}{zap}"), slot(b"bar"));
        assert_eq!(slot(b"foo{{bar}}zap"), slot(b"{bar"));
        assert_ne!(slot(b"foo{}{bar}"), slot(b"bar"), "nothing in the first braces: the whole key");
    }

    proptest! {
        #[test]
        fn slots_are_those_that_another_implementation_computes(
            key in prop::collection::vec(prop_oneof![any::<u8>(), Just(b'{'), Just(b'}')], 0..40)
        ) {
            prop_assert_eq!(slot(&key), redis_protocol::redis_keyslot(&key));
        }
    }
}
