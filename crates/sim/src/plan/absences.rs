//! The random plans in which one member is away for so long that the others purge without it.

use std::ops::Range;

use quorate_types::Level::{self, All, One, Quorum};
use quorate_types::failpoints::Point;

use super::{
    Action, Change, ClientRequest, Condition, Fault, PUT, Plan, RequestKind, Restart, SessionRequest, Step,
    serial,
};
use crate::cluster::{KeyspaceSpec, Moment, ReadRepairPolicy};
use crate::cuts::Cut;
use crate::random::{Stream, pick};

/// The first id of their requests.
const IDS: u64 = 60_000_000;
/// When the member leaves.
const LEAVES_MS: u64 = 1_000;
/// Without other faults, it is set aside within this time, and what was deleted when it left is purged. The rounds of
/// repair wait for a silent member until its links are closed, which takes ten seconds.
const AWAY_MS_MIN: u64 = 14_000;
/// Rare branches close links several times a second, so that about every other round fails to prove anything.
const RARE_BRANCHES_EXTRA_MS: u64 = 8_000;
/// How long a run goes on after its return.
const AFTER_MS: u64 = 3_000;

impl Plan {
    /// Whether the keyspace with this index may be purged without one of its replicas.
    pub(crate) fn may_purge_by_majority(&self, space: usize) -> bool {
        let is_allowed = |step: &Step| matches!(step.act, Action::Change { what: Change::PurgeByMajority { space: of }, .. } if of == space);
        self.storage.set_aside_after_ms.is_some()
            && (!self.cluster.keyspaces[space].kind.is_ordinary() || self.steps.iter().any(is_allowed))
    }
}

/// Two ordinary keyspaces, of which only the first will allow purges by a majority, on nodes that purge within seconds.
pub(super) fn keyspaces(draw: &mut Stream, plan: &mut Plan) {
    plan.run_ms = LEAVES_MS + plan.run_ms.max(AWAY_MS_MIN) + AFTER_MS;
    plan.cluster.shards = pick(draw, &[1, 1, 1, 2]);
    let n = if draw.one_in(6) { plan.cluster.nodes } else { plan.cluster.nodes.min(3) };
    let first = KeyspaceSpec { n, ..plan.cluster.keyspaces[0].clone() };
    plan.cluster.keyspaces = vec![first.clone(), KeyspaceSpec { name: "kept".to_owned(), ..first }];
    serial::settings(draw, plan);
    if plan.cluster.tuning.rare_branches {
        plan.run_ms += RARE_BRANCHES_EXTRA_MS;
    }
    quick_purges(draw, plan);
}

pub(super) fn quick_purges(_: &mut Stream, plan: &mut Plan) {
    let tuning = &mut plan.cluster.tuning;
    (tuning.repair_interval_ms, tuning.clock_skew_max_ms, tuning.purge_delay_ms) = (1_000, 100, 1_000);
    (plan.storage.syncs_every_write, plan.storage.set_aside_after_ms) = (true, Some(1_000));
}

/// What else happens until the member returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Meanwhile {
    /// So the others must purge without it.
    Nothing,
    FaultsOrChanges,
}

/// The absence and the requests around it.
pub(super) fn absence(draw: &mut Stream, plan: &mut Plan, meanwhile: Meanwhile) {
    let is_calm = meanwhile == Meanwhile::Nothing;
    let away = LEAVES_MS..plan.run_ms - AFTER_MS;
    allow_purges(draw, plan, if is_calm { 1 } else { away.end });
    let founders = plan.cluster.nodes - plan.membership.spares;
    let member = 1 + draw.below(founders as u64) as usize;
    let (ms, ways) = (away.end - away.start, Cut::Sides { side: vec![member] });
    // Even a member that dies is cut off first, so that it has writes which the others lack.
    let cut_ms = if draw.one_in(2) { ms } else { 300 };
    plan.add_fault(away.start, Fault::Cut { ways, ms: cut_ms, flap_ms: 0 });
    if cut_ms < ms {
        plan.add_fault(away.start + 250, stop(draw, member, ms - 250));
    }
    if is_calm {
        for wanted in [Condition::SetAside(vec![member]), Condition::Purged { dead_for_ms: ms - 1_000 }] {
            plan.steps.push(Step { at_ms: away.end - 1, act: Action::Until { wanted, within_ms: 0 } });
        }
    }
    if !draw.one_in(3) {
        second_failure(draw, plan, member, away.end);
    }
    let mut keys = Keys { member, away, next_id: IDS };
    (0..2).for_each(|space| keys.add_all(draw, plan, space));
}

