//! Liveness of the peers, judged by the links.
//!
//! Invariants:
//! - a peer is alive while some *outbound* link to it is up and received something within `silent_after`: what a peer
//!   sends on its own links proves that it can reach us, not that we can reach it;
//! - a refused or reset link marks the peer down at once; its next message marks it alive at once;
//! - silence is measured in our own running time: after a pause of this process the clocks of all links restart, so
//!   that a stopped node marks no peer down (CASSANDRA-9183).
//!
//! A shard pings the shards of a peer in turn, one in each interval, so idle traffic does not grow with the square of the number
//! of shards. Over a long link the interval and the allowed silence grow with the round trip.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{Mono, NodeId, Now};
use quorate_wire::PeerMessage;

use crate::config::LivenessConfig;
use crate::effects::{DownReason, PeerChange};
use crate::event::{DialFailure, LinkId, LinkLoss, LinkPeer};

/// A link with at least this round trip is long. Shorter delays are also caused by busy processors.
const LONG_LINK: Duration = Duration::from_millis(20);
/// The first ping may have waited for a peer that was paused, which must not prolong timeouts without limit.
const DISTANCE_MAX: Duration = Duration::from_secs(1);
/// A long link is pinged once in this many round trips.
const PING_ROUND_TRIPS: u32 = 12;
/// A long link may be silent for this many round trips more, which TCP needs to repeat a lost packet twice.
const SILENCE_ROUND_TRIPS: u32 = 4;

/// One peer.
#[derive(Debug)]
struct Peer {
    alive: bool,
    since: Mono,
    down: DownReason,
    rtt_us: u32,
    /// The shortest recent round trip. It falls at once, and rises by at most a quarter with each answer.
    rtt_least: Option<Duration>,
    /// When the next of its links is pinged.
    ping_due: Mono,
    ahead_ms: i64,
    /// Its wall clock at our running time 0, if known: the lower bound in microseconds, and the estimate in milliseconds.
    wall_at_start: Option<(i64, i64)>,
    /// Not dialled again before this.
    redial_after: Mono,
}

impl Peer {
    fn distance(&self) -> Duration {
        self.rtt_least.filter(|rtt| *rtt >= LONG_LINK).unwrap_or_default().min(DISTANCE_MAX)
    }

    fn ping_every(&self, config: &LivenessConfig) -> Duration {
        (self.distance() * PING_ROUND_TRIPS).min(config.silent_after / 2).max(config.ping_every)
    }

    fn silent_after(&self, config: &LivenessConfig) -> Duration {
        config.silent_after + (self.distance() * SILENCE_ROUND_TRIPS).min(config.silent_after)
    }
}

/// An outbound link.
#[derive(Debug)]
struct LinkState {
    peer: NodeId,
    last_received: Mono,
    ping: u64,
    /// When ping number `ping` was first sent.
    pinged: Mono,
    /// When it was last sent; `None` on a new link.
    repeated: Option<Mono>,
    answered: bool,
}

impl LinkState {
    fn next_ping(&mut self, now: Now, config: &LivenessConfig) -> PeerMessage {
        // A lost ping is repeated with its number, so that a late answer is measured from the first.
        if self.answered || now.mono.since(self.pinged) >= config.silent_after {
            (self.ping, self.pinged, self.answered) = (self.ping + 1, now.mono, false);
        }
        self.repeated = Some(now.mono);
        PeerMessage::Ping { number: self.ping, wall_ms: now.wall_ms }
    }
}

/// The peers and the links to them.
#[derive(Debug)]
pub(crate) struct FailureDetector {
    me: NodeId,
    config: LivenessConfig,
    known: BTreeMap<NodeId, Peer>,
    links: BTreeMap<LinkId, LinkState>,
    changes: Vec<PeerChange>,
    last_tick: Option<Mono>,
    ping_due: Mono,
    /// Most nodes' wall clocks showed this or less at our running time 0; `None` until enough peers reported theirs.
    most_at_start_ms: Option<i64>,
    /// Lower bounds of the peers' wall clocks at that time, microseconds, slowest first.
    least_at_start_us: Vec<i64>,
    /// Our own wall clock at the start of this tick.
    own_wall_ms: u64,
    /// Our own wall clock at running time 0, microseconds. Events show only its milliseconds, so this is the value that
    /// agrees with all of them, and it is exact once an event has come just after a millisecond began.
    own_at_start_us: i64,
}

