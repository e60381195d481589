//! The audit log: one JSON line for each event, in a file or among the log lines.
//!
//! Invariants:
//! - adding a line never waits for the disk: a thread writes the file;
//! - at most [`QUEUE_BYTES_MAX`] wait for it. Lines that do not fit or can't be written are counted, and requests go on;
//! - a line has no secret and no value.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, mpsc};
use std::time::Duration;

use quorate_auth::{Action, Subject};
use quorate_types::{escape_controls, key_to_text};
use serde::Serialize;
use tracing::{error, info};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};

use crate::error::StartError;
use crate::inbox::caller::Caller;
use crate::logs;
use crate::state::counters::Counters;
use crate::state::thread::spawn;
use quorate_config::{Config, path_for_node};

/// The limit `audit_queue_bytes_max`: about 80,000 lines.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// A line has so much of a key or text, so that one request can't fill the queue.
const SUBJECT_BYTES_MAX: usize = 512;
/// Lines are written in pieces of about this size.
const WRITE_BYTES: usize = 256 << 10;
/// How long the end of a node waits for the last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// One event of the audit log.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Entry<'a> {
    pub(crate) event: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<&'a str>,
    #[serde(flatten)]
    pub(crate) connection: Option<Connection>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) verb: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keyspace: Option<String>,
    #[serde(flatten)]
    pub(crate) subject: Option<SubjectText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) missing: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) why: Option<&'a str>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Connection {
    client: SocketAddr,
    protocol: &'static str,
    tls: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate: Option<Certificate>,
}

#[derive(Debug, Serialize)]
struct Certificate {
    subject: String,
    serial: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SubjectText {
    Key(String),
    Channel(String),
    Detail(String),
}

impl<'a> Entry<'a> {
    /// An event of a connection.
    pub(crate) fn of(event: &'static str, caller: &Caller, user: Option<&'a str>) -> Entry<'a> {
        let certificate = caller.certificate.as_ref().map(|fields| Certificate {
            subject: shortened_text(&fields.subject),
            serial: shortened_text(&fields.serial),
        });
        let connection = Connection {
            client: caller.addr,
            protocol: caller.protocol.word(),
            tls: caller.tls.is_some(),
            certificate,
        };
        Entry { event, user, connection: Some(connection), ..Entry::default() }
    }

    pub(crate) fn with_action(self, action: &Action<'a>) -> Entry<'a> {
        let subject = match action.subject {
            Subject::None => None,
            Subject::Key(key) => Some(SubjectText::Key(shortened(key, key_to_text))),
            Subject::Channel(name) => Some(SubjectText::Channel(shortened(name, key_to_text))),
            Subject::Change(admin) => admin.change().map(|change| SubjectText::Detail(change.details())),
            Subject::Text(text) => Some(SubjectText::Detail(shortened_text(text))),
        };
        Entry { verb: Some(action.verb), subject, ..self }
    }
}

fn shortened_text(text: &str) -> String {
    shortened(text.as_bytes(), |bytes| String::from_utf8_lossy(bytes).into())
}

fn shortened(bytes: &[u8], to_text: impl FnOnce(&[u8]) -> String) -> String {
    match bytes.split_at_checked(SUBJECT_BYTES_MAX) {
        Some((start, [_, ..])) => format!("{}… ({} bytes)", to_text(start), bytes.len()),
        _ => to_text(bytes),
    }
}

#[derive(Serialize)]
struct Line<'a> {
    time: String,
    node: &'a str,
    #[serde(flatten)]
    entry: &'a Entry<'a>,
}

/// Where the lines go.
pub(crate) enum Output {
    Nowhere,
    Log,
    /// To the thread of a file. It ends when this is dropped, after the lines that wait.
    File(mpsc::Sender<Job>),
}

pub(crate) enum Job {
    Line(Vec<u8>),
    /// Dropped when all earlier lines are written.
    Flush(mpsc::Sender<()>),
}

/// Formats events, and passes them to the current output.
pub(crate) struct Audit {
    node: String,
    output: RwLock<Output>,
    queued_bytes: Arc<AtomicUsize>,
    counters: Arc<Counters>,
}

