//! How far a topology is from its goal, for dry runs and progress reports.

use std::collections::BTreeMap;

use quorate_types::{DatacenterId, KeyspaceId, Level, NodeId, PartitionId};
use quorate_wire::{MemberMoves, Moves};

use crate::{Placement, Topology};

impl Topology {
    /// What must still move, if a copy of a keyspace has `bytes_per_copy` and each node pulls `bytes_per_second`.
    /// O(keyspaces + layouts × partitions).
    pub fn moves(&self, bytes_per_copy: impl Fn(KeyspaceId) -> Option<f64>, bytes_per_second: u64) -> Moves {
        let members =
            self.members().iter().map(|one| MemberMoves { name: one.name.clone(), ..MemberMoves::default() });
        let mut moves = Moves { members: members.collect(), bytes_per_second, ..Moves::default() };
        let mut bytes = Some(0.0);
        for keyspaces in self.keyspaces_by_layout() {
            let before = moves.copies();
            self.count(&keyspaces, &mut moves);
            let copies = (moves.copies() - before) / keyspaces.len() as u64;
            if copies > 0 {
                let each: Option<f64> = keyspaces.iter().map(|keyspace| bytes_per_copy(keyspace.id())).sum();
                bytes = bytes.zip(each).map(|(sum, each)| sum + each * copies as f64);
            }
        }
        // Nodes pull at the same time: the one that gets most decides.
        let most = moves.members.iter().map(|member| member.incoming).max().unwrap_or(0);
        let share = most as f64 / moves.copies().max(1) as f64;
        moves.seconds = bytes.map(|bytes| (bytes * share / bytes_per_second.max(1) as f64).ceil() as u64);
        moves.bytes = bytes.map(|bytes| bytes as u64);
        moves
    }

    /// The bytes that each member gains until the goal is reached, if a copy of a keyspace has `bytes_per_copy`. They are
    /// negative if it drops more than it gets.
    pub fn growth(&self, bytes_per_copy: impl Fn(KeyspaceId) -> f64) -> BTreeMap<NodeId, i64> {
        let mut growth = BTreeMap::new();
        for keyspaces in self.keyspaces_by_layout() {
            let mut copies: BTreeMap<NodeId, i32> = BTreeMap::new();
            for (partition, place) in keyspaces[0].misplaced() {
                keyspaces[0].goal(partition).iter().for_each(|node| *copies.entry(*node).or_default() += 1);
                place.replicas.iter().for_each(|node| *copies.entry(*node).or_default() -= 1);
            }
            for (node, copies) in copies {
                let bytes = keyspaces.iter().map(|one| (bytes_per_copy(one.id()) * f64::from(copies)) as i64);
                *growth.entry(node).or_default() += bytes.sum::<i64>();
            }
        }
        growth
    }

    /// Adds the keyspaces of one layout to `moves`.
    fn count(&self, keyspaces: &[Placement<'_>], moves: &mut Moves) {
        let (layout, count) = (keyspaces[0], keyspaces.len() as u64);
        let each_if = |applies: bool| if applies { count } else { 0 };
        let at = |node: &NodeId| self.members().partition_point(|member| member.node < *node);
        for node in PartitionId::all().flat_map(|partition| layout.replicas(partition)) {
            moves.members[at(node)].copies += count;
        }
        let mut write_levels: Vec<(Level, u64)> = Vec::new();
        for level in keyspaces.iter().map(|keyspace| keyspace.spec().write_level()) {
            match write_levels.iter_mut().find(|(known, _)| *known == level) {
                Some((_, keyspaces)) => *keyspaces += 1,
                None => write_levels.push((level, 1)),
            }
        }
        for (partition, place) in layout.misplaced() {
            let (goal, replicas) = (layout.goal(partition), &place.replicas);
            for node in replicas.iter().chain(goal.iter().filter(|node| !replicas.contains(node))) {
                let member = &mut moves.members[at(node)];
                member.incoming += each_if(!replicas.contains(node));
                member.outgoing += each_if(!goal.contains(node));
                member.needed_by += each_if(!self.is_lost(*node));
            }
            let lost = replicas.iter().filter(|node| self.is_lost(**node)).count();
            let is_met_by_lost =
                |level| self.is_met_by(level, place.home, replicas, |node| self.is_lost(node));
            let at_risk = write_levels.iter().filter(|(level, _)| lost > 0 && is_met_by_lost(*level));
            moves.partitions_at_risk += at_risk.map(|(_, keyspaces)| keyspaces).sum::<u64>();
            moves.partitions += count;
            moves.partitions_moving += each_if(place.exchange.is_some());
            moves.partitions_lost += each_if(lost == replicas.len());
        }
    }

    /// Whether those of `replicas` that `counts` selects can acknowledge a write at `level` without the others.
    pub(crate) fn is_met_by(
        &self,
        level: Level,
        home: Option<DatacenterId>,
        replicas: &[NodeId],
        counts: impl Fn(NodeId) -> bool,
    ) -> bool {
        let is_met_in = |datacenter| {
            let all = self.within(datacenter, replicas).count();
            let selected = self.within(datacenter, replicas).filter(|node| counts(*node)).count();
            selected >= level.required(all).unwrap_or(all)
        };
        let mut datacenters = replicas.iter().map(|node| self.datacenter_of(*node));
        match level {
            Level::All => is_met_in(None),
            Level::EachQuorum => datacenters.all(is_met_in),
            _ if level.is_local() => datacenters.any(is_met_in),
            _ => is_met_in(home),
        }
    }
}
