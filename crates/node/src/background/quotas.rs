//! Estimates how much each keyspace with a quota holds, and tells the shard's coordinator and runners which ones are full.
//!
//! Each shard sends its counts to the other shards of its node, and the sum of the node to its peers. The reports of the live nodes
//! give the [size of one copy](sizes). Each of these three steps takes up to [`MEASURE_EVERY`].
//!
//! A wrong estimate can't lose a write. A request is refused before anything is sent, and replicas never refuse for a quota, so
//! hints, repair and moves go on.
//!
//! A serial keyspace that evicts is not refused here. Its runner gets the estimate, and how many keys fit into the smallest node.

mod sizes;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::{Placement, Topology};
use quorate_serial::{Fullness, journal_key};
use quorate_store::{Held, Store};
use quorate_types::{Evict, KeyspaceId, Limit, Mono, NodeId, PARTITIONS, Refusal};
use quorate_wire::{KeyspaceSpec, KeyspaceStatus, PeerMessage, QuotaPart};

use self::sizes::CopySize;
use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::cross_shard::{Counted, CrossShardMessage, Recipient};
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::peers::protocol::Feature;
use crate::replica::LocalReplica;
use crate::replica::memory::{IndexLimit, count_partitions, index_limits};
use crate::topology::ShardTopology;

const MEASURE_EVERY: Duration = Duration::from_millis(200);
/// An unchanged report is repeated for the links that are new.
const REPEAT_EVERY: Duration = Duration::from_secs(1);
/// A runner computes with sizes up to this one.
const SIZE_MAX: u64 = 1 << 56;

/// The job that measures.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    /// In the order of [`Counted`].
    reports: [Reports; 2],
    /// For each node, including this one: the keyspaces that evict, each with the number of keys from which its memory is too full.
    keys_that_fit: BTreeMap<NodeId, Vec<(KeyspaceId, u64)>>,
    /// The results of [`count_partitions`] under the current topology.
    partitions: BTreeMap<KeyspaceId, (usize, usize)>,
    /// `None` while no keyspace has a quota.
    due: Option<Mono>,
}

#[derive(Debug, Default)]
struct Reports {
    /// The last one of each shard of this node.
    of_shards: BTreeMap<usize, Vec<QuotaPart>>,
    /// The last one of each node, including this one.
    of_nodes: BTreeMap<NodeId, Vec<QuotaPart>>,
    /// What follows from those of the live nodes.
    sizes: BTreeMap<KeyspaceId, CopySize>,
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
    pub(crate) fn on_shard_report(&mut self, shard: usize, counted: Counted, parts: Vec<QuotaPart>) {
        self.reports[counted as usize].of_shards.insert(shard, parts);
    }

    pub(crate) fn on_peer_report(&mut self, peer: NodeId, counted: Counted, parts: Vec<QuotaPart>) {
        self.reports[counted as usize].of_nodes.insert(peer, parts);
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
        let policy = |part: &QuotaPart| topology.keyspace(part.keyspace).map(|it| it.policy().evict);
        let limits = index_limits(cx, store);
        let fitting: Vec<_> =
            own.iter().filter_map(|part| keys_that_fit(part, limits.get(&part.keyspace)?)).collect();
        let expiring = own.iter().filter(|part| policy(part) == Some(Evict::Expiring)).map(|part| {
            let [bytes, keys] = store.expiring_counts(part.keyspace);
            QuotaPart { bytes, keys, ..*part }
        });
        let expiring = expiring.collect();
        // The last report is empty, and ends the limit.
        let last = self.keys_that_fit.insert(cx.config.node, fitting.clone()).unwrap_or_default();
        if !fitting.is_empty() || !last.is_empty() {
            cx.peers.links().send_inbound(&PeerMessage::KeysThatFit(fitting), cx.out);
        }
        self.keys_that_fit.retain(|node, _| *node == cx.config.node || cx.peers.is_alive(*node));
        self.reports[Counted::All as usize].update(cx, replica, Counted::All, own);
        self.reports[Counted::Expiring as usize].update(cx, replica, Counted::Expiring, expiring);
        let uses = limited(topology).flat_map(|keyspace| self.uses(keyspace.spec()));
        let reached = uses.filter(|(spec, _, used, max)| used >= max && !spec.evicts_at_quota());
        let reached = reached
            .map(|(spec, limit, ..)| {
                (
                    spec.id,
                    store.truncation(spec.id),
                    Refusal::QuotaReached { limit, keyspace: spec.name.clone() },
                )
            })
            .collect();
        replica.set_reached_quotas(reached);
        let evicting = limited(topology).map(Placement::spec).filter(|spec| spec.evicts_at_quota());
        replica.evicting = evicting.map(|spec| (spec.id, self.fullness(cx, spec))).collect();
    }

