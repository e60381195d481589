//! Writes the log lines in a thread of its own, so that no other thread blocks if they are not read.
//!
//! Invariants:
//! - adding a line never blocks;
//! - the queue has at most [`WAITING_BYTES_MAX`]; lines that do not fit or can't be written are dropped and counted;
//! - lines are written in order, each with one call, so that several processes can share a pipe.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, PoisonError};
use std::time::Duration;

use tracing::warn;

use crate::mutex::Mutex;

/// Bytes of queued lines: about 5,000 lines.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// The pause after a write that would have blocked.
const WRITE_PAUSE: Duration = Duration::from_millis(10);

/// The log lines that wait for the thread that writes them.
#[derive(Debug, Default)]
pub(super) struct Output {
    waiting: Mutex<Waiting>,
    changed: Condvar,
    lost: AtomicU64,
}

#[derive(Debug, Default)]
struct Waiting {
    lines: Vec<u8>,
    /// Whether lines that were taken from `lines` are being written.
    writing: bool,
}

impl Output {
    /// Adds `line`, which ends with a line feed. `false`: it is lost.
    pub(super) fn add(&self, line: &[u8]) -> bool {
        let mut waiting = self.waiting.lock();
        if waiting.lines.len() + line.len() > WAITING_BYTES_MAX {
            self.lost.fetch_add(1, Ordering::Relaxed);
            return false;
        }
        waiting.lines.extend_from_slice(line);
        drop(waiting);
        self.changed.notify_all();
        true
    }

    /// Lines lost since the start.
    pub(super) fn lost(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    /// Waits until everything is written, `timeout` at most. Returns whether it is.
    pub(super) fn flush(&self, timeout: Duration) -> bool {
        let unwritten = |waiting: &mut Waiting| waiting.writing || !waiting.lines.is_empty();
        let waited = self.changed.wait_timeout_while(self.waiting.lock(), timeout, unwritten);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    /// Writes all lines to `out`. Never returns.
    pub(super) fn write_to(&self, mut out: impl Write) -> ! {
        let mut reported = 0;
        loop {
            let lines = self.take();
            let mut written = Ok(());
            for line in lines.split_inclusive(|byte| *byte == b'\n') {
                written = write_line(&mut out, line);
                if written.is_err() {
                    self.lost.fetch_add(1, Ordering::Relaxed);
                }
            }
            let lost = self.lost();
            if written.is_ok() && lost > reported {
                let lines = lost - reported;
                reported = lost;
                warn!(lines, "log lines were lost: standard error was not read or could not be written");
            }
            self.waiting.lock().writing = false;
            self.changed.notify_all();
        }
    }

    fn take(&self) -> Vec<u8> {
        let empty = |waiting: &mut Waiting| waiting.lines.is_empty();
        let waited = self.changed.wait_while(self.waiting.lock(), empty);
        let mut waiting = waited.unwrap_or_else(PoisonError::into_inner);
        waiting.writing = true;
        std::mem::take(&mut waiting.lines)
    }
}

/// As `write_all`, but also for a pipe or terminal that another process has made non-blocking.
fn write_line(out: &mut impl Write, mut line: &[u8]) -> io::Result<()> {
    while !line.is_empty() {
        match out.write(line) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => line = &line[written..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => std::thread::sleep(WRITE_PAUSE),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Each write adds one line.
impl Write for &Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.add(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(20);

    /// Takes a piece whenever the test asks for one: as a pipe that is read now and then.
    struct Pipe {
        pieces: mpsc::SyncSender<Vec<u8>>,
        broken: Arc<Mutex<bool>>,
    }

    impl Write for Pipe {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if *self.broken.lock() {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            self.pieces.send(bytes.to_vec()).map_err(|_| io::ErrorKind::BrokenPipe)?;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn output() -> (Arc<Output>, mpsc::Receiver<Vec<u8>>, Arc<Mutex<bool>>) {
        let output = Arc::new(Output::default());
        let (pieces, read) = mpsc::sync_channel(0);
        let broken = Arc::new(Mutex::new(false));
        let (writer, pipe) = (Arc::clone(&output), Pipe { pieces, broken: Arc::clone(&broken) });
        std::thread::spawn(move || writer.write_to(pipe));
        (output, read, broken)
    }

    #[test]
    fn lines_that_nobody_reads_keep_nobody_waiting_and_those_too_many_are_counted() {
        let (output, read, _) = output();
        let line = [&[b'x'; 1023][..], b"\n"].concat();
        output.add(b"first\n");
        while output.waiting.lock().lines.capacity() > 0 {
            std::thread::yield_now();
        }
        for _ in 0..1024 {
            output.add(&line);
        }
        assert_eq!(output.lost(), 0);
        output.add(&line);
        output.add(b"short\n");
        assert_eq!(output.lost(), 2);
        assert!(!output.flush(Duration::ZERO));
        assert_eq!(read.recv_timeout(PATIENCE).unwrap(), b"first\n");
        for _ in 0..1024 {
            assert_eq!(read.recv_timeout(PATIENCE).unwrap(), line);
        }
        assert!(output.flush(PATIENCE));
    }

    #[test]
    fn lines_that_cannot_be_written_are_counted_and_later_ones_are_written() {
        let (output, read, broken) = output();
        *broken.lock() = true;
        output.add(b"one\n");
        output.add(b"two\n");
        assert!(output.flush(PATIENCE));
        assert_eq!(output.lost(), 2);
        *broken.lock() = false;
        output.add(b"three\n");
        assert_eq!(read.recv_timeout(PATIENCE).unwrap(), b"three\n");
    }
}
