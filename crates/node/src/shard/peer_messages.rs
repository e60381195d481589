//! Passes the messages of peers to the parts that handle them.

use quorate_antientropy::Answer;
use quorate_coordinator::{PageReply, ReadReply};
use quorate_types::{NodeId, Now, rarely};
use quorate_wire::{PeerMessage, Promise};

use super::Shard;
use crate::cross_shard::Counted;
use crate::effects::Effects;
use crate::event::{LinkId, LinkPeer};
use crate::replica::dots::PendingDot;
use crate::replica::streams::Requester;
use crate::replica::truncation::send_held_marks;
use crate::waiter::{ReadKind, ReplyTo};

impl Shard {
    pub(super) fn on_peer(&mut self, now: Now, link: LinkId, message: PeerMessage, out: &mut Effects) {
        if self.cluster.unconfirmed().ignores(link, &message) {
            return;
        }
        if let PeerMessage::LatestSeal { through } = message {
            self.replica.seals.raise_latest(through);
        } else if let PeerMessage::Undelete(message) = message {
            let cx = &mut self.shared.context(now, out);
            // Only answers need the shard of their sender, and they come on outbound links.
            let dialled = cx.peers.outbound(link).map(|it| (it.peer.node, it.peer.shard));
            if let Some(from) = dialled.or_else(|| Some((cx.peers.links().inbound_peer(link)?, 0))) {
                self.undelete.on_message(cx, from, Some(link), *message);
            }
        } else if let Some(peer) = self.shared.peers.outbound(link).map(|outbound| outbound.peer) {
            // Members send topology messages unasked: these don't prove that our requests reach them.
            if matches!(
                message,
                PeerMessage::Topology(_)
                    | PeerMessage::Vote(_)
                    | PeerMessage::Gossip(_)
                    | PeerMessage::Conversion(_)
            ) {
                return self.cluster.on_message(&mut self.shared.context(now, out), link, message);
            }
            self.shared.peers.detector_mut().on_answer_received(now.mono, link);
            self.on_answer(now, link, peer, message, out);
        } else if let Some(peer) = self.shared.peers.on_inbound(now, link, out) {
            self.on_peer_request(now, link, peer, message, out);
        } else {
            self.shared.counters.messages_unexpected += 1;
        }
    }

