//! Stored data directories with the manifests 1 to 3, which this release can't write, and the writes that they have.
//!
//! The store of 0.8.0 made each from those writes, with one checkpoint and a power cut at the end. A golden file has the files
//! of one directory, without the zeros at their ends:
//!
//! ```text
//! for each file: path length u32 | path | file length u32 | stored length u32 | stored bytes
//! ```

use bytes::Buf;
use quorate_store::log::PartitionMark;
use quorate_types::{EncodedChain, KeyVote, Record, TruncationMark};
use quorate_wal::testkit::SimIo;

use crate::node::*;
use crate::siblings::sibling;
use crate::votes::change;

fn unpack(mut rest: &[u8], writes: &[Vec<Write>; 2]) -> (SimIo, Oracle) {
    let (sim, mut oracle) = (SimIo::new(1), Oracle::new());
    let take = |rest: &mut &[u8]| {
        let length = rest.get_u32_le() as usize;
        rest.copy_to_bytes(length).to_vec()
    };
    while !rest.is_empty() {
        let path = dir().join(String::from_utf8(take(&mut rest)).unwrap());
        let length = rest.get_u32_le() as usize;
        let mut bytes = take(&mut rest);
        bytes.resize(length, 0);
        sim.set_contents(path, bytes);
    }
    for write in writes.iter().flatten() {
        oracle.apply(write);
    }
    (sim, oracle)
}

/// An image of two shards with values, a tombstone, votes, all marks and the clock ceiling 77; and a log with more.
pub fn with_image() -> (SimIo, Oracle) {
    unpack(include_bytes!("../golden/directory1.bin"), &writes_of_image())
}

/// The writes before the checkpoint, and those after it.
fn writes_of_image() -> [Vec<Write>; 2] {
    let put = |(key, ms): (&Vec<u8>, u64)| Write::Record(KEYSPACE, key.clone(), value_of(key, ms, 200));
    let mark = |ms| PartitionMark {
        keyspace: KEYSPACE,
        partition: partition(&KEYS[0]),
        through: version(ms).timestamp,
    };
    let closed =
        KeyVote::closed(version(50), Some(EncodedChain { ballot: version(50), bytes: noise(1, 90).into() }));
    let others = [
        Write::Truncation(KEYSPACE, TruncationMark(version(3).timestamp)),
        Write::Purge(mark(5)),
        Write::Seal(mark(6)),
        Write::Record(KEYSPACE, KEYS[9].clone(), Record::tombstone(version(40))),
        Write::Vote(KEYSPACE, KEYS[0].clone(), closed.clone(), None),
        Write::Vote(KEYSPACE, KEYS[1].clone(), closed.merged(&KeyVote::open(version(51))), None),
    ];
    [
        KEYS[..24].iter().zip(1..).map(put).chain(others).collect(),
        KEYS[20..30].iter().zip(60..).map(put).chain([change(&KEYS[2], 70)]).collect(),
    ]
}

/// How many of the first [`KEYS`] have siblings in [`with_runs`].
pub const SIBLING_KEYS: usize = 6;

/// A run and a log, both with siblings and votes, beside a manifest of version 2 or 3. The siblings of the run are pinned, and
/// its votes are separate in version 2. The log ends with a truncation, which hides some records with votes.
pub fn with_runs(manifest_version: u8) -> (SimIo, Oracle) {
    let packed: &[u8] = match manifest_version {
        2 => include_bytes!("../golden/directory2.bin"),
        3 => include_bytes!("../golden/directory3.bin"),
        other => panic!("no directory has a manifest of version {other}"),
    };
    unpack(packed, &writes_of_runs())
}

/// The writes before the checkpoint, and those after it.
fn writes_of_runs() -> [Vec<Write>; 2] {
    let add_sibling = |key: &Vec<u8>, ms| Write::Record(KEYSPACE, key.clone(), sibling(key, ms));
    let changes = KEYS[10..22].iter().zip(1..).map(|(key, ms)| change(key, ms));
    [
        KEYS[..SIBLING_KEYS].iter().map(|key| add_sibling(key, 10)).chain(changes).collect(),
        vec![
            add_sibling(&KEYS[0], 30),
            change(&KEYS[10], 4),
            change(&KEYS[21], 31),
            change(&KEYS[22], 32),
            Write::Record(KEYSPACE, KEYS[20].clone(), value_of(&KEYS[20], 33, 100)),
            Write::Truncation(KEYSPACE, TruncationMark(version(5).timestamp)),
        ],
    ]
}
