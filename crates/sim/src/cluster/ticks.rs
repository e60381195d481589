//! Ticks of shards: a tick handles all events in the shard's inbox, and then carries out its effects.
//!
//! Invariants:
//! - events stay in their order;
//! - a paused replica has no ticks, and the first one after the pause handles all events that have arrived meanwhile;
//! - frames are sent before the own log is written, as in production.

use quorate_coordinator::Origin;
use quorate_node::{Effects, Event, HintCommand};
use quorate_store::DiskError;
use quorate_types::Mono;
use quorate_wire::{Response, ResponseBody};
use std::time::Duration;

use super::replica::{HintAppend, SimReplica};
use super::{ClientResponse, Cluster, DiskEvent, Moment, Task, with_link};
use crate::observe::MessageEvent;

/// Slower responses are slow requests. Every run has some.
pub(super) const SLOW_AFTER: Duration = Duration::from_millis(5);
/// How long after a crash its links are reset. Until then the frames that were sent before still arrive.
const DETECTION_DELAY: Duration = Duration::from_millis(5);

impl Cluster {
    /// Passes an event to a shard, unless its replica is down.
    pub(super) fn feed(&mut self, k: usize, shard: usize, event: Event) {
        let (what, detail) = describe(&event);
        self.record(k, shard, what, detail);
        let tick_at = self.kernel.now() + Duration::from_micros(self.spec.tuning.turn_us);
        let replica = self.replica(k);
        if let (Event::Request { .. }, Some(running)) = (&event, &mut replica.running) {
            running.counts.requests += 1;
        }
        if replica.enqueue(shard, event) {
            let incarnation = replica.incarnation;
            self.kernel.at(tick_at, Task::Tick { k, incarnation, shard });
        }
    }

    pub(super) fn feed_all(&mut self, k: usize, event: &Event) {
        for shard in 0..self.replicas[k - 1].shards {
            self.feed(k, shard, event.clone());
        }
    }

    /// Runs a tick of a shard, if its replica runs and is not paused.
    pub(super) fn run_tick(&mut self, k: usize, incarnation: u64, shard: usize) {
        if self.replicas[k - 1].incarnation != incarnation || self.detect_power_loss(k) {
            return;
        }
        let now = self.now_at(k);
        let mut out = Effects::new();
        let epoch = if self.is_up(k) { self.topology_of((k, shard)).epoch() } else { 0 };
        let before = self.losses(k, shard);
        let has_run = self.replica(k).with_points(|this| this.run_tick(shard, now, &mut out)) == Some(true);
        let after = self.losses(k, shard);
        self.disk_events.extend((after.0 > before.0).then_some((k, DiskEvent::ValueLost)));
        self.disk_events.extend((after.1 > before.1).then_some((k, DiskEvent::ValueGivenUp)));
        if has_run {
            self.check_effects((k, shard), epoch, &out);
            self.find_changes(k);
            self.carry_out(k, shard, &mut out);
            self.replica(k).crash_now();
            if self.replica(k).disk.is_powered_off() {
                // The crash is handled a little later, so that its last frames arrive, as in a real network.
                self.replica(k).stop_ticks();
                self.kernel.at(now.mono + DETECTION_DELAY, Task::Tick { k, incarnation, shard });
            }
        } else {
            self.detect_power_loss(k);
        }
    }

    /// How many values of a shard are lost, and how many it has given up.
    fn losses(&self, k: usize, shard: usize) -> (usize, u64) {
        let Some(running) = &self.replicas[k - 1].running else { return (0, 0) };
        let shard = &running.shards[shard];
        (shard.store().lost_values().len(), shard.counters().values_given_up)
    }

