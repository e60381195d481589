//! A backup as `kvctl` takes it: `KV.SETTLE`, a snapshot of one node after the other, and `KV.SETTLE` again. If both replies are
//! equal, the snapshots together must be one state of the keyspace, however short the pause was.

use quorate_types::Mono;

use super::Requests;
use super::history::{Moment, NEVER, Outcome};
use super::records::Records;
use super::workload::{Program, draw_program};
use crate::plan::SerialKind;
use crate::random::{Stream, pick};
use crate::run::context::Context;

pub(super) struct Backup {
    by: usize,
    begun: Moment,
    /// The id of the `KV.SETTLE` whose answer it waits for.
    awaited: Option<usize>,
    /// The reply to the first one.
    settled: Option<String>,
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
        let (begun, settle) = (requests.moment(cx), draw_program(draw, SerialKind::Backups, 0));
        Backup {
            by,
            begun,
            awaited: Some(requests.send(cx, by, settle, None)),
            settled: None,
            nodes,
            next_snapshot: cx.now(),
            between_ms: pick(draw, &[0, 5, 40]),
            epoch: cx.cluster.topology().epoch(),
            records: Records::default(),
        }
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.awaited.is_none().then_some(self.next_snapshot)
    }

    /// Takes the steps that are due. Returns whether it goes on.
    pub fn advance(&mut self, cx: &mut Context<'_>, requests: &mut Requests) -> bool {
        if let Some(id) = self.awaited {
            let settle = &mut requests.operations[id];
            if settle.ended == NEVER {
                return true;
            }
            // The model does not know this command.
            let Outcome::Ran(mut replies, _) = std::mem::replace(&mut settle.outcome, Outcome::NotRun) else {
                return false;
            };
            if self.settled.is_some() {
                self.end(cx, requests, replies.last());
                return false;
            }
            (self.awaited, self.settled) = (None, replies.pop());
        }
        while self.next_snapshot <= cx.now() {
            let k = self.nodes.last().copied().unwrap_or(self.by);
            // Snapshots of different epochs can both miss a partition that has moved.
            if !cx.cluster.is_up(k) || cx.cluster.topology().epoch() != self.epoch {
                return false;
            }
            if self.nodes.pop().is_none() {
                self.awaited = Some(requests.send(cx, k, Program::of(["KV.SETTLE 0".to_owned()]), None));
                break;
            }
            self.records.add_node(cx, k);
            self.next_snapshot = cx.after(self.between_ms);
        }
        true
    }

    fn end(&mut self, cx: &mut Context<'_>, requests: &mut Requests, reply: Option<&String>) {
        if reply != self.settled.as_ref() {
            return cx.count("backup overtaken by a write");
        }
        match self.records.check_pages() {
            Ok(_) => requests.add_backup(cx, self.by, self.begun, self.records.read_all()),
            Err(why) => cx.fail(format!("in a backup, {why} (J3)")),
        }
        cx.count("serial backup checked");
    }
}
