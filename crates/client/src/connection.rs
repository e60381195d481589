//! A connection to a node. Any task can send requests; a driver task owns the socket.
//!
//! Invariants:
//! - the driver sends all requests since its last iteration as one frame, and delivers all responses of one read together;
//! - no request waits longer than its deadline plus [`ANSWER_GRACE`] and one [`TICK`];
//! - when the driver ends, all waiting requests fail, and new ones are refused.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use quorate_transport::{Connection as Wire, FrameSink, SendError};
use quorate_types::{NodeId, Refusal};
use quorate_wire::{Command, Message, Request, RequestBody, Response, Welcome, WireError, decode};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use crate::ClientConfig;
use crate::pipeline::{Frame, Lost, Pipeline, RequestId, SubmitError};
use crate::window::{NoPlace, Window};

/// The interval at which deadlines are checked.
const TICK: Duration = Duration::from_millis(25);
/// Time after the deadline in which the coordinator can still report the outcome.
const ANSWER_GRACE: Duration = Duration::from_millis(150);
/// Values from this size on count towards `in_flight_bytes_max`.
const LARGE_BYTES: usize = 64 << 10;
/// The unit of that limit.
const BUDGET_UNIT_BYTES: usize = 1 << 10;

/// The handle through which tasks send requests to one node. Dropping it closes the connection.
pub(crate) struct Connection {
    shared: Arc<Shared>,
    pub(crate) node: NodeId,
    pub(crate) ring_hash: u64,
    /// The protocol version in use.
    pub(crate) protocol: u16,
    used: AtomicBool,
}

struct Shared {
    pipeline: Mutex<Pipeline>,
    /// A request was submitted, or the connection was dropped.
    wake: Notify,
    ended: AtomicBool,
    window: Window,
    permits_bytes: Semaphore,
    permits_bytes_max: u32,
}

/// Why a call failed.
#[derive(Debug)]
pub(crate) enum CallError {
    /// The request was lost.
    Lost(Lost),
    /// It was not sent, because the node has refused others for this reason.
    Deferred(Refusal),
    /// It does not fit in a frame.
    Unencodable(WireError),
}

impl Connection {
    /// A connection over `wire`, after the handshake, and its driver, which must be run.
    pub(crate) fn new(
        wire: Wire,
        welcome: &Welcome,
        config: &ClientConfig,
    ) -> (Connection, impl Future<Output = ()> + Send + 'static) {
        let permits_bytes_max =
            u32::try_from(config.in_flight_bytes_max / BUDGET_UNIT_BYTES).unwrap_or(u32::MAX >> 4).max(1);
        let shared = Arc::new(Shared {
            pipeline: Mutex::new(Pipeline::new(welcome.protocol)),
            wake: Notify::new(),
            ended: AtomicBool::new(false),
            window: Window::new(config),
            permits_bytes: Semaphore::new(permits_bytes_max as usize),
            permits_bytes_max,
        });
        let Welcome { node, ring_hash, protocol, .. } = *welcome;
        let driver = drive(EndOnDrop(Arc::clone(&shared)), wire);
        (Connection { shared, node, ring_hash, protocol, used: AtomicBool::new(false) }, driver)
    }

    /// Whether it is open.
    pub(crate) fn is_open(&self) -> bool {
        !self.shared.ended.load(Ordering::Relaxed)
    }

    pub(crate) fn window(&self) -> &Window {
        &self.shared.window
    }

    /// Whether this is the first call.
    pub(crate) fn is_first_use(&self) -> bool {
        !self.used.load(Ordering::Relaxed) && !self.used.swap(true, Ordering::Relaxed)
    }

    /// Sends `request` with the time that it has left, and waits for the response until `until` plus [`ANSWER_GRACE`].
    ///
    /// Waits first if the limits of concurrent requests are reached.
    pub(crate) async fn call(&self, request: &mut Request, until: Instant) -> Result<Response, CallError> {
        // Watches wait most of the time, so they would keep other requests out. They have a limit of their own.
        if matches!(request.body, RequestBody::Watch(_)) {
            return self.submit(request, until)?.await.map_err(CallError::Lost);
        }
        // Only requests on keys are paused and adapt the window. Operators need the others during an overload.
        let (window, is_on_key) = (self.window(), request.body.key().is_some());
        let _place = window.enter(until).await.map_err(|why| match why {
            NoPlace::Overloaded(reason) => CallError::Deferred(reason),
            NoPlace::Full => CallError::Lost(Lost::Unsent),
        })?;
        let large = payload_bytes(&request.body) / BUDGET_UNIT_BYTES;
        let _permit_bytes = if large * BUDGET_UNIT_BYTES >= LARGE_BYTES {
            let units = (large as u32).min(self.shared.permits_bytes_max);
            Some(self.permits_bytes(units, until).await?)
        } else {
            None
        };
        if is_on_key && let Some(reason) = window.paused_by() {
            return Err(CallError::Deferred(reason));
        }
        let generation = window.generation();
        let response = self.submit(request, until)?.await.map_err(CallError::Lost)?;
        if is_on_key {
            window.on_response(generation, &response.body);
        }
        Ok(response)
    }

