//! Follows the state of a key or prefix as a stream of events.
//!
//! A task of its own makes the requests, at most one response ahead of the reader. So cancelling a call loses no event, and
//! a slow reader needs no more memory than a fast one.

mod event;
mod failover;
mod task;

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::Stream;
use quorate_wire::{WatchFilter, WatchStart};
use tokio::sync::mpsc;

pub use self::event::WatchEvent;
use self::task::Batch;
use crate::{Client, ClientError, Options};

/// The keys that a watch follows, and where it begins. By default it begins with a listing of these keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchOptions {
    filter: WatchFilter,
    start: WatchStart,
    wants_values: bool,
}

impl WatchOptions {
    /// Follows one key.
    pub fn key(key: impl Into<Bytes>) -> WatchOptions {
        WatchOptions::new(WatchFilter::Key(key.into()))
    }

    /// Follows all keys that begin with `prefix`, which may be empty.
    pub fn prefix(prefix: impl Into<Bytes>) -> WatchOptions {
        WatchOptions::new(WatchFilter::Prefix(prefix.into()))
    }

    fn new(filter: WatchFilter) -> WatchOptions {
        WatchOptions { filter, start: WatchStart::Listing, wants_values: true }
    }

    /// Omits the first listing. The watch covers the keys that are written after its first [`WatchEvent::Synced`].
    #[must_use]
    pub fn without_listing(self) -> WatchOptions {
        WatchOptions { start: WatchStart::Now, ..self }
    }

    /// Continues an earlier watch of the same keys from the cursor of its last [`WatchEvent::Progress`].
    #[must_use]
    pub fn resume(self, cursor: &str) -> WatchOptions {
        WatchOptions { start: WatchStart::resuming(cursor), ..self }
    }

    /// Leaves the values of all events empty.
    #[must_use]
    pub fn keys_only(self) -> WatchOptions {
        WatchOptions { wants_values: false, ..self }
    }
}

/// A watch in progress, which is also a [`Stream`]. Dropping it ends the watch.
#[derive(Debug)]
#[must_use = "dropping a watch ends it"]
pub struct Watch {
    batches: mpsc::Receiver<Batch>,
    events: std::vec::IntoIter<WatchEvent>,
}

impl Client {
    /// Follows the state of a key or prefix. It is not a log of writes: it may skip and repeat values.
    ///
    /// If its node fails, hangs or is cut off, the watch reports [`WatchEvent::Stalled`] and continues at another node, for as
    /// long as that takes. Of `options`, the keyspace, the coordinator and the retries apply, and the deadline is how late an
    /// answer may be. A watch always reads at a majority of the replicas in its data centre.
    ///
    /// A client and its clones can have 2,048 watches and mirrors. Call it within a tokio runtime.
    pub fn watch(&self, watch: WatchOptions, options: &Options) -> Watch {
        Watch { batches: task::spawn(self, watch, options), events: Vec::new().into_iter() }
    }
}

impl Watch {
    /// The next event; `None` after an error and after [`Client::close`]. It is safe to cancel.
    ///
    /// # Errors
    /// Only those that waiting does not cure, such as a missing permission, a failed login, an invalid cursor or a dropped
    /// keyspace. A new watch also fails if the nodes have reached their limit of watches.
    pub async fn next(&mut self) -> Option<Result<WatchEvent, ClientError>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Watch {
    type Item = Result<WatchEvent, ClientError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(event) = self.events.next() {
                return Poll::Ready(Some(Ok(event)));
            }
            let Some(batch) = ready!(self.batches.poll_recv(cx)) else { return Poll::Ready(None) };
            self.events = batch?.into_iter();
        }
    }
}
