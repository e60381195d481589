//! A range of keys in the order of their bytes, and the direction in which it is read.
//!
//! Every bound has one form: the start is included and the end is not. The key that directly follows `k` is `k` with a zero byte
//! appended, so that form can also say "after `k`" and "through `k`".

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::limits::KEY_BYTES_MAX;

/// The order in which the keys of a range are returned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Direction {
    /// The smallest key comes first.
    #[default]
    Ascending,
    /// The largest key comes first.
    Descending,
}

impl Direction {
    /// `Less` if `first` is returned before `second`.
    pub fn compare(self, first: &[u8], second: &[u8]) -> std::cmp::Ordering {
        match self {
            Direction::Ascending => first.cmp(second),
            Direction::Descending => second.cmp(first),
        }
    }
}

/// The keys from a start up to an end. The default has all keys in ascending order, and each method only narrows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyRange {
    start: Bytes,
    end: Option<Bytes>,
    direction: Direction,
}

impl KeyRange {
    /// The longest bound. A longer one is cut, which changes no comparison with a key.
    pub const BOUND_BYTES_MAX: usize = KEY_BYTES_MAX + 1;

    /// All keys.
    pub fn all(direction: Direction) -> KeyRange {
        KeyRange { direction, ..KeyRange::default() }
    }

    /// No key is smaller. It is empty if the range has no lower bound.
    pub fn start(&self) -> &[u8] {
        &self.start
    }

    /// All keys are smaller.
    pub fn end(&self) -> Option<&[u8]> {
        self.end.as_deref()
    }

    /// The order in which it is read. It does not affect which keys the range has.
    pub fn direction(&self) -> Direction {
        self.direction
    }

    /// Whether its end is not above its start.
    pub fn is_empty(&self) -> bool {
        self.end().is_some_and(|end| end <= self.start())
    }

    /// Whether `key` is within its bounds.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start() <= key && self.end().is_none_or(|end| key < end)
    }

    /// Without the keys that are smaller than `start`.
    #[must_use]
    pub fn starting_at(self, start: impl Into<Bytes>) -> KeyRange {
        KeyRange { start: self.start.max(bound(start.into())), ..self }
    }

    /// Without `end` and all larger keys.
    #[must_use]
    pub fn ending_before(self, end: impl Into<Bytes>) -> KeyRange {
        KeyRange { end: self.end.into_iter().chain([bound(end.into())]).min(), ..self }
    }

    /// Without the keys that don't begin with `prefix`.
    #[must_use]
    pub fn with_prefix(self, prefix: &[u8]) -> KeyRange {
        let range = self.starting_at(prefix.to_vec());
        match end_of_prefix(prefix) {
            Some(end) => range.ending_before(end),
            None => range,
        }
    }

    /// The keys that come after `key` in its direction, which is how a range continues at a cursor.
    #[must_use]
    pub fn after(self, key: &[u8]) -> KeyRange {
        match self.direction {
            Direction::Ascending => self.starting_at(successor(key)),
            Direction::Descending => self.ending_before(key.to_vec()),
        }
    }

    /// The keys that [`KeyRange::after`] leaves out.
    #[must_use]
    pub fn through(self, key: &[u8]) -> KeyRange {
        match self.direction {
            Direction::Ascending => self.ending_before(successor(key)),
            Direction::Descending => self.starting_at(key.to_vec()),
        }
    }

    /// The parts on both sides of the keys that begin with `prefix`, in the order in which they are read. Either may be empty.
    pub fn around_prefix(&self, prefix: &[u8]) -> [KeyRange; 2] {
        let below = self.clone().ending_before(prefix.to_vec());
        let above = match end_of_prefix(prefix) {
            Some(end) => self.clone().starting_at(end),
            None => self.clone().ending_before(Bytes::new()),
        };
        match self.direction {
            Direction::Ascending => [below, above],
            Direction::Descending => [above, below],
        }
    }
}

fn bound(mut bytes: Bytes) -> Bytes {
    bytes.truncate(KeyRange::BOUND_BYTES_MAX);
    bytes
}

fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// The smallest key above all that begin with `prefix`. There is none if `prefix` has no byte other than 0xff.
fn end_of_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All strings of at most three bytes that are the smallest, the largest or next to those.
    fn strings() -> Vec<Vec<u8>> {
        let longer = |all: &[Vec<u8>]| -> Vec<Vec<u8>> {
            all.iter().flat_map(|it| [0, 1, 0xfe, 0xff].map(|byte| [&it[..], &[byte]].concat())).collect()
        };
        std::iter::successors(Some(vec![Vec::new()]), |all| Some(longer(all))).take(4).flatten().collect()
    }

    #[test]
    fn each_way_to_narrow_a_range_keeps_exactly_the_keys_that_it_names() {
        let strings = strings();
        for direction in [Direction::Ascending, Direction::Descending] {
            let all = || KeyRange::all(direction);
            for (bound, key) in strings.iter().flat_map(|bound| strings.iter().map(move |key| (bound, key))) {
                let is_later = direction.compare(key, bound).is_gt();
                assert_eq!(all().after(bound).contains(key), is_later);
                assert_eq!(all().through(bound).contains(key), !is_later);
                assert_eq!(all().with_prefix(bound).contains(key), key.starts_with(bound));
                let [first, second] = all().around_prefix(bound).map(|part| part.contains(key));
                let is_outside = !key.starts_with(bound);
                assert_eq!((first, second), (is_outside && !is_later, is_outside && is_later));
            }
        }
    }

    #[test]
    fn a_range_never_grows_and_a_bound_beyond_the_longest_key_keeps_its_meaning() {
        let range = KeyRange::default().starting_at("c").ending_before("e");
        assert_eq!(range.clone().starting_at("a").ending_before("z").after(b"b"), range);
        assert!(range.after(b"e").is_empty());
        let (longest, beyond) = (vec![b'k'; KEY_BYTES_MAX], vec![b'k'; 2 * KEY_BYTES_MAX]);
        assert!(KeyRange::default().ending_before(beyond.clone()).contains(&longest));
        assert!(!KeyRange::default().after(&longest).contains(&longest));
        assert!(KeyRange::default().with_prefix(&beyond).is_empty());
    }
}
