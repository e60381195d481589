//! A plan from a seed: which kinds of fault there are, how often, and how everything is set, is drawn per seed too.
//!
//! Source: Groce et al., Swarm Testing (ISSTA 2012): leaving kinds of fault out finds what their mixture hides.

use quorate_types::Consistency;

use super::ranges::{FIRST_CACHE_SEED, FIRST_CAPACITY_SEED, SeedRange};
use super::{
    Action, ClientRequest, Fault, LinkConditions, Plan, RequestKind, Restart, Step, absences, backlogs,
    bursts, changes, combinations, conversions, crash_points, datacenters, disks, inspections, mixed,
    ordered, relays, serial, watches,
};
use crate::clocks::ClockError;
use crate::cluster::{ClusterSpec, KeyspaceSpec, ReadRepairPolicy, Tuning};
use crate::cuts::Cut;
use crate::kernel::Order;
use crate::random::{Stream, Streams, pick};

/// Keys that many clients write.
pub(super) const HOT_KEYS: u64 = 6;
/// Kinds of fault that [`one_fault`] knows.
const KINDS: u64 = 18;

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
type Stage = fn(&mut Stream, &mut Plan);

/// The stages in their order, each with the name of its random stream. Another name would change the plans of all seeds.
const STAGES: &[(&str, Stage)] = &[
    ("plan: linearizable", linearizable),
    ("plan: lost disks", lost_disks),
    ("plan: faults", faults),
    ("plan: points", crash_points::crashes),
    ("plan: traps", combinations::combinations),
    ("plan: clients", asks),
    ("plan: checkpoints", checkpoints),
    ("plan: duplicates", again),
    ("plan: disks that lie", disks::disk_faults),
    ("plan: long waits", disks::long_stalls),
    ("plan: looks", inspections::inspections),
    ("plan: truncations", inspections::truncations),
    ("plan: two phases", combinations::two_phases),
    ("plan: duplicate acks", combinations::duplicate_acks),
    ("plan: atomic", super::atomic::requests),
    ("plan: quorum puts", super::atomic::quorum_puts),
    ("plan: relays", relays::relays),
    ("plan: slow changes", relays::slow_changes),
    ("plan: changes around truncations", super::atomic::around_truncations),
    ("plan: repair", repair),
    ("plan: changes", changes::changes),
    ("plan: writes during moves", combinations::writes_during_moves),
    ("plan: sessions", super::sessions::requests),
    ("plan: storage", super::storage::storage),
    ("plan: fast machines", relays::fast_machines),
    ("plan: restores", super::restores::restores),
    ("plan: full disks", disks::full_disks),
    ("plan: full memory", super::storage::full_memory),
    ("plan: rotten hints", disks::rotten_hints),
    ("plan: programs", super::programs::requests),
];

/// The stages of a plan with data centres. They leave out most faults of storage, which concern one node.
const DATACENTER_STAGES: &[(&str, Stage)] = &[
    ("plan: data centres", datacenters::layout),
    ("plan: linearizable", linearizable),
    ("plan: lost disks", lost_disks),
    ("plan: faults", faults),
    ("plan: points", crash_points::crashes),
    ("plan: clients", asks),
    ("plan: duplicates", again),
    ("plan: looks", inspections::inspections),
    ("plan: truncations", inspections::truncations),
    ("plan: atomic", super::atomic::requests),
    ("plan: quorum puts", super::atomic::quorum_puts),
    ("plan: relays", relays::relays),
    ("plan: slow changes", relays::slow_changes),
    ("plan: changes around truncations", super::atomic::around_truncations),
    ("plan: repair", repair),
    ("plan: fewer faults", datacenters::fewer_faults),
    ("plan: changes", datacenters::changes),
    ("plan: sessions", super::sessions::requests),
    ("plan: programs", super::programs::requests),
    ("plan: levels", datacenters::levels),
    ("plan: cuts", datacenters::cuts),
    ("plan: restores", super::restores::restores),
];

/// The stages that follow all others in a plan with watchers.
const WATCH_STAGES: &[(&str, Stage)] = &[
    ("plan: rolling restart", watches::rolling_restart),
    ("plan: checkpoints and purges", watches::checkpoints_and_purges),
    ("plan: watched writes", watches::writes),
    ("plan: watchers", watches::watchers),
];

