//! Looks for keys and settings in a data directory without starting its node.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use quorate_membership::Saved;
use quorate_store::disk::{Manifest, for_each_record, read_topology, wal_dir};
use quorate_store::log::{LogEntry, decode};
use quorate_types::RecordRef;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_wal::{Io, StdIo, inspect};
use quorate_wire::{Evict, KeyspaceSpec};

use crate::config::Config;

/// Whether `config` has a keyspace with `evict`, if that differs from the configuration with which `dir` was last used.
pub fn new_eviction(config: &Config, dir: &Path) -> Option<bool> {
    let saved = Saved::decode(&read_topology(&StdIo, dir).ok()??, None).ok()?;
    let has_evicted = saved.configured.values().any(|(_, options)| options.evict != Evict::None);
    Some(config.configured_keyspaces().iter().any(KeyspaceSpec::evicts_at_quota))
        .filter(|it| *it != has_evicted)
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
