//! Timers of requests: a timing wheel with one-millisecond slots.
//!
//! Adding a timer is a push, firing a drain; nothing is searched, moved or cancelled. The timer of an ended request
//! stays in its slot and finds nothing when it fires, because its handle is stale.
//!
//! Most requests end long before their deadlines. A new timer therefore waits beside the wheel, under the index of its task, where
//! the next task with that index replaces it. The timers that are left enter the wheel when the earliest one may be due.
//!
//! Invariants:
//! - a timer never fires early, and at most two ticks (2.1 ms) late if the driver wakes at [`Deadlines::next`];
//! - a timer beyond the range of the wheel (4.3 s) waits in the farthest slot and is added again from there.
//!
//! Source: Varghese and Lauck, Hashed and Hierarchical Timing Wheels (SOSP 1987), scheme 6.

use quorate_types::Mono;

use crate::slab::{KINDS, Slot};

const TICK_BITS: u32 = 20;
const SLOTS: u64 = 4096;
const WORDS: usize = SLOTS as usize / 64;

#[derive(Debug)]
pub(crate) struct Deadlines {
    slots: Vec<Vec<(Mono, Slot)>>,
    occupied: [u64; WORDS],
    /// All slots before this tick are empty.
    cursor: u64,
    len: usize,
    /// The timers that are not in the wheel yet, by the kind and index of their tasks.
    recent: [Vec<Option<(Mono, Slot)>>; KINDS],
    /// The places in `recent` that have a timer.
    recent_places: Vec<(usize, usize)>,
    /// No timer in `recent` is earlier.
    earliest_recent: Option<Mono>,
}

fn tick_of(time: Mono) -> u64 {
    time.0 >> TICK_BITS
}

impl Deadlines {
    pub(crate) fn new() -> Deadlines {
        Deadlines {
            slots: (0..SLOTS).map(|_| Vec::new()).collect(),
            occupied: [0; WORDS],
            cursor: 0,
            len: 0,
            recent: Default::default(),
            recent_places: Vec::new(),
            earliest_recent: None,
        }
    }

    /// Adds a timer for `slot` at `at`.
    pub(crate) fn file(&mut self, now: Mono, at: Mono, slot: Slot) {
        let (kind, index) = slot.place();
        let timers = &mut self.recent[kind];
        if index >= timers.len() {
            timers.resize(index + 1, None);
        }
        self.earliest_recent = Some(self.earliest_recent.map_or(at, |earliest| earliest.min(at)));
        match timers[index].replace((at, slot)) {
            None => self.recent_places.push((kind, index)),
            Some((_, ended)) if slot.is_later_use_than(ended) => {}
            Some((at, slot)) => self.add_to_wheel(now, at, slot),
        }
    }

    fn add_to_wheel(&mut self, now: Mono, at: Mono, slot: Slot) {
        if self.len == 0 {
            self.cursor = tick_of(now);
        }
        let tick = (tick_of(at) + 1).clamp(self.cursor, self.cursor + SLOTS - 1);
        let place = (tick % SLOTS) as usize;
        self.slots[place].push((at, slot));
        self.occupied[place / 64] |= 1 << (place % 64);
        self.len += 1;
    }

    /// Moves due timers into `due`, ordered by tick.
    pub(crate) fn take_due(&mut self, now: Mono, due: &mut Vec<Slot>) {
        if let Some(earliest) = self.earliest_recent.take_if(|earliest| tick_of(*earliest) < tick_of(now)) {
            for (kind, index) in std::mem::take(&mut self.recent_places) {
                let (at, slot) = self.recent[kind][index].take().expect("each place is listed once");
                self.add_to_wheel(earliest, at, slot);
            }
        }
        let mut later = Vec::new();
        while let Some(tick) = self.next_tick().filter(|&tick| tick <= tick_of(now)) {
            let place = (tick % SLOTS) as usize;
            self.cursor = tick;
            self.occupied[place / 64] &= !(1 << (place % 64));
            // Frees the slot's memory: a burst would otherwise keep tens of MiB allocated.
            let entries = std::mem::take(&mut self.slots[place]);
            self.len -= entries.len();
            for (at, slot) in entries {
                if at <= now { due.push(slot) } else { later.push((at, slot)) }
            }
        }
        self.cursor = self.cursor.max(tick_of(now));
        for (at, slot) in later {
            self.add_to_wheel(now, at, slot);
        }
    }

