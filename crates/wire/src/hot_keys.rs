//! The busiest and the largest keys of a shard, a node or a cluster.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_types::{KeyspaceId, Token};
use serde::{Deserialize, Serialize};

/// The most keys of one list, of all keyspaces together. It keeps a report within a frame.
const KEYS_MAX: usize = 4_096;
/// With fewer samples, a key may have been drawn by chance.
const SAMPLES_MIN: u64 = 3;

/// A key in a report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyName {
    /// Its keyspace.
    pub keyspace: KeyspaceId,
    /// Its first [`KeyName::BYTES_MAX`] bytes.
    pub start: Bytes,
    /// If the key is longer, its hash, which tells it from others with the same start.
    pub hash: Option<u64>,
}

impl KeyName {
    /// The most bytes of a key that a report has.
    pub const BYTES_MAX: usize = 256;

    /// The name of `key`, which does not keep its buffer alive.
    pub fn new(keyspace: KeyspaceId, key: &[u8]) -> KeyName {
        let start = Bytes::copy_from_slice(&key[..key.len().min(KeyName::BYTES_MAX)]);
        KeyName { keyspace, start, hash: (key.len() > KeyName::BYTES_MAX).then(|| Token::of(key, 0).0) }
    }
}

/// The requests for a key within [`HotKeys::WINDOW_MS`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BusyKey {
    /// The key.
    pub name: KeyName,
    /// An estimate of its reads.
    pub reads: u64,
    /// An estimate of the requests that may have written it.
    pub writes: u64,
    /// The sampled requests on which the estimates rest.
    pub samples: u64,
}

impl BusyKey {
    /// One sampled request, which stands for these reads and writes.
    pub fn of_sample(name: KeyName, reads: u64, writes: u64) -> BusyKey {
        BusyKey { name, reads, writes, samples: 1 }
    }

    /// Its reads and writes.
    pub fn requests(&self) -> u64 {
        self.reads.saturating_add(self.writes)
    }
}

/// The size of a stored key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LargeKey {
    /// The key.
    pub name: KeyName,
    /// The bytes of its value. With `elements`, this is only a guess by which it is ranked.
    pub bytes: u64,
    /// The length of a collection or stream that is stored in pages, whose size no single record has.
    pub elements: Option<u64>,
}

impl LargeKey {
    /// The key with this size.
    pub fn new(name: KeyName, bytes: u64, elements: Option<u64>) -> LargeKey {
        LargeKey { name, bytes, elements }
    }
}

/// The busiest and the largest keys, each in descending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HotKeys {
    /// An estimate of the requests for all keys within [`HotKeys::WINDOW_MS`].
    pub requests: u64,
    /// The keys with the most requests.
    pub busiest: Vec<BusyKey>,
    /// The keys with the largest values.
    pub largest: Vec<LargeKey>,
    /// The largest share of its partitions that any shard left out of its last search for large keys, in percent.
    pub unsearched_percent: u8,
    /// The keyspaces whose keys were left out, because the user may not read them.
    pub hidden: BTreeSet<KeyspaceId>,
}

impl HotKeys {
    /// How far back requests are counted.
    pub const WINDOW_MS: u64 = 10_000;
    /// The most keys of one keyspace in each list.
    pub const PER_KEYSPACE_MAX: usize = 50;

    /// The sum of the reports of several shards or nodes. A key may be in them any number of times. Its requests add up, because
    /// each has one coordinator, and its size is that of the largest copy.
    pub fn merged(parts: impl IntoIterator<Item = HotKeys>) -> HotKeys {
        let (mut all, mut busiest, mut largest) = (HotKeys::default(), BTreeMap::new(), Vec::new());
        for part in parts {
            all.requests = all.requests.saturating_add(part.requests);
            all.unsearched_percent = all.unsearched_percent.max(part.unsearched_percent);
            all.hidden.extend(part.hidden);
            largest.extend(part.largest);
            for BusyKey { name, reads, writes, samples } in part.busiest {
                let sums: &mut [u64; 3] = busiest.entry(name).or_default();
                sums.iter_mut()
                    .zip([reads, writes, samples])
                    .for_each(|(sum, more)| *sum = sum.saturating_add(more));
            }
        }
        let busy = |(name, [reads, writes, samples]): (_, [u64; 3])| BusyKey { name, reads, writes, samples };
        all.busiest = busiest.into_iter().map(busy).collect();
        all.busiest.sort_by_key(|key| Reverse(key.requests()));
        keep_first(&mut all.busiest, |key| &key.name);
        largest.sort_by(|a, b| (b.bytes, &a.name).cmp(&(a.bytes, &b.name)));
        keep_first(&mut largest, |key| &key.name);
        HotKeys { largest, ..all }
    }

