//! A pending record, to block on or await.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::watermark::block_on;
use super::{Flusher, Shared, State};
use crate::options::Durability;
use crate::{Error, Lsn};

/// A staged record, or a future one ([`Wal::when_durable`](crate::Wal::when_durable)). Dropping it unregisters its waker
/// and does not affect the record. It does not keep the log open.
///
/// Wait for it ([`Append::wait`]: the caller leads if there is no leader) or await it on any executor: then the flusher
/// thread does the work and the executor's thread never blocks, unless that thread can't be started.
///
/// # A full disk
/// Both ways report [`Error::NoRoom`] for an append. Its record is **still staged**, and is written when there is space, so a
/// second append would store it twice. To go on waiting, await [`Wal::when_durable`](crate::Wal::when_durable):
///
/// ```
/// use quorate_wal::{Error, Lsn, Wal};
///
/// async fn store(wal: &Wal, payload: &[u8]) -> Result<Lsn, Error> {
///     let append = wal.append(1, &[payload])?;
///     let lsn = append.lsn();
///     match append.await {
///         Err(error @ Error::NoRoom { .. }) => {
///             eprintln!("{error}");
///             wal.when_durable(lsn).await
///         }
///         result => result,
///     }
/// }
/// ```
///
/// A thread calls [`Append::wait`] again after a pause, or `wal.request_sync()` and then `wal.subscribe().wait_reached(lsn)`.
#[must_use = "the record is staged, not yet safe: wait, await, or ask the log later"]
pub struct Append {
    shared: Arc<Shared>,
    lsn: Lsn,
    durability: Durability,
    /// Set while a waker may be registered.
    waker_id: Option<u64>,
    on_full_disk: OnFullDisk,
}

/// What a future does while its record waits for disk space.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnFullDisk {
    Fail,
    Wait,
}

impl Append {
    pub(crate) fn new(shared: Arc<Shared>, lsn: Lsn, durability: Durability) -> Self {
        Self { shared, lsn, durability, waker_id: None, on_full_disk: OnFullDisk::Fail }
    }

    /// A future for the durability of `lsn` that goes on waiting while the disk is full.
    pub(crate) fn until_durable(shared: Arc<Shared>, lsn: Lsn) -> Self {
        Self { shared, lsn, durability: Durability::Durable, waker_id: None, on_full_disk: OnFullDisk::Wait }
    }

    /// Registers `waker`. The caller must drop the replaced one after unlocking: dropping a task's last waker drops the
    /// task, and possibly a future that takes the lock.
    #[must_use]
    fn register(&mut self, state: &mut State, waker: &Waker) -> Option<Waker> {
        let waker_id = *self.waker_id.get_or_insert_with(|| {
            state.last_waker_id += 1;
            state.last_waker_id
        });
        let waiting = &mut state.wakers[self.durability as usize];
        waiting.insert((self.lsn, waker_id), (waker.clone(), self.on_full_disk)).map(|(replaced, _)| replaced)
    }

    /// Polls without requesting a sync; returns the mark.
    pub(super) fn poll_mark(&mut self, context: &Context<'_>) -> Poll<Result<Lsn, Error>> {
        let shared = Arc::clone(&self.shared);
        let mut _replaced = None;
        let mut state = shared.state();
        let mark = state.machine.marks().at(self.durability);
        if mark >= self.lsn {
            return Poll::Ready(Ok(mark));
        }
        state.machine.check_running()?;
        _replaced = self.register(&mut state, context.waker());
        Poll::Pending
    }

    /// The record's number.
    pub fn lsn(&self) -> Lsn {
        self.lsn
    }

    /// Whether it has the requested durability.
    pub fn is_done(&self) -> bool {
        self.shared.mark(self.durability) >= self.lsn
    }

    /// Blocks until the record is staged and has the requested durability.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Dropped`]: it may or may not be on disk. [`Error::NoRoom`]: it waits in memory, and
    /// this can be called again. [`Error::Closed`]: it was never staged.
    pub fn wait(&self) -> Result<Lsn, Error> {
        self.shared.wait_in_group(self.lsn, self.durability)?;
        if self.is_done() {
            return Ok(self.lsn);
        }
        // The record is not staged yet, so there is no batch to lead.
        block_on(Self::until_durable(Arc::clone(&self.shared), self.lsn))
    }
}

impl Future for Append {
    type Output = Result<Lsn, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        if this.is_done() {
            // The thread that advanced the mark removed the waker.
            this.waker_id = None;
            return Poll::Ready(Ok(this.lsn));
        }
        let shared = Arc::clone(&this.shared);
        let mut _replaced = None;
        let mut state = shared.state();
        if state.machine.marks().at(this.durability) >= this.lsn {
            this.waker_id = None;
            return Poll::Ready(Ok(this.lsn));
        }
        state.machine.check_running()?;
        _replaced = this.register(&mut state, context.waker());
        if this.lsn > state.machine.marks().staged {
            // Only `when_durable` waits for a record that is not staged yet.
            state.early.extend(this.waker_id.map(|waker_id| (this.lsn, waker_id)));
            // The thread that stages the record can't take the flusher's place.
            shared.wake_flusher(&mut state);
        }
        shared.request(&mut state, this.lsn, this.durability);
        if this.on_full_disk == OnFullDisk::Fail {
            shared.check_room_for(&state, this.lsn)?;
        }
        if matches!(state.threads.flusher, Flusher::Missing | Flusher::Replaced) {
            shared.replace_flusher(state);
            // No thread would try again.
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Drop for Append {
    fn drop(&mut self) {
        if let Some(waker_id) = self.waker_id {
            let mut state = self.shared.state();
            state.early.remove(&(self.lsn, waker_id));
            let waker = state.wakers[self.durability as usize].remove(&(self.lsn, waker_id));
            drop(state);
            drop(waker);
        }
    }
}
