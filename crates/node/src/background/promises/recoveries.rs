//! Decides when this shard begins to finish each abandoned round.
//!
//! If all replicas began all of them at once, none might ever end: over long links each round would be outbid, and a flood of
//! prepares would leave the replicas no room for the accepts. So distant replicas take turns, and few rounds run at a time.

use std::collections::{BTreeMap, VecDeque};

use quorate_types::{BucketId, Limit, Mono, mutant};

use super::CHECK_EVERY;
use crate::background::time_until_turn;
use crate::context::Context;
use crate::replica::LocalReplica;
use crate::replica::recent_promises::OpenPromise;
use crate::replica::voting::RECOVER_AFTER;

/// The rounds of one shard take at most this part of a replica's `peer_requests_max`.
const REQUESTS_DIVISOR: usize = 8;
/// No budget of clients limits these rounds. So many end in time even on a slow shard; one that does not leaves new open promises.
const ROUNDS_MAX: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Recoveries {
    /// By the time of this replica's turn, and then in the order of their arrival.
    waiting: BTreeMap<(Mono, u64), OpenPromise>,
    arrivals: u64,
    /// The promises whose rounds may be running, oldest first.
    begun: VecDeque<OpenPromise>,
    /// While too many have begun, when the finished ones are next removed.
    paused_until: Option<Mono>,
}

impl Recoveries {
    pub(super) fn add(&mut self, cx: &Context, promise: OpenPromise) {
        self.arrivals += 1;
        let bucket = BucketId { keyspace: promise.keyspace, partition: promise.token.partition() };
        self.waiting
            .insert((cx.now.mono + time_until_turn(cx, bucket, promise.ballot.node), self.arrivals), promise);
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.paused_until.or_else(|| self.waiting.keys().next().map(|(turn, _)| *turn))
    }

    /// The next promise that is still open, if its round may begin now.
    pub(super) fn begin_next(&mut self, cx: &mut Context, replica: &LocalReplica) -> Option<OpenPromise> {
        let (now, votes, store) = (cx.now.mono, &replica.votes, replica.store());
        while self.begun.pop_front_if(|promise| promise.since + RECOVER_AFTER <= now).is_some() {}
        if self.paused_until.take_if(|until| *until <= now).is_some() {
            self.begun.retain(|promise| votes.open_ballot(store, promise).is_some());
        }
        let mut rounds_max = cx.config.limits.peer_requests_max.div_ceil(REQUESTS_DIVISOR).min(ROUNDS_MAX);
        mutant!(load::RecoveryRoundsFlood => rounds_max = usize::MAX);
        loop {
            let next = self.waiting.first_entry().filter(|next| next.key().0 <= now)?;
            if self.begun.len() >= rounds_max {
                cx.counters.hits.add_many(Limit::RecoveryRounds, u64::from(self.paused_until.is_none()));
                self.paused_until.get_or_insert(now + CHECK_EVERY);
                return None;
            }
            let mut promise = next.remove();
            if votes.is_open(store, &promise) {
                promise.since = now;
                self.begun.push_back(promise.clone());
                return Some(promise);
            }
        }
    }
}
