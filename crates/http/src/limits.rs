//! Limits for HTTP clients. The fields are named as in the section `[http]` of the configuration.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use crate::quota::Quota;

/// Headers of one request; above, it is answered 431. Not configurable.
pub(crate) const HEADERS_MAX: usize = 100;

/// How many connections, requests and bytes a listener admits, and how long it waits for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Connections; above, they are answered 503 and closed.
    pub connections_max: usize,
    /// Concurrent requests; above, they are answered 429.
    pub requests_max: usize,
    /// Bytes of a request line and its headers, as `name: value` lines; above, 431.
    pub head_bytes_max: usize,
    /// Bytes of a body; above, 413.
    pub body_bytes_max: usize,
    /// Bytes of all bodies in memory; above, 429 before the body is read. The unsent events of watches may take as much again.
    pub bodies_bytes_max: usize,
    /// Time for the first complete head of a connection.
    pub head_timeout: Duration,
    /// Time from an answer to the next complete head.
    pub idle_timeout: Duration,
    /// Time for a complete body.
    pub body_timeout: Duration,
    /// Time in which a client must read some bytes of an answer.
    pub write_timeout: Duration,
    /// Event streams; above, 429.
    pub subscribers_max: usize,
    /// The interval of heartbeats on an event stream without events.
    pub heartbeat_every: Duration,
}

impl Limits {
    /// Open watches and long polls. Each takes a connection and a request, and a quarter of those is kept for other clients.
    pub(crate) fn watches_max(&self) -> usize {
        self.connections_max.min(self.requests_max) * 3 / 4
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections_max: 4096,
            requests_max: 4096,
            head_bytes_max: 64 << 10,
            body_bytes_max: 8 << 20,
            bodies_bytes_max: 256 << 20,
            head_timeout: Duration::from_secs(30),
            // nginx and the load balancers of AWS reuse a connection for 60 s. A request that meets the close gets 502.
            idle_timeout: Duration::from_secs(75),
            body_timeout: Duration::from_secs(30),
            write_timeout: Duration::from_secs(30),
            subscribers_max: 64,
            heartbeat_every: Duration::from_secs(10),
        }
    }
}

/// The [`Limits`] in force, and how much of each is in use. They can change, and requests read them without a lock.
#[derive(Debug, Default)]
pub(crate) struct CurrentLimits {
    pub(crate) connections: Arc<Quota>,
    pub(crate) requests: Quota,
    pub(crate) bodies: Arc<Quota>,
    pub(crate) subscribers: Arc<Quota>,
    pub(crate) watches: Arc<Quota>,
    pub(crate) unsent: Arc<Quota>,
    head_bytes_max: AtomicUsize,
    body_bytes_max: AtomicUsize,
    pub(crate) head_timeout: AtomicDuration,
    pub(crate) idle_timeout: AtomicDuration,
    pub(crate) body_timeout: AtomicDuration,
    pub(crate) write_timeout: AtomicDuration,
    pub(crate) heartbeat_every: AtomicDuration,
}

impl CurrentLimits {
    pub(crate) fn set(&self, limits: &Limits) {
        self.connections.set_max(limits.connections_max);
        self.requests.set_max(limits.requests_max);
        self.bodies.set_max(limits.bodies_bytes_max);
        self.subscribers.set_max(limits.subscribers_max);
        self.watches.set_max(limits.watches_max());
        self.unsent.set_max(limits.bodies_bytes_max);
        self.head_bytes_max.store(limits.head_bytes_max, Relaxed);
        self.body_bytes_max.store(limits.body_bytes_max, Relaxed);
        self.head_timeout.set(limits.head_timeout);
        self.idle_timeout.set(limits.idle_timeout);
        self.body_timeout.set(limits.body_timeout);
        self.write_timeout.set(limits.write_timeout);
        self.heartbeat_every.set(limits.heartbeat_every);
    }

    pub(crate) fn head_bytes_max(&self) -> usize {
        self.head_bytes_max.load(Relaxed)
    }

    pub(crate) fn body_bytes_max(&self) -> usize {
        self.body_bytes_max.load(Relaxed)
    }
}

/// A duration in microseconds.
#[derive(Debug, Default)]
pub(crate) struct AtomicDuration(AtomicU64);

impl AtomicDuration {
    pub(crate) fn get(&self) -> Duration {
        Duration::from_micros(self.0.load(Relaxed))
    }

    fn set(&self, duration: Duration) {
        self.0.store(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX), Relaxed);
    }
}
