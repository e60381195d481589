//! Faults, as data.

use std::time::Duration;

use quorate_transport::memory::{Delay, LinkFaults, Probability};
use quorate_types::failpoints::Point;
use serde::{Deserialize, Serialize};

use super::crash_points::{deserialize_point, serialize_point};
use crate::clocks::ClockError;
use crate::cluster::Moment;
use crate::cuts::Cut;

/// How a replica starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Restart {
    /// How long after it stopped.
    pub after_ms: u64,
    /// The number of its shards.
    pub shards: usize,
    /// The machine loses power again at this operation of its disk during the recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dark_after: Option<u64>,
    /// Other nodes do not connect to it before it has sent a request itself.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unseen: bool,
}

impl Restart {
    /// A start after `after_ms`, with the defaults otherwise.
    pub(super) fn after(after_ms: u64) -> Restart {
        Restart { after_ms, ..Restart::default() }
    }
}

impl Default for Restart {
    fn default() -> Restart {
        Restart { after_ms: 400, shards: 1, dark_after: None, unseen: false }
    }
}

/// A fault: at the node with the number `node`, for `ms` milliseconds. `back` is how a stopped replica starts again.
/// `operations`, `syncs`, `writes` and `nth` select which one from now on, counted from 1. `from` sends and `to` receives.
#[allow(missing_docs, reason = "fields that several faults share are explained above")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Fault {
    /// A process is killed; the machine goes on.
    Kill { node: usize, back: Restart },
    /// A machine loses power.
    CutPower { node: usize, back: Restart },
    /// A machine loses power at some operation of its disk.
    CutPowerAfter { node: usize, operations: u64, back: Restart },
    /// A machine loses power when its replica reaches a named point.
    CrashAt {
        node: usize,
        #[serde(serialize_with = "serialize_point", deserialize_with = "deserialize_point")]
        point: Point,
        nth: u64,
        /// How many effects of the tick are still carried out.
        #[serde(default)]
        moment: Moment,
        back: Restart,
    },
    /// All machines lose power at once.
    CutPowerOfAll { back: Restart },
    /// A process is paused.
    Pause { node: usize, ms: u64 },
    /// Links are cut.
    Cut {
        ways: Cut,
        ms: u64,
        /// They are healed and cut again in turn, each time after this long; 0: they stay cut.
        #[serde(default)]
        flap_ms: u64,
    },
    /// Messages from one node to another are held back and delivered later.
    Clog { from: usize, to: usize, ms: u64 },
    /// The conditions of all links change.
    Weather(LinkConditions),
    /// The conditions of one directed link change, until those of all links do.
    Link { from: usize, to: usize, weather: LinkConditions },
    /// A checkpoint begins.
    Checkpoint { node: usize },
    /// A wall clock becomes wrong or right.
    Clock { node: usize, error: ClockError },
    /// A sync fails, and the unsynced pages are lost.
    FailSync { node: usize, syncs: u64, back: Restart },
    /// A write fails.
    FailWrite { node: usize, writes: u64, back: Restart },
    /// Writes are short or interrupted.
    ShortWrites {
        node: usize,
        /// One in this many writes.
        one_in: u64,
        ms: u64,
    },
    /// A disk is full.
    Full {
        node: usize,
        /// The free space.
        room_bytes: u64,
        ms: u64,
    },
    /// A replica stops and starts again with an empty disk.
    Wipe { node: usize, back: Restart },
    /// The data of a disk is saved for [`Fault::OldDisk`].
    SaveDisk { node: usize },
    /// A replica stops and starts again with the saved data of its disk, if there is any.
    OldDisk { node: usize, back: Restart },
    /// `bits` bits of a disk flip while the replica is down. If it refuses to start because of that, its disk is wiped.
    Rot { node: usize, bits: u64, back: Restart },
    /// The syncs of a disk do not finish for some time.
    Stall { node: usize, ms: u64 },
    /// Each sync and read of a disk takes `sync_ms` longer for some time.
    SlowDisk { node: usize, sync_ms: u64, ms: u64 },
    /// A sector of a disk can't be read for some time.
    FailReads {
        node: usize,
        /// Its index among the sectors that are not empty, modulo their number.
        sector: u64,
        ms: u64,
    },
    /// The next `reads` reads of some sectors return the data before the last write, for some time.
    StaleReads {
        node: usize,
        /// The index of the first among the sectors that are not empty, modulo their number.
        sector: u64,
        /// The number of sectors, up to the end of the file.
        sectors: u64,
        reads: u64,
        ms: u64,
    },
    /// A write goes to the wrong place on the disk, but reports success. The page cache hides it until the next power
    /// cut. If the replica refuses to start because of that, its disk is wiped.
    MisdirectWrite { node: usize, writes: u64 },
    /// A sync of a directory fails.
    FailDirSync { node: usize, syncs: u64, back: Restart },
    /// `bits` bits of a disk flip while the replica runs. If its next start fails because of that, its disk is wiped.
    RotAlive { node: usize, bits: u64 },
    /// `bits` bits of the runs of a replica flip, whether it runs or not.
    RotRuns {
        node: usize,
        bits: u64,
        /// Any number: it decides which bits.
        #[serde(default)]
        place: u64,
    },
    /// The memory of a replica is full, so it refuses new keys. They leave no hints.
    MemoryFull { node: usize, ms: u64 },
}

