//! Failpoints: named places in production code where the simulator crashes a replica or forces a rare branch.
//!
//! ```text
//! crash_point!("checkpoint.manifest_published");       nothing after this line runs
//! if rarely!("checkpoint.small_slice") { … }           a path that is allowed, and rare
//! ```
//!
//! Invariants:
//! - outside [`with_failpoints`], which only the simulator calls, a failpoint costs one load of a thread-local flag;
//! - every failpoint is in the table below; an unknown name does not compile;
//! - both sides of a rare branch are correct: taking it never violates a guarantee.
//!
//! A site of a rare branch is active in a quarter of the seeds, and then fires a quarter of the time.
//! Source: FoundationDB's BUGGIFY (Zhou et al., SIGMOD 2021).

use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// A failpoint: an index into the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point(u8);

/// The effect of a failpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The replica crashes.
    Crash,
    /// The replica takes a rare branch.
    Rare,
}

use Kind::{Crash as C, Rare as R};

/// All failpoints: name, kind, and the state at a crash or the effect of a rare branch.
const TABLE: &[(&str, Kind, &str)] = &[
    ("write.stamped", C, "a write has its timestamp, and is not sent"),
    ("write.sent", C, "a write is sent to its replicas, our own copy is not in the log"),
    ("write.queued", C, "our own copy of a write is about to be logged"),
    ("write.applied", C, "a write is durable and applied, and not acknowledged"),
    ("write.acked", C, "an acknowledgement came, its client is not answered"),
    ("write.given_up", C, "the deadline of a write passed, its hints are not stored"),
    ("peer.queued", C, "a peer's write is about to be logged"),
    ("peer.acks_sent", C, "acknowledgements are sent"),
    ("peer.read", C, "a peer's read is answered"),
    ("log.durable", C, "records are durable, and not applied"),
    ("clock.ceiling_logged", C, "a ceiling of the clock is about to be logged"),
    ("clock.ceiling_durable", C, "a ceiling is durable, the writes that wait for it are not stamped"),
    ("clock.followed", C, "the clock followed a peer's stamp"),
    ("read.repair_sent", C, "a read has sent its repairs"),
    ("read.winner_asked", C, "a read asks for the value after a newer digest"),
    ("linearizable.asked", C, "the first phase of a LINEARIZABLE write has asked"),
    ("linearizable.known", C, "a majority returned their versions, and nothing is stamped"),
    ("linearizable.second", C, "the second phase begins"),
    ("link.up", C, "a link to a peer is up"),
    ("link.lost", C, "a link was lost, with its messages in flight"),
    ("hint.taken", C, "a hint was taken, and is not in its log"),
    ("hint.staged", C, "a hint is in its log, and not synced"),
    ("hint.synced", C, "hints are synced, and do not count yet"),
    ("hint.progress", C, "delivery progress is in the hint log, which is not truncated"),
    ("handoff.page_read", C, "a page of hints was read, nothing of it is sent"),
    ("handoff.page_sent", C, "a page of hints is in flight"),
    ("handoff.hint_settled", C, "a hint was acknowledged or failed"),
    ("handoff.page_done", C, "a page was delivered, its hints are not deleted"),
    ("checkpoint.begun", C, "a checkpoint begins"),
    ("checkpoint.part_begun", C, "the file of a run is created"),
    ("checkpoint.slice", C, "a bucket of a run is written"),
    ("checkpoint.part_synced", C, "a run is synced"),
    ("checkpoint.log_synced", C, "the log is synced up to the replay point"),
    ("checkpoint.parts_named", C, "the name of a run is synced, no manifest names it"),
    ("checkpoint.published", C, "the manifest is replaced, the log is not truncated"),
    ("checkpoint.log_cut", C, "the log is truncated, replaced files still exist"),
    ("checkpoint.swept", C, "replaced files are gone"),
    ("start.surveyed", C, "a start has read identity and manifest"),
    ("start.checkpoint_loaded", C, "the checkpoint is loaded, the log is not open"),
    ("start.log_opened", C, "the log is open, and not replayed"),
    ("start.log_replayed", C, "the log is replayed, the new generation is not durable"),
    ("start.published", C, "the new generation is durable, the node does not serve yet"),
    ("handoff.small_page", R, "a page of hints has one hint"),
    ("handoff.repeats", R, "a hint that was delivered is sent again"),
    ("hint.read_from_disk", R, "recent hints are not kept in memory, and read from their log"),
    ("link.batch_of_one", R, "a batch of writes is closed at its first"),
    ("link.closed", R, "a link is closed after a batch"),
    ("peer.overloaded", R, "a peer's write is refused as if too many waited"),
    ("write.overloaded", R, "a client's write is refused as if too many hints waited"),
    ("read.as_task", R, "a read that could be direct gets a task from the start"),
    ("read.digests_only", R, "one replica more is asked for a digest, however small the value"),
    ("read.hedged_at_once", R, "a read is hedged without delay"),
    ("linearizable.late", R, "the stamp of a LINEARIZABLE write comes too late"),
    ("checkpoint.small_slice", R, "a block of a run has one entry"),
    ("truncation.queued", C, "a truncation is about to be logged"),
    ("truncation.applied", C, "a truncation is durable and applied, and not announced"),
    ("topology.promised", C, "a promise for the next topology is in memory, not on the disk"),
    ("topology.accepted", C, "a step to the next topology is accepted in memory, not on the disk"),
    ("topology.adopted", C, "the next topology is decided, and nothing of it is on the disk"),
    ("transfer.pulled", C, "a bucket is pulled from one more replica"),
    ("transfer.durable", C, "a bucket is pulled from all replicas and durable, and that is not reported"),
    ("move.finishing", C, "the step that ends a move is about to be proposed"),
    ("handover.drop_queued", C, "the drop of a bucket is about to be logged"),
    ("change.promised", C, "a promise is durable, and not answered"),
    ("change.accepted", C, "a proposal is durable and applied, and not answered"),
    ("change.decided", C, "a majority has accepted a proposal; its clients are not answered"),
    ("transaction.laid", C, "all intents of a transaction are laid, and not checked"),
    ("transaction.checked", C, "a transaction has passed its check, and its commit is not sent"),
    ("transaction.committed", C, "the commit of a transaction has ended, and no intent is resolved"),
    ("handover.dropped", C, "the drop of a bucket is durable and applied"),
    ("merge.written", C, "the run of a merge is synced, no manifest names it"),
    ("merge.published", C, "the manifest names the run of a merge, its inputs still exist"),
    ("store.floor", C, "a bucket is dropped or rewritten, no run says so"),
    ("store.loaded", C, "a partition is loaded, its part of the log is not replayed"),
    ("store.pending", R, "a value is evicted just before it is read"),
    ("store.compression", R, "a shard switches the compression of its values in memory on or off"),
    ("store.small_piece", R, "a merge or a start reads only the next few entries of a bucket"),
    ("range.small_page", R, "a shard returns only a few keys and bytes of a range"),
    ("erasure.hints_erased", C, "an erasure has erased the hint logs, and not the log"),
    ("erasure.log_continued", C, "the log continues in a clean segment, the others still exist"),
    ("erasure.log_erased", C, "the log is erased, the runs are not"),
    ("erasure.runs_erased", C, "the runs are erased, the time of the erasure is not stored"),
    ("merge.impatient", R, "merges and samples of runs do not wait until checkpoints have paused"),
    ("serial.commit_waits", R, "a commit waits for the puts of earlier writes, although those are small"),
    ("transaction.finished_early", R, "a finisher starts without giving the coordinator time"),
];

