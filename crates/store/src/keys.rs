//! Lists keys without their values. Keys and versions are always in memory, so such a listing does not wait for the disk.
//!
//! A record gets an empty value in place of its own, and a tombstone stays one. So the listings of several replicas merge to the
//! same versions and expiry as their records. Siblings are always listed whole, and fetched for that, because their versions are in the value.
//! So are intents, whose value says whether the key existed before.

use quorate_types::limits::RESERVED_KEY_PREFIX;

use crate::held::{Held, Residency};

/// The values that a page or a scan returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ListedValues {
    /// All of them.
    All,
    /// Only those with siblings, and intents.
    None,
    /// Those that may be the head of a large collection in a serial keyspace. A head has the expiry of its key, and only the value
    /// shows whether it is one.
    PossibleHeads,
}

impl ListedValues {
    /// The record of `key` as it is listed.
    #[inline]
    pub(crate) fn of<'a>(self, key: &[u8], held: Held<'a>) -> Held<'a> {
        let is_wanted = match self {
            ListedValues::All => true,
            ListedValues::None => held.is_intent(),
            ListedValues::PossibleHeads => {
                held.expiry().at_ms.is_none() && !key.starts_with(&RESERVED_KEY_PREFIX)
            }
        };
        let is_whole = is_wanted || held.is_tombstone() || held.has_siblings();
        if is_whole { held } else { held.with(&[], Residency::Pinned) }
    }
}