    /// What the runner of a keyspace that evicts needs to know.
    fn fullness(&self, cx: &Context, spec: &KeyspaceSpec) -> Fullness {
        let fitting = self.keys_that_fit.values().flatten().filter(|(id, _)| *id == spec.id);
        let [bytes_max, keys_max] = spec.quotas().map(|(_, max)| if max == 0 { u64::MAX } else { max });
        // Evictions begin at nine tenths of a limit.
        let keys_max = fitting.map(|(_, keys)| keys.saturating_add(keys / 9)).fold(keys_max, u64::min);
        let signed = |size: [u64; 2]| size.map(|it| it.min(SIZE_MAX).cast_signed());
        let sizes = self.reports.each_ref().map(|it| it.size(spec.id));
        let mut older = cx.peers.links().peers_without(Feature::WaitsForRoom);
        Fullness {
            policy: spec.policy.evict,
            least: sizes.map(|it| signed(it.least)),
            likely: sizes.map(|it| signed(it.likely)),
            limit: signed([bytes_max, keys_max]),
            can_writes_wait: !older.any(|peer| cx.peers.is_alive(peer)),
        }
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

    /// Each quota of a keyspace with what one copy uses of it, and with its maximum.
    fn uses<'a>(&self, spec: &'a KeyspaceSpec) -> impl Iterator<Item = (&'a KeyspaceSpec, Limit, u64, u64)> {
        let quotas = spec.quotas().into_iter().zip(self.reports[Counted::All as usize].size(spec.id).likely);
        quotas.map(move |((limit, max), used)| (spec, limit, used, max)).filter(|(.., max)| *max > 0)
    }

    /// Adds the quotas of a keyspace to its `status`.
    pub(crate) fn report(&self, spec: &KeyspaceSpec, status: &mut KeyspaceStatus) {
        for (_, limit, used, max) in self.uses(spec) {
            status.quota_used.insert(limit.name().to_owned(), used);
            status.quota_max.insert(limit.name().to_owned(), max);
        }
    }
}

impl Reports {
    /// Takes the `own` report of this shard, passes on what has changed, and estimates the sizes again.
    fn update(&mut self, cx: &mut Context, replica: &LocalReplica, counted: Counted, own: Vec<QuotaPart>) {
        let (topology, store) = (cx.topology.current(), replica.store());
        if self.of_shards.insert(cx.config.shard, own.clone()).unwrap_or_default() != own {
            cx.out.cross_shard.push((Recipient::Others, CrossShardMessage::Quotas(counted, own)));
        }
        let of_node = sums(store, self.of_shards.values());
        let last = self.of_nodes.insert(cx.config.node, of_node.clone()).unwrap_or_default();
        if last != of_node || self.repeat_due <= cx.now.mono {
            self.repeat_due = cx.now.mono + REPEAT_EVERY;
            let message = if counted == Counted::All { PeerMessage::Quotas } else { PeerMessage::Expiring };
            cx.peers.links().send_inbound(&message(of_node), cx.out);
        }
        self.of_nodes.retain(|node, _| *node == cx.config.node || cx.peers.is_alive(*node));
        let mut parts = BTreeMap::<_, Vec<_>>::new();
        for (node, of_node) in &mut self.of_nodes {
            // A keyspace that is dropped and created again must not inherit the counts.
            of_node.retain(|it| topology.keyspace(it.keyspace).is_some_and(|it| it.spec().has_quota()));
            let is_own = *node == cx.config.node;
            let room =
                if is_own { Some(replica.memory.headroom().room()) } else { cx.peers.rooms().of(*node) };
            let has_room = room.is_none_or(|room| !room.is_memory_full && room.disk_bytes != Some(0));
            for part in of_node.iter().filter(|part| is_current(store, part)) {
                parts.entry(part.keyspace).or_default().push((*part, has_room));
            }
        }
        let size = |keyspace: Placement<'_>| {
            let copies = topology.replicas_for(keyspace.spec().counted_copies());
            Some((keyspace.id(), CopySize::of(parts.get(&keyspace.id())?, copies)))
        };
        self.sizes = limited(topology).filter_map(size).collect();
    }

    fn size(&self, keyspace: KeyspaceId) -> CopySize {
        self.sizes.get(&keyspace).copied().unwrap_or_default()
    }
}

fn limited(topology: &Topology) -> impl Iterator<Item = Placement<'_>> {
    topology.keyspaces().filter(|keyspace| keyspace.spec().has_quota())
}

/// How many keys a keyspace may have in all, before the `part` of this shard takes more memory than a cache may. Deleted keys don't
/// count, since evictions only add to them. `None`: it has less than half as many, which is too few to tell.
fn keys_that_fit(part: &QuotaPart, index: &IndexLimit) -> Option<(KeyspaceId, u64)> {
    let share = index.bytes / index.bytes_max;
    let keys = (part.keys * PARTITIONS as u64).checked_div(part.partitions)?;
    (share > 0.5 && keys > 0).then(|| (part.keyspace, (keys as f64 / share) as u64))
}

/// Whether `part` was counted after the last truncation.
fn is_current(store: &Store, part: &QuotaPart) -> bool {
    part.mark >= store.truncation(part.keyspace)
}

fn sums<'a>(store: &Store, reports: impl Iterator<Item = &'a Vec<QuotaPart>>) -> Vec<QuotaPart> {
    let mut sums = BTreeMap::new();
    for part in reports.flatten().filter(|part| is_current(store, part)) {
        let sum =
            sums.entry(part.keyspace).or_insert(QuotaPart { bytes: 0, keys: 0, partitions: 0, ..*part });
        sum.bytes += part.bytes;
        sum.keys += part.keys;
        sum.partitions += part.partitions;
    }
    sums.into_values().collect()
}
