//! Checks the reads and writes that other nodes coordinate, and passes them to the store or the log.
//!
//! Invariants:
//! - a write is logged only after every check. One that fails a check gets a refusal with its reason and is never
//!   acknowledged; the same holds for a client's write that is older than the record of its key;
//! - hints and repairs are never refused for their timestamp and never advance the clock;
//! - work for other coordinators has its own limits, so that neither side starves the other.

use quorate_coordinator::PageAsk;
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_types::{
    BucketId, KeyedRecord, KeyspaceId, Limit, Mono, NodeId, PartitionId, RecordKind, Refusal, Timestamp,
    Token, TruncationMark, Version, crash_point, mutant,
};
use quorate_wire::{
    CombinedProposal, ConfirmReads, FullIf, IfBehind, MarkArrival, PageResult, PeerMessage, Purpose,
    RangeAsk, ReadResult, WriteBatch,
};

use super::log_queue::value_bytes;
use super::order::check_order;
use super::reads::range::RangeAsker;
use super::reads::{LocalPage, LocalRead};
use super::truncation::newest_of;
use super::voting::pauses::TruncationId;
use super::voting::reply_vote;
use super::{LocalReplica, READ_AHEAD, room};
use crate::checks::{check_key, check_value, wrong_shard};
use crate::config::ShardConfig;
use crate::context::Context;
use crate::event::LinkId;
use crate::outcome::Outcome;
use crate::peers::Peers;
use crate::peers::inbound::Arrival;
use crate::peers::outbound::write_bytes;
use crate::report::traces::SpanKey;
use crate::span::SpanKind;
use crate::topology::ShardTopology;
use crate::waiter::{Mutation, PeerWrite, ReplyTo, Waiter};

/// A larger value that differs from a peer's is answered with its digest, which bounds the size of the reply.
const DIFFERING_BYTES_MAX: u32 = 4 << 10;

/// Who has sent a batch of writes, and by which topology.
#[derive(Clone, Copy)]
struct BatchSource {
    peer: NodeId,
    tag: u64,
}

impl LocalReplica {
    /// A peer's [`PeerMessage::ReadPage`].
    pub(crate) fn on_read_page(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        peer: NodeId,
        message: PeerMessage,
    ) {
        let PeerMessage::ReadPage {
            id,
            ring_hash,
            keyspace,
            partition,
            start,
            limit,
            bytes_max,
            time_left_ms,
            mut scope,
        } = message
        else {
            return;
        };
        cx.counters.peer_reads += 1;
        let (tag, if_behind) = cx.topology.decode_tag(ring_hash);
        let span = cx.report.peer_span(peer, 0, SpanKind::Page, keyspace, partition.first_token());
        if let Err(why) = self.check_peer_request(cx.topology, tag, keyspace, partition, time_left_ms) {
            cx.report.refuse_span(span, &why);
            let result = PageResult::Refused(why);
            return cx.out.sends.push((link, PeerMessage::PageReply { id, result }));
        }
        let (config, reply) = (&cx.config.coordinator, ReplyTo::Link(link, id));
        let (limit, bytes_max) = (limit.min(config.page_entries_max), bytes_max.min(config.page_bytes_max));
        if let Some(scope) = &mut scope {
            let is_admitted = |other: &&PartitionId| {
                self.check_peer_request(cx.topology, tag, keyspace, **other, time_left_ms).is_ok()
            };
            scope.further.truncate(scope.further.iter().take_while(is_admitted).count());
        }
        let ask =
            PageAsk { keyspace, partition, start, scope, limit, bytes_max, if_behind, deadline: Mono(0) };
        cx.report.begin_span(cx.now, SpanKey::Page(reply), span);
        self.reader().read_page(cx, LocalPage { ask, reply });
    }

