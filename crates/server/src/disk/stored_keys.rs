//! Looks for keys and settings in a data directory without starting its node.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use quorate_membership::Saved;
use quorate_store::disk::{Manifest, for_each_record, read_topology, wal_dir};
use quorate_store::log::{LogEntry, decode};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Evict, KeyspaceId, RecordRef};
use quorate_wal::{Io, StdIo, inspect};

use quorate_config::Config;

/// How the keyspaces in a data directory differ from those that the configuration of a single node promises.
#[derive(Debug, PartialEq, Eq)]
pub enum OtherKind {
    /// They keep their keys, and the configuration is that of a cache.
    KeepsKeys,
    /// The configured keyspace is a cache, and the configuration has none.
    Cache,
    /// They are serial and evict, and those of the configuration don't.
    Evicting,
    /// Those with these names are not serial.
    Ordinary(Vec<String>),
}

/// How `dir` differs from `config` in a way that a start would not mend. `None` also if it is new or can't be read.
pub fn other_kind(config: &Config, dir: &Path) -> Option<OtherKind> {
    let saved = Saved::decode(&read_topology(&StdIo, dir).ok()??, None).ok()?;
    let wanted = config.configured_keyspaces().into_iter().next()?;
    let actual = saved.topology.keyspace(wanted.id)?.spec();
    // `evict` can be altered, so it is compared with the configuration of the last start.
    let last = saved.configured.get(&wanted.id)?;
    let has_evicted = last.evict != Evict::None;
    if actual.is_cache() && !wanted.is_cache() {
        return Some(OtherKind::Cache);
    }
    if has_evicted && !wanted.evicts_at_quota() {
        return Some(OtherKind::Evicting);
    }
    if (wanted.is_cache() && !actual.is_cache()) || (wanted.evicts_at_quota() && !has_evicted) {
        return Some(OtherKind::KeepsKeys);
    }
    // Once the node has run as a serial one, an ordinary database is the operator's choice.
    let names = if last.serial { vec![wanted.name.clone()] } else { config.resp.databases.all(&wanted.name) };
    let is_ordinary = |name: &String| {
        saved.topology.keyspace(KeyspaceId::of_name(name)).is_some_and(|it| !it.spec().is_serial())
    };
    let ordinary: Vec<String> = names.into_iter().filter(is_ordinary).collect();
    (wanted.is_serial() && !ordinary.is_empty()).then_some(OtherKind::Ordinary(ordinary))
}

/// Whether the last checkpoint in `dir` or the log after it has a value of a client. It only reads, so a node may be running there.
pub fn has_keys(dir: &Path) -> bool {
    let io: Arc<dyn Io> = Arc::new(StdIo);
    let Ok(Some(manifest)) = Manifest::read(&*io, dir) else { return false };
    let Ok(Some(topology)) = read_topology(&*io, dir) else { return false };
    let Ok(saved) = Saved::decode(&topology, None) else { return false };
    let is_value = |keyspace, key: &[u8], record: RecordRef<'_>| {
        saved.topology.keyspace(keyspace).is_some()
            && record.value.is_some()
            && !key.starts_with(&RESERVED_KEY_PREFIX)
    };
    let mut is_found = false;
    // Damage is reported by the node that starts there.
    let _ = for_each_record(&*io, dir, |keyspace, key, record| {
        is_found = is_value(keyspace, key, record);
        if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    if !is_found && let Ok(Some(mut log)) = inspect::records(&io, &wal_dir(dir), manifest.replay_point.next())
    {
        while !is_found && let Ok(Some(entry)) = log.next_record() {
            if let Ok(
                LogEntry::Mutation { keyspace, key, record }
                | LogEntry::Vote { keyspace, key, record: Some(record), .. },
            ) = decode(entry.kind, entry.payload)
            {
                is_found = is_value(keyspace, key, record);
            }
        }
    }
    is_found
}
