//! Asks another node about itself or the cluster, as a client does.

use std::time::Duration;

use quorate_transport::{Connection, Transport, TransportError, handshake};
use quorate_types::Refusal;
use quorate_wire::{
    Admin, AdminReply, FailedIn, Failure, FrameWriter, HandshakeRefusal, Hello, NodeStatus, PROTOCOL_MIN,
    PROTOCOL_OF_JOINS, RepairView, Request, RequestBody, Response, ResponseBody, Role, SeedReport,
    TopologyEntries, WireError, decode,
};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// How long a node may take for a connection, or to decide a request.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Why a node gave no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("{0}")]
    Refused(Refusal),
    #[error("no answer in time")]
    TimedOut(#[from] Elapsed),
    #[error("unexpected response type")]
    Unexpected,
}

impl CallError {
    /// Whether a node runs at the address, though it refused the connection.
    pub(crate) fn is_of_a_node(&self) -> bool {
        matches!(
            self,
            CallError::Transport(TransportError::HandshakeRefused { .. } | TransportError::Tls { .. })
        )
    }

    /// Whether the other node wants a login for the request, which a node has only by its certificate.
    pub(crate) fn needs_certificate(&self) -> bool {
        matches!(
            self,
            CallError::Refused(Refusal::Denied { .. })
                | CallError::Transport(TransportError::HandshakeRefused {
                    refusal: HandshakeRefusal::LoginRequired,
                    ..
                })
        )
    }
}

/// A connection to a node of any cluster.
pub(crate) struct NodeClient {
    connection: Connection,
    writer: FrameWriter,
    number: u64,
}

impl NodeClient {
    pub(crate) async fn connect(transport: &dyn Transport, addr: &str) -> Result<NodeClient, CallError> {
        let mut connection = timeout(TIMEOUT, transport.dial(addr)).await??;
        let hello = Hello { protocol_min: PROTOCOL_OF_JOINS, ..Hello::new(Role::Client {}) };
        let welcome = handshake::initiate(&mut connection, &hello, TIMEOUT).await?;
        // Its hello has offered older protocols too.
        let hello = Hello { protocol_min: PROTOCOL_MIN, ..hello };
        let writer = FrameWriter::for_protocol(welcome.protocol);
        hello.accept(welcome).map_err(|refusal| handshake::refused(&connection, refusal))?;
        Ok(NodeClient { connection, writer, number: 0 })
    }

    pub(crate) async fn cluster_name(&mut self) -> Result<String, CallError> {
        let ResponseBody::Ring(view) = self.call(RequestBody::Ring).await? else {
            return Err(CallError::Unexpected);
        };
        Ok(view.cluster_name)
    }

    pub(crate) async fn report(&mut self) -> Result<Box<SeedReport>, CallError> {
        match self.call(RequestBody::Admin(Box::new(Admin::Show))).await? {
            ResponseBody::Seed(report) => Ok(report),
            ResponseBody::Admin(reply) => {
                let AdminReply::Cluster(cluster) = *reply else { return Err(CallError::Unexpected) };
                Ok(Box::new(SeedReport { cluster: *cluster, entries: TopologyEntries::default() }))
            }
            _ => Err(CallError::Unexpected),
        }
    }

    pub(crate) async fn admin(&mut self, request: Admin) -> Result<AdminReply, CallError> {
        match self.call(RequestBody::Admin(Box::new(request))).await? {
            ResponseBody::Admin(reply) => Ok(*reply),
            _ => Err(CallError::Unexpected),
        }
    }

    pub(crate) async fn status(&mut self) -> Result<NodeStatus, CallError> {
        match self.call(RequestBody::Status).await? {
            ResponseBody::Status(status) => Ok(*status),
            _ => Err(CallError::Unexpected),
        }
    }

    pub(super) async fn repair(&mut self) -> Result<RepairView, CallError> {
        match self.call(RequestBody::Repair { start: false }).await? {
            ResponseBody::Repair(repair) => Ok(*repair),
            _ => Err(CallError::Unexpected),
        }
    }

    async fn call(&mut self, body: RequestBody) -> Result<ResponseBody, CallError> {
        self.number += 1;
        let mut frames = Vec::new();
        let time_left_ms = TIMEOUT.as_millis() as u32;
        self.writer.push(&Request { number: self.number, time_left_ms, want_receipt: false, body })?;
        self.connection.sink.try_send(self.writer.finish()).map_err(|_| TransportError::Closed)?;
        timeout(2 * TIMEOUT, self.connection.source.recv(&mut frames)).await??;
        let message = frames.into_iter().flat_map(decode).next().ok_or(CallError::Unexpected)??;
        match Response::try_from(message)?.body {
            ResponseBody::Failed(FailedIn::Admission, Failure::Refused(why)) => Err(CallError::Refused(why)),
            body => Ok(body),
        }
    }
}
