//! Combinations of faults and requests that find bugs only together, and that random steps rarely have.
//!
//! They are made of ordinary steps, so that `shrink` can take them apart.

use quorate_types::Level;

use super::ordinary::SHORT_DEADLINE_MS;
use super::{Action, ClientRequest, Fault, LinkConditions, PUT, Plan, RequestKind, Restart};
use crate::clocks::ClockError;
use crate::cluster::Tuning;
use crate::cuts::Cut;
use crate::random::{Stream, pick};

/// The first id of their requests.
const IDS: u64 = 700_000;
/// The first id of the requests of [`two_phases`].
const TWO_PHASES_IDS: u64 = 750_000;
/// The first id of the requests of [`deletions`].
const DELETION_IDS: u64 = 780_000;
/// The first id of the requests of [`duplicate_acks`].
const DUPLICATE_ACKS_IDS: u64 = 790_000;
/// The first id of the requests of [`missed_truncation`].
const TRUNCATION_IDS: u64 = 795_000;
/// The first id of the requests of [`writes_during_moves`].
const MOVE_IDS: u64 = 796_000;
/// The first id of the requests of [`slow_truncation`].
const SLOW_TRUNCATION_IDS: u64 = 795_500;

/// Adds combinations to the plan, if it has faults after which replicas may lose data.
pub(super) fn combinations(draw: &mut Stream, plan: &mut Plan) {
    if !plan.may_lose_state() {
        return;
    }
    let run_ms = plan.run_ms;
    let mut combinations = Combinations { plan, ids: IDS };
    if draw.one_in(3) {
        combinations.bursts(draw);
    }
    if draw.one_in(2) && run_ms > 2_000 {
        let at_ms = draw.below(run_ms - 1_500);
        combinations.clock(draw, at_ms);
    }
}

/// In a third of the seeds, once or twice: a LINEARIZABLE write through a node whose clock is ahead, while another node
/// is cut off, and then one through that other node. From its clock alone, it would get a smaller version than the
/// first write.
pub(super) fn two_phases(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(3) || plan.cluster.nodes < 3 || plan.run_ms < 3_000 {
        return;
    }
    let run_ms = plan.run_ms;
    let mut combinations = Combinations { plan, ids: TWO_PHASES_IDS };
    for _ in 0..=draw.below(2) {
        let at_ms = draw.below(run_ms - 2_000);
        combinations.apart(draw, at_ms);
    }
}

/// In a quarter of the seeds: writes at ALL while one replica's acknowledgements arrive twice and another replica gets
/// nothing, and then reads through that one.
pub(super) fn duplicate_acks(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(4) || plan.cluster.nodes < 3 || plan.run_ms < 2_000 {
        return;
    }
    let (at_ms, first) = (draw.below(plan.run_ms - 1_000), plan.random_node(draw));
    let [writer, twice, late] = [0, 1, 2].map(|place| 1 + (first + place) % plan.cluster.nodes);
    let link = |weather| Fault::Link { from: twice, to: writer, weather };
    plan.add_fault(at_ms, link(LinkConditions { duplication: 1_000_000, ..LinkConditions::default() }));
    plan.add_fault(at_ms, Fault::Clog { from: writer, to: late, ms: 400 });
    plan.add_fault(at_ms + 400, link(LinkConditions::default()));
    let mut combinations = Combinations { plan, ids: DUPLICATE_ACKS_IDS };
    for key in (0..6).map(|key| format!("twice-{key}")) {
        combinations.ask(at_ms + 5, ClientRequest::new(0, writer, key.clone(), Level::All, PUT));
        combinations.ask(at_ms + 300, ClientRequest::new(0, late, key, Level::One, RequestKind::Get));
    }
}

