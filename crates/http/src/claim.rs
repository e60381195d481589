//! What one HTTP request holds of the [`ReplyRoom`] while its answer is built.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use crate::quota::{Permit, Quota};
use crate::reply_room::{ReplyRoom, Turn};

tokio::task_local! {
    /// The claim of the current request.
    pub(crate) static CLAIM: Arc<Claim>;
}

#[derive(Debug)]
pub(crate) struct Claim {
    room: Arc<ReplyRoom>,
    held: Mutex<Held>,
}

#[derive(Debug)]
struct Held {
    /// The values of all responses so far.
    values: Permit,
    /// Set once it has asked for the turn.
    turn: Option<watch::Receiver<Option<Turn>>>,
}

/// Counts the response to one request of the node for the HTTP request that has caused it.
#[derive(Debug)]
pub struct ReplyClaim {
    pub(crate) claim: Arc<Claim>,
    pub(crate) may_be_dropped: bool,
}

impl ReplyClaim {
    /// Counts a response of `bytes`. `false`: there is no room, and it must be replaced by a refusal for `http_unsent_bytes_max`.
    pub fn admit(&self, bytes: usize) -> bool {
        let held = &mut *self.claim.held();
        let sum = held.values.amount() + bytes;
        // With the turn, a batch of small values need not read each of them twice. Their number is limited.
        let has_turn = held.turn.as_ref().is_some_and(|turn| turn.borrow().is_some());
        let is_admitted = !self.may_be_dropped || self.claim.room.admits(if has_turn { bytes } else { sum });
        if is_admitted {
            held.values.resize(sum);
        }
        is_admitted
    }
}

impl Claim {
    pub(crate) fn new(room: &Arc<ReplyRoom>) -> Arc<Claim> {
        let held = Held { values: Quota::force(Arc::clone(&room.building), 0), turn: None };
        Arc::new(Claim { room: Arc::clone(room), held: Mutex::new(held) })
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until it has the turn. A task of its own asks for that, because a scan stops polling the reads that it has sent ahead.
    pub(crate) async fn take_turn(&self) {
        let ask = || {
            let ((sender, receiver), room) = (watch::channel(None), Arc::clone(&self.room));
            tokio::spawn(async move { sender.send(Some(room.turn().await)) });
            receiver
        };
        let mut turn = self.held().turn.get_or_insert_with(ask).clone();
        // This fails only if the thread ends.
        let _ = turn.wait_for(Option::is_some).await;
    }

    /// The request keeps nothing of its responses.
    pub(crate) fn release(&self) {
        let held = &mut *self.held();
        held.values.resize(0);
        held.turn = None;
    }
}
