//! Bursts of load, and the stages of random plans with a limited capacity.

use quorate_types::Level;
use serde::{Deserialize, Serialize};

use super::{Action, Plan, Step};
use crate::cluster::Tuning;
use crate::history::text;
use crate::random::{Stream, pick};

/// More requests at once than the cluster can take, each for a key of its own.
///
/// The capacity for such requests is measured before the burst, and again after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Burst {
    /// The operation of its requests.
    pub what: BurstKind,
    /// The index of the keyspace. In a serial one, the requests are Redis commands.
    #[serde(skip_serializing_if = "text::is_default")]
    pub space: usize,
    /// The level of gets and puts.
    #[serde(with = "text")]
    pub level: Level,
    /// The size of the values of puts.
    pub bytes: usize,
    /// Its size, as the time that its requests take at the measured capacity.
    pub work_ms: u64,
    /// The requests that its clients start at one shard at a time; `None`: they all wait in its start queue.
    pub started_max: Option<usize>,
    /// The nodes that receive the requests; empty: all.
    pub by: Vec<usize>,
}

impl Burst {
    /// The deadline of its requests.
    pub(crate) const DEADLINE_MS: u64 = 2_000;
}

impl Default for Burst {
    /// As many puts at QUORUM as arrive in half a second at ten times the capacity.
    fn default() -> Burst {
        let (what, level) = (BurstKind::Put, Level::Quorum);
        Burst { what, space: 0, level, bytes: 0, work_ms: 5_000, started_max: None, by: Vec::new() }
    }
}

/// The operation of the requests of a burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum BurstKind {
    /// Read a key.
    Get,
    /// Write a value.
    Put,
    /// Add one to a counter, as a Redis client does.
    Increment,
    /// Run a script that pushes to a list.
    Script,
}

impl Plan {
    pub(crate) fn has_bursts(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.act, Action::Burst(_)))
    }
}

/// A burst in any keyspace without siblings. The limits are those of a real node.
pub(super) fn burst(draw: &mut Stream, plan: &mut Plan) {
    use BurstKind::{Get, Increment, Put, Script};
    let Tuning { repair_interval_ms, purge_delay_ms, clock_skew_max_ms, wal_segment_bytes, .. } =
        plan.cluster.tuning;
    let (sync_us_most, turn_us) = (pick(draw, &[200, 2_000]), pick(draw, &[0, 20, 300]));
    plan.cluster.tuning = Tuning {
        wal_segment_bytes,
        sync_us_most,
        turn_us,
        clock_skew_max_ms,
        repair_interval_ms,
        // A node raises it to this. With less, it forgets changes whose clients still wait.
        purge_delay_ms: purge_delay_ms.max(2 * (Burst::DEADLINE_MS + clock_skew_max_ms)),
        ..Tuning::default()
    };
    // The requests of a burst grow with the capacity, and so does the time of a run.
    (plan.cluster.shards, plan.capacity.event_us) = (1, Some(200));
    let spaces = &plan.cluster.keyspaces;
    let spaces: Vec<usize> = (0..spaces.len()).filter(|space| !spaces[*space].has_siblings()).collect();
    let burst = Burst {
        what: pick(draw, &[Get, Put, Put, Increment, Script]),
        space: pick(draw, &spaces),
        bytes: pick(draw, &[0, 0, 200]),
        work_ms: pick(draw, &[1_000, 1_000, 2_500]),
        ..Burst::default()
    };
    plan.steps.push(Step { at_ms: draw.below(plan.run_ms.div_ceil(2)), act: Action::Burst(burst) });
}

/// Limits the rates of disks and links.
pub(super) fn rates(draw: &mut Stream, plan: &mut Plan) {
    let mut rate = || pick(draw, &[None, None, Some(1 << 20), Some(10 << 20)]);
    (plan.capacity.disk_bytes_per_second, plan.capacity.link_bytes_per_second) = (rate(), rate());
}