/// At each change of members or keyspaces: writes at ALL that wait for one replica while their partitions move.
pub(super) fn writes_during_moves(draw: &mut Stream, plan: &mut Plan) {
    let changes = plan.steps.iter().filter(|step| matches!(step.act, Action::Change { .. }));
    let times: Vec<u64> = changes.map(|step| step.at_ms).collect();
    let mut combinations = Combinations { plan, ids: MOVE_IDS };
    for at_ms in times {
        let writer = combinations.plan.random_node(draw);
        let slow = 1 + writer % combinations.plan.cluster.nodes;
        combinations.plan.add_fault(at_ms, Fault::Clog { from: writer, to: slow, ms: 380 });
        for key in 0..16 {
            let request = ClientRequest::new(0, writer, format!("moving-{key}"), Level::All, PUT);
            combinations.ask(at_ms + key, ClientRequest { time_left_ms: SHORT_DEADLINE_MS, ..request });
        }
    }
}

/// A truncation at ALL whose mark one node misses, and then reads through that node. It is cut off after it has answered the
/// first phase, while the answer of a slow node is still on its way.
pub(super) fn missed_truncation(draw: &mut Stream, plan: &mut Plan, space: usize) {
    if plan.cluster.nodes < 2 || plan.run_ms < 2_000 {
        return;
    }
    let (at_ms, away) = (draw.below(plan.run_ms - 1_000), plan.random_node(draw));
    let writer = 1 + away % plan.cluster.nodes;
    plan.add_fault(at_ms + 200, Fault::Clog { from: 1 + writer % plan.cluster.nodes, to: writer, ms: 60 });
    plan.add_fault(at_ms + 240, Fault::isolate(away, 460));
    let request = |by, key: u8, level, what| ClientRequest {
        space,
        ..ClientRequest::new(0, by, format!("truncated-{key}"), level, what)
    };
    let mut combinations = Combinations { plan, ids: TRUNCATION_IDS };
    for key in 0..4 {
        combinations.ask(at_ms, request(writer, key, Level::All, PUT));
        combinations.ask(at_ms + 600, request(away, key, Level::One, RequestKind::Get));
    }
    combinations.ask(at_ms + 210, request(writer, 0, Level::All, RequestKind::Truncate));
}

/// A truncation through a node with slow links. Counters are incremented before it, while its mark is on its way, and after it.
pub(super) fn slow_truncation(draw: &mut Stream, plan: &mut Plan) {
    let truncated = (0..plan.cluster.keyspaces.len()).find(|space| plan.truncates(*space));
    let Some(space) = truncated.filter(|_| plan.run_ms >= 2_000) else { return };
    let (at_ms, slow) = (draw.below(plan.run_ms - 1_000), plan.random_node(draw));
    plan.delay_links_from(slow, at_ms + 100, 50);
    let other = 1 + slow % plan.cluster.nodes;
    let request = |by, key: u64, what| ClientRequest {
        space,
        ..ClientRequest::new(0, by, format!("recounted-{key}"), Level::Quorum, what)
    };
    let mut combinations = Combinations { plan, ids: SLOW_TRUNCATION_IDS };
    combinations.ask(at_ms + 200, request(slow, 0, RequestKind::Truncate));
    for key in 1..=4 {
        for after_ms in [0, 245 + 10 * key, 700] {
            combinations.ask(at_ms + after_ms, request(other, key, RequestKind::Increment));
        }
    }
}

/// Keys that are deleted while one replica is cut off, or while an older value is still on its way to it, and then read.
/// With short requests, that replica is away for longer than a purge takes. With long ones, it is back just before the purge,
/// while reads are under way.
pub(super) fn deletions(draw: &mut Stream, plan: &mut Plan, deadline_ms: u64) {
    let Tuning { purge_delay_ms, repair_interval_ms, .. } = plan.cluster.tuning;
    let is_quick = 2 * purge_delay_ms < plan.run_ms / 2;
    let away_ms = if is_quick { 2 * purge_delay_ms + repair_interval_ms + 1_500 } else { purge_delay_ms };
    if plan.cluster.nodes < 3 || plan.run_ms < away_ms + 2_000 {
        return;
    }
    let at_ms = draw.below(plan.run_ms - away_ms - 1_000);
    let slow = LinkConditions { least_us: 800 * deadline_ms, more_us: 20_000, ..LinkConditions::default() };
    let mut combinations = Combinations { plan, ids: DELETION_IDS };
    combinations.deletion(draw, at_ms, away_ms, slow);
    if is_quick {
        combinations.late_pulls(draw);
    }
}

