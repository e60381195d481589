//! Tells the keys that an interrupted restore has written from those of clients: they have the values of the backup.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use bytes::Bytes;
use quorate_interchange::{Value, stream};
use quorate_types::collection::Kind;
use quorate_types::{Head, KeyspaceId, Record, Token};

use super::{Loader, options};
use crate::bulk::{Failure, Stopped, Transactions};
use crate::error::Error;
use crate::pages::{Large, Pages};
use crate::records::Entry;

/// The keys of a cluster, by their hashes and the ids that their keyspaces have in the backup.
#[derive(Default)]
pub(super) struct Present(BTreeMap<(KeyspaceId, Token), Found>);

enum Found {
    Small(ValueDigest),
    /// Its pages are read only if the backup has the key too.
    Head(Box<Bytes>),
}

impl Present {
    pub(super) fn add(&mut self, keyspace: KeyspaceId, key: &[u8], record: &Record) {
        let head = record.value.as_deref().filter(|value| Head::parse(value).is_some());
        let found = head.map_or_else(
            || Found::Small(ValueDigest::of_small(record)),
            |head| Found::Head(Box::new(Bytes::copy_from_slice(head))),
        );
        self.0.insert((keyspace, Token::of(key, 0)), found);
    }

    pub(super) fn has(&self, entry: &Entry) -> bool {
        self.0.contains_key(&(entry.keyspace, Token::of(&entry.key, 0)))
    }
}

impl Loader<'_> {
    /// Whether the cluster has the value and the expiry of `entry`, whose key is present.
    pub(super) async fn is_restored(&self, entry: &Entry, pages: &mut Pages) -> Result<bool, Error> {
        let theirs = match &self.target.present.0[&(entry.keyspace, Token::of(&entry.key, 0))] {
            Found::Small(digest) => Some(*digest),
            Found::Head(head) => {
                let name = &self.target.specs[&entry.keyspace].name;
                let keyspace = Transactions::new(self.client, Some(name), options(self.args));
                let head = Head::parse(head).expect("it was parsed before");
                ValueDigest::of_large(Large { keyspace, key: &entry.key, head }).await?
            }
        };
        let ours = match entry.head() {
            Some(head) => {
                let large = pages.open(&self.sources, entry.spec(&self.keyspaces), &entry.key, head)?;
                ValueDigest::of_large(large).await?
            }
            None => Some(ValueDigest::of_small(&entry.record)),
        };
        Ok(ours.is_some() && ours == theirs)
    }
}

/// A collection has the same one whether it is stored in pages or as one value, whose order may differ.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct ValueDigest {
    sum: u64,
    items: u64,
}

impl ValueDigest {
    fn of_small(record: &Record) -> ValueDigest {
        let mut digest = ValueDigest::default();
        digest.add(&Value::new(record.value.clone().unwrap_or_default(), record.expiry.at_ms).into_part());
        digest
    }

    /// `None` if it has changed meanwhile, or lacks a page.
    async fn of_large(large: Large<'_>) -> Result<Option<ValueDigest>, Error> {
        let mut digest = ValueDigest::default();
        let add = async |part: Value| {
            digest.add(&part);
            Ok::<_, Infallible>(())
        };
        match large.read(add).await {
            Err(Stopped::Read(Failure::Cluster(error))) => Err(error.into()),
            read => Ok(read.is_ok().then_some(digest)),
        }
    }

    fn add(&mut self, value: &Value) {
        let Some(part) = value.part else { return self.add_item((&value.bytes, value.expires_at_ms)) };
        // The time of a pending entry is known only roughly, and a stream that was built anew may lack some.
        let is_pending = |row| part.kind.is_none() && stream::decode(row).first() == Some(&&b"pending"[..]);
        for element in value.elements().filter(|element| !is_pending(element.member)) {
            let (kind, position) =
                (part.kind.map(|kind| kind as u8), (part.kind == Some(Kind::List)).then_some(self.items));
            let score = element.score.to_bits();
            self.add_item((kind, position, element.member, element.value, score, value.expires_at_ms));
        }
    }

    fn add_item(&mut self, item: impl Hash) {
        self.sum = self.sum.wrapping_add(BuildHasherDefault::<DefaultHasher>::default().hash_one(item));
        self.items += 1;
    }
}
