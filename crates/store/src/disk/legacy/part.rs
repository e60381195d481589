//! One file of a full image: the records of one shard, in checksummed blocks.
//!
//! ```text
//! header  magic 8 | version u32 | checkpoint u64 | shard u16 | zero u16 | crc32 of the 24 bytes before u32
//! block   payload length u32 | crc32 u32 | payload: records, each length u32 | keyspace u32 | packed record
//! end     a block without payload
//! ```
//!
//! In version 2 blocks with a preamble come first, and one without payload ends them. The preamble has the truncations, purges and
//! seals, each as length u32 | kind u8 | payload of a log record.
//!
//! Invariant: a block's checksum covers the checkpoint's number, its own offset and length, then the payload: a stale or shifted
//! block fails; the manifest's checksum covers the file.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::BufMut;
use crc32fast::Hasher;
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_wal::io::OpenMode;
use quorate_wal::{Io, IoFile};

use crate::disk::manifest::Manifest;
use crate::error::{Damage, DiskError};
use crate::log::{self, EntryInvalid, KIND_MUTATION, LogEntry};
use crate::packed::read_u32;

const MAGIC: [u8; 8] = *b"QRPART\r\n";
const VERSION: u32 = 1;
/// The version of a part that begins with a preamble.
const VERSION_PREAMBLE: u32 = 2;
const HEADER_BYTES: usize = 28;
const BLOCK_HEAD_BYTES: usize = 8;
/// Longest payload of a block, bytes.
const BLOCK_BYTES_MAX: usize = 2 * (KEY_BYTES_MAX + VALUE_BYTES_MAX + 64);

/// Size and checksum of a part, as its manifest has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartSummary {
    /// The file's length.
    pub bytes: u64,
    /// Records in it.
    pub records: u64,
    /// CRC-32 of the whole file.
    pub crc: u32,
}

/// Identifies a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartId {
    pub checkpoint: u64,
    pub shard: u16,
}

impl PartId {
    pub fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{:010}-{:02}.part", self.checkpoint, self.shard))
    }

    /// The checkpoint that a file of this name is a part of.
    pub fn checkpoint_of(name: &str) -> Option<u64> {
        let (checkpoint, shard) = name.strip_suffix(".part")?.split_once('-')?;
        shard.parse::<u16>().ok()?;
        checkpoint.parse().ok()
    }

    fn header(self, version: u32) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        bytes.put_slice(&MAGIC);
        bytes.put_u32_le(version);
        bytes.put_u64_le(self.checkpoint);
        bytes.put_u16_le(self.shard);
        bytes.put_u16_le(0);
        bytes.put_u32_le(crc32fast::hash(&bytes));
        bytes
    }

    fn block_crc(self, offset: u64, payload: &[u8]) -> u32 {
        let mut hasher = Hasher::new();
        hasher.update(&self.checkpoint.to_le_bytes());
        hasher.update(&offset.to_le_bytes());
        hasher.update(&(payload.len() as u32).to_le_bytes());
        hasher.update(payload);
        hasher.finalize()
    }
}

