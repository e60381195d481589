//! Runs anti-entropy (`quorate-antientropy`) on this shard's links, log and store.
//!
//! The first live replica of a bucket compares digests with the others, and replicas that differ pull what they lack. For
//! example, n2 has missed a put whose hint was lost. The digests of its bucket differ, so n2 asks for the digests of
//! smaller ranges, then for the keys of the range that differs, and then for the record, which it logs like a write.
//! [Transfers](transfers) use the same pulls for whole buckets, so this job runs them too.
//!
//! Pulled records are never refused by a seal or for their timestamp: they are merged as they are.

mod one_source;
mod requests;
mod shard_replica;
mod transfers;
mod view;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_antientropy::{Answer, AntiEntropy, Applied, Effect, PurgedSiblings, Replica, Request, Source};
use quorate_coordinator::WriteResult;
use quorate_store::log::PartitionMark;
use quorate_store::{Access, Ticket};
use quorate_types::{BucketId, KeyedRecord, KeyspaceId, Mono, NodeId, Now, Refusal, Timestamp};
use quorate_wire::{
    Aside, Compare, CompareSum, Difference, DifferenceKind, IfBehind, Inventory, OutlineRequest, Outlined,
    PeerMessage, Stage,
};

use self::requests::{ANSWER_WAIT, ENTRIES_MAX, message};
use self::shard_replica::ShardReplica;
use self::transfers::{EarlyPurge, Transfers};
use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::event::LinkId;
use crate::outcome::JobResult;
use crate::peers::{Peers, RemoteRead};
use crate::replica::LocalReplica;
use crate::replica::outline::outlined;
use crate::replica::truncation::{send_held_marks, send_mark};
use crate::topology::ShardTopology;
use crate::topology::inventories::{self, placed};
use crate::waiter::{PendingRead, ReadKind, Waiter};

/// The wait for an answer grows by this many round trips, in which a new TCP connection reaches its full speed.
const ANSWER_WAIT_ROUND_TRIPS: u32 = 12;
/// It grows by no more than this. A congested link looks like a long one, and a lost request stops the rounds for the whole wait.
const ANSWER_WAIT_GROWTH_MAX: Duration = Duration::from_secs(3);
/// Most pulls of peers that wait for this replica; each peer has up to 512 per shard.
const WAITING_MAX: usize = 16_384;

/// The time between two rounds while a keyspace is sealed. Usually its replicas are equal, and the seal ends before the first.
const SEALED_INTERVAL: Duration = Duration::from_millis(200);

/// From this many requests and replica writes a second on, moves yield to clients.
const BUSY_PER_SECOND: u128 = 200;

/// The anti-entropy of a shard, and the peers that wait for its answers.
#[derive(Debug)]
pub(crate) struct Repair {
    machine: AntiEntropy,
    transfers: Transfers,
    /// Unanswered comparisons of peers: link, request id, and the inventory if that was asked for.
    requests: BTreeMap<u64, (LinkId, u64, Option<Box<Inventory>>)>,
    last_request: u64,
    /// First requests of pulls that wait for this replica, and until when.
    waiting: Vec<(LinkId, OutlineRequest, Mono)>,
    /// The deletions of siblings that wait for the disk, each with its pull.
    deletions: BTreeMap<Ticket, (u64, PurgedSiblings)>,
    effects: Vec<Effect>,
    /// When the load was last measured, and the requests until then.
    load: (Mono, u64),
    is_busy: bool,
    /// The keyspace whose clients wait until its replicas are equal.
    sealed: Option<KeyspaceId>,
}

impl Job for Repair {
    fn new(config: &ShardConfig, _: &ShardTopology) -> Repair {
        Repair {
            machine: AntiEntropy::new(config.node, config.repair),
            transfers: Transfers::default(),
            requests: BTreeMap::new(),
            last_request: 0,
            waiting: Vec::new(),
            deletions: BTreeMap::new(),
            effects: Vec::new(),
            load: (Mono(0), 0),
            is_busy: false,
            sealed: None,
        }
    }