    /// Sends `request` regardless of the limits of concurrent requests.
    pub(crate) fn submit(&self, request: &mut Request, until: Instant) -> Result<Answer<'_>, CallError> {
        // Only now, after any wait: otherwise the node would work on a request that its caller has given up.
        request.time_left_ms = time_left_ms(until.saturating_duration_since(Instant::now()));
        let submitted = self.shared.pipeline().submit(request, until + ANSWER_GRACE);
        let (id, frame) = submitted.map_err(|error| match error {
            SubmitError::Ended => CallError::Lost(Lost::Unsent),
            SubmitError::Unencodable(error) => CallError::Unencodable(error),
        })?;
        if frame == Frame::New {
            self.shared.wake.notify_one();
        }
        Ok(Answer { shared: &self.shared, id: Some(id) })
    }

    async fn permits_bytes(&self, units: u32, until: Instant) -> Result<SemaphorePermit<'_>, CallError> {
        let permits = &self.shared.permits_bytes;
        if let Ok(permit) = permits.try_acquire_many(units) {
            return Ok(permit);
        }
        match timeout_at(until, permits.acquire_many(units)).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => Err(CallError::Lost(Lost::Unsent)),
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.end();
        self.shared.wake.notify_one();
    }
}

impl Shared {
    fn pipeline(&self) -> MutexGuard<'_, Pipeline> {
        self.pipeline.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn end(&self) {
        self.ended.store(true, Ordering::Relaxed);
        let mut wakers = Vec::new();
        self.pipeline().end(&mut wakers);
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// The time that a request has left, as it is sent. It is at least 1, because 0 asks for the node's default.
fn time_left_ms(left: Duration) -> u32 {
    u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1)
}

pub(crate) fn payload_bytes(body: &RequestBody) -> usize {
    match body {
        RequestBody::Change { commands, .. } => commands.iter().map(Command::bytes).sum(),
        RequestBody::Program { program, .. } => program.bytes(),
        other => other.value().map_or(0, bytes::Bytes::len),
    }
}

/// Waits for a response. Dropping it abandons the request.
pub(crate) struct Answer<'a> {
    shared: &'a Shared,
    id: Option<RequestId>,
}

impl Future for Answer<'_> {
    type Output = Result<Response, Lost>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(id) = self.id else { return Poll::Ready(Err(Lost::Unsent)) };
        let answer = self.shared.pipeline().poll(id, context);
        if answer.is_ready() {
            self.id = None;
        }
        answer
    }
}

impl Drop for Answer<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.shared.pipeline().abandon(id);
        }
    }
}

/// Fails the waiting requests however the driver ends, also if it is aborted or its runtime shuts down.
struct EndOnDrop(Arc<Shared>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Runs a connection until it closes.
async fn drive(connection: EndOnDrop, wire: Wire) {
    let shared = &*connection.0;
    let Wire { mut source, sink, .. } = wire;
    let (mut received, mut unsent, mut wakers) = (Vec::new(), Vec::new(), Vec::new());
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut checked_at = Instant::now();
    loop {
        let busy = shared.pipeline().is_busy();
        let event = tokio::select! {
            biased;
            // Receive first: requests submitted after the connection closed must be reported as unsent.
            read = source.recv(&mut received) => read.map_err(|_| Ended),
            () = shared.wake.notified() => Ok(()),
            // Frames that did not fit in the sink are sent when it is empty.
            () = sink.flushed(), if !unsent.is_empty() => Ok(()),
            _ = ticks.tick(), if busy => Ok(()),
        };
        let event = event.and_then(|()| deliver(shared, &mut received, &mut wakers));
        // By the clock, as a busy connection never reaches the tick.
        let now = Instant::now();
        if now >= checked_at + TICK {
            shared.pipeline().expire(now, &mut wakers);
            checked_at = now;
        }
        wakers.drain(..).for_each(Waker::wake);
        let sent = event.and_then(|()| send(shared, &sink, &mut unsent));
        if sent.is_err() || shared.ended.load(Ordering::Relaxed) {
            break;
        }
    }
    sink.close();
}

/// The connection has ended.
struct Ended;

/// Delivers the responses in `received`.
fn deliver(shared: &Shared, received: &mut Vec<Bytes>, wakers: &mut Vec<Waker>) -> Result<(), Ended> {
    if received.is_empty() {
        return Ok(());
    }
    let mut pipeline = shared.pipeline();
    for message in received.drain(..).flat_map(decode) {
        match message {
            Ok(Message::Response(response)) => pipeline.deliver(response, wakers),
            // After invalid data nothing can be trusted.
            Ok(_) | Err(_) => return Err(Ended),
        }
    }
    Ok(())
}

/// Sends the submitted requests. Frames that do not fit stay in `unsent`.
fn send(shared: &Shared, sink: &FrameSink, unsent: &mut Vec<Bytes>) -> Result<(), Ended> {
    shared.pipeline().take_frames(unsent);
    let mut sent = 0;
    for frame in unsent.iter() {
        match sink.try_send(frame.clone()) {
            Ok(()) => sent += 1,
            Err(SendError::Full { .. }) => break,
            Err(_) => return Err(Ended),
        }
    }
    unsent.drain(..sent);
    Ok(())
}
