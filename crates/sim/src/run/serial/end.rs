//! The end of a run with a serial keyspace:
//!
//! - J3: each page belongs to exactly one collection, or is about to be freed, all counts are right, and no part of a large run is left;
//! - J4: after the faults, without further requests, the journal becomes empty and all that is due is freed;
//! - J7: the workers drain their queue;
//! - J9: clients that wait for an element cause no commits;
//! - every request is answered, and one fails only if there was a fault, or its deadline passed behind `KEYS` in a script or the pause of a
//!   backup. Beside large runs, or if long links take half of the deadline, only Redis commands must succeed. A disk whose reads
//!   take a quarter of the deadline counts as a fault.

use std::time::Duration;

use quorate_serial::{Journal, journal_key};
use quorate_types::{Mono, Refusal};
use quorate_wire::{FailedIn, Failure, Output, PageOutcome, ResponseBody};

use super::history::{self, NEVER, Operation, Outcome, WAKE_WITHIN};
use super::records::Records;
use super::workload::{LAST_LIST, Program};
use super::{Serial, evictions, expiries, notifications, restore};
use crate::pairs::Feature;
use crate::plan::{COMMAND_ROUND_TRIPS, SerialKind};
use crate::rules::{Excuse, Rule};
use crate::run::Run;
use crate::run::context::Context;
use crate::run::timeline::{Cause, Span};

/// Longer than all expiries in random plans.
const DRAINED_WITHIN: Duration = Duration::from_mins(1);
/// More commands than a worker of a random plan sends, one after the other.
const DRAINING_COMMANDS: u32 = 400;
/// The clients that wait at one node for the last push.
const LAST_WAITERS: usize = 3;

impl Run<'_> {
    /// Their order matters: the first checks must see what happens without requests.
    pub(in crate::run) fn check_serial(&mut self) {
        self.wait_for_workers();
        self.wait_for(DRAINED_WITHIN, 1_000, leftover);
        let (calm_from, sent) = (self.cx.now(), self.serial.requests.moment(&self.cx));
        self.serial.requests.add_backup(&self.cx, 1, sent, Records::of_cluster(&self.cx).read_all());
        self.wake_and_read();
        let requests = &mut self.serial.requests;
        for unanswered in requests.unanswered.values_mut() {
            let Operation { id, program, .. } = &requests.operations[unanswered.id];
            if !unanswered.is_blocking || program.words().last() != Some(&"0") {
                self.cx.fail(format!("#{id}, `{:.100}`, gets no answer", program.commands[0]));
            }
            unanswered.disconnects_at = Some(self.cx.now());
        }
        requests.end_abandoned(&mut self.cx);
        super::backups::read_before_flushes(&mut self.cx, &mut requests.operations);
        let commits = &self.cx.cluster.invariants().journals.requests;
        // A large run holds up the clients that are woken meanwhile.
        // docs/queues.md: "runs alone while its keyspace waits"
        let gaps = self.cx.timeline.disturbances.gaps().filter(|_| !self.cx.plan.has_large_runs());
        let calm: Vec<_> =
            gaps.map(|gap| gap.from..gap.to).chain(std::iter::once(calm_from..NEVER.0)).collect();
        match history::check(&requests.operations, commits, &calm, WAKE_WITHIN + far_time(&self.cx)) {
            Ok(unknown) => self.cx.add("serial write with an unknown outcome found", unknown as u64),
            Err(what) => self.cx.fail(what),
        }
        evictions::check(&mut self.cx, &requests.operations);
        expiries::check(&mut self.cx, &requests.operations);
        notifications::check(&mut self.cx, &requests.operations);
        count(&mut self.cx, &requests.operations);
    }

    /// J7.
    fn wait_for_workers(&mut self) {
        let within = DRAINED_WITHIN + DRAINING_COMMANDS * far_time(&self.cx);
        let until = self.cx.now() + within;
        while !self.serial.workers.have_ended() && self.cx.now() < until {
            self.run_for(Duration::from_millis(200));
        }
        if let Some(why) = self.serial.workers.end(&self.serial.requests.operations) {
            self.cx.fail(format!("the backlog has not drained {within:?} after the faults (J7): {why}"));
        }
    }

    /// J9, while clients are blocked at node `by`: neither their retries nor a further client that times out is committed.
    fn check_idle_waiters(&mut self, by: usize) {
        let begun = self.cx.now();
        // After a node has given up a batch, its next one is committed even if it only reads.
        self.run_for(Duration::from_millis(500));
        let batches = |cx: &Context<'_>| cx.cluster.invariants().journals.requests.len();
        let before = batches(&self.cx);
        self.serial.requests.send(&mut self.cx, by, Program::of([format!("BRPOP {LAST_LIST} 0.2")]), None);
        self.run_for(Duration::from_millis(1_500));
        let committed = batches(&self.cx) - before;
        let [limits, _] = self.cx.excuses_during(&[], Span::since(begun));
        if self.cx.must_judge(Rule::J9, [limits]) && committed > 0 {
            self.cx.fail(format!("{committed} batches are committed while all clients are blocked (J9)"));
        }
    }

    /// Restores a backup of all members, if the plan says so and nothing has failed yet.
    pub(in crate::run) fn check_serial_restore(&mut self) {
        if !self.cx.plan.restore || !self.cx.has_passed() {
            return;
        }
        if let Err(what) = restore::back_up_and_restore(&mut self.cx) {
            return self.cx.fail(format!("in the restore of a backup, {what}"));
        }
        self.cx.count("serial backup restored");
        Serial::strings(self.cx.cluster.serial_keyspace().0)
            .for_each(|key| self.cx.judges(&key, &[Feature::Restores]));
    }

    /// Pushes elements for several blocked clients at once, and then reads all keys through each node.
    fn wake_and_read(&mut self) {
        let nodes = self.cx.plan.cluster.nodes;
        let by = 1 + self.cx.plan.seed as usize % nodes;
        let mut ids = Vec::new();
        let mut send =
            |run: &mut Self, by, program| ids.push(run.serial.requests.send(&mut run.cx, by, program, None));
        for _ in 0..LAST_WAITERS {
            send(self, by, Program::of([format!("BRPOP {LAST_LIST} 0")]));
        }
        self.run_for(Duration::from_millis(200));
        if self.cx.plan.has_large_runs() || self.cx.plan.has_serial_clients(&[SerialKind::Polls]) {
            self.check_idle_waiters(by);
        }
        let push = Program::of([format!("RPUSH {LAST_LIST}{}", " last".repeat(LAST_WAITERS))]);
        send(self, 1 + by % nodes, push);
        self.run_for(WAKE_WITHIN + far_time(&self.cx) + Duration::from_millis(500));
        self.cx.nodes().for_each(|by| send(self, by, Program::read_all()));
        if self.cx.plan.has_serial_clients(&[SerialKind::Sets, SerialKind::Streams]) {
            send(self, by, Program::read_sets_and_stream());
        }
        // The runner may take the reads of the nodes one after the other.
        self.run_for(Duration::from_secs(2) + nodes as u32 * far_time(&self.cx));
        for id in ids {
            let Operation { id, by, program, outcome, .. } = &self.serial.requests.operations[id];
            if !matches!(outcome, Outcome::Ran(..)) {
                let command = &program.commands[0];
                self.cx.fail(format!(
                    "after the faults, #{id}, `{command}`, does not succeed through n{by} (J5)"
                ));
            }
        }
    }
}

