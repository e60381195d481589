//! The general search: is a history of one register linearizable? Values may be written more than once.
//!
//! Depth first, it tries every order of the operations that their times allow. A set of finished operations that gave
//! the same value before is not tried again. Exponential in the worst case, so it has a budget.
//!
//! Four rules prune the search without losing a valid order:
//! - A read of the present value that may come next is done at once: it changes nothing, and later it might not fit.
//! - An unanswered write is done only if a read of its value can follow at once. Otherwise no read depends on it.
//! - Of several unanswered writes of one value, the one that began first is done first: it can replace any later one.
//! - A write whose value has no reads left, and that may come next, is done right before the next other write, which
//!   overwrites it.
//!
//! Source: Wing and Gong 1993; Lowe, Testing for Linearizability (2017), for the cache of states and the linked list of
//! calls and returns; porcupine for its structure.

use std::collections::{BTreeMap, BTreeSet};

use super::zones::{Action, RegisterOp};

/// What a search found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// A valid order exists.
    Linearizable,
    /// No order is valid.
    NotLinearizable,
    /// The budget was used up first.
    Undecided,
}

/// Searches for a valid order of `ops`.
///
/// Each step takes 1 from `budget`, and 1 more for each 64 operations that it has to remember. Memory: about 8 bytes
/// for each unit of the budget.
pub fn search(ops: &[RegisterOp], budget: &mut u64) -> Decision {
    let mut search = Search::new(ops, *budget);
    let decision = search.run();
    *budget = search.budget;
    decision
}

const HEAD: usize = usize::MAX;

/// A call or return in the list of operations that are not yet done.
#[derive(Clone, Copy, Debug)]
struct Node {
    op: usize,
    is_call: bool,
    before: usize,
    after: usize,
}

struct Search<'a> {
    ops: &'a [RegisterOp],
    /// Calls and returns in the order of time. Unanswered operations have no return.
    nodes: Vec<Node>,
    first: usize,
    /// The return of each operation.
    returns: Vec<Option<usize>>,
    calls: Vec<usize>,
    /// Answered operations that are not yet done.
    unfinished: usize,
    done: Vec<u64>,
    value: u32,
    budget: u64,
    /// For each unanswered write, the previous one of the same value.
    earlier_same: Vec<Option<usize>>,
    seen_states: BTreeSet<(Vec<u64>, u32)>,
    /// Reads of each value that are not yet done.
    unread_count: BTreeMap<u32, usize>,
    /// The operations done. A choice has the value before it; the others followed from the choice before them.
    done_order: Vec<(usize, Option<u32>)>,
}

