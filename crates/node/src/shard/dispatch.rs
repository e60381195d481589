//! Passes the results of the parts, of the disk and of links to the parts that wait for them.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_coordinator::{AccessResult, WriteReply, WriteResult};
use quorate_store::Fetched;
use quorate_types::{NodeId, Now, Refusal, crash_point, mutant};

use super::Shard;
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Recipient};
use crate::deletion::Deleter;
use crate::effects::Effects;
use crate::event::{Direction, LinkId, LinkLoss, LinkPeer};
use crate::outcome::{JobResult, Outcome};
use crate::replica::{Applied, READ_AHEAD};
use crate::undelete::{TRANSACTIONS_PAUSE, Undelete};
use crate::waiter::Waiter;

/// What the result of a write needs is prefetched so many results earlier.
const PREFETCH_DISTANCE: usize = 4;

impl Shard {
    /// Dispatches outcomes and the coordinator's effects, and those that follow from them, until there are none.
    #[inline]
    pub(super) fn dispatch_effects(&mut self, now: Now, out: &mut Effects) {
        self.dispatch_outcomes(now, out);
        // `apply_effects` leaves no outcome, but each result that it passes on may cause further effects.
        while self.requests.has_effects() {
            self.apply_effects(now, out);
        }
    }

    // Not inlined, so that finding nothing to dispatch stays cheap.
    #[inline(never)]
    fn apply_effects(&mut self, now: Now, out: &mut Effects) {
        let mut effects = self.requests.take_effects(std::mem::take(&mut self.effects));
        let mut cx = self.shared.context(now, out);
        for effect in effects.drain(..) {
            self.requests.apply_effect(&mut cx, &mut self.replica, &self.jobs.hints, effect);
            if !cx.outcomes.is_empty() {
                self.dispatch_outcomes(now, out);
                cx = self.shared.context(now, out);
            }
        }
        self.effects = effects;
    }

    /// Does the same as [`Shard::dispatch_effects`], and also answers all local reads.
    pub(super) fn answer_reads(&mut self, now: Now, out: &mut Effects) {
        self.answer_reads_once(now, out);
        // The result of one read lets a transaction start the next.
        while self.requests.has_direct_reads() {
            self.answer_reads_once(now, out);
        }
        self.requests.send_steps(out);
    }

    #[inline]
    fn answer_reads_once(&mut self, now: Now, out: &mut Effects) {
        self.requests.run_direct_reads(&mut self.shared.context(now, out), &mut self.replica);
        self.dispatch_effects(now, out);
        while self.replica.reads.has_queued() {
            let cx = &mut self.shared.context(now, out);
            self.replica.reader().answer_queued(cx, |cx, reply| self.requests.on_read_reply(cx, reply));
            self.dispatch_effects(now, out);
        }
    }

    #[inline]
    pub(super) fn dispatch_outcomes(&mut self, now: Now, out: &mut Effects) {
        while !self.shared.outcomes.is_empty() {
            self.dispatch_next_outcome(now, out);
        }
    }