    /// A peer's [`PeerMessage::ReadRange`].
    pub(crate) fn on_read_range(&mut self, cx: &mut Context, link: LinkId, id: u64, ask: Box<RangeAsk>) {
        cx.counters.peer_reads += 1;
        if self.is_ending() {
            let result = PageResult::Refused(Refusal::ShuttingDown);
            return cx.out.sends.push((link, PeerMessage::PageReply { id, result }));
        }
        self.reader().read_range(cx, RangeAsker::Link(link, id), ask);
    }

    /// Executes a batch of writes, unless it arrived before. Returns whether it did.
    pub(crate) fn on_writes(&mut self, cx: &mut Context, link: LinkId, batch: WriteBatch) -> bool {
        let WriteBatch { epoch, batch, ring_hash, writes } = batch;
        let Some(inbound) = cx.peers.inbound(link) else { return false };
        let peer = inbound.peer;
        let source = BatchSource { peer, tag: ring_hash };
        let arrival = inbound.on_batch(epoch, batch, writes.len());
        if arrival != Arrival::Execute {
            cx.counters.peer_batches_duplicate += u64::from(arrival == Arrival::Duplicate);
            cx.counters.peer_batches_too_old += u64::from(arrival == Arrival::TooOld);
            return false;
        }
        cx.counters.peer_writes += writes.len() as u64;
        let acknowledge = |peers: &mut Peers| {
            if let Some(inbound) = peers.inbound(link) {
                inbound.on_applied(epoch, batch);
            }
        };
        for (index, write) in (0..).zip(writes) {
            let (purpose, time_left_ms, token) =
                (write.purpose, write.time_left_ms, cx.topology.ring().token(&write.key));
            let write = write.keyed(token);
            let bytes = write_bytes(&write);
            let from = PeerWrite { link, epoch, batch, index, bytes: bytes as u32 };
            let waiter = Waiter::Peer(from);
            let is_forward = purpose == Purpose::Forward;
            let mutation =
                Mutation { write, purpose: if is_forward { Purpose::Hint } else { purpose }, waiter };
            let span = cx.report.peer_span(peer, index, purpose.into(), mutation.write.keyspace, token);
            let mut checked = self.check_write(cx, source, &mutation, time_left_ms);
            if is_forward && checked == Ok(true) {
                checked = self.accept_forward(cx, &mutation.write, from).and(checked);
            }
            match checked {
                Ok(false) => acknowledge(cx.peers),
                Ok(true) => {
                    self.backlog.add_peer_write(bytes);
                    cx.report.begin_span(cx.now, SpanKey::Write(waiter), span);
                    let KeyedRecord { keyspace, key, record, .. } = &mutation.write;
                    mutant!(MemoryBeforeLog => self.storage.store.apply(*keyspace, token, key, record).ready());
                    self.append_write(cx, mutation);
                    crash_point!("peer.queued");
                    mutant!(AckBeforeDurable => acknowledge(cx.peers));
                }
                Err(why) => {
                    cx.counters.peer_writes_refused += 1;
                    cx.report.refuse_span(span, &why);
                    if let Some(inbound) = cx.peers.inbound(link) {
                        mutant!(RefusedIsAcked => { inbound.on_applied(epoch, batch); continue });
                        inbound.on_refused(epoch, batch, index, why);
                    }
                }
            }
        }
        true
    }

    /// Has a forwarded write passed on, unless the hints that this may cause could make this node refuse its own clients.
    fn accept_forward(&self, cx: &mut Context, write: &KeyedRecord, from: PeerWrite) -> Result<(), Refusal> {
        if self.draining().is_some() {
            return Err(Refusal::ShuttingDown);
        }
        if self.backlog.is_half_full_of_hints(cx.config) {
            cx.counters.hits.add(Limit::ForwardHints);
            return Err(Refusal::overloaded(Limit::HintsPending));
        }
        if let Some(inbound) = cx.peers.inbound(from.link) {
            inbound.hold(from.batch);
        }
        cx.emit(Outcome::Forwarded(write.clone(), from));
        Ok(())
    }

