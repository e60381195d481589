//! Logs and applies truncation marks, and passes them on. `requests/truncation.rs` describes the protocol.
//!
//! A mark that another replica had first is *missed*. Reads of its keyspace wait until it is applied here, because they
//! could return records that a client already knows to be deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::EPOCH_FIRST;
use quorate_store::Store;
use quorate_types::{
    BucketId, KeyspaceId, Merge, Mono, Now, Refusal, Timestamp, TruncationMark, crash_point, mutant,
};
use quorate_wire::PeerMessage;

use super::seals::before;
use super::storage::Storage;
use crate::clock::Clock;
use crate::context::Context;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::outcome::Outcome;
use crate::topology::ShardTopology;

/// Records freed per tick: about half a millisecond.
const SWEEP_RECORDS: usize = 4_096;
/// The time between two such ticks.
const SWEEP_EVERY: Duration = Duration::from_millis(1);
/// No eviction takes a younger record, so that a write in progress rarely needs a new version.
pub(crate) const EVICTED_AGE_MIN: Duration = Duration::from_secs(1);
/// A peer only checks that the time of an eviction has not run out, because nobody waits for its answer.
const EVICTION_TIME_LEFT_MS: u32 = 1_000;

/// Whether another replica had the mark first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Missed {
    Yes,
    No,
}

/// The truncations that are not finished in the store.
#[derive(Debug)]
pub(crate) struct Marks {
    /// The largest mark of each keyspace that waits for the log.
    pending: BTreeMap<KeyspaceId, (TruncationMark, Missed)>,
    /// The largest mark of each serial keyspace that has arrived before this node's disk was verified.
    postponed: BTreeMap<KeyspaceId, TruncationMark>,
    /// When to free more deleted records, if any are left.
    sweep_due: Option<Mono>,
}

impl Marks {
    pub(super) fn new(store: &Store) -> Marks {
        Marks {
            pending: BTreeMap::new(),
            postponed: BTreeMap::new(),
            sweep_due: store.is_sweeping().then_some(Mono(0)),
        }
    }

    /// Appends a mark to the log, unless it is applied or pending.
    pub(crate) fn append(
        &mut self,
        storage: &mut Storage,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        missed: Missed,
        out: &mut Effects,
    ) {
        if Some(mark) > self.logged(&storage.store, keyspace) && !storage.log.has_failed() {
            mutant!(cache::MarkNotLogged => {
                let _: Merge = storage.store.truncate(keyspace, mark);
                return;
            });
            self.pending.insert(keyspace, (mark, missed));
            storage.log.append_truncation(keyspace, mark, &mut out.log);
            crash_point!("truncation.queued");
        }
    }

    /// Keeps a mark for later if it may be of another history than this replica's records. Returns whether it did.
    pub(crate) fn postpone(&mut self, cx: &Context, keyspace: KeyspaceId, mark: TruncationMark) -> bool {
        let is_withheld = is_withheld(cx, keyspace);
        if is_withheld {
            self.postponed.entry(keyspace).and_modify(|known| *known = mark.max(*known)).or_insert(mark);
        }
        is_withheld
    }

    pub(crate) fn take_postponed(&mut self) -> BTreeMap<KeyspaceId, TruncationMark> {
        std::mem::take(&mut self.postponed)
    }

    /// Evicts from a cache. All shards get the mark at once, because one that learns it from a confirmation holds back its reads.
    pub(crate) fn evict(
        &mut self,
        cx: &mut Context,
        storage: &mut Storage,
        keyspace: KeyspaceId,
        mark: TruncationMark,
    ) {
        mutant!(cache::DroppedWithoutMark => return drop_buckets(cx, &mut storage.store, keyspace));
        cx.counters.eviction_marks += u64::from(self.announce(cx, storage, keyspace, mark));
    }

    /// Logs a mark that needs no agreement, and sends it to all shards and nodes. Returns whether it is new.
    pub(crate) fn announce(
        &mut self,
        cx: &mut Context,
        storage: &mut Storage,
        keyspace: KeyspaceId,
        mark: TruncationMark,
    ) -> bool {
        if Some(mark) <= self.logged(&storage.store, keyspace)
            || storage.log.has_failed()
            || self.postpone(cx, keyspace, mark)
        {
            return false;
        }
        let message = PeerMessage::Truncate { keyspace, mark, time_left_ms: EVICTION_TIME_LEFT_MS };
        cx.peers.links().send_outbound(&message, cx.out);
        cx.out.send_truncation(message);
        self.append(storage, keyspace, mark, Missed::No, cx.out);
        true
    }

