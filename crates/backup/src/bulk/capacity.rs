//! Compares the keys of a backup or an import with the limits and the free room of a cluster.

use std::collections::BTreeMap;

use quorate_interchange::Value;
use quorate_status::text::{bytes, count, counted};
use quorate_status::{ClusterStatus, Quota};
use quorate_store::Store;
use quorate_types::limits::{RESERVED_KEY_PREFIX, SIBLINGS_MAX, VALUE_BYTES_MAX};
use quorate_types::{KeyspaceId, Limit};
use quorate_wire::{Figure, KeyspaceSpec, NodeStatus, RingKeyspace};

use super::Room;
use super::transactions::{check_write, write_bytes};

/// The least memory that a key takes beside its own bytes.
const KEY_OVERHEAD_BYTES: u64 = 40;
/// The first protocol whose nodes list the expiry of a head that `KV.LOAD` writes.
const PROTOCOL_LOADED_EXPIRIES: u64 = 11;

/// The limits and the free room of the nodes that have answered.
pub struct Capacity {
    cluster: ClusterStatus,
    value_bytes_max: Option<u64>,
    record_bytes_max: Option<u64>,
}

/// The least that all copies of some keys take, before compression.
#[derive(Default)]
pub struct Need {
    memory_bytes: u64,
    disk_bytes: u64,
    /// How many of the copies that each keyspace has now may still be replaced.
    replaceable: BTreeMap<KeyspaceId, u64>,
    /// The bytes and the keys that count for the quotas of each keyspace.
    added: BTreeMap<KeyspaceId, [u64; 2]>,
    /// A large value is added in parts, which have the same key.
    last_key: Vec<u8>,
}

impl Need {
    /// Whether the keys take more than half of a quota of `spec`, so that an estimate of the nodes could reach it.
    pub(crate) fn may_reach_quota(&self, spec: &KeyspaceSpec) -> bool {
        let added = self.added.get(&spec.id).into_iter().flatten();
        added.zip(spec.quotas()).any(|(added, (_, max))| max > 0 && *added > max / 2)
    }
}

impl Capacity {
    /// Each limit is the lowest that a node reports.
    pub fn of(cluster: ClusterStatus) -> Capacity {
        let least = |figure: Figure| cluster.figures(figure).min();
        Capacity {
            value_bytes_max: least(Figure::ValueBytesMax),
            record_bytes_max: least(Figure::RecordBytesMax),
            cluster,
        }
    }

    pub(crate) fn value_bytes_max(&self) -> usize {
        self.value_bytes_max.map_or(VALUE_BYTES_MAX, |bytes| bytes as usize)
    }

    /// Whether all members free the pages of a head from `KV.LOAD` when it has expired.
    pub(crate) fn frees_loaded_heads(&self) -> bool {
        self.cluster.floor() >= Some(PROTOCOL_LOADED_EXPIRIES)
    }

    /// Whether all members run and no copies move, so that a keyspace can become serial.
    pub(crate) fn can_convert(&self) -> bool {
        let topology = self.cluster.topology.as_ref();
        topology.is_some_and(|topology| topology.is_balanced() && topology.aside().is_none())
            && self.members_down() == 0
    }

    /// Why a serial keyspace can't write a value of `value_bytes` under `key` as one record, if it can't.
    pub fn too_large_for_serial(&self, key: &[u8], value_bytes: usize) -> Option<String> {
        check_write(write_bytes(key, &[]) + value_bytes, self.value_bytes_max()).err()
    }

    /// Why the keyspace `spec` has too few replicas for its levels, if it exists and has.
    pub fn unavailable(&self, spec: &KeyspaceSpec) -> Option<String> {
        let coverage = self.cluster.coverage().into_iter().find(|covered| covered.keyspace.id == spec.id)?;
        coverage.shortage().map(|why| format!("keyspace {}: {why}", spec.name))
    }

    /// Why some partition of `spec` may have no majority that takes new keys: nodes are full, or are down while it is new.
    pub fn unwritable(&self, spec: &KeyspaceSpec) -> Option<String> {
        let is_full = |status: &&NodeStatus| {
            let lacks = |figure: Figure| figure.of(status) == Some(0);
            status.wal.failed.is_some()
                || lacks(Figure::ValuesDiskFreeBytes)
                || (lacks(Figure::KeysMemoryFreeBytes) && !spec.is_cache())
        };
        let is_new = self.cluster.view.keyspaces.iter().all(|keyspace| keyspace.id != spec.id);
        let down = if is_new { self.members_down() } else { 0 };
        let unusable = (self.cluster.answering().filter(is_full).count() + down) as u64;
        (unusable * 2 >= self.copies(spec).max(1) && !spec.policy.sloppy).then(|| {
            let nodes = counted(unusable, "node");
            format!("keyspace {} has too few replicas, with {nodes} full or down", spec.name)
        })
    }

    /// Why the cluster would refuse the `values` of one key of the keyspace `spec`, if it would.
    pub fn too_large(&self, spec: &KeyspaceSpec, values: &[Value]) -> Option<String> {
        let above = |amount: u64, unit, name, limit: Option<u64>| {
            limit
                .filter(|limit| amount > *limit)
                .map(|limit| format!("{} {unit}, {name} is {}", count(amount), count(limit)))
        };
        let record_bytes_max = self.record_bytes_max.filter(|_| spec.policy.has_siblings());
        let sibling_bytes_max = record_bytes_max.map(|max| max / (self.copies(spec) + 1));
        above(lengths(values).max()?, "bytes", "value_bytes_max", self.value_bytes_max)
            .or_else(|| above(lengths(values).sum(), "bytes", "sibling_bytes_max", sibling_bytes_max))
            .or_else(|| above(values.len() as u64, "values", "siblings_max", Some(SIBLINGS_MAX as u64)))
    }

