//! The task that makes the requests of one watch. It ends when the watch fails or is dropped, or its client is closed.

use std::time::Duration;

use quorate_types::Refusal;
use quorate_wire::{Request, ResponseBody, WatchQuery, Watcher};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::event::Reported;
use super::failover::Failover;
use crate::client::keyspace;
use crate::inner::system_seed;
use crate::{Client, ClientError, Options, WatchEvent, WatchOptions};

/// How long a node may wait for an event. A node that hangs is noticed after this time plus the deadline.
const WAIT_MS: u32 = 5_000;
/// The most watches of one client. A node stops reading a connection with twice as many open requests.
const WATCHES_MAX: usize = 2_048;

/// The events of one response, or the error that has ended the watch.
pub(super) type Batch = Result<Vec<WatchEvent>, ClientError>;

/// Starts a watch.
pub(super) fn spawn(client: &Client, watch: WatchOptions, options: &Options) -> mpsc::Receiver<Batch> {
    let (batches, receiver) = mpsc::channel(1);
    let mut closing = client.inner.watches.subscribe();
    match Task::new(client, watch, options) {
        Err(error) => drop(batches.try_send(Err(error))),
        Ok(mut task) => drop(tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = closing.changed() => {}
                () = batches.closed() => {}
                () = task.run(&batches) => {}
            }
            task.unwatch();
        })),
    }
    receiver
}

struct Task {
    client: Client,
    options: Options,
    watcher: Watcher,
    failover: Failover,
    reported: Reported,
    /// The number of failed requests since the last response.
    failures: u32,
}

impl Task {
    fn new(client: &Client, watch: WatchOptions, options: &Options) -> Result<Task, ClientError> {
        if client.inner.watches.receiver_count() > WATCHES_MAX {
            let what = format!("the limit of {WATCHES_MAX} watches for one client");
            return Err(ClientError::Overloaded {
                reason: Refusal::Exhausted { what },
                trail: Box::default(),
            });
        }
        let WatchOptions { filter, start, wants_values } = watch;
        let reported = Reported::new(&start);
        let query = WatchQuery { keyspace: keyspace(options), filter, wants_values };
        // Clients with the same configured seed must not share an id.
        let watcher = Watcher::new(system_seed(), query, start)
            .map_err(|reason| ClientError::Rejected { reason, trail: Box::default() })?;
        let failover = Failover::new(&client.inner, options);
        let deadline = options.deadline.unwrap_or(client.inner.config().deadline);
        let options = Options { excludes_connecting: options.excludes_connecting, ..Options::default() }
            .without_retries()
            .deadline(deadline + Duration::from_millis(WAIT_MS.into()));
        Ok(Task { client: client.clone(), options, watcher, failover, reported, failures: 0 })
    }

    async fn run(&mut self, batches: &mpsc::Sender<Batch>) {
        while let Ok(room) = batches.reserve().await {
            match self.request().await {
                Ok(events) if events.is_empty() => {}
                Ok(events) => room.send(Ok(events)),
                Err(error) => return room.send(Err(error)),
            }
        }
    }

    async fn request(&mut self) -> Batch {
        let inner = &self.client.inner;
        if self.failures > 0 {
            sleep(inner.pause(self.failures)).await;
        }
        self.options.coordinator = self.failover.node();
        let watched = |body| if let ResponseBody::Watched(watched) = body { Some(*watched) } else { None };
        match self.client.call(self.watcher.next_request(WAIT_MS), &self.options, watched).await {
            Ok(reply) => {
                self.failures = 0;
                let events = self.watcher.on_response(reply.value);
                self.failover.on_response(inner, &events, self.watcher.cursor());
                if self.failover.node() != self.options.coordinator {
                    self.unwatch();
                }
                Ok(self.reported.on_response(events, self.watcher.cursor()))
            }
            Err(error) => {
                self.failures = self.failures.saturating_add(1);
                let cause = self.failover.on_error(inner, error)?;
                Ok(cause.and_then(|cause| self.reported.stall(Some(cause))).into_iter().collect())
            }
        }
    }

    /// Lets the node forget the watch, without waiting for its answer. If that fails, the node drops the watch when it is idle.
    fn unwatch(&self) {
        let (routing, body) = (self.client.inner.routing(), self.watcher.close_request());
        if let Some(connection) =
            self.options.coordinator.and_then(|node| routing.node(node)?.open_connection())
        {
            let mut request = Request { number: 0, time_left_ms: 0, want_receipt: false, body };
            drop(connection.submit(&mut request, Instant::now() + self.client.inner.config().deadline));
        }
    }
}
