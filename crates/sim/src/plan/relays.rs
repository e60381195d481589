//! Writes that begin right after the one before was acknowledged, and what makes it hard for the later one to win: fast
//! machines, clocks that differ, restarts, and slow changes.

use quorate_types::Level;

use super::{
    Action, ClientRequest, FIRST_RELAY_CLIENT, Fault, LinkConditions, PUT, Plan, RequestKind, Restart, Step,
};
use crate::clocks::ClockError;
use crate::random::{Stream, pick};

/// The first id of the requests of [`relays`].
const IDS: u64 = 4_000_000;
/// The first id of the requests of [`slow_changes`].
const SLOW_CHANGE_IDS: u64 = 4_500_000;
/// Virtual milliseconds of a plan for each relay.
const MS_PER_RELAY: u64 = 3_000;
/// Nodes follow the fastest clock. With this error, a clock is ahead of what restarts and most faults have left.
const LEAD_MS: i64 = 1_100;

/// In a quarter of the seeds, disks and sound links answer within microseconds: many writes fit into one millisecond.
pub(super) fn fast_machines(draw: &mut Stream, plan: &mut Plan) {
    if !draw.one_in(4) {
        return;
    }
    let tuning = &mut plan.cluster.tuning;
    (tuning.sync_us_least, tuning.sync_us_most) = (2, pick(draw, &[5, 30, 100]));
    tuning.turn_us = tuning.turn_us.min(20);
    let fast = LinkConditions { least_us: 3, more_us: pick(draw, &[0, 10, 60]), ..LinkConditions::default() };
    for step in &mut plan.steps {
        if let Action::Fault(Fault::Weather(weather) | Fault::Link { weather, .. }) = &mut step.act
            && *weather == LinkConditions::default()
        {
            *weather = fast;
        }
    }
    plan.steps.insert(0, Step { at_ms: 0, act: Action::Fault(Fault::Weather(fast)) });
}

/// In half of the seeds, clients write a key each, through one node after the other.
pub(super) fn relays(draw: &mut Stream, plan: &mut Plan) {
    if draw.one_in(2) {
        return;
    }
    let may_restart = plan.may_lose_state();
    let levels: &[Level] = pick(
        draw,
        &[&[Level::Quorum][..], &[Level::Quorum], &[Level::Quorum, Level::All], &[Level::One, Level::All]],
    );
    let mut id = IDS;
    for number in 0..plan.run_ms / MS_PER_RELAY {
        let mut relay = Relay::new(draw, plan, &mut id, format!("relay-{number}"), levels);
        let at_ms = draw.below(relay.plan.run_ms - 1_000);
        let later_ms = match draw.below(8) {
            0 => relay.skew(draw, at_ms),
            1 => relay.leap(draw, at_ms),
            2 | 3 if may_restart => relay.restart(draw, at_ms),
            4 => at_ms,
            _ => {
                relay.pairs(draw, at_ms);
                continue;
            }
        };
        relay.writes(draw, at_ms, 3);
        relay.writes(draw, later_ms, 5);
    }
}

/// In plans with atomic requests: an increment through a node with slow links, and meanwhile one put after the other.
/// Or the increment comes while clocks are ahead, and the puts after they are corrected.
pub(super) fn slow_changes(draw: &mut Stream, plan: &mut Plan) {
    if !plan.requests().any(|request| request.what.is_atomic()) {
        return;
    }
    let mut id = SLOW_CHANGE_IDS;
    for number in 0..plan.run_ms / MS_PER_RELAY {
        let mut relay = Relay::new(draw, plan, &mut id, format!("overlapped-{number}"), &[Level::Quorum]);
        let (at_ms, slow) = (draw.below(relay.plan.run_ms - 1_000), relay.plan.random_node(draw));
        let puts_ms = if draw.one_in(8) {
            relay.leap(draw, at_ms)
        } else {
            relay.skew(draw, at_ms);
            relay.slow_links(draw, at_ms, slow)
        };
        let increment = ClientRequest { client: 14, by: slow, ..relay.request(draw, RequestKind::Increment) };
        relay.plan.add_request(at_ms + 1, increment);
        relay.writes(draw, puts_ms, 5);
    }
}

fn put_or_delete(draw: &mut Stream) -> RequestKind {
    if draw.one_in(5) { RequestKind::Delete } else { PUT }
}

/// A client with its key.
struct Relay<'a> {
    plan: &'a mut Plan,
    next_id: &'a mut u64,
    client: u64,
    space: usize,
    key: String,
    levels: &'a [Level],
}

