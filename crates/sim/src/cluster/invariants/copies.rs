//! T3 and P1: when a copy is complete, and when it may be purged or dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_node::{Placement, Topology};
use quorate_store::log::PartitionMark;
use quorate_types::{BucketId, Mono, NodeId, PartitionId, Timestamp};
use quorate_wire::{Outline, OutlineRequest, Outlined, PeerMessage, Purpose};

use super::{Context, ReadId};
use crate::cluster::links::Route;
use crate::cluster::members::{absent_replica, aside_in};
use crate::cluster::node_id;
use crate::cluster::tasks::ShardId;

/// A bucket on a node.
type CopyId = (NodeId, BucketId);

#[derive(Default)]
pub(super) struct Copies {
    /// Unanswered first requests of pulls.
    pulls: BTreeMap<ReadId, BucketId>,
    /// The epoch in which a replica last answered the pull of a copy.
    pulled: BTreeMap<(CopyId, NodeId), u64>,
    /// When the last pull of a sealed copy began.
    pull_began: BTreeMap<CopyId, Mono>,
    /// Pulls that began before this time have ended with a purge.
    cancelled_before: BTreeMap<CopyId, Mono>,
    /// The copies whose last pull is a repair that began while no member was set aside.
    repairing: BTreeSet<CopyId>,
    /// The seals of each copy, and when they were logged.
    seals: BTreeMap<CopyId, Vec<(Timestamp, Mono)>>,
    /// The highest mark up to which any node has purged each bucket.
    purged: BTreeMap<BucketId, Timestamp>,
    /// The buckets of which a node has sent hints.
    handed_over: BTreeSet<CopyId>,
}

impl Copies {
    pub fn note_seal(&mut self, now: Mono, k: usize, mark: PartitionMark) {
        let PartitionMark { keyspace, partition, through } = mark;
        let copy = (node_id(k), BucketId { keyspace, partition });
        self.seals.entry(copy).or_default().push((through, now));
    }

    /// Whether every other replica that is not lost has answered a pull of `copy` in epoch `since` or later.
    fn has_pulled(&self, copy: CopyId, topology: &Topology, since: u64) -> bool {
        let mut others =
            topology.replicas(copy.1).iter().filter(|one| **one != copy.0 && !topology.is_lost(**one));
        others.all(|other| self.pulled.get(&(copy, *other)) >= Some(&since))
    }

    /// Follows pulls and handovers through the messages that a shard sends in a tick which began in `epoch_before`.
    pub fn check_pull(
        &mut self,
        cx: &mut Context<'_>,
        route: Route,
        epoch_before: u64,
        message: &PeerMessage,
    ) {
        let Route { link, shard: from, peer: to } = route;
        let (epoch, sender) = (cx.replicas.topology_of(from).epoch(), cx.replicas[from.0].machine.id());
        match message {
            PeerMessage::Outline(request) => {
                let copy = (sender, request.bucket);
                self.check_repair(cx, from, epoch_before, request);
                if matches!(request.outline, Outline::Ranges(_)) {
                    self.pulls.insert((link, request.id), request.bucket);
                    self.pull_began.extend(self.seals.contains_key(&copy).then_some((copy, cx.now)));
                } else if self.pull_began.get(&copy) < self.cancelled_before.get(&copy) {
                    cx.violated(format!(
                        "n{} continues a pull of partition {} after its purge",
                        from.0, copy.1.partition
                    ));
                }
            }
            // A request that was refused may be answered too, if the network duplicates it.
            PeerMessage::Outlined {
                id,
                result: Outlined::Ranges { .. } | Outlined::RangesWithVotes { .. },
            } => {
                let (answered, puller) = (self.pulls.remove(&(link, *id)), cx.replicas[to].machine.id());
                self.pulled.extend(answered.map(|bucket| (((puller, bucket), sender), epoch)));
            }
            // It answers a pull for each keyspace that it leaves out.
            PeerMessage::Inventory(inventory) if self.pulls.remove(&(link, inventory.id)).is_some() => {
                let (puller, (partition, listed)) = (cx.replicas[to].machine.id(), &inventory.partitions[0]);
                let all = cx.replicas.topology_of(from).keyspaces().map(Placement::id);
                for keyspace in all.filter(|id| !listed.contains(id)) {
                    let bucket = BucketId { keyspace, partition: *partition };
                    self.pulled.insert(((puller, bucket), sender), epoch);
                }
            }
            PeerMessage::Writes(batch) => {
                for hint in batch.writes.iter().filter(|write| write.purpose == Purpose::Hint) {
                    let bucket = cx.bucket_of(hint.keyspace, &hint.key);
                    self.handed_over.insert((sender, bucket));
                }
            }
            _ => {}
        }
    }

