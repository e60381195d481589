//! The steps by which this node brings the topology to its goal. No node directs the others: each begins and finishes
//! its own moves, and anybody cancels those of a node that is down. All follows from the topology, so a restart resumes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_membership::Topology;
use quorate_types::{Mono, NodeId, Timestamp, crash_point};
use quorate_wire::{ConversionReport, Place, PlaceId, Step};

use super::{AgreementDriver, Cluster};
use crate::context::Context;
use crate::cross_shard::Progress;
use crate::replica::LocalReplica;

/// Pulled places wait this long for the others that began with them: each step costs all members three syncs.
const BATCH_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct OwnMoves {
    /// The last report of each shard.
    shards: BTreeMap<usize, Progress>,
    /// The places that this node must pull, and since when they are these.
    batch: Vec<PlaceId>,
    batch_began: Mono,
}

impl OwnMoves {
    /// Whether no shard has an outdated copy in `epoch`.
    pub(super) fn have_all_caught_up(&self, epoch: u64, shards: usize) -> bool {
        let is_current = |progress: &&Progress| progress.epoch == epoch && progress.outdated.is_empty();
        self.shards.values().filter(is_current).count() == shards
    }

    /// The report of this node on the conversion in `epoch`, once each shard has one.
    pub(super) fn conversion_report(&self, epoch: u64, shards: usize) -> Option<ConversionReport> {
        let of_shard = |shard| {
            let progress = self.shards.get(&shard)?;
            let report = progress.conversion.filter(|report| report.epoch == epoch)?;
            // A surplus copy may have a write that no replica has.
            Some(ConversionReport { is_incomplete: report.is_incomplete || progress.has_surplus, ..report })
        };
        (0..shards).map(of_shard).reduce(|all, next| Some(all?.merged(next?)))?
    }

    /// No shard holds an older write as a stand-in.
    pub(super) fn handed_over(&self, shards: usize) -> Timestamp {
        let handed_over = self.shards.values().map(|progress| progress.handed_over).min();
        handed_over.filter(|_| self.shards.len() == shards).unwrap_or_default()
    }
}

impl Cluster {
    pub(crate) fn on_progress(&mut self, progress: Progress) {
        if let Some(agreement) = &mut self.agreement {
            agreement.moves.shards.insert(progress.shard, progress);
            agreement.has_changed = true;
        }
    }
}

impl AgreementDriver {
    /// The next step of a move that this node should propose.
    pub(super) fn moving_step(&mut self, cx: &Context, replica: &LocalReplica, now: Mono) -> Option<Step> {
        let (topology, node, moves) = (self.machine.topology(), cx.config.node, &mut self.moves);
        let current = moves.shards.values().filter(|progress| progress.epoch == topology.epoch());
        if current.count() < cx.config.shards || replica.draining().is_some() {
            return None;
        }
        if topology.may_leave(node) && !moves.shards.values().any(|progress| progress.has_surplus) {
            return Some(Step::Leave(node));
        }
        let is_writable = moves.shards.values().all(|progress| progress.is_writable);
        let is_stuck = |puller: &&NodeId| match **puller {
            own if own == node => !is_writable,
            other => {
                !cx.peers.is_alive(other)
                    && self.gossip.table.silence(now, other) >= cx.config.membership.cancel_after
            }
        };
        if let Some(stuck) = topology.misplaced().flat_map(|(_, place)| pulling(place)).find(is_stuck) {
            return Some(Step::Cancel(*stuck));
        }
        if is_writable { own_moves(cx, now, topology, moves) } else { None }
    }
}

fn own_moves(cx: &Context, now: Mono, topology: &Topology, moves: &mut OwnMoves) -> Option<Step> {
    let node = cx.config.node;
    let own = || topology.misplaced().filter(|(_, place)| pulling(place).contains(&node));
    if !own().map(|(id, _)| id).eq(moves.batch.iter().copied()) {
        (moves.batch, moves.batch_began) = (own().map(|(id, _)| id).collect(), now);
    }
    let can_pull =
        |place: &Place| place.replicas.iter().all(|one| cx.peers.is_alive(*one) || topology.is_lost(*one));
    let pulled: BTreeSet<PlaceId> =
        moves.shards.values().flat_map(|progress| &progress.pulled).copied().collect();
    let open = own().filter(|(id, place)| !pulled.contains(id) && can_pull(place)).count();
    if open > 0 && now < moves.batch_began + BATCH_WAIT {
        return None;
    }
    // If all replicas are lost, an outdated copy is the best there is.
    let is_clean = |id: &PlaceId, place: &Place| {
        !moves.shards.values().any(|progress| progress.outdated.contains(id.partition))
            || place.replicas.iter().all(|one| topology.is_lost(*one))
    };
    let may_begin = |(id, place): &(PlaceId, &Place)| {
        topology.next_exchange(*id, place, node).is_some() && can_pull(place) && is_clean(id, place)
    };
    // `is_reachable` is quadratic in the members, which an idle node should not pay for.
    let can_begin = topology.misplaced().next().is_some() && is_reachable(cx, topology);
    let room = if can_begin { cx.config.membership.moves_max.saturating_sub(open) } else { 0 };
    let begun: Vec<PlaceId> = topology.misplaced().filter(may_begin).map(|(id, _)| id).take(room).collect();
    if !pulled.is_empty() {
        crash_point!("move.finishing");
    }
    (pulled.len() + begun.len() > 0).then(|| Step::Move { node, pulled: pulled.into_iter().collect(), begun })
}

/// Whether all members that this node reaches can reach it: a wrong address must not get any copy, nor a vote (etcd#6114).
pub(super) fn is_reachable(cx: &Context, topology: &Topology) -> bool {
    let mut others = topology.voters().iter().filter(|node| **node != cx.config.node);
    others.all(|node| !cx.peers.is_alive(*node) || cx.peers.links().is_dialled_by(*node))
}

fn pulling(place: &Place) -> &[NodeId] {
    place.exchange.as_ref().map_or(&[], |exchange| &exchange.pulling)
}
