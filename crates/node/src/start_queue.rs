//! Starts the requests of a shard's connections within its [`Budget`], and lets the others wait for their turn.
//!
//! Invariants:
//! - the requests of one connection start in the order of their arrival;
//! - connections with waiting requests take turns, so a long pipeline gets no more than a short one;
//! - a connection with nothing waiting may start one small request beside the budget, so a light client does not wait for the
//!   others. At most `EXTRA_REQUESTS_MAX` are in progress;
//! - the size of a value is unknown until it is read, so only as many reads start as the memory has room for the largest values
//!   that are stored. The same holds for changes, if the large values together would not fit;
//! - small requests of a keyspace that is becoming serial start beside the budget, up to `HELD_MAX`. The shard only holds them, and
//!   they would keep those of other keyspaces from starting;
//! - a request of a Redis client waits as long as it takes, since such a client can't repeat one command of a pipeline. Its
//!   deadline begins when it starts. Any other request is refused if it would have less than half of its time left.

use std::collections::VecDeque;
use std::hash::BuildHasherDefault;
use std::time::Duration;

use hashbrown::hash_map::Entry;
use hashbrown::{HashMap, HashSet};
use quorate_coordinator::{Origin, Tag};
use quorate_types::limits::{VALUE_BYTES_DEFAULT, VALUE_BYTES_MAX};
use quorate_types::{KeyspaceId, Limit, Mono, Refusal, SessionId, Trace, mutant};
use quorate_wire::{Request, Verb};

use crate::budget::Budget;
use crate::labels::Labels;
use crate::number_hasher::NumberHasher;

/// The work that a connection starts in one turn. Its replies then share a write.
const TURN_WORK: u32 = 32;
const EXTRA_REQUESTS_MAX: usize = 64;
const HELD_MAX: usize = 4_096;
const READS_MIN: usize = 8;
/// The work of all shards in serial keyspaces from which their clients are slowed down, and the least for one shard. At 4 KiB for
/// each unit, that is half of `serial_queue_bytes_max`.
const SERIAL_WORK_MAX: usize = 8_192;
const SHARD_SERIAL_WORK_MIN: usize = 512;
/// The commands that each such client may then have in progress. So many small ones of 10,000 clients fit into the other half.
pub const SERIAL_SHARE: usize = 4;
/// A change holds the old value and the new one.
const COPIES_PER_CHANGE: u64 = 2;
/// The least time between two searches for requests that have waited too long.
const OVERDUE_CHECK_EVERY: Duration = Duration::from_millis(5);

/// The shortest time that a refused client is asked to wait.
const ADVISED_WAIT_MIN: Duration = Duration::from_millis(5);

type NumberMap<K, V> = HashMap<K, V, BuildHasherDefault<NumberHasher>>;

/// A request that has not started. Its tag has the time of its arrival.
#[derive(Debug)]
pub struct Waiting {
    /// Where its answer goes.
    pub origin: Origin,
    /// The request.
    pub request: Request,
    /// The trace that its client has named.
    pub trace: Option<Box<Trace>>,
    /// Whether its client can repeat it. That is true of all but Redis clients.
    pub is_refusable: bool,
}

/// A request that will not start, and how long its client should wait before it sends another.
#[derive(Debug, PartialEq, Eq)]
pub struct Refused {
    /// Where the refusal goes.
    pub origin: Origin,
    /// The advised wait.
    pub wait: Duration,
}

impl Refused {
    /// The queue of the connection takes `queueing`. The client returns while most of it is left, so the shard does not run idle.
    fn new(origin: Origin, queueing: Duration) -> Refused {
        Refused { origin, wait: ADVISED_WAIT_MIN.max(queueing / 4) }
    }

    /// The refusal that its client gets.
    pub fn refusal(&self) -> Refusal {
        Refusal::Overloaded { limit: Limit::StartedWork, wait: Some(self.wait) }
    }
}

impl Waiting {
    fn wait_max(&self) -> Duration {
        Duration::from_millis(self.request.time_left_ms.into()) / 2
    }