    /// Adds a key that has `bytes` with its values to `need`, unless it may replace one of the cluster.
    pub fn add(&self, need: &mut Need, spec: &KeyspaceSpec, key: &[u8], bytes: usize) {
        let stored = self.cluster.reports_of(spec.id).map(|keyspace| keyspace.keys);
        let (replaceable, copies) =
            (need.replaceable.entry(spec.id).or_insert_with(|| stored.sum()), self.copies(spec));
        let [added_bytes, added_keys] = need.added.entry(spec.id).or_default();
        // A cache evicts other keys.
        if *replaceable == 0 && !spec.is_cache() {
            let ordered_bytes = if spec.is_ordered() { Store::ORDERED_KEY_BYTES } else { 0 };
            need.memory_bytes += copies * (key.len() as u64 + KEY_OVERHEAD_BYTES + ordered_bytes);
            need.disk_bytes += copies * bytes as u64;
            *added_bytes += bytes as u64;
            *added_keys += u64::from(need.last_key != key && !key.starts_with(&RESERVED_KEY_PREFIX));
            key.clone_into(&mut need.last_key);
        }
        *replaceable = replaceable.saturating_sub(copies);
    }

    /// What all nodes together have too little of for `need`, if values keep the part `compressed` of their size on disk.
    pub fn shortages(&self, need: &Need, compressed: f64) -> Vec<String> {
        let disk_bytes = (need.disk_bytes as f64 * compressed) as u64;
        let shortage = |(what, needed, figure): (&str, u64, Figure)| {
            let add = |sum: u64, status: &Option<_>| Some(sum.saturating_add(figure.of(status.as_ref()?)?));
            let free = self.cluster.statuses.iter().try_fold(0, add).filter(|free| *free < needed)?;
            let [needed, free] = [needed, free].map(bytes);
            Some(format!("the keys need about {needed} of {what}, and the nodes have {free} left"))
        };
        let needs = [
            ("memory", need.memory_bytes, Figure::KeysMemoryFreeBytes),
            ("disk space", disk_bytes, Figure::ValuesDiskFreeBytes),
        ];
        needs.into_iter().filter_map(shortage).chain(self.exceeded_quotas(need)).collect()
    }

    /// The room in the keyspace `id`, if the cluster has it and it evicts.
    pub fn room(&self, id: KeyspaceId) -> Option<Room> {
        let spec = self.cluster.topology.as_ref()?.keyspace(id)?.spec().clone();
        let evicts = spec.is_cache() || spec.evicts_at_quota();
        let keyspace = self.cluster.view.keyspaces.iter().find(|it| it.id == id && evicts)?;
        let mut reported = [self.cluster.cache(keyspace).map_or(0, |cache| cache.bytes), 0];
        self.quotas(keyspace).for_each(|(at, quota)| reported[at] = quota.used);
        let has_expiries = self.cluster.reports_of(id).any(|it| it.expiring > 0);
        let stored = [0, 1].map(|at| self.stored_sum(id, at) / self.copies(&spec).max(1));
        Some(Room { spec, reported, stored, has_expiries, sizes: BTreeMap::new(), growth: [0; 2] })
    }

    /// The quotas of `keyspace`, each with 0 if it is for bytes and 1 if for keys.
    fn quotas(&self, keyspace: &RingKeyspace) -> impl Iterator<Item = (usize, Quota)> {
        self.cluster.quotas(&keyspace.name).into_iter().map(|mut quota| {
            // The figure of the quota is up to a second old, which matters right after a truncation.
            let at = usize::from(quota.setting == Limit::QuotaKeys.name());
            quota.used = quota.used.min(self.stored_sum(keyspace.id, at));
            (at, quota)
        })
    }

    /// How many members are down, not counting those that were declared lost.
    fn members_down(&self) -> usize {
        self.cluster.lines().iter().filter(|line| line.down.is_some() && !line.membership.is_lost()).count()
    }

    fn stored_sum(&self, id: KeyspaceId, at: usize) -> u64 {
        self.cluster.reports_of(id).map(|it| [it.bytes, it.keys][at]).sum()
    }

    fn exceeded_quotas(&self, need: &Need) -> Vec<String> {
        let mut exceeded = Vec::new();
        for keyspace @ RingKeyspace { id, name, .. } in &self.cluster.view.keyspaces {
            let Some(added) = need.added.get(id).filter(|_| self.room(*id).is_none()) else { continue };
            for (at, mut quota) in self.quotas(keyspace) {
                let used = quota.used;
                quota.used = used + added[at];
                if used >= quota.max || quota.used > quota.max {
                    let (size, flag) = (quota.text(), quota.setting.replace('_', "-"));
                    exceeded.push(format!(
                        "keyspace {name} would have {size}; raise its quota with `kvctl keyspace alter {name} --{flag}`"
                    ));
                }
            }
        }
        exceeded
    }

    /// The copies that the keyspace has in the cluster, or gets there.
    fn copies(&self, spec: &KeyspaceSpec) -> u64 {
        let view = &self.cluster.view;
        let existing = view.keyspaces.iter().find(|keyspace| keyspace.id == spec.id);
        existing.map_or(spec.policy.n, |keyspace| keyspace.n.into()).min(view.nodes.len()) as u64
    }
}

fn lengths(values: &[Value]) -> impl Iterator<Item = u64> {
    values.iter().map(|value| value.bytes.len() as u64)
}