struct Combinations<'a> {
    plan: &'a mut Plan,
    ids: u64,
}

impl Combinations<'_> {
    /// Writes that are under way when something fails. Each has a key of its own, so that no other write hides a lost
    /// one.
    fn bursts(&mut self, draw: &mut Stream) {
        let failing = self.plan.faults().filter(|(_, fault)| fault.may_lose_state());
        let places: Vec<_> = failing.filter_map(|(at, fault)| Some((at, *fault.nodes().first()?))).collect();
        for (at_ms, node) in places {
            let level = pick(draw, &[Level::All, Level::All, Level::One, Level::Quorum]);
            for _ in 0..2 + draw.below(5) {
                let when = at_ms.saturating_sub(4) + draw.below(30);
                self.put(when, node, level);
            }
        }
    }

    /// A disk stalls, the clock jumps ahead, writes get versions from it, the power is cut, and the replica starts
    /// again with the right clock. Finds versions above a clock ceiling that was not durable, which are assigned twice
    /// or followed by smaller ones.
    fn clock(&mut self, draw: &mut Stream, at_ms: u64) {
        let node = self.plan.random_node(draw);
        let back = Restart::after(100 + draw.below(400));
        let leap = ClockError::Step { ms: 1_200 + draw.below(700).cast_signed() };
        self.plan.add_fault(at_ms, Fault::Stall { node, ms: 1_000 });
        self.plan.add_fault(at_ms + 1, Fault::Clock { node, error: leap });
        self.plan.add_fault(at_ms + 400, Fault::CutPower { node, back });
        self.plan.add_fault(at_ms + 401, Fault::Clock { node, error: ClockError::None });
        for _ in 0..12 {
            // Not at once: a write for which the clock ceiling is too low blocks those after it.
            let (before, behind) =
                (at_ms + 150 + draw.below(240), at_ms + 400 + back.after_ms + draw.below(600));
            self.put(before, node, Level::One);
            self.put(behind, node, Level::One);
        }
    }

    /// Writes through a node whose clock is ahead, and then through one that was cut off meanwhile. There are several
    /// keys, because their replicas are not known here.
    fn apart(&mut self, draw: &mut Stream, at_ms: u64) {
        let nodes = self.plan.cluster.nodes as u64;
        let ahead = 1 + draw.below(nodes) as usize;
        let apart = 1 + (ahead as u64 + draw.below(nodes - 1)) as usize % nodes as usize;
        let leap = ClockError::Step { ms: 500 + draw.below(1_000).cast_signed() };
        self.plan.add_fault(at_ms, Fault::Clock { node: ahead, error: leap });
        let ways = Cut::Sides { side: vec![apart] };
        self.plan.add_fault(at_ms, Fault::Cut { ways, ms: 150, flap_ms: 0 });
        for key in 0..6 {
            let key = format!("apart-{at_ms}-{key}");
            self.linearizable(at_ms + 5 + draw.below(60), ahead, &key, PUT);
            let back = at_ms + 151 + draw.below(150);
            self.linearizable(back, apart, &key, PUT);
            let reader = 1 + draw.below(nodes) as usize;
            self.linearizable(back + 50 + draw.below(300), reader, &key, RequestKind::Get);
        }
        self.plan.add_fault(at_ms + 1_000, Fault::Clock { node: ahead, error: ClockError::None });
    }

    /// Deletes keys while one replica is away, and reads them over a `slow` link when it is back.
    fn deletion(&mut self, draw: &mut Stream, at_ms: u64, away_ms: u64, slow: LinkConditions) {
        let (nodes, first) = (self.plan.cluster.nodes, draw.below(self.plan.cluster.nodes as u64) as usize);
        let [away, writer, deleter] = [0, 1, 2].map(|place| 1 + (first + place) % nodes);
        let space = self.plan.random_keyspace(draw);
        let fault = match draw.below(3) {
            0 => Fault::isolate(away, away_ms),
            1 => Fault::Clog { from: writer, to: away, ms: away_ms },
            _ => Fault::Kill { node: away, back: Restart::after(away_ms) },
        };
        self.plan.add_fault(at_ms + 200, fault);
        let keys: Vec<String> = (0..8).map(|key| format!("deleted-{at_ms}-{key}")).collect();
        let request = |by, key: &str, level, what| ClientRequest {
            client: 8,
            space,
            ..ClientRequest::new(0, by, key.to_owned(), level, what)
        };
        for key in &keys {
            self.ask(at_ms, request(deleter, key, Level::All, PUT));
            self.ask(at_ms + 210, request(writer, key, Level::One, PUT));
            self.ask(at_ms + 450, request(deleter, key, Level::Quorum, RequestKind::Delete));
        }
        let link = |weather| Fault::Link { from: writer, to: deleter, weather };
        let back_ms = at_ms + away_ms;
        // Some reads begin before the purge, and end after it.
        self.plan.add_fault(back_ms, link(slow));
        for (read, key) in (0..96).zip(keys.iter().cycle()) {
            self.ask(back_ms + 150 + 30 * read, request(writer, key, Level::Quorum, RequestKind::Get));
        }
        self.plan.add_fault(back_ms + 3_500, link(LinkConditions::default()));
    }

    /// Writes that reach one replica alone; some answers to the pulls of the others arrive after these keys are deleted and
    /// purged. A purge needs all replicas for seconds, so this follows the other faults.
    fn late_pulls(&mut self, draw: &mut Stream) {
        let Some(space) = self.plan.cluster.keyspaces.iter().position(|space| !space.hinted_handoff) else {
            return;
        };
        let (at_ms, writer) = (self.plan.run_ms + 3_000, self.plan.random_node(draw));
        let (pulls_ms, deletes_ms) =
            (at_ms + 3_000, at_ms + 3_300 + self.plan.cluster.tuning.repair_interval_ms);
        let late =
            LinkConditions { reordering: 150_000, reorder_by_us: 9_000_000, ..LinkConditions::default() };
        self.plan.reset_links_and_clocks(at_ms - 3_000);
        self.plan.add_fault(at_ms, Fault::isolate(writer, 100));
        for node in 1..=self.plan.cluster.nodes {
            self.plan.add_fault(pulls_ms, Fault::Link { from: writer, to: node, weather: late });
        }
        self.plan.add_fault(deletes_ms, Fault::Weather(LinkConditions::default()));
        for key in 0..32 {
            let request = |level, what| ClientRequest {
                space,
                ..ClientRequest::new(0, writer, format!("pulled-{key}"), level, what)
            };
            self.ask(at_ms + 1 + key, request(Level::One, PUT));
            self.ask(deletes_ms + 1 + key, request(Level::All, RequestKind::Delete));
        }
    }

    /// Adds a request with the next id.
    fn ask(&mut self, at_ms: u64, request: ClientRequest) {
        self.plan.add_request(at_ms, ClientRequest { id: self.ids, ..request });
        self.ids += 1;
    }

    fn linearizable(&mut self, at_ms: u64, by: usize, key: &str, what: RequestKind) {
        let request = ClientRequest::new(0, by, key.to_owned(), Level::Linearizable, what);
        self.ask(at_ms, ClientRequest { client: 7, ..request });
    }

    fn put(&mut self, at_ms: u64, by: usize, level: Level) {
        let space = (self.ids % self.plan.cluster.keyspaces.len() as u64) as usize;
        let request = ClientRequest::new(0, by, format!("burst-{}", self.ids), level, PUT);
        self.ask(at_ms, ClientRequest { client: 5, space, ..request });
    }
}
