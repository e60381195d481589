//! Has all live nodes take a snapshot before a truncation or a drop, so that `kvctl undelete` can bring the keys back.
//!
//! 1. In a serial keyspace, the runner stops committing and stores the writes of its journal (`serial/runner/flush.rs`). For a drop, it
//!    pauses as for a backup.
//! 2. The coordinator asks every shard for its count of keys and its last mark. If none has a key, the deletion begins at once.
//!    Where there are transactions, a shard pauses them, and answers a second time when those have ended that had begun.
//! 3. It asks every node for a snapshot. Each has all writes that its node had acknowledged before the command arrived. A driver
//!    that takes none, for example of a cache, notes the deletion, so that `kvctl undelete` does not mistake an earlier one for it.
//! 4. The deletion begins when all have answered, or after half of its time. So a failed or full node can't prevent it.
//!
//! A snapshot that is taken after that time may show the deletion or later writes. The [`Deletion`] says how to recognise it, and it is
//! then treated like that of a node that was down.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_coordinator::Origin;
use quorate_store::Store;
use quorate_types::{KeyspaceId, Mono, NodeId, PartitionId, Timestamp, mutant};
use quorate_wire::{Admin, Change, Deletion, JournalState, KeyCount, PeerMessage, UndeleteMessage};

use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Recipient};
use crate::deletion::{Deleter, PlannedDeletion};
use crate::event::{LinkId, SnapshotOrder};
use crate::outcome::Outcome;

/// For how long transactions pause, unless the mark arrives earlier. It is half of the default deadline, so they still succeed.
pub(crate) const TRANSACTIONS_PAUSE: Duration = Duration::from_secs(1);
/// How long the second count waits for those that have begun. It may miss its step, but the first one has the mark.
const COUNT_DELAY_MAX: Duration = Duration::from_millis(200);

/// The deletions of this shard that wait for snapshots, by their numbers.
#[derive(Default)]
pub(crate) struct Undelete {
    waiting: BTreeMap<u64, Waiting>,
    begun: u64,
    /// The counts that this shard owes to any coordinator.
    owed: Vec<OwedCount>,
}

/// The last answer of each shard.
type Counts = BTreeMap<(NodeId, u16), KeyCount>;

struct OwedCount {
    number: u64,
    keyspace: KeyspaceId,
    to: (NodeId, u16),
    link: Option<LinkId>,
    due: Mono,
}

struct Waiting {
    plan: PlannedDeletion,
    /// The answers of step 2, until step 3 begins.
    counts: Option<Counts>,
    /// The shards that have yet to answer in this step.
    awaited: BTreeSet<(NodeId, u16)>,
    step_ends: Mono,
}

impl Undelete {
    /// Passes an operator's request on, after the snapshots if it drops a keyspace. A drop that `refuse` answers gets none.
    pub(crate) fn on_admin(
        cx: &mut Context,
        origin: Origin,
        admin: Box<Admin>,
        deadline: Mono,
        refuse: impl FnOnce(&mut Context, &Admin) -> bool,
    ) {
        let keyspace = dropped_by(cx, &admin);
        if keyspace.is_some() && refuse(cx, &admin) {
            return;
        }
        let deleter = Deleter::Admin(origin, admin, deadline);
        let Some(keyspace) = keyspace else { return cx.emit(Outcome::MayDelete(Box::new(deleter))) };
        let plan = Box::new(PlannedDeletion::new(cx.now, keyspace, deleter, deadline));
        cx.emit(if cx.topology.is_serial(keyspace) {
            Outcome::PauseForDrop(origin, plan)
        } else {
            Outcome::WillDelete(plan)
        });
    }

    /// [`Undelete::poll`] must follow.
    pub(crate) fn begin(&mut self, cx: &mut Context, plan: PlannedDeletion) {
        self.begun += 1;
        let question = UndeleteMessage::Count(self.begun, plan.keyspace);
        let mut awaited = ask_peers(cx, &question, u16::MAX);
        awaited.extend((0..cx.config.shards).map(|shard| (cx.config.node, shard as u16)));
        self.on_message(cx, (cx.config.node, cx.config.shard as u16), None, question.clone());
        cx.out.cross_shard.push((Recipient::Others, CrossShardMessage::Undelete(Box::new(question))));
        // A silent node must leave the others time for their snapshots.
        let step_ends = cx.now.mono + plan.until.since(cx.now.mono) / 4;
        self.waiting.insert(self.begun, Waiting { plan, counts: Some(Counts::new()), awaited, step_ends });
    }

