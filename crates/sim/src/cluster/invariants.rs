//! Invariants that are checked after every tick, from messages and log records alone.
//!
//! Clients notice a broken rule only if further faults happen to expose it. For example, a write that is acknowledged
//! before its sync is lost only if the power fails just then. These checks report the early acknowledgement itself, so
//! far fewer seeds are needed to find the bug.
//!
//! | | | |
//! |---|---|---|
//! | T1 | all nodes have the same topology of one epoch, unless it comes from their configurations and these differ | here |
//! | T2 | an acknowledged write is durable at its level in every replica set; no read is answered across a change of replicas | [`requests`] |
//! | T3 | a copy is complete only after pulls from all replicas that are not lost; only a node in no set drops its copy | [`copies`] |
//! | T4 | a step is decided by a majority of the disks that the topology names, or by all members | [`votes`] |
//! | T5 | an incomplete copy only answers reads that ask every replica | [`requests`] |
//! | C3 | a promise never falls, and no new write passes below it | [`promises`] |
//! | C5 | a combined, direct or prepared change writes only what a full round could have written | [`single_steps`], [`journals`] |
//! | J2 | a committed write of a serial keyspace is in its journal or on a majority; no record has another state | [`journals`] |
//! | M5 to M7 | an intent shows in no answer; a commit has one ballot, and stays until its intents are resolved | [`intents`] |
//! | P1 | a bucket is purged only after all its replicas that are not set aside were sealed for `purge_delay`; no pull outlasts that | [`copies`] |
//! | P2 | no read returns a value whose deletion was purged without a member | [`purged`] |
//! | V1, V2 | a keyspace becomes serial with equal replicas; afterwards only committed puts change its records | [`conversions`] |
//! | X1 | no step examines more records than a bound that does not depend on its partition | here |

mod conversions;
mod copies;
mod intents;
mod journals;
mod levels;
mod logged;
mod promises;
mod purged;
mod requests;
mod single_steps;
mod votes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_node::{ActiveTopology, CrossShardMessage, Effects, LinkId, Topology, TopologyInvalid};
use quorate_ring::Ring;
use quorate_store::Store;
use quorate_store::log::{self, LogEntry};
use quorate_types::{BucketId, KeyVote, KeyspaceId, Mono, NodeId, PartitionId, Version};
use quorate_wire::{PeerMessage, Request};

use super::links::{Links, Route};
use super::members::Topologies;
use super::node_id;
use super::replica::Replicas;
use super::tasks::ShardId;
use conversions::Converted;
use intents::Intents;
use journals::Journals;
pub(crate) use journals::Written;
use logged::Logged;
use promises::Promises;
use purged::Purged;

pub(crate) use levels::counted_groups;

/// A link and the id of a read on it.
type ReadId = (LinkId, u64);

/// One bug often shows in every partition, so later violations are dropped.
const VIOLATIONS_MAX: usize = 16;

/// Twice what a step of anti-entropy may read. Tests with large partitions set a lower bound.
const STEP_RECORDS_MAX: u64 = 32_768;

/// Shows each message, log entry and answer to the checks that it concerns. It never changes a replica.
#[derive(Default)]
pub(crate) struct Invariants {
    observed: Observed,
    converted: Option<Converted>,
    copies: copies::Copies,
    pub intents: Intents,
    pub journals: Journals,
    pub promises: Promises,
    pub purged: Purged,
    requests: requests::Requests,
    single_steps: single_steps::SingleSteps,
    votes: votes::Votes,
    /// These checks assume one history, so they end when a backup is restored.
    have_ended: bool,
}

/// The state that the checks share.
#[derive(Default)]
struct Observed {
    topologies: Topologies,
    logged: Logged,
    purge_delay: Duration,
    violations: Vec<String>,
}

/// What a check may read, and where it reports.
pub(crate) struct Context<'a> {
    now: Mono,
    replicas: &'a Replicas,
    topologies: &'a BTreeMap<u64, Arc<Topology>>,
    ring: &'a Ring,
    logged: &'a Logged,
    purge_delay: Duration,
    violations: &'a mut Vec<String>,
}

impl Observed {
    fn context<'a>(&'a mut self, now: Mono, replicas: &'a Replicas) -> Context<'a> {
        let Observed { ref topologies, ref logged, purge_delay, ref mut violations } = *self;
        let (topologies, ring) = (topologies.by_epoch(), topologies.newest().ring());
        Context { now, replicas, topologies, ring, logged, purge_delay, violations }
    }
}

impl Context<'_> {
    fn violated(&mut self, what: String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(what);
        }
    }

    /// Whether this is the number of the votes of a keyspace, which may have been dropped since.
    fn holds_votes(&self, number: KeyspaceId) -> bool {
        self.topologies.values().any(|topology| topology.keyspace(number.for_votes()).is_some())
    }

    fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.ring.token(key).partition()
    }

    fn bucket_of(&self, keyspace: KeyspaceId, key: &[u8]) -> BucketId {
        BucketId { keyspace, partition: self.partition_of(key) }
    }

    fn store_of(&self, k: usize, key: &[u8]) -> &Store {
        self.replicas[k].running().store_of(self.partition_of(key))
    }

    fn has_dropped(&self, k: usize, (keyspace, key): &(KeyspaceId, Bytes), version: Version) -> bool {
        self.logged.has_dropped(k, self.bucket_of(*keyspace, key), version)
    }
}