    fn is_overdue(&self, now: Mono) -> bool {
        self.is_refusable && self.origin.tag.elapsed(now) > self.wait_max()
    }

    /// What it counts for the limit on waiting bytes. Those of Redis clients are limited by their connections.
    fn counted_bytes(&self) -> usize {
        let key_bytes = self.request.body.key().map_or(0, bytes::Bytes::len);
        let bytes = size_of::<Waiting>() + key_bytes + Budget::bytes_of(&self.request.body);
        if self.is_refusable { bytes } else { 0 }
    }
}

/// The memory of a node for the values of the reads that it has started.
#[derive(Clone, Copy, Debug)]
pub struct ValueRoom {
    /// Its size.
    pub bytes: u64,
    /// The shards that share it.
    pub shards: usize,
    /// The size that a read counts for while no larger value is stored.
    pub value_bytes_least: u64,
}

impl ValueRoom {
    /// The reads that a shard may have started, if no value is larger than `large_bytes`.
    fn reads_max(self, large_bytes: u64) -> usize {
        let largest = large_bytes.min(VALUE_BYTES_MAX as u64).max(self.value_bytes_least).max(1);
        ((self.bytes / largest) as usize / self.shards).max(READS_MIN)
    }

    /// The same for changes. Those of one key share its value, so they need no limit while all large values fit.
    fn changes_max(self, large_bytes: u64, above_small: u64) -> usize {
        let all_bytes = large_bytes.max(above_small * VALUE_BYTES_DEFAULT as u64);
        if all_bytes.saturating_mul(COPIES_PER_CHANGE) <= self.bytes {
            return usize::MAX;
        }
        (self.reads_max(large_bytes) / COPIES_PER_CHANGE as usize).max(READS_MIN)
    }
}

/// The started work of a shard's connections, and their requests that wait.
#[derive(Debug)]
pub struct StartQueue {
    budget: Budget,
    value_room: ValueRoom,
    /// The started reads and changes within the budget, and their limits.
    reads: usize,
    reads_max: usize,
    changes: usize,
    changes_max: usize,
    now: Mono,
    /// The weight of the started commands of serial keyspaces.
    serial_work: usize,
    /// What started requests weigh above 1, by connection and number.
    large: NumberMap<(u64, u64), u32>,
    /// The number of the request that each of these connections has started beside the budget.
    extra: NumberMap<u64, u64>,
    /// The keyspace that is becoming serial.
    converting: Option<KeyspaceId>,
    /// Its requests that have started beside the budget, by connection and number.
    held: HashSet<(u64, u64), BuildHasherDefault<NumberHasher>>,
    /// No queue in it is empty.
    queues: NumberMap<u64, VecDeque<Waiting>>,
    /// The keys of `queues`. The first has its turn.
    turns: VecDeque<u64>,
    turn_work: u32,
    waiting_bytes: usize,
    waiting_bytes_max: usize,
    overdue_check: Option<Mono>,
    /// Whether the last tick left requests waiting although there was room for them.
    is_room_unused: bool,
}

impl StartQueue {
    /// An empty queue, in which refusable requests of up to `waiting_bytes_max` may wait.
    pub fn new(budget: Budget, value_room: ValueRoom, waiting_bytes_max: usize) -> StartQueue {
        StartQueue {
            budget,
            value_room,
            reads: 0,
            reads_max: value_room.reads_max(0),
            changes: 0,
            changes_max: usize::MAX,
            now: Mono(0),
            serial_work: 0,
            large: HashMap::default(),
            extra: HashMap::default(),
            converting: None,
            held: HashSet::default(),
            queues: HashMap::default(),
            turns: VecDeque::new(),
            turn_work: 0,
            waiting_bytes: 0,
            waiting_bytes_max,
            overdue_check: None,
            is_room_unused: false,
        }
    }