/// The stage that follows those in a plan with Redis clients.
const REDIS_STAGES: &[(&str, Stage)] = &[("plan: redis", super::redis::clients)];

/// The last stage of a plan with a cache.
const CACHE_STAGES: &[(&str, Stage)] = &[("plan: cache", super::cache::clients)];

/// The stages of a plan with a limited capacity. It has few faults, because most rules for bursts need a healthy cluster.
const CAPACITY_STAGES: &[(&str, Stage)] = &[
    ("plan: capacity", bursts::capacity),
    ("plan: clients", asks),
    ("plan: atomic", super::atomic::requests),
    ("plan: burst", bursts::burst),
    ("plan: repair", repair),
    ("plan: changes", changes::changes),
    ("plan: programs", super::programs::requests),
];

/// The stages of a plan with a serial keyspace, which is its only one.
const SERIAL_STAGES: &[(&str, Stage)] = &[
    ("plan: serial keyspace", serial::keyspace),
    ("plan: serial data centres", serial::datacenters),
    ("plan: serial clients", serial::clients),
    ("plan: serial watcher", serial::watcher),
    ("plan: restores", super::restores::restores),
    ("plan: serial moves", serial::moves),
    ("plan: serial clocks", serial::clocks),
    ("plan: serial faults", serial::faults),
    ("plan: serial notifications", serial::notifications),
];

/// The stages of a plan with a job queue, whose serial keyspace is its only one.
const BACKLOG_STAGES: &[(&str, Stage)] = &[
    ("plan: backlog keyspace", backlogs::keyspace),
    ("plan: serial data centres", serial::datacenters),
    ("plan: backlog jobs", backlogs::jobs),
    ("plan: backlog clients", backlogs::clients),
    ("plan: serial watcher", serial::watcher),
    ("plan: restores", super::restores::restores),
    ("plan: backlog faults", backlogs::faults),
];

/// The stages of a plan that may have any features together. Each stage draws by itself whether it adds its feature.
const MIXED_STAGES: &[(&str, Stage)] = &[
    ("plan: mixed keyspace", mixed::keyspace),
    ("plan: serial data centres", serial::datacenters),
    ("plan: clients", asks),
    ("plan: truncations", inspections::truncations),
    ("plan: atomic", super::atomic::requests),
    ("plan: sessions", super::sessions::requests),
    ("plan: programs", super::programs::requests),
    ("plan: mixed redis", mixed::redis_clients),
    ("plan: mixed serial keyspace", mixed::serial_keyspace),
    ("plan: mixed watchers", mixed::watchers),
    ("plan: mixed cache", mixed::cache),
    ("plan: mixed stand-ins", mixed::stand_ins),
    ("plan: serial moves", serial::moves),
    ("plan: mixed burst", mixed::burst),
    ("plan: mixed restore", mixed::restore),
    ("plan: mixed full disks", mixed::full_disks),
    ("plan: mixed faults", mixed::faults),
    ("plan: mixed steps", mixed::reconcile),
];

/// The stages of a plan in which a member is set aside.
const ABSENCE_STAGES: &[(&str, Stage)] = &[
    ("plan: absence keyspaces", absences::keyspaces),
    ("plan: absence clients", absences::clients),
    ("plan: absence serial keyspace", absences::serial_keyspace),
    ("plan: mixed cache", mixed::cache),
    ("plan: absence", absences::absence),
    ("plan: mixed steps", mixed::reconcile),
];

/// The stages of a plan in which a keyspace becomes serial.
const CONVERSION_STAGES: &[(&str, Stage)] = &[
    ("plan: conversion keyspace", conversions::keyspace),
    ("plan: serial data centres", serial::datacenters),
    ("plan: conversion clients", conversions::clients),
    ("plan: conversion attempts", conversions::attempts),
    ("plan: mixed steps", mixed::reconcile),
];

/// The stage that follows [`STAGES`] in a plan with few partitions.
const PARTITION_STAGES: &[(&str, Stage)] = &[("plan: few partitions", few_partitions)];

