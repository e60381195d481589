//! Finishes the rounds whose proposer is gone, and purges old votes.
//!
//! An open promise keeps hints and repairs of its key out, so it must not stay open. For example, a coordinator crashes
//! after this replica has promised its ballot. Two seconds later this shard runs a round without commands, which either
//! completes the change or rules it out.
//!
//! Invariants:
//! - an open promise is never purged: another replica may have accepted its proposal;
//! - a chain is kept for two thirds of `purge_delay`. A change can be repeated for one third; the rest is for clock skew.

mod recoveries;

use std::time::Duration;

use quorate_coordinator::KeyId;
use quorate_store::log::PartitionMark;
use quorate_types::{KeyVote, KeyedRecord, Mono, PartitionId, mutant};

use self::recoveries::Recoveries;
use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::outcome::{JobResult, Outcome};
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::replica::log_queue::VoteWaiter;
use crate::replica::recent_promises::OpenPromise;
use crate::replica::seals::before;
use crate::topology::ShardTopology;

/// An idle shard looks at its promises no more often.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The job that ends the votes of the local replica.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    purge_due: Mono,
    recoveries: Recoveries,
}

impl Job for Promises {
    fn new(_: &ShardConfig, _: &ShardTopology) -> Promises {
        Promises::default()
    }

    fn next_timer(&self, _: &ShardTopology, _: &Peers, replica: &LocalReplica) -> Option<Mono> {
        let due = replica.votes.check_due().map_or(self.purge_due, |due| due + CHECK_EVERY);
        let due = replica.votes.store_due().map_or(due, |store_due| store_due.min(due));
        let due = self.recoveries.next_timer().map_or(due, |turn| due.min(turn));
        (replica.votes.are_used() && replica.draining().is_none() && !replica.store().is_loading())
            .then(|| due.min(self.purge_due))
    }

    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if replica.votes.store_due().is_some_and(|due| due <= cx.now.mono || replica.draining().is_some()) {
            replica.votes.store_promises(&mut replica.storage);
        }
        if self.next_timer(cx.topology, cx.peers, replica).is_none() {
            return;
        }
        while let Some(watched) = replica.votes.take_due_promise(cx.now) {
            if replica.votes.is_open(replica.store(), &watched) {
                self.recoveries.add(cx, watched);
            }
        }
        while let Some(watched) = self.recoveries.begin_next(cx, replica) {
            close_promise(cx, replica, watched);
        }
        if self.purge_due <= cx.now.mono {
            self.purge_votes(cx, replica);
        }
    }

    fn on_result(&mut self, cx: &mut Context, replica: &mut LocalReplica, result: &JobResult) {
        if matches!(result, JobResult::Started | JobResult::Loaded) {
            replica.votes.find_promises(&replica.storage, cx.topology);
        }
    }
}

impl Promises {
    fn purge_votes(&mut self, cx: &mut Context, replica: &LocalReplica) {
        let kept = cx.config.repair.purge_delay * 2 / 3;
        self.purge_due = cx.now.mono + kept / 4;
        let through = before(cx.now, kept);
        let keyspaces: Vec<_> =
            cx.topology.current().keyspaces().map(|keyspace| keyspace.id().for_votes()).collect();
        for keyspace in keyspaces {
            let mut from = PartitionId(0);
            while let Some(partition) = replica.store().next_due(keyspace, from, through) {
                cx.notify_jobs(JobResult::PurgeAgreed(PartitionMark { keyspace, partition, through }));
                from = PartitionId(partition.0 + 1);
            }
        }
    }
}

fn close_promise(cx: &mut Context, replica: &mut LocalReplica, watched: OpenPromise) {
    let store = replica.store();
    let OpenPromise { keyspace, token, key, ballot, .. } = watched;
    let is_overwritten = store.held(keyspace, token, &key).is_some_and(|held| held.version() >= ballot);
    let mut is_void = cx.topology.is_left_to_runner(keyspace, &key);
    mutant!(conversion::PromiseOutlivesConversion => is_void = false);
    let closed = KeyedRecord { keyspace, token, key, record: KeyVote::closed(ballot, None) };
    replica.votes.watch_promise(OpenPromise::of(&closed, cx.now.mono));
    if replica.storage.check_log().is_err()
        || !cx.topology.current().is_held_by(closed.bucket(), cx.config.node)
    {
        return;
    }
    if is_overwritten || is_void {
        return replica.acceptor().append_vote(closed, None, VoteWaiter::Nobody, cx.out);
    }
    cx.counters.promises_recovered += 1;
    cx.emit(Outcome::RoundAbandoned(KeyId { keyspace, token, key: closed.key }));
}
