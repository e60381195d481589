//! The background jobs of a shard: work that no client waits for.
//!
//! A job owns its state, and reaches the rest of the shard only through the context and the local replica. Jobs don't call
//! each other: one reports a [`JobResult`], and all get it before the next job runs. For example, repair reports that a
//! partition may be purged, and the purge job queues it in the same tick.

pub(crate) mod evictions;
pub(crate) mod hints;
mod lag;
mod lost_values;
mod promises;
mod purges;
mod quotas;
mod repair;
mod slowness;
pub(crate) mod surplus_buckets;
mod unfinished;

use std::time::Duration;

use quorate_coordinator::Liveness as _;
use quorate_types::{BucketId, Mono, NodeId};

use crate::config::ShardConfig;
use crate::context::Context;
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::timers::earliest;
use crate::topology::ShardTopology;

/// A background job. Each call must be short, because requests wait meanwhile.
pub(crate) trait Job {
    fn new(config: &ShardConfig, topology: &ShardTopology) -> Self;

    /// When the job needs a tick if nothing else happens.
    fn next_timer(&self, topology: &ShardTopology, peers: &Peers, replica: &LocalReplica) -> Option<Mono>;

    /// Does what is due. It is called whenever its [`Schedule`] says so, also before its timer.
    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica);

    /// Handles a result, or ignores it if it concerns only other jobs.
    fn on_result(&mut self, cx: &mut Context, replica: &mut LocalReplica, result: &JobResult);
}

/// When a job is polled at the end of a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Schedule {
    /// Only once in half a ping interval.
    Periodic,
    /// Before the local reads are answered.
    BeforeReads,
    /// After the local reads are answered.
    AfterReads,
    /// Last, and only once the store has loaded all partitions.
    WhenLoaded,
}

type Poll = fn(&mut Jobs, &mut Context, &mut LocalReplica);

macro_rules! jobs {
    ($($schedule:ident => $name:ident::$job:ident,)+) => {
        /// All jobs. The shard passes an event that concerns only one of them directly to that one.
        pub(crate) struct Jobs {
            $(pub(crate) $name: $name::$job,)+
        }

        impl Jobs {
            /// When and how each job is polled, in order.
            pub(crate) const POLLS: &[(Schedule, Poll)] =
                &[$((Schedule::$schedule, |jobs, cx, replica| jobs.$name.poll(cx, replica))),+];
            pub(crate) fn new(config: &ShardConfig, topology: &ShardTopology) -> Jobs {
                Jobs { $($name: Job::new(config, topology)),+ }
            }

            pub(crate) fn next_timer(&self, topology: &ShardTopology, peers: &Peers, replica: &LocalReplica) -> Option<Mono> {
                let runs = |schedule| schedule != Schedule::WhenLoaded || !replica.store().is_loading();
                earliest(&[$(self.$name.next_timer(topology, peers, replica).filter(|_| runs(Schedule::$schedule))),+])
            }

            pub(crate) fn on_result(&mut self, cx: &mut Context, replica: &mut LocalReplica, result: &JobResult) {
                $(self.$name.on_result(cx, replica, result);)+
            }
        }
    };
}

jobs! {
    Periodic => lost_values::LostValueFetches,
    Periodic => lag::Lag,
    Periodic => slowness::Slowness,
    BeforeReads => promises::Promises,
    AfterReads => hints::Hints,
    AfterReads => quotas::Quotas,
    WhenLoaded => unfinished::Sweep,
    WhenLoaded => repair::Repair,
    WhenLoaded => surplus_buckets::SurplusBuckets,
    WhenLoaded => purges::Purges,
    WhenLoaded => evictions::Evictions,
}

/// When this replica may finish what `proposer` has left in `bucket`. Distant replicas take turns, so that their rounds do not compete.
///
/// A turn is long enough for the next replica to learn of a new round. The last proposer has the last turn, so
/// that a replica whose rounds always fail does not keep the others waiting.
fn time_until_turn(cx: &Context, bucket: BucketId, proposer: NodeId) -> Duration {
    const MARGIN: Duration = Duration::from_millis(100);
    let topology = cx.topology.current();
    let (replicas, distance) =
        (topology.replicas(bucket), cx.peers.distance_max() + cx.peers.sync_time(topology, bucket));
    if distance.is_zero() {
        return Duration::ZERO;
    }
    let order = |node: NodeId| (node <= proposer, node);
    let earlier = replicas.iter().filter(|node| order(**node) < order(cx.config.node));
    (2 * distance + MARGIN) * (1 + earlier.filter(|node| cx.peers.is_alive(**node)).count() as u32)
}
