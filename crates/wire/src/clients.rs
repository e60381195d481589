//! The traffic of clients, as connections count it and as a node reports it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use serde::{Deserialize, Serialize};

/// What is counted. An array of counts has this order.
#[derive(Clone, Copy, Debug)]
pub enum Traffic {
    /// Requests, or Redis commands.
    Requests,
    /// Those that were answered with an error.
    Errors,
    /// Bytes from the client, without those of TLS.
    BytesIn,
    /// Bytes to the client.
    BytesOut,
}

/// The counts of one connection. Any thread may read them, but only the owner of the connection adds to them.
#[derive(Debug, Default)]
pub struct ClientCounters([AtomicU64; 4], AtomicU64);

impl ClientCounters {
    /// Adds `amount`. With one writer, that needs no locked instruction.
    #[inline]
    pub fn add(&self, what: Traffic, amount: usize) {
        let counter = &self.0[what as usize];
        counter.store(counter.load(Relaxed).wrapping_add(amount as u64), Relaxed);
    }

    /// Keeps a word that describes the last request. Only the protocol of the connection knows its meaning.
    #[inline]
    pub fn set_activity(&self, activity: u64) {
        self.1.store(activity, Relaxed);
    }

    /// The last such word, or 0.
    pub fn activity(&self) -> u64 {
        self.1.load(Relaxed)
    }

    /// The counts so far.
    pub fn counts(&self) -> [u64; 4] {
        self.0.each_ref().map(|counter| counter.load(Relaxed))
    }
}

/// The connections whose traffic is added up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientKey {
    /// Empty before the login.
    pub user: String,
    /// The IP address.
    pub host: String,
    /// `tcp`, `resp` or `http`.
    pub protocol: String,
    /// The name that a Redis client has chosen.
    pub name: String,
}

/// The traffic of the recent clients of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientsReport {
    /// The time since the node's start.
    pub uptime_ms: u64,
    /// The counts of each client since it entered the node's table.
    pub clients: Vec<(ClientKey, [u64; 4])>,
}
