//! Faults of the demo's nodes, and when the others detect them.

use std::time::{Duration, Instant};

use clap::Subcommand;
use quorate_client::Options;
use quorate_status::FaultAction;
use quorate_types::NodeId;

use crate::cluster::session::Session;
use crate::commands::demo::cluster::Cluster;
use crate::commands::shell::signals::Background;
use crate::output::text::{elapsed, micros};

/// Timeout until the others detect a start or a fault.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// `fault`
#[derive(Subcommand, Debug)]
pub enum Fault {
    /// Ends its threads as SIGKILL does: nothing is flushed, its sockets are reset
    #[command(visible_alias = "fail")]
    Kill { node: String },
    /// Starts it again from its disk, or for the first time after `topology add`
    #[command(visible_alias = "start")]
    Restart { node: String },
    /// Stops its threads with open sockets, as SIGSTOP does
    Pause { node: String },
    /// Continues it, as SIGCONT does
    Resume { node: String },
    /// Disconnects it from the other nodes; clients still reach it
    Isolate { node: String },
    /// Ends its fault, whichever it is
    Recover { node: String },
}

/// Whether the others see a node up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    Up,
    Down,
}

impl Fault {
    /// Injects the fault and waits until the other nodes detect it.
    pub fn inject(
        &self,
        cluster: &Cluster,
        session: &Session,
        background: &Background,
    ) -> Result<String, String> {
        let started = Instant::now();
        let (name, said, wanted) = self.apply(cluster, session)?;
        if working_peers(cluster, session, name).is_empty() {
            return Ok(format!("{said}; no other node is up"));
        }
        if session.node(name).is_err() {
            return Ok(format!("{said}; it is no longer a member"));
        }
        let noticed = background.unless_interrupted(seen_as(cluster, session, name, wanted));
        let word = if wanted == Liveness::Up { "up" } else { "down" };
        let after = elapsed(micros(started.elapsed()));
        Ok(match noticed.flatten() {
            Some(()) => format!("{said}; the others see it {word} after {after}"),
            None => format!("{said}; the others have not detected it yet"),
        })
    }

    /// Injects the fault. Returns the node, what was done, and how the others will see the node.
    fn apply(&self, cluster: &Cluster, session: &Session) -> Result<(&str, String, Liveness), String> {
        let (name, action) = match self {
            Fault::Restart { node } | Fault::Recover { node } if !cluster.names().contains(node) => {
                if !unstarted_members(cluster, session).contains(node) {
                    return Err(format!("no node {node:?}; for a new one, run `topology add {node}` first"));
                }
                return Ok((node, cluster.add(node)?, Liveness::Up));
            }
            Fault::Restart { node } if cluster.fault(node)? != Some(FaultAction::Fail) => {
                return Err(format!("{node} is running; `fault kill {node}` first"));
            }
            Fault::Resume { node } if cluster.fault(node)? != Some(FaultAction::Pause) => {
                return Err(format!("{node} is not paused"));
            }
            Fault::Kill { node } => (node, FaultAction::Fail),
            Fault::Pause { node } => (node, FaultAction::Pause),
            Fault::Isolate { node } => (node, FaultAction::Isolate),
            Fault::Recover { node } | Fault::Restart { node } | Fault::Resume { node } => {
                (node, FaultAction::Recover)
            }
        };
        let wanted = if action == FaultAction::Recover { Liveness::Up } else { Liveness::Down };
        Ok((name, cluster.apply(name, action)?, wanted))
    }
}

/// The members that were added to the topology, and that this demo has not started.
pub fn unstarted_members(cluster: &Cluster, session: &Session) -> Vec<String> {
    let members = session.view.iter().flat_map(|view| &view.nodes).map(|node| node.name.clone());
    members.filter(|name| !cluster.names().contains(name)).collect()
}

/// The members other than `name` that have no fault.
fn working_peers(cluster: &Cluster, session: &Session, name: &str) -> Vec<String> {
    let works = |other: &String| cluster.fault(other) == Ok(None) && session.node(other).is_ok();
    cluster.names().into_iter().filter(|other| other != name && works(other)).collect()
}

/// Waits until all nodes without a fault see `name` as `wanted`; if up, until it sees them too. `None`: timeout.
pub async fn seen_as(cluster: &Cluster, session: &Session, name: &str, wanted: Liveness) -> Option<()> {
    let give_up = Instant::now() + DETECTION_TIMEOUT;
    for peer in working_peers(cluster, session, name) {
        while liveness(session, &peer, name).await != Some(wanted)
            || wanted == Liveness::Up && liveness(session, name, &peer).await != Some(wanted)
        {
            if Instant::now() > give_up {
                return None;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Some(())
}

/// How node `from` sees node `to`; `None`: no answer.
async fn liveness(session: &Session, from: &str, to: &str) -> Option<Liveness> {
    let options = Options::default().coordinator(NodeId::of_name(from)).without_retries();
    let peers = session.client.status(&options).await.ok()?.value.peers;
    let peer = peers.iter().find(|peer| peer.node == NodeId::of_name(to))?;
    Some(if peer.alive { Liveness::Up } else { Liveness::Down })
}
