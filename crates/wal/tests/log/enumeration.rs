//! No luck: short histories, and at every operation of the disk *every* state that a power cut could leave of the last six
//! un-synced ones. Each is opened, checked, written to and opened again; the recovery of some is itself cut short at every
//! operation, and what that leaves is checked in the same way.
//!
//! Without `QUORATE_TESTS=all`, only the first history runs. `WAL_NESTED=1` cuts every recovery short, not one in 32.
//!
//! What must hold is the oracle's: acknowledged ⊆ recovered ⊆ appended, in order, atomic batches whole.

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use quorate_wal::repair::truncate;
use quorate_wal::testkit::{CRASH_OPERATIONS_MAX, SimIo};
use quorate_wal::{
    Durability, Error, Io, Lsn, Machine, Maintenance, Opened, Options, Recovery, RecoveryMode, Take, Wal,
};

use crate::short_runs::{RUNS, after_short_runs};
use crate::tally::{Explored, number, size};
use crate::{DIR, shared};

/// The recovery of one state in so many is cut short, too, if `WAL_NESTED` does not say otherwise.
const NESTED_ONE_IN: u64 = 32;

/// What each history is about, and its steps:
/// - `open`; `close`; `kill` (the process dies); `fail` (the next sync fails, and the process dies of it);
/// - `append n`: so many records, a frame each, in one batch, durable; `weak`: one that nobody asked to be durable;
///   `atomic`: a batch of three;
/// - `task`: the next that is due, a preparation or a retirement; `checkpoint`: all that is durable; `mark`: an idle
///   watermark;
/// - `short`, as the first step: the log has had several short runs;
/// - `end n`: the log is ended by hand after this record.
const HISTORIES: &[(&str, &str)] = &[
    (
        "appends, batches, watermarks, a close",
        "open, append 1, append 6, mark, append 1, weak, atomic, weak, weak, append 1, mark, append 2, close, open, append 1",
    ),
    (
        "a rotation into a new segment, recovery of what nobody vouched for",
        "open, append 3, task, append 5, append 3, weak, kill, open, append 1, weak, kill, open, kill, open, close, open",
    ),
    (
        "two retirements, recycling, a rotation into the recycled segment",
        "open, append 4, task, append 5, append 3, task, append 6, append 2, checkpoint, task, task, append 1, task, \
         weak, append 5, append 2, weak, kill, open, append 1",
    ),
    (
        "failed syncs, and what the page cache goes on showing",
        "open, append 2, fail, append 2, open, append 1, fail, append 1, open, weak, kill, open, append 6, fail, append 3, \
         open",
    ),
    (
        "ends by hand: in an older segment, and before the first record",
        "open, append 4, task, append 5, append 3, kill, end 5, open, append 2, kill, end 0, open, append 1",
    ),
    (
        "small segments after short runs, and their growth",
        "short, open, append 3, task, append 4, weak, weak, append 2, weak, weak, weak, kill, open, append 1",
    ),
];

/// Payload bytes of every record: frames are as long as those that a tear left dead.
const PAYLOAD: usize = 380;

struct Session {
    disk: SimIo,
    io: Arc<dyn Io>,
    log: Option<Opened>,
    appended: Vec<Vec<u8>>,
    atomic: Vec<RangeInclusive<u64>>,
    acked: u64,
    cut: u64,
    ending_at: Option<u64>,
    records_made: u8,
    segment_bytes: u64,
    /// The operation at which the power fails; 0: it does not.
    power_cut_at: u64,
}

fn options() -> Options {
    Options::new(DIR)
        .segment_bytes(4096)
        .staged_bytes_max(1 << 20)
        .spare_segments_max(1)
        .maintenance(Maintenance::Inline)
}

impl Session {
    fn until(power_cut_at: u64) -> Self {
        let disk = SimIo::new(1);
        Self {
            power_cut_at,
            io: shared(&disk),
            disk,
            log: None,
            appended: Vec::new(),
            atomic: Vec::new(),
            acked: 0,
            cut: 0,
            ending_at: None,
            records_made: 0,
            segment_bytes: 4096,
        }
    }

    /// Runs until the power fails.
    fn live(&mut self, history: &str) {
        for step in history.split(", ") {
            let (what, number) = step.split_once(' ').unwrap_or((step, "1"));
            self.step(what, number.parse().expect("a number"));
            if self.disk.is_powered_off() {
                return;
            }
        }
    }

