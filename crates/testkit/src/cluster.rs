//! The nodes of a cluster in this process, and their faults.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use quorate_client::{Client, ClientConfig, ClientError, NodeId};
use quorate_server::config::{ByteSize, Config, NodeConfig, Origin};
use quorate_server::{Replica, StartOptions, raise_descriptor_limit};
use tempfile::TempDir;

use crate::{Addresses, Error};

const SETTLE_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A running cluster. Methods that take the name of a node panic if there is no such node.
pub struct Cluster {
    config: Config,
    /// The nodes that are not killed.
    running: BTreeMap<NodeId, Node>,
    /// The pairs that a partition separates, in both orders.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// After `running`, so that it is dropped when the nodes have ended.
    resources: Option<(TempDir, Addresses)>,
}

struct Node {
    replica: Replica,
    start_time: Duration,
    is_paused: bool,
}

impl Cluster {
    /// Nodes n1, n2 and so on, ready for requests. The keyspace `default` has up to three replicas and the level `QUORUM`.
    pub fn start(nodes: u8) -> Result<Cluster, Error> {
        Cluster::start_with(nodes, "")
    }

    /// [`Cluster::start`] with sections of a `cluster.toml`, such as `[resp]`. Any `[[keyspace]]` replaces the default one.
    pub fn start_with(nodes: u8, toml: &str) -> Result<Cluster, Error> {
        let (dir, addresses) = (TempDir::with_prefix("quorate-")?, Addresses::reserve(nodes)?);
        let has_keyspace = toml.lines().any(|line| line.trim_start().starts_with("[[keyspace]]"));
        let keyspace =
            if has_keyspace { String::new() } else { format!("[[keyspace]]\nn = {}\n", nodes.clamp(1, 3)) };
        let mut config = Config::parse(&[toml, &addresses.to_toml(), &keyspace].concat(), dir.path())?;
        // Few threads and small files: many tests run at once.
        config.server.shards = config.server.shards.max(1);
        if ["wal.segment_bytes", "limits.value_bytes_max"]
            .iter()
            .all(|key| config.origin(key) == Origin::Default)
        {
            config.wal.segment_bytes = ByteSize(4 << 20);
        }
        let mut cluster = Cluster::from_config(config)?;
        cluster.resources = Some((dir, addresses));
        cluster.settle()?;
        Ok(cluster)
    }

    /// Starts all nodes of `config`, without waiting until they are connected. Their data directories are kept.
    pub fn from_config(config: Config) -> Result<Cluster, Error> {
        // All nodes share it.
        raise_descriptor_limit();
        let started = in_threads(&config.nodes, |node| Ok((node.number(), start(&config, &node.id)?)));
        let running = started.into_iter().collect::<Result<_, Error>>()?;
        Ok(Cluster { config, running, cut: BTreeSet::new(), resources: None })
    }

    /// Its configuration, with the address and data directory of each node.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// A new client of all nodes. Needs a tokio runtime.
    pub async fn client(&self) -> Result<Client, ClientError> {
        Client::connect(ClientConfig::new(self.config.nodes.iter().map(|node| &node.addr))).await
    }

    /// `redis://HOST:PORT` of a node.
    pub fn redis_url(&self, node: &str) -> String {
        let listener = self.node(node).resp_addr.0.first();
        format!("redis://{}", listener.unwrap_or_else(|| panic!("{node} has no resp_addr")).addr)
    }

    /// `http://HOST:PORT` of a node: the API, and the dashboard.
    pub fn http_url(&self, node: &str) -> String {
        let addr = &self.node(node).http_addr;
        assert!(!addr.is_empty(), "{node} has no http_addr");
        format!("http://{addr}")
    }

    /// The server of a node, unless it is killed. [`Cluster::settle`] does not know of faults that are injected through it.
    pub fn replica(&self, node: &str) -> Option<&Replica> {
        self.running.get(&self.id(node)).map(|node| &node.replica)
    }

    /// How long the last start of a node took, unless it is killed.
    pub fn start_time(&self, node: &str) -> Option<Duration> {
        self.running.get(&self.id(node)).map(|node| node.start_time)
    }

