//! Connects anti-entropy (`quorate-antientropy`) to the shard: its requests use the links; records, seals and purges
//! go through the log.
//!
//! Invariants:
//! - pulled records are never refused by a seal or for their timestamp: they are merged as they are;
//! - a seal takes effect when it is appended to the log, not when it is durable: every later log entry was checked against it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_antientropy::{
    Answer, AntiEntropy, Applied, Effect, HeldRecord, RepairConfig, Replica, Request, Source,
};
use quorate_coordinator::IfBehind;
use quorate_coordinator::WriteResult;
use quorate_store::Store;
use quorate_store::log::PartitionMark;
use quorate_types::{
    AsOf, BucketId, EncodedChain, KeyVote, KeyedRecord, Mono, NodeId, Now, PageStart, PartitionId,
    RangeCount, Record, Refusal, Timestamp, Version,
};
use quorate_wire::{
    Compare, Difference, Inventory, Outline, OutlineRequest, Outlined, PROTOCOL_CHANGES, PROTOCOL_ORDER,
    PROTOCOL_REPAIR, PeerMessage, Purpose, Stage,
};

use super::Shard;
use super::route::RemoteRead;
use super::topology::ShardTopology;
use super::transfers::Transfers;
use super::voting::VoteWaiter;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::inventories::{self, placed};
use crate::links::Links;
use crate::log_queue::{Mutation, Waiter};
use crate::outbound::{PendingRead, ReadKind};

/// How long to wait for an answer.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// Most pulls of peers that wait for this replica; each peer has 16 per shard.
const WAITING_MAX: usize = 4_096;
/// Most entries of one answer: keys with digests, or records.
const ENTRIES_MAX: u32 = 4_096;
/// Most bytes of keys and values in a page.
const PAGE_BYTES_MAX: u32 = 1 << 20;

/// From this many requests and replica writes a second on, moves yield to clients.
const BUSY_PER_SECOND: u128 = 200;

/// The anti-entropy of a shard, and the peers that wait for its answers.
#[derive(Debug)]
pub(super) struct Repair {
    pub(super) machine: AntiEntropy,
    /// Unanswered comparisons of peers: link, request id, and the inventory if that was asked for.
    requests: BTreeMap<u64, (LinkId, u64, Option<Box<Inventory>>)>,
    last_request: u64,
    /// First requests of pulls that wait for this replica, and until when.
    waiting: Vec<(LinkId, OutlineRequest, Mono)>,
    effects: Vec<Effect>,
    /// When the load was last measured, and the requests until then.
    load: (Mono, u64),
    is_busy: bool,
}

impl Repair {
    pub(super) fn new(node: NodeId, config: RepairConfig) -> Repair {
        let machine = AntiEntropy::new(node, config);
        Repair {
            machine,
            requests: BTreeMap::new(),
            last_request: 0,
            waiting: Vec::new(),
            effects: Vec::new(),
            load: (Mono(0), 0),
            is_busy: false,
        }
    }
}

/// The shard's data, as anti-entropy reads it.
struct ShardReplica<'a> {
    node: NodeId,
    shard: (usize, usize),
    topology: &'a ShardTopology,
    store: &'a Store,
    links: &'a Links,
    transfers: &'a Transfers,
    is_clock_ahead: bool,
    is_busy: bool,
}

