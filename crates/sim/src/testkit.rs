//! A cluster in virtual time for the tests of applications: no socket, file or thread, and the same run for the same seed.
//!
//! Time passes only in requests and in [`Cluster::run_for`]. For programs that connect with a client, `quorate-testkit` has
//! the same faults with real sockets.
//!
//! ```
//! use std::time::Duration;
//! use quorate_sim::testkit::{Cluster, Level};
//!
//! let mut cluster = Cluster::start(7, 3);
//! cluster.kill("n3");
//! assert!(cluster.put("n1", "cart", "apples", Level::Quorum).is_written());
//! cluster.restart("n3");
//! cluster.run_for(Duration::from_secs(5));
//!
//! // n3 has caught up: alone, it answers at ONE, but not at QUORUM.
//! cluster.partition(&["n3"], &["n1", "n2"]);
//! assert_eq!(cluster.get("n3", "cart", Level::One), Ok(Some("apples".into())));
//! assert!(cluster.get("n3", "cart", Level::Quorum).is_err());
//!
//! cluster.heal();
//! cluster.run_for(Duration::from_secs(5));
//! assert!(cluster.delete("n3", "cart", Level::All).is_written());
//! assert_eq!(cluster.get("n2", "cart", Level::One), Ok(None));
//! ```

use std::time::Duration;

pub use quorate_types::{Level, ReadOutcome, WriteOutcome};
pub use quorate_wire::Failure;

use crate::cluster;
pub use crate::cluster::{ClusterSpec, KeyspaceKind, WriteResult};

/// A simulated cluster of nodes n1, n2 and so on.
///
/// Methods panic if there is no node of a name. Requests also panic if their coordinator is killed or paused.
#[derive(Debug)]
pub struct Cluster(cluster::Cluster);

impl Cluster {
    /// Connected nodes with up to three replicas of each key, which repair every 10 s as real ones do.
    pub fn start(seed: u64, nodes: usize) -> Cluster {
        let mut spec = ClusterSpec { nodes, ..ClusterSpec::default() };
        spec.keyspaces[0].n = nodes.min(3);
        spec.tuning.repair_interval_ms = 10_000;
        Cluster::start_with(seed, spec)
    }

    /// The cluster of `spec`; requests use its first keyspace. Panics if [`ClusterSpec::check`] fails.
    pub fn start_with(seed: u64, spec: ClusterSpec) -> Cluster {
        Cluster(cluster::Cluster::start(seed, spec))
    }

    /// Writes through `node`, and waits for the outcome.
    pub fn put(&mut self, node: &str, key: &str, value: &str, level: Level) -> WriteResult {
        self.0.put(self.coordinator(node), key, value, level)
    }

    /// Deletes through `node`, and waits for the outcome.
    pub fn delete(&mut self, node: &str, key: &str, level: Level) -> WriteResult {
        self.0.delete(self.coordinator(node), key, level)
    }

    /// The value that a read through `node` returns; `None` if the key is absent or deleted.
    pub fn get(&mut self, node: &str, key: &str, level: Level) -> Result<Option<String>, Failure> {
        match self.0.get(self.coordinator(node), key, level)? {
            ReadOutcome::Found { record } => {
                Ok(record.value.map(|value| String::from_utf8_lossy(&value).into()))
            }
            ReadOutcome::NotFound { .. } | ReadOutcome::Deleted { .. } => Ok(None),
        }
    }

    /// The names of the replicas of `key`.
    pub fn replicas_of(&self, key: &str) -> Vec<String> {
        self.0.replicas_of(key.as_bytes()).iter().map(|k| format!("n{k}")).collect()
    }

    /// Lets virtual time pass.
    pub fn run_for(&mut self, time: Duration) {
        self.0.run_for(time);
    }

    /// Ends a node as SIGKILL does, if it runs.
    pub fn kill(&mut self, node: &str) {
        let k = self.number(node);
        if self.0.is_up(k) {
            self.0.kill(k);
        }
    }

    /// Starts a node from its disk; kills it first if it runs. It connects to its peers as time passes.
    pub fn restart(&mut self, node: &str) {
        self.kill(node);
        self.0.restart(self.number(node));
    }

    /// Stops a node as SIGSTOP does. Panics if it is killed.
    pub fn pause(&mut self, node: &str) {
        self.0.pause(self.running(node));
    }

    /// Ends a pause. Panics if the node is killed.
    pub fn resume(&mut self, node: &str) {
        self.0.resume(self.running(node));
    }

    /// Drops all messages between the nodes of `left` and those of `right`, in addition to earlier partitions.
    pub fn partition(&mut self, left: &[&str], right: &[&str]) {
        let [left, right] =
            [left, right].map(|side| side.iter().map(|node| self.number(node)).collect::<Vec<_>>());
        self.0.partition(&left, &right);
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.0.heal_all();
    }

    /// The whole simulator, with faults of disks, clocks and links. Node n1 has the number 1 there.
    pub fn simulator(&mut self) -> &mut cluster::Cluster {
        &mut self.0
    }

    fn number(&self, node: &str) -> usize {
        let nodes = self.0.spec().nodes;
        let found = (1..=nodes).find(|k| node == format!("n{k}"));
        found.unwrap_or_else(|| panic!("no node {node:?}; the nodes are n1 to n{nodes}"))
    }

    fn running(&self, node: &str) -> usize {
        let k = self.number(node);
        assert!(self.0.is_up(k), "{node} is killed; restart it first");
        k
    }

    fn coordinator(&self, node: &str) -> usize {
        let k = self.running(node);
        assert!(!self.0.is_paused(k), "{node} is paused and would never answer; resume it first");
        k
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_evicts_because_of_its_kind_and_not_because_its_name_begins_with_cache() {
        let keeps_first_key = |kind| {
            let mut spec = ClusterSpec::default().with_nodes(1).with_n(1);
            spec.keyspaces[0].name = "cached_pages".to_owned();
            spec.keyspaces[0].kind = kind;
            let mut cluster = Cluster::start_with(1, spec);
            for key in 0..12 {
                assert!(cluster.put("n1", &key.to_string(), &"x".repeat(8_192), Level::All).is_written());
            }
            cluster.run_for(Duration::from_secs(7));
            cluster.get("n1", "0", Level::All).unwrap().is_some()
        };
        assert!(keeps_first_key(KeyspaceKind::Ordinary));
        assert!(!keeps_first_key(KeyspaceKind::Cache));
    }
}
