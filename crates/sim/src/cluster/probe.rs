//! Access to the inside of a cluster, for the tests of single rules of a node. No plan uses it, and it is not stable.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy};
use quorate_node::{Effects, Event, FinishedSpan, Shard, ShardConfig, SlowAnswer, Topology};
use quorate_ring::{Member, Ring};
use quorate_store::Hint;
use quorate_transport::memory::LinkFaults;
use quorate_types::{Generation, NodeId};
use quorate_wire::{KeyspaceSpec, PeerMessage, Purpose};

use super::tasks::Task;
use super::{Cluster, ClusterSpec, Datacenters, Membership, node_id};

/// Settings that a [`ClusterSpec`] can't express. Shards have the defaults of a real node, not those of the tuning.
#[derive(Clone)]
pub struct Setup {
    /// The seed of the ring.
    pub hash_seed: u64,
    /// The policy of the only keyspace, `default`.
    pub policy: KeyspacePolicy,
    /// Slower responses are slow requests.
    pub slow_after: Duration,
    /// Changes the configuration of each shard.
    pub tune: fn(&mut ShardConfig),
}

impl Setup {
    pub(super) fn shard_config(&self, config: &ShardConfig) -> ShardConfig {
        let own = CoordinatorConfig::new(config.node);
        let coordinator = CoordinatorConfig { slow_after: Some(self.slow_after), ..own };
        let mut config = ShardConfig::new(coordinator, config.generation, config.shard, config.shards);
        (self.tune)(&mut config);
        config
    }
}

/// What shards have reported or sent, apart from responses.
#[derive(Default)]
pub struct Output {
    /// Finished spans, with the number of their node.
    pub spans: Vec<(usize, FinishedSpan)>,
    /// Reports of slow requests.
    pub slow: Vec<SlowAnswer>,
    /// The purpose of each write that a node has sent to another.
    pub writes_sent: Vec<Purpose>,
}

pub(super) struct Probe {
    pub setup: Setup,
    /// The `[[keyspace]]` entries of each node from its next start on.
    pub entries: BTreeMap<usize, Vec<KeyspaceSpec>>,
    /// The nodes whose logs are held, each with the end of its sync if that is due.
    pub held_logs: BTreeMap<usize, Option<Task>>,
    output: Output,
}

impl Probe {
    pub fn note(&mut self, k: usize, out: &Effects) {
        self.output.spans.extend(out.spans.iter().map(|span| (k, span.clone())));
        self.output.slow.extend_from_slice(&out.slow);
        for (_, message) in &out.sends {
            if let PeerMessage::Writes(batch) = message {
                self.output.writes_sent.extend(batch.writes.iter().map(|write| write.purpose));
            }
        }
    }
}

#[doc(hidden)]
impl Cluster {
    /// [`Cluster::start`] with `setup` instead of the keyspaces of `spec` and its settings of shards.
    pub fn start_probed(seed: u64, mut spec: ClusterSpec, setup: Setup) -> Cluster {
        let members: Vec<Member> = (1..=spec.nodes).map(|k| Member::new(node_id(k), 1.0, None)).collect();
        let keyspace = KeyspaceSpec::new("default", setup.policy.clone());
        let ring = Ring::build(setup.hash_seed, &members, &[(keyspace.id, setup.policy.n)]);
        let ring = Arc::new(ring.expect("there are enough nodes"));
        let entries = (1..=spec.nodes).map(|k| (k, vec![keyspace.clone()])).collect();
        let listed = Topology::listed(ring, vec![keyspace], |node| (node.to_string(), String::new()));
        let config = setup.shard_config(&spec.shard_config(NodeId(0), Generation(0), 0, 1));
        spec.tuning.purge_delay_ms = config.repair.purge_delay.as_millis() as u64;
        let (membership, datacenters) = (Membership::default(), Datacenters::default());
        let mut cluster = Cluster::new(seed, spec, listed, membership, datacenters, LinkFaults::default());
        let (held_logs, output) = Default::default();
        cluster.probe = Some(Box::new(Probe { setup, entries, held_logs, output }));
        cluster.start_all();
        cluster
    }

    fn probe(&mut self) -> &mut Probe {
        self.probe.as_mut().expect("the cluster was started with a probe")
    }

    /// The output since the last call.
    pub fn take_output(&mut self) -> Output {
        std::mem::take(&mut self.probe().output)
    }

    /// Sets the `[[keyspace]]` entries of node `k` from its next start on.
    pub fn set_keyspace_entries(&mut self, k: usize, entries: Vec<KeyspaceSpec>) {
        self.probe().entries.insert(k, entries);
    }

    /// No sync of the log of node `k` ends before [`Cluster::release_log`], also after a restart.
    pub fn hold_log(&mut self, k: usize) {
        self.probe().held_logs.entry(k).or_default();
    }

    /// Undoes [`Cluster::hold_log`].
    pub fn release_log(&mut self, k: usize) {
        if let Some(synced) = self.probe().held_logs.remove(&k).flatten() {
            self.kernel.at(self.kernel.now(), synced);
        }
    }

    /// The shards of node `k`; none while it is down.
    pub fn running_shards(&self, k: usize) -> &[Shard] {
        self.replicas[k].shards()
    }

    /// The shards of node `k`, which runs, to change what a server sets.
    pub fn running_shards_mut(&mut self, k: usize) -> &mut [Shard] {
        self.replicas[k].running_mut().shards_mut()
    }

    /// Passes an event to all shards of node `k`.
    pub fn feed(&mut self, k: usize, event: impl Fn() -> Event) {
        self.host(k).1.feed_all(event);
    }

    /// Node `k`, which runs, finds a hint on its disk.
    pub fn add_hint(&mut self, k: usize, target: NodeId, hint: &Hint) {
        self.in_process(k, |process, host| process.hints.add(host, &process.disk, target, hint));
    }

    /// Resets the link that a shard of node `from` has dialled to the shard with the same number of node `to`.
    pub fn reset_link(&mut self, from: usize, to: usize, shard: usize) {
        self.links.reset_link(&mut self.kernel, &mut self.replicas, (from, shard), (to, shard));
    }
}
