//! Disks that are full, that fail a sync, and that lose power.
//!
//! What is expected of a replica whose log failed: it acknowledges nothing more and ends by itself, with exit code 12;
//! the others serve; once the disk works again, a start repairs it. One whose disk is full goes on reading, refuses writes
//! by name, starts again if it must, and takes writes when there is room.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use libtest_mimic::Failed;
use quorate_checker::history::NodeEventKind;
use quorate_test_support::cluster::{Cluster, PATIENCE, Spec};
use quorate_types::Level;

use crate::cases::{Outcome, passed, skip_unless};
use crate::disk::{Ext4, Mount, probe_power, probe_tmpfs};
use crate::folder::Folder;
use crate::nemesis::{Nemesis, rounds, spec};
use crate::settings::Settings;
use crate::tools::{poll, tool};

/// The replica whose disk fails.
const K: usize = 2;
/// Enough for its log, its hints, two checkpoints and the reserve.
const DISK_BYTES: u64 = 48 << 20;
/// A few of these fill what is left of a segment.
const FILLER_BYTES: usize = 200 << 10;
/// So many keys that checkpoints stay small.
const FILLERS: usize = 8;
/// The exit code of a replica whose log failed.
const LOG_FAILED: Option<i32> = Some(12);
const PAUSE_MS: u64 = 600;
/// Values on all replicas together, of which none is on disk.
const SOMETHING: u64 = 150;

/// Segments that are soon full, so that the next one must find room, and a log that stays small.
fn small_log() -> Spec {
    Spec { wal: "segment_bytes = \"3MiB\"\nwal_bytes_max = \"6MiB\"\n", ..spec() }
}

/// Replicas keep writing their current files. A lost header would be detected: the replica refuses to start and names the
/// damaged file.
fn no_new_files() -> Spec {
    let more = "[liveness]\nping_every = \"100ms\"\nsilent_after = \"1s\"\n\n\
                [checkpoint]\ncheckpoint_interval = \"1h\"\n";
    Spec { hinted_handoff: false, more, ..spec() }
}

/// The disk is filled completely; then space is freed.
pub fn a_replica_whose_disk_is_full_reads_and_starts_and_writes_when_there_is_room(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(probe_tmpfs());
    let judged = rounds(settings, |seed| {
        let mut cluster = Cluster::prepare(&small_log());
        let folder = Folder::make()?;
        let disk = folder.path().join("small");
        let mount = Mount::tmpfs(&disk, DISK_BYTES)?;
        cluster.launch(K).arguments = vec!["--data-dir".into(), disk.join("data").into()];
        cluster.start_all();
        let mut nemesis = Nemesis::begin("full", seed, settings, cluster)?;
        while nemesis.has_time_left() {
            nemesis.pause(PAUSE_MS);
            // Otherwise the node may free its reserve in the meantime, and the ballast would take that space too.
            nemesis.cluster.signal(K, "STOP");
            fill(&disk.join("ballast"))?;
            nemesis.cluster.signal(K, "CONT");
            nemesis.count("disk full");
            write_until(&mut nemesis, "n2 finds its disk full", |cluster| says_full(cluster, K))?;
            others_serve(&nemesis);
            if nemesis.chance.one_in(2) {
                nemesis.kill(K);
                nemesis.start(K);
            }
            std::fs::remove_file(disk.join("ballast"))?;
            nemesis.cluster.await_that("n2 finds room", || !says_full(&nemesis.cluster, K));
        }
        let judged = nemesis.end()?;
        drop(mount);
        folder.done()?;
        Ok(judged)
    })?;
    passed(judged.to_string())
}

