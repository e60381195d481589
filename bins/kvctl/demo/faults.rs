//! Faults of the demo's nodes, and when the others detect them.

use std::time::{Duration, Instant};

use clap::Subcommand;
use quorate_client::Options;
use quorate_types::NodeId;

use crate::demo::cluster::Cluster;
use crate::demo::signals::Background;
use crate::session::Session;
use crate::text::{elapsed, micros};

/// Timeout until the others detect a fault.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// `fault`
#[derive(Subcommand, Debug)]
pub enum Fault {
    /// Ends its threads as SIGKILL does: nothing is flushed, its sockets are reset
    Kill { node: String },
    /// Starts it again from its disk
    Restart { node: String },
    /// Stops its threads with open sockets, as SIGSTOP does
    Pause { node: String },
    /// Continues it, as SIGCONT does
    Resume { node: String },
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
        cluster: &mut Cluster,
        session: &Session,
        background: &Background,
    ) -> Result<String, String> {
        let started = Instant::now();
        let (name, said, wanted) = match self {
            Fault::Kill { node } => {
                cluster.kill(node)?;
                (node, "killed: nothing was flushed, its sockets were reset".to_owned(), Liveness::Down)
            }
            Fault::Restart { node } => {
                let took = cluster.restart(node)?;
                (node, format!("back from its disk in {}ms", took.as_millis()), Liveness::Up)
            }
            Fault::Pause { node } => {
                cluster.pause(node)?;
                (node, "paused, its sockets are open".to_owned(), Liveness::Down)
            }
            Fault::Resume { node } => {
                cluster.resume(node)?;
                (node, "resumed".to_owned(), Liveness::Up)
            }
        };
        if cluster.started().all(|(running, _)| running == name) {
            return Ok(format!("{name} {said}; no other node is up"));
        }
        let noticed = background.unless_interrupted(seen_as(session, name, wanted, DETECTION_TIMEOUT));
        let word = if wanted == Liveness::Up { "up" } else { "down" };
        let after = elapsed(micros(started.elapsed()));
        Ok(match noticed.flatten() {
            Some(()) => format!("{name} {said}; the others see it {word} after {after}"),
            None => format!("{name} {said}; the others have not detected it yet"),
        })
    }
}

/// Waits until all other nodes that answer see `name` as `wanted`, and it answers itself if wanted up.
pub async fn seen_as(session: &Session, name: &str, wanted: Liveness, within: Duration) -> Option<()> {
    let give_up = Instant::now() + within;
    while !is_seen_as(session, NodeId::of_name(name), wanted).await {
        if Instant::now() > give_up {
            return None;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Some(())
}

async fn is_seen_as(session: &Session, node: NodeId, wanted: Liveness) -> bool {
    let mut witnesses = 0;
    for (number, _) in session.client.nodes() {
        let Some(number) = number else { continue };
        if number == node && wanted == Liveness::Down {
            continue;
        }
        let options = Options::default().coordinator(number).deadline(POLL_INTERVAL * 10).without_retries();
        match session.client.status(&options).await {
            Ok(_) if number == node => {}
            Ok(reply) => {
                let peer = reply.value.peers.into_iter().find(|peer| peer.node == node);
                if peer.is_some_and(|peer| peer.alive != (wanted == Liveness::Up)) {
                    return false;
                }
                witnesses += 1;
            }
            Err(_) if number == node => return false,
            // Other nodes that are down or paused don't count.
            Err(_) => {}
        }
    }
    witnesses > 0 || session.client.nodes().len() == 1
}