impl Replica for ShardReplica<'_> {
    /// Only moves yield: copies that are missing after the loss of a disk are urgent.
    fn should_yield(&self) -> bool {
        self.is_busy && !self.transfers.is_empty() && self.topology.are_all_readable()
    }

    fn replicated(&self, partition: PartitionId) -> Vec<BucketId> {
        let (topology, inventories, (shard, shards)) =
            (self.topology.topology(), &self.topology.inventories, self.shard);
        if partition.shard(shards) != shard {
            return Vec::new();
        }
        let bucket = |keyspace| BucketId { keyspace, partition };
        let mut buckets: Vec<BucketId> = if self.links.older_than(PROTOCOL_ORDER, topology).is_some() {
            topology.keyspaces().map(|keyspace| bucket(keyspace.id())).collect()
        } else {
            let in_use = inventories::keyspaces_in_use(self.store, topology, partition);
            let covered = in_use.into_iter().filter(|keyspace| inventories.of(*keyspace).is_some());
            let roots = inventories.layouts(topology).map(|layout| inventories.root(layout.id(), partition));
            covered.map(bucket).chain(roots).collect()
        };
        buckets.retain(|bucket| {
            let replicas = self.replicas(*bucket);
            replicas.len() > 1 && replicas.contains(&self.node)
        });
        buckets
    }

    fn inventory_of(&self, bucket: BucketId) -> Option<BucketId> {
        self.topology.inventories.covering(bucket)
    }

    fn replicas(&self, bucket: BucketId) -> &[NodeId] {
        let topology = self.topology.topology();
        topology.replicas(placed(topology, bucket))
    }

    fn may_prove(&self, bucket: BucketId, through: Timestamp) -> bool {
        self.topology.may_prove(self.node, bucket, through)
    }

    fn is_new(&self, bucket: BucketId) -> bool {
        self.transfers.is_new(bucket)
    }

    fn connection(&self, node: NodeId, partition: PartitionId) -> Option<u64> {
        self.links.speaking_to(node, partition, PROTOCOL_REPAIR).map(|link| link.0)
    }

    fn may_seal(&self) -> bool {
        !self.is_clock_ahead
    }

    fn is_behind(&self, bucket: BucketId) -> bool {
        let active = self.topology.active_topology();
        !active.is_disk_verified
            || active.behind.contains(bucket.partition)
            || self.transfers.is_pending(bucket)
            || !self.replicas(bucket).contains(&self.node)
    }

    fn records(&self, bucket: BucketId) -> usize {
        self.store.records_in(bucket)
    }

    fn digest(&self, bucket: BucketId) -> u128 {
        self.store.digest(bucket.keyspace, bucket.partition).0
    }

    fn outline(&self, bucket: BucketId, as_of: AsOf, cut: RangeCount) -> Vec<u128> {
        self.store.outline(bucket, as_of, cut).into_iter().map(|digest| digest.0).collect()
    }

    fn keys(&self, bucket: BucketId, as_of: AsOf, range: (RangeCount, u8)) -> Vec<Bytes> {
        let listing = self.store.listing(bucket, as_of, range, None, usize::MAX);
        listing.entries.into_iter().map(|listed| listed.key).collect()
    }

    fn newest(&self, bucket: BucketId, key: &[u8]) -> Option<Version> {
        Some(self.store.held(bucket.keyspace, self.topology.ring().token(key), key)?.newest())
    }

    fn held(&self, bucket: BucketId, key: &[u8]) -> Option<HeldRecord> {
        let token = self.topology.ring().token(key);
        let record = self.store.held(bucket.keyspace, token, key)?;
        let is_of_one_write = record.version() == record.expiry().version;
        Some(HeldRecord {
            newest: record.newest().timestamp,
            digest: record.digest(key) as u64,
            is_of_one_write,
        })
    }

    fn siblings(&self, bucket: BucketId, key: &[u8]) -> Option<Record> {
        let record = self.store.view(bucket.keyspace, self.topology.ring().token(key), key).ready()??;
        record.has_siblings().then(|| record.to_record())
    }

    fn sealed(&self, bucket: BucketId) -> Timestamp {
        self.store.sealed(bucket.keyspace, bucket.partition)
    }

    fn purged(&self, bucket: BucketId) -> Timestamp {
        self.store.purged(bucket.keyspace, bucket.partition)
    }

    fn is_due(&self, bucket: BucketId, through: Timestamp) -> bool {
        self.store.is_due(bucket, through)
    }
}

impl Shard {
    /// When anti-entropy is due.
    pub(super) fn next_repair(&self) -> Option<Mono> {
        let may_repair = !self.is_ending() && !self.replica.log.has_failed();
        may_repair.then(|| self.repair.machine.next_timer())
    }

    /// Finds out whether clients have kept this shard busy since the last call.
    pub(super) fn measure_load(&mut self, now: Mono) {
        let requests = self.counters.requests + self.counters.peer_writes;
        let (then, before) = std::mem::replace(&mut self.repair.load, (now, requests));
        self.repair.is_busy =
            u128::from(requests - before) * 1_000 > BUSY_PER_SECOND * now.since(then).as_millis();
    }

    /// Runs anti-entropy if it is due.
    pub(super) fn poll_repair(&mut self, now: Now, out: &mut Effects) {
        if !self.repair.waiting.is_empty() {
            for (link, request, until) in std::mem::take(&mut self.repair.waiting) {
                self.answer_outline(now, link, request, until, out);
            }
        }
        while self.next_repair().is_some_and(|due| due <= now.mono) {
            self.with_repair(now, out, |machine, replica, effects| machine.poll(now, replica, effects));
        }
    }

    /// Starts a round of comparisons now, or after the current one.
    pub fn start_repair_now(&mut self) {
        self.repair.machine.start_round_now();
    }

