//! Limits the concurrent requests of a connection, and lowers that limit while its node is overloaded.
//!
//! All requests of a client share the window, so a retry takes the place of another request and adds nothing to the node's
//! queue. Nothing is sent for the time that a refusal asks for. Beyond that, the client finds the rate as TCP does: it backs off
//! at a refusal, and probes for more while requests are accepted.
//!
//! Invariants:
//! - the requests that were in flight together shrink the window once, however many of them are refused;
//! - the semaphore has `size + excess` permits, free or held.
//!
//! Source: Jacobson, Congestion Avoidance and Control (SIGCOMM 1988).

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_types::Refusal;
use quorate_wire::ResponseBody;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use crate::ClientConfig;
use crate::retry::overload_of;

/// The smallest window. With a single place, one slow key would hold up all others.
const SIZE_MIN: usize = 8;
/// The window grows by one for this many accepted requests, which is an eighth in each round trip.
const ACCEPTED_PER_PLACE: usize = 8;
/// After this time without a refusal, the window has its full size again.
const RECOVERY: Duration = Duration::from_secs(5);

pub(crate) struct Window {
    permits: Semaphore,
    size_max: usize,
    pause_min: Duration,
    pause_max: Duration,
    /// Whether the state has an overload. While it has none, requests do not lock it.
    is_limited: AtomicBool,
    /// How often the window has shrunk.
    generation: AtomicU32,
    state: Mutex<State>,
}

struct State {
    size: usize,
    /// Permits above `size` that requests still hold. They are discarded when they come back.
    excess: usize,
    overload: Option<Overload>,
}

/// The last refusal that shrank the window.
struct Overload {
    reason: Refusal,
    at: Instant,
    /// For how long nothing is sent after it.
    pause: Duration,
    accepted_since: usize,
}

/// Why a request got no place. It was not sent.
pub(crate) enum NoPlace {
    /// The node has refused other requests for this reason.
    Overloaded(Refusal),
    /// `in_flight_max` requests were in flight until the deadline.
    Full,
}

/// The place of one request in the window, until it is dropped.
pub(crate) struct Place<'a> {
    window: &'a Window,
    permit: Option<SemaphorePermit<'a>>,
}

/// The state of the window in which a request was sent.
#[derive(Clone, Copy)]
pub(crate) struct Generation(u32);

impl Window {
    pub(crate) fn new(config: &ClientConfig) -> Window {
        let size = config.in_flight_max.max(1);
        Window {
            permits: Semaphore::new(size),
            size_max: size,
            pause_min: config.backoff,
            pause_max: config.backoff_max,
            is_limited: AtomicBool::new(false),
            generation: AtomicU32::new(0),
            state: Mutex::new(State { size, excess: 0, overload: None }),
        }
    }

    /// Waits in turn for a place. For an overloaded node it waits half of the time, so that another node can still be tried.
    pub(crate) async fn enter(&self, until: Instant) -> Result<Place<'_>, NoPlace> {
        let is_limited = self.is_limited();
        if let Ok(permit) = self.permits.try_acquire() {
            return Ok(Place { window: self, permit: Some(permit) });
        }
        let spared =
            if is_limited { until.saturating_duration_since(Instant::now()) / 2 } else { Duration::ZERO };
        match timeout_at(until - spared, self.permits.acquire()).await {
            Ok(Ok(permit)) => Ok(Place { window: self, permit: Some(permit) }),
            _ => Err(self
                .state()
                .overload
                .as_ref()
                .map_or(NoPlace::Full, |it| NoPlace::Overloaded(it.reason.clone()))),
        }
    }

    /// Whether the node has refused a request within [`RECOVERY`]. Once that is over, this restores the window.
    pub(crate) fn is_limited(&self) -> bool {
        if !self.is_limited.load(Ordering::Relaxed) {
            return false;
        }
        let mut state = self.state();
        if state.overload.take_if(|overload| overload.at.elapsed() >= overload.pause + RECOVERY).is_some() {
            self.resize(&mut state, self.size_max);
            self.is_limited.store(false, Ordering::Relaxed);
        }
        state.overload.is_some()
    }

    /// The refusal because of which nothing may be sent now.
    pub(crate) fn paused_by(&self) -> Option<Refusal> {
        let state = self.is_limited.load(Ordering::Relaxed).then(|| self.state())?;
        let overload = state.overload.as_ref().filter(|overload| overload.at.elapsed() < overload.pause)?;
        Some(overload.reason.clone())
    }

    pub(crate) fn generation(&self) -> Generation {
        Generation(self.generation.load(Ordering::Relaxed))
    }

    /// Adapts the window to the response to a request of the generation `sent_in`.
    pub(crate) fn on_response(&self, sent_in: Generation, response: &ResponseBody) {
        match overload_of(response) {
            Some(reason) => self.shrink(sent_in, reason),
            None if self.is_limited.load(Ordering::Relaxed) => self.grow(),
            None => {}
        }
    }

    fn shrink(&self, sent_in: Generation, reason: &Refusal) {
        let mut state = self.state();
        if sent_in.0 != self.generation().0 {
            return;
        }
        self.generation.fetch_add(1, Ordering::Relaxed);
        // A node that still accepts some requests only needs fewer at once. One that accepts none needs time.
        let pause = match &state.overload {
            Some(last) if last.accepted_since == 0 => {
                last.pause.saturating_mul(2).max(self.pause_min).min(self.pause_max)
            }
            _ => Duration::ZERO,
        };
        let wait = if let Refusal::Overloaded { wait, .. } = *reason { wait } else { None };
        let pause = pause.max(wait.unwrap_or_default().min(self.pause_max));
        state.overload =
            Some(Overload { reason: reason.clone(), at: Instant::now(), pause, accepted_since: 0 });
        self.is_limited.store(true, Ordering::Relaxed);
        // Halving places that nobody uses would change nothing.
        let used = (state.size + state.excess - self.permits.available_permits()).min(state.size);
        self.resize(&mut state, (used / 2).max(SIZE_MIN));
    }

    fn grow(&self) {
        let mut state = self.state();
        let Some(overload) = &mut state.overload else { return };
        overload.accepted_since += 1;
        if overload.accepted_since.is_multiple_of(ACCEPTED_PER_PLACE) {
            let size = state.size + 1;
            self.resize(&mut state, size);
        }
    }

    fn resize(&self, state: &mut State, size: usize) {
        let permits = state.size + state.excess;
        state.size = size.min(self.size_max);
        self.permits.add_permits(state.size.saturating_sub(permits));
        let excess = permits.saturating_sub(state.size);
        state.excess = excess - self.permits.forget_permits(excess);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if !self.window.is_limited.load(Ordering::Relaxed) {
            return;
        }
        let mut state = self.window.state();
        if let Some(permit) = self.permit.take_if(|_| state.excess > 0) {
            state.excess -= 1;
            permit.forget();
        }
    }
}
