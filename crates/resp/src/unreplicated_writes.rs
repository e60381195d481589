//! The flushes and the keys of writes that some replicas had not acknowledged at the time of the reply, for `WAIT`.
//!
//! Invariants:
//! - all such keys since the last successful `WAIT` are stored, unless they exceed [`KEYS_BYTES_MAX`], which is recorded.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use quorate_commands::{OwnedArgs, Span};
use quorate_types::{KeyspaceId, PARTITIONS, Timestamp, WriteOutcome};
use quorate_wire::{KeyCounts, ResponseBody};

use crate::key_request::KeyRequest;
use crate::order::Mode;
use crate::settings::ServerInfo;

/// Bytes of stored keys. Above, `WAIT` returns the number of acknowledgements at the time of the replies.
const KEYS_BYTES_MAX: usize = 2 << 10;

/// The keys that the next `WAIT` must check, because a replica may still lack their writes.
#[derive(Debug, Default)]
pub(crate) struct UnreplicatedWrites {
    keys: BytesMut,
    ends: Vec<u32>,
    are_keys_forgotten: bool,
    /// The lowest number of acknowledgements of these writes.
    acked: Option<u8>,
    /// The last truncation of each keyspace, and how many replicas of every key are known to have it.
    flushes: BTreeMap<KeyspaceId, (Timestamp, u8)>,
    /// Whether a `WAIT` succeeded: the next write clears the keys.
    settled: bool,
    /// Whether there was any write since [`UnreplicatedWrites::take_has_written`].
    has_written: bool,
}

impl UnreplicatedWrites {
    /// Records a finished operation.
    pub(crate) fn record(&mut self, request: &KeyRequest, about: &ServerInfo) {
        if request.mode == Mode::Read || request.changed_nothing() {
            return;
        }
        if request.is_decided() {
            self.record_decided(request, about);
        } else {
            self.record_acked(request, request.acked().unwrap_or(0), about);
        }
    }

    /// The same for a change that a majority of its voters has.
    #[inline]
    pub(crate) fn record_decided(&mut self, request: &KeyRequest, about: &ServerInfo) {
        self.record_acked(request, majority(about), about);
    }

    /// The same for a transaction that may have written `keys`.
    pub(crate) fn record_transaction(&mut self, request: &KeyRequest, keys: &[&[u8]], about: &ServerInfo) {
        let acked = if request.is_decided() { majority(about) } else { 0 };
        for key in keys {
            self.record_key(key, acked, about);
        }
    }

    /// The same for a write that `acked` replicas have.
    #[inline]
    pub(crate) fn record_acked(&mut self, request: &KeyRequest, acked: u8, about: &ServerInfo) {
        self.record_key(request.key(), acked, about);
    }

    #[inline]
    fn record_key(&mut self, key: &[u8], acked: u8, about: &ServerInfo) {
        if self.settled {
            *self = UnreplicatedWrites::default();
        }
        self.has_written = true;
        if usize::from(acked) >= about.replicas {
            return;
        }
        self.acked = Some(self.acked.map_or(acked, |least| least.min(acked)));
        // In a serial keyspace, a program does not tell which records it has written.
        if about.is_serial || self.are_keys_forgotten || self.keys.len() + key.len() > KEYS_BYTES_MAX {
            return self.forget_keys();
        }
        self.keys.extend_from_slice(key);
        self.ends.push(self.keys.len() as u32);
    }

    /// Records the response to a truncation of `keyspace`.
    pub(crate) fn record_flush(&mut self, keyspace: &str, response: &ResponseBody, about: &ServerInfo) {
        let &ResponseBody::Write(
            WriteOutcome::Written { version, acked, .. }
            | WriteOutcome::Indeterminate { version: Some(version), acked, .. },
        ) = response
        else {
            return;
        };
        if self.settled {
            *self = UnreplicatedWrites::default();
        }
        self.has_written = true;
        if !about.existing.get(keyspace).is_some_and(|it| it.is_serial) {
            self.flushes.insert(KeyspaceId::of_name(keyspace), (version.timestamp, acked));
        } else if usize::from(acked) < about.replicas {
            // It is a commit like any other, and its version is not the mark of the replicas.
            self.acked = Some(self.acked.map_or(acked, |least| least.min(acked)));
            self.forget_keys();
        }
    }

    /// How many replicas are known to have all flushes.
    pub(crate) fn flushed(&self) -> u8 {
        self.flushes.values().map(|(_, acked)| *acked).min().unwrap_or(u8::MAX)
    }

    pub(crate) fn flushed_keyspaces(&self) -> Vec<KeyspaceId> {
        self.flushes.keys().copied().collect()
    }

    /// Takes what all nodes have reported for [`UnreplicatedWrites::flushed_keyspaces`].
    pub(crate) fn on_counted(&mut self, counted: &[KeyCounts], about: &ServerInfo) {
        for ((truncated, acked), counts) in self.flushes.values_mut().zip(counted) {
            // Unless all copies are there, some key may have a replica on each member that is missing.
            let is_complete = counts.partitions >= (about.replicas * PARTITIONS) as u64;
            let missing =
                if is_complete { 0 } else { about.names.len().saturating_sub(counts.nodes as usize) };
            if counts.truncated >= truncated.0 {
                *acked = (about.replicas.saturating_sub(missing) as u8).max(*acked);
            }
        }
    }

    pub(crate) fn take_has_written(&mut self) -> bool {
        std::mem::take(&mut self.has_written)
    }

    /// Keeps only the lowest number of acknowledgements.
    pub(crate) fn forget_keys(&mut self) {
        (self.keys, self.ends, self.are_keys_forgotten) = (BytesMut::new(), Vec::new(), self.acked.is_some());
    }

    /// A `WAIT` succeeded.
    pub(crate) fn settle(&mut self) {
        self.settled = true;
    }

    /// How many of `replicas` are known to have all writes, and the keys to check for more.
    pub(crate) fn known(&self, replicas: usize) -> (usize, Option<OwnedArgs>) {
        let Some(acked) = self.acked else { return (replicas, None) };
        if self.are_keys_forgotten {
            return (usize::from(acked), None);
        }
        let mut from = 0;
        let keys = self.ends.iter().map(|&to| (std::mem::replace(&mut from, to), to));
        // Each key once, because the checks of one key would wait for each other.
        let mut seen = BTreeSet::new();
        let keys = keys.filter(|&(from, to)| seen.insert(&self.keys[from as usize..to as usize]));
        // An empty command name.
        let spans: Box<[Span]> = std::iter::once((0, 0)).chain(keys).collect();
        (usize::from(acked), Some(OwnedArgs::new(Bytes::copy_from_slice(&self.keys), spans)))
    }
}

/// How many replicas decide a change.
fn majority(about: &ServerInfo) -> u8 {
    about.datacenters.as_ref().map_or(about.replicas, |it| it.home_replicas) as u8 / 2 + 1
}
