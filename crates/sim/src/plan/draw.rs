//! A plan from a seed. The seed draws its [features](super::features), and each stage that applies adds its steps or settings.
//!
//! Each stage has a random stream of its own. A stage sees what the earlier ones have drawn, and uses any keyspace that exists by then.
//! So the stages of ordinary keyspaces come before those that add other kinds.

use super::absences::Meanwhile;
use super::features::Feature::{
    Absence, Atomic, Backlog, Burst, Busy, Cache, Calm, Changes, ColdValues, Conversion, Crashes,
    Datacenters, DefaultTtl, Erasure, Eviction, Faults, FewPartitions, FullDisks, FullMemory, Lasting,
    LateCoordinators, LazySync, Linearizable, Notifications, Older, Ordered, Ordinary, Redis, Repair,
    Restore, Returns, Reuse, RollingRestart, Serial, Sessions, Splits, Transactions, Truncations, Undelete,
    Watchers,
};
use super::features::{Feature, Features, Forced};
use super::{
    Action, Change, Fault, LinkConditions, Plan, SerialClients, SerialKind, Step, absences, atomic, backlogs,
    bursts, cache, changes, combinations, conversions, crash_points, datacenters, disks, inspections,
    lasting, ordered, ordinary, programs, random_faults, redis, relays, returns, reuse, serial, sessions,
    splits, storage, transactions, upgrades, watches,
};
use crate::clocks::ClockError;
use crate::cluster::{Cluster, ClusterSpec, KeyspaceKind, KeyspaceSpec, ReadRepairPolicy, Tuning};
use crate::kernel::Order;
use crate::random::{Stream, Streams, pick};

/// The fixed parameters of a random plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// How long clients ask and faults happen, virtual milliseconds.
    pub run_ms: u64,
    /// Nodes; `None`: drawn.
    pub nodes: Option<usize>,
}

impl Default for Shape {
    fn default() -> Shape {
        Shape { run_ms: 9_000, nodes: None }
    }
}

/// Adds steps or settings to a plan.
type Stage = fn(&mut Stream, &mut Plan, Features);

/// Declares the stages in their order. Each has the name of its random stream, the features that it needs, and those that prevent it.
macro_rules! stages {
    ($($name:literal [$($with:ident)* $(! $without:ident)*] $stage:expr,)*) => {
        const STAGES: &[(&str, &[Feature], &[Feature], Stage)] = &[$(($name, &[$($with),*], &[$($without),*], $stage)),*];
    };
}

/// The stage that calls a function which does not depend on other features.
macro_rules! call {
    ($function:path) => {
        |draw, plan, _| $function(draw, plan)
    };
}