    /// Handles a message on a link that this shard has dialled.
    fn on_answer(&mut self, now: Now, link: LinkId, peer: LinkPeer, message: PeerMessage, out: &mut Effects) {
        let (cx, replica) = (&mut self.shared.context(now, out), &mut self.replica);
        match message {
            PeerMessage::Pong { number, wall_ms } => {
                cx.peers.on_pong(now, link, number, wall_ms);
                self.after_pong(now, link, peer.node, out);
            }
            PeerMessage::Room(room) => cx.peers.on_room(link, peer.node, room),
            PeerMessage::KeysThatFit(counts) => self.jobs.quotas.on_keys_that_fit(peer.node, counts),
            PeerMessage::Quotas(parts) => self.jobs.quotas.on_peer_report(peer.node, Counted::All, parts),
            PeerMessage::Expiring(parts) => {
                self.jobs.quotas.on_peer_report(peer.node, Counted::Expiring, parts);
            }
            PeerMessage::Health(health) => cx.peers.on_health(peer.node, health),
            PeerMessage::Acks(acks) => {
                self.jobs.hints.handoff_mut().on_credit(peer.node, acks.credit_bytes);
                if let Some(outbound) = cx.peers.outbound(link) {
                    outbound.on_acks(now.mono, acks, &mut self.settled);
                }
                self.dispatch_settled(now, peer.node, out);
            }
            PeerMessage::ReadReply { id, result } => self.on_reply(now, link, id, Answer::Read(result), out),
            PeerMessage::PageReply { id, result } => self.on_reply(now, link, id, Answer::Page(result), out),
            PeerMessage::Compared { id, result } => {
                self.on_reply(now, link, id, Answer::Compared(result), out);
            }
            PeerMessage::Outlined { id, result } => {
                self.on_reply(now, link, id, Answer::Outlined(result), out);
            }
            PeerMessage::Inventory(inventory) => {
                let (id, answer) = (inventory.id, self.jobs.repair.on_inventory(cx, replica, *inventory));
                self.on_reply(now, link, id, answer, out);
            }
            PeerMessage::ProposeReply { id, result } => {
                if let Some((from, ReadKind::Proposal(handle))) = cx.peers.take_read(link, id) {
                    self.requests.on_vote(cx, from, handle, *result);
                }
            }
            PeerMessage::Accepted(ids) => {
                for id in ids {
                    if let Some((from, ReadKind::Proposal(handle))) = cx.peers.take_read(link, id) {
                        self.requests.on_vote(cx, from, handle, Ok(Promise::default()));
                    }
                }
            }
            PeerMessage::Decided { id, decision } => {
                if let Some((_, ReadKind::Delegation(handle))) = cx.peers.take_read(link, id) {
                    self.requests.on_decision(cx, handle, Some(decision));
                }
            }
            PeerMessage::ReadsConfirmed { id, except } => {
                if let Some((from, ReadKind::Confirm(batch))) = cx.peers.take_read(link, id) {
                    self.requests.on_confirmed(cx, from, batch, except);
                }
            }
            PeerMessage::DotIssued { id, result } => {
                if let Some((_, ReadKind::Dot(number))) = cx.peers.take_read(link, id) {
                    self.requests.on_dot(cx, replica, number, *result);
                }
            }
            PeerMessage::Truncated { .. } => {
                self.requests.truncator().on_truncated(cx, replica, Some(peer), message);
            }
            PeerMessage::Serial { number, message } if self.serial.is_new(link, number) => {
                self.serial.on_message(cx, replica, link, peer.node, *message);
            }
            PeerMessage::Changed(reply) => self.watches.on_reply(cx, replica, &reply),
            PeerMessage::Newest { id, newest } => self.requests.truncator().on_newest(peer, id, newest),
            PeerMessage::Resumed { id, arrival } => self.requests.truncator().on_resumed(peer, id, arrival),
            _ => cx.counters.messages_unexpected += 1,
        }
    }

    /// Passes on what a pong of `peer` has shown: its clock, its round trip, and that the link works.
    fn after_pong(&mut self, now: Now, link: LinkId, peer: NodeId, out: &mut Effects) {
        let cx = &mut self.shared.context(now, out);
        if cx.peers.detector().are_clocks_compared() {
            cx.clock.begin(now.mono);
        }
        self.requests.on_pong(cx, peer);
        if cx.peers.take_mark_repeat(link) {
            send_held_marks(cx, self.replica.store(), link);
        }
    }

    /// Passes the response to read `id` on to its sender.
    fn on_reply(&mut self, now: Now, link: LinkId, id: u64, answer: Answer, out: &mut Effects) {
        let (cx, replica) = (&mut self.shared.context(now, out), &mut self.replica);
        let Some((from, kind)) = cx.peers.take_read(link, id) else { return };
        match (kind, answer) {
            (ReadKind::Key(handle), Answer::Read(result)) => {
                self.requests.on_read_reply(cx, ReadReply { from, handle, result });
            }
            (ReadKind::Page(handle), Answer::Page(result)) => {
                self.requests.on_page_reply(cx, PageReply { from, handle, result });
            }
            (ReadKind::LostValue(number), Answer::Read(result)) => {
                self.jobs.lost_values.on_answer(cx, replica, number, result);
            }
            (ReadKind::SealedDigest(bucket), Answer::Outlined(outlined)) => {
                self.jobs.repair.on_sealed_digest(cx, replica, bucket, from, &outlined);
            }
            (ReadKind::Repair(ticket), answer) => self.jobs.repair.on_answer(cx, replica, ticket, answer),
            _ => {}
        }
    }