    /// Carries out the effects of a tick: first frames, then the log. It stops at a crash.
    fn carry_out(&mut self, k: usize, shard: usize, out: &mut Effects) {
        self.send_frames(k, shard, out);
        if self.replica(k).crash_after(Moment::Frames) {
            return;
        }
        self.append_log(k, shard, out);
        if !self.replicas[k - 1].is_up() {
            return;
        }
        let running = self.replicas[k - 1].running_mut();
        check_slow_requests(self.kernel.now(), out);
        running.counts.answered += (out.answers.len() + out.unanswered.len()) as u64;
        for (origin, response) in out.answers.drain(..) {
            self.respond(origin, Some(response.clone()));
            self.answers.insert((origin.session.0, origin.number), response);
        }
        for origin in out.unanswered.drain(..) {
            self.respond(origin, None);
        }
        for command in out.hints.drain(..) {
            self.run_hint_command(k, shard, command);
            if self.detect_power_loss(k) {
                return;
            }
            self.report_damaged_hints(k);
        }
        for peer in out.redial.drain(..) {
            self.dial_now((k, shard), peer);
        }
        for message in out.siblings.drain(..) {
            for sibling in (0..self.replicas[k - 1].shards).filter(|&sibling| sibling != shard) {
                self.feed(k, sibling, Event::Sibling { shard, message: Box::new(message.clone()) });
            }
        }
        self.carry_out_agreement(k, shard, out);
        for fetch in out.fetches.drain(..) {
            self.begin_fetch(k, shard, fetch);
        }
        if self.running(k).shards[shard].store().needs_checkpoint() {
            self.begin_checkpoint(k);
        }
        for link in out.close.drain(..) {
            self.close(link, (k, shard));
        }
    }

    fn send_frames(&mut self, k: usize, shard: usize, out: &mut Effects) {
        let now = self.kernel.now();
        for (link, message) in out.sends.drain(..) {
            let Some((to, to_shard)) = self.links.other_end(link, (k, shard)) else { continue };
            let frame = quorate_wire::frame_of(&message).expect("within the frame's limit");
            if let Some(messages) = &mut self.messages {
                let (kind, bytes) = (message.kind(), frame.len());
                messages.push(MessageEvent { at: now, from: k, to, kind, bytes, arrived: false });
            }
            let (from, to) = (super::endpoint(k, shard), super::endpoint(to, to_shard));
            self.network.send(now, from, to, with_link(link, &frame));
        }
    }

    fn respond(&mut self, origin: Origin, response: Option<Response>) {
        let (session, number) = (origin.session.0, origin.number);
        self.record(0, 0, "answer", [session, number]);
        self.responses.push(ClientResponse { at: self.kernel.now(), session, number, response });
    }

    fn run_hint_command(&mut self, k: usize, shard: usize, command: HintCommand) {
        let synced_at = self.sync_ends(k);
        let replica = &mut self.replicas[k - 1];
        let incarnation = replica.incarnation;
        match command {
            HintCommand::Append { target, hint } => {
                let appended = replica.with_points(|this| this.running_mut().hints.append(target, &hint));
                let Some(appended) = appended else { return };
                let running = replica.running_mut();
                let taken = appended.is_ok();
                running.counts.hints_taken += u64::from(taken);
                running.counts.hint_log_failed |=
                    matches!(appended, Err(why) if !matches!(why, DiskError::HintsFull { .. }));
                running.unsynced_hints.push(HintAppend { target, shard, refused: !taken });
                self.kernel.at(synced_at, Task::HintsSynced { k, incarnation, target });
            }
            HintCommand::ReadPage { target, after, bytes_max } => {
                let page =
                    |this: &mut SimReplica| this.running_mut().hints.page(target, after, bytes_max as usize);
                let Some(page) = replica.with_points(page) else { return };
                let answer =
                    page.map_or(Event::HintPageFailed { target }, |hints| Event::HintPage { target, hints });
                self.feed(k, shard, answer);
            }
            HintCommand::Delivered { target, through } => {
                // If the disk fails, the hints are delivered again.
                let forgotten =
                    replica.with_points(|this| this.running_mut().hints.delivered(target, through));
                let Some(forgotten) = forgotten else { return };
                let running = replica.running_mut();
                running.counts.hint_log_failed |= forgotten.is_err();
                let backlog = running.backlog(target);
                self.feed_all(k, &Event::HintsStored { target, settled: 0, refused: 0, backlog });
            }
        }
    }

