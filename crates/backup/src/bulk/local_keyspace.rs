//! A serial keyspace inside this process, which runs commands with the code of a node. It reads the large values of a backup, and takes
//! the writes of a dry run.
//!
//! Its keys are in memory, as on a node. Its values move to an unnamed temporary file when they exceed [`MEMORY_BYTES_MAX`].

use std::collections::HashMap;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::{Conditions, Database, Environment, Records, Stored};
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::{Instruction, Output, Program};
use tempfile::SpooledTempFile;

use super::transactions::{check_write, write_bytes};
use crate::clock::wall_ms;

const MEMORY_BYTES_MAX: usize = 32 << 20;
/// The default of `serial_page_bytes`. Pages of any size can be read.
const PAGE_BYTES: usize = 1 << 10;

/// The records of the keyspace.
pub struct LocalKeyspace {
    file: SpooledTempFile,
    slots: HashMap<Box<[u8]>, Slot>,
    end: u64,
    conditions: Conditions,
}

/// The place of a value in the file.
#[derive(Clone, Copy)]
struct Slot {
    offset: u64,
    bytes: u32,
    room: u32,
    expires_at_ms: Option<u64>,
}

/// The records that a transaction has asked for so far.
#[derive(Debug, Default)]
struct Fetched(HashMap<Bytes, Stored>);

impl Records for Fetched {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.0.get(key)
    }
}

impl LocalKeyspace {
    pub(crate) fn new(value_bytes_max: usize) -> LocalKeyspace {
        let conditions = Conditions {
            wall_ms: wall_ms(),
            value_bytes_max: value_bytes_max as u32,
            page_bytes: PAGE_BYTES,
            version: Version::new(Timestamp(0), NodeId(0)),
            flushed: Timestamp(0),
            allowance: None,
        };
        let file = SpooledTempFile::new(MEMORY_BYTES_MAX);
        LocalKeyspace { file, slots: HashMap::new(), end: 0, conditions }
    }

    /// The time at which all its commands run.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.conditions.wall_ms
    }

    /// Stores a record as it is.
    pub(crate) fn insert(&mut self, key: &[u8], value: &[u8], expires_at_ms: Option<u64>) -> io::Result<()> {
        let bytes = value.len() as u32;
        let (offset, room) = match self.slots.get(key) {
            Some(old) if old.room >= bytes => (old.offset, old.room),
            // A page that grows is written many times, and must not move each time.
            Some(_) => (self.end, bytes * 2),
            None => (self.end, bytes),
        };
        self.file.seek(SeekFrom::Start(offset))?;
        self.file.write_all(value)?;
        self.end = self.end.max(offset + u64::from(room));
        self.slots.insert(key.into(), Slot { offset, bytes, room, expires_at_ms });
        Ok(())
    }

    pub(crate) fn fetch(&mut self, key: &[u8]) -> io::Result<Stored> {
        let Some(slot) = self.slots.get(key) else { return Ok(Stored::default()) };
        let mut value = vec![0; slot.bytes as usize];
        self.file.seek(SeekFrom::Start(slot.offset))?;
        self.file.read_exact(&mut value)?;
        Ok(Stored { value: Some(value.into()), expires_at_ms: slot.expires_at_ms, version: None })
    }

    /// Runs `commands` as one transaction.
    pub(crate) fn run(&mut self, commands: &[Instruction]) -> io::Result<Output> {
        let program = Program { instructions: commands.to_vec(), may_write: true, ..Program::default() };
        // The ids of new pages are made of this timestamp.
        self.conditions.version.timestamp.0 += 1;
        let mut fetched = Arc::new(Fetched::default());
        let (output, finished) = loop {
            let mut database = Database::new(fetched.clone(), self.conditions);
            let output = database.run_program(&program, &mut Environment::default());
            let finished = database.finish();
            if finished.guessed.is_empty() {
                break (output, finished);
            }
            let known = Arc::get_mut(&mut fetched).expect("the database is dropped");
            for guess in finished.guessed {
                known.0.insert(guess.key.clone(), self.fetch(&guess.key)?);
            }
        };
        let sizes = finished
            .writes
            .iter()
            .map(|(key, stored)| write_bytes(key, stored.value.as_deref().unwrap_or_default()));
        let refusal = finished.refusal.map(|error| error.to_string());
        if let Some(why) =
            refusal.or(check_write(sizes.sum(), self.conditions.value_bytes_max as usize).err())
        {
            return Ok(Output::aborted(why));
        }
        for (key, stored) in finished.writes {
            match stored.value {
                Some(value) => self.insert(&key, &value, stored.expires_at_ms)?,
                None => drop(self.slots.remove(&key[..])),
            }
        }
        Ok(output)
    }
}
