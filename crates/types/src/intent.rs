//! The records that a transaction keeps while it runs: an [`Intent`] in each key that it writes, and a [`Commit`] under its decision key.
//!
//! Both are ordinary records for logs, hints, repair and moves. Their values begin with the [`MARK`] of collections and a code that no
//! collection has, so no client can write one. Their expiry is [`UNFINISHED_AT_MS`], which shows in digests and prevents a purge.
//!
//! A write of only the value or only the expiry can leave one of these signs without the other, and then the value decides. Stores keep
//! intents in memory for that, and a replica never sends the mere digest of one that has another expiry.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::collection::MARK;
use crate::{Expiry, Record, Version};

/// The time of expiry that is reserved for intents and commits.
pub const UNFINISHED_AT_MS: u64 = u64::MAX - 1;
/// The code and the format that follow the mark.
const INTENT: [u8; 2] = [16, 1];
const COMMIT: [u8; 2] = [17, 1];
/// What follows the mark in a decision key.
const DECISION: &[u8] = b"decision";

/// One attempt of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TransactionId {
    /// A version that its coordinator has issued. It is the ballot of the commit.
    pub version: Version,
    /// The version of the first attempt that has used the same decision key.
    pub decision: Version,
}

impl TransactionId {
    /// The key of the record that says whether it is committed.
    pub fn decision_key(self) -> Bytes {
        let Version { timestamp, node } = self.decision;
        [&MARK[..], DECISION, &timestamp.0.to_be_bytes(), &node.0.to_be_bytes()].concat().into()
    }
}

/// The beginning of all decision keys.
pub fn decision_key_prefix() -> Vec<u8> {
    [&MARK[..], DECISION].concat()
}

/// Whether `key` is reserved for the decisions of transactions.
#[inline]
pub fn is_decision_key(key: &[u8]) -> bool {
    key.strip_prefix(&MARK).is_some_and(|rest| rest.starts_with(DECISION))
}

/// A value with its expiry, or the deletion of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewState {
    /// The value, or `None` to delete the key.
    pub value: Option<Bytes>,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at_ms: Option<u64>,
}

/// What a key holds while a transaction that writes it is unfinished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// The transaction.
    pub id: TransactionId,
    /// The record that the intent has replaced, if there was one.
    pub old: Option<Record>,
    /// The first version with which that record had its value.
    pub old_since: Option<Version>,
    /// What the key gets if the transaction is committed.
    pub new: NewState,
}

impl Intent {
    /// Whether `value` is marked as an intent.
    #[inline]
    pub fn marks(value: &[u8]) -> bool {
        fields_of(value, INTENT).is_some()
    }

    /// The transaction of the intent in `value`. Unlike [`Intent::decode`], it copies no value.
    #[inline]
    pub fn id_in(value: &[u8]) -> Option<TransactionId> {
        decode(value, INTENT)
    }

    /// The intent in `value`, or `None` if that is any other value.
    pub fn decode(value: &[u8]) -> Option<Intent> {
        decode(value, INTENT)
    }

    /// The value of its record.
    pub fn encode(&self) -> Bytes {
        let values = [self.old.as_ref().and_then(|old| old.value.as_ref()), self.new.value.as_ref()];
        encode(self, INTENT, values.into_iter().flatten().map(Bytes::len).sum())
    }
}

/// What a decision key holds from the commit of a transaction until all of its intents are resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    /// The transaction.
    pub id: TransactionId,
    /// The keys that it writes.
    pub keys: Vec<Bytes>,
}

impl Commit {
    /// The transaction of the commit in `value`.
    pub fn id_in(value: &[u8]) -> Option<TransactionId> {
        decode(value, COMMIT)
    }

    /// The commit in `value`, or `None` if that is any other value.
    pub fn decode(value: &[u8]) -> Option<Commit> {
        decode(value, COMMIT)
    }

    /// The value of its record.
    pub fn encode(&self) -> Bytes {
        encode(self, COMMIT, self.keys.iter().map(|key| key.len() + 2).sum())
    }
}

impl Expiry {
    /// Whether it has the time that is reserved for intents and commits.
    #[inline]
    pub fn is_unfinished(self) -> bool {
        self.at_ms == Some(UNFINISHED_AT_MS)
    }
}

impl Record {
    /// The transaction whose intent it holds, if any.
    #[inline]
    pub fn intent_id(&self) -> Option<TransactionId> {
        Intent::id_in(self.value.as_ref()?)
    }

    /// What a reader that does not wait sees: the record itself, or else the one that its intent has replaced.
    #[inline]
    pub fn without_intent(self) -> Option<Record> {
        match &self.value {
            Some(value) if Intent::marks(value) => Intent::decode(value)?.old,
            _ => Some(self),
        }
    }
}

#[inline]
fn fields_of(value: &[u8], code: [u8; 2]) -> Option<&[u8]> {
    value.strip_prefix(&MARK)?.strip_prefix(&code)
}

/// The first fields of a value with this `code`.
#[inline]
fn decode<T: DeserializeOwned>(value: &[u8], code: [u8; 2]) -> Option<T> {
    postcard::from_bytes(fields_of(value, code)?).ok()
}

/// `bytes` is the size of the keys or values among the `fields`.
fn encode(fields: &impl Serialize, code: [u8; 2], bytes: usize) -> Bytes {
    const OTHER_BYTES: usize = 128;
    let mut value = Vec::with_capacity(OTHER_BYTES + bytes);
    value.extend_from_slice(&MARK);
    value.extend_from_slice(&code);
    postcard::to_extend(fields, value).expect("a vector has room").into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NodeId, Timestamp, collection};

    fn version(time: u64) -> Version {
        Version::new(Timestamp(time), NodeId(1))
    }

    fn id() -> TransactionId {
        TransactionId { version: version(9), decision: version(7) }
    }

    fn intent() -> Intent {
        let new = NewState { value: Some("b".into()), expires_at_ms: Some(6) };
        Intent { id: id(), old: Some(Record::put(version(3), "a", None)), old_since: Some(version(2)), new }
    }

    #[test]
    fn stored_forms_do_not_change() {
        let intent = [16, 1, 9, 1, 7, 1, 1, 3, 1, 1, 1, b'a', 3, 1, 0, 1, 2, 1, 1, 1, b'b', 1, 6];
        assert_eq!(self::intent().encode(), [&MARK[..], &intent].concat());
        let commit = Commit { id: id(), keys: vec!["k".into()] };
        assert_eq!(commit.encode(), [&MARK[..], &[17, 1, 9, 1, 7, 1, 1, 1, b'k']].concat());
        assert_eq!(id().decision_key(), [&MARK[..], b"decision\0\0\0\0\0\0\0\x07\0\0\0\x01"].concat());
        assert_eq!(Commit::decode(&commit.encode()), Some(commit));
    }

    #[test]
    fn a_reader_that_does_not_wait_sees_the_old_record_with_its_own_version() {
        let record = Record::put(version(10), intent().encode(), Some(UNFINISHED_AT_MS));
        assert_eq!(record.intent_id(), Some(id()));
        assert_eq!(record.without_intent(), intent().old);
    }

    #[test]
    fn no_client_can_write_an_intent_or_a_commit() {
        assert!(collection::check(&intent().encode()).is_err());
        assert!(collection::check(&Commit { id: id(), keys: Vec::new() }.encode()).is_err());
    }
}