    /// Ends a node, if it runs: nothing is flushed or answered, and its connections are reset.
    pub fn kill(&mut self, node: &str) {
        self.running.remove(&self.id(node));
    }

    /// Starts a node from its disk; kills it first if it runs. A partition stays in force.
    pub fn restart(&mut self, node: &str) -> Result<(), Error> {
        self.kill(node);
        let started = in_threads([node], |node| start(&self.config, node)).remove(0)?;
        self.running.insert(self.id(node), started);
        self.apply_partitions();
        Ok(())
    }

    /// Stops the threads of a node. Its connections stay open. Panics if it is killed.
    pub fn pause(&mut self, node: &str) {
        let node = self.running_mut(node);
        node.replica.pause();
        node.is_paused = true;
    }

    /// Ends a pause. Panics if the node is killed.
    pub fn resume(&mut self, node: &str) {
        let node = self.running_mut(node);
        node.replica.resume();
        node.is_paused = false;
    }

    /// Disconnects each node of `left` from each of `right`, in addition to earlier partitions. Clients reach all nodes.
    pub fn partition(&mut self, left: &[&str], right: &[&str]) {
        for (a, b) in left.iter().flat_map(|a| right.iter().map(move |b| (a, b))) {
            assert_ne!(a, b, "a node is on both sides of the partition");
            self.cut.extend([(self.id(a), self.id(b)), (self.id(b), self.id(a))]);
        }
        self.apply_partitions();
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.apply_partitions();
    }

    /// Waits until each node has detected which peers it can reach; without faults, until all are ready. A minute at most.
    ///
    /// Hints and repair may still be under way.
    pub fn settle(&self) -> Result<(), Error> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        while let Some(node) =
            self.running.values().find(|node| !node.is_paused && !self.is_settled(&node.replica))
        {
            if Instant::now() > deadline {
                return Err(Error::Unsettled { node: node.replica.name().to_owned() });
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Shuts all nodes down as SIGTERM does. Dropping the cluster kills them instead.
    pub fn shut_down(&mut self) {
        in_threads(std::mem::take(&mut self.running).into_values(), |node| node.replica.shut_down());
    }

    fn is_settled(&self, replica: &Replica) -> bool {
        let is_unreachable = |peer: &NodeId| {
            self.running.get(peer).is_none_or(|peer| peer.is_paused)
                || self.cut.contains(&(replica.node(), *peer))
        };
        let down: BTreeSet<NodeId> =
            self.config.nodes.iter().map(NodeConfig::number).filter(is_unreachable).collect();
        replica.peers_down() == down && (!down.is_empty() || replica.is_ready())
    }

    fn apply_partitions(&self) {
        for (id, node) in &self.running {
            node.replica.block_peers(self.cut.iter().filter(|(from, _)| from == id).map(|(_, to)| *to));
        }
    }

    fn node(&self, name: &str) -> &NodeConfig {
        self.config.node(name).unwrap_or_else(|| panic!("no node {name:?} in {self:?}"))
    }

    fn id(&self, name: &str) -> NodeId {
        self.node(name).number()
    }

    fn running_mut(&mut self, name: &str) -> &mut Node {
        self.running.get_mut(&self.id(name)).unwrap_or_else(|| panic!("{name} is killed; restart it first"))
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.config.nodes.iter().map(|node| (&node.id, &node.addr))).finish()
    }
}

fn start(config: &Config, node: &str) -> Result<Node, Error> {
    let began = Instant::now();
    let replica = Replica::start(config, node, &StartOptions::default())
        .map_err(|source| Error::Start { node: node.to_owned(), source: Box::new(source) })?;
    Ok(Node { replica, start_time: began.elapsed(), is_paused: false })
}

/// Runs `job` for all items at once, outside the caller's async runtime, in which a node can't start.
fn in_threads<T: Send, R: Send>(items: impl IntoIterator<Item = T>, job: impl Fn(T) -> R + Sync) -> Vec<R> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| job(item))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}