    /// Changes what [`StartQueue::new`] and [`Budget::new`] were given. Call [`StartQueue::set_large_values`] afterwards.
    pub fn set_limits(
        &mut self,
        (requests_max, deadline): (usize, Duration),
        value_room: ValueRoom,
        waiting_bytes_max: usize,
    ) {
        self.budget.set_limits(requests_max, deadline);
        (self.value_room, self.waiting_bytes_max) = (value_room, waiting_bytes_max);
    }

    /// Sets the total size of the stored values above 1 MiB. It is at least 1 MiB unless all values are known to be small.
    /// `above_small` is the number of those that are not.
    pub fn set_large_values(&mut self, bytes: u64, above_small: u64) {
        (self.reads_max, self.changes_max) =
            (self.value_room.reads_max(bytes), self.value_room.changes_max(bytes, above_small));
    }

    /// Sets the keyspace that is becoming serial.
    #[inline]
    pub fn set_converting(&mut self, keyspace: Option<KeyspaceId>) {
        self.converting = keyspace;
    }

    /// Sets the time of this tick.
    #[inline]
    pub fn set_time(&mut self, now: Mono) {
        self.now = now;
        self.budget.on_time(now);
        if !self.is_empty() {
            self.budget.on_waiting();
        }
    }

    /// Whether no request waits.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Whether a waiting request can start.
    #[inline]
    pub fn is_due(&self) -> bool {
        !self.is_empty() && self.has_room()
    }

    #[inline]
    fn has_room(&self) -> bool {
        self.budget.has_room() && self.reads < self.reads_max && self.changes < self.changes_max
    }

    /// The tick has started as many waiting requests as it will.
    pub fn end_tick(&mut self) {
        self.is_room_unused = self.is_due();
    }

    /// What a request that has to wait counts for the limit of a tick.
    ///
    /// While the budget is full it counts nothing, so the tick goes on to the messages of peers behind it. Otherwise a tick adds
    /// half as many as it starts. The queue then empties, and later requests avoid the copies that it costs.
    #[inline]
    pub fn cost_of_waiting(&self) -> usize {
        if self.is_room_unused { 2 } else { 0 }
    }

    /// When [`StartQueue::take_overdue`] must be called. An empty queue needs no call, and has no timer.
    #[inline]
    pub fn next_timer(&self) -> Option<Mono> {
        self.overdue_check.filter(|_| !self.is_empty())
    }

    /// While requests wait: how many commands a Redis connection needs to have in progress to use its turns.
    #[inline]
    pub fn share(&self) -> Option<usize> {
        let share = (2 * self.budget.limit() as usize).checked_div(self.turns.len())?;
        Some(share.max(TURN_WORK as usize))
    }

    /// While many commands wait in serial keyspaces: how many each of their clients may have in progress.
    #[inline]
    pub fn serial_share(&self) -> Option<usize> {
        let work = self.serial_work;
        (work >= SHARD_SERIAL_WORK_MIN && work * self.value_room.shards >= SERIAL_WORK_MAX)
            .then_some(SERIAL_SHARE)
    }

    /// Whether more commands of serial keyspaces have started than the memory has room for, if each returns a large value.
    #[inline]
    pub fn exceeds_value_room(&self) -> bool {
        self.serial_work > self.reads_max
    }

    /// Whether a request that has just arrived starts now. If so, [`StartQueue::finish`] must follow.
    #[inline]
    pub fn try_start(&mut self, origin: &Origin, request: &Request) -> bool {
        if !takes_budget(origin) {
            return self.try_start_beside_budget(origin, request);
        }
        if self.converting.is_some()
            && !self.queues.contains_key(&origin.connection)
            && self.try_start_held(origin, request)
        {
            return true;
        }
        let weight = Budget::weight(Budget::bytes_of(&request.body));
        if self.is_empty() && self.has_room() {
            self.start(origin, weight);
            return true;
        }
        weight == 1 && self.try_start_extra(origin)
    }

    #[inline]
    fn start(&mut self, origin: &Origin, weight: u32) {
        self.budget.start(weight);
        self.reads += usize::from(is_read(origin));
        self.changes += usize::from(is_change(origin));
        if weight > 1 {
            self.note_large(origin, weight);
        }
    }