impl Invariants {
    pub fn new(first: Topology, purge_delay: Duration, serial: Option<KeyspaceId>) -> Invariants {
        let observed = Observed { topologies: Topologies::new(first), purge_delay, ..Observed::default() };
        Invariants { observed, journals: Journals::new(serial), ..Invariants::default() }
    }

    pub fn on_storage(&mut self, storage: &super::Storage) {
        self.requests.may_be_unsynced |= !storage.syncs_every_write;
    }

    pub fn topologies(&self) -> &Topologies {
        &self.observed.topologies
    }

    pub fn logged(&self) -> &Logged {
        &self.observed.logged
    }

    pub fn violations(&self) -> &[String] {
        &self.observed.violations
    }

    /// The receiver of each message that has carried a write from one data centre to another.
    pub fn far_receivers(&self, key: &[u8], version: Version) -> &[usize] {
        self.requests.far_receivers.get(&(Bytes::copy_from_slice(key), version)).map_or(&[], Vec::as_slice)
    }

    /// The newest truncation of a keyspace that a node has logged.
    pub fn truncation(&self, keyspace: KeyspaceId, node: NodeId) -> Option<Version> {
        self.requests.truncated.get(&(keyspace, node)).copied()
    }

    pub fn was_read_from_far(&self, key: &[u8]) -> bool {
        self.requests.far_reads.contains(key)
    }

    pub fn end(&mut self) {
        self.have_ended = true;
    }

    /// A request arrives at node `k`, whose shard has `topology` if it runs.
    pub fn on_request(&mut self, session: u64, request: &Request, k: usize, topology: Option<&Topology>) {
        self.requests.note_request(session, request, topology.and_then(|it| it.datacenter_of(node_id(k))));
        self.purged.note_request(session, request, topology.map_or(0, Topology::epoch));
    }

    /// X1: the longest step in a tick of node `k` has examined so many records.
    pub fn check_step(&mut self, now: Mono, replicas: &Replicas, k: usize, records: u64) {
        let most = replicas[k].machine.capacity.step_records_max.unwrap_or(STEP_RECORDS_MAX);
        if records > most {
            let what = format!("one step of n{k} examines {records} records, which is more than {most} (X1)");
            self.observed.context(now, replicas).violated(what);
        }
    }

    pub fn check_slow_requests(&self, now: Mono, slow_after: Duration, out: &mut Effects) {
        requests::check_slow_requests(now, slow_after, &self.requests, out);
    }

    pub fn on_durable(&mut self, shard: ShardId, through: u64) {
        self.single_steps.on_durable(shard, through);
        self.observed.logged.on_durable(shard, through);
    }

    pub fn on_disk_lost(&mut self, k: usize) {
        self.promises.forget_promises(k);
        self.intents.on_disk_lost();
        for journals in self.converted.iter_mut().map(|it| &mut it.journals).chain([&mut self.journals]) {
            journals.on_disk_lost(k);
        }
        self.observed.topologies.forget(k);
    }

    /// docs/operations/failures.md: "The loss of later writes is noticed only by a peer that was running when the node stopped."
    pub fn on_old_disk(&mut self, replicas: &Replicas, k: usize) {
        self.observed.topologies.on_old_disk(k);
        self.intents.on_disk_lost();
        if !(1..=replicas.machines().len()).any(|other| replicas[other].is_up()) {
            self.journals.forget_newest();
        }
    }

    pub fn on_started(&mut self, now: Mono, replicas: &Replicas, k: usize) {
        if !self.have_ended {
            self.check_topology(now, replicas, k, replicas[k].shards()[0].active_topology());
        }
        for journals in self.converted.iter_mut().map(|it| &mut it.journals).chain([&mut self.journals]) {
            journals.on_started(&self.observed.context(now, replicas));
        }
        self.single_steps.on_started(k);
        self.observed.logged.on_started(k);
    }

    pub fn check_promises(&mut self, now: Mono, replicas: &Replicas, k: usize) {
        self.promises.check_promises(&mut self.observed.context(now, replicas), k);
    }

    pub fn on_arrival(&mut self, now: Mono, replicas: &Replicas, route: Route, message: &PeerMessage) {
        let Route { link, shard, peer } = route;
        match message {
            _ if self.have_ended => {}
            PeerMessage::Vote(vote) => self.votes.note_vote(peer, vote),
            _ => self.requests.note_read(&self.observed.context(now, replicas), link, shard, message),
        }
    }

