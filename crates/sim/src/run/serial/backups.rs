//! A backup as `kvctl` takes it: `KV.SETTLE`, a snapshot of one node after the other, and `KV.SETTLE` again. If both replies are
//! equal, the snapshots together must be one state of the keyspace, however short the pause was.
//!
//! J6: without faults, no write overtakes a backup that ends within its pause, whichever nodes it has asked to pause.

use std::time::Duration;

use quorate_types::Mono;

use super::Requests;
use super::history::{Moment, NEVER, Operation, Outcome};
use super::records::Records;
use super::workload::{Program, draw_program};
use crate::plan::SerialKind;
use crate::random::{Stream, pick};
use crate::rules::{Excuse, Rule};
use crate::run::absences;
use crate::run::context::Context;
use crate::run::timeline::{Cause, Span};
use crate::run::undelete::Kept;

/// After a request has taken so long, its sender may have turned to a second runner, and prefers that for some seconds.
const SLOW: Duration = Duration::from_millis(200);
const RIVALS_END_WITHIN: Duration = Duration::from_secs(4);

pub(super) struct Backup {
    by: usize,
    begun: Moment,
    pause: Duration,
    /// The ids of the `KV.SETTLE` whose answers it waits for.
    awaited: Vec<usize>,
    /// When all the first ones were answered, and their replies.
    settled: Option<(Mono, Vec<String>)>,
    /// The nodes that have yet to take their snapshots, the last one first.
    nodes: Vec<usize>,
    next_snapshot: Mono,
    between_ms: u64,
    epoch: u64,
    records: Records,
}

impl Backup {
    pub fn begin(cx: &mut Context<'_>, requests: &mut Requests, draw: &mut Stream, by: usize) -> Backup {
        let mut nodes: Vec<usize> = cx.nodes().collect();
        nodes.rotate_left(draw.below(cx.plan.cluster.nodes as u64) as usize);
        nodes.retain(|k| Some(*k) != absences::member(cx));
        let (begun, settle) = (requests.moment(cx), draw_program(draw, SerialKind::Backups, 0));
        // The others stand for nodes that are skipped, and whose clients go on writing.
        let asks_all = draw.one_in(2);
        let asked: Vec<usize> = cx
            .nodes()
            .filter(|k| *k == by || asks_all && cx.takes_requests(*k) && nodes.contains(k))
            .collect();
        Backup {
            by,
            begun,
            pause: Duration::from_millis(settle.words()[1].parse().expect("it was drawn as a number")),
            awaited: asked.into_iter().map(|k| requests.send(cx, k, settle.clone(), None)).collect(),
            settled: None,
            nodes,
            next_snapshot: cx.now(),
            between_ms: pick(draw, &[0, 5, 40]),
            epoch: cx.cluster.topology().epoch(),
            records: Records::default(),
        }
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.awaited.is_empty().then_some(self.next_snapshot)
    }

    /// Takes the steps that are due. Returns whether it goes on.
    pub fn advance(&mut self, cx: &mut Context<'_>, requests: &mut Requests) -> bool {
        if self.awaited.iter().any(|id| requests.operations[*id].ended == NEVER) {
            return true;
        }
        if !self.awaited.is_empty() {
            // The model does not know this command.
            let take_reply =
                |id: usize| match std::mem::replace(&mut requests.operations[id].outcome, Outcome::NotRun) {
                    Outcome::Ran(mut replies, _) => replies.pop(),
                    _ => None,
                };
            let asked = self.awaited.len();
            let replies: Vec<String> = self.awaited.drain(..).filter_map(take_reply).collect();
            match self.settled.take() {
                _ if replies.len() < asked => {}
                None => self.settled = Some((cx.now(), replies)),
                Some((paused_at, before)) => {
                    let changed = before.iter().find(|state| **state != replies[0]);
                    self.end(cx, requests, paused_at, changed);
                }
            }
            if self.settled.is_none() {
                return false;
            }
        }
        while self.next_snapshot <= cx.now() {
            let k = self.nodes.last().copied().unwrap_or(self.by);
            // Snapshots of different epochs can both miss a partition that has moved.
            // docs/operations/backup.md: "partitions move too fast"
            if !cx.cluster.is_up(k) || cx.cluster.topology().epoch() != self.epoch {
                return false;
            }
            if self.nodes.pop().is_none() {
                self.awaited.push(requests.send(cx, k, Program::of(["KV.SETTLE 0".to_owned()]), None));
                break;
            }
            self.records.add_node(cx, k);
            self.next_snapshot = cx.after(self.between_ms);
        }
        true
    }

    /// Whether J6 applies to a backup that ends now.
    ///
    /// docs/operations/backup.md: "It retries four times with up to 5 s"
    fn must_be_exact(&self, cx: &mut Context<'_>, requests: &Requests, paused_at: Mono) -> bool {
        let was_slow = |it: &Operation| {
            let ended = it.ended.0.min(paused_at);
            it.program.awaited_keys().is_empty()
                && it.sent.0 + SLOW <= ended
                && paused_at < ended + RIVALS_END_WITHIN
        };
        let [limits, faults] = cx.excuses_during(Cause::OF_PLAN, Span::new(self.begun.0, cx.now()));
        let has_waited = requests.operations.iter().any(was_slow);
        cx.now() < self.begun.0 + self.pause
            && cx.must_judge(Rule::J6, [limits, faults, (Excuse::Waiting, has_waited)])
    }

    /// `changed` is a first reply that differs from the last.
    fn end(&self, cx: &mut Context<'_>, requests: &mut Requests, paused_at: Mono, changed: Option<&String>) {
        let must_be_exact = self.must_be_exact(cx, requests, paused_at);
        if let Some(state) = changed {
            if must_be_exact {
                cx.fail(format!("a write has followed that of {state} during the pause of a backup (J6)"));
            }
            return cx.count("backup overtaken by a write");
        }
        match self.records.check_pages() {
            Ok(_) => requests.add_backup(cx, self.by, self.begun, self.records.read_all()),
            Err(why) => cx.fail(format!("in a backup, {why} (J3)")),
        }
        cx.count("serial backup checked");
        cx.add("serial backup without a member checked", absences::member(cx).is_some().into());
    }
}

/// Y3: gives each acknowledged flush the replies that its snapshots have, for the history to judge.
pub(super) fn read_before_flushes(cx: &mut Context<'_>, operations: &mut [Operation]) {
    let deadline = Duration::from_millis(cx.plan.longest_deadline_ms().into());
    let name = cx.plan.cluster.keyspaces[cx.cluster.serial_keyspace().0].name.clone();
    for flush in operations.iter_mut().filter(|it| it.program.is_flush()) {
        let Outcome::Ran(_, Some(version)) = flush.outcome else { continue };
        let end = (Span::new(flush.sent.0, flush.ended.0), 4 * flush.ended.0.since(flush.sent.0) >= deadline);
        let kept = Kept::to_judge(cx, Rule::Y3, end, |it| {
            it.deletion.keyspace == name && it.deletion.at == version.timestamp
        });
        let Some(records) = kept.map(Records::of_snapshots) else { continue };
        if let Err(why) = records.check_pages() {
            cx.fail(format!("in the snapshots before #{}, {why} (Y3)", flush.id));
        }
        flush.program.kept = Program::read_all().commands.into_iter().zip(records.read_all()).collect();
    }
}
