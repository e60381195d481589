//! Finds stale reads: those that return less than what was replicated before they began.
//!
//! A version on `copies` of n replicas and a read that asks `required` of them have a replica in common if
//! copies + required > n. A lost disk takes a copy from every version whose write began before.
//!
//! One pass over time, with the newest version for each number of copies, at most 15: O(n log n).

use quorate_types::limits::COPIES_MAX;
use quorate_types::{Mono, Version};

use super::losses::DiskLosses;
use super::register::{Read, Register};

/// From `from` on, `copies` replicas have `version` or a newer one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replicated {
    pub(super) begun: Mono,
    pub(super) from: Mono,
    pub(super) copies: usize,
    pub(super) version: Version,
    pub(super) op: usize,
}

/// The newest version for each number of copies.
type Newest = [Option<Replicated>; COPIES_MAX + 1];

/// Calls `stale` with each of `reads` that misses a version it must return, and with that version.
pub(super) fn for_each_stale<'a, 'b>(
    register: &'b Register<'a>,
    mut replicated: Vec<Replicated>,
    reads: impl Iterator<Item = &'b Read<'a>>,
    mut stale: impl FnMut(&'b Read<'a>, Replicated),
) where
    'a: 'b,
{
    let n = register.quorums.n();
    replicated.sort_by_key(|known| known.from);
    let mut replicated = replicated.into_iter().peekable();
    let mut losses = register.losses.times().peekable();
    let mut newest: Newest = [None; COPIES_MAX + 1];
    for read in reads {
        loop {
            let lost = losses.peek().copied().filter(|lost| *lost < read.begun);
            let is_next =
                |known: &Replicated| known.from < read.begun && lost.is_none_or(|lost| known.from < lost);
            match replicated.next_if(is_next) {
                Some(known) => add(&mut newest, known, &register.losses),
                None if lost.is_some() => {
                    losses.next();
                    lose_a_copy(&mut newest);
                }
                None => break,
            }
        }
        let lost_meanwhile = register.losses.count_between(read.begun, read.ended);
        let needed = (n + 1 + lost_meanwhile).saturating_sub(read.required);
        let known = newest.get(needed..).into_iter().flatten().flatten().max_by_key(|known| known.version);
        if let Some(known) = known.filter(|known| read.newest() < Some(known.version)) {
            stale(read, *known);
        }
    }
}

fn add(newest: &mut Newest, known: Replicated, losses: &DiskLosses) {
    let copies = known.copies.saturating_sub(losses.count_between(known.begun, known.from)).min(COPIES_MAX);
    if newest[copies].is_none_or(|other| other.version < known.version) {
        newest[copies] = Some(known);
    }
}

fn lose_a_copy(newest: &mut Newest) {
    for copies in 1..newest.len() {
        let moved = newest[copies].take();
        let below = &mut newest[copies - 1];
        if moved.map(|known| known.version) > below.map(|known| known.version) {
            *below = moved;
        }
    }
}
