//! The trace of a run: a rolling hash over all events, and the last events in full.
//!
//! Two runs of one seed must have the same hash.

use std::collections::VecDeque;
use std::fmt;

use quorate_types::Mono;

/// Events that are kept in full.
const LAST_MAX: usize = 64;

/// An event at a shard of a node, or at the cluster (node 0).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceEvent {
    /// The time.
    pub at: Mono,
    /// The node's number, from 1.
    pub node: usize,
    /// The shard.
    pub shard: usize,
    /// The kind of event.
    pub what: &'static str,
    /// Details: numbers, or a hash of its bytes.
    pub detail: [u64; 2],
}

impl TraceEvent {
    /// The event as text, with its time since `begin`.
    pub fn since(self, begin: Mono) -> impl fmt::Display {
        let TraceEvent { at, node, shard, what, detail: [a, b] } = self;
        let ns = at.0.saturating_sub(begin.0);
        let (ms, ns) = (ns / 1_000_000, ns % 1_000_000);
        fmt::from_fn(move |f| write!(f, "{ms:>8}.{ns:06} ms  n{node}/{shard}  {what:<16} {a:x} {b:x}"))
    }
}

/// The trace of a run.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    hash: u64,
    events: u64,
    last: VecDeque<TraceEvent>,
    /// All events since the last [`Trace::take`], if they are kept.
    kept: Option<Vec<TraceEvent>>,
}

impl Trace {
    /// Adds an event.
    pub fn add(&mut self, event: TraceEvent) {
        let TraceEvent { at, node, shard, what, detail } = event;
        let place = (node as u64) << 32 | shard as u64;
        let mut bytes = [0; 40];
        let words = [at.0, place, detail[0], detail[1], xxhash_rust::xxh3::xxh3_64(what.as_bytes())];
        for (to, word) in bytes.chunks_exact_mut(8).zip(words) {
            to.copy_from_slice(&word.to_le_bytes());
        }
        self.hash = xxhash_rust::xxh3::xxh3_64_with_seed(&bytes, self.hash);
        self.events += 1;
        if self.last.len() == LAST_MAX {
            self.last.pop_front();
        }
        self.last.push_back(event);
        if let Some(kept) = &mut self.kept {
            kept.push(event);
        }
    }

    /// Keeps all later events for [`Trace::take`].
    pub fn keep(&mut self) {
        self.kept = Some(Vec::new());
    }

    /// The events since the last call.
    pub fn take(&mut self) -> Vec<TraceEvent> {
        self.kept.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// The hash over all events so far.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// The number of events so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The last events, oldest first.
    pub fn last(&self) -> impl Iterator<Item = &TraceEvent> {
        self.last.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trace(events: u64, odd_at: Option<u64>) -> Trace {
        let mut trace = Trace::default();
        for i in 0..events {
            let detail = [i, u64::from(odd_at == Some(i))];
            trace.add(TraceEvent { at: Mono(i), node: 1, shard: 0, what: "tick", detail });
        }
        trace
    }

    #[test]
    fn equal_events_give_an_equal_hash_and_one_that_differs_another() {
        let (a, b, odd) = (trace(35_000, None), trace(35_000, None), trace(35_000, Some(23_456)));
        assert_eq!(a.hash(), b.hash());
        assert_ne!(a.hash(), odd.hash());
    }

    #[test]
    fn the_last_events_are_remembered_in_order() {
        let last: Vec<u64> = trace(1_000, None).last().map(|h| h.at.0).collect();
        assert_eq!(last, (936..1_000).collect::<Vec<_>>());
    }
}