    /// Handles a message of the shard `from`, which has come on `link` unless that shard is of this node.
    pub(crate) fn on_message(
        &mut self,
        cx: &mut Context,
        from: (NodeId, u16),
        link: Option<LinkId>,
        message: UndeleteMessage,
    ) {
        let counts_twice = cx.topology.current().has_transactions();
        match message {
            UndeleteMessage::Count(number, keyspace) => {
                cx.emit(Outcome::PauseTransactions(keyspace));
                let owed = |due| OwedCount { number, keyspace, to: from, link, due };
                self.owed.push(owed(cx.now.mono));
                self.owed.extend(counts_twice.then(|| owed(cx.now.mono + COUNT_DELAY_MAX)));
            }
            UndeleteMessage::Counted(number, count) => {
                if let Some(Waiting { counts: Some(counts), awaited, .. }) = self.waiting.get_mut(&number)
                    && awaited.contains(&from)
                    && (counts.insert(from, count).is_some() || !counts_twice)
                {
                    awaited.remove(&from);
                }
            }
            UndeleteMessage::Snapshot(deletion) => cx.out.snapshots.push(SnapshotOrder { deletion, link }),
            UndeleteMessage::Ended(number) => {
                self.waiting.entry(number).and_modify(|waiting| _ = waiting.awaited.remove(&from));
            }
        }
    }

    /// The driver has taken the snapshot of this node, or takes none.
    pub(crate) fn on_snapshot(&mut self, cx: &mut Context, order: &SnapshotOrder) {
        let answer = UndeleteMessage::Ended(order.deletion.id.1);
        match order.link {
            Some(link) => cx.peers.links().send(link, PeerMessage::Undelete(Box::new(answer)), cx.out),
            None => self.on_message(cx, (cx.config.node, 0), None, answer),
        }
    }

    /// `unfinished` is the number of transactions and intents that this shard has in a keyspace.
    #[inline]
    pub(crate) fn poll(&mut self, cx: &mut Context, store: &Store, unfinished: impl Fn(KeyspaceId) -> usize) {
        if self.waiting.is_empty() && self.owed.is_empty() {
            return;
        }
        let is_due = |owed: &mut OwedCount| owed.due <= cx.now.mono || unfinished(owed.keyspace) == 0;
        for OwedCount { number, keyspace, to, link, .. } in
            self.owed.extract_if(.., is_due).collect::<Vec<_>>()
        {
            let answer = Box::new(UndeleteMessage::Counted(number, count(cx, store, keyspace)));
            match link {
                Some(link) => cx.peers.links().send(link, PeerMessage::Undelete(answer), cx.out),
                None if usize::from(to.1) == cx.config.shard => self.on_message(cx, to, None, *answer),
                None => cx
                    .out
                    .cross_shard
                    .push((Recipient::Shard(to.1.into()), CrossShardMessage::Undelete(answer))),
            }
        }
        let ended: Vec<_> =
            self.waiting.extract_if(.., |number, waiting| waiting.advance(cx, *number)).collect();
        for (_, waiting) in ended {
            cx.emit(Outcome::MayDelete(Box::new(waiting.plan.deleter)));
        }
    }

    #[inline]
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.waiting
            .values()
            .map(|waiting| waiting.step_ends)
            .chain(self.owed.iter().map(|owed| owed.due))
            .min()
    }
}

impl Waiting {
    /// Takes the next step if it is due. Returns whether the deletion may begin.
    fn advance(&mut self, cx: &mut Context, number: u64) -> bool {
        let own = cx.config.node;
        if cx.now.mono < self.step_ends
            && self.awaited.iter().any(|(node, _)| *node == own || cx.peers.is_alive(*node))
        {
            return false;
        }
        let Some(deletion) = self.counts.take().and_then(|counts| self.describe(cx, number, &counts)) else {
            return true;
        };
        self.awaited = ask_peers(cx, &UndeleteMessage::Snapshot(deletion.clone()), 1);
        self.awaited.insert((own, 0));
        self.step_ends = self.plan.until;
        cx.out.snapshots.push(SnapshotOrder { deletion, link: None });
        mutant!(serial::SnapshotsNotAwaited => return true);
        false
    }

