//! The cluster of a demo: its configuration, and the faults that the shell and the dashboard inject.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use quorate_config::Config;
use quorate_http::{BoxFuture, DemoControls, Faults, Feed};
use quorate_status::{Event, EventKind, Fault, FaultAction};
use quorate_testkit::{Addresses, Replica, keyspace_in};
use quorate_types::NodeId;
use tokio::sync::watch;

use crate::cli::Demo;
use crate::cluster::session::Session;
use crate::commands::dashboard::new_feed;
use crate::commands::demo::samples;
use crate::output::text::{wall_ms, with_causes};

/// What all configuration files of a demo have before and after their nodes.
const CONFIG_START: &str = "# Written by `kvctl demo` at every start.\n[cluster]\nname = \"demo\"\n";
const CONFIG_END: &str = "\n# Small files: a demo should not fill a disk.\n\
                          [wal]\nsegment_bytes = \"4MiB\"\nwal_bytes_max = \"64MiB\"\n\n\
                          [server]\ndrain_timeout = \"2s\"\n";

/// A cluster inside this process.
pub struct Cluster {
    pub config: Config,
    pub file: PathBuf,
    /// The events of the dashboard.
    pub feed: Arc<Feed>,
    /// Whether the sample load is on; `None` if the demo has no samples.
    pub load: Option<watch::Sender<bool>>,
    /// Locked while a fault is injected, by the shell or the dashboard.
    groups: Mutex<Vec<Group>>,
    /// This and `names` are not in `groups`, so that the dashboard does not wait for a node's start.
    faults: Mutex<BTreeMap<String, Fault>>,
    names: Mutex<Vec<String>>,
    /// The round trip between data centres, and the names of those that are cut off.
    round_trip: Duration,
    cut_off: Mutex<BTreeSet<String>>,
}

/// The nodes of one configuration file: the founders, or one node that was added later.
struct Group {
    nodes: quorate_testkit::Cluster,
    _addresses: Addresses,
}

impl Group {
    /// Writes the configuration `text` to `file`, and starts its nodes.
    fn start(file: &Path, text: &str, addresses: Addresses) -> anyhow::Result<Group> {
        std::fs::write(file, text).with_context(|| format!("can't write {}", file.display()))?;
        let nodes = quorate_testkit::Cluster::from_config(load_config(file)?)?;
        Ok(Group { nodes, _addresses: addresses })
    }
}

impl Cluster {
    /// The nodes that `args` asks for, with their data below `dir`, which also gets the `cluster.toml` that describes them.
    pub fn start(dir: &Path, args: &Demo) -> anyhow::Result<Cluster> {
        let file = dir.join("cluster.toml");
        let (mut text, addresses) = config_text(&file, args.node_count(), &args.datacenters())?;
        check_serial(&file, args)?;
        if args.serial {
            let table = keyspace_table("default", args.node_count(), &args.datacenters());
            text = text.replace(&table, &made_serial(&table));
        }
        if args.has_samples() {
            text += &keyspace_table(samples::KEYSPACE, args.node_count(), &args.datacenters());
            text += "ordered = true\n";
            text += &made_serial(&keyspace_table(samples::QUEUES, args.node_count(), &args.datacenters()));
            text.extend(["\n[resp]\ndatabases = \"", samples::QUEUES, "\"\n"]);
        }
        let founders = Group::start(&file, &text, addresses)?;
        let config = founders.nodes.config().clone();
        let names = Mutex::new(config.nodes.iter().map(|node| node.id.clone()).collect());
        let cluster = Cluster {
            config,
            file,
            feed: new_feed(),
            load: args.has_samples().then(|| watch::Sender::new(true)),
            groups: vec![founders].into(),
            faults: Mutex::default(),
            names,
            round_trip: args.rtt.unwrap_or_default(),
            cut_off: Mutex::default(),
        };
        cluster.update_links(&lock(&cluster.groups));
        Ok(cluster)
    }