impl Fault {
    /// The names of all faults in reports.
    pub const NAMES: &[&str] = &[
        "killed",
        "power cut",
        "power went in the middle of something",
        "power cut of all",
        "paused",
        "flapping cut",
        "cut one way",
        "partial cut",
        "partitioned",
        "bridge",
        "ring of majorities",
        "data centre cut off",
        "clogged",
        "network changed",
        "link changed",
        "checkpoint begun",
        "clock drifts",
        "clock strobes",
        "clock jumped",
        "sync failed",
        "write failed",
        "short writes",
        "disk full",
        "disk stalled",
        "disk slow",
        "disk wiped",
        "disk kept",
        "old disk back",
        "disk rotten",
        "disk rotten under a running replica",
        "runs rotten",
        "memory full",
        "sector unreadable",
        "sectors stale",
        "read failed",
        "read stale",
        "write misdirected",
        "directory sync failed",
        "log failed",
        "crashed at a point",
    ];

    /// A steady cut between `node` and all others, for `ms`.
    pub(super) fn isolate(node: usize, ms: u64) -> Fault {
        Fault::Cut { ways: Cut::Sides { side: vec![node] }, ms, flap_ms: 0 }
    }

    /// Its name in reports.
    pub fn name(&self) -> &'static str {
        match self {
            Fault::Kill { .. } => "killed",
            Fault::CutPower { .. } => "power cut",
            Fault::CutPowerAfter { .. } => "power went in the middle of something",
            Fault::CrashAt { .. } => "crashed at a point",
            Fault::CutPowerOfAll { .. } => "power cut of all",
            Fault::Pause { .. } => "paused",
            Fault::Cut { flap_ms: 1.., .. } => "flapping cut",
            Fault::Cut { ways: Cut::OneWay { .. } | Cut::Mute { .. }, .. } => "cut one way",
            Fault::Cut { ways: Cut::Partial { .. }, .. } => "partial cut",
            Fault::Cut { ways: Cut::Sides { .. }, .. } => "partitioned",
            Fault::Cut { ways: Cut::Bridge { .. }, .. } => "bridge",
            Fault::Cut { ways: Cut::Ring, .. } => "ring of majorities",
            Fault::Cut { ways: Cut::Datacenter(_), .. } => "data centre cut off",
            Fault::Clog { .. } => "clogged",
            Fault::Weather(_) => "network changed",
            Fault::Link { .. } => "link changed",
            Fault::Checkpoint { .. } => "checkpoint begun",
            Fault::Clock { error: ClockError::Drift { .. }, .. } => "clock drifts",
            Fault::Clock { error: ClockError::Strobe { .. }, .. } => "clock strobes",
            Fault::Clock { .. } => "clock jumped",
            Fault::FailSync { .. } => "sync failed",
            Fault::FailWrite { .. } => "write failed",
            Fault::ShortWrites { .. } => "short writes",
            Fault::Full { .. } => "disk full",
            Fault::Stall { .. } => "disk stalled",
            Fault::SlowDisk { .. } => "disk slow",
            Fault::Wipe { .. } => "disk wiped",
            Fault::SaveDisk { .. } => "disk kept",
            Fault::OldDisk { .. } => "old disk back",
            Fault::Rot { .. } => "disk rotten",
            Fault::RotAlive { .. } => "disk rotten under a running replica",
            Fault::RotRuns { .. } => "runs rotten",
            Fault::MemoryFull { .. } => "memory full",
            Fault::FailReads { .. } => "sector unreadable",
            Fault::StaleReads { .. } => "sectors stale",
            Fault::MisdirectWrite { .. } => "write misdirected",
            Fault::FailDirSync { .. } => "directory sync failed",
        }
    }

    /// The fault as one line of TOML, as in a plan.
    pub fn to_toml(&self) -> String {
        let value = toml::Value::try_from(self).expect("numbers, words and tables");
        value.to_string()
    }

    /// Whether a replica may lose data that was not on its disk, or refuse writes.
    pub fn may_lose_state(&self) -> bool {
        matches!(
            self,
            Fault::Kill { .. }
                | Fault::CutPower { .. }
                | Fault::CutPowerAfter { .. }
                | Fault::CrashAt { .. }
                | Fault::CutPowerOfAll { .. }
                | Fault::FailSync { .. }
                | Fault::FailWrite { .. }
                | Fault::Full { .. }
                | Fault::Wipe { .. }
                | Fault::OldDisk { .. }
                | Fault::Rot { .. }
                | Fault::RotAlive { .. }
                | Fault::RotRuns { .. }
                | Fault::MemoryFull { .. }
                | Fault::FailReads { .. }
                | Fault::StaleReads { .. }
                | Fault::MisdirectWrite { .. }
                | Fault::FailDirSync { .. }
        )
    }

    /// The node that may lose durable data by it.
    pub(crate) fn damaged_node(&self) -> Option<usize> {
        match self {
            Fault::Wipe { node, .. }
            | Fault::OldDisk { node, .. }
            | Fault::Rot { node, .. }
            | Fault::RotAlive { node, .. }
            | Fault::RotRuns { node, .. }
            | Fault::StaleReads { node, .. }
            | Fault::MisdirectWrite { node, .. } => Some(*node),
            _ => None,
        }
    }

    /// The largest error of a wall clock that it causes, milliseconds.
    pub(crate) fn clock_error_ms(&self, run_ms: u64) -> u64 {
        match self {
            Fault::Clock { error, .. } => error.most_ms(run_ms),
            _ => 0,
        }
    }

    /// The node that must run for this fault; without it the fault is skipped.
    pub(crate) fn needs_running(&self) -> Option<usize> {
        match self {
            Fault::CrashAt { .. }
            | Fault::Clock { .. }
            | Fault::ShortWrites { .. }
            | Fault::Full { .. }
            | Fault::Stall { .. }
            | Fault::SlowDisk { .. }
            | Fault::FailReads { .. }
            | Fault::StaleReads { .. }
            | Fault::RotRuns { .. }
            | Fault::MemoryFull { .. }
            | Fault::Cut { .. }
            | Fault::Clog { .. }
            | Fault::Link { .. } => None,
            _ => self.nodes().first().copied(),
        }
    }

    /// The nodes that it names.
    pub(super) fn nodes(&self) -> Vec<usize> {
        match self {
            Fault::Kill { node, .. }
            | Fault::CutPower { node, .. }
            | Fault::CutPowerAfter { node, .. }
            | Fault::CrashAt { node, .. }
            | Fault::Pause { node, .. }
            | Fault::Checkpoint { node }
            | Fault::Clock { node, .. }
            | Fault::FailSync { node, .. }
            | Fault::FailWrite { node, .. }
            | Fault::ShortWrites { node, .. }
            | Fault::Full { node, .. }
            | Fault::Stall { node, .. }
            | Fault::SlowDisk { node, .. }
            | Fault::Wipe { node, .. }
            | Fault::SaveDisk { node }
            | Fault::OldDisk { node, .. }
            | Fault::Rot { node, .. }
            | Fault::RotAlive { node, .. }
            | Fault::RotRuns { node, .. }
            | Fault::MemoryFull { node, .. }
            | Fault::FailReads { node, .. }
            | Fault::StaleReads { node, .. }
            | Fault::MisdirectWrite { node, .. }
            | Fault::FailDirSync { node, .. } => vec![*node],
            Fault::Clog { from, to, .. } | Fault::Link { from, to, .. } => vec![*from, *to],
            Fault::Cut { ways, .. } => ways.nodes(),
            Fault::CutPowerOfAll { .. } | Fault::Weather(_) => Vec::new(),
        }
    }
}

