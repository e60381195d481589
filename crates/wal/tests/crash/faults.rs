//! A fault at each place where the log calls the disk, by `strace`.
//!
//! One thread goes through a script that has all that a log does in it. It is run once to count its calls; then once
//! for each call, with the fault there: `WAL_POINTS=all` for all, some by default. When it was all, one more run plants
//! the fault behind the last call, and must go through unharmed: so no place was left out.

use std::path::Path;

use libtest_mimic::Failed;
use quorate_wal::testkit::SplitMix;

use crate::cases::{Outcome, passed, skip_unless};
use crate::folder::Folder;
use crate::log::{Log, Moment, Reports, Stop};
use crate::oracle::CrashKind;
use crate::process::Worker;
use crate::settings::Settings;
use crate::strace::{self, Fault, SYNCS, Trace};
use crate::worker::{WAITERS, Workload};

const EIO: i32 = 5;
const ENOSPC: i32 = 28;

/// Messages that report lost bytes.
const NOTICED: &[&str] = &["LOST", "the log is corrupt"];

/// Where to plant a fault, and whether the script ever comes there.
#[derive(Clone, Debug)]
pub struct Point {
    pub call: String,
    pub nth: u64,
    pub beyond: bool,
}

/// The places in the script where one of the `wanted` calls is made, as many as the settings say, and those beyond.
pub fn points(settings: &Settings, wanted: impl Fn(&str) -> bool) -> Result<Vec<Point>, Failed> {
    let folder = Folder::make()?;
    let (mut log, trace) = (Log::new(&folder.path().join("log"), settings.seed), Trace::into(folder.path()));
    let reports = play(&mut log, &trace, None)?;
    if !reports.finished {
        return Err(format!("the script fails without a fault: {reports:?}").into());
    }
    let mut points = Vec::new();
    for (call, count) in trace.counts()?.into_iter().filter(|(call, _)| wanted(call)) {
        points.extend((1..=count + 1).map(|nth| Point { call: call.clone(), nth, beyond: nth > count }));
    }
    folder.done()?;
    Ok(sample(settings, points))
}

/// One random point per range, and always the first, which is during opening.
fn sample(settings: &Settings, mut points: Vec<Point>) -> Vec<Point> {
    let Some(limit) = settings.points else { return points };
    points.retain(|point| !point.beyond);
    let stretch = points.len().div_ceil(limit as usize).max(1);
    let mut chance = SplitMix::new(settings.seed);
    let pick = |stretch: &[Point]| stretch[chance.below(stretch.len() as u64) as usize].clone();
    points.iter().take(1).cloned().chain(points.chunks(stretch).map(pick)).collect()
}

/// Runs the script to its end, or to the fault's.
pub fn play(log: &mut Log, trace: &Trace, fault: Option<&Fault>) -> Result<Reports, Failed> {
    let task = log.task(Workload::Script);
    let mut worker = Worker::start(&task, &trace.wrapper(fault))?;
    let reports = log.read_reports(&mut worker, Moment::Dead)?;
    worker.end()?;
    Ok(reports)
}

impl Point {
    pub fn fault(&self, what: &'static str) -> Fault {
        Fault { calls: self.call.clone(), what, when: self.nth.to_string() }
    }

    /// In an own folder: the script with the fault here, and what it said; the log is examined and must be in order.
    fn inject(&self, settings: &Settings, what: &'static str) -> Result<Reports, Failed> {
        let folder = Folder::make()?;
        let reports = self.inject_in(folder.path(), settings, what).map_err(|why| {
            let why = why.message().unwrap_or_default();
            Failed::from(format!("{what} at {} {}: {why}", self.call, self.nth))
        })?;
        folder.done()?;
        Ok(reports)
    }

    fn inject_in(&self, folder: &Path, settings: &Settings, what: &'static str) -> Result<Reports, Failed> {
        let (mut log, trace) = (Log::new(&folder.join("log"), settings.seed), Trace::into(folder));
        let reports = play(&mut log, &trace, Some(&self.fault(what)))?;
        if self.beyond && !reports.finished {
            return Err(format!("the script did not finish, without a fault: {reports:?}").into());
        }
        log.examine(CrashKind::Killed)?;
        // What the parent appended is there too.
        log.examine(CrashKind::Killed)?;
        Ok(reports)
    }
}

/// Killed on entering each of the calls that change the disk.
pub fn acknowledged_records_survive_a_kill_at_each_call(settings: &Settings) -> Result<Outcome, Failed> {
    skip_unless!(strace::probe());
    let points = points(settings, |_| true)?;
    for point in &points {
        let reports = point.inject(settings, "signal=SIGKILL")?;
        if reports.finished != point.beyond {
            return Err(format!("{point:?} and finished = {}", reports.finished).into());
        }
    }
    passed(by_call(&points))
}

/// How many points each call has.
pub fn by_call(points: &[Point]) -> String {
    let mut calls: Vec<&str> = points.iter().map(|point| point.call.as_str()).collect();
    calls.dedup();
    let count = |call: &&str| points.iter().filter(|point| point.call == *call).count();
    calls.iter().map(|call| format!("{} at {call}", count(call))).collect::<Vec<_>>().join(", ")
}

/// The sync fails and does nothing: waiters get the error, nothing is acknowledged, an open afterwards recovers.
pub fn a_sync_that_fails_anywhere_loses_nothing_acknowledged(settings: &Settings) -> Result<Outcome, Failed> {
    fail_each(settings, SYNCS, "error=EIO", EIO, Then::Stops)
}