    fn step(&mut self, what: &str, number: u64) {
        match what {
            "short" => self.begin_after_short_runs(),
            "open" => self.open(),
            "append" => self.append(number, Durability::Durable),
            "weak" => self.append(1, Durability::Written),
            "atomic" => self.append_atomic(),
            "task" => self.task(),
            "checkpoint" => {
                self.cut = self.acked;
                let cut = Lsn::new(self.cut);
                self.machine().checkpoint(cut);
            }
            "mark" => {
                let batch = self.machine().take_watermark().expect("the log is idle");
                self.carry_out(batch);
            }
            "close" => {
                let batch = self.machine().take_close().expect("nothing is left to do");
                self.carry_out(batch);
                self.log = None;
            }
            "kill" => self.kill(),
            "fail" => self.disk.fail_sync_after(1),
            "end" => self.end_after(number),
            other => panic!("no step: {other}"),
        }
    }

    fn begin_after_short_runs(&mut self) {
        self.disk = after_short_runs();
        self.io = shared(&self.disk);
        (self.appended, self.acked) = (vec![b"job".to_vec(); RUNS as usize], RUNS);
        self.segment_bytes = 32 << 10;
        self.arm();
    }

    fn kill(&mut self) {
        self.log = None;
        self.disk.kill();
        self.arm();
    }

    /// The power fails at operation `power_cut_at`, in whichever session.
    fn arm(&self) {
        if self.power_cut_at > 0 {
            self.disk.cut_power_after(self.power_cut_at - self.disk.operations());
        }
    }

    fn end_after(&mut self, last: u64) {
        self.ending_at = Some(last);
        if truncate(&self.disk, Path::new(DIR), Lsn::new(last)).is_ok() {
            self.ended();
        }
    }

    fn ended(&mut self) {
        if let Some(last) = self.ending_at.take() {
            self.forget_behind(last);
            self.cut = self.cut.min(last);
        }
    }

    fn forget_behind(&mut self, last: u64) {
        self.appended.truncate(last as usize);
        self.atomic.retain(|batch| *batch.end() <= last);
        self.acked = last;
    }

    fn open(&mut self) {
        match Machine::open(&options().segment_bytes(self.segment_bytes), &self.io) {
            Ok(opened) => {
                self.check(&opened.recovery);
                self.forget_behind(opened.recovery.last_lsn().get());
                self.log = Some(opened);
            }
            Err(Error::Io { .. }) if self.disk.is_powered_off() => {}
            Err(error) => panic!("{error}"),
        }
    }

    fn machine(&mut self) -> &mut Machine {
        &mut self.log.as_mut().expect("open").machine
    }

    fn record(&mut self) -> Vec<u8> {
        self.records_made += 1;
        vec![self.records_made; PAYLOAD]
    }

    fn append(&mut self, records: u64, durability: Durability) {
        for _ in 0..records {
            let record = self.record();
            let lsn = self.machine().stage(1, &[&record], durability).expect("there is room");
            self.appended.push(record);
            assert_eq!(lsn.get(), self.appended.len() as u64);
        }
        self.flush();
    }

    fn append_atomic(&mut self) {
        let records: Vec<_> = (0..3).map(|_| self.record()).collect();
        let parts: Vec<_> = records.iter().map(|record| [&record[..]]).collect();
        let batch = parts.iter().map(|parts| (1, &parts[..]));
        let last = self.machine().stage_batch(batch, Durability::Durable).expect("there is room").get();
        self.atomic.push(last - 2..=last);
        self.appended.extend(records);
        self.flush();
    }

    fn flush(&mut self) {
        while self.log.is_some() && !self.disk.is_powered_off() {
            match self.machine().take_batch() {
                Take::Batch(batch) => self.carry_out(batch),
                Take::NeedsSegment => {
                    let task = self.machine().take_task_now().expect("a segment can be made");
                    self.run_task(&task);
                }
                Take::Nothing | Take::Busy => return,
            }
        }
    }

    fn carry_out(&mut self, mut batch: quorate_wal::Batch) {
        let written = batch.write().map_err(|e| ("write", e));
        let result = written.and_then(|()| batch.sync().map_err(|e| ("sync", e)));
        let failed = result.is_err();
        self.machine().completed(batch, result);
        self.acked = self.machine().marks().durable.get();
        if failed {
            self.log = None;
            if !self.disk.is_powered_off() {
                self.kill();
            }
        }
    }

    fn task(&mut self) {
        let task = self.machine().take_task().expect("the history says that one is due");
        self.run_task(&task);
    }

    fn run_task(&mut self, task: &quorate_wal::SegmentTask) {
        let done = task.run(&*self.io, DIR.as_ref());
        self.machine().task_completed(task, done);
    }

    /// This session, on another disk.
    fn on(&self, disk: SimIo) -> Self {
        Self {
            io: shared(&disk),
            disk,
            log: None,
            appended: self.appended.clone(),
            atomic: self.atomic.clone(),
            power_cut_at: 0,
            ..*self
        }
    }

