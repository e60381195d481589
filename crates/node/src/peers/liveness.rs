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

use super::clocks::{Clocks, PeerClock};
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
    /// The last round trip, and the longest since [`FailureDetector::take_ping_times`].
    rtt_last: Option<Duration>,
    rtt_longest: Option<Duration>,
    /// When the next of its links is pinged.
    ping_due: Mono,
    clock: PeerClock,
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
    clocks: Clocks,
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
            clocks: Clocks::default(),
        };
        peers.set_members(Mono(0), members);
        peers
    }

    pub(crate) fn set_config(&mut self, config: LivenessConfig) {
        self.config = config;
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
            rtt_last: None,
            rtt_longest: None,
            ping_due: Mono(0),
            clock: PeerClock::default(),
            redial_after: Mono(0),
        };
        let mut old = std::mem::take(&mut self.known);
        let others = members.into_iter().filter(|&node| node != self.me);
        self.known = others.map(|node| (node, old.remove(&node).unwrap_or_else(new))).collect();
        self.compare_clocks();
        self.links.iter().filter(|(_, state)| old.contains_key(&state.peer)).map(|(&link, _)| link).collect()
    }

    /// Must be called first with the `now` of each event: time in which this process did not run is not a peer's silence.
    #[inline]
    pub(crate) fn on_time(&mut self, now: Mono) {
        if self.last_tick != Some(now) {
            self.on_new_time(now);
        }
    }

    #[inline(never)]
    fn on_new_time(&mut self, now: Mono) {
        let gap = self.last_tick.map_or(Duration::ZERO, |last| now.since(last));
        if gap > self.config.ping_every * 2 {
            for state in self.links.values_mut() {
                state.last_received =
                    (state.last_received + gap.saturating_sub(self.config.ping_every)).min(now);
            }
        }
        self.last_tick = Some(now.max(self.last_tick.unwrap_or(now)));
    }

    /// The time of the event that is being handled.
    pub(crate) fn now(&self) -> Mono {
        self.last_tick.unwrap_or(Mono(0))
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

    /// When the ping with this number was first sent, if it is not answered yet.
    pub(crate) fn ping_sent(&self, link: LinkId, number: u64) -> Option<Mono> {
        self.links
            .get(&link)
            .filter(|state| state.ping == number && !state.answered)
            .map(|state| state.pinged)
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
        let least = peer.rtt_least.map_or(rtt, |least| rtt.min(least.max(LONG_LINK / 20) * 5 / 4));
        (peer.rtt_least, peer.rtt_last) = (Some(least), Some(rtt));
        peer.rtt_longest = peer.rtt_longest.max(Some(rtt));
        let one_way = least.min(DISTANCE_MAX) / 2;
        peer.clock.on_pong(now, wall_ms, one_way..=rtt.saturating_sub(one_way), intervals);
        self.compare_clocks();
    }

    /// For each live peer, the longest round trip since the last call, or else the last one. An unanswered ping counts with its
    /// age, because a saturated link may answer none for seconds.
    pub(crate) fn take_ping_times(&mut self, now: Mono) -> Vec<(NodeId, Duration)> {
        for peer in self.known.values_mut() {
            peer.rtt_longest = peer.rtt_longest.or(peer.rtt_last);
        }
        for link in self.links.values().filter(|link| !link.answered) {
            if let Some(Peer { rtt_longest: Some(longest), .. }) = self.known.get_mut(&link.peer) {
                *longest = now.since(link.pinged).max(*longest);
            }
        }
        let take = |(node, peer): (&NodeId, &mut Peer)| {
            Some((*node, peer.rtt_longest.take().filter(|_| peer.alive)?))
        };
        self.known.iter_mut().filter_map(take).collect()
    }

    /// A ping shows the peer's clock: used while the peer does not answer our pings.
    pub(crate) fn on_ping(&mut self, now: Mono, peer: NodeId, wall_ms: u64) {
        if let Some(peer) = self.known.get_mut(&peer)
            && !(peer.alive && peer.clock.is_known())
        {
            peer.clock.on_ping(now, wall_ms, peer.distance() / 2);
        }
    }

    /// The wall clock of `peer`, if known.
    pub(crate) fn wall_ms(&self, now: Mono, peer: NodeId) -> Option<u64> {
        self.known.get(&peer)?.clock.wall_ms(now)
    }

    /// Our clock beside those of the live peers.
    pub(crate) fn clocks(&self) -> &Clocks {
        &self.clocks
    }

    pub(crate) fn clocks_mut(&mut self) -> &mut Clocks {
        &mut self.clocks
    }

    /// Whether enough peers reported their clock to compare ours with them. True with a single peer, which can't
    /// outvote it.
    pub(crate) fn are_clocks_compared(&self) -> bool {
        self.clocks.are_compared() || self.known.len() < 2
    }

    fn compare_clocks(&mut self) {
        self.clocks.compare(self.known.values().filter(|peer| peer.alive).map(|peer| &peer.clock));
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
            clock_ahead_ms: peer.clock.ahead_ms(),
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
