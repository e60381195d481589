//! Finds the records of a keyspace by their tokens alone.

use std::collections::BTreeSet;

use quorate_types::Token;

use super::leaf::WholeKeys;
use crate::bucket::{Bucket, HashedKey};
use crate::held;
use crate::keyspace::Buckets;
use crate::memory::StoreConfig;
use crate::prefetch;
use crate::slab::Slab;

/// The hash tables of a keyspace.
#[derive(Clone, Copy)]
pub(super) struct Tables<'a> {
    pub buckets: &'a Buckets,
    pub records: &'a Slab,
    pub config: StoreConfig,
}

impl<'a> Tables<'a> {
    pub fn hashed(self, key: &[u8]) -> HashedKey<'_> {
        HashedKey { token: Token::of(key, self.config.hash_seed), key }
    }

    pub fn bucket(self, token: Token) -> &'a Bucket {
        &self.buckets[usize::from(token.partition().0) / self.config.shards]
    }

    /// The stored record of a key.
    pub fn find(self, hashed: HashedKey<'_>) -> Option<&'a [u8]> {
        self.bucket(hashed.token).find(hashed, self.records).map(|(_, stored)| stored)
    }

    /// The stored record of a key that has this token and is `wanted`.
    #[inline]
    pub fn find_by_token(self, token: Token, wanted: impl Fn(&[u8]) -> bool) -> Option<&'a [u8]> {
        let mut similar = self.bucket(token).similar(token).map(|slot| self.records.get(slot));
        similar.find(|stored| {
            let key = held::key_of(stored);
            wanted(key) && self.hashed(key).token == token
        })
    }
}

/// The keys of the tree: those of the tables, except the ones that are kept aside.
#[derive(Clone, Copy)]
pub(super) struct TreeKeys<'a>(pub Tables<'a>, pub &'a BTreeSet<Box<[u8]>>);

impl<'a> TreeKeys<'a> {
    pub fn stored(self, token: Token) -> &'a [u8] {
        let TreeKeys(tables, colliding) = self;
        tables
            .find_by_token(token, |key| !colliding.contains(key))
            .expect("each key of the index is in a table")
    }
}

impl WholeKeys for TreeKeys<'_> {
    fn key(&self, token: Token) -> &[u8] {
        held::key_of(self.stored(token))
    }

    fn prefetch(&self, tokens: impl Iterator<Item = Token>) {
        let lookups = tokens.map(|token| (self.0.bucket(token), token, self.0.records));
        prefetch::records(&prefetch::tables(lookups));
    }
}
