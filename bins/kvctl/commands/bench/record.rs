//! Records the history of a bench for `kvctl check`.
//!
//! Invariants:
//! - an operation is in the file before it is sent, an answer after it was received, and lines are in the order of
//!   their times: a writer holds the lock from taking the time to handing the line over;
//! - memory: one buffer; if the disk is slow, the bench waits for it;
//! - after a failed write nothing more is written: the file has no gap, it ends.

use std::fs::File;
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use quorate_checker::history::{
    Complete, DatacentersEvent, Event, FORMAT_VERSION, Header, Invoke, NodeEvent, NodeEventKind, NodeName,
    Outcome, PlacementEvent, Promise, Request, Sync, Writer,
};
use quorate_client::{ClientError, DataState, Read, Reply, Written};
use quorate_config::{self as config, Config};
use quorate_status::Topology;
use quorate_types::{Key, KeyspacePolicy, Level, NodeId};
use quorate_wire::{KeyspaceSpec, RingView};

use crate::cli::Bench;
use crate::commands::bench::mixed::Overrides;

const BUFFER_BYTES: usize = 1 << 20;

/// Bytes of a value that make it unlike any other.
pub const UNIQUE_BYTES: usize = 16;

/// Writes the beginning and the outcome of each request to the history.
pub struct Recorder {
    started: Instant,
    levels: Levels,
    /// What the keys of this run begin with.
    prefix: String,
    file: PathBuf,
    state: Mutex<State>,
}

/// The levels of reads and writes.
#[derive(Clone, Copy, Debug)]
pub struct Levels {
    pub read: Level,
    pub write: Level,
}

struct State {
    writer: Writer<BufWriter<File>>,
    operations: u64,
    failed: Option<io::Error>,
}

impl Recorder {
    /// Makes the file, which must not be there yet.
    pub fn create(file: &Path, header: &Header, levels: Levels) -> io::Result<Recorder> {
        let to = BufWriter::with_capacity(BUFFER_BYTES, File::create_new(file)?);
        let writer = Writer::new(to, header)?;
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(Recorder {
            started: Instant::now(),
            levels,
            prefix: format!("bench-{:x}-", since.as_nanos()),
            file: file.to_owned(),
            state: Mutex::new(State { writer, operations: 0, failed: None }),
        })
    }

    /// The key of this number: no other run has it.
    pub fn key(&self, number: u64) -> Bytes {
        format!("{}{number}", self.prefix).into()
    }

    /// A read begins; its number.
    pub fn get(&self, worker: u64, key: &Bytes, overrides: Overrides) -> u64 {
        let level = overrides.level.unwrap_or(self.levels.read);
        self.begin(worker, level, |_| Request::Get { key: checked(key) })
    }

    /// A write begins: its number, and its value, which is `filler` with the number at its front.
    pub fn put(&self, worker: u64, key: &Bytes, filler: &Bytes, overrides: Overrides) -> (u64, Bytes) {
        let mut value = filler.to_vec();
        let expires = overrides.ttl.is_some();
        let id = self.begin(worker, overrides.level.unwrap_or(self.levels.write), |id| {
            value[..UNIQUE_BYTES].copy_from_slice(format!("{id:016x}").as_bytes());
            let value = quorate_checker::history::Value::of(&value);
            Request::Put { key: checked(key), value, expires }
        });
        (id, value.into())
    }

    /// A deletion begins; its number.
    pub fn delete(&self, worker: u64, key: &Bytes, overrides: Overrides) -> u64 {
        let level = overrides.level.unwrap_or(self.levels.write);
        self.begin(worker, level, |_| Request::Delete { key: checked(key) })
    }

    /// Something happened to `node`.
    pub fn node(&self, node: NodeId, what: NodeEventKind) {
        let mut state = self.state();
        let at_ns = self.now();
        state.write(&Event::Node(NodeEvent { at_ns, node, what }));
    }

    /// Copies of the keyspace move, or it has other settings.
    pub fn placement(&self, policy: &KeyspacePolicy) {
        let mut state = self.state();
        let (at_ns, n, sloppy) = (self.now(), policy.n as u8, policy.sloppy);
        state.write(&Event::Placement(PlacementEvent { at_ns, keyspace: None, n, sloppy }));
    }

    /// Records where the keyspace has its copies, with the present time.
    pub fn datacenters(&self, layout: DatacentersEvent) {
        let mut state = self.state();
        state.write(&Event::Datacenters(DatacentersEvent { at_ns: self.now(), ..layout }));
    }

    /// A read is answered.
    pub fn got(&self, id: u64, reply: &Result<Reply<Read>, ClientError>) {
        let found = |reply: &Reply<Read>| match &reply.value {
            Read::Found(record) => Outcome::Found(record.into()),
            Read::Deleted { version } => Outcome::Deleted { version: *version },
            Read::NotFound { expired } => Outcome::NotFound { expired: *expired },
        };
        self.end(id, reply, found);
    }

