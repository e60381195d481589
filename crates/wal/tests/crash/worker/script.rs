//! One thread that makes the same disk calls in every run, so that "the N-th sync" is a fixed point.

use std::thread;
use std::time::Duration;

use quorate_wal::testkit::SplitMix;
use quorate_wal::{Durability, Error, Lsn, Maintenance, Options, Retention, Wal};

use super::{Task, refused, reporter, send_report, stopped};
use crate::appender::Appender;
use crate::report::Report;

/// What a log does, over and over: appends of both safeties, batches, explicit syncs, idle marks, checkpoints that
/// recycle and one that a pin holds back, ends cleanly and without any.
const ACTS: &[Act] = &[
    Act::Durable,
    Act::Written,
    Act::Batch,
    Act::Written,
    Act::Sync,
    Act::Pin,
    Act::Stage,
    Act::Checkpoint,
    Act::Durable,
    Act::Idle,
    Act::Batch,
    Act::Unpin,
    Act::Checkpoint,
    Act::Written,
    Act::Drop,
    Act::Durable,
    Act::Batch,
    Act::Stage,
    Act::Checkpoint,
    Act::Close,
    Act::Written,
    Act::Written,
];
const STEPS: usize = 5 * ACTS.len();
/// Small segments, so that there are many rotations.
const SEGMENT_BYTES: u64 = 4096;

/// More records than a segment has, so that a checkpoint falls into a segment that is full.
const CHECKPOINT_LAG: u64 = 25;

#[derive(Clone, Copy)]
enum Act {
    Durable,
    Written,
    Batch,
    Stage,
    Sync,
    Idle,
    Pin,
    Unpin,
    Checkpoint,
    /// Opens the log again, without an end.
    Drop,
    /// Opens it again, after a clean close.
    Close,
}

/// How a session continues after an act.
enum After {
    Goes,
    Ends,
}

/// One session of the log.
struct ScriptRunner {
    appender: Appender,
    pin: Option<Retention>,
    chance: SplitMix,
}

/// Goes through the acts. Where the log stops, it is opened again and the work continues.
pub fn script(task: &Task) {
    let mut acts = ACTS.iter().cycle().take(STEPS);
    for session in 0.. {
        let Some(wal) = open(task, session) else { return };
        let chance = SplitMix::new(task.seed ^ session);
        let mut runner = ScriptRunner { appender: appender(task, wal, session), pin: None, chance };
        let mut sessions = true;
        while sessions {
            let Some(act) = acts.next() else { return runner.finish() };
            sessions = matches!(runner.act(*act), After::Goes);
        }
        runner.unpin();
    }
}

/// One fault is planted, so a second try must go well.
fn open(task: &Task, session: u64) -> Option<Wal> {
    let options = Options::new(&task.dir)
        .segment_bytes(SEGMENT_BYTES)
        .staged_bytes_max(SEGMENT_BYTES)
        .spare_segments_max(1)
        .maintenance(Maintenance::Inline);
    task.open(&options, session).or_else(|| task.open(&options, session)).map(|(wal, _)| wal)
}

fn appender(task: &Task, wal: Wal, session: u64) -> Appender {
    let (seed, session) = (task.seed, task.session(session));
    Appender { wal, seed, session, writer: 1, counter: 0, policy: Durability::Durable, reporter: reporter() }
}

impl ScriptRunner {
    fn act(&mut self, act: Act) -> After {
        match act {
            Act::Idle => self.appender.wal.note_idle(),
            Act::Unpin => self.unpin(),
            Act::Checkpoint => self.checkpoint(),
            Act::Drop => return After::Ends,
            _ => {
                let done = match self.try_to(act) {
                    Err(Error::NoRoom { .. }) => self.find_room(),
                    done => done,
                };
                if let Err(error) = done {
                    stopped(&self.appender.wal, self.appender.writer, &error);
                    return After::Ends;
                }
            }
        }
        if matches!(act, Act::Close) { After::Ends } else { After::Goes }
    }

    fn try_to(&mut self, act: Act) -> Result<(), Error> {
        let some = 1 + self.chance.below(3);
        match act {
            Act::Written => self.appender.append(Durability::Written),
            Act::Batch => self.appender.append_batch(1 + some as u16),
            Act::Stage => self.appender.stage(some),
            Act::Sync => self.sync(),
            Act::Pin => self.pin(),
            Act::Close => self.appender.wal.close(),
            _ => self.appender.append(Durability::Durable),
        }
    }

    /// What was taken is written as soon as there is space, which the log looks for every second.
    fn find_room(&self) -> Result<(), Error> {
        loop {
            match self.sync() {
                Err(Error::NoRoom { .. }) => thread::park_timeout(Duration::from_millis(50)),
                done => return done,
            }
        }
    }

    fn sync(&self) -> Result<(), Error> {
        let last = self.appender.wal.last_lsn();
        self.appender.wal.sync_to(last)?;
        // What is there at the beginning of a session is none of its records.
        if self.appender.counter > 0 {
            self.appender.acknowledge(last, Durability::Durable);
        }
        Ok(())
    }

    fn pin(&mut self) -> Result<(), Error> {
        let lsn = self.appender.wal.oldest_lsn();
        self.pin = Some(self.appender.wal.retain("script", lsn)?);
        send_report(&Report::Pinned { lsn: lsn.get() });
        Ok(())
    }

    fn unpin(&mut self) {
        send_report(&Report::Unpinned);
        self.pin = None;
    }

    fn checkpoint(&mut self) {
        let lsn = self.appender.wal.durable_lsn().get().saturating_sub(CHECKPOINT_LAG);
        send_report(&Report::Cutting { lsn });
        self.appender.wal.checkpoint(Lsn::new(lsn));
    }

    fn finish(mut self) {
        self.unpin();
        match self.appender.wal.close() {
            Ok(()) => send_report(&Report::Finished),
            Err(error) => stopped(&self.appender.wal, self.appender.writer, &error),
        }
    }
}

/// Appends until the log stops or its disk is full.
pub fn fill(task: &Task, segment_bytes: u64) {
    let options = Options::new(&task.dir).segment_bytes(segment_bytes).spare_segments_max(0);
    let Some((wal, _)) = task.open(&options, 0) else { return };
    let mut appender = appender(task, wal, 0);
    let error = loop {
        let result = appender.append(Durability::Durable).and_then(|()| appender.append_batch(4));
        if let Err(error) = result {
            break error;
        }
    };
    match error {
        Error::NoRoom { .. } => refused(&error),
        _ => stopped(&appender.wal, appender.writer, &error),
    }
}

/// Acknowledges a record that was never given to the operating system, and waits for its end.
pub fn lie(task: &Task) {
    let Some((wal, _)) = task.open(&Options::new(&task.dir).segment_bytes(1 << 20), 0) else { return };
    let mut appender = appender(task, wal, 0);
    if let Err(error) = appender.append(Durability::Durable) {
        return stopped(&appender.wal, appender.writer, &error);
    }
    let (kind, payload) = appender.announce(1).remove(0);
    if let Ok(lsn) = appender.wal.stage(kind, &[&payload]) {
        appender.counter += 1;
        appender.acknowledge(lsn, Durability::Written);
    }
    loop {
        thread::park();
    }
}