    fn check(&self, recovery: &Recovery) {
        let last = recovery.last_lsn().get();
        assert!(last >= self.acked, "lost: durable up to {}, recovered up to {last}", self.acked);
        assert!(last <= self.appended.len() as u64, "phantoms up to {last}");
        assert!(recovery.oldest_lsn().get() <= self.cut + 1, "recycled too much");
        let split = self.atomic.iter().find(|batch| batch.contains(&last) && *batch.end() != last);
        assert_eq!(split, None, "an atomic batch was split at {last}");
        let mut expected = recovery.oldest_lsn().get();
        let replay = recovery.replay(recovery.oldest_lsn()).expect("the oldest is there");
        let read = replay.for_each::<Error>(|record| {
            assert_eq!(record.lsn.get(), expected);
            assert!(
                record.payload == self.appended[expected as usize - 1],
                "LSN {expected} is another record"
            );
            expected += 1;
            Ok(())
        });
        match read {
            Ok(()) => assert_eq!(expected, last + 1),
            Err(error) => assert!(self.disk.is_powered_off(), "{error}"),
        }
    }

    /// The power is back: the log must open, and continue.
    fn comes_back(mut self) {
        if let Some(last) = self.ending_at {
            // Refused, or all that stays and more; cutting again ends it.
            match Machine::open(&options(), &shared(&self.disk.fork(1))) {
                Ok(opened) => assert!(opened.recovery.last_lsn().get() >= last),
                Err(error) => assert!(matches!(error, Error::Missing { .. }), "{error}"),
            }
            let ending = options().recovery(RecoveryMode::TruncateAt(Lsn::new(last)));
            drop(Machine::open(&ending, &self.io).expect("cutting again ends it"));
            self.ended();
        }
        for _ in 0..2 {
            self.open();
            self.append(1, Durability::Durable);
            assert_eq!(self.acked, self.appended.len() as u64, "it goes on");
            self.kill();
        }
        self.read_by_position();
    }

    fn read_by_position(&self) {
        let (wal, recovery) = Wal::open(&options(), Arc::clone(&self.io)).expect("it was open before");
        self.check(&recovery);
        let found = wal.read_range(wal.oldest_lsn()..=wal.last_lsn(), usize::MAX).expect("it was replayed");
        let appended = &self.appended[wal.oldest_lsn().get() as usize - 1..];
        assert!(found.iter().map(|record| &record.payload).eq(appended), "a read returns other records");
    }
}

fn count(cell: &Cell<u64>) -> u64 {
    cell.set(cell.get() + 1);
    cell.get()
}

/// All histories; panics where a promise is broken.
#[cfg(feature = "mutants")]
pub fn run(explored: &Explored) {
    for (_, history) in HISTORIES {
        enumerate(history, explored);
    }
}

fn enumerate(history: &str, explored: &Explored) {
    let nested_one_in = number("WAL_NESTED").unwrap_or(NESTED_ONE_IN);
    for operation in 1.. {
        let mut session = Session::until(operation);
        session.arm();
        session.live(history);
        let over = !session.disk.is_powered_off();
        for state in session.disk.crash_states(CRASH_OPERATIONS_MAX) {
            state.end_faults();
            let nth = count(&explored.states);
            if nth.is_multiple_of(nested_one_in) {
                interrupt_recovery(&session, &state, explored);
            }
            session.on(state).comes_back();
        }
        if over {
            return;
        }
        count(&explored.operations);
    }
}

/// The power fails again, at each operation of the recovery.
fn interrupt_recovery(session: &Session, state: &SimIo, explored: &Explored) {
    for operation in 1.. {
        let mut again = session.on(state.fork(operation));
        again.disk.cut_power_after(operation);
        match session.ending_at {
            Some(last) => again.end_after(last),
            None => again.open(),
        }
        if !again.disk.is_powered_off() {
            return;
        }
        // What recovery had read is not acknowledged: the caller has not heard of it yet.
        let again = Session { log: None, ..again };
        for state in again.disk.crash_states(CRASH_OPERATIONS_MAX) {
            count(&explored.nested);
            session.on(state).comes_back();
        }
    }
}

#[test]
fn every_state_that_a_power_cut_can_leave_at_any_operation_recovers_what_was_acknowledged() {
    let mut total = (0, 0, 0);
    let histories = &HISTORIES[..size(1, HISTORIES.len())];
    for (name, history) in histories {
        let explored = Explored::default();
        enumerate(history, &explored);
        let (operations, states, nested) =
            (explored.operations.get(), explored.states.get(), explored.nested.get());
        println!("{operations:>4} operations {states:>6} states {nested:>7} nested  {name}");
        assert!(operations > 20 && states + nested > 500, "{name}: the history does next to nothing");
        total = (total.0 + operations, total.1 + states, total.2 + nested);
    }
    println!("{:>4} operations {:>6} states {:>7} nested  in all", total.0, total.1, total.2);
    if histories.len() == HISTORIES.len() {
        assert!(total.0 > 300 && total.1 > 4_000 && total.2 > 10_000, "{total:?}");
    }
}
