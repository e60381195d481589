//! Finds records whose keys differ in the source, but are equal once their parts are joined, such as `a:b`, `c` and `a`, `b:c`.
//!
//! Both then have a colon in a part, so only such keys are remembered, each as a hash with its *layout*: the number of colons in
//! each part. Equal keys with equal layouts have equal parts, and are ordinary duplicates.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hasher as _};

use quorate_interchange::Entry;

use crate::cli::key::quoted_key;

/// They take about 140 MiB.
const KEYS_MAX: usize = 7_000_000;

#[derive(Default)]
pub(super) struct Collisions {
    /// The hash of the layout for the hash of each key.
    layouts: HashMap<u64, u64>,
    /// The layout of the first key that was not remembered.
    first_forgotten: Option<u64>,
    /// Whether a later key had another layout, and so may have collided with such a key.
    may_have_missed: bool,
}

impl Collisions {
    /// Remembers the key of `entry`, or returns why it must be rejected.
    pub(super) fn check(&mut self, entry: &Entry) -> Result<(), String> {
        self.check_within(entry, KEYS_MAX)
    }

    fn check_within(
        &mut self,
        Entry { key, ambiguous_parts: parts, .. }: &Entry,
        keys_max: usize,
    ) -> Result<(), String> {
        if parts.is_empty() {
            return Ok(());
        }
        let mut layout = self.layouts.hasher().build_hasher();
        for part in parts {
            layout.write_usize(part.split(|byte| *byte == b':').count());
        }
        let (key, layout) = (self.layouts.hasher().hash_one(key), layout.finish());
        match self.layouts.get(&key) {
            Some(earlier) if *earlier == layout => {}
            Some(_) => {
                let parts: Vec<_> = parts.iter().map(|part| quoted_key(part)).collect();
                return Err(format!(
                    "an earlier record has other parts that are joined to the same key; import this one with another --prefix: its parts are {}",
                    parts.join(", ")
                ));
            }
            None if self.layouts.len() < keys_max => _ = self.layouts.insert(key, layout),
            None => self.may_have_missed |= *self.first_forgotten.get_or_insert(layout) != layout,
        }
        Ok(())
    }

    /// Why a record may have replaced another one unnoticed.
    pub(super) fn caveat(&self) -> Option<&'static str> {
        self.may_have_missed.then_some(
            "only collisions with the first 7 million keys that have a colon in a part were found; compare the numbers of keys",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_limit_earlier_keys_are_still_protected_and_a_possible_collision_is_reported() {
        let mut collisions = Collisions::default();
        let mut add = |parts: [&str; 2]| {
            let mut entry = Entry::new(parts.join(":"), []);
            entry.ambiguous_parts = parts.map(Vec::from).into();
            (
                collisions.check_within(&entry, 1).is_ok(),
                collisions.caveat().is_some(),
                collisions.layouts.len(),
            )
        };
        assert_eq!([["a:b", "c"], ["d:e", "f"], ["long:er", "f"]].map(&mut add), [(true, false, 1); 3]);
        assert_eq!([["a", "b:c"], ["d", "e:f"]].map(&mut add), [(false, false, 1), (true, true, 1)]);
    }
}
