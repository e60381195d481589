//! How the run of a transaction in an ordinary keyspace differs from that of a serial keyspace.
//!
//! Each key is one record there, because a plain read must find its whole value. So collections stay *flat*, and there are no
//! streams. And a value can get a later version without being written, when a round confirms it or a transaction is rolled back.

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::intent::is_decision_key;
use quorate_types::limits::{KEY_BYTES_MAX, RESERVED_KEY_PREFIX};
use quorate_types::{DefaultTtl, Version};

use super::{Database, check_name};
use crate::error::{Code, Error};
use crate::records::{Conditions, Need, Records};
use crate::state::KeyState;

impl Database {
    /// The run of a transaction in an ordinary keyspace with this `default_ttl`.
    pub fn flat(records: Arc<dyn Records>, conditions: Conditions, default_ttl: DefaultTtl) -> Database {
        let database = Database { flat_ttl: Some(default_ttl), ..Database::new(records, conditions) };
        database.run.progress().usage.is_flat = true;
        database
    }

    #[inline]
    pub(crate) fn is_flat(&self) -> bool {
        self.flat_ttl.is_some()
    }

    /// Whether the value or tombstone of the key `name` is still that of the version `given`.
    pub fn has_version(&mut self, name: &[u8], given: Version) -> Result<bool, Error> {
        let Some((_, last)) = self.open(name, Need::Summary)?.versions else { return Ok(false) };
        if given >= last {
            return Ok(given == last);
        }
        let Some(first) = self.run.records.first_version(name) else {
            self.doubted.push(Bytes::copy_from_slice(name));
            return Ok(false);
        };
        Ok(KeyState { versions: Some((first, last)), ..KeyState::default() }.has_version(given))
    }

    /// Refuses a key that no client may use. An ordinary keyspace reserves only the decision keys.
    #[inline]
    pub(crate) fn check_name(&self, name: &[u8]) -> Result<(), Error> {
        if !self.is_flat() || !name.starts_with(&RESERVED_KEY_PREFIX) || name.len() > KEY_BYTES_MAX {
            check_name(name)
        } else if is_decision_key(name) {
            Err(Error::fixed(Code::Unsupported, "the key is reserved for transactions; nothing was written"))
        } else {
            Ok(())
        }
    }
}