    /// Starts a member that is not a founder, with the other nodes as its seeds. Returns what was done.
    pub fn add(&self, name: &str, session: &Session) -> anyhow::Result<String> {
        let mut groups = lock(&self.groups);
        let others = groups.iter().flat_map(|group| &group.nodes.config().nodes);
        let seeds: Vec<&str> = others.map(|node| node.addr.as_str()).collect();
        let addresses = reserve(1)?;
        let node = addresses.to_toml().replace("id = \"n1\"", &format!("id = {name:?}"));
        let mut node = node.replace("data_dir = \"n1\"", &format!("data_dir = \"added-{name}\""));
        let datacenter = session.names.datacenters.get(&NodeId::of_name(name));
        node.extend(datacenter.map(|name| format!("datacenter = {name:?}\n")));
        let text = format!("{CONFIG_START}seeds = {seeds:?}\njoin_timeout = \"10s\"\n{node}{CONFIG_END}");
        groups.push(Group::start(&self.file_of_added(name), &text, addresses)?);
        self.update_links(&groups);
        lock(&self.names).push(name.to_owned());
        Ok(format!("{name} started"))
    }

    /// Whether [`Cluster::add`] has started this node, perhaps in an earlier demo with the same directory.
    pub fn was_added(&self, name: &str) -> bool {
        self.file_of_added(name).exists()
    }

    fn file_of_added(&self, name: &str) -> PathBuf {
        self.file.with_file_name(format!("added-{name}.toml"))
    }

    /// Injects a fault or ends it. Returns what was done, or why nothing was. Blocks while a node starts or ends.
    pub fn apply(&self, name: &str, action: FaultAction) -> Result<String, String> {
        let mut groups = lock(&self.groups);
        let fault = self.fault(name)?;
        let group = groups.iter_mut().find(|group| group.nodes.config().node(name).is_some());
        let nodes = &mut group.expect("`fault` has found the node").nodes;
        let done = match (action, fault, nodes.replica(name)) {
            (FaultAction::Recover, None, _) => return Err(format!("{name} has no fault")),
            (FaultAction::Recover, _, None) => {
                nodes.restart(name).map_err(|error| with_causes(&error))?;
                &format!("back from its disk in {}ms", nodes.start_time(name).unwrap_or_default().as_millis())
            }
            (FaultAction::Recover, active, Some(node)) => {
                node.resume();
                if active == Some(FaultAction::Pause) { "resumed" } else { "no longer isolated" }
            }
            (FaultAction::Fail, _, Some(_)) => {
                nodes.kill(name);
                "killed: nothing was flushed, its sockets were reset"
            }
            (FaultAction::Pause, None, Some(node)) => {
                node.pause();
                "paused, its sockets are open"
            }
            (FaultAction::Isolate, None, Some(node)) => {
                node.isolate();
                "isolated: clients reach it, other nodes don't"
            }
            (_, active, _) => {
                let state = active.unwrap_or(FaultAction::Fail).state();
                return Err(format!("{name} is {state} already; `fault recover {name}` brings it back"));
            }
        };
        self.update_links(&groups);
        match action {
            FaultAction::Recover => lock(&self.faults).remove(name),
            kind => lock(&self.faults).insert(name.to_owned(), Fault { kind, until_ms: None }),
        };
        let event = if action == FaultAction::Fail { "killed: its data stays on disk" } else { done };
        self.feed.log(Event::of_node(wall_ms(), EventKind::Fault, name, format!("{name} {event}")));
        Ok(format!("{name} {done}"))
    }

    /// Adds an event about the whole cluster to the dashboard.
    pub fn log(&self, kind: EventKind, text: String) {
        self.feed.log(Event { at_ms: wall_ms(), kind, node: None, text });
    }

    /// Whether a cut between data centres separates two running nodes.
    pub fn are_apart(&self, one: &str, other: &str) -> bool {
        replicas(&lock(&self.groups)).any(|node| node.name() == one && node.blocks(NodeId::of_name(other)))
    }

    fn update_links(&self, groups: &[Group]) {
        let cut_off = self.cut_datacenters();
        replicas(groups).for_each(|node| node.set_datacenter_links(self.round_trip, &cut_off));
    }