stages! {
    "data centres" [Datacenters] |draw, plan, features| {
        datacenters::layout(draw, plan);
        // docs/queues.md: "With copies in several data centres, it needs `home = none`."
        plan.datacenters.home.take_if(|_| features.has_one_of(&[Serial, Conversion]));
    },
    "replicas of a lasting fault" [Lasting] call!(lasting::cluster),
    "rare branches" [] |draw, plan, _| plan.cluster.tuning.rare_branches = !draw.one_in(3),
    "lazy start" [] call!(storage::lazy_start),
    "linearizable" [Linearizable] call!(ordinary::linearizable),
    "settings for serial keyspaces" [!Absence] serial_settings,
    "keyspaces of an absence" [Absence] call!(absences::keyspaces),
    "only a serial keyspace" [Serial !Ordinary] serial_keyspace,
    "faults" [Faults] random_faults::throughout,
    "crash points" [Crashes] crashes_at_points,
    "traps" [Ordinary] call!(combinations::combinations),
    "clients" [Ordinary] call!(ordinary::asks),
    "checkpoints" [] call!(storage::checkpoints),
    "duplicates" [] call!(ordinary::again),
    "long stalls" [Faults] call!(disks::long_stalls),
    "inspections" [Ordinary] call!(inspections::inspections),
    "truncations" [Truncations] call!(inspections::truncations),
    "two phases" [Ordinary Faults] call!(combinations::two_phases),
    "duplicate acks" [Ordinary Faults] call!(combinations::duplicate_acks),
    "atomic" [Atomic] call!(atomic::requests),
    "quorum puts" [Atomic] call!(atomic::quorum_puts),
    "relays" [Ordinary] call!(relays::relays),
    "slow changes" [Atomic] call!(relays::slow_changes),
    "changes around truncations" [Truncations] call!(atomic::around_truncations),
    "slow truncation" [Truncations Faults] call!(combinations::slow_truncation),
    "programs" [Ordinary] call!(programs::requests),
    "busy clients" [Busy] call!(ordinary::busy),
    "repair" [Repair !Serial !Conversion !Absence] call!(ordinary::repair),
    "repair between data centres" [Datacenters] call!(datacenters::rarer_repair),
    "changes" [Changes !Datacenters] call!(changes::changes),
    "changes of data centres" [Datacenters] call!(datacenters::changes),
    "writes during moves" [Ordinary] call!(combinations::writes_during_moves),
    "sessions" [Sessions] call!(sessions::requests),
    "purged siblings" [Sessions ColdValues Repair Faults !Changes] call!(sessions::purged_siblings),
    "levels in data centres" [Datacenters] call!(datacenters::levels),
    "cold values" [ColdValues] call!(storage::cold_values),
    "erasures" [Erasure] call!(storage::erasures),
    "few partitions" [FewPartitions] call!(storage::few_partitions),
    "rotten hints" [Crashes Ordinary] call!(disks::rotten_hints),
    "redis clients" [Redis] call!(redis::clients),
    "serial keyspace" [Serial Ordinary] serial_keyspace,
    "serial clients" [Serial !Backlog] call!(serial::clients),
    "sets and streams" [Serial !Backlog] call!(serial::collection_clients),
    "small cache of the runner" [Serial !Backlog !Datacenters !Lasting] call!(serial::small_cache),
    "flushes to undo" [Undelete Serial !Backlog] |_, plan, _| {
        plan.add_serial_clients(0, SerialClients::new(2_000, vec![SerialKind::Flushes]));
    },
    "small journal" [Backlog] call!(backlogs::small_journal),
    "jobs" [Backlog] call!(backlogs::jobs),
    "clients beside jobs" [Backlog] call!(backlogs::clients),
    "eviction" [Eviction] call!(serial::eviction),
    "lowered quota" [Eviction Faults] call!(serial::lowered_quota),
    "permanent keys" [Eviction !Backlog !Datacenters] call!(serial::permanent_keys),
    "clocks of a serial keyspace" [Serial Faults] call!(serial::clocks),
    "checkpoints and purges for watchers" [Watchers] call!(watches::checkpoints_and_purges),
    "watched writes" [Watchers Ordinary] call!(watches::writes),
    "watchers" [Watchers] call!(watches::watchers),
    "cache" [Cache] call!(cache::clients),
    "default time to live" [DefaultTtl] |_, plan, _| {
        let others = plan.cluster.keyspaces.iter_mut().filter(|space| !space.kind.is_serial());
        others.for_each(|space| space.default_ttl = true);
    },
    "burst" [Burst] call!(bursts::burst),
    "rates" [Burst] call!(bursts::rates),
    "keyspace that becomes serial" [Conversion] call!(conversions::keyspace),
    "attempts to convert" [Conversion] call!(conversions::attempts),
    "replicas of an added keyspace" [Changes !Datacenters] call!(changes::of_added_keyspace),
    "copies of an added keyspace" [Changes Datacenters] call!(datacenters::of_added_keyspace),
    "ordered keyspaces" [Ordered] call!(ordered::keyspaces),
    "ordered rows" [Ordered] call!(ordered::rows),
    "range clients" [Ordered] call!(ordered::clients),
    "keyspaces of one name" [Reuse] reuse::keyspaces,
    "entries for that name" [Reuse] call!(reuse::entries),
    "transactions" [Transactions] call!(transactions::clients),
    "constant writes" [Transactions !Faults !LateCoordinators] call!(transactions::constant_writes),
    "faults around changes" [Faults] random_faults::around_changes,
    "full disks" [FullDisks] call!(disks::full_disks),
    "no faults" [!Faults] |_, plan, _| remove_faults_and_small_limits(plan),
    "fast machines" [Faults !Burst] call!(relays::fast_machines),
    "cuts between data centres" [Datacenters !Absence !Calm] call!(datacenters::cuts),
    "rolling restart" [RollingRestart] call!(watches::rolling_restart),
    "lasting fault" [Lasting] lasting_fault,
    "quick purges" [Absence] call!(absences::quick_purges),
    "absence" [Absence] absence,
    "late coordinators" [LateCoordinators] call!(transactions::late_coordinators),
    "splits" [Splits] call!(splits::cuts),
    "full memory" [FullMemory] call!(storage::full_memory),
    "older nodes" [Older] call!(upgrades::older_nodes),
    "no changes" [Calm] |_, plan, _| plan.steps.retain(|step| !matches!(step.act, Action::Change { .. })),
    "restore" [Restore] |_, plan, _| plan.restore = true,
    "returns" [Returns] returns::one,
    "one lost disk" [] keep_a_majority_of_disks,
    "distance of a serial keyspace" [Serial Datacenters] call!(serial::distance),
    "deadlines and levels" [] call!(ordinary::reconcile),
    "late attempts" [Atomic Faults] call!(atomic::late_attempts),
    "deferred checkpoints" [] call!(storage::deferred_checkpoints),
}

