//! Runs one node as a process, until a signal or a failure ends it.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::signal::SigSet;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{oneshot, watch};
use tracing::{info, warn};

use crate::error::StartError;
use crate::start::reload::reload;
use crate::start::replica::{Replica, ShutDown};
use crate::state::NodeState;
use crate::state::thread::{runtime, spawn};
use quorate_config::{Config, ConfigError};

/// How the node ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// A signal shut it down, possibly before it had started.
    AsAsked(ShutDown),
    /// Another signal came, a second or more after the first. The shutdown is not complete, and the process should exit at once.
    /// Acknowledged writes are on disk.
    AtOnce,
    /// It failed for this reason and was shut down as far as possible.
    Failed(String),
}

/// Signals within this time count as one: with Ctrl-C the process gets one from the terminal and one from its parent.
const SAME_REQUEST: Duration = Duration::from_secs(1);

/// How often a shutdown checks for shards that hang.
const HUNG_CHECK_EVERY: Duration = Duration::from_secs(1);

/// Reads the configuration again.
type Reread<'a> = dyn Fn() -> Result<Config, ConfigError> + 'a;

/// Handles the signals of a process that runs one node.
pub struct Process {
    runtime: Runtime,
    signals: Signals,
    on_reload: fn(&str),
}

/// The meaning of a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SignalAction {
    End,
    Reload,
    Ignored,
}

/// The signals that are handled. Each would kill the process otherwise.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
    user_1: Signal,
    user_2: Signal,
}

impl Signals {
    fn new() -> io::Result<Signals> {
        // With a handler, a write above `ulimit -f` returns an error instead of killing the process.
        drop(signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?);
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
            user_1: signal(SignalKind::user_defined1())?,
            user_2: signal(SignalKind::user_defined2())?,
        })
    }

    async fn next(&mut self) -> SignalAction {
        tokio::select! {
            _ = self.terminate.recv() => SignalAction::End,
            _ = self.interrupt.recv() => SignalAction::End,
            _ = self.hang_up.recv() => SignalAction::Reload,
            _ = self.user_1.recv() => SignalAction::Ignored,
            _ = self.user_2.recv() => SignalAction::Ignored,
        }
    }

    /// Waits for SIGTERM or SIGINT. Other signals stay pending until the node serves.
    async fn end(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }

    /// As [`Signals::end`], but ignores signals within [`SAME_REQUEST`].
    async fn end_again(&mut self) {
        let asked = Instant::now();
        while asked.elapsed() < SAME_REQUEST {
            self.end().await;
        }
    }
}

impl Process {
    /// Installs the signal handlers. Call it first: process 1 of a container does not get a SIGTERM without a handler.
    ///
    /// # Errors
    /// [`StartError::Thread`] if the handlers can't be installed.
    pub fn new() -> Result<Process, StartError> {
        unblock_signals().map_err(StartError::Thread)?;
        let runtime = runtime()?;
        let signals = runtime.block_on(async { Signals::new() }).map_err(StartError::Thread)?;
        Ok(Process { runtime, signals, on_reload: |_| {} })
    }

    /// Calls `report` after each SIGHUP, with one line about the result of the reload.
    #[doc(hidden)]
    #[must_use]
    pub fn on_reload(self, report: fn(&str)) -> Process {
        Process { on_reload: report, ..self }
    }

    /// Starts a node with `start`, runs it until SIGTERM, SIGINT or a failure, and shuts it down. Calls `ready` when it serves.
    ///
    /// Returns at once at a signal before the node has started, as with SIGKILL, and at another signal a second or more after the
    /// first. SIGHUP reloads limits, timeouts, `log.filter`, TLS, users and the audit log from the configuration that `reread` returns.
    ///
    /// # Errors
    /// Those of `start`; [`StartError::Thread`] if it panicked. A node that finds only later that it should not have started returns
    /// [`JoinError::WentBack`](crate::JoinError::WentBack) too.
    pub fn run(
        self,
        start: impl FnOnce() -> Result<Replica, StartError> + Send + 'static,
        ready: impl FnOnce(&Replica),
        reread: Option<&Reread<'_>>,
    ) -> Result<Ended, StartError> {
        let Process { runtime, mut signals, on_reload } = self;
        runtime.block_on(async {
            let (mut running, mut ready) = (started(&mut signals, start).await?, Some(ready));
            while let Some(replica) = running {
                let mut restart_after = replica.state.faults.restart_after.subscribe();
                if let Some(ready) = ready.take() {
                    ready(&replica);
                }
                let downtime = tokio::select! {
                    failure = served(&mut signals, &replica, reread, on_reload) => return ended(&mut signals, replica, failure).await,
                    _ = restart_after.changed() => *restart_after.borrow(),
                };
                running = started(&mut signals, move || replica.restart_after(downtime)).await?;
            }
            if ready.is_some() {
            info!("ended by a signal before it served: the data is unchanged");
            } else {
            info!("ended by a signal during an injected fault: the next start replays the log");
            }
            Ok(Ended::AsAsked(ShutDown { drained: true, checkpointed: false }))
        })
    }
}