impl FailureDetector {
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        node == self.me || self.known.get(&node).is_some_and(|peer| peer.alive)
    }

    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        if node == self.me {
            return Some(Duration::ZERO);
        }
        let peer = self.known.get(&node)?;
        // One answer after a pause would inflate the average for many seconds.
        Some(Duration::from_micros(peer.rtt_us.into()).min(peer.rtt_least? * 4))
    }

    /// The round trip to `node` without queueing if the link is long, and otherwise zero.
    pub(crate) fn distance(&self, node: NodeId) -> Duration {
        self.known.get(&node).map_or(Duration::ZERO, Peer::distance)
    }

    /// The largest [distance](FailureDetector::distance) to a peer.
    pub(crate) fn distance_max(&self) -> Duration {
        self.known.values().map(Peer::distance).max().unwrap_or_default()
    }

    /// All `members` except `me`, down.
    pub(crate) fn new(
        me: NodeId,
        members: impl IntoIterator<Item = NodeId>,
        config: LivenessConfig,
    ) -> FailureDetector {
        let mut peers = FailureDetector {
            me,
            config,
            known: BTreeMap::new(),
            links: BTreeMap::new(),
            changes: Vec::new(),
            last_tick: None,
            ping_due: Mono(0),
            most_at_start_ms: None,
            least_at_start_us: Vec::new(),
            own_wall_ms: 0,
            own_at_start_us: 0,
        };
        peers.set_members(Mono(0), members);
        peers
    }

    /// The members have changed; new ones are down. Returns the links to former ones, which must be closed.
    pub(crate) fn set_members(
        &mut self,
        now: Mono,
        members: impl IntoIterator<Item = NodeId>,
    ) -> Vec<LinkId> {
        let new = || Peer {
            alive: false,
            since: now,
            down: DownReason::NotConnected,
            rtt_us: 0,
            rtt_least: None,
            ping_due: Mono(0),
            ahead_ms: 0,
            wall_at_start: None,
            redial_after: Mono(0),
        };
        let mut old = std::mem::take(&mut self.known);
        let others = members.into_iter().filter(|&node| node != self.me);
        self.known = others.map(|node| (node, old.remove(&node).unwrap_or_else(new))).collect();
        self.compare_clocks();
        self.links.iter().filter(|(_, state)| old.contains_key(&state.peer)).map(|(&link, _)| link).collect()
    }

    /// Must be called first with the `now` of each event: time in which this process did not run is not a peer's silence.
    pub(crate) fn on_time(&mut self, now: Mono) {
        if self.last_tick == Some(now) {
            return;
        }
        let gap = self.last_tick.map_or(Duration::ZERO, |last| now.since(last));
        if gap > self.config.ping_every * 2 {
            for state in self.links.values_mut() {
                state.last_received =
                    (state.last_received + gap.saturating_sub(self.config.ping_every)).min(now);
            }
        }
        self.last_tick = Some(now.max(self.last_tick.unwrap_or(now)));
    }

    pub(crate) fn on_outbound_up(&mut self, now: Mono, link: LinkId, peer: LinkPeer) {
        let state = LinkState {
            peer: peer.node,
            last_received: now,
            ping: 0,
            pinged: now,
            repeated: None,
            answered: true,
        };
        self.links.insert(link, state);
        self.ping_due = now;
        self.mark_up(now, peer.node);
    }

    pub(crate) fn on_link_down(&mut self, now: Mono, link: LinkId, why: LinkLoss) {
        let Some(state) = self.links.remove(&link) else { return };
        if !self.links.values().any(|other| other.peer == state.peer) {
            self.mark_down(now, state.peer, DownReason::LinkLost(why));
        }
    }

    pub(crate) fn on_dial_failed(&mut self, now: Mono, peer: NodeId, why: DialFailure) {
        let gone = matches!(why, DialFailure::Refused | DialFailure::Reset);
        if gone || !self.links.values().any(|state| state.peer == peer) {
            self.mark_down(now, peer, DownReason::DialFailed(why));
        }
    }

    /// A message arrived on an outbound link.
    pub(crate) fn on_answer_received(&mut self, now: Mono, link: LinkId) {
        let Some(state) = self.links.get_mut(&link) else { return };
        state.last_received = now;
        let peer = state.peer;
        if !self.known.get(&peer).is_some_and(|peer| peer.alive) {
            self.mark_up(now, peer);
        }
    }

    /// A message arrived on an inbound link from `peer`. Returns whether to dial it now.
    pub(crate) fn on_inbound_message(&mut self, now: Mono, peer: NodeId) -> bool {
        let every = self.config.ping_every;
        match self.known.get_mut(&peer) {
            Some(peer) if !peer.alive && now >= peer.redial_after => {
                peer.redial_after = now + every;
                true
            }
            _ => false,
        }
    }

    pub(crate) fn on_pong(&mut self, now: Now, link: LinkId, number: u64, wall_ms: u64) {
        let Some(state) = self.links.get_mut(&link).filter(|state| state.ping == number && !state.answered)
        else {
            return;
        };
        state.answered = true;
        let rtt = now.mono.since(state.pinged);
        let Some(peer) = self.known.get_mut(&state.peer) else { return };
        let sample = u32::try_from(rtt.as_micros()).unwrap_or(u32::MAX).max(1);
        peer.rtt_us = if peer.rtt_us == 0 { sample } else { peer.rtt_us - peer.rtt_us / 8 + sample / 8 };
        let intervals = peer.ping_every(&self.config).div_duration_f32(self.config.ping_every) as i64;
        peer.rtt_least = Some(peer.rtt_least.map_or(rtt, |least| rtt.min(least.max(LONG_LINK / 20) * 5 / 4)));
        let half_ms = u64::try_from(rtt.as_millis() / 2).unwrap_or(0);
        let theirs_ms = wall_ms.saturating_add(half_ms).cast_signed();
        peer.ahead_ms = theirs_ms - now.wall_ms.cast_signed();
        let least = least_at_start_us(now.mono, wall_ms);
        let least = peer.wall_at_start.map_or(least, |(before, _)| least_shown(before, least, intervals));
        peer.wall_at_start = Some((least, theirs_ms - millis(now.mono)));
        self.compare_clocks();
    }

    /// A ping shows the peer's clock: used while the peer does not answer our pings.
    pub(crate) fn on_ping(&mut self, now: Mono, peer: NodeId, wall_ms: u64) {
        if let Some(peer) = self.known.get_mut(&peer) {
            let theirs_ms = wall_ms.saturating_add(peer.distance().as_millis() as u64 / 2).cast_signed();
            let reported = (least_at_start_us(now, wall_ms), theirs_ms - millis(now));
            let answered = peer.wall_at_start.filter(|_| peer.alive);
            peer.wall_at_start = answered.or(Some(reported));
        }
    }

    /// The wall clock of `peer`, if known.
    pub(crate) fn wall_ms(&self, now: Mono, peer: NodeId) -> Option<u64> {
        let (_, at_start_ms) = self.known.get(&peer)?.wall_at_start?;
        u64::try_from(at_start_ms + millis(now)).ok()
    }

    /// The time by most nodes' clocks if ours is behind them, or ahead by more than `skew_max_ms`; otherwise by ours.
    pub(crate) fn judge_clock(&mut self, now: Now, skew_max_ms: u64) -> Now {
        self.own_wall_ms = now.wall_ms;
        let least = 1_000 * now.wall_ms.cast_signed() - micros(now.mono);
        let is_set_back = self.own_at_start_us >= least + 1_000;
        self.own_at_start_us = if is_set_back { least } else { self.own_at_start_us.max(least) };
        self.corrected(now, skew_max_ms)
    }

    /// What [`FailureDetector::judge_clock`] returns, without taking note of our clock.
    #[inline]
    pub(crate) fn corrected(&self, now: Now, skew_max_ms: u64) -> Now {
        let shows = |at_start_ms: i64| u64::try_from(at_start_ms + millis(now.mono)).ok();
        let most = self.most_at_start_ms.and_then(shows);
        let most = most.filter(|most| now.wall_ms > most.saturating_add(skew_max_ms));
        // Of the clocks of `k` peers and ours, more than half show this or more.
        let reported = &self.least_at_start_us;
        let least = (reported.len() / 2).checked_sub(1).map(|at| shown_us(reported[at], now.mono) / 1_000);
        Now { wall_ms: most.unwrap_or(now.wall_ms).max(least.unwrap_or(0)), ..now }
    }

    /// The lower bound of the fastest clock, ours included, among those at most `skew_max_ms` ahead of `now`; microseconds.
    pub(crate) fn fastest_us(&self, now: Now, skew_max_ms: u64) -> u64 {
        let shown = |at_start_us: &i64| shown_us(*at_start_us, now.mono);
        let is_near = |wall_us: &u64| wall_us / 1_000 <= now.wall_ms.saturating_add(skew_max_ms);
        let of_peers = self.least_at_start_us.iter().rev().map(shown).find(is_near);
        let own = Some(shown(&self.own_at_start_us)).filter(is_near);
        of_peers.max(own).unwrap_or(0).max(now.wall_ms.saturating_mul(1_000))
    }

    /// `now` with this node's own wall clock, even if that is wrong.
    pub(crate) fn by_own_clock(&self, now: Now) -> Now {
        Now { wall_ms: self.own_wall_ms, ..now }
    }

    /// How far `wall_ms` is ahead of the clocks of most live nodes, this one included, milliseconds. Measured by our
    /// running time, so that a jump of our own wall clock shows at once.
    ///
    /// `None`: unknown, because too few peers reported their clock; it takes two peers to outvote this node.
    pub(crate) fn ahead_of_most(&self, now: Mono, wall_ms: u64) -> Option<u64> {
        let most = self.most_at_start_ms? + millis(now);
        u64::try_from(wall_ms.cast_signed() - most).ok()
    }

    /// Whether enough peers reported their clock to compare ours with them. True with a single peer, which can't
    /// outvote it.
    pub(crate) fn are_clocks_compared(&self) -> bool {
        self.most_at_start_ms.is_some() || self.known.len() < 2
    }

    /// Sorts the peers' clocks and finds the time that more than half of all nodes' clocks show at most, whatever
    /// ours shows.
    fn compare_clocks(&mut self) {
        let reported = || self.known.values().filter(|peer| peer.alive).filter_map(|peer| peer.wall_at_start);
        let sorted = |mut reported: Vec<i64>| {
            reported.sort_unstable();
            reported
        };
        let (least, likely) = reported().unzip();
        let (least, likely) = (sorted(least), sorted(likely));
        self.most_at_start_ms = likely.get(likely.len().div_ceil(2)).copied();
        self.least_at_start_us = least;
    }

    /// Marks silent peers down. Returns links that were silent for so long that they must be closed.
    pub(crate) fn on_tick(&mut self, now: Mono) -> Vec<LinkId> {
        let mut silent_peers: BTreeSet<NodeId> =
            self.known.iter().filter(|(_, peer)| peer.alive).map(|(&node, _)| node).collect();
        for LinkState { peer: node, last_received, .. } in self.links.values() {
            if self
                .known
                .get(node)
                .is_some_and(|peer| now.since(*last_received) < peer.silent_after(&self.config))
            {
                silent_peers.remove(node);
            }
        }
        for node in silent_peers {
            self.mark_down(now, node, DownReason::Silent);
        }
        let dead = |state: &LinkState| now.since(state.last_received) >= self.config.close_after;
        self.links.iter().filter(|(_, state)| dead(state)).map(|(&link, _)| link).collect()
    }

    /// Pings that are due.
    pub(crate) fn pings(&mut self, now: Now, sends: &mut Vec<(LinkId, PeerMessage)>) {
        if now.mono < self.ping_due || self.links.is_empty() {
            return;
        }
        self.ping_due = now.mono + self.config.ping_every;
        let config = &self.config;
        let mut links: Vec<_> = self.links.iter_mut().collect();
        links.sort_by_key(|(_, state)| state.repeated);
        for (&link, state) in links {
            let Some(peer) = self.known.get_mut(&state.peer) else { continue };
            // Each link gets two chances to answer before it is closed.
            let is_overdue = state.repeated.is_none_or(|at| now.mono.since(at) >= config.close_after * 2 / 5);
            let is_late = !state.answered && now.mono.since(state.pinged) >= 2 * peer.distance();
            if is_overdue || is_late || now.mono >= peer.ping_due {
                // Half an interval early, because pings are sent only once in an interval.
                peer.ping_due = now.mono + peer.ping_every(config).saturating_sub(config.ping_every / 2);
                sends.push((link, state.next_ping(now, config)));
            }
        }
    }

    /// Peers that came up or went down since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<PeerChange> {
        std::mem::take(&mut self.changes)
    }

    /// When the next ping is due.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        (!self.links.is_empty()).then_some(self.ping_due)
    }

    /// The state of each peer: alive, since when, round trip, clock, why down.
    pub(crate) fn views(&self) -> impl Iterator<Item = PeerView> {
        self.known.iter().map(|(&node, peer)| PeerView {
            node,
            alive: peer.alive,
            since: peer.since,
            rtt_us: peer.rtt_us,
            clock_ahead_ms: peer.ahead_ms,
            in_flight: 0,
            why_down: (!peer.alive).then_some(peer.down),
        })
    }

    /// Whether `node` is a member.
    pub(crate) fn knows(&self, node: NodeId) -> bool {
        self.known.contains_key(&node)
    }

    fn mark_up(&mut self, now: Mono, node: NodeId) {
        let Some(peer) = self.known.get_mut(&node) else { return };
        if !peer.alive {
            peer.alive = true;
            peer.since = now;
            self.changes.push(PeerChange { peer: node, down: None });
            self.compare_clocks();
        }
    }

    fn mark_down(&mut self, now: Mono, node: NodeId, why: DownReason) {
        let Some(peer) = self.known.get_mut(&node) else { return };
        peer.down = why;
        if peer.alive {
            peer.alive = false;
            peer.since = now;
            self.changes.push(PeerChange { peer: node, down: Some(why) });
            self.compare_clocks();
        }
    }
}