impl<'a> Search<'a> {
    fn new(ops: &'a [RegisterOp], budget: u64) -> Search<'a> {
        // At equal times calls come first: operations that touch are concurrent.
        let mut times: Vec<(u64, bool, usize)> = Vec::with_capacity(ops.len() * 2);
        for (op, RegisterOp { begun, ended, .. }) in ops.iter().enumerate() {
            times.push((*begun, false, op));
            times.extend(ended.map(|ended| (ended, true, op)));
        }
        times.sort_unstable();
        let (mut returns, mut calls) = (vec![None; ops.len()], vec![HEAD; ops.len()]);
        let last = times.len().saturating_sub(1);
        let node = |(at, (_, is_return, op)): (usize, &(u64, bool, usize))| Node {
            op: *op,
            is_call: !is_return,
            before: if at == 0 { HEAD } else { at - 1 },
            after: if at == last { HEAD } else { at + 1 },
        };
        let nodes: Vec<Node> = times.iter().enumerate().map(node).collect();
        for (at, node) in nodes.iter().enumerate() {
            if node.is_call {
                calls[node.op] = at;
            } else {
                returns[node.op] = Some(at);
            }
        }
        Search {
            ops,
            budget,
            earlier_same: earlier_same(ops, &nodes, &returns),
            first: if nodes.is_empty() { HEAD } else { 0 },
            unfinished: returns.iter().flatten().count(),
            nodes,
            returns,
            calls,
            done: vec![0; ops.len().div_ceil(64)],
            value: 0,
            seen_states: BTreeSet::new(),
            unread_count: reads(ops),
            done_order: Vec::new(),
        }
    }

    fn run(&mut self) -> Decision {
        let mut at = self.do_reads();
        while self.unfinished > 0 {
            if self.budget == 0 {
                return Decision::Undecided;
            }
            self.budget -= 1;
            let call = self.nodes.get(at).filter(|node| node.is_call).map(|node| node.op);
            match call {
                Some(op) if self.write(op) => at = self.do_reads(),
                Some(_) => at = self.nodes[at].after,
                // A return: its operation must be done before.
                None => match self.undo() {
                    Some(op) => at = self.nodes[self.calls[op]].after,
                    None => return Decision::NotLinearizable,
                },
            }
        }
        Decision::Linearizable
    }

    /// Does every read of the present value that may come next. Returns where to continue.
    fn do_reads(&mut self) -> usize {
        while let Some(op) = self.next_read(self.value) {
            self.count_read(op, |left| left - 1);
            self.done[op / 64] |= 1 << (op % 64);
            self.done_order.push((op, None));
            self.remove(op);
        }
        self.first
    }

    fn count_read(&mut self, op: usize, change: impl FnOnce(usize) -> usize) {
        if let Action::Read(value) = self.ops[op].action
            && let Some(left) = self.unread_count.get_mut(&value)
        {
            *left = change(*left);
        }
    }

    /// The operations that may come next.
    fn open_calls(&self) -> impl Iterator<Item = usize> {
        let nodes = std::iter::successors(self.nodes.get(self.first), |node| self.nodes.get(node.after));
        nodes.take_while(|node| node.is_call).map(|node| node.op)
    }

    /// A read of `value` that may come next.
    fn next_read(&self, value: u32) -> Option<usize> {
        self.open_calls().find(|op| self.ops[*op].action == Action::Read(value))
    }

    /// Does the write `op`, with unread writes before it, unless it is useless or leads to a state that was tried
    /// before.
    fn write(&mut self, op: usize) -> bool {
        let Action::Write(value) = self.ops[op].action else { return false };
        if self.returns[op].is_none() && !self.is_useful(op, value) {
            return false;
        }
        self.budget = self.budget.saturating_sub(self.done.len() as u64);
        let unread = self.unread_writes(op);
        let all = || unread.iter().copied().chain([op]);
        all().for_each(|op| self.done[op / 64] |= 1 << (op % 64));
        if !self.seen_states.insert((self.done.clone(), value)) {
            all().for_each(|op| self.done[op / 64] &= !(1 << (op % 64)));
            return false;
        }
        self.done_order.push((op, Some(self.value)));
        self.remove(op);
        for unread in unread {
            self.done_order.push((unread, None));
            self.remove(unread);
        }
        self.value = value;
        true
    }

    /// Answered writes other than `op` that may come next and whose value has no reads left.
    fn unread_writes(&self, op: usize) -> Vec<usize> {
        let is_unread = |value| self.unread_count.get(&value).is_none_or(|left| *left == 0);
        self.open_calls()
            .filter(|other| *other != op && self.returns[*other].is_some())
            .filter(|other| matches!(self.ops[*other].action, Action::Write(value) if is_unread(value)))
            .collect()
    }

    /// Whether the unanswered write `op` must be tried now.
    fn is_useful(&self, op: usize, value: u32) -> bool {
        let is_first =
            self.earlier_same[op].is_none_or(|earlier| self.done[earlier / 64] & 1 << (earlier % 64) != 0);
        is_first && value != self.value && self.next_read(value).is_some()
    }

    /// Undoes the last choice and what followed from it.
    fn undo(&mut self) -> Option<usize> {
        loop {
            let (op, before) = self.done_order.pop()?;
            self.count_read(op, |left| left + 1);
            self.done[op / 64] &= !(1 << (op % 64));
            self.restore(op);
            if let Some(value) = before {
                self.value = value;
                return Some(op);
            }
        }
    }

    fn remove(&mut self, op: usize) {
        self.unlink(self.calls[op]);
        if let Some(end) = self.returns[op] {
            self.unlink(end);
            self.unfinished -= 1;
        }
    }

    fn restore(&mut self, op: usize) {
        if let Some(end) = self.returns[op] {
            self.link(end);
            self.unfinished += 1;
        }
        self.link(self.calls[op]);
    }

    fn unlink(&mut self, at: usize) {
        let Node { before, after, .. } = self.nodes[at];
        self.set_after(before, after);
        if let Some(node) = self.nodes.get_mut(after) {
            node.before = before;
        }
    }

    fn link(&mut self, at: usize) {
        let Node { before, after, .. } = self.nodes[at];
        self.set_after(before, at);
        if let Some(node) = self.nodes.get_mut(after) {
            node.before = at;
        }
    }

    fn set_after(&mut self, at: usize, after: usize) {
        match self.nodes.get_mut(at) {
            Some(node) => node.after = after,
            None => self.first = after,
        }
    }
}

/// The number of reads of each value.
fn reads(ops: &[RegisterOp]) -> BTreeMap<u32, usize> {
    let mut reads = BTreeMap::new();
    for op in ops {
        if let Action::Read(value) = op.action {
            *reads.entry(value).or_default() += 1;
        }
    }
    reads
}

/// For each unanswered write, the previous one of the same value.
fn earlier_same(ops: &[RegisterOp], nodes: &[Node], returns: &[Option<usize>]) -> Vec<Option<usize>> {
    let (mut earlier_same, mut last) = (vec![None; ops.len()], BTreeMap::new());
    for node in nodes.iter().filter(|node| node.is_call && returns[node.op].is_none()) {
        if let Action::Write(value) = ops[node.op].action {
            earlier_same[node.op] = last.insert(value, node.op);
        }
    }
    earlier_same
}