/// Reads the part `id` in `dir`, which must match `expected`: the preamble's entries, then the mutations.
pub(crate) fn load(
    io: &dyn Io,
    dir: &Path,
    id: PartId,
    expected: PartSummary,
    apply: &mut dyn FnMut(LogEntry<'_>),
) -> Result<(), DiskError> {
    let path = id.path(dir);
    let file = open(io, &path)?;
    let mut reader = PartReader { id, path, file, offset: 0, hasher: Hasher::new() };
    if reader.header()? == VERSION_PREAMBLE {
        reader.section(|rest| take_mark(rest).map(&mut *apply).map_err(Damage::Entry))?;
    }
    let records = reader.section(|rest| {
        let record = take_prefixed(rest).ok_or(Damage::Fields)?;
        log::decode(KIND_MUTATION, record).map(&mut *apply).map_err(Damage::Entry)
    })?;
    reader.end(expected, records)
}

fn open(io: &dyn Io, path: &Path) -> Result<Arc<dyn IoFile>, DiskError> {
    io.open(path, OpenMode::Read).map_err(|e| match e.kind() {
        ErrorKind::NotFound => {
            let proof = path.ancestors().nth(2).map(Manifest::path).unwrap_or_default();
            DiskError::Lost { path: path.into(), proof }
        }
        _ => DiskError::io("open", path)(e),
    })
}

struct PartReader {
    id: PartId,
    path: PathBuf,
    file: Arc<dyn IoFile>,
    offset: u64,
    hasher: Hasher,
}

impl PartReader {
    /// Checks the header; the format's version.
    fn header(&mut self) -> Result<u32, DiskError> {
        let mut header = [0; HEADER_BYTES];
        self.fill(&mut header)?;
        if header[..8] != MAGIC {
            return Err(self.corrupt(0, Damage::Magic));
        }
        if crc32fast::hash(&header[..24]) != read_u32(&header[24..]) {
            return Err(self.corrupt(0, Damage::Checksum));
        }
        match read_u32(&header[8..]) {
            version @ (VERSION | VERSION_PREAMBLE) if header[..] == self.id.header(version) => Ok(version),
            VERSION | VERSION_PREAMBLE => Err(self.corrupt(12, Damage::NotTheOne)),
            version => {
                Err(DiskError::UnknownVersion { path: self.path.clone(), version, known: VERSION_PREAMBLE })
            }
        }
    }

    /// Reads the next block into `payload`; false at the end block.
    fn block(&mut self, payload: &mut Vec<u8>) -> Result<bool, DiskError> {
        let start = self.offset;
        let mut head = [0; BLOCK_HEAD_BYTES];
        self.fill(&mut head)?;
        let bytes = read_u32(&head) as usize;
        if bytes > BLOCK_BYTES_MAX {
            return Err(self.corrupt(start, Damage::Length { bytes: bytes as u64 }));
        }
        payload.resize(bytes, 0);
        self.fill(payload)?;
        if self.id.block_crc(start, payload) != read_u32(&head[4..]) {
            return Err(self.corrupt(start, Damage::Checksum));
        }
        Ok(bytes > 0)
    }

    /// Reads blocks up to the next empty one and returns the number of entries. Each call of `take` consumes one.
    fn section(&mut self, mut take: impl FnMut(&mut &[u8]) -> Result<(), Damage>) -> Result<u64, DiskError> {
        let (mut payload, mut entries) = (Vec::new(), 0);
        while self.block(&mut payload)? {
            let mut rest = &payload[..];
            while !rest.is_empty() {
                let offset = self.offset - rest.len() as u64;
                take(&mut rest).map_err(|damage| self.corrupt(offset, damage))?;
                entries += 1;
            }
        }
        Ok(entries)
    }

    fn end(self, expected: PartSummary, records: u64) -> Result<(), DiskError> {
        let bytes = self.file.len().map_err(DiskError::io("read", &self.path))?;
        if bytes > self.offset {
            return Err(self.corrupt(self.offset, Damage::Long { extra: bytes - self.offset }));
        }
        let found = PartSummary { bytes, records, crc: self.hasher.clone().finalize() };
        if found == expected { Ok(()) } else { Err(self.corrupt(0, Damage::NotTheOne)) }
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), DiskError> {
        let filled =
            self.file.read_at_most(buffer, self.offset).map_err(DiskError::io("read", &self.path))?;
        self.offset += filled as u64;
        if filled < buffer.len() {
            let missing = (buffer.len() - filled) as u64;
            return Err(self.corrupt(self.offset, Damage::Short { missing }));
        }
        self.hasher.update(buffer);
        Ok(())
    }

    fn corrupt(&self, offset: u64, damage: Damage) -> DiskError {
        DiskError::Corrupt { path: self.path.clone(), offset, damage }
    }
}

/// Takes the first entry off a block of the preamble.
fn take_mark<'a>(rest: &mut &'a [u8]) -> Result<LogEntry<'a>, EntryInvalid> {
    let entry = take_prefixed(rest).ok_or(EntryInvalid::TooShort)?;
    let (&kind, payload) = entry.split_first().ok_or(EntryInvalid::TooShort)?;
    match log::decode(kind, payload)? {
        entry @ (LogEntry::Seal(_) | LogEntry::Purge(_) | LogEntry::Truncation { .. }) => Ok(entry),
        _ => Err(EntryInvalid::UnknownKind { kind }),
    }
}

