//! The keyspaces of a store, with what the store must know of all of them without visiting each.
//!
//! A keyspace leaves the sums when it is first borrowed for a change, and [`Keyspaces::settle`] adds it again. So a write only
//! checks a flag, and a question about all keyspaces visits those that have changed in this tick.
//!
//! Invariant: each keyspace is either in `changed`, or in `settled` and `by_bucket` as it is now.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use quorate_types::KeyspaceId;

use super::StoreConfig;
use crate::bucket::Slicing;
use crate::keyspace::Keyspace;
use crate::usage::Usage;

/// The keyspaces by their ids. It can be read as a map.
#[derive(Default)]
pub(crate) struct Keyspaces {
    by_id: BTreeMap<KeyspaceId, Keyspace>,
    sums: Sums,
    pub slicing: Arc<Slicing>,
    /// The number of each allocated bucket, with its keyspace.
    by_bucket: BTreeSet<(u16, KeyspaceId)>,
}

#[derive(Default)]
struct Sums {
    settled: Usage,
    changed: Vec<KeyspaceId>,
}

impl Sums {
    #[inline]
    fn before_change<'a>(&mut self, id: KeyspaceId, keyspace: &'a mut Keyspace) -> &'a mut Keyspace {
        if !keyspace.has_changed {
            self.take_out(id, keyspace);
        }
        keyspace
    }

    #[inline(never)]
    fn take_out(&mut self, id: KeyspaceId, keyspace: &mut Keyspace) {
        keyspace.has_changed = true;
        self.settled = self.settled.minus(keyspace.usage());
        self.changed.push(id);
    }
}

impl Deref for Keyspaces {
    type Target = BTreeMap<KeyspaceId, Keyspace>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.by_id
    }
}

impl Keyspaces {
    #[inline]
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "it matches `get` of the map")]
    pub fn get_mut(&mut self, id: &KeyspaceId) -> Option<&mut Keyspace> {
        Some(self.sums.before_change(*id, self.by_id.get_mut(id)?))
    }

    /// The keyspace `id`, which is created if it is unknown.
    #[inline]
    pub fn or_new(&mut self, id: KeyspaceId, config: StoreConfig) -> &mut Keyspace {
        let keyspace = self.by_id.entry(id).or_insert_with(|| {
            self.sums.changed.push(id);
            Keyspace::new(id, config, Arc::clone(&self.slicing))
        });
        self.sums.before_change(id, keyspace)
    }

    /// The first keyspace whose id is at least `from`.
    pub fn first_from(&mut self, from: KeyspaceId) -> Option<(KeyspaceId, &mut Keyspace)> {
        let (&id, keyspace) = self.by_id.range_mut(from..).next()?;
        Some((id, self.sums.before_change(id, keyspace)))
    }

    /// The keyspaces that are `wanted`, in order.
    pub fn those_mut(
        &mut self,
        wanted: impl Fn(KeyspaceId, &Keyspace) -> bool,
    ) -> impl Iterator<Item = &mut Keyspace> {
        let Keyspaces { by_id, sums, .. } = self;
        let those = by_id.iter_mut().filter(move |(id, keyspace)| wanted(**id, keyspace));
        those.map(|(id, keyspace)| sums.before_change(*id, keyspace))
    }

    pub fn remove(&mut self, id: KeyspaceId) -> Option<Keyspace> {
        self.settle();
        let keyspace = self.by_id.remove(&id)?;
        self.sums.settled = self.sums.settled.minus(keyspace.usage());
        for number in (0..keyspace.buckets.len()).filter(|number| keyspace.buckets.is_allocated(*number)) {
            self.by_bucket.remove(&(number as u16, id));
        }
        Some(keyspace)
    }

    /// Adds the changed keyspaces to the sums again. This changes no answer, only its cost.
    pub fn settle(&mut self) {
        while let Some(id) = self.sums.changed.pop() {
            let keyspace = self.by_id.get_mut(&id).expect("a keyspace is settled before it is removed");
            keyspace.has_changed = false;
            self.sums.settled = self.sums.settled.plus(keyspace.usage());
            self.by_bucket.extend(keyspace.buckets.take_new().into_iter().map(|number| (number, id)));
        }
    }

    /// The sum over all keyspaces.
    #[inline]
    pub fn usage(&self) -> Usage {
        self.sums.changed.iter().fold(self.sums.settled, |sum, id| sum.plus(self.by_id[id].usage()))
    }

    /// Those that have records or a seal in the bucket with this number, in order.
    pub fn using(&self, bucket: usize) -> Vec<KeyspaceId> {
        let number = bucket as u16;
        let listed = self.by_bucket.range((number, KeyspaceId(0))..=(number, KeyspaceId(u32::MAX)));
        let candidates = listed.map(|(_, id)| id).chain(&self.sums.changed);
        let mut ids: Vec<_> = candidates.copied().filter(|id| self.by_id[id].is_in_use(bucket)).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}