impl Audit {
    /// A log whose lines go nowhere yet.
    pub(crate) fn new(node: &str, counters: Arc<Counters>) -> Audit {
        Audit {
            node: node.to_owned(),
            output: RwLock::new(Output::Nowhere),
            queued_bytes: Arc::default(),
            counters,
        }
    }

    /// Opens the output that `config` names.
    pub(crate) fn open(&self, config: &Config) -> Result<Output, StartError> {
        if config.audit.file.as_os_str().is_empty() {
            return Ok(if config.has_users() { Output::Log } else { Output::Nowhere });
        }
        let path = path_for_node(&config.audit.file, &self.node);
        let file = OpenOptions::new().create(true).append(true).mode(0o640).open(&path);
        let file = file.map_err(|source| StartError::AuditFile { path, source })?;
        let (queued_bytes, counters) = (Arc::clone(&self.queued_bytes), Arc::clone(&self.counters));
        let (jobs, queue) = mpsc::channel();
        spawn(format!("{}-audit", self.node), move || write_all(file, &queue, &queued_bytes, &counters))?;
        Ok(Output::File(jobs))
    }

    pub(crate) fn set_output(&self, output: Output) {
        *self.output.write().unwrap_or_else(PoisonError::into_inner) = output;
    }

    pub(crate) fn add(&self, entry: &Entry<'_>) {
        let output = self.output.read().unwrap_or_else(PoisonError::into_inner);
        let is_queued = match &*output {
            Output::Nowhere => return,
            Output::Log => logs::add_line(&self.line(entry)),
            Output::File(jobs) => {
                let line = self.line(entry);
                let has_room = self.queued_bytes.load(Ordering::Relaxed) < QUEUE_BYTES_MAX;
                if has_room {
                    self.queued_bytes.fetch_add(line.len(), Ordering::Relaxed);
                }
                has_room && jobs.send(Job::Line(line)).is_ok()
            }
        };
        self.counters.audit_lines.increment();
        if !is_queued {
            self.counters.audit_lines_lost.increment();
        }
    }

    /// Waits until all lines are in the file, [`FLUSH_TIMEOUT`] at most.
    pub(crate) fn flush(&self) {
        let (done, written) = mpsc::channel();
        if let Output::File(jobs) = &*self.output.read().unwrap_or_else(PoisonError::into_inner)
            && jobs.send(Job::Flush(done)).is_ok()
        {
            let _ = written.recv_timeout(FLUSH_TIMEOUT);
        }
    }

    fn line(&self, entry: &Entry<'_>) -> Vec<u8> {
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time)).expect("a string takes any text");
        let line =
            serde_json::to_string(&Line { time, node: &self.node, entry }).expect("it has only strings");
        (escape_controls(line) + "\n").into_bytes()
    }
}

fn write_all(mut file: File, queue: &mpsc::Receiver<Job>, queued_bytes: &AtomicUsize, counters: &Counters) {
    let mut is_failing = false;
    while let Ok(first) = queue.recv() {
        // A failed write may have left a part of a line.
        let mut text = if is_failing { vec![b'\n'] } else { Vec::new() };
        let (mut lines, mut flushes) = (0, Vec::new());
        for job in std::iter::once(first).chain(queue.try_iter()) {
            match job {
                Job::Line(line) => {
                    queued_bytes.fetch_sub(line.len(), Ordering::Relaxed);
                    text.extend(line);
                    lines += 1;
                }
                Job::Flush(done) => flushes.push(done),
            }
            if text.len() >= WRITE_BYTES {
                break;
            }
        }
        let written = file.write_all(&text);
        match (&written, is_failing) {
            (Err(failure), false) => {
                error!(%failure, "can't write the audit log; its lines are lost, requests go on");
            }
            (Ok(()), true) => info!("the audit log is written again"),
            _ => {}
        }
        is_failing = written.is_err();
        counters.audit_lines_lost.add(if is_failing { lines } else { 0 });
    }
}
