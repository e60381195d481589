//! Watches over HTTP: a stream of server-sent events, and the long poll of one key. Both pull their events from an
//! [`OpenWatch`].
//!
//! Invariants:
//! - watches never take all connections or requests, and no memory of request bodies, so they can't keep a writer out;
//! - no event is passed on after a reload has removed the permission to read it;
//! - when the client is gone, the watch is closed at the node.

mod expiry;
pub(crate) mod long_poll;
mod messages;
pub(crate) mod stream;

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use quorate_auth::Principal;
use quorate_types::Refusal;
use quorate_wire::{
    FailedIn, Failure, Request, RequestBody, ResponseBody, WatchEvent, WatchQuery, WatchStart, Watcher,
};
use tokio::time::{Instant, sleep};

use crate::access::{self, USER};
use crate::frontend::{Frontend, RequestOptions};
use crate::outcome;
use crate::problem::Problem;
use crate::quota::Permit;

/// How long one request waits at the node. The permissions of an idle watch are checked at this interval.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// How much longer than its wait a request may take.
const ANSWER_MS: u32 = 5_000;
/// The pause between two attempts at a node that has just started. It serves reads a moment before it serves watches.
const START_PAUSE: Duration = Duration::from_millis(100);

/// A watch at the node. Dropping it closes the watch.
struct OpenWatch {
    frontend: Arc<Frontend>,
    watcher: Watcher,
    /// A stream outlasts the handler of its request, and with it the scope of [`USER`].
    user: Option<Principal>,
    _permit: Permit,
}

impl OpenWatch {
    fn new(frontend: &Arc<Frontend>, query: WatchQuery, start: WatchStart) -> Result<OpenWatch, Problem> {
        let random_id = RandomState::new().hash_one(());
        Ok(OpenWatch {
            frontend: Arc::clone(frontend),
            watcher: Watcher::new(random_id, query, start).map_err(|why| outcome::refused(&why))?,
            user: USER.get(),
            _permit: frontend.reserve_watch()?,
        })
    }

    /// The next events. The list may be empty, also before `wait` has passed.
    async fn next(&mut self, wait: Duration) -> Result<Vec<WatchEvent>, Problem> {
        let began = Instant::now();
        loop {
            match self.ask(wait).await? {
                ResponseBody::Watched(watched) => return Ok(self.watcher.on_response(*watched)),
                ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::CatchingUp))
                    if began.elapsed() < WAIT_MAX =>
                {
                    sleep(START_PAUSE).await;
                }
                other => return Err(outcome::failure(&other)),
            }
        }
    }

    async fn ask(&mut self, wait: Duration) -> Result<ResponseBody, Problem> {
        if self.frontend.node.feed().is_closed() {
            return Err(outcome::refused(&Refusal::ShuttingDown));
        }
        let wait_ms = wait.min(WAIT_MAX).as_nanos().div_ceil(1_000_000) as u32;
        let request = self.watcher.next_request(wait_ms);
        self.call(request, wait_ms + ANSWER_MS).await
    }

    /// Sends `request` as the user of the watch.
    async fn call(&self, request: RequestBody, deadline_ms: u32) -> Result<ResponseBody, Problem> {
        let answered = USER.scope(self.user.clone(), async {
            let options = RequestOptions::without_receipt(deadline_ms);
            let reply = self.frontend.call(request.clone(), options).await?;
            // The users may have been reloaded while the request waited.
            access::authorize(&request).map(|()| reply.body)
        });
        answered.await
    }
}

impl Drop for OpenWatch {
    fn drop(&mut self) {
        let body = self.watcher.close_request();
        // If this request fails, the node forgets the watch when it has been idle for long enough.
        drop(self.frontend.node.submit(
            Request { number: 0, time_left_ms: 0, want_receipt: false, body },
            None,
            None,
        ));
    }
}