    /// A write is answered.
    pub fn write_done(&self, id: u64, reply: &Result<Reply<Written>, ClientError>) {
        let written = |reply: &Reply<Written>| {
            let Written { version, expires_at_ms, acked, required } = reply.value;
            Outcome::Written { version, expires_at_ms, acked, required }
                .with_receipt(reply.receipt.as_deref())
        };
        self.end(id, reply, written);
    }

    fn begin(&self, client: u64, level: Level, ask: impl FnOnce(u64) -> Request) -> u64 {
        let mut state = self.state();
        state.operations += 1;
        let id = state.operations;
        let (session, keyspace, coordinator, retry_of) = (Some(client), None, None, None);
        let (at_ns, ask) = (self.now(), ask(id));
        let invoke = Invoke { at_ns, id, client, session, keyspace, level, coordinator, retry_of, ask };
        state.write(&Event::Invoke(invoke));
        id
    }

    fn end<T>(&self, id: u64, reply: &Result<Reply<T>, ClientError>, ok: impl FnOnce(&Reply<T>) -> Outcome) {
        let (coordinator, outcome) = match reply {
            Ok(reply) => (Some(reply.coordinator), ok(reply)),
            Err(error) => (None, failed(error)),
        };
        let mut state = self.state();
        let at_ns = self.now();
        state.write(&Event::Complete(Complete { at_ns, id, coordinator, outcome }));
    }

    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a write has failed; the history ends there.
    pub fn has_failed(&self) -> bool {
        self.state().failed.is_some()
    }

    /// Hands everything to the system; the file, and how many operations are in it.
    pub fn finish(&self) -> io::Result<(PathBuf, u64)> {
        let mut state = self.state();
        match state.failed.take() {
            Some(error) => Err(error),
            None => state.writer.flush().map(|()| (self.file.clone(), state.operations)),
        }
    }
}

impl State {
    fn write(&mut self, event: &Event) {
        if self.failed.is_none() {
            self.failed = self.writer.write(event).err();
        }
    }
}

fn checked(key: &Bytes) -> Key {
    Key::new(key.clone()).expect("a bench's keys are neither empty nor long")
}

/// The outcome of a failed request, by the state of the data after it.
fn failed(error: &ClientError) -> Outcome {
    match *error {
        ClientError::Unavailable { required, alive, .. } => Outcome::Unavailable { required, alive },
        ClientError::Indeterminate { acked, required, version, .. } => {
            Outcome::Indeterminate { acked, required, version }
        }
        ClientError::ReadTimedOut { answered, required, .. } => Outcome::TimedOut { answered, required },
        _ => match error.data_state() {
            DataState::NothingSent | DataState::NotApplied => Outcome::Rejected { reason: error.to_string() },
            DataState::NothingChanged => Outcome::TimedOut { answered: 0, required: 0 },
            DataState::Unknown => Outcome::Indeterminate { acked: 0, required: 0, version: None },
        },
    }
}

/// The header of a bench on the cluster of `view`; settings that nodes do not send come from `config`, if there is one.
pub fn header(
    args: &Bench,
    view: &RingView,
    topology: Option<&Topology>,
    config: Option<&Config>,
) -> Option<(Header, Levels)> {
    let name = args.request.keyspace.as_deref().unwrap_or("default");
    let keyspace = view.keyspaces.iter().find(|keyspace| keyspace.name == name)?;
    // The ring has only the levels that released clients know.
    let spec = topology.and_then(|topology| Some(topology.keyspace(keyspace.id)?.spec()));
    let levels = Levels {
        read: args.request.read_level().or(spec.map(KeyspaceSpec::read_level)).unwrap_or(keyspace.read),
        write: args.request.write_level().or(spec.map(KeyspaceSpec::write_level)).unwrap_or(keyspace.write),
    };
    let known = config.and_then(|config| config.keyspace(name));
    let read_repair = known.map(|known| known.read_repair);
    let later = config.is_some_and(|config| config.wal.sync != config::SyncPolicy::Always);
    let sync = if later { Sync::Later } else { Sync::Always };
    let replicas = usize::from(keyspace.n).min(view.nodes.len()) as u8;
    let promise = Promise { read_repair, sync, ..Promise::of(name, replicas) };
    let names = view.nodes.iter().map(|node| NodeName { node: node.node, name: node.name.clone() });
    let header = Header {
        version: FORMAT_VERSION,
        made_by: format!("kvctl bench {}", env!("CARGO_PKG_VERSION")),
        seed: Some(args.seed),
        keyspaces: vec![promise],
        nodes: names.collect(),
        ..Header::default()
    };
    Some((header, levels))
}