    #[inline(never)]
    fn dispatch_next_outcome(&mut self, now: Now, out: &mut Effects) {
        let Some(outcome) = self.shared.outcomes.pop_front() else { return };
        let cx = &mut self.shared.context(now, out);
        match outcome {
            Outcome::Read(reply) => self.requests.on_read_reply(cx, reply),
            Outcome::Page(reply) => self.requests.on_page_reply(cx, reply),
            Outcome::Voted(handle, result) => self.requests.on_vote(cx, cx.config.node, handle, result),
            Outcome::Dot(number, result) => self.requests.on_dot(cx, &mut self.replica, number, *result),
            Outcome::Changed(shard, reply) => self.watches.on_local_reply(shard, reply),
            Outcome::Forward(to, write) => {
                self.forwards.with(&mut self.replica, &mut self.jobs.hints).forward(cx, to, write);
            }
            Outcome::Forwarded(write, from) => {
                self.forwards.with(&mut self.replica, &mut self.jobs.hints).pass_on(cx, &write, from);
            }
            Outcome::Truncated(keyspace, mark) => {
                self.requests.pause_transactions(now.mono, Some(keyspace), Duration::ZERO);
                self.requests.truncator().on_mark_applied(cx, keyspace, mark);
            }
            Outcome::PauseTransactions(keyspace) => {
                self.requests.pause_transactions(now.mono, Some(keyspace), TRANSACTIONS_PAUSE);
            }
            Outcome::RoundAbandoned(key) => self.requests.start_empty_round(cx, key),
            Outcome::Unfinished(key) => self.requests.finish_transaction(cx, key),
            Outcome::Admin(origin, admin, deadline) => {
                let refuse =
                    |cx: &mut Context, it: &_| self.cluster.refuse_at_once(cx, &self.replica, origin, it);
                Undelete::on_admin(cx, origin, admin, deadline, refuse);
            }
            Outcome::PauseForDrop(origin, plan) => self.serial.pause_for_drop(cx, origin, plan),
            Outcome::WillDelete(plan) => {
                let store = self.replica.store();
                self.undelete.begin(cx, *plan);
                self.undelete.poll(cx, store, |keyspace| self.requests.unfinished_in(store, keyspace));
            }
            Outcome::MayDelete(deleter) => match *deleter {
                Deleter::Truncation(id) => self.requests.truncator().begin_query(cx, &mut self.replica, id),
                Deleter::Runner(keyspace, ticket) => self.serial.on_snapshots(keyspace, ticket),
                Deleter::Admin(origin, admin, deadline) => {
                    if let Err(why) = self.cluster.on_admin(cx.counters, origin, *admin, deadline) {
                        self.requests.sessions_mut().refuse(cx, origin, why);
                    }
                }
            },
            Outcome::Watch(origin, request) => self.watches.on_request(cx, &self.replica, origin, &request),
            Outcome::Unwatch(origin, id) => self.watches.on_unwatch(cx, &self.replica, origin, id),
            Outcome::WatchRead(number, result) => self.watches.on_read(number, &result),
            Outcome::Serial(origin, request) => {
                self.serial.on_request(cx, &mut self.requests, origin, *request);
            }
            Outcome::Accessed(ticket, body, omitted_bytes) => {
                self.serial.on_accessed(&self.replica, ticket, *body, omitted_bytes);
            }
            Outcome::BackingOff(ticket, until) => self.serial.on_back_off(ticket, until),
            Outcome::Pulled(partition) => self.on_pulled(partition, out),
            Outcome::CaughtUp(partition) => self.shared.topology.set_caught_up(partition),
            Outcome::EqualUpToSeal(bucket) => self.shared.topology.set_equal_up_to_seal(bucket),
            Outcome::DropFormerCopies(copies) => {
                self.shared.topology.close_until(copies.topology.epoch(), copies.keyspaces());
                self.cluster.drop_former_copies(&self.replica, copies);
            }
            Outcome::Progressed => self.cluster.request_report(),
            Outcome::HandedOver(through) => {
                if self.shared.topology.set_handed_over(through) {
                    out.cross_shard.push((Recipient::Others, CrossShardMessage::HandedOver(through)));
                }
            }
            Outcome::Job(result) => self.jobs.on_result(cx, &mut self.replica, &result),
        }
    }

    /// Passes a result to the background jobs now.
    pub(super) fn notify(&mut self, now: Now, result: JobResult, out: &mut Effects) {
        self.shared.outcomes.push_back(Outcome::Job(result));
        self.dispatch_outcomes(now, out);
    }

