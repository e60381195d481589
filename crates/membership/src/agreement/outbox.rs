//! Effects that wait until the state that they depend on is durable.

use std::collections::VecDeque;

use super::Effect;

/// Effects in order; each is released when the state at its creation is durable.
#[derive(Clone, Debug, Default)]
pub(super) struct Outbox {
    /// The number of the newest state.
    newest: u64,
    /// The newest state that the driver was asked to save.
    ordered: u64,
    /// The newest state that is durable.
    durable: u64,
    held: VecDeque<(u64, Effect)>,
}

impl Outbox {
    /// The state has changed: later effects wait for it.
    pub(super) fn on_change(&mut self) {
        self.newest += 1;
    }

    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    pub(super) fn push(&mut self, effect: Effect) {
        self.held.push_back((self.newest, effect));
    }

    /// The number of the state to save, if the driver was not asked for it yet.
    pub(super) fn order(&mut self) -> Option<u64> {
        let is_ordered = self.ordered == self.newest;
        self.ordered = self.newest;
        (!is_ordered).then_some(self.newest)
    }

    pub(super) fn on_persisted(&mut self, number: u64) {
        self.durable = self.durable.max(number);
    }

    /// The next effect that is ready.
    pub(super) fn ready(&mut self) -> Option<Effect> {
        let durable = self.durable;
        self.held.pop_front_if(|(needed, _)| *needed <= durable).map(|(_, effect)| effect)
    }
}
