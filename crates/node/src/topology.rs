//! The active topology of this shard, and which of its partitions are incomplete.
//!
//! Invariants:
//! - a partition that is *behind* (its disk replaced a lost one) accepts writes, but is read only together with all
//!   other replicas: acknowledged writes may exist on the others alone. Local levels need only the pulls from its data centre;
//! - a bucket is *outdated* from the moment in which this node learns that it is set aside until it has caught up. It accepts
//!   writes too, but no client reads it, because it may have keys whose deletions the others have purged. In a serial
//!   keyspace, it answers as soon as it equals one complete replica up to the seal;
//! - after a start, once a peer is linked, reads wait until shard 0 has verified that this disk is the one that the
//!   cluster has recorded ([`crate::cluster`]);
//! - each request carries the tag of the topology that it was planned by, which [`Topology::admits`] checks.

pub(crate) mod inventories;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_membership::{PartitionSet, Placement, ReplicaSets, Topology};
use quorate_ring::Ring;
use quorate_serial::is_journal_key;
use quorate_store::LostValue;
use quorate_types::{
    BucketId, KeyspaceId, NodeId, PARTITIONS, PartitionId, Refusal, Timestamp, Token, mutant,
};
use quorate_wire::{Conversion, IfBehind, RequestBody, Target};

use self::inventories::Inventories;
use crate::checks::{check_key, wrong_shard};
use crate::config::ShardConfig;
use crate::cross_shard::ActiveTopology;

/// The topology of a shard, and what is derived from it.
#[derive(Debug)]
pub(crate) struct ShardTopology {
    active: ActiveTopology,
    /// Whether every partition may be read: the usual case, and then a read checks nothing else.
    are_all_readable: bool,
    /// Whether any keyspace has siblings.
    has_siblings: bool,
    /// Whether any keyspace is serial.
    has_serial: bool,
    /// The keyspace that is becoming serial, with its state.
    conversion: Option<(KeyspaceId, Conversion)>,
    inventories: Inventories,
    /// No member holds an older write as a stand-in.
    handed_over: Timestamp,
    /// The partitions that this shard has pulled since the node's return. A restart forgets them, and they are compared again.
    caught_up: PartitionSet,
    /// The outdated buckets that answer already.
    equal_up_to_seal: BTreeSet<BucketId>,
    /// The keyspaces whose former copies are being dropped, each with the epoch from which it takes writes again.
    closed: BTreeMap<KeyspaceId, u64>,
    node: NodeId,
    shard: usize,
    shards: usize,
}

impl ShardTopology {
    pub(crate) fn new(config: &ShardConfig, active: ActiveTopology) -> ShardTopology {
        let ShardConfig { node, shard, shards, .. } = *config;
        let mut topology = ShardTopology {
            inventories: Inventories::new(&active.topology),
            active: active.clone(),
            are_all_readable: false,
            has_siblings: false,
            has_serial: false,
            conversion: None,
            handed_over: Timestamp(0),
            caught_up: PartitionSet::EMPTY,
            equal_up_to_seal: BTreeSet::new(),
            closed: BTreeMap::new(),
            node,
            shard,
            shards,
        };
        topology.replace(active);
        topology
    }

    /// Makes `active` the active topology, and returns the old one.
    pub(crate) fn replace(&mut self, active: ActiveTopology) -> ActiveTopology {
        let is_set_aside = active.topology.aside().is_some_and(|aside| aside.node() == self.node);
        self.are_all_readable = active.is_disk_verified && active.behind.is_empty() && !is_set_aside;
        if !active.topology.has_same_aside_as(self.current()) {
            self.caught_up = PartitionSet::EMPTY;
        }
        if !active.topology.has_same_aside_as(self.current()) || !active.behind.is_empty() {
            self.equal_up_to_seal.clear();
        }
        self.closed.retain(|_, until| *until > active.topology.epoch());
        self.has_siblings = active.topology.keyspaces().any(|keyspace| keyspace.policy().has_siblings());
        self.has_serial = active.topology.keyspaces().any(|keyspace| keyspace.spec().is_serial());
        self.conversion = active.topology.conversion().map(|(keyspace, state)| (keyspace.id(), state));
        if active.topology != self.active.topology {
            self.inventories = Inventories::new(&active.topology);
        }
        std::mem::replace(&mut self.active, active)
    }

    /// Records that no member holds an older write as a stand-in. Returns whether that is news.
    pub(crate) fn set_handed_over(&mut self, through: Timestamp) -> bool {
        std::mem::replace(&mut self.handed_over, through) != through
    }

