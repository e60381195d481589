//! Invariants that are checked after every tick, from messages and log records alone.
//!
//! | | | |
//! |---|---|---|
//! | T1 | all nodes have the same topology of one epoch | here |
//! | T2 | an acknowledged write is durable at its level in every replica set; no read is answered across a change of replicas | [`requests`] |
//! | T3 | a copy is complete only after pulls from all replicas that are not lost; only a node in no set drops its copy | [`copies`] |
//! | T4 | a step is decided by a majority of the disks that the topology names, or by all members | [`votes`] |
//! | T5 | an incomplete copy only answers reads that ask every replica | [`requests`] |
//! | C3 | a promise never falls, and no new write passes below it | [`promises`] |
//! | P1 | a bucket is purged only after all its replicas were sealed for `purge_delay`; no pull outlasts that | [`copies`] |

mod copies;
mod logged;
mod promises;
mod requests;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_node::{ActiveTopology, Effects, LinkId, TopologyUpdate};
use quorate_store::log::{self, LogEntry};
use quorate_wire::PeerMessage;

use super::links::ShardId;
use super::{Cluster, node_id};

/// A link and the id of a read on it.
type ReadId = (LinkId, u64);

/// See the module.
#[derive(Default)]
pub(super) struct Invariants {
    /// The last topology of each replica, with its incarnation.
    active: BTreeMap<usize, (u64, ActiveTopology)>,
    /// The epochs that no disk has any more. They may be decided again.
    erased: BTreeSet<u64>,
    copies: copies::Copies,
    pub logged: logged::Logged,
    promises: promises::Promises,
    requests: requests::Requests,
    votes: votes::Votes,
    violated: Vec<String>,
    /// These checks assume one history, so they end when a backup is restored.
    pub have_ended: bool,
}

impl Cluster {
    /// The violations so far.
    pub fn violations(&self) -> &[String] {
        &self.invariants.violated
    }

    pub(super) fn violated(&mut self, what: String) {
        /// One bug often shows in every partition.
        const KEPT_MAX: usize = 16;
        if self.invariants.violated.len() < KEPT_MAX {
            self.invariants.violated.push(what);
        }
    }

    /// Checks the effects of a tick that a shard began in `epoch`.
    pub(super) fn check_effects(&mut self, shard: ShardId, epoch: u64, out: &Effects) {
        if self.invariants.have_ended {
            return;
        }
        let k = shard.0;
        for update in &out.topology_updates {
            if let TopologyUpdate::Active(active) = update {
                self.check_topology(k, active);
            }
        }
        for (link, message) in &out.sends {
            let Some((to, _)) = self.links.other_end(*link, shard) else { continue };
            self.check_read(*link, k, message);
            self.note_sent_writes(shard, to, message);
            self.check_pull(*link, shard, to, message);
            self.note_proposal(*link, k, message);
            self.check_decision(k, message);
        }
        let through = out.log.last_sequence().unwrap_or(0);
        for record in out.log.records() {
            let entry = log::decode(record.kind, record.bytes);
            if let Ok(entry) = &entry {
                self.note_logged(k, entry);
            }
            match entry {
                Ok(LogEntry::Mutation { keyspace, key, record }) => {
                    self.check_write(k, keyspace, key, record.newest());
                    let key = (keyspace, Bytes::copy_from_slice(key));
                    self.invariants.logged.on_appended(shard, through, key, record.newest());
                }
                Ok(LogEntry::Truncation { keyspace, mark }) => {
                    self.note_truncation(k, keyspace, mark.version());
                }
                Ok(LogEntry::ClockCeiling(ceiling)) => {
                    self.invariants.logged.on_ceiling(shard, through, ceiling);
                }
                Ok(LogEntry::Seal(mark)) => self.note_seal(k, mark),
                Ok(LogEntry::Vote { keyspace, key, vote, record }) => {
                    self.check_key_vote(k, keyspace, key, quorate_types::KeyVote(vote));
                    if let Some(record) = record {
                        let key = (keyspace, Bytes::copy_from_slice(key));
                        self.invariants.logged.on_appended(shard, through, key, record.newest());
                    }
                }
                Ok(LogEntry::Purge(mark))
                    if self.topology().keyspace(mark.keyspace.for_votes()).is_none() =>
                {
                    self.check_purge(k, mark);
                }
                Ok(LogEntry::Drop(bucket)) => self.check_drop(shard, bucket),
                Ok(_) => {}
                Err(why) => self.violated(format!("n{k} logs an invalid record: {why}")),
            }
        }
        for (origin, response) in &out.answers {
            self.check_answer(shard, epoch, origin, response);
        }
    }

    /// A message arrives at a running shard.
    pub(super) fn check_arrival(&mut self, link: LinkId, to: ShardId, message: &PeerMessage) {
        if self.invariants.have_ended {
            return;
        }
        self.note_read(link, to, message);
        if let (PeerMessage::Vote(vote), Some(from)) = (message, self.links.sender(link, to)) {
            self.note_vote(from, vote);
        }
    }

    /// The voters whose disks have the newest topology, whether they run or not.
    pub(crate) fn voters_with_newest_topology(&self) -> impl Iterator<Item = usize> {
        let newest = self.topology();
        self.invariants.active.iter().filter_map(|(k, (_, active))| {
            (active.topology == *newest && newest.voters().contains(&node_id(*k))).then_some(*k)
        })
    }

    /// The nodes whose disks have a topology of the founded cluster, whether they run or not.
    pub(super) fn nodes_with_founded_topology(&self) -> impl Iterator<Item = usize> {
        self.invariants
            .active
            .iter()
            .filter_map(|(k, (_, active))| active.topology.is_founded().then_some(*k))
    }

    /// Node `k` lost its disk.
    pub(crate) fn forget_topology(&mut self, k: usize) {
        self.invariants.active.remove(&k);
        let kept = self.invariants.active.values().map(|(_, active)| active.topology.epoch()).max();
        let erased = self.topologies.range(kept.unwrap_or(0) + 1..).map(|(epoch, _)| *epoch);
        self.invariants.erased.extend(erased);
    }

    pub(super) fn check_topology(&mut self, k: usize, active: &ActiveTopology) {
        if self.invariants.have_ended {
            return;
        }
        let (topology, epoch) = (&active.topology, active.topology.epoch());
        if self.invariants.erased.remove(&epoch) && self.topologies.get(&epoch) != Some(topology) {
            self.topologies.retain(|known, _| *known < epoch);
            self.invariants.erased.retain(|erased| *erased < epoch);
        }
        match self.topologies.get(&epoch) {
            Some(known) if known == topology => {}
            Some(_) => self.violated(format!("n{k} has another topology of epoch {epoch} than other nodes")),
            None => {
                self.topologies.insert(epoch, Arc::clone(topology));
                self.check_moves(topology);
            }
        }
        let incarnation = self.incarnation(k);
        if let Some((of, before)) = self.invariants.active.insert(k, (incarnation, active.clone()))
            && of == incarnation
            && before.is_disk_registered
        {
            for partition in before.behind.iter().filter(|partition| !active.behind.contains(*partition)) {
                self.check_caught_up(k, topology, partition);
            }
        }
    }
}