    #[inline]
    pub(super) fn on_write_result(
        &mut self,
        now: Now,
        from: NodeId,
        waiter: Waiter,
        result: WriteResult,
        out: &mut Effects,
    ) {
        if matches!(result, WriteResult::Lost) {
            self.shared.counters.writes_lost += 1;
        }
        if from == self.shared.config.node {
            self.shared.report.end_write_span(now, waiter, &result);
        }
        match waiter {
            Waiter::Coordinator(handle) => {
                self.requests.on_write_result(now, &self.shared.peers, WriteReply { from, handle, result });
            }
            Waiter::Peer(write) => {
                self.replica.backlog.on_peer_write_settled(&mut self.shared.peers, write, result);
            }
            Waiter::Forward(number) => {
                let cx = &mut self.shared.context(now, out);
                self.forwards.with(&mut self.replica, &mut self.jobs.hints).on_result(cx, number, &result);
            }
            Waiter::Transaction(ticket, version) => {
                let done = (result == WriteResult::Acked).then_some(AccessResult::Done(Some(version)));
                let result = done.unwrap_or(AccessResult::Unknown);
                self.requests.route_result(&self.shared.context(now, out), ticket, result);
            }
            Waiter::InBatch => {}
            _ => self.notify(now, JobResult::Written(waiter, result), out),
        }
    }

    pub(super) fn on_logged(&mut self, now: Now, through: u64, out: &mut Effects) {
        let cx = &mut self.shared.context(now, out);
        self.replica.storage.on_logged(through);
        if cx.clock.on_logged(through).is_some() {
            cx.counters.clock_ceilings += 1;
            crash_point!("clock.ceiling_durable");
            self.requests.unpark(cx);
            self.serial.on_ceiling();
        }
        self.apply_durable(now, out);
    }

    /// Applies the durable records, up to one that must wait.
    pub(super) fn apply_durable(&mut self, now: Now, out: &mut Effects) {
        let (node, was_stalled) = (self.shared.config.node, self.replica.resume());
        while !self.replica.awaits_checkpoint() && self.replica.prefetch_durable() {
            let mut cx = self.shared.context(now, out);
            for _ in 0..READ_AHEAD {
                self.requests.prefetch(self.replica.log().prefetch_write(PREFETCH_DISTANCE));
                match self.replica.apply_next(&mut cx) {
                    Applied::Write(waiter @ Waiter::Coordinator(handle)) => {
                        cx.report.end_write_span(now, waiter, &WriteResult::Acked);
                        let reply = WriteReply { from: node, handle, result: WriteResult::Acked };
                        self.requests.on_write_result(now, cx.peers, reply);
                        continue;
                    }
                    Applied::Write(waiter @ Waiter::Peer(write)) => {
                        cx.report.end_write_span(now, waiter, &WriteResult::Acked);
                        self.replica.backlog.on_peer_write_settled(cx.peers, write, WriteResult::Acked);
                        continue;
                    }
                    Applied::Write(waiter) => {
                        self.on_write_result(now, node, waiter, WriteResult::Acked, out);
                    }
                    Applied::Skipped(waiter) => {
                        self.on_write_result(now, node, waiter, WriteResult::Lost, out);
                        if let Waiter::Peer(write) = waiter {
                            // No message says that a write may or may not be applied, but the end of its link does.
                            self.close_link(now, write.link, out);
                        }
                    }
                    Applied::Other => {
                        if let Some(later) = self.replica.log().direct_change_at(PREFETCH_DISTANCE) {
                            self.requests.coordinator().prefetch_direct(later);
                        }
                        self.dispatch_outcomes(now, out);
                    }
                    Applied::Nothing => break,
                }
                cx = self.shared.context(now, out);
            }
        }
        self.replica.reader().read_after_sync(&mut self.shared.context(now, out));
        if was_stalled || self.replica.awaits_checkpoint() {
            self.shared.counters.writes_stalled += u64::from(!was_stalled);
            self.requests.pace_writes(&mut self.shared.context(now, out), &self.replica);
        }
    }

