//! A blocking storage connection to one node, opened by its first request.
//!
//! Invariant: after a failure of the connection all requests fail, because its temporary snapshot is gone.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use quorate_client::Credentials;
use quorate_transport::{Connection, TransportError, handshake};
use quorate_types::NodeId;
use quorate_wire::{
    HandshakeRefusal, Hello, PROTOCOL_MAX, PROTOCOL_MIN, Role, SnapshotSummary, StorageReply, StorageRequest,
    decode, frame_of,
};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::Problem;
use crate::cli;
use crate::cluster::session::runtime;
use crate::output::exit::Exit;

/// The time for a reply, unless `--timeout` is given.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The same if the node writes a checkpoint, or reads or removes whole runs.
const DISK_TIMEOUT: Duration = Duration::from_mins(30);
const NO_ANSWER: &str = "`kvctl status`; leave out a node that is down with --skip NODE";

/// Sends storage requests to one node and waits for their answers.
pub struct Link {
    pub node: String,
    addr: String,
    credentials: Credentials,
    timeout: Option<Duration>,
    /// The lineage that the node must have.
    lineage: Option<u64>,
    open: Mutex<Option<Result<(Connection, Runtime), Problem>>>,
}

impl Link {
    pub fn new(node: &str, addr: &str, credentials: &Credentials, timeout: Option<Duration>) -> Link {
        Link {
            node: node.to_owned(),
            addr: addr.to_owned(),
            credentials: credentials.clone(),
            timeout,
            lineage: None,
            open: Mutex::new(None),
        }
    }

    /// The same link, which fails if its node is of another lineage than this one.
    pub fn within(self, lineage: Option<u64>) -> Link {
        Link { lineage, ..self }
    }