    /// The end of a sync that replica `k` begins now.
    pub(super) fn sync_ends(&mut self, k: usize) -> Mono {
        let now = self.kernel.now();
        let (least, most) = (self.spec.tuning.sync_us_least, self.spec.tuning.sync_us_most);
        let takes = Duration::from_micros(least + self.replica(k).random.below(most - least + 1));
        (now + takes).max(self.replica(k).stalled_until)
    }
}

/// Checks that each slow response, and no other, has a record of what it waited for, in the same order.
fn check_slow_requests(now: Mono, out: &mut Effects) {
    let mut records = out.slow.drain(..).peekable();
    for (origin, response) in
        out.answers.iter().filter(|(_, response)| !matches!(response.body, ResponseBody::Admin(_)))
    {
        let elapsed = origin.tag.elapsed(now);
        let slow = records.next_if(|slow| slow.origin == *origin);
        assert_eq!(
            slow.is_some(),
            elapsed >= SLOW_AFTER,
            "of {origin:?}, answered after {elapsed:?}: {slow:?}, {response:?}"
        );
        if let Some(slow) = slow {
            let waited: Duration = slow.waits.iter().map(|wait| wait.took).sum();
            assert_eq!(waited, elapsed, "all the time of {slow:?} is accounted for");
        }
    }
    assert!(records.peek().is_none(), "a slow request without a response: {:?}", records.next());
}

/// The kind and the details of an event for the trace. The content of messages is in the trace as the hash of their
/// frame.
fn describe(event: &Event) -> (&'static str, [u64; 2]) {
    match event {
        Event::Request { origin, .. } => ("request", [origin.session.0, origin.number]),
        Event::TracedRequest(traced) => ("traced request", [traced.origin.session.0, traced.origin.number]),
        Event::SessionClosed { session } => ("session closed", [session.0, 0]),
        Event::LinkUp { link, peer, .. } => ("link up", [link.0, peer.generation.0]),
        Event::LinkDown { link, why } => ("link down", [link.0, hash_text(why)]),
        Event::DialFailed { peer, why } => ("dial failed", [u64::from(peer.0), hash_text(why)]),
        Event::Peer { link, .. } => ("peer", [link.0, 0]),
        Event::Logged { through } => ("logged", [*through, 0]),
        Event::LogFailed => ("log failed", [0, 0]),
        Event::DiskFull(is_full) => ("disk full", [u64::from(*is_full), 0]),
        Event::HintsStored { target, settled, refused, backlog } => {
            ("hints stored", [u64::from(target.0) << 32 | settled << 16 | refused, backlog.durable])
        }
        Event::HintsFound { target, backlog } => ("hints found", [u64::from(target.0), backlog.durable]),
        Event::HintPage { target, hints } => ("hint page", [u64::from(target.0), hints.len() as u64]),
        Event::HintPageFailed { target } => ("hint page failed", [u64::from(target.0), 0]),
        Event::Fetched(fetched) => ("fetched", [fetched.ticket().0, 0]),
        Event::Runs(runs) => ("runs", [runs.checkpoint(), 0]),
        Event::Sibling { shard, message } => ("sibling", [*shard as u64, message.kind() as u64]),
        Event::TopologyUpdate(_) => ("standing", [0, 0]),
        Event::TopologySaved { number } => ("topology saved", [*number, 0]),
        Event::Tick => ("tick", [0, 0]),
        Event::Drain(drain) => ("drain", [*drain as u64, 0]),
    }
}

fn hash_text(why: &impl std::fmt::Display) -> u64 {
    xxhash_rust::xxh3::xxh3_64(why.to_string().as_bytes())
}
