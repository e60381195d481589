//! The manifest: the current checkpoint, and the log's replay point.
//!
//! Invariants:
//! - it is replaced as a whole, after everything it names is durable and before anything it no longer names is removed;
//! - the log is durable up to the replay point, and the checkpoint holds all up to it;
//! - generation and clock ceiling never fall;
//! - a start gives it the newest [version](Manifest::version) before the log or a run that it names gets a new record.

use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use quorate_types::{Generation, Timestamp};
use quorate_wal::{Io, LogId, Lsn};

use super::catalog::Catalog;
use super::envelope::{self, Kind};
use super::legacy::part::PartSummary;
use crate::error::DiskError;

/// The version that every start writes.
pub(super) const VERSION: u32 = 4;
/// The version of release 0.1.0, which names the parts of an image and has no catalog.
const VERSION_OF_IMAGE: u32 = 1;
const KIND: Kind = Kind { magic: *b"QRMANIF\n", version: VERSION, bytes_max: 64 << 20 };

/// The contents of the manifest file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The format of the checkpoint and the log. Version 1 has a full image, and version 2 has runs. From version 3 on records may
    /// have embedded votes, and from version 4 on the runs may have stubs of siblings.
    ///
    /// The versions 2 to 4 have the same fields, and each allows all that the earlier ones do. So a start raises the version without
    /// converting anything. A copy or a restore of a snapshot keeps it.
    pub version: u32,
    /// The log that belongs to it.
    pub log_id: LogId,
    /// The checkpoint holds everything up to this record; replay begins after it.
    pub replay_point: Lsn,
    /// Stamps below this may have been issued when the checkpoint was taken.
    pub clock_ceiling: Timestamp,
    /// The latest start of the node.
    pub generation: Generation,
    /// The checkpoint's number; 0 before the first.
    pub checkpoint: u64,
}

/// The files of the checkpoint that a manifest names.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Files {
    /// The parts of a full image, by shard.
    Image(Vec<PartSummary>),
    Runs(Catalog),
}

impl Manifest {
    /// The file's path in the data directory `dir`.
    pub fn path(dir: &Path) -> PathBuf {
        dir.join("MANIFEST")
    }

    /// The manifest of `dir`; `None` if it has none.
    pub fn read(io: &dyn Io, dir: &Path) -> Result<Option<Manifest>, DiskError> {
        Ok(read(io, dir)?.map(|(manifest, _)| manifest))
    }

    pub(super) fn publish(&self, io: &dyn Io, dir: &Path, catalog: &Catalog) -> Result<(), DiskError> {
        assert!(self.version > VERSION_OF_IMAGE, "a manifest of version {} has no catalog", self.version);
        envelope::publish(
            io,
            &Manifest::path(dir),
            Kind { version: self.version, ..KIND },
            &self.encode(catalog),
        )
    }

    fn encode(&self, catalog: &Catalog) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u128_le(self.log_id.get());
        out.put_u64_le(self.replay_point.get());
        out.put_u64_le(self.clock_ceiling.0);
        out.put_u64_le(self.generation.0);
        out.put_u64_le(self.checkpoint);
        // The number of parts, which only an image has.
        out.put_u16_le(0);
        catalog.encode(&mut out);
        out
    }

    fn decode(version: u32, mut rest: &[u8]) -> Option<(Manifest, Files)> {
        let log_id = LogId::new(rest.try_get_u128_le().ok()?);
        let mut number = || rest.try_get_u64_le().ok();
        let (replay_point, clock_ceiling) = (Lsn::new(number()?), Timestamp(number()?));
        let (generation, checkpoint) = (Generation(number()?), number()?);
        let parts =
            (0..rest.try_get_u16_le().ok()?).map(|_| decode_part(&mut rest)).collect::<Option<_>>()?;
        let manifest = Manifest { version, log_id, replay_point, clock_ceiling, generation, checkpoint };
        let files = match version {
            VERSION_OF_IMAGE => Files::Image(parts),
            _ => Files::Runs(Catalog::decode(&mut rest)?),
        };
        rest.is_empty().then_some((manifest, files))
    }
}

