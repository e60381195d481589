//! T2 and T5: which replicas may answer a read, and which must have an acknowledged write or the result of a
//! LINEARIZABLE read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::may_block;
use quorate_coordinator::Origin;
use quorate_node::{Effects, LinkId, Topology};
use quorate_types::{
    BucketId, DatacenterId, DiskId, FutureStamps, KeyspaceId, Level, Mono, NodeId, PartitionId, ReadOutcome,
    Version, WriteOutcome,
};
use quorate_wire::{
    IfBehind, PageResult, PeerMessage, Purpose, ReadResult, Request, RequestBody, Response, ResponseBody,
};

use super::logged::Logged;
use super::{Context, ReadId, counted_groups};
use crate::cluster::node_id;
use crate::cluster::tasks::ShardId;

/// With the data centre that its coordinator had when it arrived.
type Write = (KeyspaceId, Bytes, Level, Option<DatacenterId>);

#[derive(Default)]
pub(super) struct Requests {
    /// Reads that were sent and have not arrived.
    sent: BTreeSet<ReadId>,
    /// Reads that arrived after a change of their replicas.
    outdated: BTreeMap<ReadId, PartitionId>,
    /// Reads that arrived at an incomplete copy, of requests that do not ask every replica.
    too_early: BTreeMap<ReadId, PartitionId>,
    /// Clients' writes and LINEARIZABLE reads by session and number; `None` once answered.
    writes: BTreeMap<(u64, u64), Option<Write>>,
    /// Those of them that are puts and bring no version.
    new_puts: BTreeSet<(u64, u64)>,
    /// The requests of watchers, by session and number.
    watches: BTreeSet<(u64, u64)>,
    /// The blocking commands, by session and number.
    blocking: BTreeSet<(u64, u64)>,
    /// The newest truncation of each keyspace that each node has logged. It supersedes a write as a record does.
    pub truncated: BTreeMap<(KeyspaceId, NodeId), Version>,
    /// The last epoch in which each coordinator has sent each key to each node.
    sent_in: BTreeMap<(usize, Bytes, NodeId), u64>,
    /// The nodes to which each write was sent from another data centre, apart from read repairs.
    pub far_receivers: BTreeMap<(Bytes, Version), Vec<usize>>,
    /// The keys that were read from another data centre.
    pub far_reads: BTreeSet<Bytes>,
    /// Whether `wal.sync` lets a replica acknowledge a write before the sync.
    pub may_be_unsynced: bool,
}

impl Requests {
    pub fn note_request(&mut self, session: u64, request: &Request, datacenter: Option<DatacenterId>) {
        if matches!(request.body, RequestBody::Watch(_) | RequestBody::Unwatch { .. }) {
            self.watches.insert((session, request.number));
        }
        if matches!(&request.body, RequestBody::Program { program, .. } if may_block(program)) {
            self.blocking.insert((session, request.number));
        }
        if let RequestBody::Put { keyspace, key, level: Some(level), .. }
        | RequestBody::Delete { keyspace, key, level: Some(level), .. }
        | RequestBody::Get { keyspace, key, level: Some(level @ Level::Linearizable) } = &request.body
        {
            let write = self.writes.entry((session, request.number));
            write.or_insert_with(|| Some((*keyspace, key.clone(), *level, datacenter)));
            if matches!(request.body, RequestBody::Put { version: None, .. }) {
                self.new_puts.insert((session, request.number));
            }
        }
    }

    pub fn note_truncation(&mut self, k: usize, keyspace: KeyspaceId, mark: Version) {
        let newest = self.truncated.entry((keyspace, node_id(k))).or_insert(mark);
        *newest = mark.max(*newest);
    }

