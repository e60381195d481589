//! Moves, copies and loads whole values of any kind and size.

use bytes::Bytes;
use quorate_types::collection::Collection;
use quorate_wire::{ExpiryRequest, Reply};

use super::{Database, STOPPED, Stored, check_name};
use crate::args::{Args, wrong_arity};
use crate::error::{Code, Error};
use crate::tree::{Large, PageId, is_due_key};
use crate::usage::writes_too_much;

/// How far the id of a loaded page may be ahead of the clock. All later versions must be above it.
const PAGE_AHEAD_MS_MAX: u64 = 60_000;

impl Database {
    /// Gives `to` the value and the expiry of `from`, and deletes `from`. A large collection keeps its pages.
    pub(crate) fn move_value(&mut self, from: &[u8], to: &[u8]) -> Result<(), Error> {
        self.key(to)?;
        let source = self.key(from)?;
        source.end_sequence();
        let (value, chunks, expiry) =
            (source.value.take(), std::mem::take(&mut source.chunks), expiry(source.expires_at_ms));
        source.write(None, ExpiryRequest::Never);
        let target = self.key(to)?;
        target.write(value, expiry);
        target.chunks = chunks;
        Ok(())
    }

    /// Gives `to` the value and the expiry of `from`. A large collection is read completely, and gets new pages.
    pub(crate) fn copy_value(&mut self, from: &[u8], to: &[u8]) -> Result<(), Error> {
        self.key(to)?;
        let (run, source) = (self.run.clone(), self.key(from)?);
        source.end_sequence();
        let expiry = expiry(source.expires_at_ms);
        let Some(large) = source.large() else {
            let value = source.value.clone();
            self.key(to)?.write(value, expiry);
            return Ok(());
        };
        let (kind, flat) = (large.kind, large.flatten(source.result_bytes_max()));
        self.check_failure().map_err(|_| STOPPED)?;
        let flat = flat.unwrap_or_default();
        let (elements, target) = (Collection::parse_header(&flat).ok().flatten(), self.key(to)?);
        let (elements, blank) =
            elements.zip(target.blank.as_ref()).ok_or_else(|| writes_too_much(&run.conditions))?;
        run.count(|usage| usage.add_copy(elements.len(), 2 * flat.len()));
        target.write_large(Large::build(blank.tree(), kind, elements), expiry);
        Ok(())
    }

    /// `KV.LOAD key value expires-at-ms`, where 0 means no expiry. It writes a record of a backup as it is, even a page, a head or
    /// `due`, and frees nothing. The expiry of a head is listed in `due`. Only `kvctl restore` sends it, to a keyspace that was empty
    /// when it began.
    pub(crate) fn load_record(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() != 4 {
            return Err(wrong_arity("kv.load"));
        }
        let (name, value, conditions) = (args.at(1), args.at(2), self.run.conditions);
        let at_ms: u64 = args.text(3).parse().map_err(|_| "invalid expire time in 'kv.load' command")?;
        match PageId::from_key(name) {
            Some(id) if id.timestamp.wall_ms() > conditions.wall_ms.saturating_add(PAGE_AHEAD_MS_MAX) => {
                return Err(Error::fixed(
                    Code::Unsupported,
                    "the page was created in the future; nothing was written. Check the clocks",
                ));
            }
            None if !is_due_key(name) => check_name(name)?,
            _ => {}
        }
        if value.len() > conditions.value_bytes_max as usize {
            return Err(writes_too_much(&conditions));
        }
        let (value, expires_at_ms) =
            (Some(Bytes::copy_from_slice(value)), Some(at_ms).filter(|at_ms| *at_ms > 0));
        self.loaded.insert(
            Bytes::copy_from_slice(name),
            Stored { value, expires_at_ms, version: Some(conditions.version) },
        );
        self.may_grow = true;
        Ok(Reply::OK)
    }
}

fn expiry(at_ms: Option<u64>) -> ExpiryRequest {
    at_ms.map_or(ExpiryRequest::Never, ExpiryRequest::AtMs)
}