pub fn fill(ballast: &Path) -> Result<(), Failed> {
    let (mut file, zeros) = (File::create(ballast)?, vec![0; 64 << 10]);
    loop {
        match file.write(&zeros) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Each sync fails from some moment on.
pub fn a_failed_sync_stops_one_replica_and_a_restart_brings_it_back(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(probe_strace());
    let judged = rounds(settings, |seed| {
        let mut nemesis = Nemesis::begin("eio", seed, settings, Cluster::start(&spec()))?;
        while nemesis.has_time_left() {
            nemesis.pause(PAUSE_MS);
            let pid = nemesis.cluster.pid(K).ok_or("n2 does not run")?;
            let strace = Strace::attach(pid, "error=EIO")?;
            nemesis.count("sync fails");
            write_until_it_ends(&mut nemesis)?;
            others_serve(&nemesis);
            drop(strace);
            nemesis.start(K);
        }
        nemesis.end()
    })?;
    passed(judged.to_string())
}

pub fn says_full(cluster: &Cluster, k: usize) -> bool {
    let why = cluster.status(k).and_then(|status| status.wal.failed);
    why.is_some_and(|why| why.contains("is full: writes are refused"))
}

fn write_until_it_ends(nemesis: &mut Nemesis) -> Result<(), Failed> {
    let mut ended = None;
    write_until(nemesis, "n2 ends, for its disk fails", |cluster| {
        ended = cluster.ended(K);
        ended.is_some()
    })?;
    nemesis.happened(K, NodeEventKind::DiskFailed);
    nemesis.happened(K, NodeEventKind::Crash);
    match ended {
        Some(status) if status.code() == LOG_FAILED => Ok(()),
        other => Err(format!("n2 ended with {other:?} instead of {LOG_FAILED:?}").into()),
    }
}

/// The load may be too slow to fill a segment: large values beside it, which are not in the history.
fn write_until(
    nemesis: &mut Nemesis,
    what: &str,
    mut holds: impl FnMut(&mut Cluster) -> bool,
) -> Result<(), Failed> {
    let (filler, deadline) = ("x".repeat(FILLER_BYTES), Instant::now() + PATIENCE);
    for number in 0.. {
        if holds(&mut nemesis.cluster) {
            return Ok(());
        }
        if Instant::now() > deadline {
            break;
        }
        // Its outcome does not matter.
        let _ = nemesis.cluster.put(1, &format!("filler-{}", number % FILLERS), &filler, Level::Two);
    }
    Err(format!("not within {PATIENCE:?}: {what}").into())
}

fn others_serve(nemesis: &Nemesis) {
    nemesis.cluster.await_that("the others serve", || {
        (0..8).all(|number| nemesis.cluster.put(1, &format!("served-{number}"), "v", Level::Two).is_ok())
    });
}

/// Replaces each sync of a running process by `what`, until it is dropped.
struct Strace(Child);

impl Strace {
    fn attach(pid: u32, what: &str) -> Result<Strace, Failed> {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync,fsync"]);
        strace.args(["-e", &format!("inject=fdatasync,fsync:{what}"), "-p", &pid.to_string()]);
        let mut strace = Strace(strace.stdin(Stdio::null()).stderr(Stdio::null()).spawn()?);
        let traced = |thread: PathBuf| {
            let status = std::fs::read_to_string(thread.join("status")).unwrap_or_default();
            status.lines().any(|line| line.starts_with("TracerPid:") && !line.ends_with("\t0"))
        };
        let threads = || std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let mut ended = false;
        let attached = poll(|| {
            ended = strace.0.try_wait().is_ok_and(|status| status.is_some());
            ended || threads().all(|thread| traced(thread.path()))
        });
        if attached && !ended { Ok(strace) } else { Err("strace may not attach to a process here".into()) }
    }
}

impl Drop for Strace {
    fn drop(&mut self) {
        // On this signal it detaches from the process first.
        let _ = tool(Command::new("kill").args(["-TERM", &self.0.id().to_string()]));
        if !poll(|| self.0.try_wait().is_ok_and(|status| status.is_some())) {
            let _ = self.0.kill().and_then(|()| self.0.wait());
        }
    }
}

/// Whether strace can attach to processes here and make calls fail; else why not.
pub fn probe_strace() -> Result<(), String> {
    tool(Command::new("strace").arg("--version"))?;
    let folder = Folder::make().map_err(|error| error.to_string())?;
    let file = folder.path().join("file");
    std::fs::write(&file, "bytes").map_err(|error| error.to_string())?;
    let inject = ["-qq", "-o", "/dev/null", "-e", "inject=fdatasync:error=EIO", "sync", "-d"];
    let failed = tool(Command::new("strace").args(inject).arg(&file));
    folder.done().map_err(|error| error.to_string())?;
    match failed {
        Err(why) if why.contains("Input/output error") => {}
        other => return Err(format!("strace may not trace here, or not inject ({other:?})")),
    }
    let mut idle = Command::new("sleep").arg("infinity").spawn().map_err(|error| error.to_string())?;
    let attached = Strace::attach(idle.id(), "error=EIO").map(drop);
    let _ = idle.kill().and_then(|()| idle.wait());
    attached.map_err(|why| why.message().unwrap_or("strace").to_owned())
}

/// Unsynced data is lost; the process ends at the power cut, or some time after it.
pub fn acknowledged_writes_survive_a_power_cut_of_one_replica(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    power_cuts("power", settings, &[K])
}

/// As close together as possible, in any order.
pub fn acknowledged_writes_survive_a_power_cut_of_all_replicas(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    power_cuts("power-all", settings, &[1, 2, 3, 4])
}

fn power_cuts(case: &str, settings: &Settings, whose: &[usize]) -> Result<Outcome, Failed> {
    skip_unless!(probe_power());
    let judged = rounds(settings, |seed| {
        let (mut cluster, mut disks) = (Cluster::prepare(&spec()), Disks::make(whose)?);
        disks.hold_data_of(&mut cluster);
        cluster.start_all();
        let mut nemesis = Nemesis::begin(case, seed, settings, cluster)?;
        while nemesis.has_time_left() {
            nemesis.pause(2 * PAUSE_MS);
            disks.cut_and_return(&mut nemesis)?;
        }
        let judged = nemesis.end()?;
        disks.release()?;
        Ok(judged)
    })?;
    passed(judged.to_string())
}

/// These cases would notice replicas that acknowledge before the sync: here the kernel pretends that it synced.
pub fn replicas_that_do_not_sync_are_detected_by_a_power_cut(settings: &Settings) -> Result<Outcome, Failed> {
    skip_unless!(probe_strace().and_then(|()| probe_power()));
    let (mut cluster, mut disks) = (Cluster::prepare(&no_new_files()), Disks::make(&[1, 2, 3, 4])?);
    disks.hold_data_of(&mut cluster);
    cluster.start_all();
    let mut nemesis = Nemesis::begin("no-sync", settings.seed, settings, cluster)?;
    let pids = (1..=nemesis.cluster.nodes()).filter_map(|k| nemesis.cluster.pid(k));
    let lies = pids.map(|pid| Strace::attach(pid, "retval=0")).collect::<Result<Vec<_>, _>>()?;
    let before = nemesis.keys();
    nemesis.cluster.await_that("there is something to lose", || nemesis.keys() > before + SOMETHING);
    disks.cut_and_return(&mut nemesis)?;
    drop(lies);
    let violation = nemesis.end_with_violation()?;
    disks.release()?;
    passed(violation)
}

/// Disks of replicas, whose power can be cut.
pub struct Disks {
    each: Vec<(usize, Ext4)>,
    folder: Folder,
}

impl Disks {
    pub fn make(whose: &[usize]) -> Result<Disks, Failed> {
        let mut disks = Disks { each: Vec::new(), folder: Folder::make()? };
        for k in whose {
            let folder = disks.folder.path().join(format!("n{k}"));
            std::fs::create_dir(&folder)?;
            disks.each.push((*k, Ext4::make(&folder)?));
        }
        Ok(disks)
    }

    /// They are where the replicas of `cluster` will have their data.
    pub fn hold_data_of(&self, cluster: &mut Cluster) {
        for (k, disk) in &self.each {
            let data_dir = disk.path().join("data");
            cluster.launch(*k).arguments = vec!["--data-dir".into(), data_dir.into()];
        }
    }

    pub fn cut_and_return(&mut self, nemesis: &mut Nemesis) -> Result<(), Failed> {
        let first = nemesis.chance.below(self.each.len() as u64) as usize;
        self.each.rotate_left(first);
        for (_, disk) in &self.each {
            disk.cut_power()?;
        }
        if nemesis.chance.one_in(2) {
            // Nothing that they acknowledge in this time can be on disk.
            nemesis.pause(PAUSE_MS);
        }
        for (k, _) in &self.each {
            nemesis.cluster.kill(*k);
            nemesis.happened(*k, NodeEventKind::PowerCut);
        }
        for (k, disk) in &mut self.each {
            disk.power_on()?;
            nemesis.start(*k);
        }
        Ok(())
    }

    pub fn release(self) -> Result<(), Failed> {
        self.each.into_iter().try_for_each(|(_, disk)| disk.release())?;
        Ok(self.folder.done()?)
    }
}
