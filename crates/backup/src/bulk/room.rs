//! Tells whether some keys can be written into a keyspace that evicts without any key being evicted.
//!
//! Such a keyspace refuses no write, so the keys are counted first. A key that replaces another counts by the difference of their
//! sizes. The size of a large collection is only an estimate, and so is the memory of the nodes, so callers also compare the nodes'
//! counts of evictions afterwards.

use std::collections::BTreeMap;

use quorate_client::ScanOptions;
use quorate_status::text::{bytes, counted};
use quorate_types::{Evict, Head, Token};
use quorate_wire::KeyspaceSpec;

use super::Destination;

/// The size that a keyspace which evicts would have. Each pair has bytes and keys.
pub struct Room {
    pub(super) spec: KeyspaceSpec,
    /// What it has now, by the figures of its quota or cache, which are up to a second old.
    pub(super) reported: [u64; 2],
    /// The same by its stored copies, which include expired keys. A scan corrects that.
    pub(super) stored: [u64; 2],
    /// Whether any of its keys, or of the new ones, expires.
    pub has_expiries: bool,
    /// The bytes of each key by its hash, before and after it is written; 0 if there are none.
    pub(super) sizes: BTreeMap<Token, [i64; 2]>,
    pub(super) growth: [i64; 2],
}

/// In place of the bytes of an existing key: it stays, or is a large value that is taken to keep its size.
const UNCHANGED: i64 = -1;

impl Room {
    /// Counts that `key` gets `bytes` with its name, in place of what was counted for it before.
    pub fn add(&mut self, key: &[u8], bytes: usize) {
        self.set(key, 1, (bytes as u64).cast_signed());
    }

    fn set(&mut self, key: &[u8], at: usize, bytes: i64) {
        let growth = |[old, new]: [i64; 2]| {
            if new == 0 || old == UNCHANGED { [0; 2] } else { [new - old, (old == 0).into()] }
        };
        let sizes = self.sizes.entry(Token::of(key, 0)).or_default();
        let before = growth(*sizes);
        sizes[at] = bytes;
        self.growth = [0, 1].map(|at| self.growth[at] + growth(*sizes)[at] - before[at]);
    }

    /// Reads the sizes of the keys that the keyspace has, before any is written. Those that it can't read count as new.
    pub async fn scan(&mut self, of: &Destination) {
        let (mut scan, mut found) = (of.client.scan(ScanOptions::default(), &of.options), [0; 2]);
        while let Some(page) = scan.next().await {
            let Ok(page) = page else { return };
            for (key, record) in page.entries {
                let value = record.value.unwrap_or_default();
                let (bytes, stays) =
                    ((key.len() + value.len()) as u64, of.keeps_existing || Head::parse(&value).is_some());
                self.set(&key, 0, if stays { UNCHANGED } else { bytes.cast_signed() });
                found = [found[0] + bytes, found[1] + 1];
            }
        }
        self.stored = found;
    }

    /// Why keys would be evicted, if they would.
    pub fn shortage(&self) -> Option<String> {
        let KeyspaceSpec { name, policy, .. } = &self.spec;
        // Evictions begin at nine tenths of a quota, if there is a key that they may take.
        let may_evict = policy.evict == Evict::All || self.has_expiries;
        let of_quotas = self.spec.quotas().map(|(_, max)| if may_evict { max - max / 10 } else { max });
        let limits = self.spec.cache_bytes_max().map_or(of_quotas, |max| [max, 0]);
        let size = |at: usize| self.reported[at].max(self.stored[at]).saturating_add_signed(self.growth[at]);
        let at = (0..2).find(|at| self.growth[*at] > 0 && (1..size(*at)).contains(&limits[*at]))?;
        let [size, limit] =
            [size(at), limits[at]].map(|it| if at == 0 { bytes(it) } else { counted(it, "key") });
        let flag = if self.spec.is_cache() { "cache-bytes-max" } else { ["bytes-max", "keys-max"][at] };
        Some(format!(
            "keyspace {name} would evict keys, because it would grow to {size} and evicts above {limit}; raise its size with `kvctl keyspace alter {name} --{flag}`"
        ))
    }
}
