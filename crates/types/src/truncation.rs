//! The truncation of a keyspace: one timestamp in place of a tombstone for each of its keys.
//!
//! Invariants:
//! - a mark stands for a tombstone of *every* key, at [`TruncationMark::version`]: what a replica shows of a key is the
//!   merge of its record with that tombstone, so marks commute, associate and are idempotent as records are;
//! - of two marks the larger one counts.

use serde::{Deserialize, Serialize};

use crate::{Merge, NodeId, Record, RecordRef, Timestamp, Version};

/// All records of a keyspace with timestamps up to this one are deleted, on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TruncationMark(pub Timestamp);

impl TruncationMark {
    /// The version of the tombstones that it stands for: at least every version that it hides.
    pub fn version(self) -> Version {
        Version::new(self.0, NodeId(u32::MAX))
    }

    /// The tombstone that it stands for, of any key.
    pub fn tombstone(self) -> Record {
        Record::tombstone(self.version())
    }

    /// The visible part of `record`; `None` if the mark hides all of it.
    ///
    /// A newer value loses an older expiry, and a newer expiry its older value, as by any tombstone.
    pub fn over(self, record: RecordRef<'_>) -> Option<RecordRef<'_>> {
        let (version, expiry) = (record.version.timestamp, record.expiry.version.timestamp);
        if version > self.0 && expiry > self.0 {
            return Some(record);
        }
        if version <= self.0 && expiry <= self.0 {
            return None;
        }
        let mut left = record;
        let _: Merge = left.merge(RecordRef::tombstone(self.version()));
        Some(left)
    }
}

impl Version {
    /// Whether it is the version of a [`TruncationMark`], and so not that of a client's write.
    pub fn is_of_mark(self) -> bool {
        self == TruncationMark(self.timestamp).version()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Expiry;

    fn at(t: u64) -> Version {
        Version::new(Timestamp(t), NodeId(1))
    }

    proptest! {
        #[test]
        fn what_a_mark_leaves_is_the_merge_with_its_tombstone(
            (value_at, expiry_at, mark) in (0u64..6, 0u64..6, 0u64..6),
            value in proptest::option::of("[ab]"),
        ) {
            let mark = TruncationMark(Timestamp(mark));
            let expiry = Expiry { version: at(expiry_at), at_ms: Some(7) };
            let record = Record { version: at(value_at), value: value.map(Into::into), expiry };
            let shown = mark.over(record.view()).map_or_else(|| mark.tombstone(), RecordRef::to_record);
            prop_assert_eq!(shown, record.merged(&mark.tombstone()));
        }
    }

    #[test]
    fn a_mark_hides_what_any_node_stamped_up_to_it_and_nothing_later() {
        let mark = TruncationMark(Timestamp(5));
        let written = |t, node| Record::put(Version::new(Timestamp(t), NodeId(node)), "v", None);
        assert_eq!(mark.over(written(5, u32::MAX).view()), None);
        let later = written(6, 1);
        assert_eq!(mark.over(later.view()), Some(later.view()));
    }
}
