//! How far a topology is from its goal, for dry runs and progress reports.

use quorate_types::{KeyspaceId, NodeId, PartitionId};
use quorate_wire::{MemberMoves, Moves};

use crate::{Placement, Topology};

impl Topology {
    /// What must still move, if a copy of a keyspace has `bytes_per_copy` and each node pulls `bytes_per_second`.
    /// O(keyspaces × partitions).
    pub fn moves(&self, bytes_per_copy: impl Fn(KeyspaceId) -> Option<f64>, bytes_per_second: u64) -> Moves {
        let members =
            self.members().iter().map(|one| MemberMoves { name: one.name.clone(), ..MemberMoves::default() });
        let mut moves = Moves { members: members.collect(), bytes_per_second, ..Moves::default() };
        let mut bytes = Some(0.0);
        for keyspace in self.keyspaces() {
            let before = moves.copies();
            self.count(keyspace, &mut moves);
            let copies = moves.copies() - before;
            if copies > 0 {
                bytes =
                    bytes.zip(bytes_per_copy(keyspace.id())).map(|(sum, each)| sum + each * copies as f64);
            }
        }
        // Nodes pull at the same time: the one that gets most decides.
        let most = moves.members.iter().map(|member| member.incoming).max().unwrap_or(0);
        let share = most as f64 / moves.copies().max(1) as f64;
        moves.seconds = bytes.map(|bytes| (bytes * share / bytes_per_second.max(1) as f64).ceil() as u64);
        moves.bytes = bytes.map(|bytes| bytes as u64);
        moves
    }

    fn count(&self, keyspace: Placement<'_>, moves: &mut Moves) {
        let at = |node: &NodeId| self.members().partition_point(|member| member.node < *node);
        for node in PartitionId::all().flat_map(|partition| keyspace.replicas(partition)) {
            moves.members[at(node)].copies += 1;
        }
        for (partition, place) in keyspace.misplaced() {
            let (goal, replicas) = (keyspace.goal(partition), &place.replicas);
            for node in replicas.iter().chain(goal.iter().filter(|node| !replicas.contains(node))) {
                let member = &mut moves.members[at(node)];
                member.incoming += u64::from(!replicas.contains(node));
                member.outgoing += u64::from(!goal.contains(node));
                member.needed_by += u64::from(!self.is_lost(*node));
            }
            let lost = replicas.iter().filter(|node| self.is_lost(**node)).count();
            let written = keyspace.policy().write_level.required(replicas.len()).unwrap_or(replicas.len());
            moves.partitions += 1;
            moves.partitions_moving += u64::from(place.exchange.is_some());
            moves.partitions_at_risk += u64::from(lost >= written);
            moves.partitions_lost += u64::from(lost == replicas.len());
        }
    }
}