    fn next_timer(&self, topology: &ShardTopology, _: &Peers, replica: &LocalReplica) -> Option<Mono> {
        self.next_repair(replica).into_iter().chain(self.transfers.next_timer(topology, replica)).min()
    }

    /// Continues the transfers, answers the pulls that waited, and runs anti-entropy if it is due.
    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        self.transfers.poll(cx, replica, &mut self.machine);
        if !self.waiting.is_empty() {
            for (link, request, until) in std::mem::take(&mut self.waiting) {
                self.answer_outline(cx, replica, link, request, until);
            }
        }
        while self.next_repair(replica).is_some_and(|due| due <= cx.now.mono) {
            if let Some(as_of_ms) = self.machine.take_identical_ms() {
                cx.notify_jobs(JobResult::Identical { as_of_ms });
            }
            self.with_machine(cx, replica, |machine, now, view, effects| machine.poll(now, view, effects));
        }
    }

    fn on_result(&mut self, cx: &mut Context, replica: &mut LocalReplica, result: &JobResult) {
        match result {
            JobResult::Started => self.transfers.plan(cx, replica, &mut self.machine),
            JobResult::LimitsChanged => self.set_pace(cx),
            JobResult::TopologyReplaced(old) => {
                let new = cx.topology.active();
                if std::mem::replace(&mut self.sealed, cx.topology.sealed()) != self.sealed {
                    // A late answer to an earlier pull could bring a record that no sealed replica has.
                    self.machine.set_settle(self.sealed.map_or(cx.config.repair.settle, |_| Duration::ZERO));
                    self.set_pace(cx);
                }
                if new.topology.voids_proofs_of(&old.topology) {
                    self.with_machine(cx, replica, |machine, _, _, effects| machine.forget_proofs(effects));
                }
                if old.topology.aside() == Some(Aside::Returning(cx.config.node))
                    && new.topology.aside() == Some(Aside::Away(cx.config.node))
                {
                    self.transfers.early_purge = EarlyPurge::Wanted;
                }
                if new.topology != old.topology
                    || new.is_disk_registered != old.is_disk_registered
                    || new.behind.is_empty() != old.behind.is_empty()
                {
                    self.transfers.plan(cx, replica, &mut self.machine);
                }
            }
            JobResult::Written(Waiter::Pull(pull), result) => {
                self.on_pulled_record(cx.counters, *pull, result);
            }
            JobResult::Unanswered(ReadKind::Repair(ticket)) => self.machine.on_unanswered(*ticket),
            JobResult::Sealed(ticket) => self.with_machine(cx, replica, |machine, now, view, effects| {
                machine.on_sealed(now, *ticket, view, effects);
            }),
            JobResult::Transferred(bucket) => {
                self.transfers.on_durable(cx, replica, &mut self.machine, *bucket);
            }
            JobResult::Fetched(ticket) => {
                if let Some((pull, purged)) = self.deletions.remove(ticket) {
                    self.delete_siblings(cx, replica, pull, purged);
                }
            }
            JobResult::MovedAway(bucket) => self.machine.cancel_pulls(*bucket),
            _ => {}
        }
    }
}

impl Repair {
    fn set_pace(&mut self, cx: &Context) {
        let config = cx.config.repair;
        let interval = self.sealed.map_or(config.interval, |_| SEALED_INTERVAL);
        self.machine.set_pace(cx.now.mono, interval, config.bytes_per_second);
    }

    /// When anti-entropy is due.
    fn next_repair(&self, replica: &LocalReplica) -> Option<Mono> {
        let may_repair = !replica.is_ending() && !replica.log().has_failed();
        may_repair.then(|| self.machine.next_timer())
    }

