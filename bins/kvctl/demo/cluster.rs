//! The replicas of a demo, each by its name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_server::config::Config;
use quorate_server::{Replica, StartOptions, raise_descriptor_limit};

use crate::demo::resources::{Addrs, free_addrs};
use crate::text::with_causes;

/// A cluster inside this process.
pub struct Cluster {
    pub config: Config,
    pub file: PathBuf,
    /// `None`: killed.
    nodes: BTreeMap<String, Option<Node>>,
}

struct Node {
    replica: Replica,
    /// How long its start took.
    took: Duration,
    is_paused: bool,
}

impl Cluster {
    /// `count` nodes n1… with their data below `dir`, which also gets the `cluster.toml` that describes them.
    pub fn start(dir: &Path, count: u8) -> Result<Cluster, String> {
        // All nodes share it.
        raise_descriptor_limit();
        let file = dir.join("cluster.toml");
        let text = config_text(&file, count)?;
        std::fs::write(&file, text).map_err(|error| format!("can't write {}: {error}", file.display()))?;
        let config = Config::load(&file).map_err(|error| error.to_string())?;
        let mut cluster = Cluster { config, file, nodes: BTreeMap::new() };
        cluster.start_all()?;
        Ok(cluster)
    }

    /// All at one time: each has a disk to read.
    fn start_all(&mut self) -> Result<(), String> {
        let config = &self.config;
        let started: Vec<_> = std::thread::scope(|scope| {
            let starting: Vec<_> =
                config.nodes.iter().map(|node| scope.spawn(|| start(config, &node.id))).collect();
            let join = |start: std::thread::ScopedJoinHandle<'_, _>| {
                start.join().unwrap_or_else(|_| Err("a node's start panicked".into()))
            };
            starting.into_iter().map(join).collect()
        });
        for (node, started) in config.nodes.iter().zip(started) {
            self.nodes.insert(node.id.clone(), Some(started?));
        }
        Ok(())
    }

    /// Kills a node as SIGKILL does.  
    pub fn kill(&mut self, name: &str) -> Result<(), String> {
        let down = || format!("{name} is down already; `fault restart {name}` brings it back");
        self.node(name)?.take().ok_or_else(down)?.replica.kill();
        Ok(())
    }

    /// Starts a killed node from its disk; how long that took.
    pub fn restart(&mut self, name: &str) -> Result<Duration, String> {
        if self.node(name)?.is_some() {
            return Err(format!("{name} is running; `fault kill {name}` first"));
        }
        let node = start(&self.config, name)?;
        Ok(self.node(name)?.insert(node).took)
    }

    /// Stops a node's threads; its sockets stay open.
    pub fn pause(&mut self, name: &str) -> Result<(), String> {
        let node = self.node(name)?.as_mut().filter(|node| !node.is_paused);
        let node = node.ok_or_else(|| format!("{name} is not running"))?;
        node.replica.pause();
        node.is_paused = true;
        Ok(())
    }

    /// Continues a paused node.
    pub fn resume(&mut self, name: &str) -> Result<(), String> {
        let node = self.node(name)?.as_mut().filter(|node| node.is_paused);
        let node = node.ok_or_else(|| format!("{name} is not paused"))?;
        node.replica.resume();
        node.is_paused = false;
        Ok(())
    }

    fn node(&mut self, name: &str) -> Result<&mut Option<Node>, String> {
        let known = self.names().join(", ");
        self.nodes.get_mut(name).ok_or_else(|| format!("no node {name:?}; the nodes are {known}"))
    }

    /// Shuts all nodes down.
    pub fn end(self) {
        std::thread::scope(|scope| {
            for node in self.nodes.into_values().flatten() {
                scope.spawn(|| node.replica.shut_down());
            }
        });
    }

    /// The names of all nodes.
    pub fn names(&self) -> Vec<String> {
        self.nodes.keys().cloned().collect()
    }

    /// The nodes that run, and how long each took to start.
    pub fn started(&self) -> impl Iterator<Item = (&str, Duration)> {
        let alive = self.nodes.iter().filter_map(|(name, node)| Some((name.as_str(), node.as_ref()?)));
        alive.filter(|(_, node)| !node.is_paused).map(|(name, node)| (name, node.took))
    }
}

fn start(config: &Config, name: &str) -> Result<Node, String> {
    let started = Instant::now();
    let replica = Replica::start(config, name, &StartOptions::default())
        .map_err(|error| format!("{name} does not start: {}", with_causes(&error)))?;
    Ok(Node { replica, took: started.elapsed(), is_paused: false })
}

/// The configuration of `count` nodes on addresses that are free now; refused if `file` describes another cluster.
fn config_text(file: &Path, count: u8) -> Result<String, String> {
    if file.exists() {
        let earlier = Config::load(file).map_err(|error| error.to_string())?;
        let (name, nodes) = (&earlier.cluster.name, earlier.nodes.len());
        if name != "demo" || nodes != usize::from(count) {
            return Err(format!(
                "{} is of cluster {name:?} with {nodes} nodes; take another --dir, or --nodes {nodes} if it was a demo",
                file.display()
            ));
        }
    }
    let addrs = free_addrs(count).map_err(|error| format!("no free addresses: {error}"))?;
    let nodes: Vec<String> = (1..)
        .zip(&addrs)
        .map(|(k, Addrs { addr, resp, http })| {
            format!(
                "\n[[node]]\nid = \"n{k}\"\naddr = \"{addr}\"\nresp_addr = \"{resp}\"\nhttp_addr = \"{http}\"\ndata_dir = \"n{k}\"\n"
            )
        })
        .collect();
    let n = count.min(3);
    Ok(format!(
        "# Written by `kvctl demo` at every start.\n\
         [cluster]\nname = \"demo\"\n{}\n[[keyspace]]\nname = \"default\"\nn = {n}\n\n\
         # Small files: a demo should not fill a disk.\n[wal]\nsegment_bytes = \"4MiB\"\nwal_bytes_max = \"64MiB\"\n\n\
         [server]\ndrain_timeout = \"2s\"\n",
        nodes.concat()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_is_valid_for_every_number_of_nodes_and_another_cluster_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("cluster.toml");
        for count in 1..=9 {
            let text = config_text(&file, count).unwrap();
            let config = Config::parse(&text, dir.path()).unwrap();
            assert_eq!(
                (config.nodes.len(), config.keyspaces[0].n),
                (usize::from(count), usize::from(count.min(3)))
            );
        }
        std::fs::write(&file, config_text(&file, 4).unwrap()).unwrap();
        assert!(config_text(&file, 4).is_ok());
        let refused = config_text(&file, 3).unwrap_err();
        assert!(
            refused.contains("of cluster \"demo\" with 4 nodes; take another --dir, or --nodes 4"),
            "{refused}"
        );
    }
}