    /// A write must not overtake the waiting ones of its session, which would then be dropped as too old, or would
    /// survive a truncation that was sent after them.
    #[inline(never)]
    fn try_start_beside_budget(&mut self, origin: &Origin, request: &Request) -> bool {
        let would_overtake = origin.session != SessionId::NONE
            && request.body.is_write()
            && self.queues.contains_key(&origin.connection);
        if !would_overtake {
            self.start_beside_budget(origin, request);
        }
        !would_overtake
    }

    fn start_beside_budget(&mut self, origin: &Origin, request: &Request) {
        if Labels::of(origin.tag).is_serial() {
            let weight = Budget::weight(Budget::bytes_of(&request.body));
            self.serial_work += weight as usize;
            if weight > 1 {
                self.note_large(origin, weight);
            }
        }
    }

    #[inline(never)]
    fn note_large(&mut self, origin: &Origin, weight: u32) {
        // A duplicate has the number of its original. The first of them to end releases the bytes of both.
        *self.large.entry((origin.connection, origin.number)).or_default() += weight - 1;
    }

    /// All that are held run together afterwards, so their values must fit into memory as those of started requests do.
    #[cold]
    fn try_start_held(&mut self, origin: &Origin, request: &Request) -> bool {
        request.body.keyspace() == self.converting
            && Budget::weight(Budget::bytes_of(&request.body)) == 1
            && self.held.len() < HELD_MAX.min(self.reads_max).min(self.changes_max)
            && self.held.insert((origin.connection, origin.number))
    }

    #[inline(never)]
    fn try_start_extra(&mut self, origin: &Origin) -> bool {
        let may_start = !self.queues.contains_key(&origin.connection)
            && !self.extra.contains_key(&origin.connection)
            && self.extra.len()
                < EXTRA_REQUESTS_MAX
                    .min(self.budget.limit() as usize)
                    .min(self.reads_max)
                    .min(self.changes_max);
        if may_start {
            self.extra.insert(origin.connection, origin.number);
        }
        may_start
    }

    /// A request that had started has ended.
    #[inline]
    pub fn finish(&mut self, origin: &Origin) {
        if !takes_budget(origin) {
            if Labels::of(origin.tag).is_serial() {
                self.serial_work -= self.take_weight(origin).unwrap_or(1) as usize;
            }
            return;
        }
        if !self.held.is_empty() && self.held.remove(&(origin.connection, origin.number)) {
            return;
        }
        let are_all_small = self.extra.is_empty() && self.large.is_empty();
        let Some(weight) = (if are_all_small { Some(1) } else { self.take_weight(origin) }) else { return };
        self.reads -= usize::from(is_read(origin));
        self.changes -= usize::from(is_change(origin));
        self.budget.finish(weight, origin.tag.elapsed_ns(self.now));
    }

    /// Forgets a started request, and returns its weight. `None`: it was started beside the budget.
    #[inline(never)]
    fn take_weight(&mut self, origin: &Origin) -> Option<u32> {
        if self.extra.get(&origin.connection) == Some(&origin.number) {
            self.extra.remove(&origin.connection);
            return None;
        }
        Some(1 + self.large.remove(&(origin.connection, origin.number)).unwrap_or(0))
    }

    /// Lets a request wait, or refuses it.
    pub fn push(&mut self, now: Mono, waiting: Waiting) -> Result<(), Refused> {
        let (connection, bytes) = (waiting.origin.connection, waiting.counted_bytes());
        if waiting.is_refusable {
            // If earlier requests of its connection have waited for long, the client learns of the overload at once.
            let oldest = self.queues.get(&connection).and_then(VecDeque::front);
            let queueing = oldest.map_or(Duration::ZERO, |it| it.origin.tag.elapsed(now));
            if queueing > waiting.wait_max() / 2 || self.waiting_bytes >= self.waiting_bytes_max {
                return Err(Refused::new(waiting.origin, queueing));
            }
            self.overdue_check.get_or_insert(now + OVERDUE_CHECK_EVERY);
        }
        self.waiting_bytes += bytes;
        let queue = self.queues.entry(connection).or_insert_with(|| {
            self.turns.push_back(connection);
            VecDeque::new()
        });
        queue.push_back(waiting);
        Ok(())
    }

