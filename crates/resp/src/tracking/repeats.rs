//! Repeats each invalidation twice: soon after its reply was written, and again after some seconds.
//!
//! Invariants:
//! - a key is repeated no earlier than one period of a round after it was last read, and no later than two, unless the set overflows;
//! - the keys take at most [`BYTES_MAX`]. Beyond that they are repeated at once, and the rounds invalidate everything instead.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_types::Mono;

use super::{Invalidations, KEY_OVERHEAD_BYTES, write};

const PERIODS: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(2)];
/// `tracking_bytes_max`.
const BYTES_MAX: usize = 1 << 20;

/// The keys of one period. `None` stands for all keys.
#[derive(Debug, Default)]
struct KeySet {
    keys: BTreeSet<Option<Bytes>>,
    bytes: usize,
}

impl KeySet {
    fn insert(&mut self, key: Option<Bytes>) {
        let bytes = KEY_OVERHEAD_BYTES + key.as_ref().map_or(0, Bytes::len);
        self.bytes += if self.keys.insert(key) { bytes } else { 0 };
    }

    fn write(&self, output: &mut BytesMut) {
        write(self.keys.iter().map(Option::as_ref), output);
    }
}

/// One repetition of each key.
#[derive(Debug, Default)]
struct Round {
    /// The keys of the current period, and those of the one before, which are sent when it ends.
    current: KeySet,
    due: KeySet,
    ends_at: Mono,
}

/// The invalidations that a client has yet to get again.
#[derive(Debug, Default)]
pub(crate) struct Repeats([Round; 2]);

impl Repeats {
    /// `sent` were just written to `output`. Returns whether the set has overflowed.
    pub(crate) fn add(&mut self, sent: &Invalidations, output: &mut BytesMut) -> bool {
        for key in sent.keys.iter().cloned().map(Some).chain(sent.is_everything.then_some(None)) {
            self.0.iter_mut().for_each(|round| round.current.insert(key.clone()));
        }
        let overflows = self.bytes() > BYTES_MAX;
        for round in self.0.iter_mut().filter(|_| overflows) {
            // Lettuce ignores an invalidation of everything, so it gets the keys too.
            std::mem::take(&mut round.due).write(output);
            std::mem::take(&mut round.current).write(output);
            round.current.insert(None);
        }
        overflows
    }

    /// Writes those that are due. Returns whether any are left.
    pub(crate) fn write_due(&mut self, now: Mono, output: &mut BytesMut) -> bool {
        for (round, period) in self.0.iter_mut().zip(PERIODS).filter(|(round, _)| round.ends_at <= now) {
            std::mem::replace(&mut round.due, std::mem::take(&mut round.current)).write(output);
            round.ends_at = now + period;
        }
        self.bytes() > 0
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(|round| round.current.bytes + round.due.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_key(key: String) -> Invalidations {
        Invalidations { keys: vec![key.into()], ..Invalidations::default() }
    }

    /// The milliseconds at which `text` is sent, with a tick every 20 ms.
    fn times_of(repeats: &mut Repeats, text: &str) -> Vec<u64> {
        let is_sent = |ms: &u64| {
            let mut output = BytesMut::new();
            repeats.write_due(Mono(0) + Duration::from_millis(*ms), &mut output);
            String::from_utf8_lossy(&output).contains(text)
        };
        (0..10_000).step_by(20).filter(is_sent).collect()
    }

    #[test]
    fn a_key_is_repeated_soon_and_after_seconds_however_often_it_was_read() {
        let mut repeats = Repeats::default();
        for _ in 0..100_000 {
            assert!(!repeats.add(&of_key("price".into()), &mut BytesMut::new()));
        }
        assert_eq!((times_of(&mut repeats, "price"), repeats.bytes()), (vec![60, 2_000], 0));
    }

    #[test]
    fn an_overflow_repeats_the_keys_at_once_and_later_invalidates_everything() {
        let (mut repeats, mut output) = (Repeats::default(), BytesMut::new());
        let count = (0..100_000)
            .take_while(|number| !repeats.add(&of_key(format!("key:{number}")), &mut output))
            .count();
        assert!(count > 5_000 && repeats.bytes() < 1_000);
        assert!(String::from_utf8_lossy(&output).contains("key:0\r\n"));
        assert_eq!(times_of(&mut repeats, "invalidate\r\n_\r\n"), [60, 2_000]);
    }
}