/// The lower bound of a clock, microseconds, from the bound `before` and its last answer. A slower answer gives a
/// weaker bound, so the fastest one counts. It is relaxed by as much as a clock may be slewed between two answers,
/// and dropped at once if the clock was set back.
///
/// A client that learned of a write through another node and writes through this one took at least as long as that answer.
fn least_shown(before: i64, reported: i64, intervals: i64) -> i64 {
    if reported > before - 1_000 * MESSAGE_MS.cast_signed() {
        reported.max(before - intervals * SLEWED_US)
    } else {
        reported
    }
}

/// The lower bound at our running time 0 of a clock that shows `wall_ms` at `now`.
fn least_at_start_us(now: Mono, wall_ms: u64) -> i64 {
    1_000 * wall_ms.cast_signed() - micros(now) - 1
}

fn shown_us(at_start_us: i64, now: Mono) -> u64 {
    u64::try_from(at_start_us + micros(now)).unwrap_or(0)
}

fn micros(at: Mono) -> i64 {
    (at.0 / 1_000).cast_signed()
}

fn millis(at: Mono) -> i64 {
    (at.0 / 1_000_000).cast_signed()
}

/// More than the latency of a message between nodes, milliseconds.
pub(crate) const MESSAGE_MS: u64 = 100;

/// How far a clock slewed by 500 ppm drifts in one ping interval.
const SLEWED_US: i64 = 125;

/// A peer as this shard sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// The peer.
    pub node: NodeId,
    /// Whether requests are sent to it.
    pub alive: bool,
    /// Since when; 0: since the start.
    pub since: Mono,
    /// The smoothed round trip of its pings, microseconds; 0: none yet.
    pub rtt_us: u32,
    /// How far its wall clock is ahead of ours, milliseconds, as its last pong showed.
    pub clock_ahead_ms: i64,
    /// Writes and reads sent to it and not yet answered.
    pub in_flight: u64,
    /// Why it counts as down.
    pub why_down: Option<DownReason>,
}

#[cfg(test)]
mod tests;