    /// Whether a peer's write must be logged, or why it is refused. From the promise on, it is judged as a write of this shard is.
    fn check_write(
        &mut self,
        cx: &mut Context,
        BatchSource { peer, tag }: BatchSource,
        mutation: &Mutation,
        time_left_ms: u32,
    ) -> Result<bool, Refusal> {
        let Mutation { write, purpose, .. } = mutation;
        room::check_disk(cx, &self.storage, write)?;
        cx.counters.peer_writes_expired += u64::from(time_left_ms == 0);
        self.check_peer_request(cx.topology, tag, write.keyspace, write.token.partition(), time_left_ms)?;
        if !self.store().is_loaded(write.token.partition()) {
            cx.counters.hits.add(Limit::Loading);
            return Err(Refusal::overloaded(Limit::Loading));
        }
        check_key(write.key.len())?;
        check_size(cx.config, mutation)?;
        self.backlog.check_peer_limits(cx, write_bytes(write))?;
        // A coordinator has accepted the version of a hint or a repair before. Refusing it now would keep the replicas apart.
        if matches!(purpose, Purpose::Write | Purpose::StandIn) {
            cx.clock.check_stamp(cx.now, cx.peers, cx.counters, peer, write.record.version)?;
        }
        let promised = self.check_promise(cx, write, *purpose);
        let admitted = promised.and_then(|()| self.should_log(cx, write, *purpose));
        check_order(cx, self.store(), write, *purpose, admitted)
    }

    /// Refuses a request that this shard may not answer, or not in time.
    pub(crate) fn check_peer_request(
        &self,
        topology: &ShardTopology,
        tag: u64,
        keyspace: KeyspaceId,
        partition: PartitionId,
        time_left_ms: u32,
    ) -> Result<(), Refusal> {
        if self.is_ending() {
            return Err(Refusal::ShuttingDown);
        }
        if time_left_ms == 0 {
            return Err(Refusal::DeadlinePassed);
        }
        if !topology.owns(partition) {
            return Err(wrong_shard());
        }
        topology.check_tag(tag, BucketId { keyspace, partition })
    }

    /// Compares this replica's records with those that a peer has read from its own copy, and answers at once.
    ///
    /// A key whose read would have to wait gets no result, and the peer then reads it separately.
    pub(crate) fn confirm_reads(&mut self, cx: &mut Context, link: LinkId, request: &ConfirmReads) {
        let (keyspace, ring) = (request.keyspace, cx.topology.ring());
        let entries: Vec<_> = request.entries().map(|(key, digest)| (ring.token(key), key, digest)).collect();
        cx.counters.peer_reads += entries.len() as u64;
        let mut except = Vec::new();
        for (at, &(token, key, digest)) in entries.iter().enumerate() {
            if at % READ_AHEAD == 0 {
                self.store()
                    .read_ahead(entries[at..].iter().take(READ_AHEAD).map(|(token, ..)| (keyspace, *token)));
            }
            let partition = token.partition();
            let mut checked = self
                .check_peer_request(cx.topology, request.tag, keyspace, partition, u32::MAX)
                .and_then(|()| cx.topology.check_read(BucketId { keyspace, partition }, IfBehind::Refuse));
            mutant!(reads::ConfirmedUnchecked => checked = Ok(()));
            // The batch does not name the levels of its reads, but a separate read does.
            if checked == Err(Refusal::CatchingUp)
                && self.reader().answers_locally(cx, BucketId { keyspace, partition })
            {
                except.push((at as u8, None));
            } else if let Err(why) = checked {
                except.push((at as u8, Some(ReadResult::Refused(why))));
            } else if self.reader().must_wait(cx, keyspace) || !self.store().is_loaded(partition) {
                except.push((at as u8, None));
            } else if self
                .store()
                .held(keyspace, token, key)
                .map_or(0, |held| self.store().held_digest(keyspace, token, key, held) as u64)
                != digest
            {
                mutant!(reads::DifferenceIgnored => continue);
                except.push((at as u8, self.own_result(cx, keyspace, token, key)));
            }
        }
        crash_point!("peer.read");
        cx.out.sends.push((link, PeerMessage::ReadsConfirmed { id: request.id, except }));
    }