impl Plan {
    /// The plan of a seed.
    pub fn draw(seed: u64, shape: Shape) -> Plan {
        Plan::draw_with(seed, shape, Forced::default())
    }

    /// A plan with some `forced` features.
    pub fn draw_with(seed: u64, shape: Shape, forced: Forced) -> Plan {
        let streams = Streams::new(seed);
        let cluster = cluster(&mut streams.stream("plan: cluster", &[]), shape);
        let mut plan = Plan { seed, run_ms: shape.run_ms, cluster, ..Plan::default() };
        let features = Features::draw(&mut streams.stream("features", &[]), shape, forced);
        if features.has(Splits) {
            splits::cluster(&mut plan, shape.nodes);
        }
        for (name, with, without, stage) in STAGES {
            if with.iter().all(|feature| features.has(*feature)) && !features.has_one_of(without) {
                stage(&mut streams.stream(name, &[]), &mut plan, features);
            }
        }
        plan.steps.sort_by_key(|step| step.at_ms);
        plan
    }

    pub(super) fn add_fault(&mut self, at_ms: u64, fault: Fault) {
        self.steps.push(Step { at_ms, act: Action::Fault(fault) });
    }

    /// Gives all links their usual conditions, and sets all clocks right.
    pub(super) fn reset_links_and_clocks(&mut self, at_ms: u64) {
        self.add_fault(at_ms, Fault::Weather(LinkConditions::default()));
        for node in 1..=self.cluster.nodes {
            self.add_fault(at_ms, Fault::Clock { node, error: ClockError::None });
        }
    }

    /// For 400 ms, all that node `from` sends arrives after `delay_ms`.
    pub(super) fn delay_links_from(&mut self, from: usize, at_ms: u64, delay_ms: u64) {
        let slow = LinkConditions { least_us: 1_000 * delay_ms, ..LinkConditions::default() };
        for to in 1..=self.cluster.nodes {
            let link = |weather| Fault::Link { from, to, weather };
            self.add_fault(at_ms, link(slow));
            self.add_fault(at_ms + 400, link(LinkConditions::default()));
        }
    }

    /// The keyspace that is serial, or else the last one, which may become serial, be a cache, or have siblings.
    pub(super) fn added_keyspace(&self) -> usize {
        self.serial_space().unwrap_or(self.cluster.keyspaces.len() - 1)
    }

    pub(crate) fn random_node(&self, draw: &mut Stream) -> usize {
        1 + draw.below(self.cluster.nodes as u64) as usize
    }
}

fn cluster(draw: &mut Stream, shape: Shape) -> ClusterSpec {
    let drawn = pick(draw, &[3, 4, 4, 4, 5]);
    let nodes = shape.nodes.unwrap_or(drawn);
    let spaces = pick(draw, &[1, 1, 2, 3]);
    ClusterSpec {
        nodes,
        shards: pick(draw, &[1, 2, 2]),
        order: pick(draw, &[Order::Random, Order::Random, Order::Random, Order::Arrival, Order::Reverse]),
        tuning: tuning(draw),
        keyspaces: (0..spaces).map(|i| keyspace(draw, i, nodes)).collect(),
    }
}