    /// Connects, unless that was tried before.
    pub fn open(&self) -> Result<(), Problem> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.get_or_insert_with(|| self.connect()).as_ref().map(|_| ()).map_err(Problem::clone)
    }

    /// The number of values that the node can't read from its disk; `None` if it does not tell, or has not loaded all keys yet.
    pub fn lost_values(&self) -> Option<u64> {
        let numbers = self.report().ok()?;
        let number = |wanted| numbers.iter().find_map(|(name, number)| (name == wanted).then_some(*number));
        number("lost_values").filter(|_| number("partitions_loading") == Some(0))
    }

    /// Tells the node of a complete backup, unless its release keeps no record of them. It takes a new connection, because the node
    /// may have closed this one while other nodes were copied.
    pub fn note_backup(&self, created_ms: u64) -> Result<(), Problem> {
        let link = Link::new(&self.node, &self.addr, &self.credentials, self.timeout).within(self.lineage);
        if link.report()?.iter().any(|(name, _)| name == "last_backup_ms") {
            link.execute(&StorageRequest::BackedUp { created_ms })?;
        }
        Ok(())
    }

    /// The statistics of the node's memory and disk, by name.
    pub fn report(&self) -> Result<Vec<(String, u64)>, Problem> {
        self.call(&StorageRequest::Report, |reply| {
            if let StorageReply::Report(numbers) = reply { Some(numbers) } else { None }
        })
    }

    /// The node's snapshots.
    pub fn list(&self) -> Result<Vec<SnapshotSummary>, Problem> {
        self.call(&StorageRequest::List, |reply| {
            if let StorageReply::Snapshots(all) = reply { Some(all) } else { None }
        })
    }

    /// Creates a snapshot; without a name, one that ends with this link.
    pub fn create(&self, name: Option<&str>) -> Result<SnapshotSummary, Problem> {
        let request = StorageRequest::Create { name: name.map(str::to_owned) };
        self.call(&request, |reply| if let StorageReply::Created(one) = reply { Some(one) } else { None })
    }

    /// Sends a request whose reply has no data.
    pub fn execute(&self, request: &StorageRequest) -> Result<(), Problem> {
        self.call(request, |reply| (reply == StorageReply::Done).then_some(()))
    }

    /// Sends `request` and waits for the reply, which `expected` takes apart.
    pub fn call<T>(
        &self,
        request: &StorageRequest,
        expected: impl FnOnce(StorageReply) -> Option<T>,
    ) -> Result<T, Problem> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let (connection, runtime) =
            open.get_or_insert_with(|| self.connect()).as_mut().map_err(|why| why.clone())?;
        let is_quick =
            matches!(request, StorageRequest::Report | StorageRequest::List | StorageRequest::Read { .. });
        let within = self.timeout.unwrap_or(if is_quick { REPLY_TIMEOUT } else { DISK_TIMEOUT });
        let reply = runtime.block_on(async { timeout(within, exchange(connection, request)).await });
        let why = match reply {
            Ok(Ok(StorageReply::Failed(failure))) => return Err(Problem::of_node(&self.node, &failure)),
            Ok(Ok(reply)) => match expected(reply) {
                Some(value) => return Ok(value),
                None => "unexpected reply".to_owned(),
            },
            Ok(Err(failure)) => failure.to_string(),
            Err(_) => format!("no reply within {within:?}"),
        };
        let problem = Problem::new(Exit::Unknown, format!("{}: {why}", self.node), NO_ANSWER);
        *open = Some(Err(problem.clone()));
        Err(problem)
    }

    /// Whether the node accepts clients, at least those with credentials.
    pub fn is_up(&self) -> bool {
        runtime().is_ok_and(|runtime| match runtime.block_on(self.dial(Role::Client {})) {
            Err(TransportError::HandshakeRefused { refusal, .. }) => {
                crate::output::failure::credentials_advice(&refusal).is_some()
            }
            dialled => dialled.is_ok(),
        })
    }

    fn connect(&self) -> Result<(Connection, Runtime), Problem> {
        let failed =
            |why: String| Problem::new(Exit::Unavailable, format!("{}: {why}", self.node), NO_ANSWER);
        let runtime = runtime().map_err(|error| failed(error.to_string()))?;
        match runtime.block_on(self.dial(Role::Storage {})) {
            Ok(connection) => Ok((connection, runtime)),
            Err(TransportError::Closed) if self.is_up() => Err(Problem::refused(
                format!("{} runs a release without snapshots", self.node),
                "upgrade it; until then, copy its data directory while it is stopped",
            )),
            Err(TransportError::HandshakeRefused { refusal, .. })
                if let Some(advice) = crate::output::failure::credentials_advice(&refusal) =>
            {
                Err(Problem::new(Exit::NotConnected, format!("{}: {refusal}", self.node), advice))
            }
            Err(failure) => Err(failed(crate::output::text::with_causes(&failure))),
        }
    }

    async fn dial(&self, role: Role) -> Result<Connection, TransportError> {
        let hello = Hello {
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            cluster: None,
            cluster_name: String::new(),
            dialled: Some(NodeId::of_name(&self.node)),
            role,
        };
        let mut connection = self.credentials.transport().dial(&self.addr).await?;
        let within = self.timeout.unwrap_or(cli::TIMEOUT * 2);
        let (_, theirs) =
            handshake::initiate_as_client(&mut connection, &hello, self.credentials.login(), within).await?;
        if theirs.zip(self.lineage).is_some_and(|(theirs, ours)| !theirs.continues(ours)) {
            return Err(handshake::refused(
                &connection,
                HandshakeRefusal::OtherLineage { node: self.node.clone() },
            ));
        }
        Ok(connection)
    }
}

async fn exchange(
    connection: &mut Connection,
    request: &StorageRequest,
) -> Result<StorageReply, TransportError> {
    connection.sink.try_send(frame_of(request)?).map_err(|_| TransportError::Closed)?;
    let mut frames = Vec::new();
    connection.source.recv(&mut frames).await?;
    let message = frames.into_iter().flat_map(decode).next().ok_or(TransportError::Closed)??;
    Ok(StorageReply::try_from(message)?)
}
