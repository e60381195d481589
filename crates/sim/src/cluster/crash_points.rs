//! Crashes at named points of the production code, and rare branches: see [`quorate_types::failpoints`].
//!
//! The machine loses power: from that point on, nothing more is written to the disk. [`Moment`] decides which effects
//! of the tick still happen.

use quorate_types::failpoints::{self, Crash, Failpoints, Kind, Point, Seeds};
use serde::{Deserialize, Serialize};

use super::replica::SimReplica;
use super::{Cluster, ClusterSpec};
use crate::random::Streams;

/// When in a tick a replica crashes that has reached its crash point. In a step of a checkpoint or of hint logs, which
/// sends no frames, both later moments are the end of the step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Moment {
    /// At the point: the tick has no effects.
    #[default]
    There,
    /// After the frames of the tick were sent. Nothing is logged or answered.
    Frames,
    /// After all effects of the tick, but before any sync.
    Turn,
}

/// The crash point and rare branches of one replica.
#[derive(Debug, Default)]
pub(super) struct Points {
    failpoints: Failpoints,
    moment: Moment,
    /// Where it crashed, until [`Cluster::take_crash_point`].
    crashed_at: Option<Point>,
}

impl Points {
    pub fn new(k: usize, streams: Streams, spec: &ClusterSpec) -> Points {
        let random =
            Seeds { sites: streams.number("points", &[]), times: streams.number("points", &[k as u64]) };
        let failpoints = Failpoints::new(spec.tuning.rare_branches.then_some(random));
        Points { failpoints, moment: Moment::There, crashed_at: None }
    }
}

impl SimReplica {
    /// Calls `body` with the crash point and rare branches of this replica. `None`: it crashed, and its disk has no
    /// power.
    pub fn with_points<R>(&mut self, body: impl FnOnce(&mut SimReplica) -> R) -> Option<R> {
        let mut failpoints = std::mem::take(&mut self.points.failpoints);
        let ended = failpoints::with_failpoints(&mut failpoints, || body(self));
        self.points.failpoints = failpoints;
        if let Err(died) = ended {
            self.points.crashed_at = Some(died.at);
        }
        ended.ok()
    }

    /// Crashes if it has reached its crash point and this is the planned moment. Whether it has no power.
    pub fn crash_after(&mut self, moment: Moment) -> bool {
        if self.points.moment == moment {
            self.crash_now();
        }
        self.disk.is_powered_off()
    }

    /// Crashes if it has reached its crash point.
    pub fn crash_now(&mut self) {
        if let Some(point) = self.points.failpoints.take_noted() {
            self.disk.power_off();
            self.points.crashed_at = Some(point);
        }
    }

    /// Removes the crash point, and takes no more rare branches.
    pub fn clear_points(&mut self) {
        self.points.failpoints.disable();
    }
}

impl Cluster {
    /// Replica `k` crashes when it reaches `point` for the `nth` time from now on, also after a restart. Replaces its
    /// previous crash point.
    pub fn crash_at(&mut self, k: usize, point: Point, nth: u64, moment: Moment) {
        let replica = self.replica(k);
        let disk = replica.disk.clone();
        let stop = Box::new(move || disk.power_off());
        replica.points.moment = moment;
        replica.points.failpoints.plan(Crash { at: point, nth, at_once: moment == Moment::There, stop });
    }

    /// The point at which replica `k` crashed, if it did since the last call.
    pub fn take_crash_point(&mut self, k: usize) -> Option<Point> {
        self.replica(k).points.crashed_at.take()
    }

    /// How often replica `k` reached this point, or took this rare branch.
    pub fn point_count(&self, k: usize, point: Point) -> u64 {
        self.replicas[k - 1].points.failpoints.count(point)
    }

    /// All points at which a replica can crash.
    pub fn crash_points() -> Vec<Point> {
        Point::all().filter(|point| point.kind() == Kind::Crash).collect()
    }
}
