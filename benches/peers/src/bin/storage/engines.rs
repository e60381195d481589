//! The engines behind one interface.

mod fjall;
mod quorate;
mod redb;
mod rocksdb;

use std::path::Path;

use anyhow::Result;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::records::{KEY_BYTES, Pair};

/// Takes the position of a key among those asked for, and its value.
pub type Found<'a> = dyn FnMut(usize, &[u8]) -> Result<()> + 'a;
/// Takes a key and its value.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<()> + 'a;

/// An open engine, used by one thread.
pub trait Engine {
    /// Writes `batch`; it survives a power cut when this returns.
    fn write(&mut self, batch: &[Pair]) -> Result<()>;
    /// Reads the keys one by one, and calls `found` for each that exists.
    fn get(&mut self, keys: &[[u8; KEY_BYTES]], found: &mut Found<'_>) -> Result<()>;
    /// Visits all records in the engine's order.
    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<()>;
    /// Finishes what opening left for later.
    fn finish_opening(&mut self) -> Result<()> {
        Ok(())
    }
    /// Does the periodic work of an engine that has no timer of its own.
    fn tick(&mut self) -> Result<()> {
        Ok(())
    }
}

/// Which engine.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, ValueEnum)]
pub enum Kind {
    Quorate,
    Fjall,
    Rocksdb,
    Redb,
}

impl Kind {
    pub const ALL: [Self; 4] = [Self::Quorate, Self::Fjall, Self::Rocksdb, Self::Redb];

    pub fn name(self) -> &'static str {
        match self {
            Self::Quorate => "quorate",
            Self::Fjall => "fjall",
            Self::Rocksdb => "RocksDB",
            Self::Redb => "redb",
        }
    }

    /// Opens or creates the engine in the existing directory `dir`.
    pub fn open(self, dir: &Path, memory_bytes: u64) -> Result<Box<dyn Engine>> {
        Ok(match self {
            Self::Quorate => Box::new(quorate::Quorate::open(dir, memory_bytes)?),
            Self::Fjall => Box::new(fjall::Fjall::open(dir, memory_bytes)?),
            Self::Rocksdb => Box::new(rocksdb::RocksDb::open(dir, memory_bytes)?),
            Self::Redb => Box::new(redb::Redb::open(dir, memory_bytes)?),
        })
    }
}
