//! Orders the live replicas of a journal, so that all nodes send their batches to the same runner, and to a good one.
//!
//! First come the replicas with room, among them those with the fewest cut links, then those that are not slow, then those of the
//! data centre with most copies, then the node that has the Sentinel clients, and then the order of the topology decides.
//!
//! If the link between n1 and n2 is cut, each of them lacks the other in its
//! own list. But n3 reports that it reaches both, so both know that the link is at fault, and rank n3 above themselves.
//!
//! Ranks affect only speed: if two nodes run the keyspace, the commit of one fails.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::Topology;
use quorate_types::{BucketId, Mono, NodeId, mutant};

use crate::context::Context;
use crate::peers::protocol::Feature;
use crate::replica::LocalReplica;

const REVIEW_EVERY: Duration = Duration::from_millis(100);
/// The nodes don't notice at the same moment that a peer has died or returned, and meanwhile its links seem to be cut.
const CUT_COUNTS_AFTER: Duration = Duration::from_secs(2);
/// Each change of the runner loses its cache, so a disk or a link that fails again and again must not cause one each time.
const IMPROVEMENT_COUNTS_AFTER: Duration = Duration::from_secs(5);

/// What makes a replica a worse runner. The lowest value is the best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Defects {
    is_full: bool,
    cut_links: usize,
    is_slow: bool,
}

/// The defects of one replica: those by which it is ranked, and those that it has had since a time.
#[derive(Clone, Copy, Debug, Default)]
struct Candidate {
    counted: Defects,
    observed: Defects,
    since: Mono,
}

impl Candidate {
    fn observe(&mut self, now: Mono, defects: Defects) {
        if self.observed != defects {
            (self.observed, self.since) = (defects, now);
        }
        self.counted.is_full |= defects.is_full;
        // All nodes get the verdict at the same moment, and it has waited long enough.
        self.counted.is_slow = defects.is_slow;
        let wait = if defects < self.counted { IMPROVEMENT_COUNTS_AFTER } else { CUT_COUNTS_AFTER };
        if now.since(self.since) >= wait {
            self.counted = defects;
        }
    }
}

/// The order of the runners of one keyspace.
#[derive(Default)]
pub(super) struct Ranking {
    candidates: BTreeMap<NodeId, Candidate>,
    review_at: Mono,
    first: Option<NodeId>,
    /// The node that has the Sentinel clients, if all members prefer it.
    with_clients: Option<NodeId>,
}

impl Ranking {
    /// The live replicas of the journal in `bucket`, the best runner first.
    pub(super) fn runners(&mut self, cx: &Context, replica: &LocalReplica, bucket: BucketId) -> Vec<NodeId> {
        if self.review_at <= cx.now.mono {
            self.review(cx, replica, bucket);
        }
        let topology = cx.topology.current();
        let mut runners = topology.replicas(bucket).to_vec();
        runners.retain(|node| cx.peers.is_alive(*node) && !topology.is_lost(*node));
        self.sort(&mut runners, |node| copies_beside(topology, bucket, node));
        self.first = runners.first().copied();
        runners
    }

    /// The first of the last [`Ranking::runners`].
    pub(super) fn first(&self) -> Option<NodeId> {
        self.first
    }

    /// The sort is stable, so equal replicas keep their order.
    fn sort(&self, runners: &mut [NodeId], copies_beside: impl Fn(NodeId) -> usize) {
        runners.sort_by_key(|node| {
            (
                self.candidates.get(node).map(|it| it.counted).unwrap_or_default(),
                Reverse(copies_beside(*node)),
                Some(*node) != self.with_clients,
            )
        });
    }

    fn review(&mut self, cx: &Context, replica: &LocalReplica, bucket: BucketId) {
        let (topology, peers) = (cx.topology.current(), &*cx.peers);
        self.review_at = cx.now.mono + REVIEW_EVERY;
        // Each data centre names a node of its own.
        let is_agreed = topology.datacenters().len() <= 1
            && peers.links().member_without(Feature::RunsAtClients, topology).is_none();
        self.with_clients = peers.with_clients().filter(|_| is_agreed);
        let members: Vec<NodeId> = topology.members().iter().map(|member| member.node).collect();
        let reaches = |from, to| {
            if from == cx.config.node { Some(peers.is_alive(to)) } else { peers.reaches(from, to) }
        };
        let replicas = topology.replicas(bucket);
        self.candidates.retain(|node, _| replicas.contains(node));
        for &node in replicas {
            let is_full = replica.room_of(cx, node, bucket.partition).is_full();
            let mut is_slow = peers.delays().is_slow(node);
            mutant!(slow::SlowRunnerStays => is_slow = false);
            let defects = Defects { is_full, cut_links: cut_links(node, &members, reaches), is_slow };
            self.candidates.entry(node).or_default().observe(cx.now.mono, defects);
        }
    }
}

