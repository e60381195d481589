//! The order in which a scan returns its keys, and the positions at which it can continue.

use bytes::Bytes;
use quorate_types::{Direction, KeyRange, PartitionId};

/// A scan in the order of keys reads all partitions as one, which has this number in its pages and positions. Released cursors
/// consist of a partition and a key, and older releases refuse this one.
pub const ALL_PARTITIONS: PartitionId = PartitionId(u16::MAX);

/// A partition, and the key after which it continues.
pub type ScanPosition = (PartitionId, Option<Bytes>);

/// The order in which a scan returns its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScanOrder {
    /// By token. It examines every key of the keyspace.
    Ring,
    /// By ascending keys if the keyspace is ordered and its index is ready, and otherwise by token.
    KeysIfOrdered,
    /// Only the keys of this range, in its direction. The scan fails unless the keyspace is ordered.
    Keys(KeyRange),
}

/// The lowest key of a range is above its highest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("from is above to; from is the lowest key and to the highest, also in reverse")]
pub struct SwappedBounds;

/// The keys between `from` and `to`, which are both included. An empty one is no bound.
pub fn keys_between(from: &[u8], to: &[u8], direction: Direction) -> Result<KeyRange, SwappedBounds> {
    let range = KeyRange::all(direction).starting_at(from.to_vec());
    match to {
        [] => Ok(range),
        _ if from > to => Err(SwappedBounds),
        _ => Ok(range.ending_before([to, &[0]].concat())),
    }
}

/// Why a scan can't continue at a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForeignCursor {
    /// It is a position on the ring.
    #[error("the cursor is of a scan without order; leave out from, to and reverse, or start without it")]
    Unordered,
    /// Its scan had the other direction.
    #[error("the cursor is of a scan in the other direction; repeat reverse as it was, or start without it")]
    OtherDirection,
    /// Its key is outside the range.
    #[error("the cursor is of another range; repeat prefix, from and to as they were, or start without it")]
    OtherRange,
}

impl ScanOrder {
    /// The direction in which it returns keys, if it has them in order.
    pub fn direction(&self) -> Direction {
        if let ScanOrder::Keys(keys) = self { keys.direction() } else { Direction::Ascending }
    }

    /// Checks that a scan for `prefix` can have returned this position. The cursors of release 0.5.0 have no `direction`.
    pub fn check_cursor(
        &self,
        prefix: &[u8],
        (partition, after): &ScanPosition,
        direction: Option<Direction>,
    ) -> Result<(), ForeignCursor> {
        let is_outside = |key: &Bytes| {
            !key.starts_with(prefix) || matches!(self, ScanOrder::Keys(keys) if !keys.contains(key))
        };
        if !self.can_continue_in(*partition) {
            Err(ForeignCursor::Unordered)
        } else if direction.is_some_and(|direction| direction != self.direction()) {
            Err(ForeignCursor::OtherDirection)
        } else if *partition == ALL_PARTITIONS && after.as_ref().is_some_and(is_outside) {
            Err(ForeignCursor::OtherRange)
        } else {
            Ok(())
        }
    }

    /// Whether a scan that asks for this order can continue in `partition`. A position on the ring is none in a range.
    pub fn can_continue_in(&self, partition: PartitionId) -> bool {
        partition == ALL_PARTITIONS || !matches!(self, ScanOrder::Keys(_))
    }

    /// The order of a scan that continues at `position`. It keeps the order in which it began, whatever the keyspace is now,
    /// because another one would skip and repeat keys.
    pub(super) fn at(self, (partition, after): &ScanPosition) -> ScanOrder {
        assert!(self.can_continue_in(*partition), "a range can't continue in partition {partition}");
        match self {
            _ if *partition != ALL_PARTITIONS => ScanOrder::Ring,
            ScanOrder::Ring | ScanOrder::KeysIfOrdered if after.is_some() => {
                ScanOrder::Keys(KeyRange::default())
            }
            order => order,
        }
    }
}