impl Point {
    /// How many there are.
    pub const COUNT: usize = TABLE.len();

    /// All points, in the order of the table.
    pub fn all() -> impl Iterator<Item = Point> {
        (0..Self::COUNT).map(|at| Point(at as u8))
    }

    /// The point of this name.
    ///
    /// # Panics
    /// If there is none: where it is a constant, the build fails.
    pub const fn named(name: &str) -> Point {
        let mut at = 0;
        while at < TABLE.len() {
            if same(TABLE[at].0.as_bytes(), name.as_bytes()) {
                return Point(at as u8);
            }
            at += 1;
        }
        panic!("a point that is not in the table")
    }

    /// The point of this name, if there is one.
    pub fn find(name: &str) -> Option<Point> {
        Self::all().find(|point| point.name() == name)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        TABLE[usize::from(self.0)].0
    }

    /// Its kind.
    pub fn kind(self) -> Kind {
        TABLE[usize::from(self.0)].1
    }

    /// The state at a crash, or the effect of a rare branch.
    pub fn description(self) -> &'static str {
        TABLE[usize::from(self.0)].2
    }
}

const fn same(a: &[u8], b: &[u8]) -> bool {
    match (a, b) {
        ([x, a @ ..], [y, b @ ..]) => *x == *y && same(a, b),
        _ => a.is_empty() && b.is_empty(),
    }
}