/// The live members that `node` does not reach, or that don't reach it. A member is live if any other reaches it.
///
/// Both directions count, because an observer lacks the reports of the nodes that it can't reach itself. It has that of each
/// node that it could choose, so all observers get the same number.
fn cut_links(node: NodeId, members: &[NodeId], reaches: impl Fn(NodeId, NodeId) -> Option<bool>) -> usize {
    mutant!(backlog::RankedByOwnLinks => return 0);
    let is_live =
        |member| members.iter().any(|&other| other != member && reaches(other, member) == Some(true));
    let is_cut = |other| reaches(node, other) == Some(false) || reaches(other, node) == Some(false);
    members.iter().filter(|&&other| is_cut(other) && is_live(other) && is_live(node)).count()
}

/// The voters of `bucket` in the data centre of `node`. If the keyspace has a home, only the replicas there vote.
fn copies_beside(topology: &Topology, bucket: BucketId, node: NodeId) -> usize {
    let Some(keyspace) = topology.keyspace(bucket.keyspace).filter(|_| topology.has_datacenters()) else {
        return 0;
    };
    let [home, _] = keyspace.homes(bucket.partition);
    let voters = topology.within(home, keyspace.replicas(bucket.partition));
    voters.filter(|voter| topology.datacenter_of(*voter) == topology.datacenter_of(node)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: [NodeId; 4] = [NodeId(0), NodeId(1), NodeId(2), NodeId(3)];
    const SOUND: Defects = Defects { is_full: false, cut_links: 0, is_slow: false };
    const CUT: Defects = Defects { cut_links: 1, ..SOUND };
    const FULL: Defects = Defects { is_full: true, ..SOUND };
    const SLOW: Defects = Defects { is_slow: true, ..SOUND };

    /// The cut links of each node as `observer` counts them, if the first node of each pair in `failed` can't reach the second.
    fn counted_by(observer: u32, failed: &[(u32, u32)]) -> [usize; 4] {
        let reaches = |from: NodeId, to: NodeId| {
            (!failed.contains(&(observer, from.0))).then(|| !failed.contains(&(from.0, to.0)))
        };
        NODES.map(|node| cut_links(node, &NODES, reaches))
    }

    #[test]
    fn all_nodes_count_a_cut_link_against_both_of_its_ends() {
        for failed in [&[(0, 1), (1, 0)][..], &[(0, 1)]] {
            for observer in 0..4 {
                assert_eq!(counted_by(observer, failed), [1, 1, 0, 0], "{observer} with {failed:?}");
            }
        }
    }

    #[test]
    fn the_links_of_a_dead_node_count_against_nobody() {
        assert_eq!(counted_by(0, &[(0, 3), (1, 3), (2, 3)]), [0; 4]);
    }

    /// The defects that count after each observation, which has its time in milliseconds.
    fn counted<const N: usize>(observations: [(u64, Defects); N]) -> [Defects; N] {
        let mut candidate = Candidate::default();
        observations.map(|(ms, defects)| {
            candidate.observe(Mono(0) + Duration::from_millis(ms), defects);
            candidate.counted
        })
    }

    #[test]
    fn a_cut_counts_once_it_has_lasted_for_two_seconds() {
        let observations = [(0, CUT), (1_900, SOUND), (2_000, CUT), (3_999, CUT), (4_000, CUT)];
        assert_eq!(counted(observations), [SOUND, SOUND, SOUND, SOUND, CUT]);
    }

    #[test]
    fn a_full_node_counts_at_once_and_its_room_once_it_has_lasted_for_five_seconds() {
        let observations =
            [(0, FULL), (100, SOUND), (5_000, FULL), (6_000, SOUND), (10_999, SOUND), (11_000, SOUND)];
        assert_eq!(counted(observations), [FULL, FULL, FULL, FULL, FULL, SOUND]);
    }

    #[test]
    fn the_node_with_the_clients_is_first_only_among_equals() {
        for (counted, first) in [(SOUND, 2), (SLOW, 0)] {
            let candidates = [(NodeId(2), Candidate { counted, ..Candidate::default() })].into();
            let mut runners = NODES;
            Ranking { candidates, with_clients: Some(NodeId(2)), ..Ranking::default() }
                .sort(&mut runners, |_| 0);
            assert_eq!(runners[0], NodeId(first));
        }
    }

    #[test]
    fn the_order_is_by_room_then_links_then_speed_then_the_data_centre_and_then_the_topology() {
        let ranked = |defects: [Defects; 4], copies: [usize; 4]| {
            let candidates = defects.map(|counted| Candidate { counted, ..Candidate::default() });
            let ranking =
                Ranking { candidates: NODES.into_iter().zip(candidates).collect(), ..Ranking::default() };
            let mut runners = NODES;
            ranking.sort(&mut runners, |node| copies[node.0 as usize]);
            runners.map(|node| node.0)
        };
        assert_eq!(ranked([SOUND; 4], [0; 4]), [0, 1, 2, 3]);
        assert_eq!(ranked([SOUND; 4], [1, 3, 3, 3]), [1, 2, 3, 0]);
        assert_eq!(ranked([FULL, CUT, SOUND, SOUND], [3, 3, 1, 3]), [3, 2, 1, 0]);
        assert_eq!(ranked([CUT, SLOW, SOUND, SOUND], [3, 3, 1, 3]), [3, 2, 1, 0]);
    }
}
