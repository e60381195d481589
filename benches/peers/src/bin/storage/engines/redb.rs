//! redb with its defaults; the memory is its page cache. Without `quick_repair`, which slows commits, it walks the whole
//! file after a crash.

use std::path::Path;

use anyhow::Result;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};

use super::{Engine, Found, Visit};
use crate::records::{KEY_BYTES, Pair};

const TABLE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("records");

pub struct Redb(Database);

impl Redb {
    pub fn open(dir: &Path, memory_bytes: u64) -> Result<Self> {
        Ok(Self(Database::builder().set_cache_size(memory_bytes as usize).create(dir.join("redb"))?))
    }
}

impl Engine for Redb {
    fn write(&mut self, batch: &[Pair]) -> Result<()> {
        let transaction = self.0.begin_write()?;
        let mut table = transaction.open_table(TABLE)?;
        for (key, value) in batch {
            table.insert(&key[..], &value[..])?;
        }
        drop(table);
        Ok(transaction.commit()?)
    }

    fn get(&mut self, keys: &[[u8; KEY_BYTES]], found: &mut Found<'_>) -> Result<()> {
        let table = self.0.begin_read()?.open_table(TABLE)?;
        for (at, key) in keys.iter().enumerate() {
            if let Some(value) = table.get(&key[..])? {
                found(at, value.value())?;
            }
        }
        Ok(())
    }

    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<()> {
        let table = self.0.begin_read()?.open_table(TABLE)?;
        for item in table.iter()? {
            let (key, value) = item?;
            visit(key.value(), value.value())?;
        }
        Ok(())
    }
}