    /// A repair ends when a member is set aside, because the proofs that follow would not cover what it still brings.
    fn check_repair(&mut self, cx: &mut Context<'_>, by: ShardId, epoch: u64, request: &OutlineRequest) {
        let (copy, partition) = ((node_id(by.0), request.bucket), request.bucket.partition);
        let is_away = |topology: &Topology| absent_replica(topology, request.bucket).is_some();
        if !matches!(request.outline, Outline::Ranges(_)) {
            if self.repairing.remove(&copy) && cx.topologies.get(&epoch).is_some_and(|it| is_away(it)) {
                cx.violated(format!(
                    "n{} continues a repair of partition {partition} after a member was set aside",
                    by.0
                ));
            }
        } else if is_away(cx.replicas.topology_of(by)) || request.as_of.written == Timestamp(u64::MAX) {
            self.repairing.remove(&copy);
        } else {
            self.repairing.insert(copy);
        }
    }

    /// Checks the exchanges that end with a new topology.
    pub fn check_moves(&mut self, cx: &mut Context<'_>, new: &Topology) {
        let Some(old) = cx.topologies.get(&(new.epoch() - 1)).cloned() else { return };
        for keyspace in old.keyspaces() {
            for (partition, exchange) in keyspace.exchanges() {
                let (bucket, since) =
                    (BucketId { keyspace: keyspace.id(), partition }, keyspace.changed(partition));
                let replicas = new.replicas(bucket);
                let home = new.keyspace(bucket.keyspace).and_then(|keyspace| keyspace.homes(partition)[0]);
                // While only the home changes, both sets have the same replicas.
                let is_only_home_left = home != exchange.home && replicas == old.replicas(bucket);
                let has_ended = !is_only_home_left
                    && replicas.len() == exchange.next.len()
                    && exchange.next.iter().all(|one| replicas.contains(one));
                if has_ended
                    && !exchange.pulling.iter().all(|node| self.has_pulled((*node, bucket), &old, since))
                {
                    cx.violated(format!(
                        "partition {partition} has moved without a pull from one of its replicas"
                    ));
                }
            }
        }
    }

    /// Checks the return of a member that ends with a new topology.
    pub fn check_return(&self, cx: &mut Context<'_>, new: &Topology) {
        for keyspace in new.keyspaces().map(Placement::id).filter(|id| aside_in(new, *id).is_none()) {
            let earlier = cx.topologies.range(..new.epoch()).rev().map(|(_, topology)| topology);
            let mut asides =
                earlier.map_while(|topology| Some((topology, aside_in(topology, keyspace)?))).peekable();
            let Some(member) = asides.peek().map(|(_, aside)| aside.node()) else { continue };
            let returning: Vec<_> =
                asides.filter(|(_, aside)| !aside.is_away()).map(|(then, _)| then).collect();
            let since = returning.last().map_or(u64::MAX, |first| first.epoch());
            let is_outdated = |&bucket: &BucketId| {
                // The replicas may have changed since it pulled.
                let is_pulled = |then: &&Arc<Topology>| {
                    !then.replicas(bucket).contains(&member) || self.has_pulled((member, bucket), then, since)
                };
                new.replicas(bucket).contains(&member)
                    && !new.is_lost(member)
                    && !returning.iter().any(is_pulled)
            };
            if let Some(bucket) =
                PartitionId::all().map(|partition| BucketId { keyspace, partition }).find(is_outdated)
            {
                let (k, partition) = (cx.replicas.number_of(member), bucket.partition);
                return cx.violated(format!(
                    "n{k} has returned without a pull of partition {partition} from each replica"
                ));
            }
        }
    }

