//! Pauses the writes of serial keyspaces, so that the snapshots of all nodes have one state of each.
//!
//! A `Settle` request is answered when all earlier writes are on a majority of their replicas, with a number that changes whenever the
//! data does. If that number is the same after the snapshots as before, they are exact, whether or not the pause has held.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_client::{Client, ClientError, Options};
use quorate_membership::Topology;
use quorate_types::{KeyspaceId, NodeId, Refusal};
use quorate_wire::{KeyspaceSpec, Reply, RequestBody};
use tokio::runtime::Runtime;

use crate::bulk::{Transactions, execute, replies};
use crate::error::{Error, Refused, Unavailable};
use crate::intents::{self, Proof};
use crate::link::Link;
use crate::warning::Warning;

/// The replies of all nodes to a `Settle` request in one keyspace.
type States = Vec<Result<Vec<Reply>, Error>>;

/// Why snapshots may not have one state of a serial keyspace.
pub(crate) enum Inexact {
    /// All nodes have answered, and it was written meanwhile. A longer pause may help.
    Changed(Error),
    /// A node has not answered.
    Unknown(Error),
}

/// The serial keyspaces of a cluster, and the transactions in its other ones.
pub struct Pause {
    runtime: Runtime,
    client: Client,
    options: Options,
    keyspaces: RefCell<Vec<String>>,
    /// The epoch in which they were first listed, if the user may know it.
    epoch: Option<u64>,
    snapshots_took: Cell<Duration>,
    /// Those in the last snapshots. `None` if only the serial keyspaces matter.
    transactions: Cell<Option<Proof>>,
}

impl Pause {
    /// Asks the cluster which of its keyspaces are serial. `client` was connected on `runtime`, and `timeout` is for each request.
    pub fn new(runtime: Runtime, client: Client, timeout: Duration) -> Result<Pause, Error> {
        let options = Options::default().deadline(timeout);
        let (epoch, keyspaces) = runtime
            .block_on(serial_keyspaces(&client, &options))
            .map_err(|error| problem(&error, "the cluster"))?;
        Ok(Pause {
            runtime,
            client,
            options,
            keyspaces: keyspaces.into(),
            epoch,
            snapshots_took: Cell::default(),
            transactions: Cell::new(Some(Proof::Whole)),
        })
    }

    /// Lets the transactions of ordinary keyspaces go on.
    pub(crate) fn ignore_transactions(&self) {
        self.transactions.set(None);
    }

    /// Whether a longer pause may keep parts of transactions out of the snapshots.
    pub(crate) fn has_met_transactions(&self) -> bool {
        self.transactions.get() == Some(Proof::Running)
    }

    /// Says so if the last snapshots may have a part of a transaction.
    pub fn warning(&self) -> Option<Warning> {
        self.transactions.get().filter(|it| *it != Proof::Whole).map(|_| Warning::Transactions)
    }

    /// How long the last snapshots took, without the requests that begin and end their pause.
    pub fn snapshots_took(&self) -> Duration {
        self.snapshots_took.get()
    }

    /// Whether it has covered every keyspace that is serial in `epoch`. If one has become serial meanwhile, the next pause covers it.
    pub(crate) fn has_covered(&self, epoch: u64) -> bool {
        self.epoch == Some(epoch)
            || self.runtime.block_on(serial_keyspaces(&self.client, &self.options)).is_ok_and(|(_, names)| {
                let covered = self.keyspaces.replace(names);
                self.keyspaces.borrow().iter().all(|name| covered.contains(name))
            })
    }

    /// Runs `work`, which takes snapshots over `links`, while writes are held back for up to `pause_ms`. Returns its result, and
    /// whether the serial keyspaces stood still.
    pub(crate) fn during<T>(
        &self,
        links: &[Arc<Link>],
        pause_ms: u32,
        work: impl FnOnce() -> T,
    ) -> Result<(T, Result<(), Inexact>), Error> {
        if self.transactions.get().is_none() {
            return self.in_serial_keyspaces(links, pause_ms, work);
        }
        let (done, found) =
            intents::during(links, pause_ms, || self.in_serial_keyspaces(links, pause_ms, work));
        self.transactions.set(Some(found));
        done
    }

