//! Transactions on any keys of an ordinary keyspace, without a leader.
//!
//! Each key is a linearizable register, on which a [round](crate::change) can compare and set. A transaction builds on that alone.
//! Take a transfer of 5 from `a` to `b`, whose fee is in `f`:
//!
//! | step | `a` | `b` | `f` | its decision key |
//! |---|---|---|---|---|
//! | *read* the keys, and run the program | 20 | 0 | 0 | |
//! | *lay* an intent on each key that it writes, unless that has changed | 20 → 15 | 0 → 5 | | |
//! | *check* that the intents are still there, and the other keys unchanged | ✓ | ✓ | ✓ | |
//! | *commit* | | | | committed: `a`, `b` |
//! | *resolve* the intents, then answer | 15 | 5 | | |
//! | *forget* the decision | | | | deleted |
//!
//! The transaction takes effect between its last intent and its first check. At that moment every key was as it had read it, and no
//! other request can see an old value afterwards:
//! - a read at a majority or a change that meets an intent [waits] for its end;
//! - another transaction fails to lay or to check, rolls back and tries again. It never waits while it has intents, so there is no
//!   deadlock;
//! - a put simply replaces the intent. Before the check, that fails the transaction. After it, the put counts as the later write.
//!
//! Only the decision key says whether the intents become their new or their old values. So anybody can [finish](finisher) a
//! transaction whose coordinator is gone: a round on that key either finds the commit, or rules it out for ever. Timers only say when
//! that begins, and nothing rests on them.
//!
//! A request that has lost twice, or a transaction that takes long, asks all nodes to *hold* its keys for a moment. That serves only progress.
//!
//! Invariants:
//! - an id is above the versions that its transaction has read, and below the ballots of its intents;
//! - only the coordinator sends the commit, once, and with the id as its ballot ([`commit`]);
//! - a decision is deleted or overwritten only after all of its intents are resolved ([`decisions`]);
//! - a failure is `Indeterminate` only once the commit was sent.
//!
//! Source: docs/internals/adr/0054-transactions-without-a-leader.md.

mod attempt;
mod batch;
pub(crate) mod commit;
mod decisions;
mod ending;
mod finisher;
mod run;
pub(crate) mod waits;

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_types::intent::TransactionId;
use quorate_types::{KeyspaceId, Refusal, Version};

use self::attempt::Transaction;
use self::batch::Step;
use self::decisions::Decisions;
use self::finisher::Finisher;
pub use self::run::ClientTransaction;
use crate::access::{AccessResult, AccessTicket};
use crate::context::Context;
use crate::plan::admit;
use crate::request::Liveness;
use crate::slab::{Kind, Slab, Slot};

#[derive(Debug)]
enum Task {
    Client(Box<Transaction>),
    Finisher(Box<Finisher>),
    /// Its timer forgets the decisions that no transaction has overwritten.
    Forgetting,
}

/// What moves a task on.
pub(crate) enum Event {
    Begin,
    Stamp(Result<Version, Refusal>),
    Result(AccessTicket, AccessResult),
    Timer,
}

/// The transactions and finishers of one shard.
#[derive(Debug)]
pub(crate) struct Transactions {
    tasks: Slab<Task>,
    decisions: Decisions,
    /// The task that is [`Task::Forgetting`], while there are such decisions.
    forgetting: Option<Slot>,
    /// The keys for which a finisher runs.
    finished_keys: BTreeSet<(KeyspaceId, Bytes)>,
}

impl Transactions {
    pub(crate) fn new() -> Transactions {
        Transactions {
            tasks: Slab::new(Kind::Transaction),
            decisions: Decisions::default(),
            forgetting: None,
            finished_keys: BTreeSet::new(),
        }
    }

    pub(crate) fn start(&mut self, context: &mut Context, live: &dyn Liveness, request: ClientTransaction) {
        if let Err(why) = admit(context, request.deadline, request.program.bytes() as u64) {
            return context.refuse(request.owner, why);
        }
        let slot = self.tasks.insert(Task::Client(Box::new(Transaction::new(context, request))));
        self.step(context, live, slot, Event::Begin);
    }

    /// Starts a finisher for `key`, unless it has one. `id` is that of its intent, if that is known.
    pub(crate) fn finish(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        (keyspace, key): (KeyspaceId, Bytes),
        id: Option<TransactionId>,
    ) {
        if self.finished_keys.insert((keyspace, key.clone())) {
            self.start_finisher(context, live, Finisher::of_key(keyspace, key, id));
        }
    }

    fn start_finisher(&mut self, context: &mut Context, live: &dyn Liveness, finisher: Finisher) {
        let slot = self.tasks.insert(Task::Finisher(Box::new(finisher)));
        self.step(context, live, slot, Event::Begin);
    }

    pub(crate) fn on_timer(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        if self.forgetting.take_if(|forgetting| *forgetting == slot).is_some() {
            self.tasks.end(slot);
            for (keyspace, id) in self.decisions.take_idle(context.now.mono) {
                self.start_finisher(context, live, Finisher::of_resolved(keyspace, id));
            }
        }
        self.step(context, live, slot, Event::Timer);
    }

    /// The number of transactions and finishers.
    pub(crate) fn len(&self) -> usize {
        self.tasks.len() - usize::from(self.forgetting.is_some())
    }

    pub(crate) fn writing_in(&self, keyspace: KeyspaceId) -> usize {
        let writes =
            |task: &&Task| matches!(task, Task::Client(it) if it.keyspace() == keyspace && it.may_write());
        self.tasks.values().filter(writes).count()
    }

    /// Whether one of them may still write to `keyspace`. O(their number).
    pub(crate) fn has_writes_in(&self, keyspace: KeyspaceId) -> bool {
        self.decisions.has_commit_in(keyspace)
            || self.tasks.values().any(|task| match task {
                Task::Client(transaction) => transaction.keyspace() == keyspace,
                Task::Finisher(finisher) => finisher.keyspace == keyspace,
                Task::Forgetting => false,
            })
    }

    pub(crate) fn step(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot, event: Event) {
        let decisions = &mut self.decisions;
        match self.tasks.get_mut(slot) {
            Some(Task::Client(transaction)) => {
                let step = &mut Step { context, live, slot, keyspace: transaction.keyspace(), decisions };
                match event {
                    Event::Begin => transaction.begin(step),
                    Event::Stamp(stamp) => transaction.on_stamp(step, stamp),
                    Event::Result(ticket, result) => transaction.on_result(step, ticket, result),
                    Event::Timer => transaction.on_timer(step),
                }
                if transaction.is_over() {
                    transaction.release(context);
                    self.tasks.end(slot);
                }
            }
            Some(Task::Finisher(finisher)) => {
                let step = &mut Step { context, live, slot, keyspace: finisher.keyspace, decisions };
                match event {
                    Event::Begin => finisher.begin(step),
                    Event::Result(ticket, result) => finisher.on_result(step, ticket, result),
                    Event::Timer => finisher.on_timer(step),
                    Event::Stamp(_) => unreachable!("a finisher needs no id"),
                }
                if finisher.is_over() {
                    if let Some(key) = finisher.release(step) {
                        self.finished_keys.remove(&(finisher.keyspace, key));
                    }
                    self.tasks.end(slot);
                }
            }
            Some(Task::Forgetting) | None => {}
        }
        if self.forgetting.is_none()
            && let Some(due) = self.decisions.idle_at()
        {
            context.wake(due, *self.forgetting.insert(self.tasks.insert(Task::Forgetting)));
        }
    }
}
