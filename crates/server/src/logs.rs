//! Writes log lines to standard error, as text or JSON, with a filter that can be changed at run time.
//!
//! Invariants:
//! - control characters are written as `\u00NN`, also in JSON, so that an entry is always one line;
//! - all nodes of a process share one filter, which only [`set_filter`] changes;
//! - an invalid filter is refused and changes nothing;
//! - no thread blocks on standard error: see `output`.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd as _;
use std::panic::{self, PanicHookInfo};
use std::sync::OnceLock;
use std::time::Duration;

use quorate_types::escape_controls;
use tracing::Subscriber;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

use crate::mutex::Mutex;
pub(crate) use keys::key_in_log;
use output::Output;
pub use quorate_config::LogError;
use quorate_config::parse_log_filter;
use quorate_config::{LogConfig, LogFormat};

mod keys;
mod output;

/// How long the end of the process waits for standard error to take the last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
struct Logs {
    handle: reload::Handle<EnvFilter, Registry>,
    filter: Mutex<String>,
}

static LOGS: OnceLock<Logs> = OnceLock::new();

/// Starts logging as configured. Panics are logged too.
pub fn start(config: &LogConfig) -> Result<(), LogError> {
    let format = match config.format {
        LogFormat::Json => LineFormat::Json,
        LogFormat::Text if io::stderr().is_terminal() => LineFormat::Colored,
        LogFormat::Text => LineFormat::Plain,
    };
    let (subscriber, handle) = subscriber(&config.filter, format, output)?;
    subscriber.try_init().map_err(|_| LogError::NotStarted)?;
    has_writer();
    // The default hook would block on standard error.
    panic::set_hook(Box::new(log_panic));
    let logs = Logs { handle, filter: Mutex::new(config.filter.clone()) };
    // Can't fail: a process has only one subscriber.
    let _ = LOGS.set(logs);
    Ok(())
}

/// Writes `text` to standard error after all log lines, and waits until it is written, a second at most.
pub fn print_last(text: &str) {
    if !has_writer() {
        return eprintln!("{text}");
    }
    output().add(format!("{text}\n").as_bytes());
    flush();
}

/// Waits until all log lines are written, a second at most. Call it before the process ends.
pub fn flush() {
    output().flush(FLUSH_TIMEOUT);
}

/// Adds `line`, which ends with a line feed, whatever the filter. `false`: it is lost.
pub(crate) fn add_line(line: &[u8]) -> bool {
    has_writer() && output().add(line)
}

/// Log lines lost because standard error was not read or could not be written.
pub(crate) fn lines_lost() -> u64 {
    output().lost()
}

fn output() -> &'static Output {
    static OUTPUT: OnceLock<Output> = OnceLock::new();
    OUTPUT.get_or_init(Output::default)
}

/// Whether the thread that writes the log lines runs. The first call starts it.
fn has_writer() -> bool {
    static STARTED: OnceLock<bool> = OnceLock::new();
    *STARTED.get_or_init(|| {
        let writer = std::thread::Builder::new().name("log-writer".to_owned());
        // Not `io::stderr()`: a blocked write would hold its lock.
        let started = io::stderr()
            .as_fd()
            .try_clone_to_owned()
            .and_then(|stderr| writer.spawn(move || output().write_to(File::from(stderr))));
        if let Err(failure) = &started {
            eprintln!("error: can't write log lines: {failure}");
        }
        started.is_ok()
    })
}

fn log_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let backtrace = Backtrace::capture();
    let backtrace = (backtrace.status() == BacktraceStatus::Captured).then(|| backtrace.to_string());
    tracing::error!(thread = thread.name(), backtrace, "{panic}");
}

/// The current filter. `None`: [`start`] was not called.
pub fn filter() -> Option<String> {
    LOGS.get().map(|logs| logs.filter.lock().clone())
}

/// Sets the filter of all nodes of the process. Returns the previous one.
pub fn set_filter(filter: &str) -> Result<String, LogError> {
    let parsed = parse_log_filter(filter)?;
    let logs = LOGS.get().ok_or(LogError::NotStarted)?;
    let mut current = logs.filter.lock();
    logs.handle.reload(parsed).map_err(|_| LogError::NotStarted)?;
    let before = std::mem::replace(&mut *current, filter.to_owned());
    drop(current);
    tracing::info!(filter, before, "log filter changed");
    Ok(before)
}

type Started = (Box<dyn Subscriber + Send + Sync>, reload::Handle<EnvFilter, Registry>);

/// The format of the lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineFormat {
    Json,
    Plain,
    Colored,
}

fn subscriber<W: Write + 'static>(
    filter: &str,
    format: LineFormat,
    out: impl Fn() -> W + Send + Sync + 'static,
) -> Result<Started, LogError> {
    let (filter, handle) = reload::Layer::new(parse_log_filter(filter)?);
    let lines = fmt::layer()
        .with_ansi(format == LineFormat::Colored)
        .with_writer(move || Lines { out: out(), format });
    let subscriber: Box<dyn Subscriber + Send + Sync> = match format {
        LineFormat::Json => Box::new(Registry::default().with(filter).with(lines.json())),
        LineFormat::Plain | LineFormat::Colored => Box::new(Registry::default().with(filter).with(lines)),
    };
    Ok((subscriber, handle))
}

/// Escapes control characters, and writes each line at once.
struct Lines<W> {
    out: W,
    /// `Colored` has escape sequences of the formatter; those in fields are escaped already.
    format: LineFormat,
}

impl<W: Write> Write for Lines<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let escaped = escape_controls(String::from_utf8_lossy(line).into_owned()).into_bytes();
        let (text, end) = match escaped.split_last() {
            Some((b'\n', text)) => (text, "\n"),
            _ => (&escaped[..], ""),
        };
        let is_raw =
            |byte: u8| byte.is_ascii_control() && !(self.format == LineFormat::Colored && byte == 0x1b);
        if !text.iter().any(|&byte| is_raw(byte)) {
            return self.out.write_all(&escaped).map(|()| line.len());
        }
        let mut clean = Vec::with_capacity(line.len() + 16);
        for &byte in text {
            if is_raw(byte) {
                clean.extend_from_slice(format!("\\u{byte:04x}").as_bytes());
            } else {
                clean.push(byte);
            }
        }
        clean.extend_from_slice(end.as_bytes());
        self.out.write_all(&clean).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests;
