//! Puts the direction of a range into its cursor.
//!
//! The cursor has a key that lies just beyond the real one in the direction of the range, and whose ending names that direction.
//! A cursor without that ending is valid too, because earlier releases handed out such cursors.

use quorate_types::Direction;
use quorate_types::limits::KEY_BYTES_MAX;

/// Follows the key.
const ASCENDING: &[u8] = b"\0\0\0\0\0\0\0\0\0\xc1\x51\x7e";
/// Follows the key with its last byte lowered by one.
const DESCENDING: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xc1\x51\x7e";

/// `key` with its direction, unless there is no room for that.
pub(super) fn mark(key: &[u8], direction: Direction) -> Option<Vec<u8>> {
    let (last, start) = key.split_last()?;
    let marked = match direction {
        Direction::Ascending => [key, ASCENDING].concat(),
        Direction::Descending => [start, &[last.checked_sub(1)?], DESCENDING].concat(),
    };
    (marked.len() <= KEY_BYTES_MAX).then_some(marked)
}

/// The inverse of [`mark`].
pub(super) fn unmark(marked: &[u8]) -> Option<(Vec<u8>, Direction)> {
    if let Some(key) = marked.strip_suffix(ASCENDING) {
        return Some((key.to_vec(), Direction::Ascending));
    }
    let (last, start) = marked.strip_suffix(DESCENDING)?.split_last()?;
    Some(([start, &[last.checked_add(1)?]].concat(), Direction::Descending))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marked_key_lies_between_its_key_and_the_next_one() {
        for (direction, next) in [(Direction::Ascending, b"a5\0\x01"), (Direction::Descending, b"a4\xff\xff")]
        {
            let marked = mark(b"a5", direction).unwrap();
            assert!(direction.compare(b"a5", &marked).is_lt() && direction.compare(&marked, next).is_lt());
            assert_eq!(unmark(&marked), Some((b"a5".to_vec(), direction)));
            assert_eq!(mark(&vec![b'k'; KEY_BYTES_MAX], direction), None);
        }
        assert_eq!((mark(b"a\0", Direction::Descending), unmark(b"a5")), (None, None));
    }
}
