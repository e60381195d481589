//! Token ranges within a partition, by which replicas locate their differences.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{KeyspaceId, PartitionId, RecordRef, Timestamp, Token};

/// The records of one partition of one keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BucketId {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The partition.
    pub partition: PartitionId,
}

/// A key as replicas compare it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedKey {
    /// The key.
    pub key: Bytes,
    /// When its record was last written.
    pub newest: Timestamp,
    /// The low half of its record's digest.
    pub digest: u64,
}

/// How far the timestamp of a write in flight may be ahead of one written some seconds ago.
const CLOCKS_MAY_DIFFER: Duration = Duration::from_secs(15);

/// The records of a bucket that replicas compare. Excludes writes in flight and records that some replica has purged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AsOf {
    /// Records last written up to this time are included.
    pub written: Timestamp,
    /// So are records later than this, which come from wrong clocks.
    pub ahead: Timestamp,
    /// Records that were dead by this time are excluded.
    pub purged: Timestamp,
}

impl AsOf {
    /// All records except those of the 15 s after `written`, which may be in flight.
    pub fn settled(written: Timestamp, purged: Timestamp) -> AsOf {
        let ahead = written.wall_ms().saturating_add(CLOCKS_MAY_DIFFER.as_millis() as u64);
        AsOf { written, ahead: Timestamp::from_parts(ahead, 0), purged }
    }

    /// Only records with timestamps up to `written`.
    pub fn stamped(written: Timestamp, purged: Timestamp) -> AsOf {
        AsOf { written, ahead: Timestamp(u64::MAX), purged }
    }

    /// Whether a record last written at `newest` may still be in flight.
    pub fn is_later(self, newest: Timestamp) -> bool {
        newest > self.written && newest <= self.ahead
    }

    /// Whether `record` is compared.
    pub fn includes(self, record: RecordRef<'_>) -> bool {
        let is_purged = || record.dead_from().is_some_and(|from| from <= self.purged);
        !self.is_later(record.newest().timestamp) && !is_purged()
    }
}

/// How many equal ranges a partition's tokens are cut into: a power of two up to 256.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8")]
pub struct RangeCount(u8);

impl RangeCount {
    /// One range: the whole partition.
    pub const WHOLE: RangeCount = RangeCount(0);
    /// 256 ranges.
    pub const FINEST: RangeCount = RangeCount(8);

    /// The smallest count that is at least `ranges`, or else [`RangeCount::FINEST`].
    pub fn of_at_least(ranges: usize) -> RangeCount {
        RangeCount(ranges.clamp(1, 256).next_power_of_two().trailing_zeros() as u8)
    }

    /// How many ranges it has, 1 to 256.
    pub fn ranges(self) -> usize {
        1 << self.0
    }

    /// The range of `token` in its partition, below [`RangeCount::ranges`].
    pub fn range_of(self, token: Token) -> u8 {
        let within = token.0 - token.partition().first_token().0;
        (within >> (RANGE_SHIFT - u32::from(self.0))) as u8
    }

    /// The first token of the `range`-th range of `partition`.
    pub fn first_token(self, partition: PartitionId, range: u8) -> Token {
        Token(partition.first_token().0 | u64::from(range) << (RANGE_SHIFT - u32::from(self.0)))
    }
}

/// Bits of a token below its partition.
const RANGE_SHIFT: u32 = 64 - crate::PARTITIONS.trailing_zeros();

impl TryFrom<u8> for RangeCount {
    type Error = &'static str;

    fn try_from(bits: u8) -> Result<RangeCount, &'static str> {
        if bits <= RangeCount::FINEST.0 {
            Ok(RangeCount(bits))
        } else {
            Err("a partition is cut into 256 ranges at most")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_equal_and_in_the_order_of_tokens() {
        for cut in [RangeCount::WHOLE, RangeCount::of_at_least(3), RangeCount::FINEST] {
            let last = (cut.ranges() - 1) as u8;
            for range in 0..=last {
                let first = cut.first_token(PartitionId(4095), range);
                assert_eq!((first.partition(), cut.range_of(first)), (PartitionId(4095), range));
                let before = Token(first.0 - 1);
                assert_eq!(cut.range_of(before), range.checked_sub(1).unwrap_or(last), "{cut:?}");
            }
        }
    }

    #[test]
    fn a_cut_has_a_power_of_two_of_ranges_up_to_256() {
        let of = |ranges| RangeCount::of_at_least(ranges).ranges();
        assert_eq!([0, 1, 2, 3, 17, 256, 1000].map(of), [1, 1, 2, 4, 32, 256, 256]);
        assert_eq!(RangeCount::try_from(8), Ok(RangeCount::FINEST));
        assert!(RangeCount::try_from(9).is_err());
    }
}
