//! Wall clocks that jump, by libfaketime: an hour back, an hour ahead, and back to the right time.
//!
//! The monotonic clock stays as it is. One replica of four is an hour off; writes that it would stamp too far
//! ahead, or that nobody could tell from older ones, must be refused rather than break a promise.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use libtest_mimic::Failed;
use quorate_checker::history::NodeEventKind;
use quorate_test_support::cluster::Cluster;

use crate::cases::{Outcome, passed, skipped};
use crate::folder::Folder;
use crate::nemesis::{Nemesis, rounds, spec};
use crate::settings::Settings;
use crate::tools::tool;

const OFFSETS: &[&str] = &["-3600", AHEAD, "-2", "+2", RIGHT];
const AHEAD: &str = "+3600";
const RIGHT: &str = "+0";
const PAUSE_MS: u64 = 800;
/// The counter of writes that a coordinator refuses because its clock is too far ahead of the others'.
const REFUSED: &str = "clock_ahead_refused";

/// One replica's clock is set to another offset now and then.
pub fn clocks_that_jump_an_hour_break_no_promise(settings: &Settings) -> Result<Outcome, Failed> {
    let library = match probe() {
        Ok(library) => library,
        Err(why) => return skipped(why),
    };
    let mut refused = 0;
    let judged = rounds(settings, |seed| {
        let mut cluster = Cluster::prepare(&spec());
        let clock = cluster.folder().join("clock");
        // One replica's clock at a time is wrong.
        let k = 1 + (seed % cluster.nodes() as u64) as usize;
        set(&clock, RIGHT)?;
        cluster.launch(k).environment = faked(&library, &clock);
        cluster.start_all();
        let mut nemesis = Nemesis::begin("clocks", seed, settings, cluster)?;
        let mut next = nemesis.chance.below(2) as usize;
        let mut moved = 0;
        while moved < OFFSETS.len() || nemesis.has_time_left() {
            nemesis.pause(PAUSE_MS);
            set(&clock, OFFSETS[next])?;
            nemesis.happened(k, NodeEventKind::ClockMoved);
            if OFFSETS[next] == AHEAD {
                nemesis.cluster.await_that("a clock that is an hour ahead stamps nothing", || {
                    nemesis.counted(REFUSED) > 0
                });
            }
            next = (next + 1) % OFFSETS.len();
            moved += 1;
        }
        set(&clock, RIGHT)?;
        nemesis.happened(k, NodeEventKind::ClockMoved);
        refused += nemesis.counted(REFUSED);
        nemesis.end()
    })?;
    passed(format!("{judged}; {refused} writes refused by a clock too far ahead"))
}

/// Replaced atomically, so that no process reads half an offset.
pub fn set(clock: &Path, offset: &str) -> std::io::Result<()> {
    let new = clock.with_extension("new");
    std::fs::write(&new, format!("{offset}\n"))?;
    std::fs::rename(new, clock)
}

pub fn faked(library: &Path, clock: &Path) -> Vec<(std::ffi::OsString, std::ffi::OsString)> {
    vec![
        ("LD_PRELOAD".into(), library.into()),
        ("FAKETIME_TIMESTAMP_FILE".into(), clock.into()),
        ("FAKETIME_NO_CACHE".into(), "1".into()),
        ("FAKETIME_DONT_FAKE_MONOTONIC".into(), "1".into()),
        ("DONT_FAKE_MONOTONIC".into(), "1".into()),
    ]
}

/// The library, if it fakes the time of a process here; else why not.
pub fn probe() -> Result<PathBuf, String> {
    let library = installed().ok_or("libfaketime is not installed")?;
    let folder = Folder::make().map_err(|error| error.to_string())?;
    let clock = folder.path().join("clock");
    set(&clock, OFFSETS[0]).map_err(|error| error.to_string())?;
    let faked_now = tool(Command::new("date").arg("+%s").envs(faked(&library, &clock)));
    folder.done().map_err(|error| error.to_string())?;
    let faked_now: u64 = faked_now?.trim().parse().map_err(|error| format!("date: {error}"))?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|error| error.to_string())?.as_secs();
    match now.saturating_sub(faked_now) {
        3590..3700 => Ok(library),
        off => Err(format!("libfaketime moved a clock by {off} s instead of 3600")),
    }
}

fn installed() -> Option<PathBuf> {
    let libraries = std::fs::read_dir("/usr/lib").ok()?.flatten();
    let of_machine = libraries.map(|entry| entry.path().join("faketime/libfaketimeMT.so.1"));
    let of_all = ["/usr/lib/faketime/libfaketimeMT.so.1", "/usr/lib64/faketime/libfaketimeMT.so.1"];
    of_machine.chain(of_all.map(PathBuf::from)).find(|path| path.is_file())
}
