//! Nodes that join, move and leave.

use std::process::Stdio;

use quorate_client::Options;
use quorate_types::Level;
use quorate_wire::ClusterReport;

use super::{Cluster, Launch, PACE, Spec, node_id};

const KEYS: usize = 100;

impl Cluster {
    /// A founded cluster with the keys of [`Cluster::assert_keys`].
    pub fn with_keys(spec: &Spec) -> Cluster {
        let cluster = Cluster::start(spec);
        cluster.await_members(&cluster.running());
        cluster.write_keys();
        cluster
    }

    pub fn write_keys(&self) {
        for i in 0..KEYS {
            self.put(1, &format!("key-{i}"), &format!("value-{i}"), Level::All).expect("written");
        }
    }

    /// Reads all keys through replica `k`, from one copy and from all.
    pub fn assert_keys(&self, k: usize) {
        let client = self.client_of(&[k]).expect("it answers");
        for (i, level) in (0..KEYS).flat_map(|i| [(i, Level::One), (i, Level::All)]) {
            let options = Options::default().level(level).coordinator(node_id(k));
            let read = self.block_on(client.get(format!("key-{i}"), &options)).expect("answered").value;
            let quorate_client::Read::Found(record) = read else { panic!("key-{i} at {level}: {read:?}") };
            assert_eq!(record.value, Some(format!("value-{i}").into()));
        }
    }

    /// One more node, with these flags and no file. It does not run yet.
    pub fn add_node(&mut self, flags: &str) -> usize {
        let k = self.nodes() + 1;
        let settings = [("KV__WAL__SEGMENT_BYTES", "4MiB"), ("KV__SERVER__SHARDS", "1")];
        let environment = settings.map(|(name, value)| (name.into(), value.into())).into();
        self.addrs.push(self.listener(k, 7381));
        self.replicas.push(None);
        self.launches.push(Launch { has_no_file: true, environment, ..Launch::default() });
        self.set_flags(k, flags);
        k
    }

    /// `flags` are separated by blanks; `@.2:7381` stands for an address of n2.
    pub fn set_flags(&mut self, k: usize, flags: &str) {
        self.launch(k).arguments =
            self.addresses.translate(flags).split_whitespace().map(Into::into).collect();
    }

    pub fn set_variable(&mut self, k: usize, name: &str, value: &str) {
        self.launch(k).environment.push((name.into(), value.into()));
    }

    /// Where replica `k` is expected from now on; `@.2:7381` stands for an address of n2.
    pub fn set_addr(&mut self, k: usize, addr: &str) {
        self.addrs[k - 1] = self.addresses.translate(addr);
    }

    pub fn edit_config(&self, edit: impl FnOnce(String) -> String) {
        let text = std::fs::read_to_string(self.config()).expect("written before");
        std::fs::write(self.config(), edit(text)).expect("written");
    }

    /// Kills replica `k` and deletes its data.
    pub fn destroy(&mut self, k: usize) {
        self.kill(k);
        std::fs::remove_dir_all(self.data_dir(k)).expect("removed");
    }

    pub fn running(&self) -> Vec<usize> {
        (1..=self.nodes()).filter(|k| self.pid(*k).is_some()).collect()
    }

    /// Runs `kvctl` with these words at the running replicas; it must succeed.
    pub fn change(&self, line: &str) {
        let endpoints = self.running().iter().map(|k| self.addr(*k)).collect::<Vec<_>>().join(",");
        let line = format!("--endpoints {endpoints} --timeout 1m {}", self.addresses.translate(line));
        let ran = self.kvctl(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(ran.code, 0, "{line}: {ran:?}\n{}", self.logs());
    }

    /// The cluster as replica `k` sees it.
    pub fn report(&self, k: usize) -> Option<ClusterReport> {
        let options = Options::default().coordinator(node_id(k)).without_retries();
        self.block_on(self.client_of(&[k])?.topology(&options)).ok().map(|reply| reply.value)
    }

    /// A counter of replica `k`.
    pub fn counter(&self, k: usize, name: &str) -> Option<u64> {
        self.status(k)?.counters.into_iter().find(|(counter, _)| counter == name).map(|(_, value)| value)
    }

    /// Whether a checkpoint has the whole log of node `k`.
    pub fn is_checkpointed(&self, k: usize) -> bool {
        self.status(k).is_some_and(|status| status.wal.replay_lsn == status.wal.appended_lsn)
    }

    /// Waits until exactly these replicas are members, see each other, and have their copies and no others.
    pub fn await_members(&self, ks: &[usize]) {
        let mut expected: Vec<_> = ks.iter().map(|k| node_id(*k)).collect();
        expected.sort_unstable();
        let is_settled = |report: ClusterReport| {
            let registered = report
                .topology
                .members
                .iter()
                .zip(&report.gossip)
                .filter(|(member, row)| member.disk.is_some() && member.disk == row.disk);
            report.moves.partitions == 0
                && report.gossip.len() == ks.len()
                && registered.map(|(member, _)| &member.node).eq(&expected)
        };
        for &k in ks {
            self.poll(20 * PACE, &format!("n{k} has settled with the members {ks:?}"), || {
                // A report takes milliseconds of the node's time, which would show in measured latencies.
                let counters = ["partitions_to_move", "partitions_behind", "surplus_copies"];
                counters.iter().all(|name| self.counter(k, name) == Some(0))
                    && self.report(k).is_some_and(is_settled)
            });
            self.await_peers_up(k, ks.len() - 1);
        }
    }

    pub fn await_log(&self, k: usize, text: &str) {
        self.await_that(&format!("n{k} logs {text:?}"), || {
            std::fs::read_to_string(self.log(k)).is_ok_and(|log| log.contains(text))
        });
    }

    /// Starts another process for replica `k`, which must exit with this code and text.
    pub fn assert_refused(&self, k: usize, code: i32, text: &str) {
        let mut child =
            self.command(k).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
        if std::io::Read::read(child.stdout.as_mut().expect("piped"), &mut [0]).expect("read") > 0 {
            child.kill().expect("it has printed its ready line");
        }
        let output = child.wait_with_output().expect("reaped");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && said.contains(text), "{}: {said}", output.status);
    }
}
