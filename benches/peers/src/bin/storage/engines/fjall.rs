//! fjall with its defaults; the memory is its block cache.

use std::path::Path;

use anyhow::Result;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};

use super::{Engine, Found, Visit};
use crate::records::{KEY_BYTES, Pair};

pub struct Fjall {
    database: Database,
    records: Keyspace,
}

impl Fjall {
    pub fn open(dir: &Path, memory_bytes: u64) -> Result<Self> {
        let database = Database::builder(dir).cache_size(memory_bytes).open()?;
        let records = database.keyspace("records", KeyspaceCreateOptions::default)?;
        Ok(Self { database, records })
    }
}

impl Engine for Fjall {
    fn write(&mut self, pairs: &[Pair]) -> Result<()> {
        let mut batch = self.database.batch().durability(Some(PersistMode::SyncData));
        for (key, value) in pairs {
            batch.insert(&self.records, &key[..], &value[..]);
        }
        Ok(batch.commit()?)
    }

    fn get(&mut self, keys: &[[u8; KEY_BYTES]], found: &mut Found<'_>) -> Result<()> {
        for (at, key) in keys.iter().enumerate() {
            if let Some(value) = self.records.get(key)? {
                found(at, &value)?;
            }
        }
        Ok(())
    }

    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<()> {
        for item in self.records.iter() {
            let (key, value) = item.into_inner()?;
            visit(&key, &value)?;
        }
        Ok(())
    }
}
