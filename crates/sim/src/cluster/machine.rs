//! The machine under a replica's process: its disk, its clock, and the inboxes of its shards.
//!
//! Events wait in an inbox, in their order, until the shard's next tick. A paused process has no ticks, and the first one
//! after the pause handles everything that has arrived meanwhile.
//!
//! If events cost time, a tick takes a limited number of them, and the next one begins only when their time has passed.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_node::{CrossShardMessage, Event, Shard};
use quorate_store::DiskError;
use quorate_types::failpoints::{self, Crash, Failpoints, Point, Seeds};
use quorate_types::{Mono, NodeId, Now};
use quorate_wal::testkit::SimIo;
use serde::{Deserialize, Serialize};

use super::capacity::{Capacity, transfer_time, weight};
use super::evicted::EvictedSiblings;
use super::tasks::{ShardId, Task, Work};
use super::{ClusterSpec, Storage, Tuning, node_id};
use crate::clocks::WallClock;
use crate::kernel::Kernel;
use crate::random::{Stream, Streams};

pub(super) const DIR: &str = "/data";
/// The most events in a tick if they cost time, as in a server.
pub(super) const TICK_EVENTS_MAX: u64 = 512;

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

pub(crate) struct Machine {
    k: usize,
    id: NodeId,
    tuning: Tuning,
    /// The number of starts of its process.
    incarnation: u64,
    /// The number of shards now, or at the next start.
    shards: usize,
    is_paused: bool,
    /// Whether it has crashed in a tick, and that is not yet handled.
    has_crashed: bool,
    /// One for each shard; empty while the process is down.
    inboxes: Vec<Inbox>,
    disk: SimIo,
    /// No sync or read ends before this.
    stalled_until: Mono,
    /// The latest end of all stalls. A sync that began in a long one ends neither with a shorter one that follows, nor with the faults.
    stalls_end: Mono,
    /// When the disk has written all that it was given, if it has a limited rate.
    written_at: Mono,
    /// What a slow disk adds to each sync and read.
    pub disk_delay: Duration,
    pub capacity: Capacity,
    /// Decides how long the disk takes.
    random: Stream,
    points: Points,
    pub wall: WallClock,
    pub evicted: EvictedSiblings,
}

/// Events for a shard's next tick.
#[derive(Default)]
struct Inbox {
    events: VecDeque<Event>,
    /// Whether a tick is scheduled.
    scheduled: bool,
    /// The shard's next timer.
    timer: Option<Mono>,
    /// When the time of its last tick has passed.
    busy_until: Mono,
}

/// The planned crash point and the rare branches of [`quorate_types::failpoints`].
#[derive(Default)]
struct Points {
    failpoints: Failpoints,
    moment: Moment,
    crashed_at: Option<Point>,
}

impl Machine {
    pub fn new(k: usize, streams: Streams, spec: &ClusterSpec) -> Machine {
        let seeds =
            Seeds { sites: streams.number("points", &[]), times: streams.number("points", &[k as u64]) };
        let failpoints = Failpoints::new(spec.tuning.rare_branches.then_some(seeds));
        Machine {
            k,
            id: node_id(k),
            tuning: spec.tuning.clone(),
            incarnation: 0,
            shards: spec.shards,
            is_paused: false,
            has_crashed: false,
            inboxes: Vec::new(),
            disk: SimIo::new(streams.number("disk", &[k as u64])),
            stalled_until: Mono(0),
            stalls_end: Mono(0),
            written_at: Mono(0),
            disk_delay: Duration::ZERO,
            capacity: Capacity::default(),
            random: streams.stream("sync", &[k as u64]),
            points: Points { failpoints, ..Points::default() },
            wall: WallClock::default(),
            evicted: EvictedSiblings::default(),
        }
    }

