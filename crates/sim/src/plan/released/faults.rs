//! The tables of faults of the released seeds.

use crate::cluster::{ClusterSpec, Tuning};
use crate::cuts::Cut;
use crate::plan::random_faults::{clock, cut, weather};
use crate::plan::{
    Action, Burst, BurstKind, Change, Fault, LinkConditions, Plan, Restart, Step, absences, datacenters,
    lasting, serial,
};
use crate::random::{Stream, pick};

/// Kinds of fault that [`one_fault`] knows.
const KINDS: u64 = 18;

pub(super) fn general(draw: &mut Stream, plan: &mut Plan) {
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

/// In a sixth of the seeds disks are lost: emptied, put back to an older state, rotten.
pub(super) fn lost_disks(draw: &mut Stream, plan: &mut Plan) {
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

/// The number of kinds of [`disk_fault`].
const DISK_KINDS: u64 = 5;

/// Adds disk faults to a third of the plans in which replicas may lose data. Other plans stay without, because only
/// there must hints alone make all copies equal.
pub(super) fn disk_faults(draw: &mut Stream, plan: &mut Plan) {
    if !plan.may_lose_state() || !draw.one_in(3) {
        return;
    }
    let kinds: Vec<u64> = (0..DISK_KINDS).filter(|_| draw.one_in(2)).collect();
    let most = pick(draw, &[2, 4, 10]);
    for _ in 0..=draw.below(most) {
        let node = plan.random_node(draw);
        let kind = if kinds.is_empty() { draw.below(DISK_KINDS) } else { pick(draw, &kinds) };
        let at_ms = draw.below(plan.run_ms);
        plan.add_fault(at_ms, disk_fault(draw, node, kind));
        // Most reads of a disk are at a start.
        if !draw.one_in(3) {
            let (after_ms, shards) = (20 + draw.below(1_500), 1 + draw.below(2) as usize);
            let back = Restart { after_ms, shards, ..Restart::default() };
            let fault =
                if draw.one_in(2) { Fault::Kill { node, back } } else { Fault::CutPower { node, back } };
            plan.add_fault(at_ms + 1 + draw.below(800), fault);
        }
    }
}

fn disk_fault(draw: &mut Stream, node: usize, kind: u64) -> Fault {
    let (sector, ms) = (draw.below(1 << 32), 50 + draw.below(3_000));
    match kind {
        0 => Fault::FailReads { node, sector, ms },
        1 => {
            let (sectors, reads) = (pick(draw, &[1, 2, 8, 64]), pick(draw, &[1, 2, 20]));
            Fault::StaleReads { node, sector, sectors, reads, ms }
        }
        2 => Fault::MisdirectWrite { node, writes: 1 + draw.below(40) },
        3 => {
            let back = Restart { after_ms: 50 + draw.below(1_500), ..Restart::default() };
            Fault::FailDirSync { node, syncs: 1 + draw.below(4), back }
        }
        _ => Fault::RotAlive { node, bits: pick(draw, &[1, 8, 64]) },
    }
}

/// Up to a third of the plans move copies, and a quarter lose a disk. No plan loses two, which could be a majority.
pub(super) fn serial_moves(draw: &mut Stream, plan: &mut Plan) {
    let (nodes, n) = (plan.cluster.nodes, plan.cluster.keyspaces[0].n);
    let (moves, loses) =
        (draw.one_in(3) && nodes > n && plan.datacenters.is_default(), draw.one_in(4) && n > 1);
    if moves {
        plan.membership.spares = 1;
        plan.membership.moves_max = pick(draw, &[Some(1_024), Some(4_096)]);
    }
    let (at_ms, node) = (draw.below(plan.run_ms * 2 / 3), pick(draw, &plan.journal_replicas()));
    let is_replaced = moves && draw.one_in(2);
    if loses {
        let at_ms = if is_replaced { at_ms.saturating_sub(100) } else { draw.below(plan.run_ms) };
        plan.add_fault(at_ms, Fault::Wipe { node, back: restart(draw) });
    }
    if is_replaced {
        plan.add_change(draw, at_ms, Change::Replace { node, with: nodes, lost: loses });
    } else if moves {
        let next = if draw.one_in(2) {
            Change::Remove { node, lost: false }
        } else {
            Change::Alter {
                space: plan.serial_space().unwrap_or(0),
                n: Some(if n == 3 { 2 } else { n + 1 }),
                sloppy: None,
            }
        };
        plan.add_change(draw, at_ms, Change::Add { node: nodes });
        let next_ms = at_ms + 1 + draw.below(plan.run_ms / 3);
        plan.add_change(draw, next_ms, next);
    }
}

/// Half of the faults hit the first runner, and in a third of the plans it stops together with the clients.
pub(super) fn serial(draw: &mut Stream, plan: &mut Plan) {
    let (nodes, runner) = (plan.cluster.nodes, plan.journal_replicas()[0]);
    let kinds: Vec<u64> = (0..12).filter(|_| !draw.one_in(3)).collect();
    let (between, skew_ms) = (pick(draw, &[200, 500, 1_200]), plan.cluster.tuning.clock_skew_max_ms);
    let clocks = [skew_ms / 2, pick(draw, &[skew_ms / 2, 3_000, 12_000])];
    let mut at_ms = draw.below(2_000);
    while at_ms < plan.run_ms && !kinds.is_empty() {
        let node = if draw.one_in(2) { runner } else { plan.random_node(draw) };
        let to = 1 + (node + draw.below(nodes.max(2) as u64 - 1) as usize) % nodes;
        let (longest_ms, back) = (pick(draw, &[500, 1_000, 3_000]), restart(draw));
        let ms = 50 + draw.below(longest_ms);
        let fault = match pick(draw, &kinds) {
            0 => Fault::Kill { node, back },
            1 => Fault::CutPower { node, back },
            2 => Fault::CutPowerAfter { node, operations: 1 + draw.below(30), back },
            3 if draw.one_in(2) => Fault::CutPowerOfAll { back },
            3 | 4 => Fault::Pause { node, ms },
            5 | 6 => Fault::Cut { ways: cut(draw, nodes, node, to), ms, flap_ms: pick(draw, &[0, 0, 150]) },
            7 if draw.one_in(2) => Fault::Clog { from: node, to, ms },
            7 => Fault::Clog { from: to, to: node, ms },
            8 => {
                let mut conditions = weather(draw);
                conditions.more_us = conditions.more_us.min(20_000);
                plan.add_fault(plan.run_ms.min(at_ms + ms), Fault::Weather(LinkConditions::default()));
                Fault::Weather(conditions)
            }
            9 => Fault::Stall { node, ms },
            10 if draw.one_in(2) => Fault::MemoryFull { node, ms },
            10 => Fault::FailSync { node, syncs: 1 + draw.below(20), back },
            _ => Fault::Clock { node, error: clock(draw, &clocks) },
        };
        plan.add_fault(at_ms, fault);
        at_ms += 1 + draw.below(2 * between);
    }
    if draw.one_in(3) {
        plan.add_fault(plan.run_ms, Fault::CutPowerOfAll { back: restart(draw) });
    }
}

fn restart(draw: &mut Stream) -> Restart {
    let longest_ms = pick(draw, &[300, 1_000, 3_000]);
    let (after_ms, shards) = (20 + draw.below(longest_ms), 1 + draw.below(2) as usize);
    Restart { after_ms, shards, ..Restart::default() }
}

/// A third of the plans with three copies have one condition that lasts, and clients that must be served meanwhile. The others
/// have the moves, clocks and faults of any serial keyspace, and half of them full disks too.
pub(super) fn backlog(draw: &mut Stream, plan: &mut Plan) {
    if plan.cluster.keyspaces[0].n == 3 && draw.one_in(3) {
        return lasting::beside_jobs(draw, plan);
    }
    serial_moves(draw, plan);
    serial::clocks(draw, plan);
    serial(draw, plan);
    if draw.one_in(2) {
        let (at_ms, ms) = (draw.below(plan.run_ms), 500 + draw.below(4_000));
        let all: Vec<usize> = (1..=plan.cluster.nodes).collect();
        let nodes = if draw.one_in(2) { all } else { vec![pick(draw, &plan.journal_replicas())] };
        lasting::fill_disks(plan, &nodes, at_ms, ms);
    }
}

/// The operator tries several times. Faults hit just before and during these attempts, and in a third of the plans at any time.
pub(super) fn conversion_attempts(draw: &mut Stream, plan: &mut Plan) {
    let mut at_ms = plan.run_ms / 6 + draw.below(plan.run_ms / 4);
    while at_ms < plan.run_ms * 5 / 6 {
        plan.add_change(draw, at_ms, Change::Serial { space: 1 });
        // This leaves hints, open promises and differences behind.
        if !draw.one_in(3) {
            let before_ms = at_ms.saturating_sub(200 + draw.below(800));
            near_attempt(draw, plan, before_ms);
        }
        if !draw.one_in(3) {
            let within_ms = pick(draw, &[10, 50, 200, 600]);
            let during_ms = at_ms + draw.below(within_ms);
            near_attempt(draw, plan, during_ms);
        }
        at_ms += plan.run_ms / 6 + 1;
    }
    if draw.one_in(2) {
        serial_moves(draw, plan);
    }
    serial::clocks(draw, plan);
    if draw.one_in(3) {
        serial(draw, plan);
    }
}

fn near_attempt(draw: &mut Stream, plan: &mut Plan, at_ms: u64) {
    let (node, ms) = (plan.random_node(draw), pick(draw, &[50, 150, 150, 600, 1_500]));
    let other = 1 + (node + draw.below(plan.cluster.nodes.max(2) as u64 - 1) as usize) % plan.cluster.nodes;
    let back = Restart { after_ms: ms, shards: 1 + draw.below(2) as usize, ..Restart::default() };
    let fault = match draw.below(9) {
        0 | 1 => Fault::Kill { node, back },
        2 => Fault::CutPower { node, back },
        3 => Fault::CutPowerAfter { node, operations: 1 + draw.below(20), back },
        4 => Fault::CutPowerOfAll { back },
        5 => Fault::Pause { node, ms },
        6 => Fault::Stall { node, ms },
        7 => Fault::Clog { from: node, to: other, ms },
        _ => Fault::Cut { ways: Cut::Partial { a: node, b: other }, ms, flap_ms: 0 },
    };
    plan.add_fault(at_ms, fault);
}

/// One burst. Half of the plans have a fault while it lasts.
pub(super) fn burst(draw: &mut Stream, plan: &mut Plan) {
    use BurstKind::{Get, Increment, Put, Script};
    let burst = Burst {
        what: pick(draw, &[Get, Put, Put, Increment, Increment, Script]),
        bytes: pick(draw, &[0, 0, 1_000]),
        work_ms: 3_000,
        ..Burst::default()
    };
    let at_ms = draw.below(plan.run_ms.div_ceil(4));
    plan.steps.push(Step { at_ms, act: Action::Burst(burst) });
    let (nodes, node, ms) = (plan.cluster.nodes, plan.random_node(draw), 100 + draw.below(3_000));
    let fault = match draw.below(8) {
        0 | 1 => Fault::Cut { ways: cut(draw, nodes, node, 1 + node % nodes), ms, flap_ms: 0 },
        2 => Fault::Stall { node, ms },
        3 => Fault::SlowDisk { node, sync_ms: pick(draw, &[30, 300, 1_200]), ms },
        _ => return,
    };
    plan.add_fault(at_ms + 500 + draw.below(2_000), fault);
}

/// Leaves a third of the plans no faults and no small limits, so that G2 to G5 apply, and a third few faults, so that
/// changes make progress.
pub(super) fn fewer_faults(draw: &mut Stream, plan: &mut Plan) {
    let kept_percent = pick(draw, &[0, 25, 100]);
    plan.steps.retain(|step| match step.act {
        Action::Fault(Fault::Clock { .. }) => kept_percent == 100,
        Action::Fault(_) => draw.below(100) < kept_percent,
        _ => true,
    });
    plan.cluster.tuning.repair_interval_ms =
        plan.cluster.tuning.repair_interval_ms.max(datacenters::REPAIR_INTERVAL_MS_MIN);
    if kept_percent == 0 {
        let Tuning {
            repair_interval_ms, purge_delay_ms, clock_skew_max_ms, hint_bytes_per_target_max, ..
        } = plan.cluster.tuning;
        plan.cluster.tuning = Tuning {
            hint_bytes_per_target_max,
            clock_skew_max_ms,
            repair_interval_ms,
            purge_delay_ms,
            ..Tuning::default()
        };
    }
}

fn beside_absence(draw: &mut Stream, plan: &mut Plan) {
    if plan.cluster.keyspaces[0].n == 3 {
        serial_moves(draw, plan);
    }
    if draw.one_in(2) {
        serial::clocks(draw, plan);
        serial(draw, plan);
    }
}

/// Half of the plans have no other fault until the return, and so must purge.
pub(super) fn absence(draw: &mut Stream, plan: &mut Plan) {
    if plan.faults().next().is_none() && !draw.one_in(3) {
        absences::absence(draw, plan, absences::Meanwhile::Nothing);
    } else {
        beside_absence(draw, plan);
        absences::absence(draw, plan, absences::Meanwhile::FaultsOrChanges);
    }
    plan.restore = draw.one_in(8);
}
