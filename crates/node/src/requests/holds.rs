//! Delays the writes of keys that another request holds, so that a transaction or a change that keeps losing can end.
//!
//! A hold goes to every node, because any may get a write. A write waits there before it starts, so replicas know nothing of holds,
//! and nothing delays the resolution of an intent. A hold is only in memory and may be lost: nothing but progress depends on it.
//!
//! Nobody waits for long:
//! - a write waits only for the holders that came before it, and a transaction only for older ones;
//! - a hold ends by itself, no request waits for more than half of its time, and no write for longer than one hold lasts.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_coordinator::{AccessKind, ClientChange, Head, Owner, RequestTarget};
use quorate_types::{KeyspaceId, Mono, Token};
use quorate_wire::{Hold, Holder, PeerMessage};

use super::{PendingWrite, ReadLevel, Requests};
use crate::context::Context;
use crate::cross_shard::TransactionStep;
use crate::replica::LocalReplica;
use crate::slow::WaitedFor;
use crate::timers::earliest;

/// Holds whose time is over are looked for no more often.
const EXPIRE_EVERY: Duration = Duration::from_millis(5);
/// No peer can ask for a longer hold.
const TIME_MAX: Duration = Duration::from_secs(10);
/// The most keys in one message.
const KEYS_MAX: usize = 256;

/// A request that waits for a hold to end.
#[derive(Debug)]
pub(super) enum Delayed {
    Write(Box<PendingWrite>, ReadLevel),
    Change(Box<ClientChange>),
    /// The read of a transaction that may write.
    Access(Box<Head>, AccessKind),
}

impl Delayed {
    fn head(&self) -> &Head {
        match self {
            Delayed::Write(pending, _) => &pending.write.head,
            Delayed::Change(change) => change.head(),
            Delayed::Access(head, _) => head,
        }
    }
}

/// A holder of a key, or a request that waits for one.
#[derive(Clone, Copy, Debug)]
struct Turn {
    /// `None` for a write or a change.
    age: Option<Holder>,
    /// Its place among all that have come to this shard.
    arrival: u64,
    until: Mono,
}

impl Turn {
    fn waits_for(&self, holder: &Turn) -> bool {
        if self.age.is_some() { holder.age < self.age } else { holder.arrival < self.arrival }
    }
}

#[derive(Debug, Default)]
struct HeldKey {
    holders: Vec<Turn>,
    /// In the order of their arrival.
    delayed: Vec<(Turn, Delayed)>,
}

impl HeldKey {
    /// Moves the requests that need wait no longer to `free`. Returns whether anything is left.
    fn release(&mut self, now: Mono, free: &mut Vec<Delayed>) -> bool {
        self.holders.retain(|holder| now < holder.until);
        let is_free =
            |turn: &Turn| turn.until <= now || !self.holders.iter().any(|holder| turn.waits_for(holder));
        // A write takes the earlier ones along, so that those of one client keep their order.
        let last_write = self.delayed.iter().rfind(|(turn, _)| turn.age.is_none() && is_free(turn));
        let through = last_write.map_or(0, |(turn, _)| turn.arrival);
        let freed = self
            .delayed
            .extract_if(.., |(turn, _)| is_free(turn) || turn.age.is_none() && turn.arrival < through);
        free.extend(freed.map(|(_, request)| request));
        !self.holders.is_empty()
    }
}

/// The keys of this shard that are held. Two keys with one token share their holds.
#[derive(Debug, Default)]
pub(super) struct Holds {
    keys: BTreeMap<(KeyspaceId, Token), HeldKey>,
    arrivals: u64,
    delayed: usize,
    due: Option<Mono>,
}

impl Holds {
    #[inline]
    pub(super) fn has_any(&self) -> bool {
        !self.keys.is_empty()
    }

    pub(super) fn delayed(&self) -> usize {
        self.delayed
    }

    #[inline]
    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.due
    }

    /// Whether a request must wait that arrives now. `age` is that of its transaction.
    pub(super) fn delays(&self, head: &Head, age: Option<Holder>) -> bool {
        let turn = Turn { age, arrival: u64::MAX, until: head.deadline };
        self.keys
            .get(&(head.keyspace, head.token))
            .is_some_and(|key| key.holders.iter().any(|it| turn.waits_for(it)))
    }

    /// Keeps a request that [`Holds::delays`].
    #[cold]
    pub(super) fn delay(&mut self, cx: &Context, request: Delayed, age: Option<Holder>) {
        let (now, &Head { keyspace, token, deadline, .. }) = (cx.now.mono, request.head());
        let key = self.keys.get_mut(&(keyspace, token)).expect("the key is held");
        let last_end = key.holders.iter().map(|holder| holder.until).max().unwrap_or(now);
        // A transaction waits for renewed holds too, because they would refuse its intents.
        let until = (now + deadline.since(now) / 2).min(if age.is_some() { deadline } else { last_end });
        (self.arrivals, self.delayed) = (self.arrivals + 1, self.delayed + 1);
        key.delayed.push((Turn { age, arrival: self.arrivals, until }, request));
        self.due = earliest(&[self.due, Some(until)]);
    }
}

