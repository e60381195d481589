//! Subscriptions to the durable LSN.
//!
//! Invariant: wakers are registered under the lock that guards the mark, so no advance is missed, and removed on drop.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use super::{Append, Shared};
use crate::options::Durability;
use crate::sync::thread::{self, Thread};
use crate::{Error, Lsn};

/// A subscription to the durable mark ([`Wal::subscribe`](crate::Wal::subscribe)). Asks for no sync; does not keep the
/// log open.
#[derive(Clone)]
pub struct Watermark {
    shared: Arc<Shared>,
    seen: Lsn,
}

impl Watermark {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self { shared: Arc::clone(shared), seen: shared.mark(Durability::Durable) }
    }

    /// Up to here everything is durable. No lock.
    pub fn lsn(&self) -> Lsn {
        self.shared.mark(Durability::Durable)
    }

    /// Waits until the mark exceeds the value last returned (at first: its value on subscribing), and returns it.
    /// Intermediate values may be skipped. Cancel safe.
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Dropped`], [`Error::Poisoned`]: it will not move any more.
    pub async fn changed(&mut self) -> Result<Lsn, Error> {
        self.seen = self.reached(self.seen.next()).await?;
        Ok(self.seen)
    }

    /// As [`Watermark::changed`], blocking.
    pub fn wait_changed(&mut self) -> Result<Lsn, Error> {
        block_on(self.changed())
    }

    /// Awaits that everything up to `lsn` is durable; returns the mark. Cancel safe.
    ///
    /// # Errors
    /// As [`Watermark::changed`].
    pub fn reached(&self, lsn: Lsn) -> impl Future<Output = Result<Lsn, Error>> + Send + use<> {
        let mut waiter = Append::until_durable(Arc::clone(&self.shared), lsn);
        poll_fn(move |context| waiter.poll_mark(context))
    }

    /// As [`Watermark::reached`], blocking.
    pub fn wait_reached(&self, lsn: Lsn) -> Result<Lsn, Error> {
        block_on(self.reached(lsn))
    }
}

/// Blocks this thread until `future` is done.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        thread::park();
    }
}