/// The conditions of links. Probabilities are in millionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LinkConditions {
    /// The smallest delay of a frame.
    pub least_us: u64,
    /// The largest additional delay; if `tailed`, the average one.
    pub more_us: u64,
    /// Most frames have a small delay, and a few a very large one.
    pub tailed: bool,
    /// The probability that a frame is lost.
    pub loss: u32,
    /// The probability that a frame is duplicated.
    pub duplication: u32,
    /// The probability that a frame is delayed further, so that later ones overtake it.
    pub reordering: u32,
    /// The largest such delay.
    pub reorder_by_us: u64,
}

impl Default for LinkConditions {
    /// A delay of 100 µs, and no loss.
    fn default() -> LinkConditions {
        LinkConditions {
            least_us: 100,
            more_us: 0,
            tailed: false,
            loss: 0,
            duplication: 0,
            reordering: 0,
            reorder_by_us: 10_000,
        }
    }
}

impl From<LinkConditions> for LinkFaults {
    fn from(weather: LinkConditions) -> LinkFaults {
        let (least, more) = (Duration::from_micros(weather.least_us), Duration::from_micros(weather.more_us));
        LinkFaults {
            delay: if weather.tailed {
                Delay::Tailed { least, mean: more }
            } else {
                Delay::Uniform { least, most: least + more }
            },
            loss: Probability::per_million(weather.loss),
            duplication: Probability::per_million(weather.duplication),
            reordering: Probability::per_million(weather.reordering),
            reorder_by: Duration::from_micros(weather.reorder_by_us),
        }
    }
}