    /// The keyspaces that have keys in it.
    pub fn keyspaces(&self) -> BTreeSet<KeyspaceId> {
        let busiest = self.busiest.iter().map(|key| key.name.keyspace);
        busiest.chain(self.largest.iter().map(|key| key.name.keyspace)).collect()
    }

    /// Removes the keys of each keyspace for which `may_read` is false, and marks it as hidden.
    pub fn hide_unreadable(&mut self, mut may_read: impl FnMut(KeyspaceId) -> bool) {
        let unreadable: BTreeSet<_> = self.keyspaces().into_iter().filter(|it| !may_read(*it)).collect();
        self.busiest.retain(|key| !unreadable.contains(&key.name.keyspace));
        self.largest.retain(|key| !unreadable.contains(&key.name.keyspace));
        self.hidden.extend(unreadable);
    }

    /// Keeps what an operator is shown: at most `limit` keys in each list, of `only` this keyspace if one is given, and no key
    /// that may have been sampled by chance.
    pub fn select(&mut self, only: Option<KeyspaceId>, limit: usize) {
        let is_wanted = |keyspace| only.is_none_or(|only| only == keyspace);
        let is_certain = |key: &BusyKey| key.samples >= SAMPLES_MIN || key.samples == key.requests();
        self.busiest.retain(|key| is_wanted(key.name.keyspace) && is_certain(key));
        self.largest.retain(|key| is_wanted(key.name.keyspace));
        self.hidden.retain(|keyspace| is_wanted(*keyspace));
        self.busiest.truncate(limit);
        self.largest.truncate(limit);
    }
}

/// Keeps the first distinct keys of each keyspace. With a limit for all, one keyspace would displace the keys of a user that
/// may read only another.
fn keep_first<T>(keys: &mut Vec<T>, name: impl Fn(&T) -> &KeyName) {
    let mut kept: BTreeMap<KeyspaceId, BTreeSet<KeyName>> = BTreeMap::new();
    keys.retain(|key| {
        let of_keyspace = kept.entry(name(key).keyspace).or_default();
        of_keyspace.len() < HotKeys::PER_KEYSPACE_MAX && of_keyspace.insert(name(key).clone())
    });
    keys.truncate(KEYS_MAX);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(keyspace: u32, key: &str) -> KeyName {
        KeyName::new(KeyspaceId(keyspace), key.as_bytes())
    }

    #[test]
    fn the_requests_of_nodes_add_up_and_the_copies_of_a_key_do_not() {
        let part = |bytes| HotKeys {
            requests: 100,
            busiest: vec![BusyKey::of_sample(name(1, "k"), 30, 10)],
            largest: vec![LargeKey::new(name(1, "k"), bytes, None)],
            ..HotKeys::default()
        };
        let all = HotKeys::merged([part(5), part(7), part(5)]);
        assert_eq!(all.busiest, [BusyKey { name: name(1, "k"), reads: 90, writes: 30, samples: 3 }]);
        assert_eq!((all.requests, all.largest), (300, vec![LargeKey::new(name(1, "k"), 7, None)]));
    }

    #[test]
    fn a_busy_keyspace_does_not_displace_the_keys_of_the_one_that_a_user_may_read() {
        let busy = (0..500).map(|at| BusyKey::of_sample(name(1, &at.to_string()), 9, 0));
        let busiest = busy.chain([BusyKey::of_sample(name(2, "own"), 1, 0)]).collect();
        let mut all = HotKeys::merged([HotKeys { busiest, ..HotKeys::default() }]);
        assert_eq!(all.busiest.len(), HotKeys::PER_KEYSPACE_MAX + 1);
        all.hide_unreadable(|keyspace| keyspace == KeyspaceId(2));
        assert_eq!(all.busiest, [BusyKey::of_sample(name(2, "own"), 1, 0)]);
        assert_eq!(all.hidden, [KeyspaceId(1)].into());
    }

    #[test]
    fn long_keys_with_the_same_start_stay_apart() {
        let [first, second] = ["a", "b"].map(|end| name(1, &("k".repeat(KeyName::BYTES_MAX) + end)));
        assert_eq!((first.start.len(), &first.start), (KeyName::BYTES_MAX, &second.start));
        assert_ne!(first, second);
    }
}
