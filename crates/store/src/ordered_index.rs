//! The keys of an ordered keyspace by their bytes. This index is derived from the tables, and exists only in memory.
//!
//! It holds tokens, not keys or slots: each key would be in memory twice, and slots move. So an overwrite, a read and the eviction
//! of a value never touch it. The [`tree`] has one key for each token. Any further key with that token is kept aside, whole.
//!
//! An index for existing records is built in steps, in the order of their tokens, and is freed in steps too.
//!
//! Invariant: of the tokens that it [covers](Phase::covers), it has exactly the keys of the tables. That includes tombstones, and what
//! a truncation hides until it is swept.

mod leaf;
mod tables;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeSet;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;

use quorate_types::{KeyspaceId, PARTITIONS, PartitionId, Token};

use self::leaf::{Leaf, WholeKeys};
use self::tables::{Tables, TreeKeys};
use self::tree::{BATCH, Tree};
use crate::bucket::HashedKey;
use crate::due::Notes;
use crate::held::{self, Held};
use crate::keyspace::Keyspace;
use crate::memory::Store;
use crate::slab::Slot;

/// What a key that is kept aside takes beside its own bytes.
const COLLIDING_BYTES: usize = 48;
/// A step of a build takes the keys of about so many full slices, which takes under a millisecond.
const STEP_SLICES: usize = 2;
/// A step visits at most so many slices of a build, or leaves that it frees.
const STEP_VISITS: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// It has the keys whose tokens are below this one.
    Building(Token),
    Complete,
    /// It follows no change. If the keyspace is ordered again, a new index begins when this one is gone.
    Freeing,
}

