//! Dials one address until it answers: [`Redial`] with a clock and a socket.

use std::sync::Arc;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};
use quorate_types::Mono;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::{Connection, Redial, RedialOptions, Transport, TransportError};

/// Keeps dialling one address.
///
/// Every failure is reported before the backoff begins. The caller calls [`Self::succeeded`] after the handshake.
pub struct Dialer {
    transport: Arc<dyn Transport>,
    addr: String,
    redial: Redial,
    rng: ChaCha8Rng,
    handle: RedialHandle,
    start: Instant,
}

/// Ends the backoff of a [`Dialer`] from another task, when the peer is known to be up. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct RedialHandle(Arc<Notify>);

impl RedialHandle {
    /// Ends the current backoff: see [`Redial::redial_now`].
    pub fn redial_now(&self) {
        self.0.notify_one();
    }
}

impl Dialer {
    /// A dialler of `addr`; `seed` seeds its jitter and should differ between diallers.
    pub fn new(transport: Arc<dyn Transport>, addr: String, options: RedialOptions, seed: u64) -> Dialer {
        Dialer {
            transport,
            addr,
            redial: Redial::new(options),
            rng: ChaCha8Rng::seed_from_u64(seed),
            handle: RedialHandle::default(),
            start: Instant::now(),
        }
    }

    /// The address that it dials.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// A handle that ends its backoff.
    pub fn redial_handle(&self) -> RedialHandle {
        self.handle.clone()
    }

    /// Waits until a dial is due, dials, and reports. An earlier connection counts as lost.
    ///
    /// Cancel-safe: a cancelled dial counts as failed.
    pub async fn next(&mut self) -> Result<Connection, TransportError> {
        self.give_up_current();
        self.until_due().await;
        self.redial.dialling(self.now());
        let dialled = self.transport.dial(&self.addr).await;
        if dialled.is_err() {
            self.give_up_current();
        }
        dialled
    }

    /// Reports that the last connection's handshake succeeded.
    pub fn succeeded(&mut self) {
        self.redial.succeeded(self.now());
    }

    fn give_up_current(&mut self) {
        if self.redial.next_at().is_none() {
            let (now, jitter) = (self.now(), self.rng.next_u64());
            self.redial.failed(now, jitter);
        }
    }

    async fn until_due(&mut self) {
        while let Some(at) = self.redial.next_at().filter(|at| *at > self.now()) {
            let due = self.start + at.since(Mono(0));
            tokio::select! {
                biased;
                () = self.handle.0.notified() => self.redial.redial_now(self.now()),
                () = tokio::time::sleep_until(due) => {}
            }
        }
    }

    fn now(&self) -> Mono {
        Mono(0) + self.start.elapsed()
    }
}
