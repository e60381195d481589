//! Signals: SIGTERM and SIGHUP end the shell, Ctrl-C ends the running command.

use std::fs::File;
use std::future::Future;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;

use rustix::process::getpgrp;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};

use crate::cluster::session::runtime;
use crate::commands::shell::Kind;

/// What Ctrl-C does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CtrlC {
    /// Ends the shell: no person types commands, or not yet.
    EndsShell,
    /// Ends the command that runs, if one does.
    EndsCommand,
    /// Says how to leave: a line is being typed, on a terminal that sends a signal all the same.
    Advises,
}

/// A thread that runs the client's connections all the time, so that a reset is noticed before the next request; and
/// that listens to signals.
pub struct Background {
    pub handle: Handle,
    ctrl_c: watch::Sender<CtrlC>,
    /// Number of interrupts.
    interrupts: watch::Receiver<u64>,
    /// Number of handled interrupts.
    forgotten: AtomicU64,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Background {
    /// `temporary` is a directory to remove if a signal ends the process.
    pub fn start(kind: Kind, temporary: Option<PathBuf>) -> io::Result<Background> {
        let runtime = runtime()?;
        let handle = runtime.handle().clone();
        let (stop, mut stopped) = oneshot::channel();
        let listen = |kind| runtime.block_on(async { signal(kind) });
        let (mut sigint, mut sigterm) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
        let mut sighup = listen(SignalKind::hangup())?;
        let (ctrl_c, action) = watch::channel(CtrlC::EndsShell);
        let err = io::stderr().as_fd().try_clone_to_owned()?.into();
        let left = Cleanup { temporary, terminal: tcgetattr(io::stdin()).ok(), err };
        let (interrupt, interrupts) = watch::channel(0);
        let thread = std::thread::Builder::new().name("client".to_owned()).spawn(move || {
            let signal = runtime.block_on(async {
                loop {
                    tokio::select! {
                        _ = &mut stopped => return None,
                        _ = sigterm.recv() => return Some(SignalKind::terminate()),
                        _ = sighup.recv() => return Some(SignalKind::hangup()),
                        _ = sigint.recv() => {}
                    }
                    let action = *action.borrow();
                    match action {
                        CtrlC::EndsShell => return Some(SignalKind::interrupt()),
                        CtrlC::Advises => drop(write!(&left.err, "\n{}\n{}", kind.exit_hint, kind.prompt)),
                        CtrlC::EndsCommand => interrupt.send_modify(|count| *count += 1),
                    }
                }
            });
            if let Some(signal) = signal {
                left.clean_up();
                std::process::exit(128 + signal.as_raw_value());
            }
        })?;
        Ok(Background { handle, ctrl_c, interrupts, forgotten: AtomicU64::new(0), stop, thread })
    }

    /// Says what Ctrl-C does from now on.
    pub fn on_ctrl_c(&self, then: CtrlC) {
        self.ctrl_c.send_replace(then);
    }

    /// Ignores all interrupts so far.
    pub fn forget_interrupts(&self) {
        self.forgotten.store(*self.interrupts.borrow(), Ordering::Relaxed);
    }

    /// The result of `work`; `None` if Ctrl-C ended it.
    pub fn unless_interrupted<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut interrupts = self.interrupts.clone();
        let forgotten = self.forgotten.load(Ordering::Relaxed);
        self.handle.block_on(async {
            tokio::select! {
                _ = interrupts.wait_for(|count| *count > forgotten) => None,
                done = work => Some(done),
            }
        })
    }

    pub fn end(self) {
        let _ = self.stop.send(());
        let _ = self.thread.join();
    }
}

/// Cleans up before the process exits at once.
struct Cleanup {
    /// What is acknowledged is on disk: a folder that is kept needs no more than that.
    temporary: Option<PathBuf>,
    /// The terminal's settings before the line editor changed them.
    terminal: Option<Termios>,
    /// Standard error without its lock, which the main thread holds.
    err: File,
}

impl Cleanup {
    fn clean_up(&self) {
        if let Some(folder) = &self.temporary {
            // The nodes still run: under another name they can't add to it.
            let ended = folder.with_extension("ended");
            let _ = std::fs::rename(folder, &ended);
            let _ = std::fs::remove_dir_all(&ended);
        }
        // In the background the terminal is another program's.
        if let Some(terminal) = &self.terminal
            && tcgetpgrp(io::stdin()).is_ok_and(|group| group == getpgrp())
        {
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, terminal);
        }
    }
}
