//! The numbers of a keyspace's records, kept up to date by every change.

use quorate_types::RecordRef;
use quorate_types::intent::is_decision_key;
use quorate_types::limits::{RESERVED_KEY_PREFIX, SMALL_VALUE_BYTES_MAX, VALUE_BYTES_DEFAULT};

use crate::expiries::{Amount, Expiries};
use crate::held::Held;
use crate::unfinished::Unfinished;

/// Counts over the records of one keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Records with a value, expired ones included.
    pub keys: u64,
    /// Records that are tombstones, and the commits of transactions, which soon become tombstones.
    pub tombstones: u64,
    /// Bytes of all keys and values.
    pub bytes: u64,
}

/// All counts over the records of one keyspace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counts {
    pub totals: Totals,
    /// Bytes of keys and values that stay in memory when all that can be evicted is.
    pub unevictable_bytes: u64,
    /// The part of the total bytes that belongs to tombstones.
    pub deleted_bytes: u64,
    /// Bytes of the values above [`VALUE_BYTES_DEFAULT`].
    pub large_bytes: u64,
    /// The values above [`SMALL_VALUE_BYTES_MAX`].
    pub above_small: u64,
    /// The memory that compression saves.
    pub saved_bytes: usize,
    /// Records with a value that expire, or have.
    pub expiring: u64,
    /// Records with a value whose keys are reserved in a serial keyspace, such as the pages of collections.
    pub reserved: u64,
    /// The times at which the records expire.
    pub expiries: Expiries,
    /// The intents, and the other values with the reserved expiry. They don't count as expiring.
    pub unfinished: Unfinished,
}

impl Counts {
    pub fn add(&mut self, key: &[u8], held: Held<'_>) {
        let record = held.record;
        *self.count(record) += 1;
        self.reserved += u64::from(is_reserved(key, record));
        let value_bytes = held.value_bytes();
        self.totals.bytes += (key.len() + value_bytes) as u64;
        if record.is_deleted() {
            self.deleted_bytes += (key.len() + value_bytes) as u64;
        }
        self.above_small += u64::from(value_bytes > SMALL_VALUE_BYTES_MAX);
        if value_bytes > VALUE_BYTES_DEFAULT {
            self.large_bytes += value_bytes as u64;
        }
        self.saved_bytes += held.saved_bytes();
        self.unevictable_bytes += (key.len() + held.unevictable_bytes()) as u64;
        if held.is_unfinished() {
            self.add_unfinished(key, held);
        } else if expires(record) {
            self.expiring += 1;
            self.expiries.add(record.expiry, amount(key, held));
        }
    }

    pub fn subtract(&mut self, key: &[u8], held: Held<'_>) {
        let record = held.record;
        if held.is_unfinished() {
            self.subtract_unfinished(key, held);
        } else if expires(record) {
            self.expiring -= 1;
            self.expiries.subtract(record.expiry, amount(key, held));
        }
        *self.count(record) -= 1;
        self.reserved -= u64::from(is_reserved(key, record));
        let value_bytes = held.value_bytes();
        self.totals.bytes -= (key.len() + value_bytes) as u64;
        if record.is_deleted() {
            self.deleted_bytes -= (key.len() + value_bytes) as u64;
        }
        self.above_small -= u64::from(value_bytes > SMALL_VALUE_BYTES_MAX);
        if value_bytes > VALUE_BYTES_DEFAULT {
            self.large_bytes -= value_bytes as u64;
        }
        self.saved_bytes -= held.saved_bytes();
        self.unevictable_bytes -= (key.len() + held.unevictable_bytes()) as u64;
    }

    /// Lists a value that was just counted. A commit then counts as deleted, because no client has written its key.
    #[cold]
    fn add_unfinished(&mut self, key: &[u8], held: Held<'_>) {
        self.unfinished.add(key, held.record);
        if is_decision_key(key) {
            self.totals.keys -= 1;
            self.reserved -= 1;
            self.totals.tombstones += 1;
            self.deleted_bytes += (key.len() + held.value_bytes()) as u64;
        }
    }

    /// Undoes [`Counts::add_unfinished`].
    #[cold]
    fn subtract_unfinished(&mut self, key: &[u8], held: Held<'_>) {
        self.unfinished.remove(key);
        if is_decision_key(key) {
            self.totals.keys += 1;
            self.reserved += 1;
            self.totals.tombstones -= 1;
            self.deleted_bytes -= (key.len() + held.value_bytes()) as u64;
        }
    }

    /// Counts `new` in place of `old`. Most writes keep the size of the value, and then change only the expiries.
    #[inline]
    pub fn replace(&mut self, key: &[u8], old: Held<'_>, new: Held<'_>) {
        let plain_bytes = |held: Held<'_>| {
            held.resident().filter(|record| record.kind().merges_by_version())?.value.map(<[u8]>::len)
        };
        let (before, after) = (old.expiry(), new.expiry());
        let has_same_size = plain_bytes(old).is_some_and(|bytes| plain_bytes(new) == Some(bytes))
            && old.chain.len() == new.chain.len()
            && !old.is_intent()
            && !new.is_intent();
        match (before.at_ms, after.at_ms) {
            (None, None) if has_same_size => {}
            (Some(_), Some(_)) if has_same_size && !before.is_unfinished() && !after.is_unfinished() => {
                self.expiries.subtract(before, amount(key, old));
                self.expiries.add(after, amount(key, new));
            }
            _ => {
                self.subtract(key, old);
                self.add(key, new);
            }
        }
    }

    /// Counts `new` in place of `old`, which is the same record with its value in another form.
    pub fn convert(&mut self, key: &[u8], old: Held<'_>, new: Held<'_>) {
        self.saved_bytes = self.saved_bytes + new.saved_bytes() - old.saved_bytes();
        if expires(old.record) && !old.is_unfinished() {
            self.expiries.add(new.expiry(), amount(key, new));
            self.expiries.subtract(old.expiry(), amount(key, old));
        }
    }

    fn count(&mut self, record: RecordRef<'_>) -> &mut u64 {
        if record.is_deleted() { &mut self.totals.tombstones } else { &mut self.totals.keys }
    }
}

fn amount(key: &[u8], held: Held<'_>) -> Amount {
    let cached_bytes = held.record.value.filter(|_| held.is_cached()).map_or(0, <[u8]>::len) as u64;
    Amount { values: 1, bytes: (key.len() + held.value_bytes()) as u64, cached_bytes }
}

fn is_reserved(key: &[u8], record: RecordRef<'_>) -> bool {
    key.starts_with(&RESERVED_KEY_PREFIX) && !record.is_deleted()
}

fn expires(record: RecordRef<'_>) -> bool {
    !record.is_deleted() && record.expiry.at_ms.is_some()
}