    /// When the next timer may be due; `None`: there are none.
    pub(crate) fn next(&self) -> Option<Mono> {
        let recent = self.earliest_recent.map(|earliest| tick_of(earliest) + 1);
        self.next_tick().into_iter().chain(recent).min().map(|tick| Mono(tick.saturating_mul(1 << TICK_BITS)))
    }

    fn next_tick(&self) -> Option<u64> {
        if self.len == 0 {
            return None;
        }
        let start = (self.cursor % SLOTS) as usize;
        let masked = self.occupied[start / 64] & (u64::MAX << (start % 64));
        let first = (start / 64, masked);
        let rest = (1..=WORDS).map(|i| (start / 64 + i) % WORDS).map(|word| (word, self.occupied[word]));
        let (word, bits) = std::iter::once(first).chain(rest).find(|&(_, bits)| bits != 0)?;
        let place = word as u64 * 64 + u64::from(bits.trailing_zeros());
        Some(self.cursor + (place + SLOTS - start as u64) % SLOTS)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::slab::{Kind, Slab};

    fn ms(ms: u64) -> Mono {
        Mono(0) + Duration::from_millis(ms)
    }

    fn run_to(wheel: &mut Deadlines, end: Mono) -> Vec<(Mono, Slot)> {
        let mut fired = Vec::new();
        while let Some(at) = wheel.next().filter(|&at| at <= end) {
            let mut due = Vec::new();
            wheel.take_due(at, &mut due);
            fired.extend(due.into_iter().map(|slot| (at, slot)));
        }
        fired
    }

    proptest! {
        #[test]
        fn every_entry_fires_once_never_early_and_at_most_two_ticks_late(
            start in 0u64..20_000,
            delays in proptest::collection::vec(0u64..15_000_000, 1..60),
        ) {
            let mut wheel = Deadlines::new();
            let now = ms(start);
            for (i, &us) in delays.iter().enumerate() {
                wheel.file(now, now + Duration::from_micros(us), Slot(i as u64));
            }
            let mut fired = run_to(&mut wheel, now + Duration::from_secs(20));
            prop_assert_eq!(wheel.next(), None);
            fired.sort_by_key(|&(_, slot)| slot);
            prop_assert_eq!(fired.len(), delays.len());
            for (i, &(at, slot)) in fired.iter().enumerate() {
                let wanted = now + Duration::from_micros(delays[i]);
                prop_assert_eq!(slot, Slot(i as u64));
                prop_assert!(at >= wanted && at.since(wanted) <= Duration::from_nanos(2 << TICK_BITS));
            }
        }
    }

    #[test]
    fn what_has_fired_leaves_no_memory_behind() {
        let mut wheel = Deadlines::new();
        (0..10_000).for_each(|i| wheel.file(ms(0), ms(i % 3_000), Slot(0)));
        assert!(wheel.slots.iter().map(Vec::capacity).sum::<usize>() >= 10_000);
        assert_eq!(run_to(&mut wheel, ms(4_000)).len(), 10_000);
        assert_eq!(wheel.slots.iter().map(Vec::capacity).sum::<usize>(), 0);
    }

    #[test]
    fn only_a_later_task_in_the_same_place_drops_a_timer() {
        let (mut wheel, mut tasks) = (Deadlines::new(), Slab::new(Kind::Write));
        let ended = tasks.insert(());
        wheel.file(ms(0), ms(10), ended);
        tasks.end(ended);
        let (write, read) = (tasks.insert(()), Slab::new(Kind::Read).insert(()));
        for (at, slot) in [(20, read), (30, write), (40, write), (50, ended)] {
            wheel.file(ms(0), ms(at), slot);
        }
        let fired: Vec<Slot> = run_to(&mut wheel, ms(60)).into_iter().map(|(_, slot)| slot).collect();
        assert_eq!(fired, [read, write, write, ended]);
    }

    #[test]
    fn a_driver_that_slept_for_an_hour_gets_everything_at_once() {
        let mut wheel = Deadlines::new();
        for i in 0..10 {
            wheel.file(ms(0), ms(1 + i * 900), Slot(i));
        }
        let mut due = Vec::new();
        wheel.take_due(ms(3_600_000), &mut due);
        assert_eq!((due.len(), wheel.next()), (10, None));
        wheel.file(ms(3_600_000), ms(3_600_005), Slot(11));
        assert!(wheel.next().unwrap() >= ms(3_600_005));
    }
}
