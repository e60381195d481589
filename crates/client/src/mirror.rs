//! A local copy of the keys with a prefix, which a task keeps current with a watch.
//!
//! Invariant: readers never see a part of a listing. It is collected separately, and replaces the keys when it is complete.

mod entries;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_types::Record;
use tokio::sync::watch::{Receiver, Sender};
use tokio::time::sleep;

use self::entries::Entries;
use crate::inner::wall_ms;
use crate::{Client, ClientError, Options, Watch, WatchEvent, WatchOptions};

/// The longest wait for an expiry before the wall clock is read again, since that clock may jump.
const EXPIRY_WAIT_MS_MAX: u64 = 1_000;

/// Whether a [`Mirror`] follows the cluster. In every case it keeps the keys that it has, until they expire.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum MirrorStatus {
    /// It receives changes as they happen.
    Current,
    /// It may lack changes, and tries to catch up.
    #[non_exhaustive]
    Stale {
        /// When it noticed that.
        since: Instant,
    },
    /// Its watch has ended with this error.
    Failed(Arc<ClientError>),
    /// Its client was closed, or its runtime has shut down.
    Closed,
}

/// A local map of the keys with a prefix. Reading it needs no request, and works on any thread.
///
/// Clones share the map and one watch, which ends when the last clone is dropped. Values expire by this machine's clock.
#[derive(Clone, Debug)]
pub struct Mirror {
    state: Receiver<State>,
}

#[derive(Debug)]
struct State {
    entries: Entries,
    /// The keys of a listing that is not complete yet.
    listing: Option<Entries>,
    status: MirrorStatus,
}

impl Client {
    /// A local map of all keys that begin with `prefix`, which stays current. Options and errors are those of a
    /// [watch](Client::watch).
    ///
    /// It returns when it has all keys, so it waits while the cluster is unavailable. It is safe to cancel.
    pub async fn mirror(&self, prefix: impl Into<Bytes>, options: &Options) -> Result<Mirror, ClientError> {
        let mut watch = self.watch(WatchOptions::prefix(prefix), options);
        let status = MirrorStatus::Stale { since: Instant::now() };
        let mut state = State { entries: Entries::default(), listing: None, status };
        while !state.is_current() {
            let closed = || ClientError::NotConnected { trail: Box::default() };
            state.apply(watch.next().await.ok_or_else(closed)??);
        }
        let (sender, state) = tokio::sync::watch::channel(state);
        tokio::spawn(follow(watch, sender));
        Ok(Mirror { state })
    }
}

impl Mirror {
    /// The value of `key`, or the newest of its siblings.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<Bytes> {
        self.state.borrow().entries.get(key.as_ref(), wall_ms()).next()?.value.clone()
    }

    /// All values of `key` with their versions and expiries, newest first. Without siblings there is at most one.
    pub fn get_all(&self, key: impl AsRef<[u8]>) -> Vec<Record> {
        self.state.borrow().entries.get(key.as_ref(), wall_ms()).cloned().collect()
    }

    /// All keys with their newest values. It takes time for each key, but does not copy the bytes of keys or values.
    pub fn snapshot(&self) -> BTreeMap<Bytes, Bytes> {
        self.state.borrow().entries.snapshot(wall_ms())
    }

    /// Whether it follows the cluster. It notices a node that hangs after 5 s plus the deadline of its options.
    pub fn status(&self) -> MirrorStatus {
        let has_ended = self.state.has_changed().is_err();
        match &self.state.borrow().status {
            MirrorStatus::Current | MirrorStatus::Stale { .. } if has_ended => MirrorStatus::Closed,
            status => status.clone(),
        }
    }

    /// Waits until a key or the status has changed since the last call on this clone. It is safe to cancel.
    ///
    /// Returns `false` if nothing will change any more, because the mirror has failed or is closed.
    #[must_use = "after `false`, every further call returns at once"]
    pub async fn changed(&mut self) -> bool {
        self.state.changed().await.is_ok()
    }
}

impl State {
    fn is_current(&self) -> bool {
        matches!(self.status, MirrorStatus::Current)
    }

    /// Returns whether readers can see a difference.
    fn apply(&mut self, event: WatchEvent) -> bool {
        let was_current = self.is_current();
        match event {
            WatchEvent::Put { key, siblings, .. } if !siblings.is_empty() => return self.set(key, siblings),
            WatchEvent::Put { key, value, version, expires_at_ms, .. } => {
                return self.set(key, vec![Record::put(version, value, expires_at_ms)]);
            }
            WatchEvent::Delete { key, .. } => return self.set(key, Vec::new()),
            WatchEvent::Reset(_) => {
                self.listing = Some(Entries::default());
                self.become_stale();
            }
            WatchEvent::Stalled(_) => self.become_stale(),
            WatchEvent::Synced => {
                if let Some(listing) = self.listing.take() {
                    self.entries = listing;
                }
                self.status = MirrorStatus::Current;
            }
            WatchEvent::Progress(_) => {}
        }
        self.is_current() != was_current
    }

    fn set(&mut self, key: Bytes, values: Vec<Record>) -> bool {
        self.listing.as_mut().unwrap_or(&mut self.entries).set(key, values, wall_ms())
            && self.listing.is_none()
    }

    fn become_stale(&mut self) {
        if self.is_current() {
            self.status = MirrorStatus::Stale { since: Instant::now() };
        }
    }
}

/// Applies events and expiries until the watch ends or no reader is left.
async fn follow(mut watch: Watch, state: Sender<State>) {
    loop {
        let now_ms = wall_ms();
        state.send_if_modified(|state| state.entries.expire(now_ms));
        let wait_ms =
            state.borrow().entries.next_expiry_ms().map(|at_ms| (at_ms - now_ms).min(EXPIRY_WAIT_MS_MAX));
        tokio::select! {
            biased;
            () = state.closed() => return,
            event = watch.next() => match event {
                Some(Ok(event)) => _ = state.send_if_modified(|state| state.apply(event)),
                Some(Err(error)) => state.send_modify(|state| state.status = MirrorStatus::Failed(error.into())),
                None => return,
            },
            () = sleep(Duration::from_millis(wait_ms.unwrap_or_default())), if wait_ms.is_some() => {}
        }
    }
}
