use quorate_types::{KeyspaceId, NodeId, PartitionId, Record, Timestamp, Token, Version, value_hash};
use quorate_wal::testkit::SimIo;

use super::*;
use crate::bucket::HashedKey;
use crate::disk::{Runs, ValueReader, runs_dir};
use crate::entry;
use crate::held::{Held, Residency};

const GOLDEN: &[u8] = include_bytes!("../../../tests/golden/run.bin");
const BUCKET: BucketId = BucketId { keyspace: KeyspaceId(7), partition: PartitionId(3) };
const DIR: &str = "/data";

fn value(bytes: Vec<u8>) -> Record {
    Record::put(Version::new(Timestamp(5), NodeId(1)), bytes, None)
}

/// Writes each section with its entries, which all get the same token.
fn write(sim: &SimIo, sections: &[(BucketId, bool, &[u8])]) -> Run {
    let io: Arc<dyn Io> = Arc::new(sim.clone());
    io.ensure_dir(&runs_dir(DIR.as_ref())).unwrap();
    let options = RunOptions { uncompressed: [BUCKET.keyspace].into(), ..RunOptions::default() };
    let mut writer = RunWriter::create(&io, DIR.as_ref(), 2..=4, &options).unwrap();
    writer.compressor = block::Compressor::new(256);
    for &(bucket, is_floor, mut rest) in sections {
        let token = Token(bucket.partition.first_token().0 | 9 << 20);
        let entries = std::iter::from_fn(|| Entry::split(&mut rest).ok())
            .map(|(kind, key, bytes)| Entry::new(HashedKey { token, key }, kind, bytes, 4));
        writer.add(bucket, is_floor, &entries.collect::<Vec<_>>()).unwrap();
    }
    writer.finish().unwrap().unwrap()
}

#[test]
fn the_file_is_frozen_because_it_is_on_disk() {
    let (small, large) = (value(b"small".to_vec()), value(vec![b'v'; 300]));
    let cached = Held::new(large.view(), Residency::Cached, 4);
    let (mut all_kinds, mut compressed) = (Vec::new(), Vec::new());
    entry::write_marks(&mut all_kinds, Timestamp(2), Timestamp(1));
    entry::write_record(&mut all_kinds, b"a", Held::new(small.view(), Residency::Cached, 4));
    entry::write_record(&mut all_kinds, b"b", cached);
    entry::write_record(&mut all_kinds, b"c", cached.with(&cached.stub(), Residency::Cold));
    entry::write_removal(&mut all_kinds, b"d");
    entry::write_record(&mut compressed, b"e", cached);
    let sections = [
        (BUCKET, false, &all_kinds[..]),
        (BucketId { partition: PartitionId(4), ..BUCKET }, true, &[]),
        (BucketId { keyspace: KeyspaceId(8), ..BUCKET }, false, &compressed),
    ];
    let sim = SimIo::new(0);
    let written = write(&sim, &sections);
    assert_eq!(sim.contents(&written.path).unwrap(), GOLDEN);

    verify_run(&sim, DIR.as_ref(), &written.file).unwrap();
    let run = Run::open(&sim, DIR.as_ref(), written.file).unwrap();
    for (bucket, is_floor, entries) in sections {
        let section = run.section(bucket).unwrap();
        let (mut blocks, mut found) = (BlockReader::new(section), Vec::new());
        while !blocks.is_done() {
            blocks.read(&run, &mut found).unwrap();
        }
        assert_eq!((section.is_floor, &found[..]), (is_floor, entries));
    }
}

#[test]
fn a_later_version_is_refused_by_name() {
    let sim = SimIo::new(0);
    let run = write(&sim, &[(BUCKET, true, &[])]);
    let bytes = sim.contents(&run.path).unwrap();
    sim.set_contents(&run.path, [&header(run.file.id, 2), &bytes[HEADER_BYTES as usize..]].concat());
    let refused = Run::open(&sim, DIR.as_ref(), run.file);
    assert!(matches!(refused, Err(DiskError::UnknownVersion { version: 2, known: 1, .. })));
}

#[test]
fn keys_with_one_token_are_found_across_blocks() {
    let mut entries = Vec::new();
    for key in 0..10 {
        entry::write_record(
            &mut entries,
            &[key],
            Held::new(value(vec![key; 1_500]).view(), Residency::Cached, 4),
        );
    }
    let run = write(&SimIo::new(0), &[(BUCKET, false, &entries)]);
    let (section, token) = (&run.sections[0], Token(3 << 52 | 9 << 20));
    assert_eq!(run.blocks(section).unwrap().candidates(section, token).count(), 5);
    let runs = Runs { all: [Arc::new(run)].into(), checkpoint: 4, ..Runs::default() };
    let mut reader = ValueReader::new(&runs, BUCKET, 1);
    for key in 0..10 {
        let value = vec![key; 1_500];
        assert_eq!(reader.read(HashedKey { token, key: &[key] }, 3, value_hash(&value)), Ok(value.into()));
    }
}

#[test]
fn a_large_section_knows_its_blocks_once_it_was_written_or_its_index_was_loaded() {
    let (record, mut entries) = (value(vec![7; 100]), Vec::new());
    for key in 0..200 {
        entry::write_record(&mut entries, &[key], Held::new(record.view(), Residency::Cached, 4));
    }
    let sim = SimIo::new(0);
    let written = write(&sim, &[(BUCKET, false, &entries)]);
    let opened = Run::open(&sim, DIR.as_ref(), written.file).unwrap();
    let knows_blocks = |run: &Run| run.sections[0].table.get().is_some();
    assert!(knows_blocks(&written) && !knows_blocks(&opened));
    opened.read_index(&opened.sections[0]).unwrap();
    assert!(knows_blocks(&opened));
}
