//! Ends a start among members of a release with which this one can't serve, before anything is written.
//!
//! The node would get no link, and after its first write it could no longer go back to their release. Only a cluster whose
//! stored floor is below [`PROTOCOL_MIN`] can have such a member. One that does not answer now is refused when it dials.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_membership::{Saved, Topology};
use quorate_store::disk;
use quorate_transport::{Transport, TransportError, handshake};
use quorate_types::{Generation, NodeId};
use quorate_wal::Io;
use quorate_wire::{HandshakeRefusal, Hello, PROTOCOL_MAX, PROTOCOL_MIN, Role, release_of};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::alone;
use super::setup::NodeSetup;
use crate::error::{JoinError, StartError};
use crate::state::security::Security;
use crate::state::thread::runtime;
use quorate_config::Config;

/// How long it waits for a node that neither answers nor refuses the connection.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// Asks the nodes that the configuration or the data directory names.
pub(super) fn check(
    config: &Config,
    setup: &NodeSetup,
    io: &dyn Io,
    security: &Security,
) -> Result<(), StartError> {
    // The recovery reports a file that can't be read.
    let payload = disk::read_topology(io, &setup.data_dir).ok().flatten();
    let saved = payload.and_then(|payload| Saved::decode(&payload, None).ok());
    if saved.as_ref().is_some_and(|saved| !admits_older(&saved.topology)) {
        return Ok(());
    }
    let mut names = BTreeMap::new();
    for addr in alone::others(config, setup.node) {
        let listed = config.nodes.iter().find(|listed| listed.addr == addr);
        names.insert(addr, listed.map_or("a seed", |listed| &listed.id).to_owned());
    }
    if let Some(saved) = &saved {
        let reported = |node| Some(saved.contacts.get(&node)?.contact.endpoints.addr.clone());
        names.extend(other_members(&saved.topology, setup.node, reported));
    }
    if names.is_empty() {
        return Ok(());
    }
    let runtime = runtime()?;
    let asked = runtime.block_on(ask_all(&security.transport(), setup.node, names));
    // A name server that does not answer must not delay the start.
    runtime.shutdown_background();
    Ok(asked?)
}

/// Whether a node with which this one can't serve may be a member.
pub(super) fn admits_older(topology: &Topology) -> bool {
    topology.stored_floor() < PROTOCOL_MIN
}

/// The address and the name of each member but `own`. An address that a member has `reported` is more recent than the topology's.
pub(super) fn other_members(
    topology: &Topology,
    own: NodeId,
    reported: impl Fn(NodeId) -> Option<String>,
) -> BTreeMap<String, String> {
    let others =
        topology.members().iter().filter(|member| member.node != own && !topology.is_lost(member.node));
    others
        .map(|member| (reported(member.node).unwrap_or_else(|| member.addr.clone()), member.name.clone()))
        .collect()
}

/// Fails if the node at one of these addresses is too old. `names` has what the error calls each.
pub(super) async fn ask_all(
    transport: &Arc<dyn Transport>,
    own: NodeId,
    names: BTreeMap<String, String>,
) -> Result<(), JoinError> {
    let mut asked = JoinSet::new();
    for (addr, member) in names {
        let transport = Arc::clone(transport);
        asked.spawn(async move {
            let protocol = timeout(ANSWER_WITHIN, older_protocol(&*transport, own, &addr)).await.ok()??;
            Some(JoinError::OlderMember { member, addr, release: release_of(protocol.into()) })
        });
    }
    while let Some(answer) = asked.join_next().await {
        answer.ok().flatten().map_or(Ok(()), Err)?;
    }
    Ok(())
}

/// The newest protocol of the node at `addr`, if that is below [`PROTOCOL_MIN`].
///
/// It dials as a peer, because a client might need a login. Every release checks the protocol first, and then refuses the shard,
/// which no node has. So no link comes up.
async fn older_protocol(transport: &dyn Transport, node: NodeId, addr: &str) -> Option<u16> {
    let role = Role::Peer {
        node,
        generation: Generation(0),
        connection: 0,
        from_shard: 0,
        to_shard: u16::MAX,
        shards: 1,
        ring_hash: 0,
    };
    let hello = Hello { protocol_max: PROTOCOL_MAX | quorate_wire::IS_FOUNDED, ..Hello::new(role) };
    let mut connection = transport.dial(addr).await.ok()?;
    match handshake::initiate(&mut connection, &hello, ANSWER_WITHIN).await {
        Err(TransportError::HandshakeRefused {
            refusal: HandshakeRefusal::ProtocolMismatch { ours_max, .. },
            ..
        }) => Some(ours_max).filter(|newest| *newest < PROTOCOL_MIN),
        _ => None,
    }
}
