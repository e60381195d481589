//! The limits besides the load: the room on the disk, the time for programs, and the budget for hedged reads.

use quorate_types::{Limit, Refusal};

use crate::config::HedgePolicy;

/// A change has written a value of at least [`value_bytes_warn`](crate::CoordinatorConfig::value_bytes_warn).
#[derive(Debug)]
#[non_exhaustive]
pub struct LargeWrite {
    /// The key and the size of its value.
    pub key: quorate_wire::LargeKey,
    /// Whether the value is a collection, which a serial keyspace would store in pages.
    pub is_collection: bool,
}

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

/// The refusal of a program that has waited until its deadline because others were slow.
pub(crate) fn no_time_for_programs() -> Refusal {
    Refusal::overloaded(Limit::ScriptTime)
}

/// The hedging budget, in hundredths of an extra read: reads earn it, hedging spends it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HedgeBudget(u32);

const ONE_EXTRA: u32 = 100;
/// The budget saves up at most this many extra reads, so that a slow moment can't double the load.
const SAVED_MAX: u32 = 10 * ONE_EXTRA;

impl HedgeBudget {
    #[inline]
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
    fn at_most_five_in_a_hundred_reads_are_hedged() {
        let mut budget = HedgeBudget::default();
        let hedged = (0..1_000).filter(|_| {
            budget.earn(&HedgePolicy::default());
            budget.spend()
        });
        assert_eq!(hedged.count(), 50);
    }
}