    /// Handles a message on a link that `peer` has dialled.
    fn on_peer_request(
        &mut self,
        now: Now,
        link: LinkId,
        peer: NodeId,
        message: PeerMessage,
        out: &mut Effects,
    ) {
        let (cx, replica) = (&mut self.shared.context(now, out), &mut self.replica);
        match message {
            PeerMessage::Ping { number, wall_ms } => {
                cx.peers.on_ping(now, link, number, wall_ms, cx.out);
                replica.memory.report_room(cx, link);
            }
            PeerMessage::Writes(batch) => {
                let is_executed = replica.on_writes(cx, link, batch);
                self.dispatch_outcomes(now, out);
                if is_executed && rarely!("link.closed") {
                    self.close_link(now, link, out);
                }
            }
            PeerMessage::Read { .. } => replica.on_read(cx, link, peer, message),
            PeerMessage::ConfirmReads(request) => replica.confirm_reads(cx, link, &request),
            PeerMessage::Changes { stream, ask } => {
                replica.streams.on_ask(cx, Requester::Link(link), stream, ask);
            }
            PeerMessage::ReadPage { .. } => replica.on_read_page(cx, link, peer, message),
            PeerMessage::ReadRange { id, ask } => replica.on_read_range(cx, link, id, ask),
            PeerMessage::Propose { .. } => replica.on_propose(cx, link, peer, message),
            PeerMessage::ProposeCombined { tag, proposals } => replica.on_combined(cx, link, tag, proposals),
            PeerMessage::Hold(hold) => self.requests.on_hold(cx, replica, &hold),
            PeerMessage::Delegate { id, delegation } => {
                self.requests.on_delegation(cx, replica, link, id, *delegation);
            }
            PeerMessage::Serial { number, message } if self.serial.is_new(link, number) => {
                self.serial.on_message(cx, replica, link, peer, *message);
            }
            PeerMessage::IssueDot { id, request } => {
                replica.issuer().answer(cx, PendingDot::new(*request, ReplyTo::Link(link, id), cx.now.mono));
            }
            PeerMessage::Compare(compare) => self.jobs.repair.on_compare(cx, replica, link, &compare),
            PeerMessage::CompareSum(sum) => self.jobs.repair.on_compare_sum(cx, replica, link, &sum),
            PeerMessage::Identical { as_of_ms } => {
                self.jobs.lag.on_node_identical(cx.topology.current(), peer, as_of_ms);
            }
            PeerMessage::Delays(report) if cx.config.shard == 0 => {
                self.jobs.slowness.on_report(cx, peer, *report);
            }
            PeerMessage::Outline(request) => self.jobs.repair.on_outline(cx, replica, link, *request),
            PeerMessage::Truncate { keyspace, mark, time_left_ms } => {
                replica.on_truncate(cx, link, keyspace, mark, time_left_ms);
            }
            PeerMessage::Truncated { .. } => {
                self.requests.truncator().on_truncated(cx, replica, None, message);
            }
            PeerMessage::AskNewest { id, keyspace } => {
                let newest = replica.on_ask_newest(cx, (peer, id), keyspace);
                cx.out.sends.push((link, PeerMessage::Newest { id, newest }));
            }
            PeerMessage::Resume { id, keyspace, mark } => {
                let arrival = replica.on_resume(cx, (peer, id), keyspace, mark);
                cx.out.sends.push((link, PeerMessage::Resumed { id, arrival }));
            }
            PeerMessage::Topology(_)
            | PeerMessage::Vote(_)
            | PeerMessage::Gossip(_)
            | PeerMessage::Conversion(_) => {
                self.cluster.on_message(cx, link, message);
            }
            PeerMessage::Traced(traced) => {
                self.shared.report.set_peer_traces(traced.traces);
                self.on_peer_request(now, link, peer, traced.request, out);
                self.shared.report.set_peer_traces(Vec::new());
            }
            _ => self.shared.counters.messages_unexpected += 1,
        }
    }
}
