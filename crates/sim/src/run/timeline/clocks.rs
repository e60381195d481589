//! When clocks were wrong, and by how much.

use std::time::Duration;

use quorate_types::Mono;

use super::{NEVER, RECOVERY, Span};
use crate::clocks::ClockError;

#[derive(Default)]
pub(in crate::run) struct WrongClocks(Vec<WrongClock>);

struct WrongClock {
    node: usize,
    error: ClockError,
    span: Span,
}

impl WrongClock {
    /// The largest error by the time `at`.
    fn most_ms(&self, at: Mono) -> u64 {
        self.error
            .most_ms(at.min(self.span.to).max(self.span.from).since(self.span.from).as_millis() as u64 + 1)
    }

    fn is_ahead(&self) -> bool {
        use ClockError::{Drift, Step, Strobe};
        matches!(self.error, Step { ms: 1.. } | Strobe { ms: 1.., .. } | Drift { ppm: 1.. })
    }

    /// Peers need some time to learn of a correction. Versions stay ahead until the right time has reached them.
    ///
    /// docs/cache.md: "After a clock was set back or a node has restarted, versions can be ahead of the clocks for a
    /// while."
    fn matters_during(&self, span: Span) -> bool {
        let Span { from, to } = self.span;
        let lead = Duration::from_millis(if self.is_ahead() { self.most_ms(span.to) } else { 0 });
        Span::new(from, if to == NEVER { to } else { to + lead + RECOVERY }).overlaps(span)
    }
}

impl WrongClocks {
    pub fn set(&mut self, now: Mono, node: usize, error: ClockError) {
        for wrong in self.0.iter_mut().filter(|wrong| wrong.node == node) {
            wrong.span.to = wrong.span.to.min(now);
        }
        if error != ClockError::None {
            self.0.push(WrongClock { node, error, span: Span::since(now) });
        }
    }

    pub fn is_any_wrong(&self) -> bool {
        self.0.iter().any(|wrong| wrong.span.to == NEVER)
    }

    /// The largest error of a clock or of a new version during `span`, milliseconds. It is 0 only if all were right.
    pub fn error_ms(&self, span: Span) -> u64 {
        self.largest_ms(span, |_| true)
    }

    pub fn ahead_ms(&self, span: Span) -> u64 {
        self.largest_ms(span, WrongClock::is_ahead)
    }

    pub fn behind_ms(&self, span: Span) -> u64 {
        self.largest_ms(span, |wrong| !wrong.is_ahead())
    }

    fn largest_ms(&self, span: Span, is_meant: fn(&WrongClock) -> bool) -> u64 {
        let meant = self.0.iter().filter(|wrong| is_meant(wrong) && wrong.matters_during(span));
        meant.map(|wrong| wrong.most_ms(span.to) + 1).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Mono {
        Mono(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn a_corrected_clock_matters_until_its_peers_know_and_its_versions_have_passed() {
        let mut clocks = WrongClocks::default();
        for (node, ms) in [(1, -60_000), (2, 20_000)] {
            clocks.set(at(10), node, ClockError::Step { ms });
            clocks.set(at(11), node, ClockError::None);
        }
        let errors =
            [9, 10, 16, 17, 36, 37].map(|then| clocks.error_ms(Span::new(at(then), at(then))) / 1_000);
        assert_eq!(errors, [0, 60, 60, 20, 20, 0]);
    }
}
