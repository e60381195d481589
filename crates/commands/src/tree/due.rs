//! The key and the members of `due`, the reserved sorted set that lists the pages to be freed and the keys that will expire.

use bytes::Bytes;
use quorate_types::Timestamp;
use quorate_types::limits::RESERVED_KEY_PREFIX;

use super::inner::{PageId, Subtree};

/// The byte after the prefix in the key of `due`.
const DUE_TAG: u8 = b'd';

/// Whether `key` is that of the record which lists the work of [`Database::free_due`](crate::Database::free_due).
pub fn is_due_key(key: &[u8]) -> bool {
    key.strip_prefix(&RESERVED_KEY_PREFIX) == Some(&[DUE_TAG])
}

/// The key of the sorted set `due`.
pub fn due_key() -> Bytes {
    [&RESERVED_KEY_PREFIX[..], &[DUE_TAG]].concat().into()
}

/// A member of `due`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Due<'a> {
    /// Pages that nothing else refers to. Lower ones come first, so that `due` stays small while a high tree is freed.
    Pages(Subtree),
    /// A key whose head may have expired.
    Key(&'a [u8]),
    /// A key whose expiry must be announced, if notifications have been on since this commit.
    Expiry(Timestamp, &'a [u8]),
}

impl Due<'_> {
    pub(crate) fn parse(member: &[u8]) -> Option<Due<'_>> {
        match member {
            [b'p', height, id @ ..] => {
                Some(Due::Pages(Subtree { height: *height, id: PageId::from_bytes(id)? }))
            }
            [b'k', name @ ..] => Some(Due::Key(name)),
            [b'x', rest @ ..] => rest
                .split_first_chunk()
                .map(|(since, name)| Due::Expiry(Timestamp(u64::from_be_bytes(*since)), name)),
            _ => None,
        }
    }

    pub(crate) fn member(self) -> Vec<u8> {
        match self {
            Due::Pages(Subtree { height, id }) => [&[b'p', height][..], &id.to_bytes()].concat(),
            Due::Key(name) => [b"k", name].concat(),
            Due::Expiry(since, name) => [b"x", &since.0.to_be_bytes()[..], name].concat(),
        }
    }
}