    pub fn id(&self) -> NodeId {
        self.id
    }

    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub fn shards(&self) -> usize {
        self.shards
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub fn has_crashed(&self) -> bool {
        self.has_crashed
    }

    pub fn disk(&self) -> &SimIo {
        &self.disk
    }

    pub fn stalls_end(&self) -> Mono {
        self.stalls_end
    }

    pub fn random(&mut self) -> &mut Stream {
        &mut self.random
    }

    pub fn set_shards(&mut self, shards: usize) {
        assert!(self.inboxes.is_empty(), "a running replica keeps its shards");
        self.shards = shards;
    }

    pub fn stall_until(&mut self, until: Mono) {
        (self.stalled_until, self.stalls_end) = (until, self.stalls_end.max(until));
    }

    pub fn on_start(&mut self, shards: &[Shard]) {
        self.incarnation += 1;
        self.inboxes = shards.iter().map(|s| Inbox { timer: s.next_timer(), ..Inbox::default() }).collect();
    }

    pub fn on_stop(&mut self) {
        (self.is_paused, self.has_crashed) = (false, false);
        self.inboxes.clear();
    }

    pub fn pause(&mut self) {
        self.is_paused = true;
    }

    pub fn resume(&mut self, kernel: &mut Kernel<Task>) {
        self.is_paused = false;
        for shard in 0..self.inboxes.len() {
            self.schedule_tick(kernel, shard, Duration::ZERO);
        }
    }

    /// Passes an event to a shard, unless the process is down.
    pub fn feed(&mut self, kernel: &mut Kernel<Task>, shard: usize, event: Event) {
        let (what, detail) = describe(&event);
        kernel.record(self.k, shard, what, detail);
        if !self.inboxes.is_empty() {
            self.inboxes[shard].events.push_back(event);
            self.schedule_tick(kernel, shard, Duration::from_micros(self.tuning.turn_us));
        }
    }

    /// Schedules a tick if events wait for one.
    pub fn schedule_tick(&mut self, kernel: &mut Kernel<Task>, shard: usize, after: Duration) {
        let inbox = &mut self.inboxes[shard];
        if !self.is_paused && !inbox.events.is_empty() && !std::mem::replace(&mut inbox.scheduled, true) {
            let at = inbox.busy_until.max(kernel.now() + after);
            kernel.at(at, self.task(Work::Tick { shard }));
        }
    }

    pub fn task(&self, work: Work) -> Task {
        Task::Process { k: self.k, incarnation: self.incarnation, work }
    }

    /// The events for a tick that begins now; `None` during a pause.
    pub fn begin_tick(&mut self, now: Mono, shard: usize) -> Option<impl Iterator<Item = Event>> {
        let inbox = &mut self.inboxes[shard];
        inbox.scheduled = false;
        if self.is_paused {
            return None;
        }
        let Some(event_us) = self.capacity.event_us else { return Some(inbox.events.drain(..)) };
        let (mut taken, mut events) = (0, 0);
        while let Some(event) = inbox.events.get(taken).filter(|_| events < TICK_EVENTS_MAX) {
            (taken, events) = (taken + 1, events + weight(event));
        }
        inbox.busy_until = now + Duration::from_micros(event_us * events);
        Some(inbox.events.drain(..taken))
    }

    /// The tick that has begun handles `more` events than it has taken: a request costs its time when it starts.
    pub fn add_to_tick(&mut self, shard: usize, more: i64) {
        let (inbox, event_ns) = (&mut self.inboxes[shard], 1_000 * self.capacity.event_us.unwrap_or(0));
        inbox.busy_until.0 = inbox.busy_until.0.saturating_add_signed(more * event_ns.cast_signed());
    }

    /// The tick that has begun at `now` has examined so many records.
    pub fn add_records_to_tick(&mut self, now: Mono, shard: usize, records: u64) {
        if let Some(record_ns) = self.capacity.record_ns {
            let busy_until = &mut self.inboxes[shard].busy_until;
            *busy_until = now.max(*busy_until) + Duration::from_nanos(records * record_ns);
        }
    }

    pub fn set_timer(&mut self, shard: usize, timer: Option<Mono>) {
        self.inboxes[shard].timer = timer;
    }

    /// The next timer of each shard that may run and has no scheduled tick.
    pub fn timers(&self) -> impl Iterator<Item = (ShardId, Mono)> {
        let idle = self.inboxes.iter().enumerate().filter(|(_, inbox)| !self.is_paused && !inbox.scheduled);
        idle.filter_map(|(shard, inbox)| Some(((self.k, shard), inbox.timer?.max(inbox.busy_until))))
    }

    /// Runs no more ticks after a crash that is not yet handled.
    pub fn stop_ticks(&mut self) {
        self.has_crashed = true;
        for inbox in &mut self.inboxes {
            (inbox.timer, inbox.scheduled) = (None, true);
        }
    }

    /// Drops the unhandled messages of a link.
    pub fn forget_link(&mut self, shard: usize, gone: quorate_node::LinkId) {
        if let Some(inbox) = self.inboxes.get_mut(shard) {
            inbox.events.retain(|event| !matches!(event, Event::Peer { link, .. } if *link == gone));
        }
    }

    /// Calls `body` with the crash point and rare branches of this replica. `None`: it crashed, and its disk has no
    /// power.
    pub fn with_points<R>(&mut self, body: impl FnOnce(&mut Machine) -> R) -> Option<R> {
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

    pub fn crash_at(&mut self, point: Point, nth: u64, moment: Moment) {
        let disk = self.disk.clone();
        let stop = Box::new(move || disk.power_off());
        self.points.moment = moment;
        self.points.failpoints.plan(Crash { at: point, nth, at_once: moment == Moment::There, stop });
    }

    pub fn take_crash_point(&mut self) -> Option<Point> {
        self.points.crashed_at.take()
    }

    pub fn point_count(&self, point: Point) -> u64 {
        self.points.failpoints.count(point)
    }

    /// Ends the faults of the disk, removes the crash point, and takes no more rare branches.
    pub fn clear_faults(&mut self) {
        self.points.failpoints.disable();
        (self.stalled_until, self.disk_delay) = (Mono(0), Duration::ZERO);
        self.disk.end_faults();
        // The log tries a full disk again after a second by the clock of the disk, which does not run by itself.
        self.disk.advance(Duration::from_secs(1));
    }
}

/// A loss that a replica has found on its disk.
#[derive(Clone, Debug)]
pub(crate) enum DiskEvent {
    /// It could not load a partition, and has stopped.
    LoadFailed(DiskError),
    /// It could not read a value.
    ValueLost,
    /// It has removed a record whose value no replica has.
    ValueGivenUp,
    /// It has set a damaged hint log aside.
    HintsSetAside,
}

/// What has happened to the nodes since the cluster's user last asked.
#[derive(Default)]
pub(super) struct Incidents {
    pub power_losses: Vec<usize>,
    pub log_failures: Vec<usize>,
    pub disk_events: Vec<(usize, DiskEvent)>,
    pub snapshots: Vec<super::Snapshot>,
}

/// Why a process can't go on.
pub(super) enum Exit {
    PowerLoss,
    LoadFailure,
}

/// All that a part of a process can reach while it works. It can't see other nodes, so it leaves the end of its process,
/// which they must notice, to the cluster: it sets `exit` and returns.
pub(crate) struct Host<'a> {
    pub(super) machine: &'a mut Machine,
    pub(super) kernel: &'a mut Kernel<Task>,
    pub(super) storage: &'a Storage,
    pub(super) incidents: &'a mut Incidents,
    pub(super) exit: Option<Exit>,
}

impl Host<'_> {
    pub fn k(&self) -> usize {
        self.machine.k
    }

