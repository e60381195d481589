//! Asks another node about the cluster, as a client does.

use std::sync::Arc;
use std::time::Duration;

use quorate_node::{Event, TopologyUpdate};
use quorate_transport::{Connection, Transport, TransportError, handshake};
use quorate_types::Refusal;
use quorate_wire::{
    Admin, AdminReply, ClusterReport, FrameWriter, Hello, PROTOCOL_MAX, PROTOCOL_TOPOLOGY, Request,
    RequestBody, Response, ResponseBody, Role, WireError, decode,
};
use tokio::time::error::Elapsed;
use tokio::time::timeout;
use tracing::debug;

use crate::inbox::message::ShardMessage;
use crate::state::NodeState;

/// How long a seed may take for a connection, or to decide a request.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two questions of a node that reaches no majority.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// Why a seed gave no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum SeedError {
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

impl SeedError {
    /// Whether a node runs at the address, though it refused the connection.
    pub(super) fn is_of_a_node(&self) -> bool {
        matches!(
            self,
            SeedError::Transport(TransportError::HandshakeRefused { .. } | TransportError::Tls { .. })
        )
    }
}

/// A connection to a node of any cluster.
pub(super) struct Seed {
    connection: Connection,
    number: u64,
}

impl Seed {
    pub(super) async fn connect(transport: &dyn Transport, addr: &str) -> Result<Seed, SeedError> {
        let mut connection = timeout(TIMEOUT, transport.dial(addr)).await??;
        let hello = Hello {
            protocol_min: PROTOCOL_TOPOLOGY,
            protocol_max: PROTOCOL_MAX,
            cluster: None,
            cluster_name: String::new(),
            dialled: None,
            role: Role::Client {},
        };
        handshake::initiate(&mut connection, &hello, TIMEOUT).await?;
        Ok(Seed { connection, number: 0 })
    }

    pub(super) async fn cluster_name(&mut self) -> Result<String, SeedError> {
        let ResponseBody::Ring(view) = self.call(RequestBody::Ring).await? else {
            return Err(SeedError::Unexpected);
        };
        Ok(view.cluster_name)
    }

    pub(super) async fn report(&mut self) -> Result<Box<ClusterReport>, SeedError> {
        let AdminReply::Cluster(report) = self.admin(Admin::Show).await? else {
            return Err(SeedError::Unexpected);
        };
        Ok(report)
    }

    pub(super) async fn admin(&mut self, request: Admin) -> Result<AdminReply, SeedError> {
        match self.call(RequestBody::Admin(Box::new(request))).await? {
            ResponseBody::Admin(reply) => Ok(*reply),
            _ => Err(SeedError::Unexpected),
        }
    }

    async fn call(&mut self, body: RequestBody) -> Result<ResponseBody, SeedError> {
        self.number += 1;
        let (mut writer, mut frames) = (FrameWriter::default(), Vec::new());
        let time_left_ms = TIMEOUT.as_millis() as u32;
        writer.push(&Request { number: self.number, time_left_ms, want_receipt: false, body })?;
        self.connection.sink.try_send(writer.finish()).map_err(|_| TransportError::Closed)?;
        timeout(2 * TIMEOUT, self.connection.source.recv(&mut frames)).await??;
        let message = frames.into_iter().flat_map(decode).next().ok_or(SeedError::Unexpected)??;
        match Response::try_from(message)?.body {
            ResponseBody::Refused(why) => Err(SeedError::Refused(why)),
            body => Ok(body),
        }
    }
}

/// Passes the topology and the addresses of a seed to shard 0.
pub(super) fn deliver(state: &NodeState, report: Box<ClusterReport>) {
    state.inboxes[0].push(ShardMessage::Event(Box::new(Event::TopologyUpdate(TopologyUpdate::Seed(report)))));
}

/// Asks the seeds in turn while this node reaches no majority: the members may have other addresses now. Their old addresses
/// are asked as well, since members may have swapped them. Never returns.
pub(super) async fn ask_without_majority(state: Arc<NodeState>, transport: Arc<dyn Transport>) {
    for attempt in 0_usize.. {
        tokio::time::sleep(ASK_EVERY).await;
        let (active, down) = (state.active_topology(), state.peer_health.down());
        let votes = active.topology.voters().iter().filter(|node| !down.contains(node)).count();
        if votes >= active.topology.votes_required() || state.is_isolated() {
            continue;
        }
        let missing = active.topology.members().iter().filter(|member| down.contains(&member.node));
        let old: Vec<String> = missing.flat_map(|member| state.addresses(&active, member)).collect();
        for addresses in [state.info.config.seeds(), &old].into_iter().filter(|list| !list.is_empty()) {
            let addr = &addresses[attempt % addresses.len()];
            match async { Seed::connect(&*transport, addr).await?.report().await }.await {
                Ok(report) if report.node == state.identity.node => {}
                Ok(report) if !state.info.lineages.guard().may_learn_from(&active.topology, report.node) => {}
                Ok(report) => deliver(&state, report),
                Err(why) => debug!(addr, %why, "no answer from a seed"),
            }
        }
    }
}