    /// Checks an answer of a tick that began in `epoch`.
    pub fn check_answer(
        &mut self,
        cx: &mut Context<'_>,
        by: ShardId,
        epoch: u64,
        origin: &Origin,
        response: &Response,
    ) {
        let write = self.writes.get_mut(&(origin.session.0, origin.number));
        let Some((keyspace, key, level, datacenter)) = write.and_then(Option::take) else { return };
        let (version, is_read) = match &response.body {
            ResponseBody::Write(WriteOutcome::Written { version, .. }) => (*version, false),
            ResponseBody::Read(ReadOutcome::Found { record }) => (record.version, true),
            _ => return,
        };
        if self.new_puts.remove(&(origin.session.0, origin.number)) {
            check_ceiling(cx, by, version);
        }
        let partition = cx.partition_of(&key);
        let Requests { truncated, sent_in, may_be_unsynced, .. } = self;
        // docs/configs/all-settings.toml: "With the last two, a power loss can lose acknowledged writes."
        let logged = if *may_be_unsynced { Logged::newest_appended } else { Logged::newest_durable };
        let newest = |node: NodeId| {
            let record = logged(cx.logged, node, &(keyspace, key.clone()));
            record.max(truncated.get(&(keyspace, node)).copied())
        };
        let bucket = BucketId { keyspace, partition };
        let is_met = |topology: &Topology| {
            let Some(keyspace) = topology.keyspace(keyspace) else { return false };
            // A serial keyspace ignores the level. Its writes are in the journal, which J2 judges.
            if keyspace.spec().is_serial() {
                return true;
            }
            // An acknowledgement from before the partition changed may be that of a lost disk. Keyspaces that come to
            // share their places also share the epochs of changes, so a later epoch alone does not prove a change.
            let is_unchanged_since = |sent: &u64| {
                let mut earlier = cx.topologies.range(*sent..).take_while(|(at, _)| **at < topology.epoch());
                *sent >= keyspace.changed(partition)
                    || earlier.all(|(_, earlier)| disks(earlier, bucket) == disks(topology, bucket))
            };
            let is_current = |node: NodeId| {
                is_read
                    || node == node_id(by.0)
                    || sent_in.get(&(by.0, key.clone(), node)).is_some_and(is_unchanged_since)
            };
            let has_it = |node: &&NodeId| newest(**node) >= Some(version) && is_current(**node);
            let has_level = |set: &Vec<NodeId>| {
                level.required(set.len()).is_ok_and(|least| set.iter().filter(has_it).count() >= least)
            };
            // docs/consistency.md: "These stand-ins count for all levels except `ALL` and `LINEARIZABLE`"
            (keyspace.entry.was_sloppy && !matches!(level, Level::All | Level::Linearizable))
                || [topology.datacenter_of(node_id(by.0)), datacenter]
                    .into_iter()
                    .any(|own| counted_groups(topology, bucket, level, own).iter().all(has_level))
        };
        let mut topologies = cx.topologies.range(epoch..=cx.replicas.topology_of(by).epoch());
        if !topologies.any(|(_, topology)| is_met(topology)) {
            cx.violated(format!("n{} acknowledges {version} without {level} in every replica set", by.0));
        }
    }

    /// Notes the reads that node `k` sends, and checks its answers to those that it had to refuse.
    pub fn check_read(&mut self, cx: &mut Context<'_>, link: LinkId, k: usize, message: &PeerMessage) {
        let (id, is_refused) = match message {
            PeerMessage::Read { id, .. } | PeerMessage::ReadPage { id, .. } => {
                return self.sent.extend([(link, *id)]);
            }
            PeerMessage::ConfirmReads(request) => return self.sent.extend([(link, request.id)]),
            PeerMessage::ReadsConfirmed { id, except } => {
                (*id, matches!(except.first(), Some((0, None | Some(ReadResult::Refused(_))))))
            }
            PeerMessage::ReadReply { id, result } => (*id, matches!(result, ReadResult::Refused(_))),
            PeerMessage::PageReply { id, result } => (*id, matches!(result, PageResult::Refused(_))),
            _ => return,
        };
        let (partition, why) = match (self.outdated.remove(&(link, id)), self.too_early.remove(&(link, id))) {
            _ if is_refused => return,
            (Some(partition), _) => (partition, "its replicas have changed since the reader's epoch"),
            (_, Some(partition)) if cx.replicas.is_behind(k, partition) => {
                (partition, "its copy is incomplete")
            }
            _ => return,
        };
        cx.violated(format!("n{k} answers a read of partition {partition}, though {why}"));
    }

    /// A message arrives. If it is a read, finds out whether it must be refused.
    pub fn note_read(&mut self, cx: &Context<'_>, link: LinkId, at: ShardId, message: &PeerMessage) {
        let (id, tag, keyspace, partition) = match *message {
            PeerMessage::Read { id, ring_hash, keyspace, ref key, .. } => {
                (id, ring_hash, keyspace, cx.partition_of(key))
            }
            // Of a batch, the first key is checked.
            PeerMessage::ConfirmReads(ref request) => {
                let Some((key, _)) = request.entries().next() else { return };
                (request.id, request.tag, request.keyspace, cx.partition_of(key))
            }
            PeerMessage::ReadPage { id, ring_hash, keyspace, partition, .. } => {
                (id, ring_hash, keyspace, partition)
            }
            _ => return,
        };
        if !self.sent.remove(&(link, id)) {
            return;
        }
        let (ours, bucket) = (cx.replicas.topology_of(at), BucketId { keyspace, partition });
        // A request that asks every replica has the complement of its tag.
        let local = ours.epoch_of(IfBehind::AnswerLocally.encode(tag));
        let Some(theirs) = ours.epoch_of(tag).or(local).and_then(|epoch| cx.topologies.get(&epoch)) else {
            return;
        };
        // Whether the copy then has what a local level must find is judged by G1.
        let near = ours.within(ours.datacenter_of(node_id(at.0)), ours.replicas(bucket));
        // docs/operations/datacenters.md: "The new one answers gets and scans at local levels once it has pulled from the other local
        // replicas."
        let may_answer = local.is_some() && near.count() > 1;
        if theirs.epoch() < ours.epoch() && disks(theirs, bucket) != disks(ours, bucket) {
            self.outdated.insert((link, id), partition);
        } else if !may_answer && cx.replicas[at.0].shards()[0].active_topology().behind.contains(partition) {
            self.too_early.insert((link, id), partition);
        }
    }

