//! A connected client with the ring, the names in it, and the timeout of requests.
//!
//! Invariant: every verb reaches its cluster through [`Session::open`], so the global flags alone decide which cluster that is.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_client::{Client, ClientConfig, ClientError, Options};
use quorate_status::Topology;
use quorate_types::{CausalContext, Level, NodeId, Refusal};
use quorate_wire::{Datacenters, NodeStatus, RingView};

use crate::cli::{Global, RequestArgs};
use crate::cluster::connecting::{connect, connect_first, not_connected};
use crate::cluster::endpoints::{self, Endpoints};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::{self, Down, Explanation, RequestInfo};
use crate::output::text::{Names, age};

/// A runtime on the calling thread.
pub fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// Timeout of requests that only add details to an error.
const DETAILS_TIMEOUT: Duration = Duration::from_millis(500);

/// A connection to the cluster, with what commands need to name its nodes and to limit their waiting.
#[derive(Clone)]
pub struct Session {
    pub client: Client,
    pub endpoints: Endpoints,
    pub names: Names,
    /// The members of all data centres.
    pub view: Option<RingView>,
    pub timeout: Duration,
    /// How long to wait for a change of the topology, if the command line limits that.
    pub wait_max: Option<Duration>,
    /// How much of the time of `--wait` has passed until a node took the connection.
    pub waited: Duration,
    /// In the demo: how to restart a node, for error texts.
    pub restart: Option<&'static str>,
}

impl Session {
    /// Connects to the cluster that `global` and the working directory `here` name, or returns why that failed.
    pub async fn open(global: &Global, here: &Path) -> Result<Session, Answer> {
        Session::open_within(global, here, None).await
    }

    /// The same for a command that has the time `wait`, which it also gives to nodes that can't be reached yet.
    pub async fn open_within(
        global: &Global,
        here: &Path,
        wait: Option<Duration>,
    ) -> Result<Session, Answer> {
        let (mut endpoints, timeout, began) =
            (endpoints::find(global, here)?, global.timeout, Instant::now());
        let client = connect_first(&mut endpoints, global.local_datacenter.as_deref(), timeout, wait).await?;
        let mut session = Session {
            client,
            endpoints,
            names: Names::default(),
            view: None,
            timeout,
            wait_max: None,
            waited: wait.map_or(Duration::ZERO, |_| began.elapsed()),
            restart: None,
        };
        session.fetch_names(timeout).await;
        Ok(session)
    }

    /// Another client of the same data centre, with connections of its own and the settings that `configure` changes.
    pub async fn another_client(&self, configure: impl FnOnce(&mut ClientConfig)) -> Result<Client, Answer> {
        let client =
            connect(&self.endpoints, self.client.datacenter().as_deref(), self.timeout, configure).await;
        client.map_err(|error| not_connected(&error, &self.endpoints))
    }

    /// Fetches the names again; keeps the old ones without a quick answer.
    pub async fn refresh(&mut self) {
        self.fetch_names(DETAILS_TIMEOUT).await;
    }

    async fn fetch_names(&mut self, timeout: Duration) {
        if let Ok(reply) = self.client.datacenters(&Options::default().deadline(timeout)).await {
            (self.names, self.view) = (Names::of_datacenters(&reply.value), Some(reply.value.all));
        }
    }

    /// The current members, by data centre. A failure is reported as one of `verb`.
    pub async fn members(&self, verb: &'static str) -> Result<Datacenters, Answer> {
        let options = Options::default().deadline(self.timeout);
        Ok(self.call(RequestInfo::of(verb), self.client.datacenters(&options)).await?.value)
    }

    /// The agreed topology; `None` without an answer.
    pub async fn topology(&self, options: &Options) -> Option<Arc<Topology>> {
        Topology::of_view(self.client.topology(options).await.ok()?.value.topology, None).ok().map(Arc::new)
    }

    /// Whether the keyspace of `request` keeps concurrent values.
    pub async fn has_siblings(&self, request: &RequestArgs) -> Result<bool, ClientError> {
        let name = request.keyspace.as_deref().unwrap_or("default");
        let options = Options::default().deadline(self.timeout).keyspace(name).level(Level::One);
        let found = match self.client.topology(&options).await {
            // Without the permission to observe, a read of any key tells it.
            Err(ClientError::Rejected { reason: Refusal::Denied { .. }, .. }) => {
                let read = self.client.get_all("kvctl-probe", &CausalContext::default(), &options).await;
                read.map(|reply| reply.value.context.is_of_siblings())
            }
            shown => shown.map(|reply| {
                let mut specs = reply.value.topology.keyspaces.iter().map(|entry| &entry.spec);
                specs.any(|spec| spec.name == name && spec.policy.has_siblings())
            }),
        };
        // A user who may not read can only add values.
        if matches!(found, Err(ClientError::Rejected { .. })) { Ok(false) } else { found }
    }