    fn in_serial_keyspaces<T>(
        &self,
        links: &[Arc<Link>],
        pause_ms: u32,
        work: impl FnOnce() -> T,
    ) -> Result<(T, Result<(), Inexact>), Error> {
        let done = self.begin(links, pause_ms).map(|before| {
            let (started, result) = (Instant::now(), work());
            self.snapshots_took.set(started.elapsed());
            (before, result)
        });
        // All nodes are asked, because one may have died.
        let after = self.settle(links, 0);
        let (before, result) = done?;
        let mut stood_still = Ok(());
        for ((name, before), after) in self.keyspaces.borrow().iter().zip(before).zip(after) {
            // The first request ends the pause, so the others may see new writes. One unchanged number is proof enough, because
            // it was read after all snapshots, and a number never comes back.
            if after.iter().any(|after| before.iter().all(|before| is_same(before, after))) {
                continue;
            }
            if let Some(problem) = after.into_iter().find_map(Result::err) {
                return Ok((result, Err(Inexact::Unknown(problem))));
            }
            let changed = Unavailable::Changed { keyspace: name.clone(), pause_ms };
            stood_still = Err(Inexact::Changed(changed.into()));
        }
        Ok((result, stood_still))
    }

    /// Begins the pause. Each node must answer, because it does so only when it has logged the last flush.
    fn begin(&self, links: &[Arc<Link>], pause_ms: u32) -> Result<Vec<States>, Error> {
        let all = self.settle(links, pause_ms);
        let problem = all.iter().flatten().find_map(|state| state.clone().err());
        problem.map_or(Ok(all), Err)
    }

    /// The states of each keyspace.
    fn settle(&self, links: &[Arc<Link>], pause_ms: u32) -> Vec<States> {
        let ask = async |name: &str, node: &str| {
            let options = self.options.clone().coordinator(NodeId::of_name(node));
            let what = format!("the serial keyspace {name} on {node}");
            let body = RequestBody::Settle { keyspace: KeyspaceId::of_name(name), journal: None, pause_ms };
            let output = execute(&self.client, body, &options).await;
            replies(output.map_err(|error| problem(&error, &what))?)
                .map_err(|why| Error::from(Unavailable::Pause { what, why }))
        };
        let keyspaces = self.keyspaces.borrow();
        let asked = keyspaces.iter().map(|name| join_all(links.iter().map(|link| ask(name, &link.node))));
        self.runtime.block_on(join_all(asked))
    }
}

fn is_same(a: &Result<Vec<Reply>, Error>, b: &Result<Vec<Reply>, Error>) -> bool {
    matches!((a, b), (Ok(a), Ok(b)) if a == b)
}

/// The names of the serial keyspaces, with the epoch of the topology if the user may see that.
async fn serial_keyspaces(
    client: &Client,
    options: &Options,
) -> Result<(Option<u64>, Vec<String>), ClientError> {
    if let Ok(reply) = client.topology(options).await
        && let Ok(topology) = Topology::of_view(reply.value.topology, None)
    {
        let serial = topology.goal().keyspaces.into_iter().filter(KeyspaceSpec::is_serial);
        return Ok((Some(topology.epoch()), serial.map(|spec| spec.name).collect()));
    }
    // The user may lack the permission to observe.
    let mut names = Vec::new();
    for keyspace in client.ring(options).await?.value.keyspaces {
        if Transactions::new(client, Some(&keyspace.name), options.clone()).is_serial().await? {
            names.push(keyspace.name);
        }
    }
    Ok((None, names))
}

fn problem(error: &ClientError, what: &str) -> Error {
    let (what, why) = (what.to_owned(), error.to_string());
    match error {
        ClientError::Rejected { reason: Refusal::Denied { .. }, .. } => {
            Refused::PauseDenied { what, why }.into()
        }
        _ => Unavailable::Pause { what, why }.into(),
    }
}
