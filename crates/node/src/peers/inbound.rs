//! The receiving side of a link: which batches of the peer were executed, and which must be acknowledged.
//!
//! Invariants:
//! - a batch number is executed at most once per epoch, however often and in whatever order its frames arrive;
//! - a batch is acknowledged only when every write in it is durable and applied, or refused;
//! - a duplicate of an acknowledged batch is acknowledged again: the first acknowledgement may be lost;
//! - the last [`WINDOW`] batches are remembered; older ones count as executed and are not answered.

use std::collections::VecDeque;

use quorate_types::{Mono, NodeId, Refusal, mutant};
use quorate_wire::{Acks, BatchRange, LinkEpoch, PartialBatch};

use super::protocol::Protocol;

/// Batches remembered per link: twice what a sender may have outstanding by default.
pub(crate) const WINDOW: usize = 4_096;

/// What to do with a batch that came in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    /// New: execute its writes.
    Execute,
    /// Seen before; acknowledged again if it was acknowledged.
    Duplicate,
    /// Older than the window, or of an older epoch: ignore it.
    TooOld,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Unseen,
    Waiting(Box<Waiting>),
    Done,
    Partial(Vec<(u32, Refusal)>),
}

#[derive(Debug, Default)]
struct Waiting {
    writes: u32,
    refused: Vec<(u32, Refusal)>,
}

/// One link that a peer dialled.
#[derive(Debug)]
pub(crate) struct Inbound {
    pub(crate) peer: NodeId,
    /// The protocol that both sides speak.
    pub(crate) protocol: Protocol,
    /// When its last ping arrived, and the wall clock that it showed, milliseconds. Nothing else is known of the clock of a
    /// peer that is no member.
    pub(crate) last_ping: Option<(Mono, u64)>,
    /// The id of the last combined proposal.
    pub(crate) last_combined: u64,
    /// The id of the last delegated change.
    pub(crate) last_delegated: u64,
    epoch: Option<LinkEpoch>,
    /// Batches `first ..`.
    states: VecDeque<State>,
    first: u64,
    /// Batches to acknowledge at the end of the tick.
    ready: Vec<u64>,
}

impl Inbound {
    pub(crate) fn new(peer: NodeId, protocol: Protocol) -> Inbound {
        Inbound {
            peer,
            protocol,
            last_ping: None,
            last_combined: 0,
            last_delegated: 0,
            epoch: None,
            states: VecDeque::new(),
            first: 1,
            ready: Vec::new(),
        }
    }

    /// A batch of `writes` writes arrived.
    pub(crate) fn on_batch(&mut self, epoch: LinkEpoch, batch: u64, writes: usize) -> Arrival {
        if self.epoch.is_none_or(|ours| ours < epoch) {
            *self = Inbound {
                epoch: Some(epoch),
                last_ping: self.last_ping,
                last_combined: self.last_combined,
                last_delegated: self.last_delegated,
                ..Inbound::new(self.peer, self.protocol)
            };
        }
        if self.epoch != Some(epoch) || batch < self.first || batch == u64::MAX {
            return Arrival::TooOld;
        }
        self.reach(batch);
        mutant!(order::DuplicateJudged if matches!(self.at(batch), Some(State::Done)) => self.at(batch).map(std::mem::take));
        match self.at(batch) {
            Some(state @ State::Unseen) if writes > 0 => {
                *state = State::Waiting(Box::new(Waiting { writes: writes as u32, refused: Vec::new() }));
                Arrival::Execute
            }
            Some(state @ State::Unseen) => {
                *state = State::Done;
                self.ready.push(batch);
                Arrival::Execute
            }
            Some(State::Done | State::Partial(_)) => {
                self.ready.push(batch);
                Arrival::Duplicate
            }
            Some(State::Waiting(_)) | None => Arrival::Duplicate,
        }
    }

