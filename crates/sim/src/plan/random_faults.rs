//! The faults that random plans have at random times. Each plan leaves a third of the kinds out.

use super::features::Feature::{self, Corruption, Crashes, Faults, LostDisks};
use super::features::Features;
use super::{Action, Fault, LinkConditions, Plan, Restart};
use crate::clocks::ClockError;
use crate::cuts::Cut;
use crate::random::{Stream, pick};

/// What most kinds of fault need, drawn before the kind is known.
struct Site<'a> {
    draw: &'a mut Stream,
    plan: &'a mut Plan,
    at_ms: u64,
    node: usize,
    /// Another node.
    to: usize,
    ms: u64,
    back: Restart,
    /// The largest errors that clocks may have.
    clocks: &'a [u64],
}

/// Returns a fault. It may add others that prepare, reveal or end it.
type Kind = fn(&mut Site<'_>) -> Fault;

/// Each kind with its weight, and the feature that it needs. Crashes at named points and damaged runs have stages of their own, because
/// they need many tries.
const FAULTS: &[(usize, Feature, Kind)] = &[
    (4, Faults, |at| Fault::Pause { node: at.node, ms: at.ms }),
    (8, Faults, |at| {
        let flap_ms = if at.draw.one_in(4) { 20 + at.draw.below(600) } else { 0 };
        Fault::Cut { ways: cut(at.draw, at.plan.cluster.nodes, at.node, at.to), ms: at.ms, flap_ms }
    }),
    (4, Faults, |at| Fault::Clog { from: at.node, to: at.to, ms: at.ms }),
    (3, Faults, |at| Fault::Link { from: at.node, to: at.to, weather: weather(at.draw) }),
    (5, Faults, |at| {
        if at.draw.one_in(2) {
            at.plan
                .add_fault(at.plan.run_ms.min(at.at_ms + at.ms), Fault::Weather(LinkConditions::default()));
        }
        Fault::Weather(weather(at.draw))
    }),
    (10, Faults, |at| Fault::Clock { node: at.node, error: clock(at.draw, at.clocks) }),
    (3, Faults, |at| Fault::ShortWrites { node: at.node, one_in: pick(at.draw, &[3, 20]), ms: at.ms }),
    (4, Faults, |at| Fault::Stall { node: at.node, ms: at.ms }),
    (2, Faults, |at| Fault::SlowDisk { node: at.node, sync_ms: pick(at.draw, &[30, 300, 1_200]), ms: at.ms }),
    (3, Faults, |at| Fault::Checkpoint { node: at.node }),
    (5, Crashes, |at| Fault::Kill { node: at.node, back: at.back }),
    (5, Crashes, |at| Fault::CutPower { node: at.node, back: at.back }),
    (4, Crashes, |at| Fault::CutPowerAfter {
        node: at.node,
        operations: 1 + at.draw.below(60),
        back: at.back,
    }),
    (4, Crashes, |at| Fault::CutPowerOfAll { back: at.back }),
    (4, Crashes, |at| Fault::FailSync { node: at.node, syncs: 1 + at.draw.below(20), back: at.back }),
    (2, Crashes, |at| Fault::FailWrite { node: at.node, writes: 1 + at.draw.below(40), back: at.back }),
    (2, Crashes, |at| Fault::Full { node: at.node, room_bytes: at.draw.below(100_000), ms: at.ms }),
    (2, Crashes, |at| Fault::MemoryFull { node: at.node, ms: at.ms }),
    (2, Crashes, |at| Fault::FailDirSync {
        node: at.restarting(),
        syncs: 1 + at.draw.below(4),
        back: at.back,
    }),
    (2, Crashes, |at| Fault::FailReads { node: at.restarting(), sector: at.draw.below(1 << 32), ms: at.ms }),
    (8, LostDisks, |at| Fault::Wipe { node: at.node, back: at.back }),
    (4, LostDisks, |at| {
        at.plan.add_fault(at.draw.below(at.at_ms.max(1)), Fault::SaveDisk { node: at.node });
        Fault::OldDisk { node: at.node, back: at.back }
    }),
    (4, Corruption, |at| Fault::Rot { node: at.node, bits: 1 + at.draw.below(3), back: at.back }),
    (4, Corruption, |at| Fault::RotAlive { node: at.restarting(), bits: pick(at.draw, &[1, 8, 64]) }),
    (4, Corruption, |at| Fault::MisdirectWrite { node: at.restarting(), writes: 1 + at.draw.below(40) }),
    (4, Corruption, |at| {
        let (sectors, reads) = (pick(at.draw, &[1, 2, 8, 64]), pick(at.draw, &[1, 2, 20]));
        Fault::StaleReads { node: at.restarting(), sector: at.draw.below(1 << 32), sectors, reads, ms: at.ms }
    }),
];

impl Site<'_> {
    /// Returns the node, which mostly restarts soon: most reads of a disk are at a start.
    fn restarting(&mut self) -> usize {
        let (node, back) = (self.node, Restart { after_ms: 20 + self.draw.below(1_500), ..self.back });
        let at_ms = self.at_ms + 1 + self.draw.below(800);
        match self.draw.below(3) {
            0 => self.plan.add_fault(at_ms, Fault::Kill { node, back }),
            1 => self.plan.add_fault(at_ms, Fault::CutPower { node, back }),
            _ => {}
        }
        node
    }
}

