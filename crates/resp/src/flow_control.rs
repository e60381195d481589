//! Limits the memory for responses to one client.
//!
//! The size of a value is unknown until it is read. So concurrent reads are limited by a window: it starts at eight and grows by
//! one with each small value, up to `reads_max`. After a large value it shrinks to the number of such values that fit into
//! `output_pause_bytes`. No command is started while that many bytes of replies are buffered, or while the window is full. `MGET`
//! and `EXISTS` may exceed the window once they have started.
//!
//! Invariants:
//! - the node buffers at most `output_pause_bytes`, `reads_max` values and one reply of `output_bytes_max` for a client;
//! - a client writes at most [`WRITING_BYTES_MAX`] and one value, and `pipeline_max` keys, concurrently;
//! - a command with many or large responses is a barrier: later commands wait until it has started all requests or finished;
//! - pipelines of at most `reads_max` reads of small values are not delayed.

use crate::Limits;
use crate::key_request::KeyRequest;
use crate::operation::Operation;

/// Bytes of values in concurrent writes of one client: far below `limits.request_bytes_max`, which all clients share.
const WRITING_BYTES_MAX: usize = 8 << 20;
/// The same while the node is overloaded.
const SHARED_WRITING_BYTES_MAX: usize = 256 << 10;
/// The initial read window.
const READS_INITIAL: usize = 8;

/// Counts what a client has in progress, to decide whether its next command or request may start.
#[derive(Debug)]
pub(crate) struct FlowControl {
    reads: usize,
    /// The read window.
    window: usize,
    /// Whether a change or a program has filled the window. Later commands then wait until a quarter of it is free: if they started
    /// one by one, no write could be [joined](crate::join) with the next.
    is_filled_by_write: bool,
    /// Bytes of buffered replies.
    buffered: usize,
    /// Bytes of values in concurrent writes.
    writing: usize,
    /// Concurrent writes, and their limit.
    writes: usize,
    writes_max: usize,
    /// Commands that block later ones.
    barriers: usize,
    /// The limit of commands in progress, and of concurrent writes, while the node is overloaded.
    share: Option<usize>,
}

impl FlowControl {
    pub(crate) fn new(limits: &Limits) -> FlowControl {
        let (window, writes_max) = (READS_INITIAL.min(limits.reads_max), limits.pipeline_max);
        FlowControl {
            reads: 0,
            window,
            is_filled_by_write: false,
            buffered: 0,
            writing: 0,
            writes: 0,
            writes_max,
            barriers: 0,
            share: None,
        }
    }

    pub(crate) fn set_limits(&mut self, limits: &Limits) {
        (self.window, self.writes_max) = (self.window.min(limits.reads_max), limits.pipeline_max);
    }

    pub(crate) fn admits_read(&self) -> bool {
        self.reads < self.window
    }

    /// Whether a read may start if the window may be exceeded by `excess`, which all commands of the client share.
    pub(crate) fn admits_read_beyond_window(&self, excess: usize) -> bool {
        self.reads < self.window + excess
    }

    pub(crate) fn admits_write(&self) -> bool {
        let writing_max = if self.has_share() { SHARED_WRITING_BYTES_MAX } else { WRITING_BYTES_MAX };
        self.writing < writing_max && self.writes < self.writes_max && self.is_within_share(self.writes)
    }

    #[inline]
    pub(crate) fn set_share(&mut self, share: Option<usize>) {
        self.share = share;
    }

    pub(crate) fn has_share(&self) -> bool {
        self.share.is_some()
    }

    /// Whether the client may have more than `count` in progress. If not, a response is to come, and the question with it.
    pub(crate) fn is_within_share(&self, count: usize) -> bool {
        self.share.is_none_or(|share| count < share)
    }

    /// Whether another command can be started, apart from the limit for buffered replies.
    pub(crate) fn admits_command(&self) -> bool {
        let kept_free = if self.is_filled_by_write { self.window / 4 } else { 0 };
        self.barriers == 0 && self.reads + kept_free < self.window && self.admits_write()
    }

    #[expect(clippy::inline_always, reason = "the callers know the operation")]
    #[inline(always)]
    pub(crate) fn start(&mut self, request: &KeyRequest) {
        self.barriers += usize::from(request.is_barrier());
        self.reads += usize::from(request.reads());
        self.writes += usize::from(!request.reads());
        self.writing += request.sent_bytes as usize;
        self.is_filled_by_write =
            matches!(request.operation, Operation::Change(_) | Operation::Program) && !self.admits_read();
    }

    /// The operation has finished; its value is buffered.
    pub(crate) fn finish(&mut self, request: &KeyRequest, limits: &Limits) {
        let bytes = if request.reads() { request.value_bytes() } else { 0 };
        self.buffered += bytes;
        self.finish_with_reply(request, bytes, limits);
    }

    /// The operation has finished, and its reply of `bytes` is in the output.
    #[inline]
    pub(crate) fn finish_with_reply(&mut self, request: &KeyRequest, bytes: usize, limits: &Limits) {
        self.barriers -= usize::from(request.is_barrier());
        self.writing -= request.sent_bytes as usize;
        if request.reads() {
            self.finish_read(bytes, limits);
        } else {
            self.writes -= 1;
        }
    }

    /// A read has returned a value of this size.
    #[inline]
    pub(crate) fn finish_read(&mut self, bytes: usize, limits: &Limits) {
        self.reads -= 1;
        if bytes.saturating_mul(limits.reads_max) <= limits.output_pause_bytes {
            self.window = (self.window + 1).min(limits.reads_max);
        } else {
            self.window = self.window.min((limits.output_pause_bytes / bytes).max(1));
        }
    }

    /// Bytes of buffered replies.
    pub(crate) fn buffered(&self) -> usize {
        self.buffered
    }

    pub(crate) fn buffer(&mut self, bytes: usize) {
        self.buffered += bytes;
    }

    pub(crate) fn release_bytes(&mut self, bytes: usize) {
        self.buffered -= bytes;
    }

    /// A command that blocks later ones was started.
    pub(crate) fn add_barrier(&mut self) {
        self.barriers += 1;
    }

    /// It no longer blocks them.
    pub(crate) fn remove_barrier(&mut self) {
        self.barriers -= 1;
    }

    pub(crate) fn has_barrier(&self) -> bool {
        self.barriers > 0
    }
}