    /// This shard has pulled `partition` in all keyspaces in which the node is set aside.
    pub(crate) fn set_caught_up(&mut self, partition: PartitionId) {
        let aside = self.current().aside();
        assert!(
            aside.is_some_and(|aside| !aside.is_away()),
            "{partition} has caught up in the state {aside:?}"
        );
        self.caught_up.insert(partition);
    }

    pub(crate) fn set_equal_up_to_seal(&mut self, bucket: BucketId) {
        self.equal_up_to_seal.insert(bucket);
    }

    /// Whether `bucket` answers and votes although it is outdated. It has the seal of its source then.
    pub(crate) fn is_equal_up_to_seal(&self, bucket: BucketId) -> bool {
        self.equal_up_to_seal.contains(&bucket)
    }

    /// Refuses the writes of `keyspaces` until `epoch` is active.
    pub(crate) fn close_until(&mut self, epoch: u64, keyspaces: impl Iterator<Item = KeyspaceId>) {
        self.closed.extend(keyspaces.map(|keyspace| (keyspace, epoch)));
    }

    /// Whether no data of `keyspace` may come from peers or go to them, because theirs may be of another history.
    #[inline]
    pub(crate) fn is_withheld(&self, keyspace: KeyspaceId) -> bool {
        !self.active.is_disk_verified && (self.is_serial(keyspace) || self.is_suspended_alone())
    }

    /// Whether this node is the only voter, and has found that its disk is old.
    pub(crate) fn is_suspended_alone(&self) -> bool {
        !self.active.is_disk_verified && self.current().has_only_voter(self.node)
    }

    /// Whether this node's disk is not registered, and the node may refuse the topology of `epoch`.
    pub(crate) fn may_refuse_epoch(&self, epoch: u64) -> bool {
        !self.active.is_disk_registered
            && self.current().disk_of(self.node).is_some()
            && epoch > self.current().epoch()
    }

    /// Whether this node's copy of `bucket` may have keys whose deletions the other replicas have purged.
    #[inline]
    pub(crate) fn is_outdated(&self, bucket: BucketId) -> bool {
        let is_set_aside = |keyspace: Placement<'_>| keyspace.is_set_aside(self.node);
        !self.are_all_readable
            && self.current().keyspace(bucket.keyspace).is_some_and(is_set_aside)
            && !self.caught_up.contains(bucket.partition)
    }

    /// The outdated buckets of which this shard is a replica.
    pub(crate) fn outdated_buckets(&self) -> impl Iterator<Item = BucketId> {
        let keyspaces = self.current().keyspaces().filter(|keyspace| keyspace.is_set_aside(self.node));
        keyspaces.flat_map(move |keyspace| {
            let is_outdated = move |partition: &PartitionId| {
                !self.caught_up.contains(*partition) && keyspace.replicas(*partition).contains(&self.node)
            };
            self.partitions()
                .filter(is_outdated)
                .map(move |partition| BucketId { keyspace: keyspace.id(), partition })
        })
    }

    /// Whether this node's copy of `bucket` must still be pulled, because its disk was replaced or it was set aside.
    pub(crate) fn is_catching_up(&self, bucket: BucketId) -> bool {
        self.active.behind.contains(bucket.partition) || self.is_outdated(bucket)
    }

    /// How a read that repairs this node's copy asks `source`, if even an incomplete copy will do.
    pub(crate) fn accepting_incomplete(&self, source: NodeId) -> IfBehind {
        let is_set_aside = self.current().aside().is_some_and(|aside| aside.node() == source);
        if is_set_aside { IfBehind::AnswerOutdated } else { IfBehind::Answer }
    }

    pub(crate) fn inventories(&self) -> &Inventories {
        &self.inventories
    }

    pub(crate) fn ring(&self) -> &Ring {
        self.active.topology.ring()
    }

    /// Whether every partition may be read.
    pub(crate) fn are_all_readable(&self) -> bool {
        self.are_all_readable
    }

    pub(crate) fn current(&self) -> &Arc<Topology> {
        &self.active.topology
    }

    /// The topology tag of a request, and whether an incomplete partition answers it.
    pub(crate) fn decode_tag(&self, tag: u64) -> (u64, IfBehind) {
        let current = self.current();
        if tag == current.tag() {
            return (tag, IfBehind::Refuse);
        }
        IfBehind::decode(tag, |tag| current.epoch_of(tag).is_some())
    }

    /// Whether this node is a replica of a bucket whose records up to a time are nowhere but on its replicas.
    pub(crate) fn may_prove(&self, bucket: BucketId, through: Timestamp) -> bool {
        self.current().keyspace(bucket.keyspace).is_some_and(|keyspace| {
            matches!(keyspace.replica_sets(bucket.partition), ReplicaSets::Settled(replicas) if replicas.contains(&self.node))
                && (!keyspace.entry.was_sloppy || through < self.handed_over)
        })
    }

