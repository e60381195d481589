//! Counts the writes of peers and the hints that wait for the disk, and limits the former.

use std::collections::{BTreeMap, VecDeque};

use quorate_coordinator::WriteResult;
use quorate_store::Hint;
use quorate_types::{Limit, NodeId, Refusal, crash_point, mutant, rarely};

use crate::HintCommand;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::waiter::PeerWrite;

/// This many bytes of hints may wait in a shard however small its memory is.
const HINT_BYTES_MIN: usize = 32 << 20;

/// What was handed to the disk and is not done yet.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    peer_writes: usize,
    peer_bytes: usize,
    hints: u64,
    hint_bytes: usize,
    /// The size of each of `hints` by its target, oldest first.
    hint_sizes: BTreeMap<NodeId, VecDeque<usize>>,
    /// The shard's limit on changes that wait for a checkpoint, which also applies to hints.
    changes_bytes_max: usize,
    /// The hints for nodes of other data centres, which are not among `hints`.
    remote_hints: BTreeMap<NodeId, RemoteHints>,
}

/// The hints for one node of another data centre.
#[derive(Debug, Default)]
struct RemoteHints {
    /// The size of each, oldest first.
    sizes: VecDeque<usize>,
    bytes: usize,
}

impl Backlog {
    pub(crate) fn peer_writes(&self) -> usize {
        self.peer_writes
    }

    /// The hints for this data centre. Only these make a node refuse writes.
    fn hints(&self) -> u64 {
        mutant!(datacenters::FarHintsRefuseWrites => return self.all_hints());
        self.hints
    }

    pub(crate) fn set_changes_bytes_max(&mut self, bytes: usize) {
        self.changes_bytes_max = bytes;
    }

    fn hint_bytes_max(&self) -> usize {
        self.changes_bytes_max.max(HINT_BYTES_MIN)
    }

    /// Whether the number or the size of the hints for this data centre makes the node refuse writes.
    pub(crate) fn is_full_of_hints(&self, config: &ShardConfig) -> bool {
        self.hints() >= config.limits.hints_pending_max || self.hint_bytes >= self.hint_bytes_max()
    }

    pub(super) fn is_half_full_of_hints(&self, config: &ShardConfig) -> bool {
        self.hints() > config.limits.hints_pending_max / 2 || self.hint_bytes > self.hint_bytes_max() / 2
    }

    pub(crate) fn all_hints(&self) -> u64 {
        self.hints + self.remote_hints.values().map(|hints| hints.sizes.len() as u64).sum::<u64>()
    }

    pub(crate) fn has_remote_hints_for(&self, target: NodeId) -> bool {
        self.remote_hints.contains_key(&target)
    }

    pub(super) fn add_peer_write(&mut self, bytes: usize) {
        self.peer_writes += 1;
        self.peer_bytes += bytes;
    }

    pub(super) fn remove_peer_write(&mut self, bytes: usize) {
        assert!(self.peer_writes > 0 && self.peer_bytes >= bytes, "the write of a peer ends twice");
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
            cx.counters.hits.add(Limit::PeerRequests);
            return Err(Refusal::overloaded(Limit::PeerRequests));
        }
        if self.peer_writes > 0 && self.peer_bytes + bytes > limits.peer_bytes_max {
            cx.counters.hits.add(Limit::PeerBytes);
            return Err(Refusal::overloaded(Limit::PeerBytes));
        }
        Ok(())
    }

    /// The credit of each sender of hints: an eighth of the free bytes.
    pub(crate) fn credit_bytes(&self, config: &ShardConfig) -> u32 {
        let free = config.limits.peer_bytes_max.saturating_sub(self.peer_bytes);
        u32::try_from(free / 8).unwrap_or(u32::MAX)
    }

    /// Hands a hint to the disk. One for another data centre is dropped if too many of those wait already.
    pub(crate) fn append_hint(&mut self, cx: &mut Context, target: NodeId, hint: Hint) {
        if !cx.topology.is_remote(target) {
            let size = hint.encoded_len();
            self.hints += 1;
            self.hint_bytes += size;
            self.hint_sizes.entry(target).or_default().push_back(size);
        } else if self.has_room_for_remote(cx.config, target) {
            let (pending, size) = (self.remote_hints.entry(target).or_default(), hint.encoded_len());
            pending.sizes.push_back(size);
            pending.bytes += size;
            let written_ms = hint.record.newest().timestamp.wall_ms();
            cx.notify_jobs(JobResult::RemoteHintKept { target, written_ms });
        } else {
            cx.counters.hints_refused += 1;
            return cx.notify_jobs(JobResult::HintsDropped(target));
        }
        cx.counters.hints_appended += 1;
        cx.out.hints.push(HintCommand::Append { target, hint });
        crash_point!("hint.taken");
    }

    /// When a link is lost, all its forwards become hints at once. They must fit, however many they are.
    fn has_room_for_remote(&self, config: &ShardConfig, target: NodeId) -> bool {
        let bytes = self.remote_hints.get(&target).map_or(0, |pending| pending.bytes);
        bytes < config.limits.link_outstanding_bytes_max
            || (self.all_hints() - self.hints < config.limits.hints_pending_max
                && self.remote_hints.values().map(|pending| pending.bytes).sum::<usize>()
                    < self.hint_bytes_max())
    }

    pub(crate) fn on_hints_stored(&mut self, cx: &mut Context, target: NodeId, settled: u64, refused: u64) {
        let mut pending = self.remote_hints.remove(&target).unwrap_or_default();
        let remote = pending.sizes.len().min(settled as usize);
        pending.bytes -= pending.sizes.drain(..remote).sum::<usize>();
        if !pending.sizes.is_empty() {
            self.remote_hints.insert(target, pending);
        }
        self.hints = self.hints.saturating_sub(settled - remote as u64);
        let mut sizes = self.hint_sizes.remove(&target).unwrap_or_default();
        let local = sizes.len().min(settled as usize - remote);
        self.hint_bytes -= sizes.drain(..local).sum::<usize>();
        if !sizes.is_empty() {
            self.hint_sizes.insert(target, sizes);
        }
        if refused > 0 {
            cx.counters.hints_refused += refused;
            cx.notify_jobs(JobResult::HintsDropped(target));
        }
    }
}