/// The manifest of `dir`, with the files that it names.
pub(super) fn read(io: &dyn Io, dir: &Path) -> Result<Option<(Manifest, Files)>, DiskError> {
    envelope::read_versions(io, &Manifest::path(dir), KIND, Manifest::decode)
}

fn decode_part(rest: &mut &[u8]) -> Option<PartSummary> {
    let (bytes, records) = (rest.try_get_u64_le().ok()?, rest.try_get_u64_le().ok()?);
    Some(PartSummary { bytes, records, crc: rest.try_get_u32_le().ok()? })
}

#[cfg(test)]
mod tests {
    use quorate_types::{KeyspaceId, TruncationMark};
    use quorate_wal::testkit::SimIo;

    use super::*;
    use crate::Totals;
    use crate::disk::{KeyspaceSummary, RunFile};

    #[test]
    fn the_file_is_frozen_because_it_is_on_disk() {
        let manifest = Manifest {
            version: 1,
            log_id: LogId::new(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10),
            replay_point: Lsn::new(77),
            clock_ceiling: Timestamp::from_parts(1_000, 5),
            generation: Generation(9),
            checkpoint: 3,
        };
        let parts = vec![
            PartSummary { bytes: 100, records: 2, crc: 0xdead_beef },
            PartSummary { bytes: 28, records: 0, crc: 1 },
        ];
        let (io, dir) = (SimIo::new(0), Path::new("/data"));
        io.set_contents(Manifest::path(dir), include_bytes!("../../tests/golden/manifest.bin").to_vec());
        assert_eq!(read(&io, dir).unwrap(), Some((manifest, Files::Image(parts))));
    }

    #[test]
    fn versions_2_to_4_are_frozen_because_they_are_on_disk() {
        let manifest = Manifest {
            version: 2,
            log_id: LogId::new(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10),
            replay_point: Lsn::new(77),
            clock_ceiling: Timestamp::from_parts(1_000, 5),
            generation: Generation(9),
            checkpoint: 4,
        };
        let keyspace = KeyspaceSummary {
            id: KeyspaceId(7),
            mark: Some(TruncationMark(Timestamp(11))),
            newest: Timestamp(13),
            sealed: Timestamp(12),
            totals: Totals { keys: 3, tombstones: 1, bytes: 500 },
        };
        let run = RunFile {
            id: 0xabcd,
            first: 2,
            last: 4,
            bytes: 900,
            directory_at: 700,
            entries: 6,
            verified_ms: 2_000,
        };
        let catalog = Catalog {
            hash_seed: 42,
            keyspaces: vec![keyspace, KeyspaceSummary { id: KeyspaceId(8), mark: None, ..keyspace }],
            runs: vec![run],
            applied: vec![Lsn::new(77), Lsn::new(80)],
        };
        let payload = manifest.encode(&catalog);
        assert_eq!(
            envelope::wrap(Kind { version: 2, ..KIND }, &payload),
            include_bytes!("../../tests/golden/manifest2.bin")
        );
        let (io, dir) = (SimIo::new(0), Path::new("/data"));
        io.create_dir(dir).unwrap();
        for version in 2..=4 {
            let manifest = Manifest { version, ..manifest.clone() };
            manifest.publish(&io, dir, &catalog).unwrap();
            assert_eq!(
                io.contents(Manifest::path(dir)),
                Some(envelope::wrap(Kind { version, ..KIND }, &payload))
            );
            assert_eq!(read(&io, dir).unwrap(), Some((manifest, Files::Runs(catalog.clone()))));
        }
        assert!((0..payload.len()).all(|end| Manifest::decode(2, &payload[..end]).is_none()));
        assert_eq!(run.name(), "0000000004-000000000000abcd.run");
    }
}