/// Takes one length-prefixed entry off the front of `rest`, which is unchanged if it is too short.
fn take_prefixed<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = read_u32(rest.get(..4)?) as usize;
    rest.split_off(..len.checked_add(4)?)?.get(4..)
}

#[cfg(test)]
mod tests {
    use quorate_types::{KeyspaceId, NodeId, Record, Timestamp, TruncationMark, Version};
    use quorate_wal::testkit::SimIo;

    use super::*;

    const GOLDEN: &[u8] = include_bytes!("../../../tests/golden/part.bin");
    const ID: PartId = PartId { checkpoint: 3, shard: 1 };
    const PART: PartSummary = PartSummary { bytes: 152, records: 3, crc: 0xdb50_8944 };

    fn loaded(bytes: &[u8]) -> Result<Vec<(KeyspaceId, Vec<u8>, Record)>, DiskError> {
        let (io, dir) = (SimIo::new(0), Path::new("/checkpoints"));
        io.set_contents(ID.path(dir), bytes.to_vec());
        let mut found = Vec::new();
        load(&io, dir, ID, PART, &mut |entry| {
            let LogEntry::Mutation { keyspace, key, record } = entry else { panic!("{entry:?}") };
            found.push((keyspace, key.to_vec(), record.to_record()));
        })
        .map(|()| found)
    }

    #[test]
    fn a_part_of_a_truncated_store_begins_with_the_marks_and_is_frozen() {
        let (io, dir) = (SimIo::new(0), Path::new("/checkpoints"));
        let mark = TruncationMark(Timestamp::from_parts(2000, 1));
        let golden = include_bytes!("../../../tests/golden/part2.bin");
        io.set_contents(ID.path(dir), golden.to_vec());
        let part = PartSummary { bytes: golden.len() as u64, records: 0, crc: crc32fast::hash(golden) };

        let mut found = Vec::new();
        load(&io, dir, ID, part, &mut |entry| found.push(format!("{entry:?}"))).unwrap();
        assert_eq!(found, [format!("{:?}", LogEntry::Truncation { keyspace: KeyspaceId(7), mark })]);
    }

    #[test]
    fn the_file_is_frozen_because_it_is_on_disk() {
        let keys: Vec<Vec<u8>> = loaded(GOLDEN).unwrap().into_iter().map(|(_, key, _)| key).collect();
        assert_eq!(keys, [b"key".to_vec(), b"gone".to_vec(), b"k".to_vec()]);
        let version = Version::new(Timestamp::from_parts(1000, 1), NodeId(9));
        assert_eq!(loaded(GOLDEN).unwrap()[0].2, Record::put(version, "value", None));
    }

    #[test]
    fn each_flipped_bit_is_found_and_its_block_named() {
        for byte in 0..GOLDEN.len() {
            for bit in 0..8 {
                let mut bytes = GOLDEN.to_vec();
                bytes[byte] ^= 1 << bit;
                match loaded(&bytes) {
                    Err(DiskError::Corrupt { offset, path, .. }) => {
                        assert!(offset as usize <= GOLDEN.len() && path.ends_with("0000000003-01.part"));
                        assert!(byte < HEADER_BYTES || offset as usize >= HEADER_BYTES, "{byte}: {offset}");
                    }
                    other => panic!("bit {bit} of byte {byte}: {other:?}"),
                }
            }
        }
    }

    #[test]
    fn a_part_cut_anywhere_or_with_more_behind_it_is_refused() {
        for end in 0..GOLDEN.len() {
            let error = loaded(&GOLDEN[..end]).unwrap_err();
            assert!(
                matches!(error, DiskError::Corrupt { damage: Damage::Short { .. }, .. }),
                "{end}: {error}"
            );
        }
        let error = loaded(&[GOLDEN, &[0]].concat()).unwrap_err();
        let expected = "is corrupt at byte 152: 1 bytes follow its end. Nothing was overwritten";
        assert!(error.to_string().contains(expected), "{error}");
    }
}