/// Adds faults throughout the run.
pub(super) fn throughout(draw: &mut Stream, plan: &mut Plan, features: Features) {
    let (between, mut times) = (pick(draw, &[150, 400, 900]), Vec::new());
    let mut at_ms = draw.below(500);
    while at_ms < plan.run_ms {
        times.push(at_ms);
        at_ms += 1 + draw.below(2 * between);
    }
    let longest_ms = pick(draw, &[500, 1_500, 4_000, 4_000]);
    add(draw, plan, features, &times, longest_ms);
}

/// Adds short faults just before and during the changes of operators. They leave hints, open promises and differences behind.
pub(super) fn around_changes(draw: &mut Stream, plan: &mut Plan, features: Features) {
    let mut times = Vec::new();
    for step in plan.steps.iter().filter(|step| matches!(step.act, Action::Change { .. })) {
        let within_ms = pick(draw, &[10, 50, 200, 600]);
        let near = [step.at_ms.saturating_sub(200 + draw.below(800)), step.at_ms + draw.below(within_ms)];
        times.extend(near.into_iter().filter(|_| draw.one_in(2)));
    }
    add(draw, plan, features, &times, 600);
}

fn add(draw: &mut Stream, plan: &mut Plan, features: Features, times: &[u64], longest_ms: u64) {
    let kinds = FAULTS.iter().filter(|(_, needed, _)| features.has(*needed) && !draw.one_in(3));
    let kinds: Vec<Kind> = kinds.flat_map(|&(weight, _, kind)| std::iter::repeat_n(kind, weight)).collect();
    let clocks: &[u64] = if draw.one_in(3) { &[1_000, 4_500, 20_000, 4 * 3_600_000] } else { &[40, 1_000] };
    let shards_max = pick(draw, &[2, 2, 2, 5]);
    for &at_ms in times.iter().filter(|_| !kinds.is_empty()) {
        let (node, nodes) = (plan.random_node(draw), plan.cluster.nodes);
        let to = 1 + (node + draw.below(nodes.max(2) as u64 - 1) as usize) % nodes;
        let back = Restart {
            after_ms: 20 + draw.below(longest_ms),
            shards: 1 + draw.below(shards_max) as usize,
            dark_after: draw.one_in(4).then(|| 1 + draw.below(40)),
            unseen: false,
        };
        let (kind, ms) = (pick(draw, &kinds), 50 + draw.below(longest_ms));
        let fault = kind(&mut Site { draw, plan, at_ms, node, to, ms, back, clocks });
        plan.add_fault(at_ms, fault);
    }
}

pub(crate) fn cut(draw: &mut Stream, nodes: usize, node: usize, to: usize) -> Cut {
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
