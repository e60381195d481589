//! The nodes of a cluster in this process, and their faults.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use quorate_client::{ByteSize, Client, ClientConfig, ClientError, Credentials, NodeId};
use quorate_config::{Config, NodeConfig};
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
    /// The data centres that are cut off from all others.
    cut_off: Vec<String>,
    /// The round trip between data centres.
    round_trip: Duration,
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
        let addresses = Addresses::reserve(nodes)?;
        let keyspace = format!("[[keyspace]]\nn = {}\n", nodes.clamp(1, 3));
        Cluster::start_on(&[toml, &addresses.to_toml()].concat(), &keyspace, addresses)
    }

    /// [`Cluster::start_with`] for data centres with these numbers of nodes: eu1, eu2 and so on in `eu`. The default keyspace
    /// is that of [`keyspace_in`].
    pub fn start_datacenters(datacenters: &[(&str, u8)], toml: &str) -> Result<Cluster, Error> {
        let nodes = datacenters.iter().try_fold(0, |sum: u8, (_, nodes)| sum.checked_add(*nodes));
        let addresses =
            Addresses::reserve(nodes.ok_or_else(|| io::Error::other("there are addresses for 255 nodes"))?)?;
        let toml = [toml, &addresses.to_toml_in(datacenters)].concat();
        Cluster::start_on(&toml, &keyspace_in(datacenters), addresses)
    }

    fn start_on(toml: &str, default_keyspace: &str, addresses: Addresses) -> Result<Cluster, Error> {
        let dir = TempDir::with_prefix("quorate-")?;
        let has_keyspace = toml.lines().any(|line| line.trim_start().starts_with("[[keyspace]]"));
        let mut config =
            Config::parse(&[toml, if has_keyspace { "" } else { default_keyspace }].concat(), dir.path())?;
        // Few threads and small files: many tests run at once.
        config.server.shards = config.server.shards.max(1);
        if !config.is_set("wal.segment_bytes") && !config.is_set("limits.value_bytes_max") {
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
        Ok(Cluster {
            config,
            running,
            cut: BTreeSet::new(),
            cut_off: Vec::new(),
            round_trip: Duration::ZERO,
            resources: None,
        })
    }

    /// Its configuration, with the address and data directory of each node.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// A new client of all nodes. Needs a tokio runtime.
    pub async fn client(&self) -> Result<Client, ClientError> {
        Client::connect(self.client_config()).await
    }

    /// A new client in this data centre. That of [`Cluster::client`] is in the first.
    pub async fn client_in(&self, datacenter: &str) -> Result<Client, ClientError> {
        Client::connect_in(datacenter, self.client_config(), &Credentials::default()).await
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

    /// Disconnects a data centre from all others. Clients reach all nodes. Panics if no node is configured to be in it.
    pub fn cut_off(&mut self, datacenter: &str) {
        let exists = self.config.nodes.iter().any(|node| self.config.datacenter(&node.id) == datacenter);
        assert!(exists, "no data centre {datacenter:?} in {self:?}");
        self.cut_off.push(datacenter.to_owned());
        self.apply_partitions();
    }

    /// Delays the messages between nodes of different data centres. Those of clients are not delayed.
    pub fn set_round_trip(&mut self, round_trip: Duration) {
        self.round_trip = round_trip;
        self.apply_partitions();
    }

    /// Ends all partitions, also between data centres.
    pub fn heal(&mut self) {
        self.cut_off.clear();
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

    fn client_config(&self) -> ClientConfig {
        ClientConfig::new(self.config.nodes.iter().map(|node| &node.addr))
    }

    fn is_settled(&self, replica: &Replica) -> bool {
        let is_unreachable =
            |peer: &NodeId| self.running.get(peer).is_none_or(|peer| peer.is_paused) || replica.blocks(*peer);
        let down: BTreeSet<NodeId> =
            self.config.nodes.iter().map(NodeConfig::number).filter(is_unreachable).collect();
        replica.peers_down() == down && (!down.is_empty() || replica.is_ready() && replica.is_founded())
    }

    fn apply_partitions(&self) {
        for (id, node) in &self.running {
            node.replica.block_peers(self.cut.iter().filter(|(from, _)| from == id).map(|(_, to)| *to));
            node.replica.set_datacenter_links(self.round_trip, &self.cut_off);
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

/// The `[[keyspace]]` table of `default` for data centres with these numbers of nodes. It has up to three copies in each, its
/// home in the first, and the level `LOCAL_QUORUM`.
pub fn keyspace_in(datacenters: &[(&str, u8)]) -> String {
    let copies: Vec<String> =
        datacenters.iter().map(|(name, nodes)| format!("{name:?} = {}", nodes.min(&3))).collect();
    let (copies, home) = (copies.join(", "), datacenters.first().map_or("", |(name, _)| name));
    format!(
        "[[keyspace]]\ncopies = {{ {copies} }}\nhome = {home:?}\nread = \"LOCAL_QUORUM\"\nwrite = \"LOCAL_QUORUM\"\n"
    )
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
        let ended = threads.into_iter().map(thread::ScopedJoinHandle::join);
        ended.map(|ended| ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}
