//! Counts the writes of peers and the hints that wait for the disk, and limits the former.

use quorate_coordinator::WriteResult;
use quorate_store::Hint;
use quorate_types::{NodeId, Refusal, crash_point, rarely};

use crate::checks::overloaded;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::effects::HintCommand;
use crate::peers::Peers;
use crate::waiter::PeerWrite;

/// What was handed to the disk and is not done yet.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    peer_writes: usize,
    peer_bytes: usize,
    hints: u64,
}

impl Backlog {
    pub(crate) fn peer_writes(&self) -> usize {
        self.peer_writes
    }

    pub(crate) fn hints(&self) -> u64 {
        self.hints
    }

    pub(super) fn add_peer_write(&mut self, bytes: usize) {
        self.peer_writes += 1;
        self.peer_bytes += bytes;
    }

    pub(super) fn remove_peer_write(&mut self, bytes: usize) {
        self.peer_writes -= 1;
        self.peer_bytes -= bytes;
    }

    /// A peer's write has a result.
    pub(crate) fn on_peer_write_settled(&mut self, peers: &mut Peers, write: PeerWrite, result: WriteResult) {
        self.remove_peer_write(write.bytes as usize);
        let Some(inbound) = peers.inbound(write.link) else { return };
        match result {
            WriteResult::Acked => inbound.on_applied(write.epoch, write.batch),
            WriteResult::Refused(why) => inbound.on_refused(write.epoch, write.batch, write.index, why),
            WriteResult::Lost => {}
        }
    }

    pub(super) fn check_peer_limits(&self, cx: &mut Context, bytes: usize) -> Result<(), Refusal> {
        let limits = &cx.config.limits;
        if self.peer_writes >= limits.peer_requests_max || rarely!("peer.overloaded") {
            cx.counters.limit_peer_requests += 1;
            return Err(overloaded("peer_requests_max"));
        }
        if self.peer_writes > 0 && self.peer_bytes + bytes > limits.peer_bytes_max {
            cx.counters.limit_peer_bytes += 1;
            return Err(overloaded("peer_bytes_max"));
        }
        Ok(())
    }

    /// The credit of each sender of hints: an eighth of the free bytes.
    pub(crate) fn credit_bytes(&self, config: &ShardConfig) -> u32 {
        let free = config.limits.peer_bytes_max.saturating_sub(self.peer_bytes);
        u32::try_from(free / 8).unwrap_or(u32::MAX)
    }

    pub(crate) fn append_hint(&mut self, cx: &mut Context, target: NodeId, hint: Hint) {
        cx.counters.hints_appended += 1;
        self.hints += 1;
        cx.out.hints.push(HintCommand::Append { target, hint });
        crash_point!("hint.taken");
    }

    pub(crate) fn on_hints_stored(&mut self, counters: &mut NodeCounters, settled: u64, refused: u64) {
        self.hints = self.hints.saturating_sub(settled);
        counters.hints_refused += refused;
    }
}