    /// Starts the request whose turn it is, if there is room. Drops those of connections that are not `is_open`.
    pub fn start_next(&mut self, now: Mono, is_open: impl Fn(u64) -> bool) -> Option<Waiting> {
        while self.has_room() {
            let mut next = self.pop()?;
            if !is_open(next.origin.connection) {
                continue;
            }
            if next.is_refusable {
                let waited_ms = u32::try_from(next.origin.tag.elapsed(now).as_millis()).unwrap_or(u32::MAX);
                next.request.time_left_ms = next.request.time_left_ms.saturating_sub(waited_ms).max(1);
            }
            // The budget follows the latency without this wait, which it causes itself.
            next.origin.tag = Tag::new(now, next.origin.tag.own()).with_slot(next.origin.tag.slot());
            if !takes_budget(&next.origin) {
                self.start_beside_budget(&next.origin, &next.request);
            } else if self.converting.is_none() || !self.try_start_held(&next.origin, &next.request) {
                self.start(&next.origin, Budget::weight(Budget::bytes_of(&next.request.body)));
            }
            return Some(next);
        }
        None
    }

    fn pop(&mut self) -> Option<Waiting> {
        let Entry::Occupied(mut queue) = self.queues.entry(*self.turns.front()?) else {
            unreachable!("each connection that takes turns has a queue");
        };
        let next = queue.get_mut().pop_front().expect("no queue is empty");
        self.waiting_bytes -= next.counted_bytes();
        self.turn_work += Budget::weight(Budget::bytes_of(&next.request.body));
        if queue.get().is_empty() {
            queue.remove();
            self.turns.pop_front();
            self.turn_work = 0;
        } else if self.turn_work >= TURN_WORK {
            mutant!(load::TurnNeverEnds => return Some(next));
            self.turns.rotate_left(1);
            self.turn_work = 0;
        }
        Some(next)
    }

    /// Removes the requests that have waited too long, if it is time to look for them.
    pub fn take_overdue(&mut self, now: Mono) -> Vec<Refused> {
        let mut overdue = Vec::new();
        if self.overdue_check.take_if(|due| *due <= now).is_none() {
            return overdue;
        }
        // The order of a hash table differs between processors, and that of the refusals must not.
        self.turns.retain(|connection| {
            let queue =
                self.queues.get_mut(connection).expect("each connection that takes turns has a queue");
            while let Some(late) = queue.pop_front_if(|waiting| waiting.is_overdue(now)) {
                self.waiting_bytes -= late.counted_bytes();
                overdue.push(Refused::new(late.origin, late.wait_max()));
            }
            !queue.is_empty()
        });
        self.queues.retain(|_, queue| !queue.is_empty());
        self.overdue_check = (self.waiting_bytes > 0).then(|| now + OVERDUE_CHECK_EVERY);
        overdue
    }
}

/// Whether a request counts as work. Those of operators must not wait for other clients, and those of watches wait on purpose.
/// The commands of a serial keyspace wait in its own queue, so that a busy one does not use up the budget of the others.
#[inline]
fn takes_budget(origin: &Origin) -> bool {
    use Verb::{Change, Delete, Expire, Get, Page, Put};
    let labels = Labels::of(origin.tag);
    mutant!(load::SerialTakesBudget if labels.is_serial() => return true);
    [Get, Put, Delete, Expire, Page, Change].iter().any(|counted| *counted as usize == labels.verb())
        && !labels.is_serial()
}

#[inline]
fn is_read(origin: &Origin) -> bool {
    [Verb::Get as usize, Verb::Page as usize].contains(&Labels::of(origin.tag).verb())
}

#[inline]
fn is_change(origin: &Origin) -> bool {
    Labels::of(origin.tag).verb() == Verb::Change as usize
}

#[cfg(test)]
mod tests;
