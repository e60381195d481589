//! Runs Redis commands in a serial keyspace, over the native port or inside this process.

use std::sync::{Arc, Mutex};

use quorate_client::{Client, ClientError, Options};
use quorate_types::{KeyspaceId, Scope, Version};
use quorate_wire::{CopyView, Instruction, Output, Program, ReplicaView, Reply, RequestBody, ResponseBody};

use super::local_keyspace::LocalKeyspace;
use super::writes::Patience;
use crate::clock::wall_ms;
use crate::load::journal_key;

/// The reply to `PEXPIRETIME` for a key that does not exist.
pub(crate) const ABSENT: i64 = -2;
/// What a written record counts beside its key and value.
const WRITE_OVERHEAD_BYTES: usize = 40;

/// Why a large value was not read or written.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// Only this value is concerned.
    #[error("{0}")]
    Rejected(String),
    /// A request has failed.
    #[error(transparent)]
    Cluster(#[from] ClientError),
}

/// The version of a keyspace's journal, if it has one. Every commit changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit(Option<Version>);

/// A serial keyspace.
#[derive(Clone)]
pub enum Transactions {
    /// One of a cluster.
    Cluster {
        /// A client of that cluster.
        client: Client,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// Those of each request.
        options: Options,
    },
    /// One inside this process.
    Local(Arc<Mutex<LocalKeyspace>>),
}

impl Transactions {
    /// `keyspace` is `default` if it is not named.
    pub fn new(client: &Client, keyspace: Option<&str>, options: Options) -> Transactions {
        let keyspace = KeyspaceId::of_name(keyspace.unwrap_or("default"));
        Transactions::Cluster { client: client.clone(), keyspace, options }
    }

    /// An empty local keyspace that refuses what a cluster with this limit would.
    pub fn rehearsal(value_bytes_max: usize) -> Transactions {
        Transactions::Local(Arc::new(Mutex::new(LocalKeyspace::new(value_bytes_max))))
    }

    /// The time from which ages in its replies count, as far as it is known here.
    pub(crate) fn wall_ms(&self) -> u64 {
        match self {
            Transactions::Cluster { .. } => wall_ms(),
            Transactions::Local(local) => local.lock().expect("a panic ends the process").wall_ms(),
        }
    }

    /// Whether the keyspace is serial. Unlike reading the topology, this needs no permission.
    pub async fn is_serial(&self) -> Result<bool, ClientError> {
        match self.run(&[]).await {
            Err(ClientError::Rejected { reason, .. }) if reason.scope() == Scope::Request => Ok(false),
            ran => ran.map(|_| true),
        }
    }

    /// The last commit of the keyspace; `None` if the newest copy is not known to be committed.
    /// Unlike a `Settle` request, this needs only the permission to read.
    pub async fn last_commit(&self) -> Option<Commit> {
        let Transactions::Cluster { client, keyspace, options } = self else { return None };
        let body = RequestBody::Explain { keyspace: *keyspace, key: journal_key(*keyspace) };
        let ResponseBody::Explain(found) = client.forward(body, options).await.ok()?.value else {
            return None;
        };
        let has_newest = |replica: &&ReplicaView| match replica.copy {
            CopyView::Present { version, .. } => Some(version) == found.winner,
            CopyView::Absent => found.winner.is_none(),
            _ => false,
        };
        (found.replicas.iter().filter(has_newest).count() * 2 > found.replicas.len())
            .then_some(Commit(found.winner))
    }

    /// Runs `commands` as one transaction, at most once.
    pub async fn run_once(&self, commands: &[Instruction]) -> Result<Output, ClientError> {
        let (client, keyspace, options) = match self {
            Transactions::Cluster { client, keyspace, options } => (client, *keyspace, options),
            Transactions::Local(local) => {
                let failed = |error| {
                    Output::aborted(format!("a temporary file of kvctl has failed, so check TMPDIR: {error}"))
                };
                let mut local = local.lock().expect("a panic ends the process");
                return Ok(local.run(commands).unwrap_or_else(failed));
            }
        };
        let program = Box::new(Program { instructions: commands.to_vec(), ..Program::default() });
        execute(client, RequestBody::Program { keyspace, key: None, program }, options).await
    }

    /// Runs `commands` that are safe to repeat, with [`Patience`].
    pub async fn run(&self, commands: &[Instruction]) -> Result<Output, ClientError> {
        let mut patience = Patience::default();
        loop {
            match self.run_once(commands).await {
                Ok(output) => return Ok(output),
                Err(error) => patience.wait(error).await?,
            }
        }
    }
}

/// Sends a request that is answered with the output of a program.
pub(crate) async fn execute(
    client: &Client,
    body: RequestBody,
    options: &Options,
) -> Result<Output, ClientError> {
    match client.forward(body, options).await?.value {
        ResponseBody::Executed(executed) => Ok(executed.output),
        _ => Err(ClientError::Nonsense { addr: "a node".to_owned() }),
    }
}

/// What a record counts against `serial_write_bytes_max`.
pub(crate) fn write_bytes(key: &[u8], value: &[u8]) -> usize {
    WRITE_OVERHEAD_BYTES + key.len() + value.len()
}

/// Refuses a transaction whose records count `bytes`, if a node would.
pub(crate) fn check_write(bytes: usize, value_bytes_max: usize) -> Result<(), String> {
    let bytes_max = value_bytes_max / 4 * 3;
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(format!(
        "it exceeds serial_write_bytes_max = {bytes_max}, three quarters of value_bytes_max: it needs {bytes} bytes"
    ))
}

/// The replies in `output`, or its first error.
pub fn replies(output: Output) -> Result<Vec<Reply>, String> {
    match output {
        Output::Finished { replies, .. } => {
            let error = |reply: &_| if let Reply::Error(why) = reply { Some(why.clone()) } else { None };
            replies.iter().find_map(error).map_or(Ok(replies), Err)
        }
        Output::WatchFailed => Err("a watched key has changed".to_owned()),
        Output::Aborted { error: why, .. } => Err(why),
    }
}

/// `error` for commands that only read. The client takes every program for a write.
pub fn of_read(error: ClientError) -> ClientError {
    match error {
        ClientError::Unheard { trail } | ClientError::Indeterminate { trail, .. } => {
            ClientError::NoAnswer { trail }
        }
        other => other,
    }
}