/// The write fails and does nothing. Later there is space, and the log continues.
pub fn a_full_disk_at_any_write_loses_nothing_acknowledged(settings: &Settings) -> Result<Outcome, Failed> {
    fail_each(settings, "pwrite64", "error=ENOSPC", ENOSPC, Then::GoesOn)
}

/// The write takes no byte at all.
pub fn a_write_that_takes_nothing_loses_nothing_acknowledged(settings: &Settings) -> Result<Outcome, Failed> {
    fail_each(settings, "pwrite64", "retval=0", 0, Then::Stops)
}

/// The kernel reports eight bytes written and writes none. The only guarantee is that no wrong record is read: the log is
/// intact, reports the damage, or ends before it, which the oracle reports.
pub fn a_write_that_was_only_pretended_is_never_read_as_a_record(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(strace::probe());
    let (mut unharmed, mut noticed) = (0, 0);
    for point in points(settings, |call| call == "pwrite64")? {
        let folder = Folder::make()?;
        let result = point.inject_in(folder.path(), settings, "retval=8");
        folder.done()?;
        match result.map_err(|why| why.message().unwrap_or_default().to_owned()) {
            Ok(_) => unharmed += 1,
            Err(why) if NOTICED.iter().any(|word| why.starts_with(word)) => noticed += 1,
            Err(why) => return Err(format!("{point:?}: {why}").into()),
        }
    }
    passed(format!("unharmed {unharmed} times, noticed {noticed} times"))
}

/// What a fault does to a log that is open.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Then {
    Stops,
    /// But for one that was about to end.
    GoesOn,
}

/// Injects the fault at each of `calls`. The log must stop or fail to open with the system's error, or continue without the
/// failed operation; each outcome must occur.
fn fail_each(
    settings: &Settings,
    calls: &'static str,
    what: &'static str,
    os_error: i32,
    then: Then,
) -> Result<Outcome, Failed> {
    skip_unless!(strace::probe());
    let points = points(settings, |call| calls.split(',').any(|wanted| wanted == call))?;
    let (mut stopped, mut refused) = (0, 0);
    for point in &points {
        let reports = point.inject(settings, what)?;
        must_be_clear(&reports, os_error)?;
        stopped += reports.stopped.len();
        refused += reports.refused.len();
        if point.beyond && !reports.is_calm() {
            return Err(format!("{point:?}: {reports:?}").into());
        }
    }
    let as_expected = refused > 0 && (stopped > 0 || then == Then::GoesOn);
    if settings.points.is_none() && !as_expected {
        return Err(format!("stopped {stopped} times, refused to open {refused} times").into());
    }
    passed(format!("{}; stopped {stopped} times, refused to open {refused} times", by_call(&points)))
}

/// Each error says what the system said, and what became of the data.
pub fn must_be_clear(reports: &Reports, os_error: i32) -> Result<(), Failed> {
    for Stop { durable, os_error: number, why, .. } in &reports.stopped {
        let words =
            ["stopped permanently when it could not", &format!("Records up to LSN {durable} are durable")];
        if *number != os_error || !words.iter().all(|word| why.contains(word)) {
            return Err(format!("errno {number} instead of {os_error}, or not clear enough: {why}").into());
        }
    }
    match reports.refused.iter().find(|(number, why)| *number != os_error || !why.starts_with("could not")) {
        Some((number, why)) => {
            Err(format!("errno {number} instead of {os_error}, or not clear enough: {why}").into())
        }
        None => Ok(()),
    }
}

/// Many threads wait, in all ways there are, when a sync fails.
pub fn a_failed_sync_reaches_every_waiter_and_is_not_retried(settings: &Settings) -> Result<Outcome, Failed> {
    skip_unless!(strace::probe());
    // Opening takes fewer syncs than this, so that a waiter or the flusher meets the fault.
    for nth in [30, 45, 70] {
        let folder = Folder::make()?;
        let mut log = Log::new(&folder.path().join("log"), settings.seed);
        let trace = Trace::into(folder.path());
        let fault = Fault { calls: "fdatasync".to_owned(), what: "error=EIO", when: nth.to_string() };
        let mut worker = Worker::start(&log.task(Workload::Waiters), &trace.wrapper(Some(&fault)))?;
        let reports = log.read_reports(&mut worker, Moment::Dead)?;
        worker.end()?;
        all_waiters_failed(&log, &reports)?;
        nothing_was_tried_again(&trace)?;
        log.examine(CrashKind::Killed)?;
        folder.done()?;
    }
    passed(format!("{WAITERS} writers, a subscriber and a tail each time"))
}

fn all_waiters_failed(log: &Log, reports: &Reports) -> Result<(), Failed> {
    must_be_clear(reports, EIO)?;
    let mut told: Vec<u32> = reports.stopped.iter().map(|stop| stop.writer).collect();
    told.sort_unstable();
    told.dedup();
    if told.len() != WAITERS as usize + 2 {
        return Err(format!("only these were told: {told:?}").into());
    }
    let durable = reports.stopped[0].durable;
    if reports.stopped.iter().any(|stop| stop.durable != durable) {
        return Err(format!("told different marks: {reports:?}").into());
    }
    match log.history.last_acked() {
        Some(acked) if acked > durable => {
            Err(format!("LSN {acked} was acknowledged, but only {durable} is durable").into())
        }
        _ => Ok(()),
    }
}

fn nothing_was_tried_again(trace: &Trace) -> Result<(), Failed> {
    let calls = trace.calls()?;
    let failed = calls.iter().position(|call| call.injected).ok_or("no fault was planted")?;
    match &calls[failed + 1..] {
        [] => Ok(()),
        more => Err(format!("after the sync that failed the disk was called again: {more:?}").into()),
    }
}