impl Requests {
    /// Brings the hold of a request of this shard to the shards of its keys.
    pub(super) fn route_hold(&mut self, cx: &mut Context, replica: &mut LocalReplica, hold: &Hold) {
        let of_key = |key: &[u8]| Some(cx.topology.partition_of(key).shard(cx.config.shards));
        for (shard, hold) in divided(hold, of_key) {
            if shard == cx.config.shard {
                self.spread_hold(cx, replica, &hold);
            } else {
                self.push_step(shard, TransactionStep::Hold(hold));
            }
        }
    }

    /// Takes a hold of this node on keys of this shard, and sends it to the other nodes.
    pub(super) fn spread_hold(&mut self, cx: &mut Context, replica: &mut LocalReplica, hold: &Hold) {
        let links = cx.peers.links();
        for member in cx.topology.current().members().iter().filter(|member| cx.peers.is_alive(member.node)) {
            for (link, hold) in divided(hold, |key| links.link_to(member.node, cx.topology.partition_of(key)))
            {
                links.send(link, PeerMessage::Hold(Box::new(hold)), cx.out);
            }
        }
        self.on_hold(cx, replica, hold);
    }

    /// Begins, renews or ends a hold.
    pub(crate) fn on_hold(&mut self, cx: &mut Context, replica: &mut LocalReplica, hold: &Hold) {
        let (holds, now, age) = (&mut self.holds, cx.now.mono, Some(hold.holder));
        let until = now + Duration::from_millis(hold.time_ms.into()).min(TIME_MAX);
        let mut free = Vec::new();
        holds.arrivals += 1;
        for place in hold.keys.iter().map(|key| (hold.keyspace, cx.topology.ring().token(key))) {
            let key = holds.keys.entry(place).or_default();
            match key.holders.iter_mut().find(|holder| holder.age == age) {
                Some(holder) => holder.until = until,
                None => key.holders.push(Turn { age, arrival: holds.arrivals, until }),
            }
            if !key.release(now, &mut free) {
                holds.keys.remove(&place);
            }
        }
        holds.due = earliest(&[holds.due, Some(until).filter(|until| *until > now)]);
        self.start_delayed(cx, replica, free);
    }

    pub(super) fn end_late_holds(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        let (holds, now, mut free) = (&mut self.holds, cx.now.mono, Vec::new());
        holds.keys.retain(|_, key| key.release(now, &mut free));
        let turns = holds
            .keys
            .values()
            .flat_map(|key| key.holders.iter().chain(key.delayed.iter().map(|(it, _)| it)));
        holds.due = turns.map(|turn| turn.until).min().map(|until| until.max(now + EXPIRE_EVERY));
        self.start_delayed(cx, replica, free);
    }

    fn start_delayed(&mut self, cx: &mut Context, replica: &mut LocalReplica, requests: Vec<Delayed>) {
        if requests.is_empty() {
            return;
        }
        self.holds.delayed -= requests.len();
        for request in requests {
            if let Head { owner: Owner::Client(origin), keyspace, ref key, .. } = *request.head() {
                let wait = || Some((keyspace, RequestTarget::Key(key.clone()), WaitedFor::Transaction));
                cx.record_if_slow(origin, None, wait);
            }
            match request {
                Delayed::Write(pending, read_level) => {
                    let origin = pending.origin();
                    if let Err(why) = self.begin_unheld_write(cx, replica, *pending, read_level) {
                        self.sessions.refuse(cx, origin, why);
                    }
                }
                Delayed::Change(change) => self.queue_unheld_change(cx, replica, *change),
                Delayed::Access(head, kind) => self.start_transaction_access(cx, replica, *head, kind),
            }
        }
        // The end of a tick may have passed the step that starts them.
        self.start_arrived_changes(cx, replica);
    }
}

/// The parts of `hold` for each target of its keys.
fn divided<T: Copy + Ord>(hold: &Hold, target_of: impl Fn(&[u8]) -> Option<T>) -> Vec<(T, Hold)> {
    let mut keys: BTreeMap<T, Vec<_>> = BTreeMap::new();
    for (target, key) in hold.keys.iter().filter_map(|key| Some((target_of(key)?, key))) {
        keys.entry(target).or_default().push(key.clone());
    }
    let part = |keys: &[_]| Hold { keys: keys.to_vec(), ..*hold };
    keys.iter().flat_map(|(target, keys)| keys.chunks(KEYS_MAX).map(|keys| (*target, part(keys)))).collect()
}
