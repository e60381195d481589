//! The memory of a node for large replies, which the clients of all protocols share.
//!
//! The size of a reply is unknown until its values are read. So every read starts, and small replies never wait for large ones. If a
//! response turns out to be large while the room is short, the node drops it. Its client then waits for its *turn*, and reads again.
//!
//! Invariants:
//! - one client has the turn at a time, and keeps it until its reply is built. It waits only for replies that can be sent. So the
//!   incomplete replies of the others, which wait for it, can't cause a deadlock;
//! - a client is closed only if it has read nothing for [`ReplyRoom::STALLED_AFTER`], and others have found no room for as long.

use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quorate_wire::RequestBody;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

use crate::quota::{Permit, Quota};

/// How often the next client looks for room.
const CHECK_EVERY: Duration = Duration::from_millis(1);

/// The right to build a reply although the room is short.
pub type Turn = OwnedMutexGuard<()>;

/// The bytes of the large replies of all clients, and their limits.
#[derive(Debug, Default)]
pub struct ReplyRoom {
    /// The values of replies that are not complete or not encoded.
    pub building: Arc<Quota>,
    /// The replies that wait for their sockets.
    pub unsent: Arc<Quota>,
    turn: Arc<Mutex<()>>,
    /// Since when no reply has found room.
    wanted_since: std::sync::Mutex<Option<Instant>>,
}

impl ReplyRoom {
    /// Replies up to this size are bounded by the number of connections alone.
    pub const SMALL_BYTES: usize = 16 << 10;
    /// A client that takes no bytes for this long counts as not reading.
    pub const STALLED_AFTER: Duration = Duration::from_secs(1);

    /// A room of `bytes`.
    pub fn new(bytes: usize) -> ReplyRoom {
        let room = ReplyRoom::default();
        room.set_bytes(bytes);
        room
    }

    /// Changes its size.
    pub fn set_bytes(&self, bytes: usize) {
        self.building.set_max(bytes / 4);
        self.unsent.set_max(bytes / 4 * 3);
    }

    /// Whether the response to `request` may be dropped, because the request can be sent again.
    pub fn may_repeat(request: &RequestBody) -> bool {
        use RequestBody::{CausalGet, Get, Page, Program, Range, Scan};
        matches!(request, Get { .. } | CausalGet { .. } | Page { .. } | Scan { .. } | Range(_))
            || matches!(request, Program { program, .. } if !program.may_write)
    }

    /// Whether large replies must wait.
    #[inline]
    pub fn is_short(&self) -> bool {
        self.building.is_full() || self.unsent.is_full()
    }

    /// Whether a reply may grow to `bytes` without the turn.
    pub fn admits(&self, bytes: usize) -> bool {
        bytes <= ReplyRoom::SMALL_BYTES || self.find_room(ReplyRoom::is_short)
    }

    /// Returns whether there is room by the test `is_short`, and notes that.
    fn find_room(&self, is_short: fn(&ReplyRoom) -> bool) -> bool {
        let mut since = self.wanted_since();
        *since = is_short(self).then(|| since.unwrap_or_else(Instant::now));
        since.is_none()
    }

    fn wanted_since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.wanted_since.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether unsent replies have kept all others from being built for a while.
    pub fn is_blocked(&self) -> bool {
        self.unsent.is_full()
            && self.wanted_since().is_some_and(|since| since.elapsed() >= ReplyRoom::STALLED_AFTER)
    }

    /// Waits for the earlier clients, and then for room.
    pub async fn turn(self: Arc<Self>) -> Turn {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        while !self.find_room(|room| room.unsent.is_full()) {
            tokio::time::sleep(CHECK_EVERY).await;
        }
        turn
    }

    /// Counts `reply` as unsent until it is dropped.
    pub fn count_unsent(&self, reply: Bytes) -> Bytes {
        Quota::force(Arc::clone(&self.unsent), reply.len()).attach(reply)
    }
}

/// Bytes that count towards a limit until they are dropped.
pub(crate) struct CountedBytes {
    pub(crate) bytes: Bytes,
    pub(crate) _permit: Permit,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Permit {
    /// Keeps the permit until `bytes` and all their slices are dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(CountedBytes { bytes, _permit: self })
    }
}
