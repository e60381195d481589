//! The purge, searched exhaustively: one key on three replicas, an old value and the tombstone that replaced it.
//!
//! What a replica does is done by `quorate-store`: it judges late writes, takes digests as of a seal, merges and purges. What
//! replicas agree on is modelled here, and each of its rules is left out once: then a deleted value comes back.

// clippy's `allow-unwrap-in-tests` does not cover the plain functions of a test crate.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use quorate_store::{Store, StoreConfig};
use quorate_types::{
    AsOf, BucketId, KeyspaceId, NodeId, PARTITIONS, RangeCount, Record, Timestamp, Token, Version,
};

const SEED: u64 = 7;
const KEY: &[u8] = b"k";
const KEYSPACE: KeyspaceId = KeyspaceId(1);
/// Everything written here is older than the seal.
const SEALED: Timestamp = Timestamp(30);
const REPLICAS: usize = 3;
const COPIES: [Copy; 3] = [Copy::Nothing, Copy::Old, Copy::Deleted];

/// What a replica holds of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Copy {
    Nothing,
    Old,
    Deleted,
}

impl Copy {
    fn record(self) -> Option<Record> {
        let at = |t| Version::new(Timestamp(t), NodeId(1));
        match self {
            Copy::Nothing => None,
            Copy::Old => Some(Record::put(at(10), "old", None)),
            Copy::Deleted => Some(Record::tombstone(at(20))),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Replica {
    copy: Copy,
    is_sealed: bool,
    is_purged: bool,
    /// Its digest as of the seal, by what it was taken of.
    digest: Option<Copy>,
    /// An answer to a pull that is on its way to it.
    pulled: Option<Copy>,
    knows_delete: bool,
}

/// A read at two of three that began after the deletion was acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Read {
    asked: usize,
    newest: Copy,
    began_before_proof: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    replicas: [Replica; REPLICAS],
    is_proven: bool,
    read: Option<Read>,
}

/// The rules; each may be left out.
#[derive(Clone, Copy)]
#[allow(clippy::struct_excessive_bools, reason = "four independent rules")]
struct Rules {
    seals: bool,
    asks_all: bool,
    waits: bool,
    cancels_pulls: bool,
}

const ALL_RULES: Rules = Rules { seals: true, asks_all: true, waits: true, cancels_pulls: true };

fn token() -> Token {
    Token::of(KEY, SEED)
}

/// A replica that is sealed.
fn store_of(copy: Copy) -> Store {
    let shard = usize::from(token().partition().0);
    let mut store = Store::new(StoreConfig { hash_seed: SEED, shard, shards: PARTITIONS });
    if let Some(record) = copy.record() {
        store.apply(KEYSPACE, token(), KEY, &record).ready().unwrap();
    }
    store.seal(KEYSPACE, token().partition(), SEALED);
    store
}

fn held(store: &Store) -> Copy {
    let record = store.read(KEYSPACE, token(), KEY).ready().unwrap();
    COPIES.into_iter().find(|copy| copy.record() == record).unwrap()
}

/// What the store does, asked once for every case.
struct Answers {
    merged: [[Copy; 3]; 3],
    /// Whether a late write (a hint, a retry, a repair) is refused by the seal.
    is_late: [[bool; 3]; 3],
    digest: [u128; 3],
    purged: [Copy; 3],
}

impl Answers {
    fn of_store() -> Answers {
        let merged = |copy: Copy, with: Copy| {
            let mut store = store_of(copy);
            if let Some(record) = with.record() {
                store.apply(KEYSPACE, token(), KEY, &record).ready().unwrap();
            }
            held(&store)
        };
        let is_late = |copy: Copy, with: Copy| {
            let version = with.record().map(|record| record.version);
            version.is_some_and(|version| store_of(copy).is_sealed(KEYSPACE, token(), KEY, version))
        };
        let bucket = BucketId { keyspace: KEYSPACE, partition: token().partition() };
        let as_of = AsOf::stamped(SEALED, Timestamp(0));
        let purged = |copy: Copy| {
            let mut store = store_of(copy);
            store.purge(KEYSPACE, token().partition(), SEALED);
            held(&store)
        };
        Answers {
            merged: COPIES.map(|copy| COPIES.map(|with| merged(copy, with))),
            is_late: COPIES.map(|copy| COPIES.map(|with| is_late(copy, with))),
            digest: COPIES.map(|copy| store_of(copy).outline(bucket, as_of, RangeCount::WHOLE)[0].0),
            purged: COPIES.map(purged),
        }
    }
}

impl World {
    fn with(&self, at: usize, change: impl FnOnce(&mut Replica)) -> World {
        let mut world = self.clone();
        change(&mut world.replicas[at]);
        world
    }

    /// Everything that may happen next; `None`: a deleted value was read.
    fn next(&self, rules: Rules, store: &Answers) -> Option<Vec<World>> {
        let mut worlds = Vec::new();
        for at in 0..REPLICAS {
            self.writes(at, (rules, store), &mut worlds);
            self.pulls(at, store, &mut worlds);
            self.purge(at, (rules, store), &mut worlds);
        }
        self.proof((rules, store), &mut worlds);
        self.reads(&mut worlds)?;
        Some(worlds)
    }

    fn writes(&self, at: usize, (rules, store): (Rules, &Answers), worlds: &mut Vec<World>) {
        let replica = self.replicas[at];
        let pushed = |copy: Copy| {
            let (held, copy) = (replica.copy as usize, copy as usize);
            let is_refused = rules.seals && replica.is_sealed && store.is_late[held][copy];
            (!is_refused).then(|| store.merged[held][copy])
        };
        if let Some(copy) = pushed(Copy::Old) {
            worlds.push(self.with(at, |replica| replica.copy = copy));
        }
        if let Some(copy) = pushed(Copy::Deleted).filter(|_| !replica.knows_delete) {
            worlds.push(self.with(at, |replica| (replica.copy, replica.knows_delete) = (copy, true)));
        }
    }

    fn pulls(&self, at: usize, store: &Answers, worlds: &mut Vec<World>) {
        match self.replicas[at].pulled {
            None => {
                let others = self.replicas.iter().enumerate().filter(|(other, _)| *other != at);
                worlds.extend(
                    others.map(|(_, from)| self.with(at, |replica| replica.pulled = Some(from.copy))),
                );
            }
            Some(copy) => {
                let copy = store.merged[self.replicas[at].copy as usize][copy as usize];
                worlds.push(self.with(at, |replica| (replica.copy, replica.pulled) = (copy, None)));
            }
        }
    }

    fn purge(&self, at: usize, (rules, store): (Rules, &Answers), worlds: &mut Vec<World>) {
        let replica = self.replicas[at];
        if !self.is_proven && replica.digest != Some(replica.copy) {
            worlds.push(
                self.with(at, |replica| (replica.is_sealed, replica.digest) = (true, Some(replica.copy))),
            );
        }
        let waits = rules.waits && self.read.is_some_and(|read| read.began_before_proof);
        if self.is_proven && !replica.is_purged && !waits {
            let copy = store.purged[replica.copy as usize];
            worlds.push(self.with(at, |replica| {
                (replica.copy, replica.is_purged) = (copy, true);
                replica.pulled = replica.pulled.filter(|_| !rules.cancels_pulls);
            }));
        }
    }

    fn proof(&self, (rules, store): (Rules, &Answers), worlds: &mut Vec<World>) {
        let digests: Vec<u128> = self
            .replicas
            .iter()
            .filter_map(|replica| replica.digest)
            .map(|copy| store.digest[copy as usize])
            .collect();
        let enough = digests.len() >= if rules.asks_all { REPLICAS } else { REPLICAS - 1 };
        if !self.is_proven && enough && digests.iter().all(|digest| *digest == digests[0]) {
            worlds.push(World { is_proven: true, ..self.clone() });
        }
    }

    fn reads(&self, worlds: &mut Vec<World>) -> Option<()> {
        let Some(read) = self.read else {
            let is_acknowledged = self.replicas.iter().filter(|replica| replica.knows_delete).count() >= 2;
            let read = Read { asked: REPLICAS, newest: Copy::Nothing, began_before_proof: !self.is_proven };
            worlds.extend(is_acknowledged.then(|| World { read: Some(read), ..self.clone() }));
            return Some(());
        };
        for (at, replica) in self.replicas.iter().enumerate().filter(|(at, _)| *at != read.asked) {
            let newest = read.newest.max(replica.copy);
            if read.asked == REPLICAS {
                worlds.push(World { read: Some(Read { asked: at, newest, ..read }), ..self.clone() });
            } else if newest == Copy::Old {
                return None;
            } else {
                worlds.push(World { read: None, ..self.clone() });
            }
        }
        Some(())
    }
}

/// How many worlds can be reached; `None`: in one of them a deleted value is read.
fn search(rules: Rules) -> Option<usize> {
    let replica = Replica {
        copy: Copy::Old,
        is_sealed: false,
        is_purged: false,
        digest: None,
        pulled: None,
        knows_delete: false,
    };
    let store = Answers::of_store();
    let first = World { replicas: [replica; REPLICAS], is_proven: false, read: None };
    let (mut seen, mut open) = (BTreeSet::from([first.clone()]), vec![first]);
    while let Some(world) = open.pop() {
        for next in world.next(rules, &store)? {
            if seen.insert(next.clone()) {
                open.push(next);
            }
        }
    }
    Some(seen.len())
}

#[test]
fn what_all_replicas_purge_is_never_read_again() {
    let worlds = search(ALL_RULES).expect("no deleted value is read");
    assert!(worlds > 10_000, "{worlds}");
}

#[test]
fn without_any_one_of_its_rules_a_deleted_value_comes_back() {
    let without = [
        Rules { seals: false, ..ALL_RULES },
        Rules { asks_all: false, ..ALL_RULES },
        Rules { waits: false, ..ALL_RULES },
        Rules { cancels_pulls: false, ..ALL_RULES },
    ];
    assert_eq!(without.map(search), [None; 4]);
}
