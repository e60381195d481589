//! Pauses the writes of serial keyspaces, so that the snapshots of all nodes have one state of each.
//!
//! `KV.SETTLE` is answered when all earlier writes are on a majority of their replicas, with a number that changes whenever the
//! data does. If that number is the same after the snapshots as before, they are exact, whether or not the pause has held.

use futures_util::future::join_all;
use quorate_client::{ClientError, Options};
use quorate_commands::instruction;
use quorate_types::{NodeId, Refusal};
use quorate_wire::{KeyspaceSpec, Reply};
use tokio::runtime::Runtime;

use super::Problem;
use crate::cluster::session::Session;
use crate::cluster::transactions::{Transactions, replies};
use crate::output::exit::Exit;
use crate::output::failure;

const ADVICE: &str = "`kvctl status`, then again; with --no-pause, a serial keyspace may hold parts of transactions and collections";

/// The serial keyspaces of a cluster, and the nodes that take snapshots.
pub struct Pause {
    runtime: Runtime,
    session: Session,
    keyspaces: Vec<String>,
    nodes: Vec<NodeId>,
}

impl Pause {
    /// Asks the cluster which of its keyspaces are serial.
    pub fn new(runtime: Runtime, session: Session, nodes: Vec<NodeId>) -> Result<Pause, Problem> {
        let keyspaces =
            runtime.block_on(serial_keyspaces(&session)).map_err(|error| problem(&error, "the cluster"))?;
        Ok(Pause { runtime, session, keyspaces, nodes })
    }

    /// Runs `work` while writes are held back, for up to `pause_ms`. Returns its result, and whether the data stood still.
    pub fn during<T>(
        &self,
        pause_ms: u32,
        work: impl FnOnce() -> T,
    ) -> Result<(T, Result<(), Problem>), Problem> {
        // Each node is asked, because it answers only when it has logged the last flush.
        let before = self.settle(&self.nodes, pause_ms);
        let done = before.map(|before| (before, work()));
        let after = self.settle(&self.nodes[..1], 0);
        let (before, result) = done?;
        let compare = |after: Vec<Vec<Vec<Reply>>>| {
            let mut all = self.keyspaces.iter().zip(before).zip(after);
            all.find(|((_, before), after)| before.iter().any(|state| *state != after[0])).map_or(Ok(()), |((name, _), _)| {
                let why = format!("the serial keyspace {name} changed during the snapshots, which took longer than its pause of {pause_ms} ms");
                Err(Problem::new(Exit::Unavailable, why, ADVICE))
            })
        };
        Ok((result, after.and_then(compare)))
    }

    /// For each keyspace, the replies of all `nodes`.
    fn settle(&self, nodes: &[NodeId], pause_ms: u32) -> Result<Vec<Vec<Vec<Reply>>>, Problem> {
        let (session, command) = (&self.session, [instruction(["KV.SETTLE", &pause_ms.to_string()])]);
        let ask = async |name: &str, node: &NodeId| {
            let options = Options::default().deadline(session.timeout).coordinator(*node);
            let what = format!("the serial keyspace {name} on {}", session.names.name(*node));
            let output = Transactions::new(&session.client, Some(name), options).run_once(&command).await;
            replies(output.map_err(|error| problem(&error, &what))?)
                .map_err(|why| Problem::new(Exit::Unavailable, format!("can't pause {what}: {why}"), ADVICE))
        };
        let asked = self.keyspaces.iter().map(|name| join_all(nodes.iter().map(|node| ask(name, node))));
        self.runtime.block_on(join_all(asked)).into_iter().map(Result::from_iter).collect()
    }
}

async fn serial_keyspaces(session: &Session) -> Result<Vec<String>, ClientError> {
    let options = Options::default().deadline(session.timeout);
    if let Some(topology) = session.topology(&options).await {
        return Ok(topology
            .goal()
            .keyspaces
            .into_iter()
            .filter(KeyspaceSpec::is_serial)
            .map(|spec| spec.name)
            .collect());
    }
    // The user may lack the permission to observe.
    let mut names = Vec::new();
    for keyspace in session.client.ring(&options).await?.value.keyspaces {
        if Transactions::new(&session.client, Some(&keyspace.name), options.clone()).is_serial().await? {
            names.push(keyspace.name);
        }
    }
    Ok(names)
}

fn problem(error: &ClientError, what: &str) -> Problem {
    let why = format!("can't pause {what}: {error}");
    match error {
        ClientError::Rejected { reason: Refusal::Denied { .. }, .. } => {
            Problem::refused(why, failure::DENIED_ADVICE)
        }
        _ => Problem::new(Exit::Unavailable, why, ADVICE),
    }
}