    /// The acknowledgement of `batch`, which is being executed, waits for one more call of [`Inbound::on_applied`].
    pub(crate) fn hold(&mut self, batch: u64) {
        let Some(State::Waiting(waiting)) = self.at(batch) else {
            panic!("batch {batch} is not being executed")
        };
        waiting.writes += 1;
    }

    /// One write of `batch` is durable and applied.
    pub(crate) fn on_applied(&mut self, epoch: LinkEpoch, batch: u64) {
        self.on_settled(epoch, batch, None);
    }

    /// The write `index` of `batch` was refused.
    pub(crate) fn on_refused(&mut self, epoch: LinkEpoch, batch: u64, index: u32, why: Refusal) {
        self.on_settled(epoch, batch, Some((index, why)));
    }

    /// This tick's acknowledgements for the peer.
    pub(crate) fn take_acks(&mut self, credit_bytes: u32) -> Option<Acks> {
        let epoch = self.epoch.filter(|_| !self.ready.is_empty())?;
        let mut ready = std::mem::take(&mut self.ready);
        ready.sort_unstable();
        ready.dedup();
        let mut acks = Acks { epoch, ranges: Vec::new(), partial: Vec::new(), credit_bytes };
        for &batch in &ready {
            match self.at(batch) {
                Some(State::Done) => extend_ranges(&mut acks.ranges, batch),
                Some(State::Partial(refused)) => {
                    acks.partial.push(PartialBatch { batch, refused: refused.clone() });
                }
                _ => {} // left the window in this tick
            }
        }
        ready.clear();
        self.ready = ready;
        Some(acks)
    }

    fn on_settled(&mut self, epoch: LinkEpoch, batch: u64, refused: Option<(u32, Refusal)>) {
        if self.epoch != Some(epoch) {
            return;
        }
        let Some(state @ State::Waiting(_)) = self.at(batch) else { return };
        let State::Waiting(waiting) = state else { return };
        waiting.refused.extend(refused);
        waiting.writes -= 1;
        if waiting.writes == 0 {
            let refused = std::mem::take(&mut waiting.refused);
            *state = if refused.is_empty() { State::Done } else { State::Partial(refused) };
            self.ready.push(batch);
        }
    }

    fn at(&mut self, batch: u64) -> Option<&mut State> {
        self.states.get_mut(usize::try_from(batch.checked_sub(self.first)?).ok()?)
    }

    /// Makes a state for `batch`, forgetting what lies [`WINDOW`] behind it; O(`WINDOW`) whatever the gap.
    fn reach(&mut self, batch: u64) {
        if batch < self.first + self.states.len() as u64 {
            return;
        }
        let first = (batch + 1).saturating_sub(WINDOW as u64).max(self.first);
        let gone = (first - self.first).min(self.states.len() as u64) as usize;
        self.states.drain(..gone);
        self.first = first;
        self.states.resize_with((batch + 1 - first) as usize, State::default);
    }
}