fn keyspace(draw: &mut Stream, number: usize, nodes: usize) -> KeyspaceSpec {
    let (blocking, background) = (ReadRepairPolicy::Blocking, ReadRepairPolicy::Background);
    KeyspaceSpec {
        name: if number == 0 { "default".to_owned() } else { format!("space-{number}") },
        n: pick(draw, &[1, 2, 3, 3, 3, 3, 4]).min(nodes),
        read_repair: pick(draw, &[blocking, blocking, background, ReadRepairPolicy::Off]),
        hinted_handoff: !draw.one_in(5),
        ..KeyspaceSpec::default()
    }
}

fn tuning(draw: &mut Stream) -> Tuning {
    let usual = Tuning::default();
    let (small_sessions, small_links) = (draw.one_in(4), draw.one_in(4));
    let or = |small: bool, least: usize, usual: usize| if small { least } else { usual };
    Tuning {
        wal_segment_bytes: pick(draw, &[64 << 10, 64 << 10, 256 << 10, 1 << 20]),
        hint_segment_bytes: pick(draw, &[16 << 10, 16 << 10, 64 << 10, 256 << 10]),
        hint_bytes_per_target_max: if draw.one_in(6) { 2_000 } else { usual.hint_bytes_per_target_max },
        sync_us_most: pick(draw, &[200, 2_000, 20_000, 60_000]),
        turn_us: pick(draw, &[0, 0, 20, 300, 4_000]),
        slice_bytes: pick(draw, &[64, 512, 4 << 10]),
        slice_us: pick(draw, &[100, 3_000, 20_000]),
        session_numbers: or(small_sessions, 8, usual.session_numbers),
        clock_parked_max: or(small_sessions, 2, usual.clock_parked_max),
        hints_pending_max: or(small_sessions, 6, usual.hints_pending_max as usize) as u64,
        peer_requests_max: or(small_links, 3, usual.peer_requests_max),
        link_outstanding_batches_max: or(small_links, 3, usual.link_outstanding_batches_max),
        link_outstanding_bytes_max: or(small_links, 6_000, usual.link_outstanding_bytes_max),
        clock_ahead_ms: pick(draw, &[50, 1_000, 1_000]),
        digest_above_bytes: pick(draw, &[1, 4_096, 4_096]),
        ..usual
    }
}

fn serial_settings(draw: &mut Stream, plan: &mut Plan, features: Features) {
    if features.has_one_of(&[Serial, Conversion]) {
        // Pages are freed only after this time.
        plan.cluster.tuning.clock_skew_max_ms = Tuning::default().clock_skew_max_ms;
        serial::settings(draw, plan);
        plan.storage.syncs_every_write = !features.has(LazySync);
    }
}

/// Adds a serial keyspace. Without ordinary clients, it is the only one.
fn serial_keyspace(draw: &mut Stream, plan: &mut Plan, features: Features) {
    let large = if features.has(Backlog) { Some(128) } else { None };
    let page_bytes = pick(draw, &[Some(64), Some(64), Some(256), large]);
    if features.has(Notifications) {
        serial::add_keyspace(plan, KeyspaceKind::Notifying { page_bytes });
        plan.add_serial_clients(0, SerialClients::new(150, vec![SerialKind::Expiry]));
    } else {
        serial::add_keyspace(plan, KeyspaceKind::Serial { page_bytes });
    }
    if !features.has(Ordinary) {
        plan.cluster.keyspaces.drain(..plan.cluster.keyspaces.len() - 1);
    }
}

/// Two thirds of the plans with crashes have some at named points. With erasures, those of the disk threads have more.
fn crashes_at_points(draw: &mut Stream, plan: &mut Plan, features: Features) {
    let mut points = Cluster::crash_points();
    if features.has(Erasure) && draw.one_in(2) {
        points.retain(|point| ["erasure.", "merge."].iter().any(|thread| point.name().starts_with(thread)));
    }
    if !draw.one_in(3) {
        crash_points::crashes(draw, plan, &points);
    }
}