/// The operator allows it for the first keyspace, at once or before `within_ms`.
fn allow_purges(draw: &mut Stream, plan: &mut Plan, within_ms: u64) {
    let at_ms = if draw.one_in(3) { draw.below(within_ms) } else { 0 };
    plan.add_change(draw, at_ms, Change::PurgeByMajority { space: 0 });
    // A session that has seen a write which is then lost can't read any more, so sessions see only what a majority has.
    for step in &mut plan.steps {
        if let Action::Session(SessionRequest { ask: ClientRequest { space: 0, level, .. }, .. }) =
            &mut step.act
        {
            *level = if *level == One { Quorum } else { *level };
            plan.cluster.keyspaces[0].read_repair = ReadRepairPolicy::Blocking;
        }
    }
}

fn stop(draw: &mut Stream, node: usize, ms: u64) -> Fault {
    let back = Restart { after_ms: ms, shards: 1 + draw.below(2) as usize, ..Restart::default() };
    match draw.below(3) {
        0 => Fault::Kill { node, back },
        1 => Fault::CutPower { node, back },
        _ => Fault::Pause { node, ms },
    }
}

/// The member or another node fails just before or during the return. No plan loses two disks, which could be a majority.
fn second_failure(draw: &mut Stream, plan: &mut Plan, member: usize, returns_ms: u64) {
    let other = 1 + (member + draw.below(plan.cluster.nodes.max(2) as u64 - 1) as usize) % plan.cluster.nodes;
    let (node, ms) = (pick(draw, &[member, other, other]), pick(draw, &[100, 1_000, 6_000]));
    let back = Restart::after(ms);
    let has_lost_disk = plan.faults().any(|(_, fault)| matches!(fault, Fault::Wipe { .. }));
    let fault = match draw.below(7) {
        0 => {
            let point = pick(draw, &["transfer.pulled", "transfer.durable"]);
            let point = Point::find(point).expect("transfers have it");
            Fault::CrashAt { node: member, point, nth: 1 + draw.below(10), moment: Moment::Turn, back }
        }
        1 => Fault::Cut { ways: Cut::Partial { a: member, b: other }, ms, flap_ms: 0 },
        2 if !has_lost_disk => Fault::Wipe { node, back },
        // The member is linked again, but can't save the topology that has set it aside.
        3 => return plan.add_fault(returns_ms - 1, Fault::Stall { node: member, ms: ms.min(1_500) }),
        _ => stop(draw, node, ms),
    };
    let within_ms = pick(draw, &[20, 300, 1_500]);
    plan.add_fault(returns_ms + 1 + draw.below(within_ms), fault);
}

/// Keys that are written before and during the absence, and read at all levels around the return.
struct Keys {
    member: usize,
    away: Range<u64>,
    next_id: u64,
}

impl Keys {
    fn add_all(&mut self, draw: &mut Stream, plan: &mut Plan, space: usize) {
        use RequestKind::Delete;
        let (member, Range { start, end }) = (self.member, self.away.clone());
        for round in 0..2 {
            let other = 1 + (member + round) % plan.cluster.nodes;
            let (early, late) = (start + 100 + draw.below(700), start + draw.below(end - start));
            let (first, alone) = ((draw.below(start - 300), other, All, PUT), start + 20 + draw.below(200));
            let expiring = RequestKind::Put { ttl_ms: Some(100), bytes: 0 };
            let histories = [
                ("deleted", vec![first.clone(), (early, other, Quorum, Delete)]),
                ("deleted-late", vec![first.clone(), (late, other, Quorum, Delete)]),
                ("expired", vec![first.clone(), (early, other, Quorum, expiring)]),
                ("again", vec![first.clone(), (early, other, Quorum, Delete), (late, other, Quorum, PUT)]),
                ("put-alone", vec![(alone, member, One, PUT)]),
                ("put-alone-deleted", vec![(alone, member, One, PUT), (early + 200, other, Quorum, Delete)]),
                ("deleted-alone", vec![first, (alone, member, One, Delete)]),
            ];
            for (name, writes) in histories {
                let read = |draw: &mut Stream| {
                    let within_ms = pick(draw, &[30, 400, AFTER_MS]);
                    let (by, level) = (pick(draw, &[member, other]), pick(draw, &[One, One, Quorum, All]));
                    (end + draw.below(within_ms), by, level, RequestKind::Get)
                };
                let reads: Vec<_> = (0..3).map(|_| read(draw)).collect();
                self.add(plan, space, &format!("{name}-{round}"), writes.into_iter().chain(reads));
            }
        }
    }

    fn add(
        &mut self,
        plan: &mut Plan,
        space: usize,
        key: &str,
        requests: impl Iterator<Item = (u64, usize, Level, RequestKind)>,
    ) {
        for (at_ms, by, level, what) in requests {
            let request = ClientRequest::new(self.next_id, by, key.to_owned(), level, what);
            plan.add_request(at_ms, ClientRequest { client: 8, space, ..request });
            self.next_id += 1;
        }
    }
}
