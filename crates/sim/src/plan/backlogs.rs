//! The producer and the workers of a job queue, and the random plans in which they fall behind.

use serde::{Deserialize, Serialize};

use super::{Action, Plan, SerialClients, SerialKind, Step};
use crate::cluster::Tuning;
use crate::random::{Stream, pick};

/// Jobs in the serial keyspace, and the workers that run them. All repeat a request until it succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Jobs {
    /// How many jobs the producer adds, ten at a time.
    pub count: u64,
    /// The size of each.
    pub bytes: usize,
    /// The producer's pause between two requests.
    pub every_ms: u64,
    /// Whether jobs wait in a list of their own, from which a worker moves all of them with one script.
    pub delayed: bool,
    /// The number of workers.
    pub workers: usize,
    /// How much later than the producer they start.
    pub workers_after_ms: u64,
    /// The time that a job takes.
    pub job_ms: u64,
    /// The script that finishes a job trims the list of finished jobs to an eighth of this, once it is longer.
    pub finished_max: usize,
}

impl Default for Jobs {
    fn default() -> Jobs {
        Jobs {
            count: 100,
            bytes: 100,
            every_ms: 10,
            delayed: true,
            workers: 2,
            workers_after_ms: 1_000,
            job_ms: 10,
            finished_max: 20,
        }
    }
}

impl Plan {
    /// Whether requests of its serial keyspace are meant to become large runs, which hold up all others.
    pub(crate) fn has_large_runs(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.act, Action::Jobs(_)))
            || self.has_serial_clients(&[SerialKind::Bulk, SerialKind::Oversized])
    }
}

/// Gives the journal 7 KiB, so that a few dozen jobs need a commit in parts.
pub(super) fn small_journal(draw: &mut Stream, plan: &mut Plan) {
    // The smallest limits of links outlast the faults, and would refuse the reads of a large run for ever.
    let Tuning { peer_requests_max, link_outstanding_batches_max, link_outstanding_bytes_max, .. } =
        Tuning::default();
    plan.cluster.tuning = Tuning {
        wal_segment_bytes: 64 << 10,
        sync_us_most: pick(draw, &[200, 2_000, 2_000, 10_000]),
        peer_requests_max,
        link_outstanding_batches_max,
        link_outstanding_bytes_max,
        ..plan.cluster.tuning.clone()
    };
    plan.storage.execution_ms_most = pick(draw, &[None, Some(300), Some(3_000)]);
}

/// The workers start when half of the jobs or more are waiting.
pub(super) fn jobs(draw: &mut Stream, plan: &mut Plan) {
    let count = pick(draw, &[60, 100]);
    let jobs = Jobs {
        count,
        bytes: pick(draw, &[30, 100, 200]),
        every_ms: (plan.run_ms * 5 / count).max(1),
        delayed: !draw.one_in(4),
        workers: pick(draw, &[1, 2, 3]),
        workers_after_ms: plan.run_ms / 4 + draw.below(plan.run_ms.div_ceil(2)),
        job_ms: pick(draw, &[0, 30, 100]),
        finished_max: pick(draw, &[20, 58]),
    };
    plan.steps.push(Step { at_ms: 0, act: Action::Jobs(jobs) });
}

/// Each plan leaves some kinds of request out.
pub(super) fn clients(draw: &mut Stream, plan: &mut Plan) {
    use SerialKind::{
        Backups, Blocking, Bulk, Expiry, Flushes, Large, Lists, Native, Oversized, Polls, Reads, Scans,
        Strings, Transactions, Watches,
    };
    let mut what = vec![Reads, Reads];
    for kind in [Strings, Lists, Large, Transactions, Watches, Blocking, Polls, Expiry, Native, Scans] {
        what.extend(std::iter::repeat_n(kind, pick(draw, &[0, 1, 1, 2])));
    }
    plan.add_serial_clients(0, SerialClients::new(pick(draw, &[60, 100]), what));
    let rare = [(Bulk, 900, 1), (Oversized, 4_000, 2), (Backups, 900, 2), (Flushes, 3_000, 4)];
    for (kind, every_ms, one_in) in rare {
        if draw.one_in(one_in) {
            plan.add_serial_clients(0, SerialClients::new(every_ms, vec![kind]));
        }
    }
}