/// Takes back the faults that other stages have added for their clients, and gives the nodes the limits of real ones.
fn remove_faults_and_small_limits(plan: &mut Plan) {
    plan.steps.retain(|step| !step.act.is_disturbance() && !step.act.gives_up_members());
    let Tuning { wal_segment_bytes, turn_us, clock_skew_max_ms, repair_interval_ms, purge_delay_ms, .. } =
        plan.cluster.tuning;
    plan.cluster.tuning = Tuning {
        wal_segment_bytes,
        turn_us,
        clock_skew_max_ms,
        repair_interval_ms,
        purge_delay_ms,
        ..Tuning::default()
    };
    plan.storage.changes_bytes_max = None;
    plan.storage.read_us_most = plan.storage.read_us_most.min(3_000);
}

fn absence(draw: &mut Stream, plan: &mut Plan, features: Features) {
    if features.has(Changes) && draw.one_in(3) {
        plan.replace_after(pick(draw, &[3_000, 8_000]));
    }
    let is_disturbed = features.has_one_of(&[Faults, Changes, Datacenters, Conversion]);
    absences::absence(draw, plan, if is_disturbed { Meanwhile::FaultsOrChanges } else { Meanwhile::Nothing });
}

/// A job queue alone also meets conditions in which no majority has room.
fn lasting_fault(draw: &mut Stream, plan: &mut Plan, features: Features) {
    if features.has(Feature::Slow) {
        lasting::slowness_and_clients(draw, plan);
    } else if features.has(Backlog) && plan.cluster.nodes >= 3 && (!features.has(Ordinary) || draw.one_in(2))
    {
        lasting::beside_jobs(draw, plan);
    } else {
        lasting::fault_and_clients(draw, plan);
    }
}

/// The rules of a serial keyspace and of an absence hold only while a majority keeps its disks. So with these, only one node may lose
/// or damage its disk, and none if that could be a majority. If disks are only emptied, any node may follow once the last has caught up.
///
/// docs/queues.md: "Losing the disks of a majority of a partition's replicas can lose jobs"
fn keep_a_majority_of_disks(_: &mut Stream, plan: &mut Plan, features: Features) {
    if !features.has_one_of(&[Serial, Conversion, Reuse, Absence]) {
        return;
    }
    let lowers_to_one =
        |step: &Step| matches!(step.act, Action::Change { what: Change::Alter { n: Some(1), .. }, .. });
    let has_only_copy = features.has(Datacenters) && plan.has_changes()
        || plan.cluster.keyspaces.iter().any(|space| plan.datacenters.total_copies(space.n) == 1)
        || plan.steps.iter().any(lowers_to_one);
    let declared_lost = plan.steps.iter().find_map(|step| match &step.act {
        Action::Change { what, .. } if step.act.gives_up_members() => what.nodes().first().copied(),
        _ => None,
    });
    let first = declared_lost.or_else(|| plan.faults().find_map(|(_, fault)| fault.damaged_node()));
    let victim = first.filter(|_| !has_only_copy);
    let is_wipe = |fault: &Fault| matches!(fault, Fault::Wipe { .. });
    let takes_turns = victim.is_some()
        && declared_lost.is_none()
        && plan.faults().all(|(_, fault)| fault.damaged_node() != victim || is_wipe(fault));
    plan.storage.one_disk_at_a_time = takes_turns;
    plan.steps.retain(|step| match &step.act {
        Action::Fault(fault) if takes_turns && is_wipe(fault) => true,
        Action::Fault(fault) => fault.damaged_node().is_none_or(|node| Some(node) == victim),
        action => victim.is_some() || !action.gives_up_members(),
    });
    // docs/operations/failures.md: "Nobody notices the loss of the last 250 ms."
    // docs/operations/failures.md: "An old copy counts as sound while every peer that knows its later state is down or cut off."
    let is_save = |step: &&Step| matches!(step.act, Action::Fault(Fault::SaveDisk { .. }));
    let saves: Vec<_> = plan.steps.iter().filter(is_save).map(|step| step.at_ms..=step.at_ms + 250).collect();
    plan.steps.retain(|step| {
        !matches!(step.act, Action::Fault(Fault::OldDisk { .. }))
            || !features.has(Splits) && saves.iter().all(|save| !save.contains(&step.at_ms))
    });
}
