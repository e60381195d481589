//! Estimates how much each keyspace with a quota holds, and tells the shard's coordinator and runners which ones are full.
//!
//! Each shard sends its counts to the other shards of its node, and the sum of the node to its peers. The sum of the live nodes,
//! divided by the copies that they hold, is the size of one copy. Each of these three steps takes up to [`MEASURE_EVERY`].
//!
//! A wrong estimate can't lose a write. A request is refused before anything is sent, and replicas never refuse for a quota, so
//! hints, repair and moves go on.
//!
//! A serial keyspace that evicts is not refused here. Its runner gets the estimate, and how many keys fit into the smallest node.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::{Placement, Topology};
use quorate_serial::{Fullness, journal_key};
use quorate_store::{Held, Store};
use quorate_types::internal::Limit;
use quorate_types::{KeyspaceId, Mono, NodeId, PARTITIONS, Refusal};
use quorate_wire::internal::QuotaPart;
use quorate_wire::{KeyspaceSpec, LabelledFigure, PeerMessage};

use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Recipient};
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::replica::memory::{count_partitions, index_bytes_max};
use crate::topology::ShardTopology;

const MEASURE_EVERY: Duration = Duration::from_millis(200);
/// An unchanged report is repeated for the links that are new.
const REPEAT_EVERY: Duration = Duration::from_secs(1);
/// A runner computes with sizes up to this one.
const SIZE_MAX: u64 = 1 << 56;

/// The job that measures.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    /// The last report of each shard of this node.
    of_shards: BTreeMap<usize, Vec<QuotaPart>>,
    /// The last report of each node, including this one.
    of_nodes: BTreeMap<NodeId, Vec<QuotaPart>>,
    /// The sums of the live nodes, if possible without the full ones.
    totals: BTreeMap<KeyspaceId, QuotaPart>,
    /// For each node, including this one: the keyspaces that evict, each with the number of keys from which its memory is too full.
    keys_that_fit: BTreeMap<NodeId, Vec<(KeyspaceId, u64)>>,
    /// The results of [`count_partitions`] under the current topology.
    partitions: BTreeMap<KeyspaceId, (usize, usize)>,
    /// `None` while no keyspace has a quota.
    due: Option<Mono>,
    repeat_due: Mono,
}

impl Job for Quotas {
    fn new(_: &ShardConfig, topology: &ShardTopology) -> Quotas {
        Quotas { due: limited(topology.current()).next().map(|_| Mono(0)), ..Quotas::default() }
    }

    fn next_timer(&self, _: &ShardTopology, _: &Peers, replica: &LocalReplica) -> Option<Mono> {
        self.due.filter(|_| !replica.is_ending())
    }

    #[inline]
    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if self.due.is_some_and(|due| due <= cx.now.mono) {
            self.update(cx, replica);
        }
    }

    fn on_result(&mut self, cx: &mut Context, replica: &mut LocalReplica, result: &JobResult) {
        if matches!(result, JobResult::TopologyReplaced(_))
            && (self.due.is_some() || limited(cx.topology.current()).next().is_some())
        {
            self.partitions.clear();
            self.update(cx, replica);
        }
    }
}

impl Quotas {
    pub(crate) fn on_shard_report(&mut self, shard: usize, parts: Vec<QuotaPart>) {
        self.of_shards.insert(shard, parts);
    }

    pub(crate) fn on_peer_report(&mut self, peer: NodeId, parts: Vec<QuotaPart>) {
        self.of_nodes.insert(peer, parts);
    }

    pub(crate) fn on_keys_that_fit(&mut self, peer: NodeId, counts: Vec<(KeyspaceId, u64)>) {
        self.keys_that_fit.insert(peer, counts);
    }