    pub(super) fn on_fetched(&mut self, now: Now, fetched: Fetched, out: &mut Effects) {
        let (ticket, was_loading) = (fetched.ticket(), self.replica.store().is_loading());
        let was_stalled = self.replica.on_fetched(&mut self.shared.context(now, out), fetched);
        self.dispatch_outcomes(now, out);
        if was_stalled {
            self.apply_durable(now, out);
        }
        self.notify(now, JobResult::Fetched(ticket), out);
        self.replica.storage.release_fetched();
        if was_loading {
            if !self.replica.store().is_loading() {
                self.notify(now, JobResult::Loaded, out);
            }
            self.serial.on_partitions_loaded(&self.shared.context(now, out), &self.replica);
            for event in self.deferred.take_loaded(&self.shared.context(now, out), &mut self.replica) {
                self.handle(now, event, out);
            }
        }
    }

    /// The log failed: pending writes may or may not exist after a restart, so none is reported as refused.
    pub(super) fn on_log_failed(&mut self, now: Now, out: &mut Effects) {
        let mut senders = BTreeSet::new();
        for waiter in self.replica.fail_log() {
            if let Waiter::Peer(write) = waiter {
                senders.insert(write.link);
            }
            let mut result = WriteResult::Lost;
            mutant!(FailedLogAcks => result = WriteResult::Acked);
            self.on_write_result(now, self.shared.config.node, waiter, result, out);
        }
        for link in senders {
            // A closed link ends the write at the sender at once, instead of at its deadline.
            self.close_link(now, link, out);
        }
        let cx = &mut self.shared.context(now, out);
        self.requests.refuse_parked(cx, &Refusal::LogFailed);
        self.replica.reader().read_held_back(cx);
        self.replica.reader().read_after_sync(cx);
    }

    pub(super) fn on_link_up(
        &mut self,
        now: Now,
        link: LinkId,
        peer: LinkPeer,
        direction: Direction,
        out: &mut Effects,
    ) {
        let cx = &mut self.shared.context(now, out);
        let Some(replaced) = cx.peers.add_link(now, cx.topology, link, peer, direction) else {
            return out.close.push(link);
        };
        self.cluster.unconfirmed().on_link_up(link, peer.node);
        self.replica.seals.send_latest(cx, link);
        self.cluster.send_disk_report(cx, link, &peer);
        self.requests.truncator().send_marks(cx, &self.replica, link);
        cx.peers.on_inbound(now, link, cx.out);
        self.watches.on_cluster_changed();
        for old in replaced {
            self.close_link(now, old, out);
        }
    }

    pub(super) fn close_link(&mut self, now: Now, link: LinkId, out: &mut Effects) {
        out.close.push(link);
        self.on_link_down(now, link, LinkLoss::ClosedHere, out);
    }

    pub(super) fn on_link_down(&mut self, now: Now, link: LinkId, why: LinkLoss, out: &mut Effects) {
        self.cluster.on_link_down(link);
        self.serial.forget_link(link);
        self.replica.streams.on_link_down(link);
        let Some(gone) = self.shared.peers.remove_link(now, link, why) else { return };
        crash_point!("link.lost");
        let from = gone.node();
        self.watches.on_link_lost(&mut self.shared.context(now, out), &self.replica, from);
        self.serial.on_link_lost(now.mono, from);
        let reads = gone.lose(now.mono, &mut self.settled);
        self.dispatch_settled(now, from, out);
        for read in reads {
            self.requests.fail_read(&mut self.shared.context(now, out), from, read);
        }
        self.dispatch_outcomes(now, out);
    }

    /// Passes on the results that a link to `from` has put into `settled`.
    pub(super) fn dispatch_settled(&mut self, now: Now, from: NodeId, out: &mut Effects) {
        let mut settled = std::mem::take(&mut self.settled);
        let mut results = settled.drain(..);
        while let Some((waiter, result)) = results.next() {
            self.requests.prefetch(results.as_slice().get(PREFETCH_DISTANCE).map(|(later, _)| later));
            self.on_write_result(now, from, waiter, result, out);
        }
        drop(results);
        self.settled = settled;
    }
}