    pub fn tuning(&self) -> &Tuning {
        &self.machine.tuning
    }

    pub fn now(&self) -> Now {
        Now { mono: self.kernel.now(), wall_ms: self.machine.wall.wall_ms(self.kernel.now()) }
    }

    pub fn feed(&mut self, shard: usize, event: Event) {
        self.machine.feed(self.kernel, shard, event);
    }

    pub fn feed_all(&mut self, event: impl Fn() -> Event) {
        (0..self.machine.shards).for_each(|shard| self.feed(shard, event()));
    }

    pub fn report(&mut self, event: DiskEvent) {
        self.incidents.disk_events.push((self.machine.k, event));
    }

    pub fn schedule(&mut self, after: Duration, work: Work) {
        self.kernel.at(self.kernel.now() + after, self.machine.task(work));
    }

    /// The disk is given `bytes` to write. Later operations wait for that, if it has a limited rate.
    pub fn occupy_disk(&mut self, bytes: usize) {
        if let Some(rate) = self.machine.capacity.disk_bytes_per_second {
            self.machine.written_at =
                self.machine.written_at.max(self.kernel.now()) + transfer_time(bytes, rate);
        }
    }

    /// Draws the time of a disk operation that begins now. A stall prolongs it.
    pub fn disk_time(&mut self, least_us: u64, spread_us: u64) -> Duration {
        let (now, takes_us) = (self.kernel.now(), least_us + self.machine.random.below(spread_us));
        let Machine { written_at, disk_delay, stalled_until, .. } = *self.machine;
        (now.max(written_at) + Duration::from_micros(takes_us) + disk_delay).max(stalled_until).since(now)
    }