impl Phase {
    /// Whether the keys with this token belong into the index now.
    #[inline]
    fn covers(self, token: Token) -> bool {
        match self {
            Phase::Building(next) => token < next,
            Phase::Complete => true,
            Phase::Freeing => false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct OrderedIndex {
    phase: Phase,
    /// Whether the keyspace is ordered.
    is_wanted: bool,
    tree: Tree,
    /// The newest keys, until they are a whole batch for the tree.
    waiting: Vec<Token>,
    /// The keys that met another key with their token when they were added. Among billions of keys, a few do by chance.
    colliding: BTreeSet<Box<[u8]>>,
    colliding_bytes: usize,
}

impl OrderedIndex {
    fn new(phase: Phase) -> OrderedIndex {
        let (tree, waiting, colliding) = Default::default();
        OrderedIndex { phase, is_wanted: true, tree, waiting, colliding, colliding_bytes: 0 }
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        self.tree.bytes() + self.colliding_bytes
    }

    /// Adds keys that the tables have and it lacks.
    fn add(&mut self, new: &[HashedKey<'_>], tables: Tables<'_>) {
        let phase = self.phase;
        let covered = || new.iter().copied().filter(|hashed| phase.covers(hashed.token));
        // This comes first for all keys, or a search in the tree could take one of them for the key of an entry.
        for HashedKey { token, key } in covered() {
            if tables.find_by_token(token, |other| other != key).is_some() {
                self.colliding.insert(key.into());
                self.colliding_bytes += key.len() + COLLIDING_BYTES;
            }
        }
        let keys = TreeKeys(tables, &self.colliding);
        for hashed in covered().filter(|hashed| !self.colliding.contains(hashed.key)) {
            self.waiting.push(hashed.token);
            if let Ok(batch) = <[Token; BATCH]>::try_from(&self.waiting[..]) {
                self.tree.insert(&batch.map(|token| HashedKey { token, key: keys.key(token) }), &keys);
                self.waiting.clear();
            }
        }
    }

    /// Removes keys that have left the tables.
    fn remove<'k>(&mut self, gone: impl Iterator<Item = HashedKey<'k>>, tables: Tables<'_>) {
        let (mut in_tree, mut in_small_leaves) = (Vec::new(), Vec::new());
        for hashed in gone {
            if self.colliding.remove(hashed.key) {
                self.colliding_bytes -= hashed.key.len() + COLLIDING_BYTES;
            } else if let Some(at) = self.waiting.iter().position(|token| *token == hashed.token) {
                self.waiting.swap_remove(at);
            } else {
                in_tree.push(hashed);
            }
        }
        in_tree.chunks(BATCH).for_each(|batch| self.tree.remove(batch, &mut in_small_leaves));
        // A join reads whole keys, so it waits until each entry has its record again.
        for key in in_small_leaves {
            self.tree.rebalance(key, &TreeKeys(tables, &self.colliding));
        }
    }

    /// Adds the keys from the token `next` to the end of its slice. Returns their number.
    fn add_slice(&mut self, next: Token, tables: Tables<'_>) -> usize {
        let (tokens, slice) =
            tables.bucket(next).slices.starting_at(next).next().expect("each token has a slice");
        let partition = usize::from(next.partition().0) + tables.config.shards;
        self.phase = match tokens.end().0.checked_add(1).map(Token) {
            Some(after) if after.partition() == next.partition() => Phase::Building(after),
            _ if partition < PARTITIONS => Phase::Building(PartitionId(partition as u16).first_token()),
            _ => Phase::Complete,
        };
        let count = slice.prefetch(Notes::ALL, tables.records);
        let keys = slice.stored(Notes::ALL, tables.records).map(|stored| tables.hashed(held::key_of(stored)));
        // Slices may have been joined since the last step.
        self.add(&keys.filter(|hashed| hashed.token >= next).collect::<Vec<_>>(), tables);
        count
    }

    /// Frees a small part, if any is left.
    fn free_part(&mut self) -> Option<()> {
        self.tree.free_leaf().or_else(|| {
            self.colliding_bytes -= self.colliding.pop_last()?.len() + COLLIDING_BYTES;
            Some(())
        })
    }

    /// The keys from the `border` of a leaf up to the next one, in order, with their stored records.
    fn read_leaf<'a>(&'a self, border: &[u8], leaf: &Leaf, tables: Tables<'a>) -> Vec<(Token, &'a [u8])> {
        let keys = TreeKeys(tables, &self.colliding);
        (0..leaf.len()).step_by(BATCH).for_each(|first| keys.prefetch(leaf.tokens().skip(first)));
        let mut found: Vec<_> = leaf.tokens().map(|token| (token, keys.stored(token))).collect();
        let range = (Included(border), self.tree.border_after(border).map_or(Unbounded, Excluded));
        let waiting = self.waiting.iter().map(|token| (*token, keys.stored(*token)));
        found.extend(
            waiting.filter(|(_, stored)| RangeBounds::<[u8]>::contains(&range, held::key_of(stored))),
        );
        for hashed in self.colliding.range::<[u8], _>(range).map(|key| tables.hashed(key)) {
            found.push((hashed.token, tables.find(hashed).expect("each key of the index is in a table")));
        }
        if found.len() > leaf.len() {
            found.sort_by_key(|(_, stored)| held::key_of(stored));
        }
        found
    }
}

impl Keyspace {
    /// Adds keys that have just got their first record to the index, if there is one.
    #[inline(never)]
    pub fn index_new_keys(&mut self, new: &[HashedKey<'_>]) {
        if let Some((index, tables)) = self.index_mut() {
            index.add(new, tables);
        }
    }

    /// Removes the keys in these `unused` slots from the index, unless the tables have another slot for them.
    pub fn unindex_removed_keys(&mut self, unused: &[Slot]) {
        if let Some((index, tables)) = self.index_mut() {
            let (phase, keys) =
                (index.phase, unused.iter().map(|slot| held::key_of(tables.records.get(*slot))));
            let covered = keys.map(|key| tables.hashed(key)).filter(|hashed| phase.covers(hashed.token));
            index.remove(covered.filter(|hashed| tables.find(*hashed).is_none()), tables);
        }
    }

    fn index_mut(&mut self) -> Option<(&mut OrderedIndex, Tables<'_>)> {
        let tables = Tables { buckets: &self.buckets, records: &self.records, config: self.config };
        Some((self.ordered_index.as_deref_mut()?, tables))
    }

    fn index(&self) -> Option<(&OrderedIndex, Tables<'_>)> {
        let tables = Tables { buckets: &self.buckets, records: &self.records, config: self.config };
        Some((self.ordered_index.as_deref().filter(|index| index.phase != Phase::Freeing)?, tables))
    }

    /// Whether it has an index that is kept up to date, or will have one.
    #[inline]
    pub fn is_ordered(&self) -> bool {
        self.ordered_index.as_ref().is_some_and(|index| index.is_wanted)
    }

    fn is_indexing(&self) -> bool {
        self.ordered_index.as_ref().is_some_and(|index| index.phase != Phase::Complete)
    }

    fn begin_index(&mut self) {
        let first = PartitionId(self.config.shard as u16).first_token();
        let is_empty = self.buckets.allocated().is_empty();
        let phase = if is_empty { Phase::Complete } else { Phase::Building(first) };
        self.ordered_index = Some(Box::new(OrderedIndex::new(phase)));
    }

    /// One step of building or freeing its index.
    fn continue_indexing(&mut self) {
        let (records_max, mut records) = (STEP_SLICES * self.slicing.records(), 0);
        for _ in 0..STEP_VISITS {
            let Some((index, tables)) = self.index_mut().filter(|_| records < records_max) else { break };
            match index.phase {
                Phase::Building(next) => records += index.add_slice(next, tables),
                Phase::Complete => break,
                Phase::Freeing => match index.free_part() {
                    Some(()) => {}
                    None if index.is_wanted => self.begin_index(),
                    None => self.ordered_index = None,
                },
            }
        }
        self.slicing.count_examined(records);
    }
}

impl Store {
    /// What a key takes in an ordered index, on average.
    pub const ORDERED_KEY_BYTES: u64 = 21;

    /// Keeps an ordered index of these keyspaces from now on, and of no others. [`Store::continue_indexing`] builds and frees them.
    pub fn set_ordered(&mut self, keyspaces: &[KeyspaceId]) {
        for &id in keyspaces {
            self.keyspace(id);
        }
        for keyspace in self.keyspaces.those_mut(|id, it| it.is_ordered() != keyspaces.contains(&id)) {
            match &mut keyspace.ordered_index {
                Some(index) => (index.is_wanted, index.phase) = (!index.is_wanted, Phase::Freeing),
                None => keyspace.begin_index(),
            }
        }
    }

    /// Builds or frees a part of one index, in under a millisecond. Returns whether more is left.
    pub fn continue_indexing(&mut self) -> bool {
        if let Some(keyspace) = self.keyspaces.those_mut(|_, keyspace| keyspace.is_indexing()).next() {
            keyspace.continue_indexing();
        }
        self.keyspaces.values().any(Keyspace::is_indexing)
    }

    /// Whether all partitions are loaded, and the ordered index of `keyspace` has all their keys.
    pub fn is_all_indexed(&self, keyspace: KeyspaceId) -> bool {
        let index = self.keyspaces.get(&keyspace).and_then(Keyspace::index);
        !self.is_loading() && index.is_some_and(|(index, _)| index.phase == Phase::Complete)
    }

    /// The keys within `range` in the order of their bytes, each with its token and what [`Store::held`] returns for it. They are
    /// complete and current only if [`Store::is_all_indexed`].
    ///
    /// No key is skipped, not even a tombstone or one that a truncation hides. So the number of items bounds the work, and each key
    /// can be a cursor. It reads a leaf of some dozen keys at a time.
    pub fn keys_in_order<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: (Bound<&'a [u8]>, Bound<&'a [u8]>),
    ) -> impl DoubleEndedIterator<Item = (Token, &'a [u8], Held<'a>)> {
        let indexed = self.keyspaces.get(&keyspace).and_then(|keyspace| Some((keyspace, keyspace.index()?)));
        indexed.into_iter().flat_map(move |(keyspace, (index, tables))| {
            let stored = index.tree.leaves(range).flat_map(move |(border, leaf)| {
                keyspace.slicing.count_examined(leaf.len());
                index.read_leaf(border, leaf, tables)
            });
            stored.filter_map(move |(token, stored)| {
                let key =
                    Some(held::key_of(stored)).filter(|key| RangeBounds::<[u8]>::contains(&range, *key))?;
                Some((token, key, keyspace.visible(Some(stored)).expect("a stored key has a record")))
            })
        })
    }

    /// The memory of all ordered indexes. It is a part of [`MemoryUse::index_bytes`](crate::MemoryUse::index_bytes).
    pub fn ordered_index_bytes(&self) -> u64 {
        self.keyspaces.usage().ordered_index_bytes
    }

    /// Reads all keys of `keyspace`, and returns the invariant of its ordered index that does not hold, if any.
    pub fn check_ordered_index(&self, keyspace: KeyspaceId) -> Result<(), &'static str> {
        let Some((index, tables)) = self.keyspaces.get(&keyspace).and_then(Keyspace::index) else {
            return Ok(());
        };
        if !index.tree.is_valid(&TreeKeys(tables, &index.colliding)) {
            return Err("the leaves of an ordered index don't describe their keys");
        }
        let keys = tables.buckets.allocated().iter().flat_map(|bucket| bucket.visible(tables.records, None));
        let mut keys: Vec<_> =
            keys.map(|(key, _)| key).filter(|key| index.phase.covers(tables.hashed(key).token)).collect();
        keys.sort_unstable();
        let leaves = index.tree.leaves((Unbounded, Unbounded));
        let indexed = leaves.flat_map(|(border, leaf)| index.read_leaf(border, leaf, tables));
        let is_exact = indexed.map(|(_, stored)| held::key_of(stored)).eq(keys);
        is_exact.then_some(()).ok_or("an ordered index does not have the keys of its tables")
    }
}