    /// The options of a request at `level`, or an error for an unknown node or keyspace.
    pub fn options(&self, request: &RequestArgs, level: Option<Level>) -> Result<Options, Answer> {
        let mut options = Options::default().deadline(self.timeout);
        if let Some(level) = level {
            options = options.level(level);
        }
        if let Some(keyspace) = &request.keyspace {
            self.check_keyspace(keyspace)?;
            options = options.keyspace(keyspace);
        }
        if request.no_retry {
            options = options.without_retries();
        }
        if let Some(name) = &request.coordinator {
            options = options.coordinator(self.node(name)?);
        }
        Ok(options)
    }

    /// The node called `name`.
    pub fn node(&self, name: &str) -> Result<NodeId, Answer> {
        let nodes = self.view.iter().flat_map(|view| &view.nodes);
        let mut known: Vec<&str> = nodes.map(|node| node.name.as_str()).collect();
        known.sort_unstable();
        // Without a ring the names are unknown, but the number is a hash of the name.
        if known.is_empty() || known.contains(&name) {
            return Ok(NodeId::of_name(name));
        }
        Err(rejected(&format!("no node {name:?}; the nodes are {}", known.join(", "))))
    }

    /// Fails if the ring is known and has no keyspace `name`.
    pub fn check_keyspace(&self, name: &str) -> Result<(), Answer> {
        let Some(view) = &self.view else { return Ok(()) };
        let known: Vec<&str> = view.keyspaces.iter().map(|keyspace| keyspace.name.as_str()).collect();
        if known.contains(&name) {
            return Ok(());
        }
        Err(rejected(&format!("no keyspace {name:?}; the keyspaces are {}", known.join(", "))))
    }

    /// Awaits `call`. The answer for a failure names the nodes that are down, if that is the reason.
    pub async fn call<T>(
        &self,
        request: RequestInfo<'_>,
        call: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, Answer> {
        match call.await {
            Ok(reply) => Ok(reply),
            Err(error) => Err(self.failed(request, &error).await),
        }
    }

    /// The answer for a failed `request`.
    pub async fn failed(&self, request: RequestInfo<'_>, error: &ClientError) -> Answer {
        self.explain(request, error).await.into()
    }

    /// The parts of that answer.
    pub async fn explain(&self, request: RequestInfo<'_>, error: &ClientError) -> Explanation {
        let concerns_nodes = matches!(
            error,
            ClientError::Unavailable { .. }
                | ClientError::Indeterminate { .. }
                | ClientError::ReadTimedOut { .. }
        );
        let down = if concerns_nodes { self.down().await } else { Vec::new() };
        let explanation = failure::explain(request, error, &self.names, &down);
        let advice = match (error, self.restart) {
            (ClientError::NotConnected { .. }, Some(restart)) => restart,
            (ClientError::NotConnected { .. }, None) if !self.names.datacenters.is_empty() => {
                "`kvctl status`; reads and writes go to another data centre only with --local-datacenter DC"
            }
            _ => return explanation,
        };
        Explanation { advice: advice.to_owned(), ..explanation }
    }

    /// The nodes that are down according to any node; empty without an answer.
    pub async fn down(&self) -> Down {
        let status = self.client.status(&Options::default().deadline(DETAILS_TIMEOUT)).await;
        let Ok(NodeStatus { peers, .. }) = status.map(|reply| reply.value) else { return Vec::new() };
        let dead = peers.iter().filter(|peer| !peer.alive);
        dead.map(|peer| format!("{} down {}", self.names.name(peer.node), age(peer.since_ms))).collect()
    }
}

/// A request that kvctl refuses to send.
pub fn rejected(why: &str) -> Answer {
    let fields = serde_json::json!({ "result": "rejected", "error": why, "state": "nothing_sent" });
    Answer::failure(Exit::Usage, fields, format!("error: {why}\n  state: nothing was sent\n"))
}
