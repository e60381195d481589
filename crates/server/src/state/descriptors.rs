//! Reserves file descriptors for the log, checkpoints, hints and peers: clients can't use up all of them.
//!
//! The system always assigns the lowest free descriptor. Its number shows how many are in use in the whole process, and nothing
//! has to be counted.

use std::io;
use std::os::fd::AsRawFd as _;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_types::Mono;
use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

use crate::mutex::Mutex;
use crate::state::log_limiter::LogLimiter;

/// Descriptors for segments, runs, synced directories, health checks and operators.
const FILES: u64 = 192;
/// Handshakes at one time; further connections wait in the system's accept queue.
const HANDSHAKES_MAX: u64 = 256;
/// The same if the limit of open files is low.
const HANDSHAKES_MIN: u64 = 8;
/// Descriptors for the hints of each peer.
const HINT_FILES: u64 = 4;
/// A soft limit that every version of macOS accepts.
const MACOS_OPEN_MAX: u64 = 10_240;

/// Raises the process's soft limit of open files to the hard limit.
///
/// Most systems keep the soft limit low for programs that use `select`.
pub fn raise_descriptor_limit() {
    let limit = getrlimit(Resource::Nofile);
    raise(limit, |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit }).is_ok());
}

/// `set` changes the soft limit, and returns whether the system has accepted it.
fn raise(limit: Rlimit, mut set: impl FnMut(Option<u64>) -> bool) {
    // The hard limit of macOS is "unlimited", which it may refuse as a soft limit.
    if !set(limit.maximum) && limit.current.is_some_and(|current| current < MACOS_OPEN_MAX) {
        // If this fails too, the limit stays, and clients above it are refused.
        set(Some(MACOS_OPEN_MAX));
    }
}

/// Decides whether enough file descriptors are left to accept another client.
#[derive(Debug)]
pub(crate) struct Descriptors {
    /// Descriptors for the links and hints of one peer.
    per_peer: u64,
    peers: AtomicU64,
    refusals: Mutex<LogLimiter>,
}

impl Descriptors {
    /// For a node with `shards` shards whose peers have as many.
    pub(crate) fn new(shards: usize) -> Descriptors {
        let links = 2 * (shards * shards) as u64;
        Descriptors { per_peer: links + HINT_FILES, peers: AtomicU64::new(0), refusals: Mutex::default() }
    }

    pub(crate) fn set_peers(&self, peers: usize) {
        self.peers.store(peers as u64, Ordering::Relaxed);
    }

    /// The number of descriptors that clients may use. `None`: there is no limit.
    fn for_clients(&self) -> Option<u64> {
        let limit = getrlimit(Resource::Nofile).current?;
        Some(limit - (self.own() + HANDSHAKES_MAX).min(limit / 2))
    }

    /// The number of handshakes at one time: what the reserve has left beside the node's files and links.
    pub(crate) fn for_handshakes(&self) -> usize {
        let reserve_max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 2;
        reserve_max.saturating_sub(self.own()).clamp(HANDSHAKES_MIN, HANDSHAKES_MAX) as usize
    }

    fn own(&self) -> u64 {
        FILES + self.peers.load(Ordering::Relaxed) * self.per_peer
    }

    /// Logs if the limit of open files allows fewer clients than `clients_max`, the configured limit.
    pub(crate) fn warn_if_fewer_than(&self, clients_max: usize) {
        if let Some(for_clients) = self.for_clients().filter(|some| *some < clients_max as u64) {
            warn!(
                for_clients,
                clients_max,
                "the limit of open files allows fewer clients than the configuration: raise it (`ulimit -Hn`, \
                 LimitNOFILE), or lower connections_max"
            );
        }
    }

    /// Whether enough descriptors are left for a client that was just accepted. Logs it if not.
    pub(crate) fn has_one_for_client(&self, now: Mono) -> bool {
        let Some(for_clients) = self.for_clients() else { return true };
        // The runtime makes sure that standard error is open.
        let lowest_free = fcntl_dupfd_cloexec(io::stderr(), 0);
        if lowest_free.is_ok_and(|free| free.as_raw_fd() as u64 <= for_clients) {
            return true;
        }
        let line = self.refusals.lock().allow(now);
        if let Some(passed_over) = line {
            warn!(
                for_clients,
                passed_over,
                "client refused: all file descriptors are in use but those reserved for the log and for peers \
                 (open_files_max); raise the limit of open files (`ulimit -Hn`, LimitNOFILE)"
            );
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_that_refuses_its_hard_limit_gets_a_smaller_one_that_is_never_below_the_current() {
        for (mut soft, expected) in [(256, 10_240), (20_000, 20_000)] {
            let limit = Rlimit { current: Some(soft), maximum: None };
            raise(limit, |wanted| wanted.inspect(|wanted| soft = *wanted).is_some());
            assert_eq!(soft, expected);
        }
    }
}