    /// Checks the effects of a tick that a shard began in `epoch`.
    pub(super) fn check_effects(
        &mut self,
        now: Mono,
        replicas: &Replicas,
        links: &Links,
        (shard, epoch): (ShardId, u64),
        out: &Effects,
    ) {
        self.journals.on_notifications(now, &out.notifications);
        let may_refuse = !out.topologies_refused.is_empty()
            && self.observed.topologies.is_left_out(shard.0, replicas.topology_of(shard));
        let (k, mut cx) = (shard.0, self.observed.context(now, replicas));
        // A node with a new disk takes a further voter only from some of its peers.
        let conflicts = out
            .topologies_refused
            .iter()
            .filter(|(_, why)| !matches!(why, TopologyInvalid::UnconfirmedVoter { .. }));
        for (peer, why) in conflicts.filter(|_| !may_refuse) {
            cx.violated(format!("n{k} refuses the topology of {peer}: {why}"));
        }
        if self.have_ended {
            return;
        }
        for (_, message) in &out.cross_shard {
            if let CrossShardMessage::Topology(active) = message {
                self.check_topology(now, replicas, k, active);
            }
        }
        let cx = &mut self.observed.context(now, replicas);
        for &(link, ref message) in &out.sends {
            let Some((peer, _)) = links.other_end(link, shard) else { continue };
            self.requests.check_read(cx, link, k, message);
            self.requests.note_sent_writes(cx, shard, peer, message);
            if links.is_far(k, peer) {
                self.requests.note_far_message(cx, peer, message);
            }
            self.copies.check_pull(cx, Route { link, shard, peer }, epoch, message);
            self.promises.note_proposal(link, k, message);
            self.single_steps.check_sent(cx, k, message);
            for journals in self.converted.iter_mut().map(|it| &mut it.journals).chain([&mut self.journals]) {
                journals.check_sent(cx, k, message);
            }
            self.votes.check_decision(cx, k, message);
        }
        self.check_log(now, replicas, (shard, epoch), out);
        let cx = &mut self.observed.context(now, replicas);
        for (origin, response) in &out.answers {
            self.single_steps.check_answer(cx, k, &response.body);
            intents::check_answer(cx, k, &response.body);
            self.purged.check_answer(cx, (origin.session.0, origin.number), &response.body);
            self.requests.check_answer(cx, shard, epoch, origin, response);
        }
    }

    /// Checks each new log entry against those before it.
    fn check_log(&mut self, now: Mono, replicas: &Replicas, (shard, epoch): (ShardId, u64), out: &Effects) {
        let (k, newest) = (shard.0, Arc::clone(self.topologies().newest()));
        for entry in out.log.records().map(|record| log::decode(record.kind, record.bytes)) {
            let cx = &mut self.observed.context(now, replicas);
            match entry {
                Ok(LogEntry::Mutation { keyspace, key, record }) => {
                    self.promises.check_write(cx, k, keyspace, key, record);
                    self.purged.note_record(k, cx.bucket_of(keyspace, key), key, record);
                }
                Ok(LogEntry::Truncation { keyspace, mark }) => {
                    self.requests.note_truncation(k, keyspace, mark.version());
                }
                Ok(LogEntry::Seal(mark)) => self.copies.note_seal(now, k, mark),
                Ok(LogEntry::Vote { keyspace, key, vote, .. }) => {
                    self.promises.check_key_vote(cx, k, keyspace, key, KeyVote(vote));
                }
                Ok(LogEntry::Purge(mark)) if !cx.holds_votes(mark.keyspace) => {
                    if self.copies.check_purge(cx, (k, epoch), mark) {
                        self.purged.note_purge(cx, (k, epoch), mark);
                    }
                }
                Ok(LogEntry::Drop(bucket)) => self.copies.check_drop(cx, shard, bucket),
                Ok(_) => {}
                Err(ref why) => cx.violated(format!("n{k} logs an invalid record: {why}")),
            }
            if let Ok(entry) = &entry {
                let through = out.log.last_sequence().unwrap_or(0);
                self.single_steps.check_entry(cx, (shard, epoch), through, entry);
                self.intents.check_entry(cx, k, entry);
                self.journals.check_entry(cx, k, entry);
                if let Some(converted) = &mut self.converted {
                    converted.check_entry(cx, (k, epoch), entry);
                }
                self.observed.logged.on_entry(newest.ring(), shard, through, entry);
            }
        }
    }

    fn check_topology(&mut self, now: Mono, replicas: &Replicas, k: usize, active: &ActiveTopology) {
        let (topology, epoch) = (&active.topology, active.topology.epoch());
        let is_new = self.observed.topologies.add(topology);
        let before = self.observed.topologies.activate(k, replicas[k].machine.incarnation(), active.clone());
        let cx = &mut self.observed.context(now, replicas);
        if is_new {
            self.copies.check_moves(cx, topology);
            self.copies.check_return(cx, topology);
            self.journals.on_topology(cx);
            match &mut self.converted {
                Some(converted) => converted.journals.on_topology(cx),
                None => self.converted = Converted::of(cx, topology),
            }
        } else if cx.topologies[&epoch] != *topology
            && (topology.is_founded() || replicas[k].listed.is_none())
        {
            cx.violated(format!("n{k} has another topology of epoch {epoch} than other nodes"));
        }
        let Some(before) = before.filter(|before| before.is_disk_registered) else { return };
        for partition in before.behind.iter().filter(|partition| !active.behind.contains(*partition)) {
            self.copies.check_caught_up(cx, k, topology, partition);
        }
    }
}
