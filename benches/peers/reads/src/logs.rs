//! The three logs behind one interface.

use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use okaywal::{Configuration, Entry, EntryId, LogManager, LogPosition, SegmentReader, WriteAheadLog};
use protobuf::well_known_types::BytesValue;
use quorate_wal::{Lsn, Options, StdIo, Wal};
use raft_engine::{Config, Engine, LogBatch, MessageExt, ReadableSize};

/// Records are numbered from 1, and begin with their number.
pub trait Log {
    /// Writes the records together, and syncs them.
    fn append(&mut self, records: Vec<Vec<u8>>) -> Result<()>;
    /// Reads a record, and verifies its checksum.
    fn read(&self, number: u64) -> Result<Vec<u8>>;
    fn close(self: Box<Self>) -> Result<()>;
}

pub type Open = fn(&Path) -> Result<Box<dyn Log>>;

pub const LOGS: [(&str, Open); 3] = [
    ("quorate-wal", |dir| Ok(Box::new(Wal::open(&Options::new(dir), StdIo::shared())?.0))),
    ("raft-engine", |dir| {
        // With compression, a read would also have to decompress its batch.
        let config = Config {
            dir: dir.display().to_string(),
            batch_compression_threshold: ReadableSize(0),
            ..Config::default()
        };
        Ok(Box::new(Engine::open(config)?))
    }),
    ("okaywal", |dir| {
        // By default, it would recycle the records.
        let wal = Configuration::default_for(dir).checkpoint_after_bytes(u64::MAX).open(Keep)?;
        Ok(Box::new(OkayWal { wal, positions: Vec::new() }))
    }),
];

pub fn number_of(record: &[u8]) -> u64 {
    record.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

impl Log for Wal {
    fn append(&mut self, records: Vec<Vec<u8>>) -> Result<()> {
        for record in &records {
            self.stage(1, &[record])?;
        }
        Ok(self.sync_to(self.last_lsn())?)
    }

    fn read(&self, number: u64) -> Result<Vec<u8>> {
        Ok(Wal::read(self, Lsn::new(number))?.context("the record is missing")?.payload)
    }

    fn close(self: Box<Self>) -> Result<()> {
        Ok(Wal::close(&self)?)
    }
}

const RAFT_GROUP: u64 = 1;

struct Numbered;

impl MessageExt for Numbered {
    type Entry = BytesValue;

    fn index(entry: &BytesValue) -> u64 {
        number_of(&entry.value)
    }
}

impl Log for Engine {
    fn append(&mut self, records: Vec<Vec<u8>>) -> Result<()> {
        let entries: Vec<_> =
            records.into_iter().map(|value| BytesValue { value, ..BytesValue::default() }).collect();
        let mut batch = LogBatch::default();
        batch.add_entries::<Numbered>(RAFT_GROUP, &entries)?;
        self.write(&mut batch, true)?;
        Ok(())
    }

    fn read(&self, number: u64) -> Result<Vec<u8>> {
        Ok(self.get_entry::<Numbered>(RAFT_GROUP, number)?.context("the record is missing")?.value)
    }

    fn close(self: Box<Self>) -> Result<()> {
        drop(self);
        Ok(())
    }
}

/// `okaywal` leaves it to its user to remember where records are. These are the positions of this run.
struct OkayWal {
    wal: WriteAheadLog,
    positions: Vec<LogPosition>,
}

/// Recovers all segments, and does nothing with their entries.
#[derive(Debug)]
struct Keep;

impl LogManager for Keep {
    fn recover(&mut self, entry: &mut Entry<'_>) -> io::Result<()> {
        entry.read_all_chunks().map(drop)
    }

    fn checkpoint_to(&mut self, _: EntryId, _: &mut SegmentReader, _: &WriteAheadLog) -> io::Result<()> {
        Err(io::Error::other("the records must stay"))
    }
}

impl Log for OkayWal {
    fn append(&mut self, records: Vec<Vec<u8>>) -> Result<()> {
        let mut entry = self.wal.begin_entry()?;
        for record in &records {
            self.positions.push(entry.write_chunk(record)?.position);
        }
        entry.commit()?;
        Ok(())
    }

    fn read(&self, number: u64) -> Result<Vec<u8>> {
        let mut chunk = self.wal.read_at(self.positions[number as usize - 1])?;
        let mut record = vec![0; chunk.chunk_length() as usize];
        chunk.read_exact(&mut record)?;
        ensure!(chunk.crc_is_valid()?, "record {number} fails its checksum");
        Ok(record)
    }

    fn close(self: Box<Self>) -> Result<()> {
        Ok(self.wal.shutdown()?)
    }
}
