//! `KEYS` in a script or a transaction.
//!
//! The runner has to scan all records for it, so it is as slow as in Redis. The list that it lacks is a guess like any other: a
//! reserved key stands for it, and the run is repeated when the scan has ended.

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use quorate_types::internal::Limit;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_wire::Reply;

use super::Database;
use crate::allowance::Allowance;
use crate::args::{Args, wrong_arity};
use crate::error::Error;
use crate::glob::{self, PATTERN_TOO_SLOW};
use crate::usage::RECORD_BYTES;

/// The limit `serial_keys_listed_max`, for small runs.
const LISTED_KEYS_MAX: usize = 10_000;
const TAG: u8 = b'l';

/// The most keys that may begin as the pattern of `KEYS` does.
pub fn listed_keys_max(allowance: Option<Allowance>) -> usize {
    allowance.map_or(0, |allowance| allowance.bytes / RECORD_BYTES).max(LISTED_KEYS_MAX)
}

/// If the guess `key` stands for all keys with a prefix: that prefix.
pub fn listed_prefix(key: &Bytes) -> Option<Bytes> {
    key.strip_prefix(&RESERVED_KEY_PREFIX)?
        .starts_with(&[TAG])
        .then(|| key.slice(RESERVED_KEY_PREFIX.len() + 1..))
}

impl Database {
    pub(crate) fn list(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        if args.len() != 2 {
            return Err(wrong_arity("keys"));
        }
        let (pattern, mut steps) = (args.at(1), self.run.work_max(glob::STEPS_MAX));
        let prefix = glob::literal_prefix(pattern);
        let stored = self.run.records.keys_with_prefix(prefix).unwrap_or_else(|| {
            self.guessed.push([&RESERVED_KEY_PREFIX[..], &[TAG], prefix].concat().into());
            Vec::new()
        });
        let used = self.keys.range::<[u8], _>((Included(prefix), Unbounded)).map(|(name, _)| name);
        let used = used.take_while(|name| name.starts_with(prefix)).cloned();
        let names: BTreeSet<Bytes> = used.chain(stored).collect();
        if names.len() > listed_keys_max(self.run.conditions.allowance) {
            return Err(Error::exceeds(
                Limit::SerialKeysListed,
                format!(
                    "in a script or transaction, at most {LISTED_KEYS_MAX} keys may begin as the pattern of KEYS \
                     does (serial_keys_listed_max); nothing was written. Use SCAN outside of it"
                ),
            ));
        }
        let mut found = Vec::new();
        for name in names.into_iter().filter(|name| !name.starts_with(&RESERVED_KEY_PREFIX)) {
            // Only the key itself tells whether it still exists.
            if glob::matches_within(pattern, &name, &mut steps).ok_or(PATTERN_TOO_SLOW)?
                && self.key(&name)?.value.is_some()
            {
                found.push(Reply::Bulk(name));
            }
        }
        Ok(Reply::Array(found))
    }
}
