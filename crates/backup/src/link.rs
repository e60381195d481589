//! A blocking storage connection to one node, opened by its first request.
//!
//! Invariant: after a failure of the connection all requests fail, because its temporary snapshot is gone.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorate_client::Credentials;
use quorate_transport::{Connection, TransportError, handshake};
use quorate_types::NodeId;
use quorate_wire::{
    Figure, HandshakeRefusal, Hello, IntentCounts, Lineage, PROTOCOL_TRANSACTIONS, Role, SnapshotSummary,
    StorageReply, StorageRequest, decode, frame_of,
};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::clock::wall_ms;
use crate::error::{Error, Unavailable};
use crate::parallel::each;

/// The time for a reply, unless the link has a timeout.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The same if the node writes a checkpoint, or reads or removes whole runs.
const DISK_TIMEOUT: Duration = Duration::from_mins(30);
/// The same for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(4);

/// Sends storage requests to one node and waits for their answers.
pub struct Link {
    /// The name of the node.
    pub node: String,
    addr: String,
    credentials: Credentials,
    timeout: Option<Duration>,
    /// The lineage that the node must have.
    lineage: Option<u64>,
    open: Mutex<Option<Result<Open, Error>>>,
}

struct Open {
    connection: Connection,
    runtime: Runtime,
    protocol: u16,
}

impl Link {
    /// Sends nothing yet. A `timeout` applies to each request, also to those that take minutes on a large node.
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
    #[must_use]
    pub fn within(self, lineage: Option<u64>) -> Link {
        Link { lineage, ..self }
    }

    /// Connects, unless that was tried before.
    pub(crate) fn open(&self) -> Result<(), Error> {
        self.protocol().map(drop)
    }

