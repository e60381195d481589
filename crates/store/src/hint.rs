//! A hint: a write that a replica missed.

use bytes::{BufMut, Bytes};
use quorate_types::{KeyspaceId, Record};

use crate::log::{self, EntryInvalid};
use crate::packed;

/// A write that its target has not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hint {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key.
    pub key: Bytes,
    /// The missed record.
    pub record: Record,
    /// When it was taken, wall milliseconds since the Unix epoch: the hint window counts from here.
    pub created_wall_ms: u64,
}

/// A hint's number in its target's log: increasing in the order of arrival, with gaps; 0 is before the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HintNumber(pub u64);

impl Hint {
    /// Bytes that the hint takes in its log, framing aside.
    pub fn encoded_len(&self) -> usize {
        8 + log::mutation_len(&self.key, self.record.view())
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.created_wall_ms);
        log::encode_mutation(out, self.keyspace, &self.key, &self.record);
    }

    pub(crate) fn decode(payload: &[u8]) -> Result<Hint, EntryInvalid> {
        let (created, mutation) = payload.split_at_checked(8).ok_or(EntryInvalid::TooShort)?;
        let (keyspace, key, record) = log::decode_mutation(mutation)?;
        let (key, record) = (Bytes::copy_from_slice(key), record.to_record());
        Ok(Hint { keyspace, key, record, created_wall_ms: packed::read_u64(created) })
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::{NodeId, Timestamp, Version};

    use super::*;

    #[test]
    fn the_layout_is_frozen_because_it_is_on_disk() {
        let version = Version::new(Timestamp::from_parts(1000, 1), NodeId(9));
        let hint = Hint {
            keyspace: KeyspaceId(7),
            key: "key".into(),
            record: Record::put(version, "value", None),
            created_wall_ms: 123_456,
        };
        let mut bytes = Vec::new();
        hint.encode(&mut bytes);
        assert_eq!(bytes, include_bytes!("../tests/golden/hint.bin"));
        assert_eq!(bytes.len(), hint.encoded_len());
        assert_eq!(Hint::decode(&bytes), Ok(hint));
        assert_eq!(Hint::decode(&bytes[..7]), Err(EntryInvalid::TooShort));
    }
}