/// What the links between data centres add to the time of a command.
fn far_time(cx: &Context<'_>) -> Duration {
    COMMAND_ROUND_TRIPS * cx.plan.datacenters.round_trip()
}

/// What keeps J3 or J4 from holding.
fn leftover(cx: &Context<'_>) -> Option<String> {
    let (space, keyspace) = cx.cluster.serial_keyspace();
    let key = journal_key(keyspace);
    let replicas = cx.cluster.replicas_in(space, &key).into_iter().filter(|k| cx.cluster.is_up(*k));
    let newest = replicas.filter_map(|k| cx.cluster.copy_in(space, k, &key)).max_by_key(|copy| copy.version);
    let journal = newest.and_then(|copy| Journal::decode(&copy.value?)).unwrap_or_default();
    let (writes, parts) = (journal.writes.len(), journal.parts.count);
    if writes > 0 || parts > 0 {
        return Some(format!(
            "the journal still has {writes} writes and {parts} parts after {DRAINED_WITHIN:?} (J4)"
        ));
    }
    // A key whose expiry was set while most clocks were far ahead is not due before that time has really come.
    // docs/queues.md: "Keys expire by the clock of the node that runs the keyspace"
    let ahead_ms = cx.plan.faults().map(|(_, fault)| fault.clock_error_ms(cx.plan.run_ms)).sum::<u64>();
    let (now_ms, soon_ms) = (cx.cluster.now().wall_ms, DRAINED_WITHIN.as_millis() as u64 / 2);
    match Records::of_cluster(cx).check_pages() {
        Ok(Some(due_ms)) if (now_ms + soon_ms..now_ms + ahead_ms).contains(&due_ms) => None,
        Ok(due) => due.map(|_| format!("pages are still to be freed after {DRAINED_WITHIN:?} (J4)")),
        Err(why) => Some(format!("after the faults, {why} (J3)")),
    }
}