    /// A peer answered.
    pub(super) fn on_repair_answer(&mut self, now: Now, ticket: u64, answer: Answer, out: &mut Effects) {
        self.with_repair(now, out, |machine, replica, effects| {
            machine.on_answer(now, ticket, answer, replica, effects);
        });
    }

    /// A peer answered a comparison or a pull of inventory buckets.
    pub(super) fn on_inventory(&mut self, now: Now, link: LinkId, inventory: Inventory, out: &mut Effects) {
        let listed = inventories::listed(&inventory, &self.replica.store).into_iter();
        let answer = if let Some(differences) = inventory.differences {
            self.with_repair(now, out, |machine, replica, _| machine.on_listed(listed, replica));
            Answer::Compared(Ok(differences))
        } else {
            self.add_transfers(listed);
            // The inventory bucket itself is empty.
            Answer::Outlined(Outlined::Ranges { digests: vec![0], sealed: Timestamp(0) })
        };
        self.on_read_response(now, link, inventory.id, answer, out);
    }

    pub(super) fn on_repair_unanswered(&mut self, ticket: u64) {
        self.repair.machine.on_unanswered(ticket);
    }

    /// A pulled record is applied, or will not be.
    pub(super) fn on_pulled_record(&mut self, pull: u64, result: &WriteResult) {
        let is_applied = *result == WriteResult::Acked;
        self.counters.pulled += u64::from(is_applied);
        self.repair.machine.on_applied(pull, if is_applied { Applied::Changed } else { Applied::Never });
    }

    /// A seal is durable, and everything before it is applied.
    pub(super) fn on_sealed(&mut self, now: Now, ticket: u64, out: &mut Effects) {
        self.with_repair(now, out, |machine, replica, effects| {
            machine.on_sealed(now, ticket, replica, effects);
        });
    }

    /// A peer compares its buckets with ours.
    pub(super) fn on_compare(&mut self, now: Now, link: LinkId, compare: &Compare, out: &mut Effects) {
        let Some(from) = self.links.inbound_peer(link) else { return };
        let (topology, buckets) =
            (self.topology.topology(), compare.buckets.iter().map(|summary| summary.bucket));
        let checked = buckets
            .clone()
            .map(|bucket| {
                let BucketId { keyspace, partition } = placed(topology, bucket);
                self.check_peer_request(compare.ring_hash, keyspace, partition, compare.time_left_ms)
            })
            // Buckets without a replica here are refused one by one.
            .find(|checked| !matches!(checked, Ok(()) | Err(Refusal::UnknownKeyspace | Refusal::NotReplica)))
            .unwrap_or(Ok(()))
            .and_then(|()| self.check_not_older(compare.ring_hash))
            .and_then(|()| self.replica.log.check_running());
        if let Err(why) = checked {
            let result = Err(why);
            return out.sends.push((link, PeerMessage::Compared { id: compare.id, result }));
        }
        if matches!(compare.stage, Stage::Written(_)) {
            self.send_held_marks(link, out);
        }
        let inventory = inventories::answer(&self.replica.store, topology, compare.id, buckets);
        let repair = &mut self.repair;
        repair.last_request += 1;
        let request = repair.last_request;
        repair.requests.insert(request, (link, compare.id, inventory));
        self.with_repair(now, out, |machine, replica, effects| {
            machine.on_compare(now, from, request, compare, replica, effects);
        });
    }

    /// A peer asks what this replica of a bucket contains.
    pub(super) fn on_outline(&mut self, now: Now, link: LinkId, request: OutlineRequest, out: &mut Effects) {
        self.answer_outline(now, link, request, now.mono + ANSWER_WAIT, out);
    }