    /// Finds out whether clients have kept this shard busy since the last call.
    pub(crate) fn measure_load(&mut self, counters: &NodeCounters, now: Mono) {
        let requests = counters.requests + counters.peer_writes;
        let (then, before) = std::mem::replace(&mut self.load, (now, requests));
        self.is_busy = u128::from(requests - before) * 1_000 > BUSY_PER_SECOND * now.since(then).as_millis();
    }

    /// Starts a round of comparisons now, or after the current one.
    pub(crate) fn start_now(&mut self) {
        self.machine.start_round_now();
    }

    /// A peer answered.
    pub(crate) fn on_answer(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        ticket: u64,
        answer: Answer,
    ) {
        self.with_machine(cx, replica, |machine, now, view, effects| {
            machine.on_answer(now, ticket, answer, view, effects);
        });
    }

    /// A source has sent its digest of an outdated bucket, up to its seal.
    pub(crate) fn on_sealed_digest(
        &self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        bucket: BucketId,
        from: NodeId,
        answer: &Outlined,
    ) {
        if let Some(source) = self.transfers.one_source(bucket) {
            source.on_digest(cx, replica, from, answer);
        }
    }

    /// Takes note of the buckets that a peer has listed. Returns its answer for the inventory buckets themselves.
    pub(crate) fn on_inventory(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        inventory: Inventory,
    ) -> Answer {
        let listed = inventories::listed(&inventory, replica.store()).into_iter();
        if let Some(differences) = inventory.differences {
            self.with_machine(cx, replica, |machine, _, view, _| machine.on_listed(listed, view));
            Answer::Compared(Ok(differences))
        } else {
            self.transfers.add(cx, replica, &mut self.machine, listed);
            // The inventory bucket itself is empty.
            Answer::Outlined(Outlined::Ranges { digests: vec![0], sealed: Timestamp(0) })
        }
    }

    /// A pulled record is applied, or will not be.
    fn on_pulled_record(&mut self, counters: &mut NodeCounters, pull: u64, result: &WriteResult) {
        let is_applied = *result == WriteResult::Acked;
        counters.pulled += u64::from(is_applied);
        self.machine.on_applied(pull, if is_applied { Applied::Changed } else { Applied::Never });
    }

    /// A peer compares its buckets with ours by one checksum. In any doubt they count as different, and it sends their digests.
    pub(crate) fn on_compare_sum(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        link: LinkId,
        request: &CompareSum,
    ) {
        let Some(from) = cx.peers.links().inbound_peer(link) else { return };
        let mut are_equal = false;
        if request.tag == cx.topology.current().tag() && self.next_repair(replica).is_some() {
            self.with_machine(cx, replica, |machine, _, view, _| {
                are_equal = machine.on_compare_sum(from, request, view);
            });
        }
        let difference = (!are_equal).then_some(Difference { index: 0, kind: DifferenceKind::Refused });
        let result = Ok(Vec::from_iter(difference));
        cx.out.sends.push((link, PeerMessage::Compared { id: request.id, result }));
    }

    /// A peer compares its buckets with ours.
    pub(crate) fn on_compare(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        link: LinkId,
        compare: &Compare,
    ) {
        let Some(from) = cx.peers.links().inbound_peer(link) else { return };
        let (topology, buckets) =
            (cx.topology.current(), compare.buckets.iter().map(|summary| summary.bucket));
        let Compare { ring_hash, time_left_ms, .. } = *compare;
        let checked = buckets
            .clone()
            .map(|bucket| {
                let BucketId { keyspace, partition } = placed(topology, bucket);
                replica.check_peer_request(cx.topology, ring_hash, keyspace, partition, time_left_ms)
            })
            // Buckets without a replica here are refused one by one.
            .find(|checked| !matches!(checked, Ok(()) | Err(Refusal::UnknownKeyspace | Refusal::NotReplica)))
            .unwrap_or(Ok(()))
            .and_then(|()| cx.topology.check_not_older(ring_hash))
            .and_then(|()| replica.log().check_running());
        if let Err(why) = checked {
            let result = Err(why);
            return cx.out.sends.push((link, PeerMessage::Compared { id: compare.id, result }));
        }
        if matches!(compare.stage, Stage::Written(_)) {
            send_held_marks(cx, replica.store(), link);
        }
        let inventory = inventories::answer(replica.store(), topology, compare.id, buckets);
        self.last_request += 1;
        let request = self.last_request;
        self.requests.insert(request, (link, compare.id, inventory));
        self.with_machine(cx, replica, |machine, now, view, effects| {
            machine.on_compare(now, from, request, compare, view, effects);
        });
    }

