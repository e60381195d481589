//! Limits on requests in flight, and the budget for hedged reads.

use quorate_types::Refusal;

use crate::config::{CoordinatorConfig, HedgePolicy};

/// Which values the disk of a node has room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskTakes {
    /// The disk is not full.
    AllValues,
    /// Only values that replace a larger or an identical one.
    SmallerValues,
    /// Keys can only be deleted.
    NoValues,
}

/// The name of the limit on requests in flight.
pub(crate) const REQUESTS_MAX: &str = "requests_max";
/// The name of the limit on their bytes.
pub(crate) const REQUEST_BYTES_MAX: &str = "request_bytes_max";

/// The refusal of a program that has waited until its deadline because others were slow.
pub(crate) fn no_time_for_programs() -> Refusal {
    Refusal::Overloaded { limit: "script_time_max".to_owned() }
}

/// Unanswered requests and the bytes that all requests in flight hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Requests that wait for their answer.
    pub unanswered: usize,
    /// Bytes of keys and values held.
    pub bytes: u64,
    /// Answered reads that still compare and repair replicas.
    pub background: usize,
}

impl Load {
    pub(crate) fn bytes_fit(&self, config: &CoordinatorConfig, more: u64) -> bool {
        self.bytes + more <= config.request_bytes_max
    }

    /// Refuses one more request with `bytes` if a limit is reached.
    pub(crate) fn admits(&self, config: &CoordinatorConfig, bytes: u64) -> Result<(), Refusal> {
        let full = |limit: &str| Err(Refusal::Overloaded { limit: limit.to_owned() });
        if self.unanswered >= config.requests_max {
            return full(REQUESTS_MAX);
        }
        if self.bytes_fit(config, bytes) {
            return Ok(());
        }
        if bytes <= config.request_bytes_max {
            return full(REQUEST_BYTES_MAX);
        }
        let max = config.request_bytes_max;
        let what = format!(
            "a request of {bytes} bytes, since a shard holds at most {max}; nothing was done. Split it, or raise limits.{REQUEST_BYTES_MAX}"
        );
        Err(Refusal::Unsupported { what })
    }

    pub(crate) fn enter(&mut self, bytes: u64) {
        self.unanswered += 1;
        self.bytes += bytes;
    }
}

/// The hedging budget, in hundredths of an extra read: reads earn it, hedging spends it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HedgeBudget(u32);

const ONE_EXTRA: u32 = 100;
/// The budget saves up at most this many extra reads, so that a slow moment can't double the load.
const SAVED_MAX: u32 = 10 * ONE_EXTRA;

impl HedgeBudget {
    pub(crate) fn earn(&mut self, policy: &HedgePolicy) {
        self.0 = self.0.saturating_add(policy.extra_percent_max).min(SAVED_MAX);
    }

    pub(crate) fn spend(&mut self) -> bool {
        let enough = self.0 >= ONE_EXTRA;
        if enough {
            self.0 -= ONE_EXTRA;
        }
        enough
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_can_fit_later_is_refused_as_overload() {
        let config =
            CoordinatorConfig { request_bytes_max: 100, ..CoordinatorConfig::new(quorate_types::NodeId(1)) };
        let load = Load { bytes: 1, ..Load::default() };
        assert_eq!(load.admits(&config, 99), Ok(()));
        assert!(matches!(load.admits(&config, 100), Err(Refusal::Overloaded { .. })));
        assert!(matches!(load.admits(&config, 101), Err(Refusal::Unsupported { .. })));
    }

    #[test]
    fn at_most_five_in_a_hundred_reads_are_hedged() {
        let mut budget = HedgeBudget::default();
        let hedged = (0..1_000).filter(|_| {
            budget.earn(&HedgePolicy::default());
            budget.spend()
        });
        assert_eq!(hedged.count(), 50);
    }
}
