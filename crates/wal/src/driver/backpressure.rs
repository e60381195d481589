//! Appends that wait for room in the staging area.
//!
//! Invariants:
//! - waiting appends are staged in the order of their arrival, so small records cannot starve a large one;
//! - only the first of them waits for the disk. It wakes the second when it succeeds, fails or is cancelled;
//! - records are staged in the poll that returns their handle, so a cancelled append has staged nothing.

use std::future::{poll_fn, ready};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::watermark::block_on;
use super::{Append, Shared, Wal};
use crate::options::Durability;
use crate::{Error, Lsn};

impl Wal {
    /// As [`Wal::append`], but instead of failing with [`Error::Full`] it blocks until the record can be staged. Wait for the
    /// result to know that the record is safe.
    ///
    /// Waiting appends are staged in the order of their arrival. Those that never wait, like [`Wal::append`], can pass them.
    ///
    /// # Errors
    /// [`Error::TooLarge`], [`Error::DiskFull`], [`Error::Poisoned`], [`Error::Closed`]: it was rejected.
    pub fn append_blocking(&self, kind: u8, parts: &[&[u8]]) -> Result<Append, Error> {
        self.append_batch_blocking(&[(kind, parts)])
    }

    /// The async form of [`Wal::append_blocking`], for any executor. Cancel safe: if the future is dropped before it is ready,
    /// nothing was appended. A waiting future that is neither polled nor dropped delays those after it.
    pub async fn append_async(&self, kind: u8, parts: &[&[u8]]) -> Result<Append, Error> {
        self.append_batch_async(&[(kind, parts)]).await
    }

    /// As [`Wal::append_blocking`], for an [atomic batch](Wal::append_batch).
    pub fn append_batch_blocking(&self, records: &[(u8, &[&[u8]])]) -> Result<Append, Error> {
        let write = |lsn| ready(self.shared().wait_for(lsn, Durability::Written));
        self.append_at_once(records).unwrap_or_else(|| block_on(self.append_in_order(records, write)))
    }

    /// As [`Wal::append_async`], for an [atomic batch](Wal::append_batch).
    pub async fn append_batch_async(&self, records: &[(u8, &[&[u8]])]) -> Result<Append, Error> {
        let write = |lsn| Append::new(Arc::clone(self.shared()), lsn, Durability::Written);
        match self.append_at_once(records) {
            Some(result) => result,
            None => self.append_in_order(records, write).await,
        }
    }

    /// `None` if the records must wait.
    fn append_at_once(&self, records: &[(u8, &[&[u8]])]) -> Option<Result<Append, Error>> {
        let (shared, mut stager) = (self.shared(), self.stager());
        if !stager.state.waiting_appends.is_empty() {
            return None;
        }
        match stager.stage_batch(records.iter().copied()) {
            Err(Error::Full { .. }) => None,
            staged => Some(staged.map(|lsn| Append::new(Arc::clone(shared), lsn, shared.durability))),
        }
    }

    /// Waits for the earlier appends, and then for `write` of the oldest staged record until there is room.
    async fn append_in_order<T, F: Future<Output = Result<T, Error>>>(
        &self,
        records: &[(u8, &[&[u8]])],
        write: impl Fn(Lsn) -> F,
    ) -> Result<Append, Error> {
        let ticket = Ticket::take(self.shared());
        poll_fn(|context| ticket.poll_first(context)).await;
        loop {
            // If this were read after the refusal, all might be written by then, and the LSN might never be staged.
            let oldest = self.shared().mark(Durability::Written).next();
            match self.append_batch(records.iter().copied()) {
                Err(Error::Full { .. }) => {}
                result => return result,
            }
            write(oldest).await.map_err(|error| match error {
                // `NoRoom` would tell the caller that its records are staged.
                Error::NoRoom { dir, source, .. } => Error::DiskFull { dir, source },
                other => other,
            })?;
        }
    }
}

/// A place in the queue of waiting appends, until it is dropped.
struct Ticket<'a> {
    shared: &'a Shared,
    id: u64,
}

impl<'a> Ticket<'a> {
    fn take(shared: &'a Shared) -> Self {
        let mut state = shared.state();
        let id = state.waiting_appends.last_key_value().map_or(0, |(last, _)| last + 1);
        state.waiting_appends.insert(id, None);
        Self { shared, id }
    }

    fn poll_first(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.shared.state();
        if state.waiting_appends.keys().next() == Some(&self.id) {
            return Poll::Ready(());
        }
        // Dropping a waker can drop a future that takes the lock, so it must follow the unlock.
        let _replaced = state.waiting_appends.insert(self.id, Some(context.waker().clone()));
        drop(state);
        Poll::Pending
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        let _own = state.waiting_appends.remove(&self.id);
        let first: Option<Waker> = state.waiting_appends.values_mut().next().and_then(Option::take);
        drop(state);
        self.shared.wake(first);
    }
}