    /// A peer asks what this replica of a bucket contains.
    pub(crate) fn on_outline(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        link: LinkId,
        request: OutlineRequest,
    ) {
        self.answer_outline(cx, replica, link, request, cx.now.mono + ANSWER_WAIT);
    }

    /// Every pull begins with an outline. It is answered once this replica has the puller's epoch and has applied what it
    /// accepted before: then the pull includes every write that was acknowledged without regard to the puller.
    fn answer_outline(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        link: LinkId,
        request: OutlineRequest,
        until: Mono,
    ) {
        let (tag, if_behind) = cx.topology.decode_tag(request.ring_hash);
        if cx.topology.check_not_older(tag).is_err() || !replica.has_applied_older_writes() {
            // Otherwise the puller times out, and tries again.
            if cx.now.mono < until && self.waiting.len() < WAITING_MAX {
                self.waiting.push((link, request, until));
            }
            return;
        }
        if cx.peers.links().inbound_peer(link).is_none() {
            return;
        }
        let OutlineRequest { id, bucket, as_of, ref outline, time_left_ms, .. } = request;
        let topology = cx.topology.current();
        let keyspace =
            cx.topology.keyspace_of_votes(bucket.keyspace).unwrap_or(placed(topology, bucket).keyspace);
        let checked = replica.check_peer_request(cx.topology, tag, keyspace, bucket.partition, time_left_ms);
        let is_unproven = !cx.topology.active().is_disk_verified && if_behind == IfBehind::Refuse;
        let checked = if is_unproven { checked.and(Err(Refusal::CatchingUp)) } else { checked };
        // An inventory only lists keyspaces, which is right even if the first of them is outdated.
        let read = BucketId {
            keyspace: cx.topology.keyspace_of_votes(bucket.keyspace).unwrap_or(bucket.keyspace),
            ..bucket
        };
        let result = match checked.and_then(|()| cx.topology.check_read(read, if_behind)) {
            Err(why) => Outlined::Refused(why),
            Ok(()) => match inventories::answer(replica.store(), topology, id, [bucket].into_iter()) {
                Some(inventory) => return cx.out.sends.push((link, PeerMessage::Inventory(inventory))),
                None => outlined(replica.store(), bucket, as_of, outline, ENTRIES_MAX as usize),
            },
        };
        // The copy is not complete without the truncation of its keyspace.
        if matches!(result, Outlined::Ranges { .. }) {
            send_mark(cx, replica.store(), link, bucket.keyspace);
        }
        let result = match result {
            Outlined::Ranges { digests, sealed } if replica.votes.has_votes(replica.store(), bucket) => {
                Outlined::RangesWithVotes { digests, sealed }
            }
            other => other,
        };
        cx.out.sends.push((link, PeerMessage::Outlined { id, result }));
    }

    fn with_machine(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        act: impl FnOnce(&mut AntiEntropy, Now, &dyn Replica, &mut Vec<Effect>),
    ) {
        let is_clock_ahead = cx.clock.refusal_if_ahead(cx.now, cx.peers).is_some();
        let view = ShardReplica {
            node: cx.config.node,
            topology: cx.topology,
            store: replica.store(),
            peers: cx.peers,
            transfers: &self.transfers,
            incoming: &replica.incoming,
            is_clock_ahead,
            is_busy: self.is_busy,
        };
        let mut effects = std::mem::take(&mut self.effects);
        act(&mut self.machine, cx.now, &view, &mut effects);
        for effect in effects.drain(..) {
            self.apply_effect(cx, replica, effect);
        }
        self.effects = effects;
    }

