//! The task that reads one Redis client's socket into its shard's inbox.
//!
//! Invariants:
//! - while the state machine needs no more bytes, nothing is read, and TCP slows the client down;
//! - an idle connection has no buffer; one is allocated when there is something to read;
//! - when the client closes its sending side, the connection stays open: it may still read its replies.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::BytesMut;
use quorate_node::LinkLoss;
use quorate_transport::Socket;
use tokio::sync::Notify;

use crate::connection_id::ConnectionId;
use crate::inbox::Inbox;
use crate::inbox::message::ShardMessage;
use crate::state::partial_commands::PartialCommands;

/// The buffer of a read doubles while reads fill it.
const READ_BYTES_MIN: usize = 1 << 10;
const READ_BYTES_MAX: usize = 128 << 10;
/// The most that is read at once while the node has enough input.
const SLOW_READ_BYTES: usize = 16 << 10;

/// Pauses the reader.
#[derive(Debug, Default)]
pub(super) struct ReadControl {
    is_paused: AtomicBool,
    resumed: Notify,
}

impl ReadControl {
    pub(super) fn resume(&self) {
        if self.is_paused.load(Ordering::Relaxed) {
            self.is_paused.store(false, Ordering::Relaxed);
            self.resumed.notify_one();
        }
    }

    /// Pauses the reader after its current read.
    pub(super) fn pause(&self) {
        if !self.is_paused.load(Ordering::Relaxed) {
            self.is_paused.store(true, Ordering::Relaxed);
        }
    }

    async fn until_resumed(&self) {
        while self.is_paused.load(Ordering::Relaxed) {
            self.resumed.notified().await;
        }
    }
}

/// Reads the bytes of one Redis client and queues them for its shard.
pub(super) struct Reader {
    pub(super) id: ConnectionId,
    pub(super) inbox: Arc<Inbox>,
    pub(super) control: Arc<ReadControl>,
    /// The buffered commands of all clients. With `enough_bytes` of them, it reads in small steps.
    pub(super) buffered: Arc<PartialCommands>,
    pub(super) enough_bytes: usize,
}

impl Reader {
    /// Reads until the client closes its sending side or the connection.
    pub(super) async fn run(self, socket: Arc<Socket>) {
        self.inbox.push(match self.read(&socket).await {
            Ok(()) => ShardMessage::RedisReadClosed(self.id),
            Err(_) => ShardMessage::Closed { connection: self.id, why: LinkLoss::Reset },
        });
    }

    async fn read(&self, socket: &Socket) -> io::Result<()> {
        let mut wanted = READ_BYTES_MIN;
        let mut filled = false;
        loop {
            // A client that never stops sending must not keep the thread.
            tokio::task::coop::consume_budget().await;
            self.control.until_resumed().await;
            socket.readable().await?;
            let is_slowed = wanted >= SLOW_READ_BYTES && self.buffered.bytes() >= self.enough_bytes;
            if is_slowed {
                wanted = SLOW_READ_BYTES;
            }
            let mut buffer = BytesMut::with_capacity(wanted);
            let read = match socket.try_read_buf(&mut buffer) {
                Ok(0) => return Ok(()),
                Err(failure) if failure.kind() == io::ErrorKind::WouldBlock => continue,
                read => read?,
            };
            let follows_filled = std::mem::replace(&mut filled, read == buffer.capacity());
            wanted = if filled {
                (wanted * 2).min(READ_BYTES_MAX)
            } else if read < wanted / 4 && !follows_filled {
                // After a filled buffer, the rest says nothing about what the client sends at once.
                (wanted / 2).max(READ_BYTES_MIN)
            } else {
                wanted
            };
            let item = ShardMessage::RedisBytes { connection: self.id, bytes: buffer.freeze() };
            self.inbox.push_frames(item, read).await;
            // Only the shard can pause it, so that must see these bytes first. Otherwise many clients would each get so far
            // ahead that some are closed for their memory.
            if is_slowed {
                tokio::task::yield_now().await;
            }
        }
    }
}
