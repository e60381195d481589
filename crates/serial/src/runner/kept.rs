//! What a runner keeps of a record that it has read: its whole state, or only its summary.

use bytes::Bytes;
use quorate_commands::{Need, Stored, Summary};
use quorate_types::{Head, mutant};

use crate::journal::write_bytes;

/// About what an entry of a cache takes besides its size in a journal.
const OVERHEAD_BYTES: usize = 128;

#[derive(Debug)]
pub(super) struct Kept {
    state: Stored,
    /// The size of the value that was removed from `state`, or 0.
    dropped_bytes: u32,
}

impl From<Stored> for Kept {
    fn from(state: Stored) -> Kept {
        Kept { state, dropped_bytes: 0 }
    }
}

impl Kept {
    /// Drops the value of `state` if it is larger than `value_bytes_max`. A head stays, because it is a part of the summary.
    #[inline]
    pub(super) fn at_most(mut state: Stored, value_bytes_max: usize) -> Kept {
        let dropped = state.value.take_if(|value| {
            mutant!(summaries::DroppedHeadLeaksPages => return value.len() > value_bytes_max);
            value.len() > value_bytes_max && Head::parse(value).is_none()
        });
        Kept { state, dropped_bytes: dropped.map_or(0, |value| value.len() as u32) }
    }

    /// Notes that its read has left out a value of `bytes`, unless that is 0.
    pub(super) fn without_value_of(self, bytes: u32) -> Kept {
        if bytes == 0 {
            self
        } else {
            Kept { state: Stored { value: None, ..self.state }, dropped_bytes: bytes }
        }
    }

    /// The state, unless its value was dropped.
    #[inline]
    pub(super) fn whole(&self) -> Option<&Stored> {
        mutant!(summaries::SummaryServedAsValue => return Some(&self.state));
        (self.dropped_bytes == 0).then_some(&self.state)
    }

    /// The state, if it has what is needed. An empty value stands for one that was dropped.
    #[inline]
    pub(super) fn to_state(&self, need: Need) -> Option<Stored> {
        let summary = || (need == Need::Summary).then(|| Stored { value: Some(Bytes::new()), ..self.state });
        self.whole().cloned().or_else(summary)
    }

    #[inline]
    pub(super) fn summary(&self) -> Summary<'_> {
        Summary::new(&self.state, self.dropped_bytes)
    }

    /// The memory that it takes in a cache.
    pub(super) fn bytes(&self, key: &[u8]) -> usize {
        cached_bytes(key, &self.state)
    }
}

/// The memory that `state` takes in a cache.
pub(super) fn cached_bytes(key: &[u8], state: &Stored) -> usize {
    OVERHEAD_BYTES + write_bytes(key, state)
}