    /// Every pull begins with an outline. It is answered once this replica has the puller's epoch and has applied what it
    /// accepted before: then the pull includes every write that was acknowledged without regard to the puller.
    fn answer_outline(
        &mut self,
        now: Now,
        link: LinkId,
        request: OutlineRequest,
        until: Mono,
        out: &mut Effects,
    ) {
        let (tag, if_behind) = self.topology.decode_tag(request.ring_hash);
        if self.check_not_older(tag).is_err() || !self.has_applied_older_writes() {
            // Otherwise the puller times out, and tries again.
            if now.mono < until && self.repair.waiting.len() < WAITING_MAX {
                self.repair.waiting.push((link, request, until));
            }
            return;
        }
        if self.links.inbound_peer(link).is_none() {
            return;
        }
        let OutlineRequest { id, bucket, as_of, ref outline, time_left_ms, .. } = request;
        let topology = self.topology.topology();
        let keyspace = self.keyspace_of_votes(bucket.keyspace).unwrap_or(placed(topology, bucket).keyspace);
        let checked = self.check_peer_request(tag, keyspace, bucket.partition, time_left_ms);
        let is_unproven = !self.active_topology().is_disk_verified && if_behind == IfBehind::Refuse;
        let checked = if is_unproven { checked.and(Err(Refusal::CatchingUp)) } else { checked };
        let result = match checked.and_then(|()| self.check_copy(bucket.partition, if_behind)) {
            Err(why) => Outlined::Refused(why),
            Ok(()) => match inventories::answer(&self.replica.store, topology, id, [bucket].into_iter()) {
                Some(inventory) => return out.sends.push((link, PeerMessage::Inventory(inventory))),
                None => self.outlined(bucket, as_of, outline, ENTRIES_MAX as usize),
            },
        };
        // The copy is not complete without the truncation of its keyspace.
        if matches!(result, Outlined::Ranges { .. }) {
            self.send_mark(link, bucket.keyspace, out);
        }
        let result = match result {
            Outlined::Ranges { digests, sealed }
                if self.has_votes(bucket) && self.links.inbound_speaks(link, PROTOCOL_CHANGES) =>
            {
                Outlined::RangesWithVotes { digests, sealed }
            }
            other => other,
        };
        out.sends.push((link, PeerMessage::Outlined { id, result }));
    }

    pub(super) fn outlined(
        &self,
        bucket: BucketId,
        as_of: AsOf,
        outline: &Outline,
        keys_max: usize,
    ) -> Outlined {
        let store = &self.replica.store;
        match outline {
            Outline::Ranges(cut) => {
                let digests = store.outline(bucket, as_of, *cut);
                Outlined::Ranges {
                    digests: digests.into_iter().map(|digest| digest.0).collect(),
                    sealed: store.sealed(bucket.keyspace, bucket.partition),
                }
            }
            Outline::Keys { cut, range, after } => {
                let listing = store.listing(bucket, as_of, (*cut, *range), after.as_deref(), keys_max);
                let purged = store.purged(bucket.keyspace, bucket.partition);
                let (mut entries, mut bytes) = (listing.entries, 0);
                // Keys may have up to 32 KiB: the answer must fit into a frame.
                let fitting = entries.iter().take_while(|listed| {
                    bytes += listed.key.len();
                    bytes <= PAGE_BYTES_MAX as usize
                });
                let fitting = fitting.count();
                let done = listing.done && fitting == entries.len();
                entries.truncate(fitting);
                Outlined::Keys { entries, done, purged }
            }
        }
    }

    fn with_repair(
        &mut self,
        now: Now,
        out: &mut Effects,
        act: impl FnOnce(&mut AntiEntropy, &dyn Replica, &mut Vec<Effect>),
    ) {
        let is_clock_ahead = self.clock_is_ahead(now).is_some();
        let replica = ShardReplica {
            node: self.config.node,
            shard: (self.config.shard, self.config.shards),
            topology: &self.topology,
            store: &self.replica.store,
            links: &self.links,
            transfers: &self.transfers,
            is_clock_ahead,
            is_busy: self.repair.is_busy,
        };
        let mut effects = std::mem::take(&mut self.repair.effects);
        act(&mut self.repair.machine, &replica, &mut effects);
        for effect in effects.drain(..) {
            self.carry_repair(now, effect, out);
        }
        self.repair.effects = effects;
    }

    fn carry_repair(&mut self, now: Now, effect: Effect, out: &mut Effects) {
        match effect {
            Effect::Ask { to, ticket, request, source } => {
                let sent = PendingRead { deadline: now.mono + ANSWER_WAIT, kind: ReadKind::Repair(ticket) };
                let if_behind = if source == Source::Any { IfBehind::Answer } else { IfBehind::Refuse };
                let partition = request.bucket().partition;
                if matches!(request, Request::Compare { stage: Stage::Written(_), .. })
                    && let Some(link) = self.links.speaking_to(to, partition, PROTOCOL_REPAIR)
                {
                    self.send_held_marks(link, out);
                }
                let read = RemoteRead { to, partition, if_behind, sent, trace: None };
                self.ask_remote(now, read, |id, ring_hash| message(id, ring_hash, request), out);
            }
            Effect::Reply { to, result } => self.reply_compared(to, result, out),
            Effect::Apply { pull, bucket, key, record, chain } => {
                let (keyspace, token) = (bucket.keyspace, self.topology.ring().token(&key));
                self.append_pulled(now, pull, KeyedRecord { keyspace, token, key, record }, chain, out);
            }
            Effect::Seal { ticket, bucket, through } => {
                let mark = PartitionMark { keyspace: bucket.keyspace, partition: bucket.partition, through };
                match self.check_log() {
                    Ok(()) => {
                        self.seal(mark);
                        self.replica.log.append_seal(mark, ticket, &mut out.log);
                    }
                    Err(why) => self.with_repair(now, out, |machine, _, effects| {
                        machine.on_unsealed(ticket, why, effects);
                    }),
                }
            }
            Effect::Purge { bucket, through } => {
                self.purge_agreed(PartitionMark {
                    keyspace: bucket.keyspace,
                    partition: bucket.partition,
                    through,
                });
            }
            Effect::Pulled(pulled) => self.on_source_pulled(pulled, out),
        }
    }

