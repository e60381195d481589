//! The sources of scripts that a node knows, for `EVALSHA`.
//!
//! There are two generations. A source that is used moves to the recent one. When that is full, the older one is evicted.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// The limit `script_cache_bytes_max`.
pub(crate) const CACHE_BYTES_MAX: usize = 16 << 20;
/// An estimate of the memory of an entry without its source.
const ENTRY_BYTES: usize = 128;

/// The name of a script.
pub(crate) type Sha1 = [u8; 20];

pub(crate) fn sha1(source: &[u8]) -> Sha1 {
    sha1_smol::Sha1::from(source).digest().bytes()
}

/// Which key the calls of a script have used on this node. It only ever changes to a later variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyUse {
    Unknown,
    /// No other than the first in `KEYS`.
    First,
    /// At least one call has used another.
    Other,
    /// At least one call has used two, and has become a transaction.
    Several,
}

/// A script that the node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cached {
    pub(crate) source: Bytes,
    pub(crate) traits: Traits,
}

/// What the node knows of the calls of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(crate) struct Traits {
    pub(crate) key_use: KeyUse,
    /// Whether it [may call](quorate_commands::may_ask) commands on the node.
    pub(crate) may_ask: bool,
    /// Whether it may use the reply of `PUBLISH`.
    pub(crate) needs_receivers: bool,
    pub(crate) uses_only_declared_keys: bool,
    /// Whether it has `FLUSHALL` as a literal.
    pub(crate) may_flush_all: bool,
}

impl Cached {
    pub(crate) fn new(source: Bytes) -> Cached {
        let may_flush_all = source
            .split(|byte| matches!(byte, b'\'' | b'"'))
            .any(|text| text.eq_ignore_ascii_case(b"flushall"));
        Cached {
            traits: Traits {
                key_use: KeyUse::Unknown,
                may_ask: quorate_commands::may_ask(&source),
                needs_receivers: quorate_commands::Question::needs_receivers(&source),
                uses_only_declared_keys: quorate_commands::uses_only_declared_keys(&source),
                may_flush_all,
            },
            source,
        }
    }
}

/// A bounded cache of sources, which all connections of a node share.
#[derive(Debug, Default)]
pub struct ScriptCache(Mutex<Generations>);

#[derive(Debug, Default)]
struct Generations {
    recent: BTreeMap<Sha1, Cached>,
    recent_bytes: usize,
    older: BTreeMap<Sha1, Cached>,
    evictions: u64,
}

impl ScriptCache {
    /// Keeps a copy of `source`, and returns that.
    pub fn insert(&self, source: &[u8]) -> Bytes {
        let (sha, source) = (sha1(source), Bytes::copy_from_slice(source));
        let mut generations = self.lock();
        generations.script(sha).unwrap_or_else(|| generations.add(sha, Cached::new(source))).source
    }

    /// Forgets all sources.
    pub fn clear(&self) {
        let mut generations = self.lock();
        *generations = Generations { evictions: generations.evictions, ..Generations::default() };
    }

    /// The number of sources that were evicted since the last call.
    pub fn take_evictions(&self) -> u64 {
        std::mem::take(&mut self.lock().evictions)
    }

    pub(crate) fn script(&self, sha: Sha1) -> Option<Cached> {
        self.lock().script(sha)
    }

    /// Notes which key a call of the script has used.
    pub(crate) fn remember(&self, sha: Sha1, key_use: KeyUse) {
        if let Some(cached) = self.lock().recent.get_mut(&sha) {
            cached.traits.key_use = cached.traits.key_use.max(key_use);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Generations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Generations {
    fn script(&mut self, sha: Sha1) -> Option<Cached> {
        self.recent.get(&sha).cloned().or_else(|| self.older.remove(&sha).map(|script| self.add(sha, script)))
    }

    fn add(&mut self, sha: Sha1, script: Cached) -> Cached {
        let bytes = ENTRY_BYTES + script.source.len();
        if self.recent_bytes + bytes > CACHE_BYTES_MAX / 2 {
            self.evictions += self.older.len() as u64;
            self.older = std::mem::take(&mut self.recent);
            self.recent_bytes = 0;
        }
        self.recent_bytes += bytes;
        self.recent.insert(sha, script.clone());
        script
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_evicts_the_sources_that_are_not_used() {
        let cache = ScriptCache::default();
        let large = Cached { source: vec![0; CACHE_BYTES_MAX / 5].into(), ..Cached::new(Bytes::new()) };
        cache.insert(b"used");
        cache.insert(b"unused");
        for name in 0..10 {
            cache.lock().add([name; 20], large.clone());
            assert_eq!(cache.script(sha1(b"used")), Some(Cached::new("used".into())));
        }
        assert_eq!((cache.script(sha1(b"unused")), cache.take_evictions()), (None, 7));
    }
}