    /// The active topology, and which partitions of this node are incomplete.
    pub(crate) fn active(&self) -> &ActiveTopology {
        &self.active
    }

    /// The incomplete partitions of this shard. None before the node's disk is registered.
    pub(crate) fn incomplete_partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        let ActiveTopology { behind, is_disk_registered, .. } = &self.active;
        behind.iter().filter(|partition| *is_disk_registered && self.owns(*partition))
    }

    /// Refuses a request if its sender chose this node by a topology that does not hold for the partition.
    #[inline]
    pub(crate) fn check_tag(&self, tag: u64, bucket: BucketId) -> Result<(), Refusal> {
        let ActiveTopology { topology, is_disk_verified, is_disk_registered, .. } = &self.active;
        // A restored disk has forgotten steps that this node proposed.
        if !(*is_disk_verified && *is_disk_registered) {
            self.check_not_older(tag)?;
        }
        let admitted = topology.admits(tag, bucket, self.node);
        if admitted.is_err() && self.may_stand_in(bucket.keyspace) && topology.epoch_of(tag).is_some() {
            return Ok(());
        }
        admitted
    }

    /// Refuses a request of an epoch that this shard does not have yet.
    pub(crate) fn check_not_older(&self, tag: u64) -> Result<(), Refusal> {
        let topology = self.current();
        if topology.is_older_than(tag) {
            Err(Refusal::RingMismatch { theirs: tag, ours: topology.tag() })
        } else {
            Ok(())
        }
    }

    /// Refuses a read of an incomplete or outdated bucket, unless the request allows it.
    #[inline]
    pub(crate) fn check_read(&self, bucket: BucketId, if_behind: IfBehind) -> Result<(), Refusal> {
        mutant!(ReadWhileBehind => return Ok(()));
        if self.are_all_readable {
            return Ok(());
        }
        let mut is_outdated = self.is_outdated(bucket) && !self.is_equal_up_to_seal(bucket);
        mutant!(aside::ReturnsComplete => is_outdated = false);
        mutant!(aside::AnswersWithAll if if_behind == IfBehind::Answer => return Ok(()));
        match if_behind {
            // Asking all replicas makes up for missing records, but not for missing deletions. This refusal is final, whereas
            // the coordinator would answer `CatchingUp` by asking all again.
            IfBehind::Answer if is_outdated => Err(Refusal::Incomplete),
            IfBehind::Answer | IfBehind::AnswerOutdated => Ok(()),
            _ if is_outdated || self.active.behind.contains(bucket.partition) => Err(Refusal::CatchingUp),
            _ => Ok(()),
        }
    }

    /// Whether `node` is a member in another data centre.
    pub(crate) fn is_remote(&self, node: NodeId) -> bool {
        let topology = self.current();
        topology.has_datacenters()
            && topology
                .datacenter_of(node)
                .is_some_and(|other| Some(other) != topology.datacenter_of(self.node))
    }

    /// The partitions of this shard.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (self.shard..PARTITIONS).step_by(self.shards).map(|partition| PartitionId(partition as u16))
    }

    pub(crate) fn owns(&self, partition: PartitionId) -> bool {
        usize::from(partition.0) < PARTITIONS && partition.shard(self.shards) == self.shard
    }

    pub(crate) fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.ring().token(key).partition()
    }

    /// The token of a client's key, if the key is valid and belongs to this shard.
    pub(crate) fn checked_key(&self, key: &[u8]) -> Result<Token, Refusal> {
        check_key(key.len())?;
        let token = self.ring().token(key);
        if self.owns(token.partition()) { Ok(token) } else { Err(wrong_shard()) }
    }

    #[inline]
    pub(crate) fn has_siblings(&self, keyspace: KeyspaceId) -> bool {
        self.has_siblings && self.current().keyspace(keyspace).is_some_and(|it| it.policy().has_siblings())
    }

    #[inline]
    pub(crate) fn has_serial(&self) -> bool {
        self.has_serial
    }

    #[inline]
    pub(crate) fn is_serial(&self, keyspace: KeyspaceId) -> bool {
        self.has_serial && self.current().keyspace(keyspace).is_some_and(|it| it.spec().is_serial())
    }

    /// The keyspace that is becoming serial.
    #[inline]
    pub(crate) fn converting(&self) -> Option<KeyspaceId> {
        self.conversion.map(|(keyspace, _)| keyspace)
    }

    /// The same, if its replicas are being compared.
    #[inline]
    pub(crate) fn sealed(&self) -> Option<KeyspaceId> {
        if let Some((keyspace, Conversion::Sealed { .. })) = self.conversion { Some(keyspace) } else { None }
    }

    /// Refuses a write, a proposal or a truncation while its keyspace is sealed. With this refusal, its sender waits for the next
    /// topology, which may be that of the first commit.
    #[inline]
    pub(crate) fn check_not_sealed(&self, keyspace: KeyspaceId) -> Result<(), Refusal> {
        mutant!(conversion::ConvertedWithoutSeal => return Ok(()));
        if self.sealed() == Some(keyspace) {
            return Err(Refusal::RingMismatch { theirs: 0, ours: self.current().tag() });
        }
        self.check_not_closed(keyspace)
    }

    /// The same while the former copies of the keyspace are being dropped. That also refuses pulled records.
    #[inline]
    pub(crate) fn check_not_closed(&self, keyspace: KeyspaceId) -> Result<(), Refusal> {
        if self.closed.contains_key(&keyspace) {
            return Err(Refusal::RingMismatch { theirs: 0, ours: self.current().tag() });
        }
        Ok(())
    }

    /// Whether only runners may use the record of `key`. Requests, hints and promises may be left from an ordinary keyspace of the same
    /// name. These mean nothing any more: that keyspace was dropped, or all its replicas were equal when it became serial.
    #[inline]
    pub(crate) fn is_left_to_runner(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        mutant!(conversion::GuardOnlyIfConverted if !self.is_converted(keyspace) => return false);
        mutant!(serial::RoundOnRecord => return false);
        self.is_serial(keyspace) && !is_journal_key(key)
    }

    /// Whether a hint for `key` must be discarded, because it could change the record behind the cache of a runner.
    ///
    /// A runner's puts leave hints only for other data centres, whose lag counts them as delivered. So a keyspace takes hints if the
    /// cluster has several, unless it was converted or has the name of a dropped one.
    #[inline]
    pub(crate) fn discards_hints(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        let is_recreated = || self.current().keyspace(keyspace).is_some_and(|it| it.entry.cleared.is_some());
        self.is_left_to_runner(keyspace, key)
            && (!self.current().has_datacenters() || self.is_converted(keyspace) || is_recreated())
    }

    fn is_converted(&self, keyspace: KeyspaceId) -> bool {
        self.current().keyspace(keyspace).is_some_and(|it| it.spec().converted_at().is_some())
    }

    pub(crate) fn default_ttl(&self, keyspace: KeyspaceId) -> quorate_types::DefaultTtl {
        self.current().keyspace(keyspace).map(|it| it.policy().default_ttl).unwrap_or_default()
    }

    pub(crate) fn is_cache(&self, keyspace: KeyspaceId) -> bool {
        self.current().keyspace(keyspace).is_some_and(|it| it.spec().is_cache())
    }

    /// The keyspace whose votes are stored under `id`, if they are.
    pub(crate) fn keyspace_of_votes(&self, id: KeyspaceId) -> Option<KeyspaceId> {
        let topology = self.current();
        Some(id.for_votes()).filter(|keyspace| {
            topology.keyspace(*keyspace).is_some() || topology.dropped().contains(keyspace)
        })
    }

    /// Whether `stored_as` is the stand-ins' number of a sloppy keyspace, and this node is an active member.
    pub(crate) fn may_stand_in(&self, stored_as: KeyspaceId) -> bool {
        let topology = self.current();
        topology.keyspace(stored_as.for_stand_ins()).is_some_and(|keyspace| keyspace.entry.was_sloppy)
            && topology.is_founded()
            && topology.is_active(self.node)
            && self.active().is_disk_registered
    }

    /// Whether this replica has all records and promises of a bucket that it ever acknowledged, and is not outdated.
    pub(crate) fn is_complete(&self, bucket: BucketId) -> bool {
        let active = self.active();
        active.is_disk_verified
            && active.is_disk_registered
            && self.check_read(bucket, IfBehind::Refuse).is_ok()
    }

    /// Whether no other node holds the partition of `lost`. A node to which the partition is moving does not hold it yet.
    pub(crate) fn is_only_copy(&self, lost: &LostValue) -> bool {
        let topology = self.current();
        topology.keyspace(lost.keyspace).is_some_and(|placement| {
            let (ReplicaSets::Settled(holders) | ReplicaSets::Joint(holders, _)) =
                placement.replica_sets(lost.token.partition());
            holders.iter().all(|node| *node == self.node || topology.is_lost(*node))
        })
    }

    /// The partition that a request reads or writes, if it has only one.
    pub(crate) fn partition_for(&self, body: &RequestBody) -> Option<PartitionId> {
        match body.target() {
            Target::Key(_, key) => Some(self.partition_of(key)),
            Target::Partition(_, partition) => Some(partition),
            Target::Keyspace(_) | Target::Topology | Target::Node => None,
        }
    }
}