    /// `None` if there is nothing to keep.
    fn describe(&self, cx: &Context, number: u64, counts: &Counts) -> Option<Deletion> {
        let PlannedDeletion { keyspace, at, journal, mark, mut newest, .. } = self.plan;
        let keyspace = cx.topology.current().keyspace(keyspace)?;
        let cleared = keyspace.entry.cleared.map(|mark| mark.0);
        let mark = counts.values().map(|count| count.mark).chain(cleared).fold(mark, Timestamp::max);
        if journal != JournalState::Stored {
            newest = counts.values().map(|count| count.newest).fold(newest, Timestamp::max);
        } else if mark >= newest {
            // Another runner has flushed this state already.
            return None;
        }
        // A shard that has not applied the last mark yet still counts the keys which that has deleted.
        let copies: u128 =
            counts.values().filter(|count| count.newest > mark).map(|count| u128::from(count.keys)).sum();
        let partitions: u128 = counts.values().map(|count| u128::from(count.partitions)).sum();
        let keys = (copies * PartitionId::all().count() as u128).div_ceil(partitions.max(1)) as u64;
        let (keyspace, id) = (keyspace.spec().name.clone(), (cx.config.node, number));
        let is_drop = matches!(self.plan.deleter, Deleter::Admin(..));
        let may_have_keys = keys > 0 || !self.awaited.is_empty() || journal == JournalState::Unstored;
        may_have_keys.then_some(Deletion { keyspace, mark, newest, at, id, keys, is_drop, journal })
    }
}

/// Sends `message` to the first `shards_max` shards of each peer that knows it, and returns those shards.
fn ask_peers(cx: &mut Context, message: &UndeleteMessage, shards_max: u16) -> BTreeSet<(NodeId, u16)> {
    let (links, mut asked) = (cx.peers.links(), BTreeSet::new());
    for node in cx.topology.current().members().iter().map(|member| member.node) {
        for shard in 0..links.shards_of(node).min(shards_max) {
            if let Some(link) = links.link_to(node, PartitionId(shard)) {
                cx.out.sends.push((link, PeerMessage::Undelete(Box::new(message.clone()))));
                asked.extend(cx.peers.is_alive(node).then_some((node, shard)));
            }
        }
    }
    asked
}

fn count(cx: &Context, store: &Store, id: KeyspaceId) -> KeyCount {
    let reserved =
        store.reserved().find(|(of, _)| *of == id && cx.topology.is_serial(id)).map_or(0, |(_, keys)| keys);
    let mut keys = store.totals(id).keys.saturating_sub(reserved) + store.totals(id.for_stand_ins()).keys;
    let mut newest = store.newest_of(id).max(store.newest_of(id.for_stand_ins()));
    if store.is_loading() {
        // The part of the log that is not replayed yet may have keys.
        (keys, newest) = (keys.max(1), newest.max(cx.clock.latest()));
    }
    let keyspace = cx.topology.current().keyspace(id);
    let held = cx
        .topology
        .partitions()
        .filter(|partition| keyspace.as_ref().is_some_and(|it| it.is_held_by(*partition, cx.config.node)));
    KeyCount {
        keys,
        partitions: held.count() as u16,
        mark: store.truncation(id).map_or(Timestamp(0), |mark| mark.0),
        newest,
    }
}

/// The keyspace that `admin` drops, unless it is a dry run, will be refused for `protect`, or repeats a change that was made.
fn dropped_by(cx: &Context, admin: &Admin) -> Option<KeyspaceId> {
    let (id, topology) = (admin.id()?, cx.topology.current());
    let Change::DropKeyspace { name, is_forced } = admin.change()? else { return None };
    let keyspace = topology.keyspace(KeyspaceId::of_name(name))?;
    let is_new = topology.view().history.iter().all(|past| past.id != id);
    (is_new && (*is_forced || !keyspace.policy().protect)).then(|| keyspace.id())
}