    fn update(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        let (topology, store) = (cx.topology.current(), replica.store());
        self.due = limited(topology).next().map(|_| cx.now.mono + MEASURE_EVERY);
        // Incomplete copies would lower the estimate.
        let is_complete = !store.is_loading() && cx.topology.active().behind.is_empty();
        let own: Vec<_> =
            limited(topology).filter(|_| is_complete).map(|it| self.measure(cx, store, it)).collect();
        let evicting = own
            .iter()
            .filter(|it| topology.keyspace(it.keyspace).is_some_and(|it| it.spec().evicts_at_quota()));
        let fitting: Vec<_> = evicting.filter_map(|part| keys_that_fit(cx, store, part)).collect();
        // The last report is empty, and ends the limit.
        let last = self.keys_that_fit.insert(cx.config.node, fitting.clone()).unwrap_or_default();
        if !fitting.is_empty() || !last.is_empty() {
            cx.peers.links().send_inbound(&PeerMessage::KeysThatFit(fitting), cx.out);
        }
        self.keys_that_fit.retain(|node, _| *node == cx.config.node || cx.peers.is_alive(*node));
        if self.of_shards.insert(cx.config.shard, own.clone()).as_ref() != Some(&own) {
            cx.out.cross_shard.push((Recipient::Others, CrossShardMessage::Quotas(own)));
        }
        let of_node: Vec<_> = sums(store, self.of_shards.values()).into_values().collect();
        let last = self.of_nodes.insert(cx.config.node, of_node.clone());
        if last.as_ref() != Some(&of_node) || self.repeat_due <= cx.now.mono {
            self.repeat_due = cx.now.mono + REPEAT_EVERY;
            cx.peers.links().send_inbound(&PeerMessage::Quotas(of_node), cx.out);
        }
        self.of_nodes.retain(|node, _| *node == cx.config.node || cx.peers.is_alive(*node));
        // A keyspace that is dropped and created again must not inherit the counts.
        for parts in self.of_nodes.values_mut() {
            parts.retain(|it| topology.keyspace(it.keyspace).is_some_and(|it| it.spec().has_quota()));
        }
        self.totals = self.totals_of_nodes(cx, replica);
        let reached =
            self.uses(topology).filter(|(spec, _, used, max)| used >= max && !spec.evicts_at_quota());
        let reached = reached
            .map(|(spec, limit, ..)| {
                (spec.id, store.truncation(spec.id), Refusal::quota_reached(limit, &spec.name))
            })
            .collect();
        replica.set_reached_quotas(reached);
        let evicting = limited(topology).map(Placement::spec).filter(|spec| spec.evicts_at_quota());
        replica.evicting = evicting.map(|spec| (spec.id, self.fullness(spec))).collect();
    }

    /// What the runner of a keyspace that evicts needs to know.
    fn fullness(&self, spec: &KeyspaceSpec) -> Fullness {
        let fitting = self.keys_that_fit.values().flatten().filter(|(id, _)| *id == spec.id);
        let [bytes_max, keys_max] = spec.quotas().map(|(_, max)| if max == 0 { u64::MAX } else { max });
        // Evictions begin at nine tenths of a limit.
        let keys_max = fitting.map(|(_, keys)| keys.saturating_add(keys / 9)).fold(keys_max, u64::min);
        let [measured, limit] = [self.used(spec.id), [bytes_max, keys_max]]
            .map(|size| size.map(|it| it.min(SIZE_MAX).cast_signed()));
        Fullness { policy: spec.options.evict, measured, limit }
    }

    /// A full node misses the writes that the others take, and would lower the estimate. So it counts only for the keyspaces of
    /// which the others hold less than one copy.
    fn totals_of_nodes(&self, cx: &Context, replica: &LocalReplica) -> BTreeMap<KeyspaceId, QuotaPart> {
        let has_room = |node| {
            let is_own = node == cx.config.node;
            let room =
                if is_own { Some(replica.memory.headroom().room()) } else { cx.peers.rooms().of(node) };
            room.is_none_or(|room| !room.is_memory_full && room.disk_bytes != Some(0))
        };
        let reports = self.of_nodes.iter().filter(|(node, _)| has_room(**node)).map(|(_, parts)| parts);
        let with_room = sums(replica.store(), reports);
        let mut totals = sums(replica.store(), self.of_nodes.values());
        totals.extend(with_room.into_iter().filter(|(_, sum)| sum.partitions >= PARTITIONS as u64));
        totals
    }

