//! A progress bar on standard error, if that is a terminal.

use std::io::{self, IsTerminal as _, Read, Write as _};
use std::time::{Duration, Instant};

use crate::output::terminal::is_dumb;
use crate::output::text::{age, count, counted};

/// Blocks of a full bar.
const WIDTH: usize = 20;

/// The progress bar; removed when dropped.
pub struct Bar(bool);

impl Bar {
    pub fn new() -> Bar {
        Bar(io::stderr().is_terminal() && !is_dumb())
    }

    /// Whether there is a terminal to show it on.
    pub fn is_shown(&self) -> bool {
        self.0
    }

    /// Shows the finished `part`, 0 to 1, and `what`.
    pub fn show(&self, part: f64, what: &str) {
        let part = part.clamp(0.0, 1.0);
        let done = (part * WIDTH as f64) as usize;
        let bar = "#".repeat(done) + &"-".repeat(WIDTH - done);
        self.show_line(&format!("[{bar}] {:>3.0} %  {what}", part * 100.0));
    }

    fn show_line(&self, line: &str) {
        if self.0 {
            let columns =
                terminal_size::terminal_size_of(io::stderr()).map_or(80, |(width, _)| width.0.into());
            let line: String = line.chars().take(columns).collect();
            // The work continues without a terminal.
            let _ = write!(io::stderr(), "\r{line}\x1b[K");
        }
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        if self.0 {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

/// A progress bar for keys, with their rate and the time left.
pub struct KeyProgress {
    bar: Bar,
    began: Instant,
    shown_after: Duration,
}

impl KeyProgress {
    const INTERVAL: Duration = Duration::from_millis(200);

    pub fn new() -> KeyProgress {
        KeyProgress { bar: Bar::new(), began: Instant::now(), shown_after: Duration::ZERO }
    }

    /// `part` is the share of all keys that `keys` are, if that is known.
    pub fn show(&mut self, keys: u64, part: Option<f64>) {
        let elapsed = self.began.elapsed();
        if elapsed < self.shown_after + KeyProgress::INTERVAL {
            return;
        }
        self.shown_after = elapsed;
        let seconds = elapsed.as_secs_f64();
        let text = format!("{}, {}/s", counted(keys, "key"), count((keys as f64 / seconds) as u64));
        match part.filter(|part| *part > 0.0) {
            Some(part) => self.bar.show(
                part,
                &format!("{text}, {} left", age((1000.0 * seconds * (1.0 - part) / part) as u64)),
            ),
            None => self.bar.show_line(&text),
        }
    }
}

/// A reader that reports how many bytes it has read so far.
pub struct Reading<R, F> {
    of: R,
    read: u64,
    report: F,
}

impl<R: Read, F: Fn(u64)> Reading<R, F> {
    pub fn new(of: R, report: F) -> Reading<R, F> {
        Reading { of, read: 0, report }
    }
}

impl<R: Read, F: Fn(u64)> Read for Reading<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.of.read(buffer)?;
        self.read += count as u64;
        (self.report)(self.read);
        Ok(count)
    }
}