    pub fn sync_time(&mut self) -> Duration {
        let Tuning { sync_us_least, sync_us_most, .. } = self.machine.tuning;
        self.disk_time(sync_us_least, sync_us_most - sync_us_least + 1)
    }

    /// Whether the machine has no power. If so, the caller must return without further effects.
    pub fn detect_power_loss(&mut self) -> bool {
        if self.machine.disk.is_powered_off() {
            self.exit = Some(Exit::PowerLoss);
        }
        self.exit.is_some()
    }

    /// Calls `work` with the machine's crash points. Returns `None` if it has lost power.
    pub fn on_disk<R>(&mut self, work: impl FnOnce() -> R) -> Option<R> {
        let result = self.machine.with_points(|_| work());
        self.machine.crash_now();
        if self.detect_power_loss() { None } else { result }
    }
}

/// The kind and the details of an event for the trace. The content of messages is in the trace as the hash of their
/// frame.
fn describe(event: &Event) -> (&'static str, [u64; 2]) {
    match event {
        Event::Request { origin, .. } => ("request", [origin.session.0, origin.number]),
        Event::TracedRequest(traced) => ("traced request", [traced.origin.session.0, traced.origin.number]),
        Event::SessionClosed { session } => ("session closed", [session.0, 0]),
        Event::ConnectionClosed { connection } => ("connection closed", [*connection, 0]),
        Event::LinkUp { link, peer, .. } => ("link up", [link.0, peer.generation.0]),
        Event::LinkDown { link, why } => ("link down", [link.0, hash_text(why)]),
        Event::DialFailed { peer, why } => ("dial failed", [u64::from(peer.0), hash_text(why)]),
        Event::Peer { link, .. } => ("peer", [link.0, 0]),
        Event::Logged { through } => ("logged", [*through, 0]),
        Event::LogFailed => ("log failed", [0, 0]),
        Event::DiskFull(is_full) => ("disk full", [u64::from(*is_full), 0]),
        Event::HintsStored { target, settled, refused, backlog } => {
            ("hints stored", [u64::from(target.0) << 32 | settled << 16 | refused, backlog.durable])
        }
        Event::HintsFound { target, backlog } => ("hints found", [u64::from(target.0), backlog.durable]),
        Event::HintPage { target, hints } => ("hint page", [u64::from(target.0), hints.len() as u64]),
        Event::HintPageFailed { target } => ("hint page failed", [u64::from(target.0), 0]),
        Event::Fetched(fetched) => ("fetched", [fetched.ticket().0, 0]),
        Event::Runs(runs) => ("runs", [runs.checkpoint(), 0]),
        Event::CrossShard { shard, message } => match &**message {
            CrossShardMessage::Truncation(message) => ("sibling", [*shard as u64, message.kind() as u64]),
            _ => ("standing", [0, 0]),
        },
        Event::Seed(_) => ("standing", [0, 0]),
        Event::TopologySaved { number } => ("topology saved", [*number, 0]),
        Event::Executed(_) => ("executed", [0, 0]),
        Event::SnapshotEnded(order) => ("snapshot ended", [order.deletion.id.1, 0]),
        Event::Tick => ("tick", [0, 0]),
        Event::Drain(drain) => ("drain", [*drain as u64, 0]),
    }
}

fn hash_text(why: &impl std::fmt::Display) -> u64 {
    xxhash_rust::xxh3::xxh3_64(why.to_string().as_bytes())
}
