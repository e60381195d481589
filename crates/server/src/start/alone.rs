//! A node that is the only voter of its topology asks the other nodes that it was told of, before it serves.
//!
//! Its disk may be a copy from before the cluster grew, or belong to another cluster than its seeds.

use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use quorate_node::Topology;
use quorate_transport::Transport;
use quorate_types::NodeId;
use quorate_wire::SeedReport;
use tokio::task::JoinSet;
use tracing::warn;

use crate::error::{JoinError, StartError};
use crate::report::node_client::NodeClient;
use crate::state::security::Security;
use crate::state::thread::runtime;
use quorate_config::Address;
use quorate_config::Config;

/// How long it waits for an answer. The other nodes may be starting too.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(100);

/// The seeds and the listed nodes, without those that have the address of `node` in the configuration.
pub(super) fn others(config: &Config, node: NodeId) -> Vec<String> {
    let own =
        config.nodes.iter().find(|listed| listed.number() == node).and_then(|own| Address::of(&own.addr));
    let listed = config.nodes.iter().filter(|_| config.has_member_list()).map(|listed| &listed.addr);
    config.seeds().iter().chain(listed).filter(|addr| Address::of(addr) != own).cloned().collect()
}

/// The first answer with a later topology, if `saved` has no other voter than `node`, which will listen at `bound`.
///
/// # Errors
/// The node has run alone, and a seed is of another cluster: the node would seem to have joined.
pub(super) fn ask_others(
    config: &Config,
    (node, bound): (NodeId, SocketAddr),
    saved: &Topology,
    security: &Security,
) -> Result<Option<Box<SeedReport>>, StartError> {
    let others = others(config, node);
    if others.is_empty() || saved.voters() != [node] {
        return Ok(None);
    }
    let (runtime, mut asked, mut later) = (runtime()?, JoinSet::new(), None::<Box<SeedReport>>);
    for addr in others {
        let transport = security.transport();
        asked.spawn_on(async move { Some((ask(&*transport, &addr, bound).await?, addr)) }, runtime.handle());
    }
    // After a restore, a seed that still has its old disk must not prevent the start.
    let must_match =
        !config.has_member_list() && saved.members().len() == 1 && saved.restored_from().is_none();
    let answers = async {
        while let Some(answer) = asked.join_next().await {
            let Ok(Some((report, seed))) = answer else { continue };
            let theirs = &report.cluster.topology;
            if theirs.lineage.first() != saved.view().lineage.first() {
                if must_match {
                    return Err(JoinError::Separate { seed });
                }
            } else if theirs.epoch > saved.epoch() {
                later = Some(report);
                break;
            }
        }
        Ok(())
    };
    let answered = runtime.block_on(async { tokio::time::timeout(ANSWER_WITHIN, answers).await });
    // A name server that does not answer must not delay the start.
    runtime.shutdown_background();
    if answered.ok().transpose()?.is_none() {
        warn!(
            "not all other nodes of the configuration answer, so this node serves as the only member that it knows"
        );
    }
    Ok(later)
}

/// Asks until it has an answer. `None`: `addr` is another name for the node's own address.
async fn ask(transport: &dyn Transport, addr: &str, bound: SocketAddr) -> Option<Box<SeedReport>> {
    let name = addr.to_owned();
    let resolved = tokio::task::spawn_blocking(move || name.to_socket_addrs().map(Vec::from_iter)).await;
    if resolved.is_ok_and(|found| found.is_ok_and(|found| found.iter().all(|addr| is_own(*addr, bound)))) {
        return None;
    }
    loop {
        if let Ok(report) = async { NodeClient::connect(transport, addr).await?.report().await }.await {
            return Some(report);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A listener on all addresses has each one that this machine can bind.
fn is_own(addr: SocketAddr, bound: SocketAddr) -> bool {
    let is_local = || std::net::UdpSocket::bind((addr.ip(), 0)).is_ok();
    addr.port() == bound.port() && (addr.ip() == bound.ip() || bound.ip().is_unspecified() && is_local())
}
