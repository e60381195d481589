//! The cost of the ordered index, for three kinds of keys of 24 bytes: its memory, and the time of a new key, a build and a range.
//! `cargo run --release -p quorate-store --example ordered [KEYS]`
#![allow(clippy::disallowed_methods)] // an example measures with the clock

use std::error::Error;
use std::ops::Bound::{Included, Unbounded};
use std::time::Instant;

use quorate_store::{Store, StoreConfig};
use quorate_types::{KeyspaceId, NodeId, Record, Timestamp, Token, Version};

const KEYSPACE: KeyspaceId = KeyspaceId(1);
const RANGES: usize = 1_000;

fn main() -> Result<(), Box<dyn Error>> {
    let count: u64 = std::env::args().nth(1).map_or(Ok(1_000_000), |count| count.parse())?;
    let keys = |key: &dyn Fn(u64) -> Vec<u8>| (0..count).map(key).collect::<Vec<_>>();
    let random = |i: u64| Token::of(&i.to_be_bytes(), 1).0;
    println!("keys        bytes   new key, ns: plain ordered   build, ns   100 keys, µs");
    measure("ascending", &keys(&|i| format!("event:{i:018}").into()));
    measure("random", &keys(&|i| [random(i).to_be_bytes(); 3].concat()));
    measure("orders", &keys(&|i| format!("c:{:07}:order:{i:08}", random(i) % count.div_ceil(20)).into()));
    Ok(())
}

fn measure(name: &str, keys: &[Vec<u8>]) {
    let (mut store, plain) = filled(keys, &[]);
    store.set_ordered(&[KEYSPACE]);
    let build = nanoseconds_each(keys.len(), || while store.continue_indexing() {});
    drop(store);
    let (store, ordered) = filled(keys, &[KEYSPACE]);
    let range = nanoseconds_each(RANGES, || {
        for start in keys.iter().step_by(keys.len().div_ceil(RANGES)) {
            assert!(store.keys_in_order(KEYSPACE, (Included(start), Unbounded)).take(100).count() > 0);
        }
    });
    let bytes = store.ordered_index_bytes() as f64 / keys.len() as f64;
    println!("{name:10} {bytes:6.1} {plain:20.0} {ordered:7.0} {build:11.0} {:14.1}", range / 1e3);
}

/// A store with these keys, and the time that each has taken.
fn filled(keys: &[Vec<u8>], ordered: &[KeyspaceId]) -> (Store, f64) {
    let mut store = Store::new(StoreConfig { hash_seed: 7, shard: 0, shards: 1 });
    store.set_ordered(ordered);
    let record = Record::put(Version::new(Timestamp(1), NodeId(1)), vec![7; 100], None);
    let each = nanoseconds_each(keys.len(), || {
        for key in keys {
            let _ = store.apply(KEYSPACE, Token::of(key, 7), key, &record);
        }
    });
    (store, each)
}

fn nanoseconds_each(count: usize, all: impl FnOnce()) -> f64 {
    let start = Instant::now();
    all();
    start.elapsed().as_nanos() as f64 / count as f64
}
