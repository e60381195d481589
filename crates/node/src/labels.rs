//! The verb and the level of a request, which travel in its tag. The start queue decides by them, and metrics count by them.

use quorate_coordinator::Tag;
use quorate_types::Level;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_wire::{RequestBody, Verb};

/// The label values of consistency levels; `none`: the verb has no level.
pub const LEVELS: [&str; 18] = [
    "none",
    "ONE",
    "TWO",
    "THREE",
    "QUORUM",
    "ALL",
    "LINEARIZABLE",
    "1",
    "2",
    "3",
    "4",
    "5",
    "6",
    "7",
    "LOCAL_ONE",
    "LOCAL_QUORUM",
    "EACH_QUORUM",
    "other",
];

#[inline]
fn level_at(level: Option<Level>) -> u8 {
    match level {
        None => 0,
        Some(Level::One) => 1,
        Some(Level::Two) => 2,
        Some(Level::Three) => 3,
        Some(Level::Quorum) => 4,
        Some(Level::All) => 5,
        Some(Level::Linearizable) => 6,
        Some(Level::Exactly(k @ 1..=7)) => 6 + k,
        Some(Level::LocalOne) => 14,
        Some(Level::LocalQuorum) => 15,
        Some(Level::EachQuorum) => 16,
        Some(_) => 17,
    }
}

/// Verb and level of a request, as one byte of its [`Tag`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Labels(pub u8);

const _: () = assert!(Verb::ALL.len() * LEVELS.len() <= 256, "`Labels` has one byte");

impl Labels {
    /// Those of `body`. `default` is called if the request leaves its level to the keyspace.
    pub fn of_request(body: &RequestBody, default: impl FnOnce() -> Option<Level>) -> Labels {
        if let RequestBody::Program { key: Some(key), program, .. } = body
            && key.starts_with(&RESERVED_KEY_PREFIX)
        {
            // A command that may block waits on purpose, like the request of a watch.
            let verb = if quorate_serial::program_may_block(program) { Verb::Watch } else { Verb::Change };
            return Labels::new(verb, Some(Level::Linearizable));
        }
        let (verb, level) = body.verb_and_level(default);
        Labels::new(verb, level)
    }

    /// Whether they are those of a Redis command in a serial keyspace that does not block. No other change has a level.
    #[inline]
    pub fn is_serial(self) -> bool {
        self.0 == Labels::new(Verb::Change, Some(Level::Linearizable)).0
    }

    /// Those of a request with this verb and level.
    #[inline]
    pub fn new(verb: Verb, level: Option<Level>) -> Labels {
        Labels(verb as u8 * LEVELS.len() as u8 + level_at(level))
    }

    /// Those in `tag`.
    #[inline]
    pub fn of(tag: Tag) -> Labels {
        Labels(tag.own())
    }

    /// The number of the verb.
    #[inline]
    pub fn verb(self) -> usize {
        usize::from(self.0) / LEVELS.len()
    }

    /// The index of the level in [`LEVELS`].
    #[inline]
    pub fn level(self) -> usize {
        usize::from(self.0) % LEVELS.len()
    }
}