/// A process inherits the signals that its parent has blocked.
fn unblock_signals() -> io::Result<()> {
    Ok(SigSet::all().thread_unblock()?)
}

/// The node that `start` starts. `None`: a signal was received before.
async fn started(
    signals: &mut Signals,
    start: impl FnOnce() -> Result<Replica, StartError> + Send + 'static,
) -> Result<Option<Replica>, StartError> {
    let panicked = |_| StartError::Thread(io::Error::other("the thread that starts the node panicked"));
    tokio::select! {
        started = in_thread("starting", start)? => started.map_err(panicked)?.map(Some),
        () = signals.end() => Ok(None),
    }
}

/// Runs until `replica` fails, and returns the reason. `None`: a signal ended it.
async fn served(
    signals: &mut Signals,
    replica: &Replica,
    reread: Option<&Reread<'_>>,
    on_reload: fn(&str),
) -> Option<String> {
    let mut failed = replica.failed();
    loop {
        tokio::select! {
            asked = signals.next() => match (asked, reread) {
                (SignalAction::End, _) => return None,
                (SignalAction::Reload, Some(reread)) => on_reload(&reload(replica, reread())),
                (SignalAction::Reload, None) => info!("SIGHUP: there is nothing to reload"),
                (SignalAction::Ignored, _) => info!("SIGUSR1 and SIGUSR2 do nothing; SIGHUP reloads"),
            },
            failure = failure(&mut failed) => return Some(failure),
        }
    }
}

async fn ended(
    signals: &mut Signals,
    replica: Replica,
    failure: Option<String>,
) -> Result<Ended, StartError> {
    // Before `hung` looks at the shards.
    replica.resume();
    let state = Arc::clone(&replica.state);
    tokio::select! {
        ended = in_thread("ending", || replica.shut_down())? => Ok(match (failure, ended) {
            (None, Ok(how)) => Ended::AsAsked(how),
            (Some(why), _) => match state.info.data_dir.went_back() {
                Some(error) => return Err(error.into()),
                None => Ended::Failed(why),
            },
            (None, Err(_)) => Ended::Failed("a thread panicked during the shutdown".to_owned()),
        }),
        hung = hung(&state) => Ok(Ended::Failed(failure.unwrap_or(hung))),
        () = signals.end_again() => {
            warn!("another signal: ending at once; acknowledged writes are on disk");
            Ok(Ended::AtOnce)
        }
    }
}

/// Resolves when shards or the disk hang, and names them: the shutdown would never end.
pub(crate) async fn hung(state: &NodeState) -> String {
    loop {
        let hung = state.hung();
        // After a stop, shards make no ticks.
        if !hung.is_empty() && !state.run_state.is_stopped() {
            return hung.join("; ");
        }
        tokio::time::sleep(HUNG_CHECK_EVERY).await;
    }
}

/// Runs `run` on a thread of its own. The receiver fails if it panics.
fn in_thread<T: Send + 'static>(
    name: &str,
    run: impl FnOnce() -> T + Send + 'static,
) -> Result<oneshot::Receiver<T>, StartError> {
    let (done, result) = oneshot::channel();
    // The receiver is dropped after a signal.
    spawn(name.to_owned(), move || drop(done.send(run())))?;
    Ok(result)
}

async fn failure(failed: &mut watch::Receiver<Option<String>>) -> String {
    match failed.wait_for(Option::is_some).await {
        Ok(why) => why.clone().unwrap_or_default(),
        // Can't happen: `replica` has the sender.
        Err(_) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::signal::Signal;

    use super::*;

    #[test]
    fn signals_that_the_parent_has_blocked_are_received() {
        let terminate = SigSet::from(Signal::SIGTERM);
        terminate.thread_block().unwrap();
        assert!(SigSet::thread_get_mask().unwrap().contains(Signal::SIGTERM));
        unblock_signals().unwrap();
        assert!(!SigSet::thread_get_mask().unwrap().contains(Signal::SIGTERM));
    }
}
