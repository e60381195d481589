//! The inbox of a shard: one queue of messages from its sockets and from other threads. Each tick takes all of them.
//!
//! Invariants:
//! - *frames* are bounded in bytes: a reader waits while the inbox is full, and TCP slows the sender down;
//! - *requests* of other shards are bounded in batches: a full inbox returns them at once, and they are answered `Overloaded`;
//! - everything else is accepted always, since its sender has reserved the space (a response with its request, an event with
//!   its command): two full queues can't block each other;
//! - the lock is held for one batch, never across an `await` or while a message is decoded or handled.

use std::collections::VecDeque;

use tokio::sync::Notify;

pub(crate) mod caller;
pub(crate) mod message;
pub(crate) mod new_connection;
pub(crate) mod scatter_gather;

use crate::mutex::Mutex;
use message::ShardMessage;

/// The limits of an inbox.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InboxLimits {
    /// Bytes of frames that are not handled yet.
    pub(crate) frame_bytes_max: usize,
    /// `shard_queue_max`: batches of requests from other shards that are not handled yet.
    pub(crate) batches_max: usize,
}

#[derive(Debug)]
pub(crate) struct Inbox {
    queue: Mutex<Queue>,
    ready: Notify,
    space: Notify,
    limits: InboxLimits,
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<ShardMessage>,
    frame_bytes: usize,
    batches: usize,
}

impl Inbox {
    pub(crate) fn new(limits: InboxLimits) -> Inbox {
        Inbox { queue: Mutex::default(), ready: Notify::new(), space: Notify::new(), limits }
    }

    /// Adds a message whose space was reserved.
    pub(crate) fn push(&self, message: ShardMessage) {
        self.push_counted(message, 0);
    }

    /// Adds a message with `bytes` of frames, and returns whether the inbox is within its limit.
    fn push_counted(&self, message: ShardMessage, bytes: usize) -> bool {
        let (is_first, frame_bytes) = {
            let mut queue = self.queue.lock();
            queue.messages.push_back(message);
            queue.frame_bytes += bytes;
            (queue.messages.len() == 1, queue.frame_bytes)
        };
        if is_first {
            self.ready.notify_one();
        }
        frame_bytes <= self.limits.frame_bytes_max
    }

    /// Adds frames of `bytes`, then waits until the inbox is below its limit.
    pub(crate) async fn push_frames(&self, message: ShardMessage, bytes: usize) {
        if self.push_counted(message, bytes) {
            return;
        }
        loop {
            let space = self.space.notified();
            tokio::pin!(space);
            space.as_mut().enable();
            if self.queue.lock().frame_bytes <= self.limits.frame_bytes_max {
                return;
            }
            space.await;
        }
    }

    /// Adds a batch of requests of another shard. Above the limit, returns it.
    pub(crate) fn try_push_batch(&self, batch: ShardMessage) -> Result<(), ShardMessage> {
        {
            let mut queue = self.queue.lock();
            if queue.batches >= self.limits.batches_max {
                return Err(batch);
            }
            queue.batches += 1;
        }
        self.push(batch);
        Ok(())
    }

    /// Makes the shard do a tick without a message.
    pub(crate) fn wake(&self) {
        self.ready.notify_one();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.lock().messages.is_empty()
    }

    /// Moves all messages to the end of `out`.
    pub(crate) fn take(&self, out: &mut VecDeque<ShardMessage>) {
        out.append(&mut self.queue.lock().messages);
    }

    /// Releases memory above that of `kept` messages.
    pub(crate) fn shrink(&self, kept: usize) {
        self.queue.lock().messages.shrink_to(kept);
    }

    /// Releases the space of handled frames.
    pub(crate) fn frames_handled(&self, bytes: usize) {
        let limit = self.limits.frame_bytes_max;
        let (before, after) = {
            let mut queue = self.queue.lock();
            let before = queue.frame_bytes;
            queue.frame_bytes -= bytes;
            (before, queue.frame_bytes)
        };
        if before > limit && after <= limit {
            self.space.notify_waiters();
        }
    }

    /// Releases the space of a handled batch of requests.
    pub(crate) fn batch_handled(&self) {
        self.queue.lock().batches -= 1;
    }

    /// Resolves when a message was added or [`Inbox::wake`] was called since the last call.
    pub(crate) async fn ready(&self) {
        self.ready.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Waker};

    use quorate_node::Drain;

    use super::*;
    use crate::connection_id::ConnectionId;

    fn inbox() -> Inbox {
        Inbox::new(InboxLimits { frame_bytes_max: 100, batches_max: 2 })
    }

    fn frames(bytes: usize) -> ShardMessage {
        ShardMessage::Frames { connection: ConnectionId::new(1, 0), frames: Vec::new(), bytes }
    }

    #[test]
    fn a_reader_waits_while_the_inbox_is_above_its_limit() {
        let inbox = inbox();
        let mut context = Context::from_waker(Waker::noop());
        assert!(pin!(inbox.push_frames(frames(100), 100)).poll(&mut context).is_ready());
        let mut second = pin!(inbox.push_frames(frames(50), 50));
        assert!(second.as_mut().poll(&mut context).is_pending());
        let mut taken = VecDeque::new();
        inbox.take(&mut taken);
        assert_eq!(taken.len(), 2, "frames are added before the wait");
        inbox.frames_handled(40);
        assert!(second.as_mut().poll(&mut context).is_pending());
        inbox.frames_handled(60);
        assert!(second.as_mut().poll(&mut context).is_ready());
    }

    #[test]
    fn a_batch_above_the_limit_is_returned_and_reserved_messages_are_accepted() {
        let inbox = inbox();
        inbox.try_push_batch(ShardMessage::CrossShardRequests(Vec::new())).unwrap();
        inbox.try_push_batch(ShardMessage::CrossShardRequests(Vec::new())).unwrap();
        assert!(inbox.try_push_batch(ShardMessage::CrossShardRequests(Vec::new())).is_err());
        inbox.push(ShardMessage::Drain(Drain::All));
        inbox.batch_handled();
        inbox.try_push_batch(ShardMessage::CrossShardRequests(Vec::new())).unwrap();
        let mut taken = VecDeque::new();
        inbox.take(&mut taken);
        assert_eq!(taken.len(), 4);
    }
}