/// Checks that a request fails only after a fault, and that a blocking command waits for its whole timeout.
pub(super) fn check_answer(
    cx: &mut Context<'_>,
    operation: &Operation,
    all: &[Operation],
    body: &ResponseBody,
) {
    let Operation { id, program, sent, ended, outcome, .. } = operation;
    let command = &program.commands[0];
    let is_expected = match body {
        ResponseBody::Executed(executed) if executed.output == Output::WatchFailed => {
            program.watched.is_some()
        }
        // docs/queues.md: "`KEYS` and `SCAN` in a script scan the keyspace while other commands wait."
        ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::DeadlinePassed)) => {
            all.iter().any(|other| other.program.lists_keys() && other.ended > *sent)
        }
        ResponseBody::Page(PageOutcome::Page { .. }) => true,
        _ => matches!(outcome, Outcome::Ran(..)) || program.is_aborted(),
    };
    // docs/queues.md: "an error such as `WRITETIMEOUT` from a node that was stalled or lacks a majority"
    let [limits, faults] = cx.excuses_during(Cause::OF_PLAN, Span::new(sent.0, ended.0));
    let deadline = Duration::from_millis(cx.plan.longest_deadline_ms().into());
    let is_paused = *body == ResponseBody::refused(Refusal::DeadlinePassed)
        && all.iter().any(|other| pause_after(other, sent.0) > deadline / 2);
    // docs/queues.md: "During such a request, scans and requests from HTTP clients, `kvctl` and the Rust client can time out."
    // docs/operations/backup.md: "`kvctl` pauses their writes while the nodes take snapshots"
    let is_delayed = cx.plan.has_large_runs() || is_paused || 2 * far_time(cx) > deadline;
    let has_slow_disks = 4 * Duration::from_micros(cx.plan.storage.read_us_most) > deadline;
    let may_time_out = has_slow_disks || is_delayed && !program.uses_redis_connection();
    if cx.must_judge(Rule::J5, [limits, faults, (Excuse::Waiting, may_time_out)]) && !is_expected {
        cx.fail(format!("#{id}, `{command:.100}`, fails without any fault: {body:?}"));
    }
    if let ResponseBody::Executed(executed) = body
        && let Output::Aborted { error, .. } = &executed.output
// The text also reaches a client through a journal or an older node.
&& program.exceeded_limit().is_some_and(|limit| error.contains(limit.name()))
    {
        cx.count("oversized request refused");
    }
    if !program.awaited_keys().is_empty()
        && matches!(outcome, Outcome::Ran(replies, None) if replies[..] == ["nil"])
    {
        let timeout =
            program.words().last().and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs_f64);
        if timeout.is_none_or(|timeout| timeout.is_zero() || ended.0.since(sent.0) < timeout) {
            cx.fail(format!("#{id}, `{command}`, ends before its timeout"));
        }
    }
}

/// For how long after the time `at` a backup may pause writes because of `operation`. A read waits for the earlier writes of its node.
fn pause_after(operation: &Operation, at: Mono) -> Duration {
    let pause_ms = operation.program.commands[0].strip_prefix("KV.SETTLE ").and_then(|ms| ms.parse().ok());
    Duration::from_millis(pause_ms.unwrap_or(0)).saturating_sub(at.since(operation.ended.0))
}

/// Counts what the requests have exercised.
fn count(cx: &mut Context<'_>, operations: &[Operation]) {
    for (name, times) in cx.cluster.invariants().journals.events.clone() {
        cx.add(name, times);
    }
    let mut features = vec![Feature::Rounds, Feature::Programs];
    for Operation { program, sent, ended, outcome, .. } in operations {
        cx.count(match outcome {
            Outcome::Ran(_, Some(_)) => "serial write checked",
            Outcome::Ran(_, None) => "serial read checked",
            Outcome::NotRun => "serial request not run",
            Outcome::Unknown => "serial outcome unknown",
        });
        if matches!(outcome, Outcome::Ran(_, Some(_))) {
            let has_waited =
                !program.awaited_keys().is_empty() && ended.0.since(sent.0) > Duration::from_millis(200);
            cx.add("blocked client woken", has_waited.into());
            let has = |name| program.commands.iter().any(|command| command.starts_with(name));
            features.extend(has("PEXPIRE ").then_some(Feature::Expiry));
            features.extend(has("PUBLISH ").then_some(Feature::Messages));
        }
    }
    // All keys are judged together, so any of them stands for the features of all.
    for key in Serial::strings(cx.cluster.serial_keyspace().0) {
        cx.had(&key, &features);
        cx.judges(&key, &[Feature::Serial]);
    }
}
