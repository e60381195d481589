//! The states of the keys that one request has used. Most requests use one key, which therefore needs no allocation.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use crate::state::KeyState;

#[derive(Debug, Default)]
pub(super) struct Keys {
    first: Option<(Bytes, KeyState)>,
    pub(super) others: BTreeMap<Bytes, Box<KeyState>>,
}

impl Keys {
    #[inline]
    pub(super) fn get(&self, name: &[u8]) -> Option<&KeyState> {
        match &self.first {
            Some((first, key)) if first == name => Some(key),
            _ => self.others.get(name).map(Box::as_ref),
        }
    }

    #[inline]
    pub(super) fn get_mut(&mut self, name: &[u8]) -> Option<&mut KeyState> {
        match &mut self.first {
            Some((first, key)) if first == name => Some(key),
            _ => self.others.get_mut(name).map(Box::as_mut),
        }
    }

    /// Adds a key that it lacks.
    #[inline]
    pub(super) fn insert(&mut self, name: Bytes, key: KeyState) -> &mut KeyState {
        match &mut self.first {
            first @ None => &mut first.insert((name, key)).1,
            Some(_) => self.others.entry(name).or_insert(Box::new(key)),
        }
    }

    /// Removes a key, and returns its name.
    pub(super) fn remove(&mut self, name: &[u8]) -> Option<Bytes> {
        let first = self.first.take_if(|(first, _)| first == name).map(|(name, _)| name);
        first.or_else(|| Some(self.others.remove_entry(name)?.0))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Bytes, &KeyState)> {
        let first = self.first.iter().map(|(name, key)| (name, key));
        first.chain(self.others.iter().map(|(name, key)| (name, &**key)))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&Bytes, &mut KeyState)> {
        let first = self.first.iter_mut().map(|(name, key)| (&*name, key));
        first.chain(self.others.iter_mut().map(|(name, key)| (name, &mut **key)))
    }

    pub(super) fn names_with_prefix<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a Bytes> {
        let has_prefix = |name: &&Bytes| name.starts_with(prefix);
        let others = self.others.range::<[u8], _>((Included(prefix), Unbounded)).map(|(name, _)| name);
        self.first.iter().map(|(name, _)| name).filter(has_prefix).chain(others.take_while(has_prefix))
    }
}