    fn reply_compared(&mut self, request: u64, result: Result<Vec<Difference>, Refusal>, out: &mut Effects) {
        if let Some((link, id, inventory)) = self.repair.requests.remove(&request)
            && self.links.inbound_peer(link).is_some()
        {
            let reply = match (inventory, result) {
                (Some(mut inventory), Ok(differences)) => {
                    inventory.differences = Some(differences);
                    PeerMessage::Inventory(inventory)
                }
                (_, result) => PeerMessage::Compared { id, result },
            };
            out.sends.push((link, reply));
        }
    }

    fn append_pulled(
        &mut self,
        now: Now,
        pull: u64,
        write: KeyedRecord,
        chain: Option<EncodedChain>,
        out: &mut Effects,
    ) {
        let waiter = Waiter::Pull(pull);
        if !self.topology.topology().is_held_by(write.bucket(), self.config.node) {
            return self.repair.machine.on_applied(pull, Applied::Never);
        }
        let ballot =
            || self.replica.store.vote(write.keyspace, write.token, &write.key).and_then(KeyVote::ballot);
        let chain = chain.filter(|chain| Some(chain.ballot) > ballot());
        if chain.is_none()
            && let Some(held) = self.replica.store.held(write.keyspace, write.token, &write.key)
            && held.includes(write.record.view())
        {
            return self.repair.machine.on_applied(pull, Applied::Unchanged);
        }
        let checked = self
            .replica
            .check_disk(&mut self.counters, || super::disk_room::has_value(&write.record))
            .and_then(|()| self.check_fits_log(now, &write))
            .and_then(|()| {
                chain
                    .iter()
                    .try_for_each(|chain| self.check_vote_size(&write.key, Some(&write.record), Some(chain)))
            })
            .and_then(|()| self.check_room_for_pulled(now, &write));
        // An incomplete replica does not vote, so no round may be able to end the promises of its old disk.
        let is_incomplete = self.transfers.is_pending(write.bucket())
            && self.active_topology().behind.contains(write.token.partition());
        let promised = || if is_incomplete { Ok(()) } else { self.check_promise(&write, Purpose::Hint) };
        if let Err(why) = checked.and_then(|()| promised()) {
            return self.settle(now, self.config.node, waiter, WriteResult::Refused(why));
        }
        if let Some(chain) = chain {
            let vote = KeyedRecord { record: KeyVote::closed(chain.ballot, Some(chain)), ..write };
            return self.append_vote(vote, Some(write.record), VoteWaiter::Pull(pull), out);
        }
        self.replica.log.append(Mutation { write, purpose: Purpose::Repair, waiter }, &mut out.log);
    }
}

fn message(id: u64, ring_hash: u64, request: Request) -> PeerMessage {
    let time_left_ms = ANSWER_WAIT.as_millis() as u32;
    match request {
        Request::Compare { stage, buckets } => {
            PeerMessage::Compare(Box::new(Compare { id, ring_hash, stage, buckets, time_left_ms }))
        }
        Request::Outline { bucket, as_of, outline } => {
            let request = OutlineRequest { id, ring_hash, bucket, as_of, outline, time_left_ms };
            PeerMessage::Outline(Box::new(request))
        }
        Request::Read { bucket, key, full } => {
            PeerMessage::Read { id, ring_hash, keyspace: bucket.keyspace, key, full, time_left_ms }
        }
        Request::Page { bucket, start } => page(id, ring_hash, bucket, start),
    }
}

fn page(id: u64, ring_hash: u64, bucket: BucketId, start: PageStart) -> PeerMessage {
    PeerMessage::ReadPage {
        id,
        ring_hash,
        keyspace: bucket.keyspace,
        partition: bucket.partition,
        start,
        limit: ENTRIES_MAX,
        bytes_max: PAGE_BYTES_MAX,
        time_left_ms: ANSWER_WAIT.as_millis() as u32,
    }
}