/// The stages that follow all others in a plan with ordered keyspaces.
const ORDERED_STAGES: &[(&str, Stage)] = &[
    ("plan: ordered keyspaces", ordered::keyspaces),
    ("plan: ordered rows", ordered::rows),
    ("plan: range clients", ordered::clients),
    ("plan: mixed steps", mixed::reconcile),
];

impl Plan {
    /// Whether the plan of a seed has data centres, unless the number of nodes is given: every fifth from 100 on.
    pub fn draws_datacenters(seed: u64) -> bool {
        (100..FIRST_CAPACITY_SEED).contains(&seed) && seed.is_multiple_of(5)
    }

    /// Whether the plan of a seed has watchers: every seventh from 101 on.
    pub fn draws_watchers(seed: u64) -> bool {
        (101..FIRST_CAPACITY_SEED).contains(&seed) && (seed - 101).is_multiple_of(7)
    }

    /// Whether the plan of a seed has Redis clients, unless its first keyspace has siblings: every third from 102 on.
    pub fn draws_redis(seed: u64) -> bool {
        (102..FIRST_CAPACITY_SEED).contains(&seed) && seed.is_multiple_of(3)
    }

    /// Whether the plan of a seed has a cache: every eighth from 103 on, and all from 500,000,000 on.
    pub fn draws_cache(seed: u64) -> bool {
        (103..FIRST_CAPACITY_SEED).contains(&seed) && (seed % 8 == 7 || seed >= FIRST_CACHE_SEED)
    }

    /// The plan of a seed.
    pub fn draw(seed: u64, shape: Shape) -> Plan {
        match SeedRange::of(seed) {
            SeedRange::General => Plan::draw_general(seed, shape),
            SeedRange::Bursts => Plan::draw_stages(seed, shape, CAPACITY_STAGES),
            SeedRange::Serial => Plan::draw_stages(seed, shape, SERIAL_STAGES),
            SeedRange::Mixed => Plan::draw_stages(seed, shape, MIXED_STAGES),
            SeedRange::Backlogs => Plan::draw_stages(seed, shape, BACKLOG_STAGES),
            SeedRange::Absences => Plan::draw_stages(seed, shape, ABSENCE_STAGES),
            SeedRange::Conversions => Plan::draw_stages(seed, shape, CONVERSION_STAGES),
            SeedRange::FewPartitions => Plan::draw_stages(seed, shape, &[STAGES, PARTITION_STAGES].concat()),
            SeedRange::Ordered => Plan::draw_ordered(seed, shape),
        }
    }

    /// The last digit of the seed says which kind of plan gets ordered keyspaces.
    fn draw_ordered(seed: u64, shape: Shape) -> Plan {
        let first: &[_] = match seed % 10 {
            0 | 5 if shape.nodes.is_none() => &[DATACENTER_STAGES],
            1 | 6 => &[MIXED_STAGES],
            2 => &[STAGES, WATCH_STAGES],
            3 => &[SERIAL_STAGES],
            4 => &[CONVERSION_STAGES],
            7 => &[ABSENCE_STAGES],
            8 => &[STAGES, CACHE_STAGES],
            _ => &[STAGES],
        };
        Plan::draw_stages(seed, shape, &[&first.concat(), ORDERED_STAGES].concat())
    }

    fn draw_general(seed: u64, shape: Shape) -> Plan {
        let first =
            if Plan::draws_datacenters(seed) && shape.nodes.is_none() { DATACENTER_STAGES } else { STAGES };
        let last = if Plan::draws_watchers(seed) { WATCH_STAGES } else { &[] };
        let redis = if Plan::draws_redis(seed) { REDIS_STAGES } else { &[] };
        let cache = if Plan::draws_cache(seed) { CACHE_STAGES } else { &[] };
        Plan::draw_stages(seed, shape, &[first, last, redis, cache].concat())
    }

    /// The plan of a seed without data centres, watchers, Redis clients and a cache.
    #[cfg(feature = "mutants")]
    pub fn draw_basic(seed: u64, shape: Shape) -> Plan {
        Plan::draw_stages(seed, shape, STAGES)
    }