    /// The fault of a node, or an error if there is no such node.
    pub fn fault(&self, name: &str) -> Result<Option<FaultAction>, String> {
        let names = self.names();
        if !names.iter().any(|known| known == name) {
            return Err(format!("no node {name:?}; the nodes are {}", names.join(", ")));
        }
        Ok(lock(&self.faults).get(name).map(|fault| fault.kind))
    }

    /// Shuts all nodes down.
    pub fn end(&self) {
        let mut groups = lock(&self.groups);
        // So that no late request starts a node again.
        lock(&self.faults).clear();
        for group in groups.iter_mut() {
            group.nodes.shut_down();
        }
    }

    /// The Redis addresses of the founders that have no fault.
    pub fn redis_addrs(&self) -> Vec<String> {
        let sound = self.config.nodes.iter().filter(|node| self.fault(&node.id) == Ok(None));
        sound.flat_map(|node| &node.resp_addr.0).map(|listener| listener.addr.clone()).collect()
    }

    /// The names of all nodes.
    pub fn names(&self) -> Vec<String> {
        lock(&self.names).clone()
    }

    /// The nodes that are not killed, and how long each took to start.
    pub fn started(&self) -> Vec<(String, Duration)> {
        let groups = lock(&self.groups);
        let nodes = groups
            .iter()
            .flat_map(|group| group.nodes.config().nodes.iter().map(move |node| (group, &node.id)));
        nodes.filter_map(|(group, name)| Some((name.clone(), group.nodes.start_time(name)?))).collect()
    }
}

impl Faults for Cluster {
    fn duration_max(&self) -> Option<Duration> {
        None
    }

    fn active(&self) -> BTreeMap<String, Fault> {
        lock(&self.faults).clone()
    }

    fn possible(&self, _: &str) -> Vec<FaultAction> {
        FaultAction::FAULTS.into()
    }

    fn inject(
        self: Arc<Self>,
        node: String,
        action: FaultAction,
        _: Duration,
    ) -> BoxFuture<'static, Result<String, String>> {
        let applied = tokio::task::spawn_blocking(move || self.apply(&node, action));
        Box::pin(async { applied.await.map_err(|error| error.to_string())? })
    }
}

impl DemoControls for Cluster {
    fn cut_datacenters(&self) -> Vec<String> {
        lock(&self.cut_off).iter().cloned().collect()
    }

    fn cut_off(&self, datacenter: &str) {
        if lock(&self.cut_off).insert(datacenter.to_owned()) {
            self.log(
                EventKind::Fault,
                format!("data centre {datacenter} was cut off; clients still reach it"),
            );
        }
        self.update_links(&lock(&self.groups));
    }

    fn heal(&self) -> bool {
        let healed = std::mem::take(&mut *lock(&self.cut_off));
        for datacenter in &healed {
            self.log(EventKind::Fault, format!("the cut of data centre {datacenter} was healed"));
        }
        self.update_links(&lock(&self.groups));
        !healed.is_empty()
    }

    fn sample_keyspace(&self) -> Option<&str> {
        self.load.as_ref().map(|_| samples::KEYSPACE)
    }

    fn has_load(&self) -> bool {
        self.load.as_ref().is_some_and(|is_on| *is_on.borrow())
    }

    fn start_load(&self) {
        if self.load.as_ref().is_some_and(|is_on| !is_on.send_replace(true)) {
            self.log(EventKind::Node, "the sample load was started".to_owned());
        }
    }

    fn stop_load(&self) {
        if self.load.as_ref().is_some_and(|is_on| is_on.send_replace(false)) {
            self.log(EventKind::Node, "the sample load was stopped".to_owned());
        }
    }
}