fn extend_ranges(ranges: &mut Vec<BatchRange>, batch: u64) {
    match ranges.last_mut() {
        Some(range) if range.last + 1 == batch => range.last = batch,
        _ => ranges.push(BatchRange { first: batch, last: batch }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use quorate_types::Generation;

    const EPOCH: LinkEpoch = LinkEpoch { generation: Generation(3), connection: 5 };

    fn link() -> Inbound {
        Inbound::new(NodeId(2), Protocol(2))
    }

    fn ranges(link: &mut Inbound) -> Vec<(u64, u64)> {
        let acks = link.take_acks(0);
        acks.map_or(Vec::new(), |a| a.ranges.iter().map(|r| (r.first, r.last)).collect())
    }

    #[test]
    fn a_batch_is_acknowledged_when_its_last_write_is_applied() {
        let mut link = link();
        assert_eq!(link.on_batch(EPOCH, 1, 2), Arrival::Execute);
        link.on_applied(EPOCH, 1);
        assert_eq!(ranges(&mut link), []);
        link.on_applied(EPOCH, 1);
        assert_eq!(ranges(&mut link), [(1, 1)]);
        assert_eq!(ranges(&mut link), [], "once");
    }

    #[test]
    fn batches_done_in_one_turn_are_acknowledged_as_ranges_in_whatever_order_they_came() {
        let mut link = link();
        for batch in [4, 1, 2, 7] {
            link.on_batch(EPOCH, batch, 1);
            link.on_applied(EPOCH, batch);
        }
        assert_eq!(ranges(&mut link), [(1, 2), (4, 4), (7, 7)]);
    }

    #[test]
    fn a_duplicate_is_not_executed_again_and_answered_again_only_if_it_was_answered() {
        let mut link = link();
        link.on_batch(EPOCH, 1, 1);
        assert_eq!(link.on_batch(EPOCH, 1, 1), Arrival::Duplicate);
        assert_eq!(ranges(&mut link), []);
        link.on_applied(EPOCH, 1);
        assert_eq!(ranges(&mut link), [(1, 1)]);
        assert_eq!(link.on_batch(EPOCH, 1, 1), Arrival::Duplicate);
        assert_eq!(ranges(&mut link), [(1, 1)]);
    }

    #[test]
    fn a_batch_with_a_refused_write_is_never_in_a_range() {
        let mut link = link();
        link.on_batch(EPOCH, 1, 2);
        link.on_refused(EPOCH, 1, 1, Refusal::DeadlinePassed);
        link.on_applied(EPOCH, 1);
        let acks = link.take_acks(7).unwrap();
        let partial = vec![PartialBatch { batch: 1, refused: vec![(1, Refusal::DeadlinePassed)] }];
        assert_eq!(
            acks,
            Acks { epoch: EPOCH, ranges: Vec::new(), partial: partial.clone(), credit_bytes: 7 }
        );
        link.on_batch(EPOCH, 1, 2);
        assert_eq!(link.take_acks(7).unwrap().partial, partial, "again, to a duplicate");
    }

    #[test]
    fn an_older_epoch_is_ignored_and_a_newer_one_begins_anew() {
        let mut link = link();
        link.on_batch(EPOCH, 1, 1);
        let older = LinkEpoch { connection: 4, ..EPOCH };
        let newer = LinkEpoch { connection: 6, ..EPOCH };
        assert_eq!(link.on_batch(older, 2, 1), Arrival::TooOld);
        assert_eq!(link.on_batch(newer, 1, 1), Arrival::Execute);
        link.on_applied(EPOCH, 1);
        assert_eq!(ranges(&mut link), [], "that was the old one");
        link.on_applied(newer, 1);
        assert_eq!(link.take_acks(0).unwrap().epoch, newer);
    }

    #[test]
    fn what_slid_out_of_the_window_counts_as_executed_and_is_not_answered() {
        let mut link = link();
        link.on_batch(EPOCH, 1, 1);
        assert_eq!(link.on_batch(EPOCH, WINDOW as u64 + 1, 1), Arrival::Execute);
        link.on_applied(EPOCH, 1);
        assert_eq!(ranges(&mut link), []);
        assert_eq!(link.on_batch(EPOCH, 1, 1), Arrival::TooOld);
        assert_eq!(link.on_batch(EPOCH, u64::MAX - 1, 1), Arrival::Execute, "a huge gap costs nothing");
        assert_eq!(link.states.len(), WINDOW);
        assert_eq!(link.on_batch(EPOCH, u64::MAX, 1), Arrival::TooOld);
    }

    proptest! {
        #[test]
        fn a_number_is_executed_at_most_once(batches in proptest::collection::vec(1u64..200, 1..300)) {
            let mut link = link();
            let mut executed = std::collections::BTreeSet::new();
            for batch in batches {
                match link.on_batch(EPOCH, batch, 1) {
                    Arrival::Execute => prop_assert!(executed.insert(batch)),
                    Arrival::Duplicate => prop_assert!(executed.contains(&batch)),
                    Arrival::TooOld => prop_assert!(false, "the window is wider"),
                }
            }
        }
    }
}
