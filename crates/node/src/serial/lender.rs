//! Lends the node's memory for large runs to one runner at a time, in the order in which they have asked.
//!
//! Only the lender of shard 0 is used. Invariant: the first runner in the queue has the allowance.

use std::collections::VecDeque;

use crate::cross_shard::RunnerId;

#[derive(Debug, Default)]
pub(super) struct Lender {
    /// A runner is in it twice if it asks again while its last reply is still being sent.
    queue: VecDeque<RunnerId>,
    lent_bytes: usize,
}

impl Lender {
    /// The size of the allowance while it is lent, and otherwise 0.
    pub(super) fn lent_bytes(&self) -> usize {
        self.lent_bytes
    }

    /// Queues `runner`. Returns it if it gets the allowance of `bytes` now.
    pub(super) fn on_borrow(&mut self, runner: RunnerId, bytes: usize) -> Option<RunnerId> {
        self.queue.push_back(runner);
        if self.queue.len() == 1 { self.lend(bytes) } else { None }
    }

    /// Ends the oldest loan or request of `runner`, if it has one. Returns the runner that gets the allowance of `bytes` now.
    pub(super) fn on_release(&mut self, runner: RunnerId, bytes: usize) -> Option<RunnerId> {
        let at = self.queue.iter().position(|queued| *queued == runner)?;
        self.queue.remove(at);
        if at == 0 { self.lend(bytes) } else { None }
    }

    fn lend(&mut self, bytes: usize) -> Option<RunnerId> {
        self.lent_bytes = if self.queue.is_empty() { 0 } else { bytes };
        self.queue.front().copied()
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::KeyspaceId;

    use super::*;

    fn runners() -> [RunnerId; 3] {
        [1, 2, 3].map(|id| RunnerId { shard: 0, keyspace: KeyspaceId(id), epoch: 1 })
    }

    #[test]
    fn runners_get_the_allowance_in_turn_with_its_size_at_that_time() {
        let (mut lender, [a, b, _]) = (Lender::default(), runners());
        assert_eq!([a, b, a].map(|runner| lender.on_borrow(runner, 10)), [Some(a), None, None]);
        assert_eq!(lender.lent_bytes(), 10);
        let turns = [a, b, a].map(|runner| (lender.on_release(runner, 20), lender.lent_bytes()));
        assert_eq!(turns, [(Some(b), 20), (Some(a), 20), (None, 0)]);
    }

    #[test]
    fn a_dropped_runner_leaves_the_queue_and_does_not_end_the_loan_of_another() {
        let (mut lender, [a, b, c]) = (Lender::default(), runners());
        assert_eq!([a, b, c].map(|runner| lender.on_borrow(runner, 10)), [Some(a), None, None]);
        let earlier = RunnerId { epoch: 0, ..a };
        assert_eq!(
            [b, b, earlier, a].map(|runner| lender.on_release(runner, 10)),
            [None, None, None, Some(c)]
        );
    }
}
