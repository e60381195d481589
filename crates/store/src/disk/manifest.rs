//! The manifest: the current checkpoint, and the log's replay point.
//!
//! Invariants:
//! - it is replaced as a whole, after everything it names is durable and before anything it no longer names is removed;
//! - the log is durable up to the replay point, and the checkpoint holds all up to it;
//! - generation and clock ceiling never fall;
//! - it has a [`Format`] before the log or a run uses that.

use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use quorate_types::{Generation, Timestamp};
use quorate_wal::{Io, LogId, Lsn};

use super::catalog::Catalog;
use super::envelope::{self, Kind};
use crate::error::DiskError;

const KIND: Kind = Kind { magic: *b"QRMANIF\n", version: Format::ColdSiblings as u32, bytes_max: 64 << 20 };
/// The manifest of release 0.1.0, which names the parts of an image and has no catalog.
const KIND_OF_IMAGE: Kind = Kind { version: 1, ..KIND };

/// [`Manifest::parts`] has one of these for each version after 2, because that released struct can get no further field. No real
/// part is empty.
const FORMAT_STEP: PartSummary = PartSummary { bytes: 0, records: 0, crc: 0 };

/// What the log and the runs may have; each format includes the earlier ones. Its number is the version of the manifest, whose
/// fields are the same in all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    #[default]
    SeparateVotes = 2,
    /// Records with [embedded votes](crate::memory::votes).
    EmbeddedVotes = 3,
    /// Stubs of [siblings](crate::siblings).
    ColdSiblings = 4,
}

impl Format {
    const ALL: [Format; 3] = [Format::SeparateVotes, Format::EmbeddedVotes, Format::ColdSiblings];
}

/// The contents of the manifest file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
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
    /// The parts of a full image, by shard. With a [`Catalog`] of runs there is none in version 2, and one more empty part in each later version.
    pub parts: Vec<PartSummary>,
}

/// Size and checksum of one file (part) of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartSummary {
    /// The file's length.
    pub bytes: u64,
    /// Records in it.
    pub records: u64,
    /// CRC-32 of the whole file.
    pub crc: u32,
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

    /// Whether the log and the runs may have [embedded votes](crate::memory::votes).
    pub(crate) fn embeds_votes(&self) -> bool {
        self.format() >= Format::EmbeddedVotes
    }

    pub(super) fn format(&self) -> Format {
        let steps = self.parts.iter().filter(|part| **part == FORMAT_STEP).count();
        Format::ALL[steps.min(Format::ALL.len() - 1)]
    }

    /// Gives it at least this format. It must have a catalog.
    pub(super) fn raise_format(&mut self, format: Format) {
        if format > self.format() {
            self.parts = vec![FORMAT_STEP; format as usize - Format::SeparateVotes as usize];
        }
    }

    pub(crate) fn publish(
        &self,
        io: &dyn Io,
        dir: &Path,
        catalog: Option<&Catalog>,
    ) -> Result<(), DiskError> {
        let kind = catalog.map_or(KIND_OF_IMAGE, |_| Kind { version: self.format() as u32, ..KIND });
        envelope::publish(io, &Manifest::path(dir), kind, &self.encode(catalog))
    }

    fn encode(&self, catalog: Option<&Catalog>) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u128_le(self.log_id.get());
        out.put_u64_le(self.replay_point.get());
        out.put_u64_le(self.clock_ceiling.0);
        out.put_u64_le(self.generation.0);
        out.put_u64_le(self.checkpoint);
        let parts = if self.embeds_votes() { &[] } else { &self.parts[..] };
        out.put_u16_le(parts.len() as u16);
        for part in parts {
            out.put_u64_le(part.bytes);
            out.put_u64_le(part.records);
            out.put_u32_le(part.crc);
        }
        catalog.inspect(|catalog| catalog.encode(&mut out));
        out
    }

    fn decode(version: u32, mut rest: &[u8]) -> Option<(Manifest, Option<Catalog>)> {
        let log_id = LogId::new(rest.try_get_u128_le().ok()?);
        let mut number = || rest.try_get_u64_le().ok();
        let (replay_point, clock_ceiling) = (Lsn::new(number()?), Timestamp(number()?));
        let (generation, checkpoint) = (Generation(number()?), number()?);
        let parts =
            (0..rest.try_get_u16_le().ok()?).map(|_| decode_part(&mut rest)).collect::<Option<_>>()?;
        let mut manifest = Manifest { log_id, replay_point, clock_ceiling, generation, checkpoint, parts };
        manifest.raise_format(
            Format::ALL.into_iter().find(|format| *format as u32 == version).unwrap_or_default(),
        );
        let catalog = if version == KIND_OF_IMAGE.version { None } else { Some(Catalog::decode(&mut rest)?) };
        rest.is_empty().then_some((manifest, catalog))
    }
}

/// The manifest of `dir`, with its catalog unless it has version 1.
pub(super) fn read(io: &dyn Io, dir: &Path) -> Result<Option<(Manifest, Option<Catalog>)>, DiskError> {
    envelope::read_versions(io, &Manifest::path(dir), KIND, Manifest::decode)
}

fn decode_part(rest: &mut &[u8]) -> Option<PartSummary> {
    let (bytes, records) = (rest.try_get_u64_le().ok()?, rest.try_get_u64_le().ok()?);
    Some(PartSummary { bytes, records, crc: rest.try_get_u32_le().ok()? })
}

#[cfg(test)]
mod tests {
    use quorate_types::{KeyspaceId, TruncationMark};

    use super::*;
    use crate::Totals;
    use crate::disk::{KeyspaceSummary, RunFile};

    #[test]
    fn the_file_is_frozen_because_it_is_on_disk() {
        let manifest = Manifest {
            log_id: LogId::new(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10),
            replay_point: Lsn::new(77),
            clock_ceiling: Timestamp::from_parts(1_000, 5),
            generation: Generation(9),
            checkpoint: 3,
            parts: vec![
                PartSummary { bytes: 100, records: 2, crc: 0xdead_beef },
                PartSummary { bytes: 28, records: 0, crc: 1 },
            ],
        };
        let golden = include_bytes!("../../tests/golden/manifest.bin");
        assert_eq!(envelope::wrap(KIND_OF_IMAGE, &manifest.encode(None)), golden);
        assert_eq!(Manifest::decode(1, &manifest.encode(None)), Some((manifest, None)));
    }

    #[test]
    fn versions_2_to_4_are_frozen_because_they_are_on_disk() {
        let manifest = Manifest {
            log_id: LogId::new(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10),
            replay_point: Lsn::new(77),
            clock_ceiling: Timestamp::from_parts(1_000, 5),
            generation: Generation(9),
            checkpoint: 4,
            parts: Vec::new(),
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
        let payload = manifest.encode(Some(&catalog));
        assert_eq!(
            envelope::wrap(Kind { version: 2, ..KIND }, &payload),
            include_bytes!("../../tests/golden/manifest2.bin")
        );
        for (version, format) in
            [(2, Format::SeparateVotes), (3, Format::EmbeddedVotes), (4, Format::ColdSiblings)]
        {
            let (raised, _) = Manifest::decode(version, &payload).unwrap();
            assert_eq!((raised.format(), raised.embeds_votes()), (format, version > 2));
            assert_eq!(raised.encode(Some(&catalog)), payload, "version {version} has the same fields");
        }
        assert_eq!(Manifest::decode(2, &payload), Some((manifest, Some(catalog))));
        assert!((0..payload.len()).all(|end| Manifest::decode(2, &payload[..end]).is_none()));
        assert_eq!(run.name(), "0000000004-000000000000abcd.run");
    }
}