/// A place where a simulated replica may crash. Does nothing in production.
#[macro_export]
macro_rules! crash_point {
    ($name:literal) => {{
        const POINT: $crate::failpoints::Point = $crate::failpoints::Point::named($name);
        $crate::failpoints::pass(POINT);
    }};
}

/// Whether the simulator forces this rare branch. False in production.
#[macro_export]
macro_rules! rarely {
    ($name:literal) => {{
        const POINT: $crate::failpoints::Point = $crate::failpoints::Point::named($name);
        $crate::failpoints::fires(POINT)
    }};
}

thread_local! {
    static ON: Cell<bool> = const { Cell::new(false) };
    static ACTIVE: RefCell<Failpoints> = RefCell::default();
}

/// Implements [`crash_point!`].
#[inline]
pub fn pass(at: Point) {
    if ON.get() {
        reached(at);
    }
}

/// Implements [`rarely!`].
#[inline]
pub fn fires(at: Point) -> bool {
    ON.get() && ACTIVE.with_borrow_mut(|failpoints| failpoints.fires(at))
}

#[cold]
fn reached(at: Point) {
    if let Some(crash) = ACTIVE.with_borrow_mut(|failpoints| failpoints.reach(at)) {
        // Stop first, so that destructors have no visible effects during unwinding.
        (crash.stop)();
        resume_unwind(Box::new(Crashed { at }));
    }
}

/// A replica crashed at a failpoint; nothing after it ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crashed {
    /// Where.
    pub at: Point,
}

/// A planned crash.
pub struct Crash {
    /// Where.
    pub at: Point,
    /// At which hit from now, counted from 1.
    pub nth: u64,
    /// Crash immediately. Otherwise it is recorded ([`Failpoints::take_noted`]) and the driver crashes later.
    pub at_once: bool,
    /// Disconnects the replica from the simulation; called at the failpoint.
    pub stop: Box<dyn Fn()>,
}

impl fmt::Debug for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Crash").field("at", &self.at).field("nth", &self.nth).finish_non_exhaustive()
    }
}

/// The failpoint settings and hit counts of one replica.
#[derive(Debug, Default)]
pub struct Failpoints {
    passed: Vec<u64>,
    fired: Vec<u64>,
    /// `None`: rare branches are disabled.
    seeds: Option<Seeds>,
    crash: Option<Crash>,
    noted: Option<Point>,
}

/// The random seeds of rare branches.
#[derive(Clone, Copy, Debug)]
pub struct Seeds {
    /// Which sites are active: the same for all replicas of a run.
    pub sites: u64,
    /// When they fire: different for each replica.
    pub times: u64,
}

impl Failpoints {
    /// No crash is planned yet; rare branches are enabled if there are `seeds`.
    pub fn new(seeds: Option<Seeds>) -> Failpoints {
        let counts = || vec![0; Point::COUNT];
        Failpoints { passed: counts(), fired: counts(), seeds, ..Failpoints::default() }
    }

    /// Plans a crash, replacing an earlier plan.
    pub fn plan(&mut self, crash: Crash) {
        self.crash = Some(crash);
    }

    /// Disables crashes and rare branches.
    pub fn disable(&mut self) {
        (self.crash, self.seeds, self.noted) = (None, None, None);
    }

    /// Takes the failpoint of a deferred crash.
    pub fn take_noted(&mut self) -> Option<Point> {
        self.noted.take()
    }

    /// How often this point was passed, or this rare branch taken.
    pub fn count(&self, point: Point) -> u64 {
        let counts = if point.kind() == C { &self.passed } else { &self.fired };
        counts[usize::from(point.0)]
    }

    /// Counts a hit and returns the crash, if one is due immediately.
    fn reach(&mut self, at: Point) -> Option<Crash> {
        self.passed[usize::from(at.0)] += 1;
        let crash = self.crash.take_if(|crash| {
            crash.nth = crash.nth.saturating_sub(u64::from(crash.at == at));
            crash.at == at && crash.nth == 0
        })?;
        if !crash.at_once {
            self.noted = Some(at);
        }
        crash.at_once.then_some(crash)
    }