    /// Notes the reads and writes of a message to node `to` from another data centre. Writes count only until the first
    /// change, because a replica whose move is undone hands its records back.
    pub fn note_far_message(&mut self, cx: &Context<'_>, to: usize, message: &PeerMessage) {
        if let PeerMessage::Read { key, .. } = message {
            self.far_reads.insert(key.clone());
        }
        let PeerMessage::Writes(batch) = message else { return };
        let mut changes = cx.topologies.values().map(|topology| topology.last_change());
        if changes.next().zip(changes.next_back()).is_some_and(|(first, last)| first != last) {
            return;
        }
        for write in batch.writes.iter().filter(|write| write.purpose != Purpose::Repair) {
            self.far_receivers.entry((write.key.clone(), write.version)).or_default().push(to);
        }
    }

    /// Notes the epoch in which a shard sends keys to node `to`.
    pub fn note_sent_writes(&mut self, cx: &Context<'_>, from: ShardId, to: usize, message: &PeerMessage) {
        let keys = match message {
            PeerMessage::Traced(traced) => return self.note_sent_writes(cx, from, to, &traced.request),
            PeerMessage::Writes(batch) => batch.writes.iter().map(|write| &write.key).collect(),
            PeerMessage::ProposeCombined { proposals, .. } => {
                proposals.iter().map(|(_, proposal)| &proposal.key).collect()
            }
            PeerMessage::Propose { proposal, .. } => vec![&proposal.key],
            _ => return,
        };
        let (epoch, to) = (cx.replicas.topology_of(from).epoch(), cx.replicas[to].machine.id());
        let sent = keys.into_iter().map(|key| ((from.0, key.clone(), to), epoch));
        self.sent_in.extend(sent);
    }
}

/// A version from a node's own clock lies below a durable ceiling. Otherwise a restart could assign it again.
/// [`FutureStamps`] need no ceiling, because they depend on the generation and the time.
fn check_ceiling(cx: &mut Context<'_>, by: ShardId, version: Version) {
    let is_from_own_clock = version.node == node_id(by.0) && !FutureStamps::issued(version.timestamp);
    if is_from_own_clock && cx.logged.awaits_ceiling(by, version.timestamp) {
        cx.violated(format!("n{} acknowledges {version} before its clock ceiling is durable", by.0));
    }
}

/// The disks of each replica set of a bucket.
fn disks(topology: &Topology, bucket: BucketId) -> Vec<BTreeSet<DiskId>> {
    let keyspace = topology.keyspace(bucket.keyspace);
    let sets = keyspace.into_iter().flat_map(|one| one.replica_sets(bucket.partition).sets());
    sets.map(|set| set.iter().filter_map(|node| topology.member(*node)?.disk).collect()).collect()
}

/// Checks that each slow response, and no other, has a record of what it waited for, in the same order. Requests of
/// operators and watchers are never slow, and blocking commands only if they wait for their shard.
pub(super) fn check_slow_requests(
    now: Mono,
    slow_after: Duration,
    Requests { watches, blocking, .. }: &Requests,
    out: &mut Effects,
) {
    let mut records = out.slow.drain(..).peekable();
    for (origin, response) in
        out.answers.iter().filter(|(_, response)| !matches!(response.body, ResponseBody::Admin(_)))
    {
        let elapsed = origin.tag.elapsed(now);
        let slow = records.next_if(|slow| slow.origin == *origin);
        // A duplicate that has arrived at the same instant has the same origin. If it is dropped, the record of the original goes with it.
        if blocking.contains(&(origin.session.0, origin.number)) || out.unanswered.contains(origin) {
            continue;
        }
        assert_eq!(
            slow.is_some(),
            elapsed >= slow_after && !watches.contains(&(origin.session.0, origin.number)),
            "of {origin:?}, answered after {elapsed:?}: {slow:?}, {response:?}"
        );
        if let Some(slow) = slow {
            let waited: Duration = slow.waits.iter().map(|wait| wait.took).sum();
            assert_eq!(waited, elapsed, "all the time of {slow:?} is accounted for");
        }
    }
    assert!(records.peek().is_none(), "a slow request without a response: {:?}", records.next());
}
