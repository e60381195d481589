//! The alternate screen of the terminal, with single keys as input.
//!
//! Invariant: the terminal is restored when this is dropped, also by an error or a panic, and before Ctrl-Z stops the
//! process. SIGINT, SIGQUIT, SIGTERM and SIGHUP become [`Input::End`].

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::task::Poll;

use rustix::process::{Signal, getpid, kill_process};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::mpsc;

use crate::output::exit::Exit;

/// Alternate screen, no cursor, no line wrap; and back.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
const SIGNALS: [Signal; 7] =
    [Signal::INT, Signal::QUIT, Signal::TERM, Signal::HUP, Signal::TSTP, Signal::CONT, Signal::WINCH];
/// Rows of a terminal that does not report its size.
const ROWS: usize = 24;

/// A key or a signal.
pub enum Input {
    Key(u8),
    Redraw,
    End(Exit),
}

/// Keeps the terminal on its alternate screen, and restores it when dropped.
pub struct FullScreen {
    /// The earlier settings; `None`: standard input is not a terminal.
    settings: Option<Termios>,
    keys: mpsc::Receiver<u8>,
    signals: Vec<(Signal, unix::Signal)>,
}

impl FullScreen {
    pub fn open() -> io::Result<FullScreen> {
        let listen = |signal: Signal| Ok((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        let signals = SIGNALS.into_iter().map(listen).collect::<io::Result<_>>()?;
        let (typed, keys) = mpsc::channel(1);
        let screen = FullScreen { settings: tcgetattr(io::stdin()).ok(), keys, signals };
        screen.enter()?;
        if screen.settings.is_some() {
            // A blocking read can't be cancelled: the thread ends with the process.
            std::thread::spawn(move || {
                io::stdin().lock().bytes().map_while(Result::ok).try_for_each(|key| typed.blocking_send(key))
            });
        }
        Ok(screen)
    }

    /// Waits for a key or a signal.
    pub async fn next(&mut self) -> io::Result<Input> {
        let signal = std::future::poll_fn(|context| {
            let mut signals = self.signals.iter_mut();
            let received =
                signals.find_map(|(signal, stream)| stream.poll_recv(context).is_ready().then_some(*signal));
            received.map_or(Poll::Pending, Poll::Ready)
        });
        let signal = tokio::select! {
            key = self.keys.recv(), if self.settings.is_some() => return Ok(match key {
                Some(b'q') => Input::End(Exit::Ok),
                Some(key) => Input::Key(key),
                // The terminal was closed. Under `su` or `setsid` there is no SIGHUP for that.
                None => Input::End(Exit::Interrupted),
            }),
            signal = signal => signal,
        };
        match signal {
            Signal::WINCH => {}
            Signal::CONT => self.enter()?,
            Signal::TSTP => {
                self.leave();
                kill_process(getpid(), Signal::STOP)?;
                self.enter()?;
            }
            _ => return Ok(Input::End(Exit::Interrupted)),
        }
        Ok(Input::Redraw)
    }

    fn enter(&self) -> io::Result<()> {
        if let Some(mut settings) = self.settings.clone() {
            settings.local_modes.remove(LocalModes::ICANON | LocalModes::ECHO);
            settings.special_codes[SpecialCodeIndex::VMIN] = 1;
            tcsetattr(io::stdin(), OptionalActions::Now, &settings)?;
        }
        write(ENTER)
    }

    /// Errors are ignored: they mean that the terminal is closed.
    fn leave(&self) {
        if let Some(settings) = &self.settings {
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, settings);
        }
        let _ = write(LEAVE);
    }
}

impl Drop for FullScreen {
    fn drop(&mut self) {
        self.leave();
    }
}

/// The height of the terminal.
pub fn rows() -> usize {
    terminal_size::terminal_size_of(io::stdout()).map_or(ROWS, |(_, height)| height.0.into())
}

/// Overwrites the screen line by line: clearing all of it first would flicker.
pub fn draw(lines: &[String]) -> io::Result<()> {
    write(&format!("\x1b[H\x1b[K{}", lines.join("\r\n\x1b[K")))
}

/// Unbuffered: a frame is one write, and nothing is left to flush to a closed terminal.
fn write(text: &str) -> io::Result<()> {
    File::from(io::stdout().as_fd().try_clone_to_owned()?).write_all(text.as_bytes())
}
