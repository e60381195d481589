//! Host name lookups, in dedicated threads.
//!
//! Invariants:
//! - there is one lookup of a name at a time, however many links want it. A resolver that does not answer keeps its thread
//!   for half a minute, and each link dials again after seconds;
//! - no thread of the runtime is needed: `tokio::net::lookup_host` panics where the process may start no more of them.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

/// A lookup's result, with the error in a form that can be cloned for all waiters.
type Found = Result<Vec<SocketAddr>, (io::ErrorKind, String)>;

/// The running lookups and their waiters.
#[derive(Debug)]
pub(super) struct Lookups(Mutex<BTreeMap<String, Vec<oneshot::Sender<Found>>>>);

static LOOKUPS: Lookups = Lookups::new();

/// The addresses that `addr`, host:port, stands for.
pub(super) async fn look_up(addr: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(addr) = addr.parse() {
        return Ok(vec![addr]);
    }
    let (waiter, answer) = oneshot::channel();
    LOOKUPS.join(addr, waiter, |name| name.to_socket_addrs().map(Iterator::collect))?;
    let found = answer.await.map_err(|_| io::Error::from(io::ErrorKind::Interrupted))?;
    found.map_err(|(kind, why)| io::Error::new(kind, why))
}

impl Lookups {
    const fn new() -> Lookups {
        Lookups(Mutex::new(BTreeMap::new()))
    }

    /// Adds `waiter` to the running lookup of `name`, or starts one.
    fn join(
        &'static self,
        name: &str,
        waiter: oneshot::Sender<Found>,
        resolve: fn(&str) -> io::Result<Vec<SocketAddr>>,
    ) -> io::Result<()> {
        let mut running = self.lock();
        if let Some(waiters) = running.get_mut(name) {
            waiters.retain(|waiter| !waiter.is_closed());
            waiters.push(waiter);
            return Ok(());
        }
        let wanted = name.to_owned();
        let look = move || {
            let found = resolve(&wanted).map_err(|error| (error.kind(), error.to_string()));
            for waiter in self.lock().remove(&wanted).unwrap_or_default() {
                // The waiter may have timed out.
                let _ = waiter.send(found.clone());
            }
        };
        // The lock is held until the waiter is inserted, so the thread always finds it.
        std::thread::Builder::new().name("resolver".to_owned()).spawn(look)?;
        running.insert(name.to_owned(), vec![waiter]);
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Vec<oneshot::Sender<Found>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn a_name_is_looked_up_where_the_runtime_can_start_no_thread() {
        // Larger than any address space.
        let runtime = tokio::runtime::Builder::new_current_thread().thread_stack_size(1 << 60).build();
        let found = runtime.unwrap().block_on(look_up("localhost:7381")).unwrap();
        assert!(found.iter().all(|addr| addr.ip().is_loopback() && addr.port() == 7381), "{found:?}");
        assert!(!found.is_empty());
    }

    #[tokio::test]
    async fn a_name_that_many_links_want_keeps_one_thread_while_the_resolver_is_silent() {
        static OURS: Lookups = Lookups::new();
        static BEGUN: AtomicUsize = AtomicUsize::new(0);
        static SILENT: Mutex<()> = Mutex::new(());
        fn resolve(_: &str) -> io::Result<Vec<SocketAddr>> {
            BEGUN.fetch_add(1, Ordering::Relaxed);
            drop(SILENT.lock());
            Err(io::Error::other("no answer"))
        }
        let silent = SILENT.lock().unwrap();
        let mut answers = Vec::new();
        for _ in 0..100 {
            let (waiter, answer) = oneshot::channel();
            OURS.join("n2:7381", waiter, resolve).unwrap();
            answers.push(answer);
            // All but the last ten have given up.
            answers.drain(..answers.len().saturating_sub(10));
        }
        assert_eq!(OURS.lock()["n2:7381"].iter().filter(|waiter| !waiter.is_closed()).count(), 10);
        assert!(OURS.lock()["n2:7381"].len() <= 11, "those who gave up are forgotten");
        drop(silent);
        for answer in answers {
            assert_eq!(answer.await.unwrap().unwrap_err().1, "no answer");
        }
        assert_eq!(BEGUN.load(Ordering::Relaxed), 1);
        assert!(OURS.lock().is_empty(), "the next dial looks again");
    }
}