fn replicas(groups: &[Group]) -> impl Iterator<Item = &Replica> {
    groups.iter().flat_map(|Group { nodes, .. }| {
        nodes.config().nodes.iter().filter_map(|node| nodes.replica(&node.id))
    })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The text of its error includes the cause, so that is not kept as a source.
fn load_config(file: &Path) -> anyhow::Result<Config> {
    Config::load(file).map_err(|error| anyhow!("{error}"))
}

/// Addresses for `count` nodes. They have Sentinel ports unless the environment sets `resp.cluster`, which excludes those.
fn reserve(count: u8) -> anyhow::Result<Addresses> {
    let addresses = Addresses::reserve(count).context("no free addresses")?;
    Ok(if std::env::var_os("KV__RESP__CLUSTER").is_some() { addresses } else { addresses.with_sentinels() })
}

/// The configuration of `count` nodes on addresses that are free now; refused if `file` describes another cluster.
fn config_text(file: &Path, count: u8, datacenters: &[(&str, u8)]) -> anyhow::Result<(String, Addresses)> {
    if file.exists() {
        let earlier = load_config(file)?;
        let (name, nodes) = (&earlier.cluster.name, earlier.nodes.len());
        let places: Vec<&str> = earlier.nodes.iter().map(|node| earlier.datacenter(&node.id)).collect();
        let mut sizes: Vec<_> =
            places.chunk_by(PartialEq::eq).map(|same| (same[0], same.len() as u8)).collect();
        sizes.retain(|(name, _)| earlier.node(&format!("{name}1")).is_some());
        let flag = size_flag(nodes, &sizes);
        if name != "demo" || flag != size_flag(count.into(), datacenters) {
            bail!(
                "{} is of cluster {name:?} with {nodes} nodes; take another --dir, or {flag} if it was a demo",
                file.display()
            );
        }
    }
    let addresses = reserve(count)?;
    let nodes = if datacenters.is_empty() { addresses.to_toml() } else { addresses.to_toml_in(datacenters) };
    let keyspace = keyspace_table("default", count, datacenters);
    Ok((format!("{CONFIG_START}{nodes}{keyspace}{CONFIG_END}"), addresses))
}

/// Refuses a kept directory whose keyspace is not of the kind that `args` asks for.
fn check_serial(file: &Path, args: &Demo) -> anyhow::Result<()> {
    let Ok(earlier) = std::fs::read_to_string(file) else { return Ok(()) };
    if earlier.contains("serial = true") == args.serial {
        return Ok(());
    }
    let (was, change) = if args.serial { ("without", "leave out") } else { ("with", "add") };
    Err(anyhow!("{} is of a demo {was} --serial; take another --dir, or {change} --serial", file.display()))
}

/// The configuration of a keyspace with up to three copies in each data centre.
fn keyspace_table(name: &str, count: u8, datacenters: &[(&str, u8)]) -> String {
    match datacenters {
        [] => format!("\n[[keyspace]]\nname = {name:?}\nn = {}\n", count.min(3)),
        _ => format!("\n{}name = {name:?}\n", keyspace_in(datacenters)),
    }
}

/// The `table` of a keyspace, changed to a serial one, which has no home.
fn made_serial(table: &str) -> String {
    let lines = table.lines().filter(|line| !line.starts_with("home"));
    lines.chain(["serial = true\n"]).collect::<Vec<_>>().join("\n")
}

/// The flag that starts a demo with these nodes.
fn size_flag(nodes: usize, datacenters: &[(&str, u8)]) -> String {
    let sizes: Vec<String> = datacenters.iter().map(|(name, nodes)| format!("{name}:{nodes}")).collect();
    if sizes.is_empty() { format!("--nodes {nodes}") } else { format!("--datacenters {}", sizes.join(",")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_is_valid_for_every_number_of_nodes_and_another_cluster_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("cluster.toml");
        for count in 1..=9 {
            let (text, _) = config_text(&file, count, &[]).unwrap();
            let config = Config::parse(&text, dir.path()).unwrap();
            assert_eq!(
                (config.nodes.len(), config.keyspaces[0].n),
                (usize::from(count), usize::from(count.min(3)))
            );
        }
        std::fs::write(&file, config_text(&file, 4, &[]).unwrap().0).unwrap();
        assert!(config_text(&file, 4, &[]).is_ok());
        let refused = config_text(&file, 3, &[]).unwrap_err().to_string();
        assert!(
            refused.contains("of cluster \"demo\" with 4 nodes; take another --dir, or --nodes 4"),
            "{refused}"
        );
    }
}