    /// The part of this shard. It leaves out tombstones and the journal, which no deletion would free.
    fn measure(&mut self, cx: &Context, store: &Store, placement: Placement<'_>) -> QuotaPart {
        let keyspace = placement.id();
        let [mut bytes, mut keys, reserved] = store.live_counts(keyspace);
        if placement.spec().is_serial() {
            let key = journal_key(keyspace);
            let journal =
                cx.topology.checked_key(&key).ok().and_then(|token| store.held(keyspace, token, &key));
            bytes =
                bytes.saturating_sub(journal.map(Held::value_bytes).map_or(0, |it| key.len() + it) as u64);
            keys = keys.saturating_sub(reserved);
        }
        let known = self.partitions.get(&keyspace).copied().filter(|(_, surplus)| *surplus == 0);
        let (held, surplus) = known.unwrap_or_else(|| count_partitions(cx, store, placement));
        self.partitions.insert(keyspace, (held, surplus));
        QuotaPart {
            keyspace,
            mark: store.truncation(keyspace),
            bytes,
            keys,
            partitions: (held + surplus) as u64,
        }
    }

    /// The bytes and the keys of one copy.
    fn used(&self, keyspace: KeyspaceId) -> [u64; 2] {
        let (used, partitions) =
            self.totals.get(&keyspace).map_or(([0; 2], 0), |it| ([it.bytes, it.keys], it.partitions));
        // Less than one copy is not extrapolated, because a single large key could then seem to fill the quota.
        used.map(|sum| sum.saturating_mul(PARTITIONS as u64) / partitions.max(PARTITIONS as u64))
    }

    /// Each quota with what one copy uses of it, and with its maximum.
    fn uses<'a>(&self, topology: &'a Topology) -> impl Iterator<Item = (&'a KeyspaceSpec, Limit, u64, u64)> {
        let of_keyspace = |spec: &'a KeyspaceSpec| {
            spec.quotas()
                .into_iter()
                .zip(self.used(spec.id))
                .map(move |((limit, max), used)| (spec, limit, used, max))
        };
        limited(topology).map(Placement::spec).flat_map(of_keyspace).filter(|(.., max)| *max > 0)
    }

    /// The entries of the node's status.
    pub(crate) fn figures(&self, topology: &Topology) -> Vec<(String, u64)> {
        let entries = self.uses(topology).flat_map(|(spec, limit, used, max)| {
            let label = format!("{limit}:{}", spec.name);
            [LabelledFigure::QuotaUsed.entry(&label, used), LabelledFigure::QuotaMax.entry(&label, max)]
        });
        entries.collect()
    }
}

fn limited(topology: &Topology) -> impl Iterator<Item = Placement<'_>> {
    topology.keyspaces().filter(|keyspace| keyspace.spec().has_quota())
}

/// How many keys a keyspace may have in all, before the `part` of this shard takes more memory than a cache may. Deleted keys don't
/// count, since evictions only add to them. `None`: it has less than half as many, which is too few to tell.
fn keys_that_fit(cx: &Context, store: &Store, part: &QuotaPart) -> Option<(KeyspaceId, u64)> {
    let (_, live_bytes) = store.live_index_bytes(cx.now.wall_ms).find(|(id, _)| *id == part.keyspace)?;
    let share = live_bytes as f64 / index_bytes_max(store, part.keyspace);
    let keys = (part.keys * PARTITIONS as u64).checked_div(part.partitions)?;
    (share > 0.5 && keys > 0).then(|| (part.keyspace, (keys as f64 / share) as u64))
}

/// Counts from before the last truncation are left out.
fn sums<'a>(
    store: &Store,
    reports: impl Iterator<Item = &'a Vec<QuotaPart>>,
) -> BTreeMap<KeyspaceId, QuotaPart> {
    let mut sums = BTreeMap::new();
    for part in reports.flatten().filter(|part| part.mark >= store.truncation(part.keyspace)) {
        let sum =
            sums.entry(part.keyspace).or_insert(QuotaPart { bytes: 0, keys: 0, partitions: 0, ..*part });
        sum.bytes = sum.bytes.saturating_add(part.bytes);
        sum.keys = sum.keys.saturating_add(part.keys);
        sum.partitions = sum.partitions.saturating_add(part.partitions);
    }
    sums
}
