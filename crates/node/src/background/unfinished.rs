//! Has transactions finished whose coordinator is gone, also if no client asks for their keys.
//!
//! An intent makes the readers of its key wait, and neither it nor a commit is ever purged. So a replica that has had one for two seconds
//! starts a finisher. It waits longer if it has many and their coordinator is not down, because a finisher would undo each attempt of a large
//! transaction. The time only decides who does the work: a finisher is safe beside a coordinator that is merely slow.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::KeyId;
use quorate_store::{Held, Store};
use quorate_types::intent::is_decision_key;
use quorate_types::{BucketId, KeyspaceId, Limit, Mono, Token, Version, mutant, rarely};

use super::{Job, time_until_turn};
use crate::config::ShardConfig;
use crate::context::Context;
use crate::outcome::{JobResult, Outcome};
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::replica::voting::RECOVER_AFTER;
use crate::topology::ShardTopology;

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Several finishers have failed by then.
const STUCK_AFTER: Duration = Duration::from_secs(10);
/// The most finishers that one look starts. No budget of clients limits their rounds.
const FINISHERS_MAX: usize = 128;
/// A transaction or a finisher takes about as long as so many rounds.
const ROUNDS: u32 = 3;
/// A live coordinator gets a millisecond more for each unfinished record of this node, but no more than this.
const EXTRA_MAX: Duration = Duration::from_secs(6);

/// The job that watches the store's list of unfinished records.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    /// The records of the last look.
    seen: BTreeMap<(KeyspaceId, Bytes), Seen>,
    /// [`Store::unfinished_applied`] at the last look.
    applied: Option<u64>,
    due: Mono,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    token: Token,
    version: Version,
    /// Any round may give a record a new version, so only its value shows that it is of another transaction.
    hash: Option<u64>,
    since: Mono,
    /// When it gets its next finisher.
    due: Mono,
}

impl Job for Sweep {
    fn new(_: &ShardConfig, _: &ShardTopology) -> Sweep {
        Sweep::default()
    }

    #[inline]
    fn next_timer(&self, _: &ShardTopology, _: &Peers, replica: &LocalReplica) -> Option<Mono> {
        (!self.seen.is_empty() || self.applied != Some(replica.store().unfinished_applied()))
            .then_some(self.due)
    }

    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if self.next_timer(cx.topology, cx.peers, replica).is_some_and(|due| due <= cx.now.mono) {
            self.look(cx, replica.store());
            if replica.draining().is_none() && replica.storage.check_log().is_ok() {
                self.start_finishers(cx);
            }
        }
    }

    fn on_result(&mut self, _: &mut Context, _: &mut LocalReplica, result: &JobResult) {
        if matches!(result, JobResult::TopologyReplaced(_)) {
            self.applied = None;
        }
    }
}

impl Sweep {
    /// The keys whose intents have stayed for so long that an operator should know.
    pub(crate) fn stuck(&self, now: Mono) -> impl Iterator<Item = (KeyspaceId, &[u8])> {
        let old = self.seen.iter().filter(move |(_, seen)| seen.since + STUCK_AFTER <= now);
        old.map(|((keyspace, key), _)| (*keyspace, &key[..])).filter(|(_, key)| !is_decision_key(key))
    }

    #[cold]
    fn look(&mut self, cx: &Context, store: &Store) {
        (self.applied, self.due) = (Some(store.unfinished_applied()), cx.now.mono + LOOK_EVERY);
        let earlier = std::mem::take(&mut self.seen);
        for keyspace in cx.topology.current().keyspaces().filter(|it| it.spec().takes_transactions()) {
            for (token, key, held) in store.unfinished(keyspace.id()) {
                if keyspace.is_held_by(token.partition(), cx.config.node) {
                    let place = (keyspace.id(), Bytes::copy_from_slice(key));
                    let seen = Seen::of(cx, (keyspace.id(), token), held, earlier.get(&place));
                    self.seen.insert(place, seen);
                }
            }
        }
    }

    fn start_finishers(&mut self, cx: &mut Context) {
        let extra = Duration::from_millis((self.seen.len() * cx.config.shards) as u64).min(EXTRA_MAX);
        let is_down = |node| cx.topology.current().member(node).is_some() && !cx.peers.is_alive(node);
        let due_at = |it: &Seen| if is_down(it.version.node) { it.due } else { it.due + extra };
        let is_due = |seen: &Seen| due_at(seen) <= cx.now.mono || rarely!("transaction.finished_early");
        let mut due: Vec<_> = self.seen.iter_mut().filter(|(_, seen)| is_due(seen)).collect();
        mutant!(transactions::IntentNotSwept => due.retain(|((_, key), _)| is_decision_key(key)));
        mutant!(transactions::DecisionNotSwept => due.retain(|((_, key), _)| !is_decision_key(key)));
        // Records that can't be finished must not keep the others waiting.
        due.sort_by_key(|(_, seen)| seen.due);
        cx.counters.hits.add_many(Limit::RecoveryRounds, u64::from(due.len() > FINISHERS_MAX));
        for ((keyspace, key), seen) in due.into_iter().take(FINISHERS_MAX) {
            seen.due = next_turn(cx, (*keyspace, seen.token), seen.version);
            cx.counters.unfinished_swept += 1;
            cx.emit(Outcome::Unfinished(KeyId { keyspace: *keyspace, token: seen.token, key: key.clone() }));
        }
    }
}

impl Seen {
    fn of(cx: &Context, place: (KeyspaceId, Token), held: Held<'_>, earlier: Option<&Seen>) -> Seen {
        let version = held.version();
        let hash = earlier.filter(|it| it.version == version).map_or_else(|| held.value_hash(), |it| it.hash);
        match earlier.filter(|it| it.hash == hash) {
            Some(earlier) => Seen { version, ..*earlier },
            None => {
                Seen { token: place.1, version, hash, since: cx.now.mono, due: next_turn(cx, place, version) }
            }
        }
    }
}

fn next_turn(cx: &Context, (keyspace, token): (KeyspaceId, Token), version: Version) -> Mono {
    let bucket = BucketId { keyspace, partition: token.partition() };
    cx.now.mono + RECOVER_AFTER + ROUNDS * time_until_turn(cx, bucket, version.node)
}
