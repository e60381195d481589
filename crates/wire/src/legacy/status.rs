//! The status of a node in protocol 11.
//!
//! Its structs have fewer fields, which are written in their order and without names. All other facts are counters,
//! whose names say what they are about: `slow_ping_ms:n2`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::iter::{repeat, zip};
use std::mem::take;
use std::str::FromStr;

use quorate_types::NodeId;

use crate::decode::Body;
use crate::encode::BoundedBuffer;
use crate::{
    DifferingSetting, HintStatus, KeyspaceStatus, NodeStatus, PeerStatus, ShownValue, SnapshotSummary,
    WalStatus, WireError,
};

pub(super) fn write(status: &NodeStatus, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    let mut status = status.clone();
    exchange(&mut status);
    status.write(out)?;
    out.put(&status.counters)
}

pub(super) fn read(body: &mut Body<'_>) -> Result<NodeStatus, WireError> {
    let mut status = NodeStatus::read(body)?;
    status.counters = body.take()?;
    exchange(&mut status);
    Ok(status)
}

/// Writes and reads only the fields that protocol 11 has.
trait OldFields: Sized {
    fn write(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()>;
    fn read(body: &mut Body<'_>) -> Result<Self, WireError>;
}

/// The fields after a semicolon are structs of this table, or lists of them.
macro_rules! old_fields {
    ($($Struct:ident { $($plain:ident)* $(; $($nested:ident)*)? })*) => {$(
        impl OldFields for $Struct {
            fn write(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
                $(out.put(&self.$plain)?;)*
                $($(self.$nested.write(out)?;)*)?
                Ok(())
            }

            fn read(body: &mut Body<'_>) -> Result<Self, WireError> {
                let mut read = Self::default();
                $(read.$plain = body.take()?;)*
                $($(read.$nested = OldFields::read(body)?;)*)?
                Ok(read)
            }
        }
    )*};
}

old_fields! {
    NodeStatus { node name cluster generation uptime_ms shards ring_hash; peers keyspaces hints wal }
    PeerStatus { node alive since_ms rtt_us in_flight why_down }
    KeyspaceStatus { id name n keys tombstones bytes }
    HintStatus { target durable bytes oldest_wall_ms }
    WalStatus {
        sync inline_sync appended_lsn durable_lsn segments bytes syncs synced_records sync_us
        checkpoint replay_lsn failed
    }
}

impl<T: OldFields> OldFields for Vec<T> {
    fn write(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
        out.put(&self.len())?;
        self.iter().try_for_each(|item| item.write(out))
    }

    fn read(body: &mut Body<'_>) -> Result<Self, WireError> {
        (0..body.take::<usize>()?).map(|_| T::read(body)).collect()
    }
}

/// Turns the facts in the fields of `status` into counters, and those in its counters into fields.
///
/// A status has them in only one of these places, so this converts in both directions. 0.8.0 knows no other facts.
fn exchange(status: &mut NodeStatus) {
    let mut counters = Counters(take(&mut status.counters).into_iter().collect());
    let conditions = &mut status.conditions;
    counters.names("awaited_peer:", &mut conditions.awaited_peers);
    counters.names("overloaded_node:", &mut conditions.overloaded_nodes);
    counters.names("other_lineage:", &mut conditions.other_lineages);
    counters.names("peer_went_back:", &mut conditions.peers_gone_back);
    counters.names("peer_kept_newer:", &mut conditions.peers_kept_newer);
    counters.names("not_replaced:", &mut conditions.not_replaced);
    counters.names("needs_restart:", &mut conditions.needs_restart);
    counters.names("listener_keyspace_missing:", &mut conditions.missing_keyspaces);
    counters.names("user_edit_ignored:", &mut conditions.ignored_user_edits);
    counters.names("user_outdated:", &mut conditions.outdated_users);
    counters.names("replaced_data:", &mut conditions.replaced_data);
    counters.name("value_limit_of_peer:", &mut conditions.value_limit_peer);
    counters.name("value_limit_of_setting:", &mut conditions.value_limit_setting);
    counters.name("version:", &mut status.version);
    counters.map("slow_ping_ms:", &mut conditions.slow_ping_ms);
    counters.map("slow_sync_ms:", &mut conditions.slow_sync_ms);
    counters.map("protocol_of_peer:", &mut conditions.peer_protocols);
    counters.map("refused_protocol:", &mut conditions.refused_protocols);
    counters.map("shard_stalled_seconds:", &mut conditions.shard_stalled_seconds);
    counters.map("replication_lag_ms:", &mut status.replication_lag_ms);
    counters.voter("unconfirmed_voter:", &mut conditions.unconfirmed_voter);
    counters.settings("differing_setting:", &mut conditions.differing_settings);
    counters.snapshots(&mut status.snapshots);
    for (at, count) in status.latency.iter_mut().enumerate() {
        counters.count(format!("key_requests_latency_bucket_{at}"), count);
    }
    status.keyspaces.iter_mut().for_each(|keyspace| counters.keyspace(keyspace));
    status.counters = counters.0.into_iter().collect();
}

/// The counters of a status. Each method exchanges a field for its counters.
struct Counters(BTreeMap<String, u64>);

impl Counters {
    fn keyspace(&mut self, keyspace: &mut KeyspaceStatus) {
        let named = |prefix: &str| format!("{prefix}{}", keyspace.name);
        self.count(named("keys_expiring_"), &mut keyspace.expiring);
        self.count(named("keys_expired_"), &mut keyspace.expired);
        self.count(named("keys_reserved:"), &mut keyspace.reserved);
        self.count(format!("large_collection_bytes:{}", keyspace.id.0), &mut keyspace.large_collection_bytes);
        keyspace.is_read_only = self.one(named("read_only:"), keyspace.is_read_only.then_some(1)).is_some();
        keyspace.lacks_pages = self.one(named("pages_missing:"), keyspace.lacks_pages.then_some(1)).is_some();
        keyspace.evicted_keys = self.one(named("evicted_keys:"), keyspace.evicted_keys);
        let runner = self.one(named("serial_runner:"), keyspace.runner.map(|node| node.0.into()));
        keyspace.runner = runner.map(|number| NodeId(number as u32));
        let is_stuck = self.one(named("nothing_to_evict:"), keyspace.has_nothing_to_evict.map(u64::from));
        keyspace.has_nothing_to_evict = is_stuck.map(|flag| flag > 0);
        for (prefix, field, settings) in [
            ("quota_max", &mut keyspace.quota_max, ["bytes_max", "keys_max"]),
            ("quota_used", &mut keyspace.quota_used, ["bytes_max", "keys_max"]),
            ("serial_refusals", &mut keyspace.serial_refusals, ["serial_time_max", "serial_work_bytes_max"]),
        ] {
            for setting in settings {
                let value = self.one(named(&format!("{prefix}:{setting}:")), field.remove(setting));
                field.extend(value.map(|value| (setting.to_owned(), value)));
            }
        }
        let mut cache = keyspace.cache.unwrap_or_default();
        for (prefix, field) in [
            ("cache_bytes_max:", &mut cache.bytes_max),
            ("keyspace_hits:", &mut cache.hits),
            ("keyspace_misses:", &mut cache.misses),
            ("oldest_key_age_ms:", &mut cache.oldest_age_ms),
            ("cache_expired_bytes:", &mut cache.expired_bytes),
        ] {
            *field = self.one(named(prefix), keyspace.cache.and(Some(*field))).unwrap_or(0);
        }
        keyspace.cache = (cache.bytes_max > 0).then_some(cache);
    }

    fn snapshots(&mut self, field: &mut Vec<SnapshotSummary>) {
        let (damaged, intact): (Vec<_>, _) = field.iter().partition(|it| it.damage.is_some());
        let bytes = self.all("snapshot_bytes:", intact.iter().map(|it| (&it.name, it.bytes)));
        let created = self.all("snapshot_created_ms:", intact.iter().map(|it| (&it.name, it.created_ms)));
        let damaged = self.all("snapshot_damaged:", damaged.iter().map(|it| (&it.name, 1)));
        let intact = |((name, bytes), (_, created_ms))| SnapshotSummary {
            name,
            created_ms,
            bytes,
            ..Default::default()
        };
        let broken = |(name, _)| SnapshotSummary { name, damage: Some(String::new()), ..Default::default() };
        *field = zip(bytes, created).map(intact).chain(damaged.into_iter().map(broken)).collect();
    }

    /// The label is `SETTING:NODE:VALUE`, where the value of a secret is `#` and its number.
    fn settings(&mut self, prefix: &str, field: &mut Vec<DifferingSetting>) {
        let label = |DifferingSetting { setting, node, value, age_seconds }| match value {
            ShownValue::Text(text) => (format!("{setting}:{node}:{text}"), age_seconds),
            ShownValue::Secret(number) => (format!("{setting}:{node}:#{number}"), age_seconds),
        };
        let parse = |(label, age_seconds): (String, u64)| {
            let [setting, node, text] =
                label.splitn(3, ':').map(str::to_owned).collect::<Vec<_>>().try_into().ok()?;
            let secret = text.strip_prefix('#').and_then(|number| number.parse().ok());
            let value = secret.map_or(ShownValue::Text(text), ShownValue::Secret);
            Some(DifferingSetting { setting, node, value, age_seconds })
        };
        *field = self.all(prefix, field.drain(..).map(label)).into_iter().filter_map(parse).collect();
    }

    /// The label is `VOTER:PEER`.
    fn voter(&mut self, prefix: &str, field: &mut Option<(String, String)>) {
        let mut label = field.take().map(|(voter, peer)| format!("{voter}:{peer}"));
        self.name(prefix, &mut label);
        *field = label.as_ref().and_then(|it| it.split_once(':')).map(|(a, b)| (a.to_owned(), b.to_owned()));
    }

    fn name(&mut self, prefix: &str, field: &mut Option<String>) {
        *field = self.all(prefix, zip(field.take(), repeat(1))).pop().map(|(name, _)| name);
    }

    fn names(&mut self, prefix: &str, field: &mut BTreeSet<String>) {
        *field = self.all(prefix, zip(take(field), repeat(1))).into_iter().map(|(name, _)| name).collect();
    }

    fn map<K: Display + FromStr + Ord>(&mut self, prefix: &str, field: &mut BTreeMap<K, u64>) {
        let found = self.all(prefix, take(field));
        field.extend(found.into_iter().filter_map(|(label, value)| Some((label.parse().ok()?, value))));
    }

    /// A count of 0 is left out.
    fn count(&mut self, name: String, field: &mut u64) {
        *field = self.one(name, Some(*field).filter(|count| *count > 0)).unwrap_or(0);
    }

    /// Replaces the counter `name` by `new`, and returns the old one.
    fn one(&mut self, name: String, new: Option<u64>) -> Option<u64> {
        if let Some(new) = new { self.0.insert(name, new) } else { self.0.remove(&name) }
    }

    /// Replaces all counters that begin with `prefix` by `new`, and returns the old ones. A label follows the prefix.
    fn all(
        &mut self,
        prefix: &str,
        new: impl IntoIterator<Item = (impl Display, u64)>,
    ) -> Vec<(String, u64)> {
        let old = self.0.extract_if(.., |name, _| name.starts_with(prefix));
        let old = old.map(|(name, value)| (name[prefix.len()..].to_owned(), value)).collect();
        self.0.extend(new.into_iter().map(|(label, value)| (format!("{prefix}{label}"), value)));
        old
    }
}