    fn own_result(
        &mut self,
        cx: &Context,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Option<ReadResult> {
        let mut reader = self.reader();
        let full = FullIf::UpTo(cx.config.coordinator.digest_above_bytes.min(DIFFERING_BYTES_MAX));
        let record = reader.read_cached(cx, keyspace, token, key)?;
        Some(reader.whole_or_digest(keyspace, token, key, record, full))
    }

    /// A peer's [`PeerMessage::Read`].
    pub(crate) fn on_read(&mut self, cx: &mut Context, link: LinkId, peer: NodeId, message: PeerMessage) {
        let PeerMessage::Read { id, ring_hash, keyspace, key, full, time_left_ms } = message else { return };
        cx.counters.peer_reads += 1;
        let (tag, if_behind) = cx.topology.decode_tag(ring_hash);
        let (token, reply) = (cx.topology.ring().token(&key), ReplyTo::Link(link, id));
        let span = cx.report.peer_span(peer, 0, SpanKind::Read, keyspace, token);
        let checked = self.check_peer_request(cx.topology, tag, keyspace, token.partition(), time_left_ms);
        if let Err(why) = check_key(key.len()).and(checked) {
            cx.report.refuse_span(span, &why);
            let result = ReadResult::Refused(why);
            return cx.out.sends.push((link, PeerMessage::ReadReply { id, result }));
        }
        cx.report.begin_span(cx.now, SpanKey::Read(reply), span);
        self.reads.queue(LocalRead { keyspace, token, key, full, if_behind, reply });
    }

    /// A peer's [`PeerMessage::Propose`].
    pub(crate) fn on_propose(&mut self, cx: &mut Context, link: LinkId, peer: NodeId, message: PeerMessage) {
        let PeerMessage::Propose { id, tag, proposal, time_left_ms } = message else { return };
        let (token, reply) = (cx.topology.ring().token(&proposal.key), ReplyTo::Link(link, id));
        let bytes = value_bytes(proposal.accept.as_ref().and_then(|accept| accept.record.as_ref()));
        let highest = proposal.next.unwrap_or(proposal.ballot);
        let checked = check_key(proposal.key.len())
            .and_then(|()| {
                self.check_peer_request(cx.topology, tag, proposal.keyspace, token.partition(), time_left_ms)
            })
            .and_then(|()| self.backlog.check_peer_limits(cx, bytes))
            .and_then(|()| cx.clock.check_stamp(cx.now, cx.peers, cx.counters, peer, highest));
        match checked {
            Ok(()) => self.acceptor().vote(cx, token, *proposal, reply),
            Err(why) => reply_vote(cx, reply, Err(why)),
        }
    }

    /// A peer's [`PeerMessage::ProposeCombined`].
    pub(crate) fn on_combined(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        tag: u64,
        proposals: Vec<(u64, CombinedProposal)>,
    ) {
        let Some((inbound, &(last, _))) = cx.peers.inbound(link).zip(proposals.last()) else { return };
        // No proposal is judged twice, so that a refusal is final. A message that another has overtaken counts as lost.
        if last <= inbound.last_combined {
            return;
        }
        inbound.last_combined = last;
        let peer = inbound.peer;
        let place_of = |(_, proposal): &(u64, CombinedProposal)| {
            (proposal.keyspace, cx.topology.ring().token(&proposal.key))
        };
        let places: Vec<(KeyspaceId, Token)> = proposals.iter().map(place_of).collect();
        for places in places.chunks(READ_AHEAD) {
            let owned = places.iter().filter(|(_, token)| cx.topology.owns(token.partition()));
            self.prefetch_with_votes(owned.copied());
        }
        for ((id, proposal), (keyspace, token)) in proposals.into_iter().zip(places) {
            let accepted = self
                .check_peer_request(cx.topology, tag, keyspace, token.partition(), u32::MAX)
                .and_then(|()| self.backlog.check_peer_limits(cx, proposal.bytes()))
                .and_then(|()| cx.clock.check_stamp(cx.now, cx.peers, cx.counters, peer, proposal.ballot))
                .and_then(|()| self.acceptor().accept_combined(cx, token, proposal, ReplyTo::Link(link, id)));
            if let Err(why) = accepted {
                reply_vote(cx, ReplyTo::Link(link, id), Err(why));
            }
        }
    }

    /// A peer coordinates a truncation.
    pub(crate) fn on_truncate(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        time_left_ms: u32,
    ) {
        let Some(peer) = cx.peers.links().inbound_peer(link) else { return };
        let checked = if self.is_ending() {
            Err(Refusal::ShuttingDown)
        } else if time_left_ms == 0 {
            Err(Refusal::DeadlinePassed)
        } else {
            cx.clock.check_stamp(cx.now, cx.peers, cx.counters, peer, Version::new(mark.0, peer))
        };
        let checked = checked.and_then(|()| cx.topology.check_not_sealed(keyspace));
        let reply = self.marks.accept(cx, &mut self.storage, keyspace, mark, checked);
        cx.out.sends.extend(reply.map(|reply| (link, reply)));
    }

    /// The first phase of a truncation: returns a timestamp that no record and no ballot of the keyspace exceeds.
    pub(crate) fn on_ask_newest(
        &mut self,
        cx: &Context,
        truncation: TruncationId,
        keyspace: KeyspaceId,
    ) -> Timestamp {
        let ballot = self.votes.newest_ballot(&mut self.storage, cx.clock, keyspace);
        self.votes.pauses().begin(cx.now.mono, truncation, keyspace, ballot);
        newest_of(self.store(), cx.clock, keyspace).max(ballot)
    }

    /// A timestamp that no record and no ballot of `keyspace` exceeds.
    pub(crate) fn newest_timestamp(&mut self, cx: &Context, keyspace: KeyspaceId) -> Timestamp {
        self.votes.newest_ballot(&mut self.storage, cx.clock, keyspace).max(newest_of(
            self.store(),
            cx.clock,
            keyspace,
        ))
    }

    /// Ends the pause for a truncation.
    pub(crate) fn on_resume(
        &mut self,
        cx: &Context,
        truncation: TruncationId,
        keyspace: KeyspaceId,
        mark: TruncationMark,
    ) -> MarkArrival {
        let paused_at = self.votes.pauses().end(cx.now.mono, truncation, keyspace);
        let ballot =
            paused_at.unwrap_or_else(|| self.votes.newest_ballot(&mut self.storage, cx.clock, keyspace));
        mutant!(programs::MarkIgnoresRounds => return MarkArrival::InTime);
        let is_logged = self.marks.logged(self.store(), keyspace) >= Some(mark);
        if is_logged && ballot <= mark.0 { MarkArrival::InTime } else { MarkArrival::Late }
    }
}

/// `value_bytes_max` applies to new writes only: hints and repairs carry values that a coordinator has accepted.
fn check_size(config: &ShardConfig, mutation: &Mutation) -> Result<(), Refusal> {
    let bytes = mutation.write.record.value.as_ref().map_or(0, bytes::Bytes::len);
    match mutation.purpose {
        Purpose::Write | Purpose::StandIn if mutation.write.record.kind() == RecordKind::Plain => {
            check_value(bytes, config.limits.value_bytes_max)
        }
        _ if bytes > VALUE_BYTES_MAX => {
            Err(Refusal::ValueTooLarge { bytes: bytes as u64, bytes_max: VALUE_BYTES_MAX as u64 })
        }
        _ => Ok(()),
    }
}
