//! `MEMORY USAGE`, which scripts may call too.

use quorate_types::collection::{Element, Kind, type_name};
use quorate_wire::Reply;

use super::Database;
use crate::args::{Args, unsupported};
use crate::error::Error;

/// About what a record takes besides its key and value.
const RECORD_BYTES: usize = 49;
/// The size of a large collection is estimated from this many of its first elements.
const SAMPLES: usize = 16;

impl Database {
    pub(crate) fn memory_usage(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() < 3 || !args.is(1, "USAGE") {
            return Err(unsupported("this form of MEMORY", "a script may call only MEMORY USAGE key"));
        }
        let key = self.key(args.at(2))?;
        let Some(value) = &key.value else { return Ok(Reply::Null) };
        let bytes = |element: Element<'_>| 2 + element.member.len() + element.value.len();
        let (len, sampled): (usize, usize) = match (type_name(value), Kind::from_name(type_name(value))) {
            (_, Some(kind)) => key
                .collection(kind)
                .map(|all| (all.len(), all.slice(0..all.len().min(SAMPLES)).map(bytes).sum()))?,
            ("stream", _) => {
                key.stream().map(|all| (all.len(), all.slice(0..all.len().min(SAMPLES)).map(bytes).sum()))?
            }
            _ => (0, 0),
        };
        let estimate = sampled.saturating_mul(len) / len.clamp(1, SAMPLES);
        Ok(Reply::count(RECORD_BYTES + args.at(2).len() + estimate.max(key.value_bytes())))
    }
}