impl<'a> Relay<'a> {
    fn new(
        draw: &mut Stream,
        plan: &'a mut Plan,
        next_id: &'a mut u64,
        key: String,
        levels: &'a [Level],
    ) -> Relay<'a> {
        let space = plan.random_keyspace(draw);
        Relay { client: FIRST_RELAY_CLIENT + *next_id - IDS, plan, next_id, space, key, levels }
    }

    fn request(&mut self, draw: &mut Stream, what: RequestKind) -> ClientRequest {
        *self.next_id += 1;
        let (by, level) = (self.plan.random_node(draw), pick(draw, self.levels));
        let request = ClientRequest::new(*self.next_id, by, self.key.clone(), level, what);
        let retry_by = Some(self.plan.random_node(draw));
        ClientRequest { client: self.client, space: self.space, retry_by, time_left_ms: 400, ..request }
    }

    /// Adds writes. Some are read at once, and so is the last one.
    fn writes(&mut self, draw: &mut Stream, at_ms: u64, count: u64) {
        for left in (0..count).rev() {
            let write = put_or_delete(draw);
            let read = (left == 0 || draw.one_in(2)).then_some(RequestKind::Get);
            for what in std::iter::once(write).chain(read) {
                let request = self.request(draw, what);
                self.plan.add_request(at_ms, request);
            }
        }
    }

    /// Several times, a node's clock jumps ahead of all others. A write through it is followed by one through another
    /// node, which may not have heard of the first, and by a read.
    fn pairs(&mut self, draw: &mut Stream, from_ms: u64) {
        let (nodes, jump_ms) = (self.plan.cluster.nodes, pick(draw, &[3, 30, 150]));
        self.set_clocks(from_ms, from_ms + 700, || LEAD_MS);
        for pair in 1..=5 {
            let (at_ms, ahead) = (from_ms + 100 * pair, self.plan.random_node(draw));
            let other = 1 + (ahead + draw.below(nodes.max(2) as u64 - 1) as usize) % nodes;
            let error = ClockError::Step { ms: LEAD_MS + (jump_ms * pair).cast_signed() };
            self.plan.add_fault(at_ms, Fault::Clock { node: ahead, error });
            if !draw.one_in(3) {
                self.plan.add_fault(at_ms, Fault::Clog { from: ahead, to: other, ms: pick(draw, &[5, 80]) });
            }
            let reader = self.plan.random_node(draw);
            for (by, what) in
                [(ahead, put_or_delete(draw)), (other, put_or_delete(draw)), (reader, RequestKind::Get)]
            {
                let request = ClientRequest { by, ..self.request(draw, what) };
                self.plan.add_request(at_ms, request);
            }
        }
    }

    /// Sets each clock to an error of its own until `until_ms`.
    fn set_clocks(&mut self, at_ms: u64, until_ms: u64, mut error_ms: impl FnMut() -> i64) {
        for node in 1..=self.plan.cluster.nodes {
            self.plan.add_fault(at_ms, Fault::Clock { node, error: ClockError::Step { ms: error_ms() } });
            self.plan.add_fault(until_ms, Fault::Clock { node, error: ClockError::None });
        }
    }

    /// Clocks differ by up to two seconds. Returns a time at which they do.
    fn skew(&mut self, draw: &mut Stream, at_ms: u64) -> u64 {
        let most = pick(draw, &[3, 40, 40, 1_000]);
        self.set_clocks(at_ms, at_ms + 500, || draw.below(2 * most).cast_signed() - most.cast_signed());
        at_ms + 1
    }

    /// All clocks are far ahead for a moment. Returns a time after they are corrected.
    fn leap(&mut self, draw: &mut Stream, at_ms: u64) -> u64 {
        let ms = pick(draw, &[20_000, 600_000]);
        self.set_clocks(at_ms, at_ms + 300, || ms);
        at_ms + 301 + draw.below(600)
    }

    /// A node is killed during the first writes. Returns a time just after its start.
    fn restart(&mut self, draw: &mut Stream, at_ms: u64) -> u64 {
        let back = Restart::after(1 + draw.below(100));
        let node = self.plan.random_node(draw);
        self.plan.add_fault(at_ms + 1, Fault::Kill { node, back });
        let within_ms = pick(draw, &[3, 30, 300]);
        at_ms + 1 + back.after_ms + draw.below(within_ms)
    }

    /// Each link from `slow` gets a delay of its own. Returns a time at which a change through it is under way.
    fn slow_links(&mut self, draw: &mut Stream, at_ms: u64, slow: usize) -> u64 {
        let most_ms = pick(draw, &[2, 10, 60]);
        for to in 1..=self.plan.cluster.nodes {
            let link = |weather| Fault::Link { from: slow, to, weather };
            let weather =
                LinkConditions { least_us: draw.below(1_000 * most_ms), ..LinkConditions::default() };
            self.plan.add_fault(at_ms, link(weather));
            self.plan.add_fault(at_ms + 400, link(LinkConditions::default()));
        }
        at_ms + 1 + draw.below(most_ms)
    }
}