    fn apply_effect(&mut self, cx: &mut Context, replica: &mut LocalReplica, effect: Effect) {
        match effect {
            Effect::Ask { to, ticket, request, source } => {
                let growth = cx.peers.detector().distance(to) * ANSWER_WAIT_ROUND_TRIPS;
                let wait = ANSWER_WAIT + growth.min(ANSWER_WAIT_GROWTH_MAX);
                let sent = PendingRead { deadline: cx.now.mono + wait, kind: ReadKind::Repair(ticket) };
                let if_behind = if source == Source::Any {
                    cx.topology.accepting_incomplete(to)
                } else {
                    IfBehind::Refuse
                };
                let partition = request.bucket().partition;
                if matches!(request, Request::Compare { stage: Stage::Written(_), .. })
                    && let Some(link) = cx.peers.links().link_to(to, partition)
                {
                    send_held_marks(cx, replica.store(), link);
                }
                let read = RemoteRead { to, partition, if_behind, sent, trace: None };
                if !cx.peers.ask(read, |id, ring_hash| message(id, ring_hash, request), cx.out) {
                    self.machine.on_unanswered(ticket);
                }
            }
            Effect::Reply { to, result } => self.reply_compared(cx, to, result),
            Effect::Apply { pull, bucket, key, record, chain } => {
                let (keyspace, token) = (bucket.keyspace, cx.topology.ring().token(&key));
                let appended =
                    replica.append_pulled(cx, pull, KeyedRecord { keyspace, token, key, record }, chain);
                self.on_appended(pull, &appended);
            }
            Effect::DeleteSiblings { pull, purged } => self.delete_siblings(cx, replica, pull, purged),
            Effect::Seal { ticket, bucket, through } => {
                let mark = PartitionMark { keyspace: bucket.keyspace, partition: bucket.partition, through };
                match replica.storage.check_log() {
                    Ok(()) => replica.seals.append_seal(&mut replica.storage, mark, ticket, cx.out),
                    Err(why) => self.with_machine(cx, replica, |machine, _, _, effects| {
                        machine.on_unsealed(ticket, why, effects);
                    }),
                }
            }
            Effect::Purge { bucket: BucketId { keyspace, partition }, through } => {
                cx.notify_jobs(JobResult::PurgeAgreed(PartitionMark { keyspace, partition, through }));
            }
            Effect::Pulled(pulled) => self.transfers.on_source_pulled(cx, replica, &mut self.machine, pulled),
        }
    }

    /// Reports a pulled record that is not in the log. The others are reported when they are applied.
    fn on_appended(&mut self, pull: u64, appended: &Result<bool, Refusal>) {
        match appended {
            Ok(true) => {}
            Ok(false) => self.machine.on_applied(pull, Applied::Unchanged),
            Err(_) => self.machine.on_applied(pull, Applied::Never),
        }
    }

    /// Deletes the `purged` siblings of a key, once its value is in memory. The pull is not complete before that.
    fn delete_siblings(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        pull: u64,
        purged: PurgedSiblings,
    ) {
        match replica.append_deletion_of(cx, pull, &purged) {
            Access::Ready(appended) => self.on_appended(pull, &appended),
            Access::Pending(ticket) => drop(self.deletions.insert(ticket, (pull, purged))),
        }
    }

    fn reply_compared(&mut self, cx: &mut Context, request: u64, result: Result<Vec<Difference>, Refusal>) {
        if let Some((link, id, inventory)) = self.requests.remove(&request)
            && cx.peers.links().inbound_peer(link).is_some()
        {
            let reply = match (inventory, result) {
                (Some(mut inventory), Ok(differences)) => {
                    inventory.differences = Some(differences);
                    PeerMessage::Inventory(inventory)
                }
                (_, result) => PeerMessage::Compared { id, result },
            };
            cx.out.sends.push((link, reply));
        }
    }
}
