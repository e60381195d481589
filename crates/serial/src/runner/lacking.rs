//! Decides how long a run goes on after a request has lacked a page.
//!
//! That request will run again, and so will all after it. They go on only to find further keys to read, and stop when enough of them
//! have lacked just the pages that earlier ones did. Otherwise all pops of a batch would run once for each page.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_commands::{Guess, is_due_key};
use quorate_types::limits::RESERVED_KEY_PREFIX;

const REPEATS_MAX: usize = 16;

/// The pages that the requests of one execution have guessed.
#[derive(Default)]
pub(super) struct LackingPages {
    keys: BTreeSet<Bytes>,
    /// The requests that have guessed pages, but no new one.
    repeats: usize,
}

impl LackingPages {
    pub(super) fn add(&mut self, guessed: &[Guess]) {
        let keys = || guessed.iter().map(|guess| &guess.key);
        let pages = || keys().filter(|key| key.starts_with(&RESERVED_KEY_PREFIX) && !is_due_key(key));
        let known = self.keys.len();
        self.keys.extend(pages().cloned());
        self.repeats += usize::from(self.keys.len() == known && pages().next().is_some());
    }

    /// Whether further requests are unlikely to name another page.
    pub(super) fn are_all_found(&self) -> bool {
        self.repeats >= REPEATS_MAX
    }
}
