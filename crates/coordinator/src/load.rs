//! The load of a coordinator: the sum of what its requests hold, which the limits bound.
//!
//! Each task keeps its part of the sum as a [`Charge`], and the sum changes only together with a charge. So a request that is
//! answered twice, or whose task is ended before its answer, fails an assertion here and does not falsify the sum.

use quorate_types::{Limit, Refusal};

use crate::config::CoordinatorConfig;

/// Unanswered requests and the bytes that all requests in flight hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Requests that wait for their answer.
    pub unanswered: usize,
    /// Bytes of keys and values held.
    pub bytes: u64,
    /// Answered reads that still compare and repair replicas.
    pub background: usize,
    /// Accesses of transactions, which `unanswered` includes. Their transactions were admitted, so they take no place of a request.
    pub accesses: usize,
}

/// The part of the load that one task holds, or one batch of direct reads.
#[derive(Debug, Default)]
pub struct Charge {
    unanswered: u32,
    background: u32,
    bytes: u64,
}

impl Load {
    pub(crate) fn bytes_fit(&self, config: &CoordinatorConfig, more: u64) -> bool {
        self.bytes + more <= config.request_bytes_max
    }

    /// Refuses one more request with `bytes` if a limit is reached.
    pub(crate) fn admits(&self, config: &CoordinatorConfig, bytes: u64) -> Result<(), Refusal> {
        if self.unanswered >= config.requests_max + self.accesses {
            return Err(Refusal::overloaded(Limit::Requests));
        }
        if self.bytes_fit(config, bytes) {
            return Ok(());
        }
        if bytes <= config.request_bytes_max {
            return Err(Refusal::overloaded(Limit::RequestBytes));
        }
        let (max, limit) = (config.request_bytes_max, Limit::RequestBytes);
        let what = format!(
            "a request of {bytes} bytes, since a shard holds at most {max}; nothing was done. Split it, or raise limits.{limit}"
        );
        Err(Refusal::Exceeds { limit, what })
    }

    /// Counts a new request that holds `bytes`.
    #[inline]
    pub(crate) fn enter(&mut self, bytes: u64) -> Charge {
        let mut charge = Charge::default();
        self.add_request(&mut charge, bytes);
        charge
    }

    /// Adds an unanswered request that holds `bytes` to a charge.
    #[inline]
    pub(crate) fn add_request(&mut self, held: &mut Charge, bytes: u64) {
        self.replace(held, Charge { unanswered: held.unanswered + 1, bytes: held.bytes + bytes, ..*held });
    }

    /// The task holds `bytes` from now on.
    #[inline]
    pub(crate) fn set_bytes(&mut self, held: &mut Charge, bytes: u64) {
        self.replace(held, Charge { bytes, ..*held });
    }

    /// The task holds `bytes` more from now on.
    #[inline]
    pub(crate) fn add_bytes(&mut self, held: &mut Charge, bytes: u64) {
        self.set_bytes(held, held.bytes + bytes);
    }

    /// The request is answered, or another task answers it from now on. This task may still hold bytes.
    #[inline]
    pub(crate) fn on_answer(&mut self, held: &mut Charge) {
        assert!(held.unanswered == 1, "a request is answered twice");
        self.replace(held, Charge { unanswered: 0, ..*held });
    }

    /// An answered read goes on to compare and repair replicas.
    pub(crate) fn begin_background(&mut self, held: &mut Charge) {
        assert!(
            held.unanswered + held.background == 0,
            "a read goes to the background before its answer, or twice"
        );
        self.replace(held, Charge { background: 1, ..*held });
    }

    /// The task ends after its answer.
    #[inline]
    pub(crate) fn end(&mut self, held: &mut Charge) {
        assert!(held.unanswered == 0, "a request ends without an answer");
        self.replace(held, Charge::default());
    }

    /// The task ends before its answer. The caller answers the request, or starts it again as another task.
    #[inline]
    pub(crate) fn withdraw(&mut self, held: &mut Charge) {
        assert!(held.unanswered > 0, "an answered request starts again");
        self.replace(held, Charge::default());
    }

    #[inline]
    fn replace(&mut self, held: &mut Charge, new: Charge) {
        let old = std::mem::replace(held, new);
        // The sums include every charge, so none of them can fall below zero.
        self.unanswered = self.unanswered + held.unanswered as usize - old.unanswered as usize;
        self.background = self.background + held.background as usize - old.background as usize;
        self.bytes = self.bytes + held.bytes - old.bytes;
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
        assert!(matches!(load.admits(&config, 101), Err(Refusal::Exceeds { .. })));
        for bytes in [100, 101] {
            assert_eq!(load.admits(&config, bytes).unwrap_err().limit(), Some(Limit::RequestBytes));
        }
    }

    #[test]
    #[should_panic(expected = "answered twice")]
    fn a_second_answer_fails_an_assertion_although_other_requests_keep_the_sum_above_zero() {
        let mut load = Load::default();
        let (mut charge, _other) = (load.enter(5), load.enter(5));
        load.on_answer(&mut charge);
        load.on_answer(&mut charge);
    }
}
