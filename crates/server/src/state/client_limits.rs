//! The limits on clients that all threads of a node share, and that a reload can change.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_http::Quota;

use quorate_config::Config;

#[derive(Debug, Default)]
pub(crate) struct ClientLimits {
    /// The connections of native clients.
    pub(crate) native: Arc<Quota>,
    /// The connections of Redis clients, over all listeners.
    pub(crate) redis: Arc<Quota>,
    /// The connections of Sentinel clients.
    pub(crate) sentinel: Arc<Quota>,
    subscriber_bytes_max: AtomicUsize,
}

impl ClientLimits {
    pub(crate) fn set(&self, config: &Config) {
        self.native.set_max(config.limits.connections_max);
        self.redis.set_max(config.resp.connections_max);
        self.sentinel.set_max(config.resp.sentinel_connections_max);
        self.subscriber_bytes_max.store(config.resp.subscriber_bytes_max.0 as usize, Ordering::Relaxed);
    }

    pub(crate) fn subscriber_bytes_max(&self) -> usize {
        self.subscriber_bytes_max.load(Ordering::Relaxed)
    }
}