    fn protocol(&self) -> Result<u16, Error> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.get_or_insert_with(|| self.connect()).as_ref().map(|open| open.protocol).map_err(Error::clone)
    }

    /// Has the node start no transaction for `pause_ms`. One of an older release has none.
    pub(crate) fn pause_transactions(&self, pause_ms: u32) -> Result<IntentCounts, Error> {
        if self.protocol()? < PROTOCOL_TRANSACTIONS {
            return Ok(IntentCounts::default());
        }
        self.call(&StorageRequest::PauseTransactions { pause_ms }, |reply| {
            if let StorageReply::Intents(counts) = reply { Some(counts) } else { None }
        })
    }

    /// The number of values that the node can't read from its disk; `None` if it does not tell, or has not loaded all keys yet.
    pub fn lost_values(&self) -> Option<u64> {
        let report = self.report().ok()?;
        let is_loaded = Figure::PartitionsLoading.in_report(&report) == Some(0);
        Figure::LostValues.in_report(&report).filter(|_| is_loaded)
    }

    /// When the node has started, by the clock of this machine.
    pub(crate) fn started_ms(&self) -> Option<u64> {
        let uptime_ms = Figure::UptimeMs.in_report(&self.report().ok()?)?;
        Some(wall_ms().saturating_sub(uptime_ms))
    }

    /// Tells the node of a complete backup. It takes a new connection, because the node may have closed this one while other nodes
    /// were copied.
    pub(crate) fn note_backup(&self, created_ms: u64) -> Result<(), Error> {
        let link = Link::new(&self.node, &self.addr, &self.credentials, self.timeout).within(self.lineage);
        link.execute(&StorageRequest::BackedUp { created_ms })
    }

    /// The statistics of the node's memory and disk, by name. `Figure::in_report` finds one.
    pub fn report(&self) -> Result<Vec<(String, u64)>, Error> {
        self.call(&StorageRequest::Report, |reply| {
            if let StorageReply::Report(numbers) = reply { Some(numbers) } else { None }
        })
    }

    /// The node's snapshots.
    pub(crate) fn list(&self) -> Result<Vec<SnapshotSummary>, Error> {
        self.call(&StorageRequest::List, |reply| {
            if let StorageReply::Snapshots(all) = reply { Some(all) } else { None }
        })
    }

    /// Creates a snapshot; without a name, one that ends with this link.
    pub(crate) fn create(&self, name: Option<&str>) -> Result<SnapshotSummary, Error> {
        let request = StorageRequest::Create { name: name.map(str::to_owned) };
        self.call(&request, |reply| if let StorageReply::Created(one) = reply { Some(one) } else { None })
    }

    /// Sends a request whose reply has no data.
    pub(crate) fn execute(&self, request: &StorageRequest) -> Result<(), Error> {
        self.call(request, |reply| (reply == StorageReply::Done).then_some(()))
    }

    /// Sends `request` and waits for the reply, which `expected` takes apart.
    pub(crate) fn call<T>(
        &self,
        request: &StorageRequest,
        expected: impl FnOnce(StorageReply) -> Option<T>,
    ) -> Result<T, Error> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let Open { connection, runtime, .. } =
            open.get_or_insert_with(|| self.connect()).as_mut().map_err(|why| why.clone())?;
        let is_quick = matches!(
            request,
            StorageRequest::Report
                | StorageRequest::List
                | StorageRequest::AllDeletions
                | StorageRequest::PauseTransactions { .. }
                | StorageRequest::Read { .. }
        );
        let within = self.timeout.unwrap_or(if is_quick { REPLY_TIMEOUT } else { DISK_TIMEOUT });
        let reply = runtime.block_on(async { timeout(within, exchange(connection, request)).await });
        let node = || self.node.clone();
        let error = match reply {
            Ok(Ok(StorageReply::Failed(failure))) => return Err(Error::Node { node: node(), failure }),
            Ok(Ok(reply)) => match expected(reply) {
                Some(value) => return Ok(value),
                None => Error::UnexpectedReply { node: node() },
            },
            Ok(Err(cause)) => Error::Disconnected { node: node(), cause: Arc::new(cause) },
            Err(_) => Error::NoReply { node: node(), within },
        };
        *open = Some(Err(error.clone()));
        Err(error)
    }

    /// Whether the node of each of `links` accepts clients, at least those with credentials.
    pub fn are_up(links: &[Link]) -> Vec<bool> {
        each(links, Link::is_up)
    }

    /// Whether the node of each of `links` runs with data that a restored node would copy. That is not so for a node that is
    /// stopped, is empty, or is restored itself and waits for the others. The error says why a node has not told.
    pub fn have_current_data(links: &[Link]) -> Vec<Result<bool, String>> {
        each(links, |link| {
            match runtime().map_err(|why| why.to_string())?.block_on(link.dial(Role::Client {})) {
                Ok((.., lineage)) => Ok(lineage.is_none_or(|it| it.id.is_some() && it.new_disk.is_none())),
                // A node that is drained or has too many clients still serves its peers.
                Err(TransportError::HandshakeRefused { .. }) => Ok(true),
                Err(TransportError::Refused { .. }) => Ok(false),
                Err(silence) => Err(silence.to_string()),
            }
        })
    }

    fn is_up(&self) -> bool {
        runtime().is_ok_and(|runtime| match runtime.block_on(self.dial(Role::Client {})) {
            Err(TransportError::HandshakeRefused { refusal, .. }) => wants_credentials(&refusal),
            dialled => dialled.is_ok(),
        })
    }

    fn connect(&self) -> Result<Open, Error> {
        let node = || self.node.clone();
        let runtime =
            runtime().map_err(|cause| Unavailable::Unreachable { node: node(), cause: Arc::new(cause) })?;
        match runtime.block_on(self.dial(Role::Storage {})) {
            Ok((connection, protocol, _)) => Ok(Open { connection, runtime, protocol }),
            Err(TransportError::HandshakeRefused { refusal, .. }) if wants_credentials(&refusal) => {
                Err(Error::Credentials { node: node(), refusal })
            }
            Err(cause) => Err(Unavailable::Unreachable { node: node(), cause: Arc::new(cause) }.into()),
        }
    }

    async fn dial(&self, role: Role) -> Result<(Connection, u16, Option<Lineage>), TransportError> {
        let hello = Hello { dialled: Some(NodeId::of_name(&self.node)), ..Hello::new(role) };
        let mut connection = self.credentials.transport().dial(&self.addr).await?;
        let within = self.timeout.unwrap_or(HANDSHAKE_TIMEOUT);
        let (welcome, theirs) =
            handshake::initiate_as_client(&mut connection, &hello, self.credentials.login(), within).await?;
        if theirs.as_ref().zip(self.lineage).is_some_and(|(theirs, ours)| !theirs.continues(ours)) {
            let refusal = HandshakeRefusal::OtherLineage { node: self.node.clone() };
            return Err(handshake::refused(&connection, refusal));
        }
        Ok((connection, welcome.protocol, theirs))
    }
}

fn runtime() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

fn wants_credentials(refusal: &HandshakeRefusal) -> bool {
    use HandshakeRefusal::{Certificate, LoginFailed, LoginRequired, TlsRequired};
    matches!(refusal, TlsRequired | Certificate { .. } | LoginRequired | LoginFailed)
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
