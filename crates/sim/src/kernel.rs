//! Virtual time, and the queue of what happens next.
//!
//! Invariants:
//! - only [`Kernel::advance_to`] changes the time, and it never goes back;
//! - the seed decides the order of events at the same nanosecond. That finds code which only works in one order: it
//!   showed a planted ordering bug in 189 of 200 seeds, the order of scheduling in 2 of 200;
//! - that order has a random stream of its own, `order`.

use std::collections::BTreeMap;

use quorate_types::Mono;

use crate::random::{Stream, Streams};

mod trace;

pub use trace::{Trace, TraceEvent};

/// After so many steps at one instant, a run fails instead of hanging.
const STEPS_AT_ONE_TIME_MAX: u32 = 5_000_000;

/// The order of simultaneous events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Random.
    #[default]
    Random,
    /// In the order of scheduling.
    Arrival,
    /// The reverse order of scheduling.
    Reverse,
}

/// The clock, the queue of scheduled events `A`, and the trace.
pub struct Kernel<A> {
    now: Mono,
    order: Order,
    random: Stream,
    queue: BTreeMap<(Mono, u64, u64), A>,
    scheduled: u64,
    /// How often the clock was advanced without moving.
    steps_at_now: u32,
    /// Everything that happened so far.
    pub trace: Trace,
}

impl<A> Kernel<A> {
    /// A kernel whose time starts at `start`.
    pub fn new(streams: Streams, order: Order, start: Mono) -> Kernel<A> {
        Kernel {
            now: start,
            order,
            random: streams.stream("order", &[]),
            queue: BTreeMap::new(),
            scheduled: 0,
            steps_at_now: 0,
            trace: Trace::default(),
        }
    }

    /// The time.
    pub fn now(&self) -> Mono {
        self.now
    }

    /// Schedules `what` for `when`, or for now if that is in the past.
    pub fn at(&mut self, when: Mono, what: A) {
        self.scheduled += 1;
        let place = match self.order {
            Order::Random => self.random.bits(),
            Order::Arrival => self.scheduled,
            Order::Reverse => u64::MAX - self.scheduled,
        };
        self.queue.insert((when.max(self.now), place, self.scheduled), what);
    }

    /// Adds an event of now to the trace.
    pub(crate) fn record(&mut self, node: usize, shard: usize, what: &'static str, detail: [u64; 2]) {
        self.trace.add(TraceEvent { at: self.now, node, shard, what, detail });
    }

    /// The time of the next scheduled event.
    pub fn next_at(&self) -> Option<Mono> {
        self.queue.first_key_value().map(|((when, ..), _)| *when)
    }

    /// Removes an event that is due, if there is one.
    pub fn take_due(&mut self) -> Option<A> {
        let first = self.queue.first_entry()?;
        (first.key().0 <= self.now).then(|| first.remove())
    }

    /// Advances the clock to `when`, unless that is in the past.
    pub fn advance_to(&mut self, when: Mono) {
        self.steps_at_now = if when > self.now { 0 } else { self.steps_at_now + 1 };
        assert!(self.steps_at_now < STEPS_AT_ONE_TIME_MAX, "a node is busy for ever, so no time passes");
        self.now = self.now.max(when);
    }

    /// The index of the first of `count` simultaneous events.
    pub fn choose(&mut self, count: usize) -> usize {
        match self.order {
            _ if count < 2 => 0,
            Order::Random => self.random.below(count as u64) as usize,
            Order::Arrival => 0,
            Order::Reverse => count - 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order_of(seed: u64, order: Order) -> Vec<u32> {
        let mut kernel = Kernel::new(Streams::new(seed), order, Mono(10));
        (0..20).for_each(|i| kernel.at(Mono(20), i));
        kernel.at(Mono(15), 99);
        kernel.advance_to(Mono(20));
        std::iter::from_fn(|| kernel.take_due()).collect()
    }

    #[test]
    fn earlier_comes_first_and_the_simultaneous_in_an_order_of_the_seed() {
        let (one, two) = (order_of(1, Order::Random), order_of(2, Order::Random));
        assert_eq!((one[0], two[0]), (99, 99));
        assert_eq!(one, order_of(1, Order::Random));
        assert_ne!(one, two);
        assert_ne!(one, order_of(1, Order::Arrival));
    }

    #[test]
    fn arrival_and_reverse_are_what_they_say() {
        let arrival: Vec<u32> = std::iter::once(99).chain(0..20).collect();
        let reverse: Vec<u32> = std::iter::once(99).chain((0..20).rev()).collect();
        assert_eq!(order_of(3, Order::Arrival), arrival);
        assert_eq!(order_of(3, Order::Reverse), reverse);
    }

    #[test]
    fn nothing_is_due_before_its_time_and_what_was_due_in_the_past_is_due_now() {
        let mut kernel = Kernel::new(Streams::new(1), Order::Random, Mono(10));
        kernel.at(Mono(5), "late");
        kernel.at(Mono(11), "soon");
        assert_eq!(kernel.next_at(), Some(Mono(10)));
        assert_eq!((kernel.take_due(), kernel.take_due()), (Some("late"), None));
    }
}
