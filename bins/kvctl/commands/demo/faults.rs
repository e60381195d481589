//! Faults of the demo's nodes, and when the others detect them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Subcommand;
use quorate_client::Options;
use quorate_http::DemoControls as _;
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
    #[command(flatten)]
    Node(NodeFault),
    /// Disconnects a data centre from the others; clients still reach it
    Cut {
        #[arg(value_name = "DC")]
        datacenter: String,
    },
    /// Connects all data centres again
    Heal,
}

#[derive(Subcommand, Debug)]
pub enum NodeFault {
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
        let datacenters: BTreeSet<&str> = session.names.datacenters.values().map(String::as_str).collect();
        let said = match self {
            Fault::Node(fault) => return fault.inject(cluster, session, background),
            _ if datacenters.is_empty() => {
                return Err(
                    "there is only one data centre; start the demo with --datacenters eu:3,us:3".to_owned()
                );
            }
            Fault::Cut { datacenter } if datacenters.contains(datacenter.as_str()) => {
                cluster.cut_off(datacenter);
                format!("{datacenter} is cut off until `fault heal`")
            }
            Fault::Cut { datacenter } => {
                return Err(format!(
                    "no data centre {datacenter:?}; they are {}",
                    Vec::from_iter(datacenters).join(", ")
                ));
            }
            Fault::Heal if cluster.heal() => "the data centres are connected again".to_owned(),
            Fault::Heal => {
                return Err(
                    "no data centre is cut off; `fault recover NODE` ends the fault of a node".to_owned()
                );
            }
        };
        let detected = async {
            for name in working_members(cluster, session) {
                seen_as(cluster, session, &name, Liveness::Up).await?;
            }
            Some(())
        };
        Ok(match background.unless_interrupted(detected).flatten() {
            Some(()) => format!("{said}; all nodes see that after {}", elapsed(micros(started.elapsed()))),
            None => format!("{said}; not all nodes have detected it yet"),
        })
    }
}

impl NodeFault {
    fn inject(
        &self,
        cluster: &Cluster,
        session: &Session,
        background: &Background,
    ) -> Result<String, String> {
        let started = Instant::now();
        let (name, said, wanted) = self.apply(cluster, session)?;
        if working_members(cluster, session).iter().all(|other| other == name) {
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
            NodeFault::Restart { node } | NodeFault::Recover { node } if !cluster.names().contains(node) => {
                if !unstarted_members(cluster, session).contains(node) {
                    return Err(format!("no node {node:?}; for a new one, run `topology add {node}` first"));
                }
                let added = cluster.add(node, session).map_err(|error| format!("{error:#}"))?;
                return Ok((node, added, Liveness::Up));
            }
            NodeFault::Restart { node } if cluster.fault(node)? != Some(FaultAction::Fail) => {
                return Err(format!("{node} is running; `fault kill {node}` first"));
            }
            NodeFault::Resume { node } if cluster.fault(node)? != Some(FaultAction::Pause) => {
                return Err(format!("{node} is not paused"));
            }
            NodeFault::Kill { node } => (node, FaultAction::Fail),
            NodeFault::Pause { node } => (node, FaultAction::Pause),
            NodeFault::Isolate { node } => (node, FaultAction::Isolate),
            NodeFault::Recover { node } | NodeFault::Restart { node } | NodeFault::Resume { node } => {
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

/// The members that have no fault.
fn working_members(cluster: &Cluster, session: &Session) -> Vec<String> {
    let works = |other: &String| cluster.fault(other) == Ok(None) && session.node(other).is_ok();
    cluster.names().into_iter().filter(works).collect()
}

/// Waits until all nodes without a fault see `name` as `wanted`; if up, until it sees them too. Those beyond a cut must
/// see it down. `None`: timeout.
pub async fn seen_as(cluster: &Cluster, session: &Session, name: &str, wanted: Liveness) -> Option<()> {
    let give_up = Instant::now() + DETECTION_TIMEOUT;
    for peer in working_members(cluster, session).into_iter().filter(|peer| peer != name) {
        let wanted = if cluster.are_apart(&peer, name) { Liveness::Down } else { wanted };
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