    fn draw_stages(seed: u64, shape: Shape, stages: &[(&str, Stage)]) -> Plan {
        let streams = Streams::new(seed);
        let cluster = cluster(&mut streams.stream("plan: cluster", &[]), shape);
        let mut plan = Plan { seed, run_ms: shape.run_ms, cluster, ..Plan::default() };
        for (name, stage) in stages {
            stage(&mut streams.stream(name, &[]), &mut plan);
        }
        plan.steps.sort_by_key(|step| step.at_ms);
        plan
    }

    pub(super) fn add_fault(&mut self, at_ms: u64, fault: Fault) {
        self.steps.push(Step { at_ms, act: Action::Fault(fault) });
    }

    pub(super) fn random_node(&self, draw: &mut Stream) -> usize {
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

/// The longest deadline of requests in plans with quick purges.
pub(super) const SHORT_DEADLINE_MS: u32 = 400;

/// Draws how often replicas are compared: at most some twenty times in a run, because that takes time. In half of these plans
/// purges happen within the run. `purge_delay` must be longer than requests take and clocks differ, so these have small limits
/// then.
///
/// Anti-entropy hides bugs of hints and read repair, so a third of the plans have none, and neither have those in which hints
/// alone must make the copies equal. Plans with truncations need it: a mark that a link loses leaves no hint. Nor does a proposal.
fn repair(draw: &mut Stream, plan: &mut Plan) {
    let needs_it = plan.requests().any(|ask| ask.what == RequestKind::Truncate || ask.what.is_atomic());
    if (draw.one_in(3) || plan.converges_by_hints()) && !needs_it {
        return;
    }
    let tuning = &mut plan.cluster.tuning;
    tuning.repair_interval_ms = pick(draw, &[1_000, 2_000, 3_000]).max(plan.run_ms / 20);
    let mut deadline_ms = 2_000_u32;
    if draw.one_in(2) && tuning.clock_skew_max_ms == Tuning::default().clock_skew_max_ms {
        let is_quick = draw.one_in(2);
        (tuning.clock_skew_max_ms, deadline_ms) =
            if is_quick { (100, SHORT_DEADLINE_MS) } else { (500, deadline_ms) };
    }
    tuning.purge_delay_ms = 2 * (u64::from(deadline_ms) + tuning.clock_skew_max_ms);
    if tuning.clock_skew_max_ms <= 500 {
        plan.cluster.keyspaces.iter_mut().for_each(|space| space.hinted_handoff &= draw.one_in(2));
        combinations::deletions(draw, plan, u64::from(deadline_ms));
    }
    for step in &mut plan.steps {
        if let Action::Ask(ask) = &mut step.act {
            ask.time_left_ms = ask.time_left_ms.min(deadline_ms);
        }
    }
}

/// All keys fall into a few partitions, which then have many slices, and each record that a step examines takes time.
pub(super) fn few_partitions(draw: &mut Stream, plan: &mut Plan) {
    (plan.partitions, plan.capacity.record_ns) = (Some(pick(draw, &[1, 2, 8])), Some(1_000));
}

fn faults(draw: &mut Stream, plan: &mut Plan) {
    let kinds: Vec<u64> = (0..KINDS).filter(|_| !draw.one_in(3)).collect();
    let gentle = draw.one_in(4);
    let clocks: &[u64] = if draw.one_in(3) { &[1_000, 4_500, 20_000, 4 * 3_600_000] } else { &[1_000] };
    if kinds.is_empty() {
        return;
    }
    let between = pick(draw, &[150, 400, 900]);
    let mut at_ms = draw.below(500);
    while at_ms < plan.run_ms {
        let kind = kinds[draw.below(kinds.len() as u64) as usize];
        let fault = one_fault(draw, &plan.cluster, kind, clocks);
        if !(gentle && fault.may_lose_state()) {
            plan.add_fault(at_ms, fault);
        }
        at_ms += 1 + draw.below(2 * between);
    }
}

fn one_fault(draw: &mut Stream, cluster: &ClusterSpec, kind: u64, clocks: &[u64]) -> Fault {
    let nodes = cluster.nodes;
    let node = 1 + draw.below(nodes as u64) as usize;
    let to = if nodes == 1 { 1 } else { 1 + (node + draw.below(nodes as u64 - 1) as usize) % nodes };
    let ms = 100 + draw.below(4_000);
    let dark_after = draw.one_in(4).then(|| 1 + draw.below(40));
    let (after_ms, shards) = (50 + draw.below(3_500), 1 + draw.below(2) as usize);
    let back = Restart { after_ms, shards, dark_after, ..Restart::default() };
    match kind {
        0 => Fault::Kill { node, back },
        1 => Fault::CutPower { node, back },
        2 => Fault::CutPowerAfter { node, operations: 1 + draw.below(60), back },
        3 => Fault::CutPowerOfAll { back },
        4 => Fault::Pause { node, ms },
        5 | 6 => {
            let flap_ms = if draw.one_in(4) { 20 + draw.below(600) } else { 0 };
            Fault::Cut { ways: cut(draw, nodes, node, to), ms, flap_ms }
        }
        7 => Fault::Clog { from: node, to, ms },
        8 | 9 if draw.one_in(3) => Fault::Link { from: node, to, weather: weather(draw) },
        8 | 9 => Fault::Weather(weather(draw)),
        10 => Fault::FailSync { node, syncs: 1 + draw.below(20), back },
        11 if draw.one_in(2) => Fault::FailWrite { node, writes: 1 + draw.below(40), back },
        11 => Fault::Full { node, room_bytes: draw.below(100_000), ms },
        12 => Fault::ShortWrites { node, one_in: pick(draw, &[3, 20]), ms },
        13 => Fault::Stall { node, ms },
        14 => Fault::Checkpoint { node },
        _ => Fault::Clock { node, error: clock(draw, clocks) },
    }
}

pub(super) fn cut(draw: &mut Stream, nodes: usize, node: usize, to: usize) -> Cut {
    let mask = 1 + draw.below((1 << nodes) - 1);
    let side = (1..=nodes).filter(|k| mask >> (k - 1) & 1 == 1).collect();
    match draw.below(8) {
        0 => Cut::OneWay { from: node, to },
        1 => Cut::Partial { a: node, b: to },
        2 => Cut::Mute { side },
        3 => Cut::Bridge { over: node },
        4 => Cut::Ring,
        5 => Cut::Sides { side: vec![node] },
        _ => Cut::Sides { side },
    }
}

pub(super) fn weather(draw: &mut Stream) -> LinkConditions {
    let more_us = pick(draw, &[1_000, 20_000, 150_000, 700_000]);
    let mut chance = || pick(draw, &[0, 0, 20_000, 150_000]);
    let (loss, duplication, reordering) = (chance(), chance(), chance());
    let tailed = draw.one_in(2);
    LinkConditions {
        least_us: 50,
        more_us: if tailed { more_us / 4 } else { more_us },
        tailed,
        loss,
        duplication,
        reordering,
        reorder_by_us: more_us * 3,
    }
}

pub(super) fn clock(draw: &mut Stream, clocks: &[u64]) -> ClockError {
    let most = pick(draw, clocks);
    let ms = draw.below(2 * most).cast_signed() - most.cast_signed();
    match draw.below(6) {
        0 => ClockError::Drift { ppm: (ms * 20).clamp(-200_000, 200_000) },
        1 => ClockError::Strobe { ms, every_ms: 1 + draw.below(400) },
        2 => ClockError::None,
        _ => ClockError::Step { ms },
    }
}

pub(super) fn asks(draw: &mut Stream, plan: &mut Plan) {
    let per_second = pick(draw, &[13, 28, 45]);
    let count = plan.run_ms * per_second / 1_000;
    let mix = draw.below(3);
    let (ttls, larges, impatient) = (draw.one_in(2), draw.one_in(2), draw.one_in(3));
    for id in 0..count {
        let space = plan.random_keyspace(draw);
        let key = match draw.below(3) {
            0 => format!("unique-{id}"),
            _ => format!("hot-{}", draw.below(HOT_KEYS)),
        };
        let ttl_ms = (ttls && draw.one_in(4)).then(|| 20 + draw.below(4_000));
        let what = match draw.below(8) {
            0..4 => RequestKind::Put { ttl_ms, bytes: if larges && draw.one_in(6) { 4_500 } else { 0 } },
            4 => RequestKind::Delete,
            _ => RequestKind::Get,
        };
        let ask = ClientRequest {
            id,
            client: draw.below(4),
            by: plan.random_node(draw),
            space,
            key,
            level: level(draw, mix, plan.cluster.keyspaces[space].n),
            time_left_ms: if impatient && draw.one_in(3) { pick(draw, &[5, 60, 400]) } else { 2_000 },
            what,
            retry_by: (!draw.one_in(3)).then(|| plan.random_node(draw)),
            expect: None,
        };
        plan.add_request(draw.below(plan.run_ms), ask);
    }
}

fn level(draw: &mut Stream, mix: u64, n: usize) -> Consistency {
    let quorum = Consistency::Quorum;
    match mix {
        0 => quorum,
        1 => pick(draw, &[quorum, quorum, Consistency::One, Consistency::All]),
        _ => pick(draw, &[Consistency::One, quorum, Consistency::All, Consistency::Exactly(n.min(2) as u8)]),
    }
}

/// In half of the seeds every replica takes checkpoints all the time, so that crashes find every stage of one; in long runs
/// less often, or checkpoints would be most of what they do.
fn checkpoints(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(2) {
        return;
    }
    let every = pick(draw, &[60, 200, 600]).max(plan.run_ms / 200);
    for node in 1..=plan.cluster.nodes {
        let mut at_ms = draw.below(every);
        while at_ms < plan.run_ms {
            plan.add_fault(at_ms, Fault::Checkpoint { node });
            at_ms += 1 + draw.below(2 * every);
        }
    }
}

/// Ids of requests at LINEARIZABLE begin here.
const LINEARIZABLE_IDS: u64 = 500_000;

/// In a third of the seeds some keys are written and read at LINEARIZABLE alone, often with clocks that are 10 s wrong, within
/// the allowed skew.
fn linearizable(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(3) {
        return;
    }
    if draw.one_in(2) {
        plan.cluster.tuning.clock_skew_max_ms = 60_000;
        for node in 1..=plan.cluster.nodes {
            let ms = draw.below(20_000).cast_signed() - 10_000;
            let error = ClockError::Step { ms };
            plan.add_fault(0, Fault::Clock { node, error });
        }
    }
    let (per_second, keys) = (pick(draw, &[6, 12, 20]), pick(draw, &[1, 2, 3]));
    for id in 0..plan.run_ms * per_second / 1_000 {
        let what = match draw.below(8) {
            0..3 => RequestKind::Put { ttl_ms: None, bytes: 0 },
            3 => RequestKind::Delete,
            _ => RequestKind::Get,
        };
        let (client, by) = (4 + draw.below(3), plan.random_node(draw));
        let key = format!("register-{}", draw.below(keys));
        let retry_by = draw.one_in(2).then(|| plan.random_node(draw));
        let ask = ClientRequest::new(LINEARIZABLE_IDS + id, by, key, Consistency::Linearizable, what);
        let ask = ClientRequest { client, retry_by, ..ask };
        plan.add_request(draw.below(plan.run_ms), ask);
    }
}

/// In a sixth of the seeds disks are lost: emptied, put back to an older state, rotten.
fn lost_disks(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(6) {
        return;
    }
    for _ in 0..=draw.below(3) {
        let node = plan.random_node(draw);
        let (after_ms, shards) = (50 + draw.below(3_500), 1 + draw.below(2) as usize);
        let back = Restart { after_ms, shards, ..Restart::default() };
        let at_ms = draw.below(plan.run_ms);
        let fault = match draw.below(4) {
            0 | 1 => Fault::Wipe { node, back },
            2 => {
                let kept_at = draw.below(at_ms.max(1));
                plan.add_fault(kept_at, Fault::SaveDisk { node });
                Fault::OldDisk { node, back }
            }
            _ => Fault::Rot { node, bits: 1 + draw.below(3), back },
        };
        plan.add_fault(at_ms, fault);
    }
}

/// Some requests are sent again, soon or late.
fn again(draw: &mut Stream, plan: &mut Plan) {
    let mut more = Vec::new();
    for step in &plan.steps {
        if let Action::Ask(ask) = &step.act
            && draw.one_in(8)
        {
            let within_ms = pick(draw, &[3, 100, 2_500]);
            more.push(Step { at_ms: step.at_ms + draw.below(within_ms), act: Action::Again(ask.id) });
        }
    }
    plan.steps.extend(more);
}