    pub fn check_caught_up(
        &mut self,
        cx: &mut Context<'_>,
        k: usize,
        now: &Topology,
        partition: PartitionId,
    ) {
        let (own, disk) = (node_id(k), now.member(node_id(k)).map(|own| own.disk));
        for keyspace in now.keyspaces().map(Placement::id) {
            let bucket = BucketId { keyspace, partition };
            // The replicas may have changed since it pulled.
            let with_this_disk =
                cx.topologies.values().filter(|one| one.member(own).map(|own| own.disk) == disk);
            let admitted = with_this_disk.clone().next().map_or(0, |first| first.epoch());
            let is_complete = |then: &Topology| {
                !then.replicas(bucket).contains(&own) || self.has_pulled((own, bucket), then, admitted)
            };
            if !with_this_disk.rev().any(|then| is_complete(then)) {
                return cx.violated(format!(
                    "n{k} has caught up on partition {partition} without one of its replicas"
                ));
            }
        }
    }

    pub fn check_drop(&mut self, cx: &mut Context<'_>, by: ShardId, bucket: BucketId) {
        self.check_handover(cx, by, bucket);
        let own = cx.replicas.topology_of(by);
        let kind = |topology: &Topology| {
            topology.keyspace(bucket.keyspace).map(|it| (it.spec().is_serial(), it.entry.cleared))
        };
        // The node is about to learn that its copy is from before the keyspace was serial.
        let mut later = cx.topologies.range(own.epoch() + 1..).map(|(_, topology)| kind(topology));
        let is_former = later.any(|later| later != kind(own));
        if own.is_held_by(bucket, node_id(by.0)) && !is_former {
            cx.violated(format!("n{} drops partition {}, of which it is a replica", by.0, bucket.partition));
        }
    }

    /// A stand-in drops its copies only after it has sent them.
    fn check_handover(&mut self, cx: &mut Context<'_>, by: ShardId, stored: BucketId) {
        let (own, bucket) = (node_id(by.0), BucketId { keyspace: stored.keyspace.for_stand_ins(), ..stored });
        let has_others = |topology: &Arc<Topology>| topology.replicas(bucket).iter().any(|node| *node != own);
        if cx.replicas[by.0].shards()[by.1].store().records_in(stored) > 0
            && cx.topologies.values().all(has_others)
            && !self.handed_over.contains(&(own, bucket))
        {
            cx.violated(format!("the stand-in n{} drops partition {} unsent", by.0, bucket.partition));
        }
    }

    /// A new replica takes over the purges of the old ones, so the replicas of any epoch may have proven it. A proof without a
    /// member counts only until node `k` learns of its return. Returns whether no node has purged up to that mark before.
    pub fn check_purge(
        &mut self,
        cx: &mut Context<'_>,
        (k, epoch): (usize, u64),
        mark: PartitionMark,
    ) -> bool {
        let PartitionMark { keyspace, partition, through } = mark;
        let (now, delay, bucket) = (cx.now, cx.purge_delay, BucketId { keyspace, partition });
        let due_at = |node: &NodeId| {
            let mut seals = self.seals.get(&(*node, bucket))?.iter();
            seals.find(|(sealed, _)| *sealed >= through).map(|(_, at)| *at + delay).filter(|due| *due <= now)
        };
        let is_proven_by =
            |replicas: &[NodeId]| replicas.len() == 1 || replicas.iter().all(|one| due_at(one).is_some());
        self.cancelled_before.extend(due_at(&node_id(k)).map(|due| ((node_id(k), bucket), due)));
        if self.purged.get(&bucket) >= Some(&through) {
            return false;
        }
        self.purged.insert(bucket, through);
        // The partition may have moved since the proof, while the member stayed set aside.
        let aside = cx.topologies.get(&epoch).and_then(|topology| aside_in(topology, keyspace));
        let earlier = cx.topologies.range(..=epoch).rev().map(|(_, topology)| topology);
        let is_proven_by_majority =
            earlier.take_while(|it| aside_in(it, keyspace) == aside).any(|topology| {
                let (replicas, absent) = (topology.replicas(bucket), absent_replica(topology, bucket));
                replicas.len() > 2 && replicas.iter().all(|one| Some(*one) == absent || due_at(one).is_some())
            });
        let mut keyspaces = cx.topologies.values().rev().filter_map(|topology| topology.keyspace(keyspace));
        if !is_proven_by_majority && !keyspaces.any(|keyspace| is_proven_by(keyspace.replicas(partition))) {
            cx.violated(format!(
                "n{k} purges partition {partition} before all replicas were sealed for purge_delay"
            ));
        }
        true
    }
}