    /// A mark is durable: applies it and sends it to all peers and shards.
    pub(super) fn apply(
        &mut self,
        cx: &mut Context,
        store: &mut Store,
        keyspace: KeyspaceId,
        mark: TruncationMark,
    ) -> Merge {
        self.pending.retain(|id, (pending, _)| *id != keyspace || *pending > mark);
        // A mark does not say whether it is an eviction, so its age decides. A wrong guess only makes the counts too high or too
        // low until the sweep has ended.
        let is_eviction = cx.topology.is_cache(keyspace) && mark.0 < before(cx.now, EVICTED_AGE_MIN / 2);
        let merge =
            if is_eviction { store.evict_through(keyspace, mark) } else { store.truncate(keyspace, mark) };
        if merge == Merge::Unchanged {
            return Merge::Unchanged;
        }
        crash_point!("truncation.applied");
        // An error means that the mark is too far ahead for our clock: then each write gets a timestamp above it.
        let _ = cx.clock.observe(cx.now, mark.0);
        self.sweep_due.get_or_insert(cx.now.mono);
        cx.emit(Outcome::Truncated(keyspace, mark));
        let message = confirmation(cx.topology, keyspace, mark);
        cx.peers.links().send_all(&message, cx.out);
        cx.out.send_truncation(message);
        cx.peers.repeat_marks();
        Merge::Changed
    }

    /// Truncates keyspaces that were created under the name of a dropped one, of which records and hints may be left.
    pub(super) fn clear_recreated(&mut self, cx: &mut Context, storage: &mut Storage) {
        let keyspaces = cx.topology.current().keyspaces();
        let marks: Vec<_> =
            keyspaces.filter_map(|keyspace| Some((keyspace.id(), keyspace.entry.cleared?))).collect();
        for (keyspace, mark) in marks {
            self.append(storage, keyspace, mark, Missed::Yes, cx.out);
        }
    }

    /// Logs the mark that a coordinator sent, if it was `checked`. Returns the reply if the mark is refused or was applied before;
    /// otherwise the reply follows when it is durable.
    pub(crate) fn accept(
        &mut self,
        cx: &mut Context,
        storage: &mut Storage,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        checked: Result<(), Refusal>,
    ) -> Option<PeerMessage> {
        if let Some(held) =
            storage.store.truncation(keyspace).filter(|held| *held >= mark && !is_withheld(cx, keyspace))
        {
            return Some(confirmation(cx.topology, keyspace, held));
        }
        if let Err(why) = checked.and(storage.log.check_running()) {
            return Some(PeerMessage::Truncated { keyspace, mark, refused: Some(why), epoch: None });
        }
        if !self.postpone(cx, keyspace, mark) {
            self.append(storage, keyspace, mark, Missed::No, cx.out);
        }
        None
    }

    pub(crate) fn is_pending(&self, keyspace: KeyspaceId) -> bool {
        self.pending.contains_key(&keyspace)
    }

    /// The largest mark of a keyspace that is in the log.
    pub(super) fn logged(&self, store: &Store, keyspace: KeyspaceId) -> Option<TruncationMark> {
        self.pending.get(&keyspace).map(|(pending, _)| *pending).max(store.truncation(keyspace))
    }

    pub(crate) fn is_sweeping(&self) -> bool {
        self.sweep_due.is_some()
    }

    pub(crate) fn is_missed(&self, keyspace: KeyspaceId) -> bool {
        matches!(self.pending.get(&keyspace), Some((_, Missed::Yes)))
    }

    pub(super) fn forget_pending(&mut self) {
        self.pending.clear();
    }

    /// Frees some of the records that truncations have deleted.
    pub(crate) fn sweep(&mut self, storage: &mut Storage, now: Now) {
        if self.sweep_due.is_some_and(|due| due <= now.mono) {
            self.sweep_due = storage.store.sweep(SWEEP_RECORDS).then(|| now.mono + SWEEP_EVERY);
        }
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.sweep_due
    }
}

fn is_withheld(cx: &Context, keyspace: KeyspaceId) -> bool {
    mutant!(returns::FlushCrossesFork => return false);
    cx.topology.is_withheld(keyspace)
}

/// The planted bug of an eviction without a mark.
fn drop_buckets(cx: &Context, store: &mut Store, keyspace: KeyspaceId) {
    for partition in cx.topology.partitions() {
        store.drop_bucket(BucketId { keyspace, partition });
    }
}

/// Without an epoch up to the founding, which moves no partition.
fn confirmation(topology: &ShardTopology, keyspace: KeyspaceId, mark: TruncationMark) -> PeerMessage {
    let epoch = Some(topology.current().epoch()).filter(|epoch| *epoch > EPOCH_FIRST + 1);
    PeerMessage::Truncated { keyspace, mark, refused: None, epoch }
}

/// A timestamp that no record of this shard in `keyspace` exceeds.
pub(super) fn newest_of(store: &Store, clock: &Clock, keyspace: KeyspaceId) -> Timestamp {
    // The clock has followed the writes in the part of the log that is not replayed yet.
    store.newest_of(keyspace).max(if store.is_loading() { clock.latest() } else { Timestamp(0) })
}

pub(crate) fn send_held_marks(cx: &mut Context, store: &Store, link: LinkId) {
    for (keyspace, _) in store.truncations() {
        send_mark(cx, store, link, keyspace);
    }
}

/// Sends the mark of a keyspace, if it has one, before a page: that omits the records which the mark hides.
pub(crate) fn send_mark(cx: &mut Context, store: &Store, link: LinkId, keyspace: KeyspaceId) {
    mutant!(TruncationNotSent => return);
    if let Some(mark) = store.truncation(keyspace).filter(|_| !is_withheld(cx, keyspace)) {
        cx.peers.links().send(link, confirmation(cx.topology, keyspace, mark), cx.out);
    }
}
