//! When requests may fail or be slow: from a fault, change, burst or reached limit until the cluster has recovered.

use std::time::Duration;

use quorate_node::Shard;
use quorate_types::failpoints::Point;
use quorate_types::{Limit, Mono};

use super::{NEVER, Span};
use crate::cluster::{Cluster, Tuning, node_id};
use crate::cuts::Cut;
use crate::plan::{Fault, LinkConditions};

/// So long after the end of a fault, requests may still wait for its consequences.
///
/// docs/operations/overload.md: "A request that waits for unreachable replicas holds others back"
pub(in crate::run) const RECOVERY: Duration = Duration::from_secs(5);
/// The time between two looks at a cluster that is recovering.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The rare branches that refuse, delay or repeat a request as a limit or a lost link would.
const DISTURBING: [Point; 6] = [
    Point::named("link.closed"),
    Point::named("peer.overloaded"),
    Point::named("write.overloaded"),
    Point::named("linearizable.late"),
    Point::named("handoff.repeats"),
    Point::named("transaction.finished_early"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::run) enum Cause {
    /// Any fault but the next one.
    Fault,
    DatacenterCut,
    Change,
    Burst,
    /// A limit that the plan has lowered was reached, or one of the [`DISTURBING`] branches was taken.
    ///
    /// docs/configs/all-settings.toml: "Maximum number of requests in progress from other coordinators."
    Limit,
}

impl Cause {
    /// All but a limit.
    pub const OF_PLAN: &[Cause] = &[Cause::Fault, Cause::DatacenterCut, Cause::Change, Cause::Burst];
}

#[derive(Default)]
pub(in crate::run) struct Disturbances {
    /// In the order in which they began. Those that last all end together.
    spans: Vec<(Cause, Span)>,
    /// Since when the cluster has been sound, while any of them lasts.
    sound_since: Option<Mono>,
    next_look: Mono,
    limit_hits: u64,
    pub has_faulty_links: bool,
}

impl Disturbances {
    pub fn begin(&mut self, cause: Cause, at: Mono) {
        self.sound_since = None;
        if !self.spans.iter().any(|(other, span)| *other == cause && span.to == NEVER) {
            self.spans.push((cause, Span::since(at)));
        }
    }

    pub fn on_fault(&mut self, fault: &Fault, now: Mono) {
        match fault {
            Fault::Checkpoint { .. } => return,
            Fault::Cut { ways: Cut::Datacenter(_), .. } => return self.begin(Cause::DatacenterCut, now),
            Fault::Weather(conditions) => self.has_faulty_links = *conditions != LinkConditions::default(),
            Fault::Link { .. } => self.has_faulty_links = true,
            _ => {}
        }
        self.begin(Cause::Fault, now);
    }

    pub fn on_links_restored(&mut self) {
        self.has_faulty_links = false;
    }

    /// Notes whether a limit was reached after the time `before`.
    pub fn observe_limits(&mut self, cluster: &Cluster, before: Mono) {
        let (tuning, usual) = (&cluster.spec().tuning, Tuning::default());
        let has_small_links = tuning.link_outstanding_batches_max < usual.link_outstanding_batches_max
            || tuning.link_outstanding_bytes_max < usual.link_outstanding_bytes_max;
        let limits = [
            (Limit::PeerRequests, tuning.peer_requests_max < usual.peer_requests_max),
            (Limit::ClockParked, tuning.clock_parked_max < usual.clock_parked_max),
            (Limit::HintsPending, tuning.hints_pending_max < usual.hints_pending_max),
            (Limit::LinkOutstandingBytes, has_small_links),
            (Limit::ForwardBytes, has_small_links),
        ];
        let lowered = || limits.iter().filter(|(_, is_lowered)| *is_lowered).map(|(limit, _)| *limit);
        let of_node = |k| {
            let shards = cluster.replica(k).shards().iter().filter(|_| lowered().next().is_some());
            let hits = shards.map(Shard::limit_hits).map(|hits| lowered().map(|limit| hits[limit]).sum());
            hits.chain(DISTURBING.map(|point| cluster.point_count(k, point))).sum::<u64>()
        };
        let hits = (1..=cluster.spec().nodes).map(of_node).sum();
        if std::mem::replace(&mut self.limit_hits, hits) != hits {
            self.begin(Cause::Limit, before);
        }
    }

    /// Ends all disturbances once no cause `lasts`, and the cluster has been sound for the time of [`RECOVERY`].
    pub fn observe_recovery(&mut self, cluster: &Cluster, lasts: impl FnOnce() -> bool) {
        let now = cluster.now().mono;
        if now < self.next_look || self.spans.last().is_none_or(|(_, span)| span.to != NEVER) {
            return;
        }
        self.next_look = now + LOOK_EVERY;
        if self.has_faulty_links || lasts() || !is_sound(cluster) {
            self.sound_since = None;
        } else if now >= *self.sound_since.get_or_insert(now) + RECOVERY {
            for (_, span) in &mut self.spans {
                span.to = span.to.min(now);
            }
        }
    }

    /// Whether one of the `causes` has disturbed the cluster during `span`.
    pub fn during(&self, causes: &[Cause], span: Span) -> bool {
        self.spans.iter().any(|(cause, disturbed)| causes.contains(cause) && disturbed.overlaps(span))
    }

    pub fn first(&self, cause: Cause) -> Mono {
        self.spans.iter().find(|(other, _)| *other == cause).map_or(NEVER, |(_, span)| span.from)
    }

    /// The times without any disturbance.
    pub fn gaps(&self) -> impl Iterator<Item = Span> {
        let ends = std::iter::once(Mono(0)).chain(self.spans.iter().map(|(_, span)| span.to));
        let starts = self.spans.iter().map(|(_, span)| span.from).chain([NEVER]);
        ends.zip(starts).filter(|(from, to)| from < to).map(|(from, to)| Span::new(from, to))
    }
}

/// Whether all nodes run and have their copies, and nothing moves or waits for delivery.
fn is_sound(cluster: &Cluster) -> bool {
    let topology = cluster.topology();
    let is_ready = |k| {
        cluster.is_up(k)
            && !(cluster.refuses_writes(k) || cluster.is_loading(k) || topology.is_lost(node_id(k)))
            && cluster.active_topology(k).behind.is_empty()
            && cluster.hints_at(k) + cluster.hints_pending(k) == 0
    };
    topology.is_balanced()
        && topology.aside().is_none()
        && topology.conversion().is_none()
        && cluster.stalled_until() <= cluster.now().mono
        && (1..=cluster.spec().nodes).all(is_ready)
}