    /// Each draw depends only on the site and its hit count.
    #[inline]
    fn fires(&mut self, at: Point) -> bool {
        let site = usize::from(at.0);
        self.passed[site] += 1;
        let Some(Seeds { sites, times }) = self.seeds else { return false };
        let active = mix(sites, site as u64).is_multiple_of(4);
        let fires = active && mix(mix(times, site as u64), self.passed[site]).is_multiple_of(4);
        self.fired[site] += u64::from(fires);
        fires
    }
}

/// Source: Steele, Lea and Flood, Fast Splittable Pseudorandom Number Generators (OOPSLA 2014).
fn mix(seed: u64, number: u64) -> u64 {
    let mut bits = seed ^ number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (bits ^ (bits >> 31)) >> 7
}

/// Calls `body` with `failpoints` active in this thread.
///
/// # Errors
/// It crashed at a failpoint. Other panics propagate.
pub fn with_failpoints<R>(failpoints: &mut Failpoints, body: impl FnOnce() -> R) -> Result<R, Crashed> {
    let outer = ACTIVE.replace(std::mem::take(failpoints));
    let was_on = ON.replace(true);
    let ended = catch_unwind(AssertUnwindSafe(body));
    ON.set(was_on);
    *failpoints = ACTIVE.replace(outer);
    ended.map_err(|panic| match panic.downcast::<Crashed>() {
        Ok(crashed) => *crashed,
        Err(other) => resume_unwind(other),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SENT: Point = Point::named("write.sent");

    /// An immediate crash at `SENT`.
    fn crash(nth: u64) -> Crash {
        Crash { at: SENT, nth, at_once: true, stop: Box::new(|| {}) }
    }

    #[test]
    fn names_are_unique_and_say_where_they_are() {
        let names: std::collections::BTreeSet<_> = Point::all().map(Point::name).collect();
        assert_eq!(names.len(), Point::COUNT);
        assert!(Point::all().all(|point| Point::find(point.name()) == Some(point)));
        assert!(names.iter().all(|name| name.split('.').count() == 2), "{names:?}");
    }

    #[test]
    fn inactive_failpoints_do_nothing() {
        crash_point!("write.sent");
        assert!(!rarely!("handoff.small_page"));
    }

    #[test]
    fn the_nth_hit_calls_stop_and_nothing_after_it_runs() {
        let mut failpoints = Failpoints::new(None);
        let stopped = std::rc::Rc::new(Cell::new(false));
        let seen = std::rc::Rc::clone(&stopped);
        failpoints.plan(Crash { stop: Box::new(move || seen.set(true)), ..crash(3) });
        let mut done = 0;
        let ended = with_failpoints(&mut failpoints, || {
            for _ in 0..9 {
                crash_point!("write.sent");
                done += 1;
            }
        });
        assert_eq!((ended, done, stopped.get()), (Err(Crashed { at: SENT }), 2, true));
        assert_eq!(with_failpoints(&mut failpoints, || crash_point!("write.sent")), Ok(()), "once");
        assert_eq!(failpoints.count(SENT), 4);
    }

    #[test]
    fn a_deferred_crash_is_recorded() {
        let mut failpoints = Failpoints::new(None);
        failpoints.plan(Crash { at_once: false, ..crash(1) });
        assert_eq!(with_failpoints(&mut failpoints, || crash_point!("write.sent")), Ok(()));
        assert_eq!((failpoints.take_noted(), failpoints.take_noted()), (Some(SENT), None));
    }

    #[test]
    fn other_panics_propagate_and_deactivate_the_failpoints() {
        let mut failpoints = Failpoints::new(None);
        let panicked =
            catch_unwind(AssertUnwindSafe(|| with_failpoints(&mut failpoints, || panic!("a bug"))));
        assert!(panicked.is_err());
        crash_point!("write.sent");
        assert_eq!(failpoints.count(SENT), 0, "they were no longer active");
    }

    #[test]
    fn a_site_is_active_in_a_quarter_of_the_seeds_and_fires_a_quarter_of_the_time() {
        let (mut active, mut fired, of) = (0, 0, 400);
        for seed in 0..of {
            let mut failpoints = Failpoints::new(Some(Seeds { sites: seed, times: !seed }));
            let times =
                with_failpoints(&mut failpoints, || (0..100).filter(|_| rarely!("link.closed")).count())
                    .unwrap();
            active += usize::from(times > 0);
            fired += times;
        }
        assert!((of as usize / 5..of as usize / 3).contains(&active), "active in {active} of {of}");
        assert!((active * 20..active * 30).contains(&fired), "fired {fired} of {}", active * 100);
    }
}
