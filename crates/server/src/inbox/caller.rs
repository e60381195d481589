//! The other side of a connection, and the count of open connections with and without TLS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_transport::tls::{CertificateFields, TlsPeer};

use crate::metrics::request_labels::Protocol;

/// A client or peer that was accepted.
#[derive(Debug)]
pub(crate) struct Caller {
    pub(crate) addr: SocketAddr,
    pub(crate) protocol: Protocol,
    /// `None`: the connection has no TLS.
    pub(crate) tls: Option<TlsPeer>,
    /// What its certificate says, if it presented one.
    pub(crate) certificate: Option<Box<CertificateFields>>,
    /// The generation of the policy under which its handshake was made.
    pub(crate) generation: u64,
    /// Whether that policy trusts its certificate, if it presented one.
    pub(crate) was_trusted: bool,
}

/// How many connections of one kind are open.
#[derive(Debug, Default)]
pub(crate) struct OpenConnections {
    plain: Arc<AtomicU64>,
    tls: Arc<AtomicU64>,
}

/// Counts as an open connection until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted(Arc<AtomicU64>);

impl OpenConnections {
    pub(crate) fn add(&self, tls: Option<&TlsPeer>) -> Counted {
        let count = if tls.is_some() { &self.tls } else { &self.plain };
        count.fetch_add(1, Ordering::Relaxed);
        Counted(Arc::clone(count))
    }

    /// The numbers of open connections without TLS and with TLS.
    pub(crate) fn plain_and_tls(&self) -> (u64, u64) {
        (self.plain.load(Ordering::Relaxed), self.tls.load(Ordering::Relaxed))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
