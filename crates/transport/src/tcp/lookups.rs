//! Host name lookups, in dedicated threads.
//!
//! Invariants:
//! - there is one lookup of a name at a time, however many links want it. A resolver that does not answer keeps its thread
//!   for half a minute, and each link dials again after seconds;
//! - a slow or failing name server hinders only the first dial of a name. Later dials use the last answer unless a new one
//!   comes in time, and the handshake finds out whether that address still belongs to the same node;
//! - "no such name" counts as a failure too. glibc reports the result of the last source in `nsswitch.conf`, so with
//!   `files dns myhostname` it says that whenever the name server fails;
//! - no thread of the runtime is needed: `tokio::net::lookup_host` panics where the process may start no more of them.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType, getaddrinfo};
use quorate_types::host_and_port;
use tokio::sync::oneshot;

/// How long the first lookup of a name may take. The resolver of glibc waits 5 s for each of up to three name servers.
const FIRST_WAIT: Duration = Duration::from_secs(15);
/// How long a new answer is awaited if there is an earlier one.
const REFRESH_WAIT: Duration = Duration::from_millis(200);

/// A lookup's result, with the error in a form that can be cloned for all waiters.
type Found = Result<Vec<SocketAddr>, (io::ErrorKind, String)>;
type Resolver = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// The names that were looked up.
#[derive(Debug)]
struct Lookups(Mutex<BTreeMap<String, Name>>);

#[derive(Debug, Default)]
struct Name {
    /// Not empty while a lookup runs.
    waiters: Vec<oneshot::Sender<Found>>,
    last_found: Option<Vec<SocketAddr>>,
}

static LOOKUPS: Lookups = Lookups::new();

/// The addresses that `addr`, host:port, stands for.
pub(super) async fn look_up(addr: &str) -> io::Result<Vec<SocketAddr>> {
    match addr.parse() {
        Ok(addr) => Ok(vec![addr]),
        Err(_) => LOOKUPS.look_up(addr, ask_system).await,
    }
}

/// As `ToSocketAddrs`, whose errors don't tell a failure from a name that does not exist. Here a failure is
/// `TimedOut`, like silence, and such a name is `NotFound`.
fn ask_system(addr: &str) -> io::Result<Vec<SocketAddr>> {
    let (host, port) = host_and_port(addr).ok_or(io::ErrorKind::InvalidInput)?;
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let found = getaddrinfo(Some(host), Some(&port.to_string()), Some(hints)).map_err(|error| match error
        .kind()
    {
        LookupErrorKind::NoName | LookupErrorKind::NoData => io::Error::new(io::ErrorKind::NotFound, error),
        _ => io::Error::new(io::ErrorKind::TimedOut, error),
    })?;
    Ok(found.flatten().map(|found| found.sockaddr).collect())
}

impl Lookups {
    const fn new() -> Lookups {
        Lookups(Mutex::new(BTreeMap::new()))
    }

    async fn look_up(&'static self, name: &str, resolve: Resolver) -> io::Result<Vec<SocketAddr>> {
        let earlier = self.lock().get(name).and_then(|name| name.last_found.clone());
        let (waiter, answer) = oneshot::channel();
        self.join(name, waiter, resolve)?;
        let wait = if earlier.is_some() { REFRESH_WAIT } else { FIRST_WAIT };
        match tokio::time::timeout(wait, answer).await {
            Ok(Ok(found)) => found.or_else(|(kind, why)| earlier.ok_or_else(|| io::Error::new(kind, why))),
            _ => earlier
                .ok_or_else(|| io::Error::new(io::ErrorKind::TimedOut, "the name server does not answer")),
        }
    }

    /// Adds `waiter` to the running lookup of `name`, or starts one.
    fn join(&'static self, name: &str, waiter: oneshot::Sender<Found>, resolve: Resolver) -> io::Result<()> {
        let mut names = self.lock();
        let waiters = &mut names.entry(name.to_owned()).or_default().waiters;
        if waiters.is_empty() {
            let name = name.to_owned();
            // The lock is held until the waiter is inserted, so the thread always finds it.
            std::thread::Builder::new().name("resolver".to_owned()).spawn(move || self.run(name, resolve))?;
        }
        waiters.retain(|waiter| !waiter.is_closed());
        waiters.push(waiter);
        Ok(())
    }

    fn run(&self, name: String, resolve: Resolver) {
        let found = resolve(&name).map_err(|error| (error.kind(), error.to_string()));
        let mut names = self.lock();
        let name = names.entry(name).or_default();
        for waiter in name.waiters.drain(..) {
            // The waiter may have timed out.
            let _ = waiter.send(found.clone());
        }
        if let Ok(found) = found {
            name.last_found = Some(found);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Name>> {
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
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().thread_stack_size(1 << 60).build();
        let found = runtime.unwrap().block_on(look_up("localhost:7381")).unwrap();
        assert!(found.iter().all(|addr| addr.ip().is_loopback() && addr.port() == 7381), "{found:?}");
        assert!(!found.is_empty());
    }

    #[test]
    fn the_last_answer_is_used_while_the_name_server_is_silent_and_replaced_by_the_next() {
        static OURS: Lookups = Lookups::new();
        static PORT: Mutex<u16> = Mutex::new(1);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let resolve: Resolver = |_| Ok(vec![([127, 0, 0, 1], *PORT.lock().unwrap()).into()]);
        let port = || runtime.block_on(OURS.look_up("db:1", resolve)).unwrap()[0].port();
        assert_eq!(port(), 1);
        let mut silent = PORT.lock().unwrap();
        *silent = 2;
        assert_eq!(port(), 1);
        drop(silent);
        assert!((0..100).any(|_| port() == 2));
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_answer_is_used_while_the_name_server_fails_or_the_name_seems_unknown() {
        static OURS: Lookups = Lookups::new();
        // The paused clock stands still while a blocking task runs, so no lookup is late.
        let (_running, ended) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || ended.recv());
        let fails: Resolver = |_| Err(io::Error::other("try again"));
        assert_eq!(OURS.look_up("db:1", fails).await.unwrap_err().to_string(), "try again");
        let found = OURS.look_up("db:1", |_| ask_system("localhost:1")).await.unwrap();
        assert_eq!(OURS.look_up("db:1", fails).await.unwrap(), found);
        let unknown: Resolver = |_| Err(io::ErrorKind::NotFound.into());
        assert_eq!(OURS.look_up("db:1", unknown).await.unwrap(), found);
        assert_eq!(OURS.look_up("other:1", unknown).await.unwrap_err().kind(), io::ErrorKind::NotFound);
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
        assert_eq!(OURS.lock()["n2:7381"].waiters.iter().filter(|waiter| !waiter.is_closed()).count(), 10);
        assert!(OURS.lock()["n2:7381"].waiters.len() <= 11, "those who gave up are forgotten");
        drop(silent);
        for answer in answers {
            assert_eq!(answer.await.unwrap().unwrap_err().1, "no answer");
        }
        assert_eq!(BEGUN.load(Ordering::Relaxed), 1);
        assert!(OURS.lock()["n2:7381"].waiters.is_empty(), "the next dial looks again");
    }
}
