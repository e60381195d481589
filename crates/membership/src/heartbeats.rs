//! The gossip table: the newest heartbeat of each member, and how likely it is that a silent member has failed.
//!
//! Each member increases only its own heartbeat, and sends its table to others, which keep the larger heartbeat of each member.
//! Suspicion grows with the time since a heartbeat last increased, relative to its usual interval: a member that is usually heard
//! of every second is suspected after about 18 seconds.
//!
//! Heartbeats are passed on, but suspicion never is. If only the link between A and B fails, A still gets B's heartbeats through
//! C, and nobody suspects B. A pause of this process doesn't raise suspicion either, as it says nothing about the others
//! (CASSANDRA-9183).
//!
//! Sources: van Renesse et al., A Gossip-Style Failure Detection Service (1998); Hayashibara et al., The φ Accrual Failure
//! Detector (2004), with exponentially distributed intervals as in Cassandra.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Generation, Mono, NodeId, Timestamp};
use quorate_wire::Heartbeat;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A member is suspected from this phi on: after 18 times the usual interval of its heartbeats.
const PHI_THRESHOLD: f64 = 8.0;
/// The members that get the table in each round.
const FANOUT: usize = 2;
/// The weight of the mean interval against a new one.
const SMOOTHING: u32 = 16;
/// An interval counts as this many rounds at most: a longer one was an outage.
const ROUNDS_PER_INTERVAL_MAX: u32 = 10;

/// The table of one node.
#[derive(Clone, Debug)]
pub struct Heartbeats {
    own: Heartbeat,
    every: Duration,
    last_round: Option<Mono>,
    rows: BTreeMap<NodeId, Row>,
}

#[derive(Clone, Debug)]
struct Row {
    newest: Option<Heartbeat>,
    arrived: Mono,
    mean_interval: Duration,
}

impl Heartbeats {
    /// An empty table, for a round `every` so often.
    pub fn new(node: NodeId, generation: Generation, every: Duration) -> Heartbeats {
        let own = Heartbeat {
            node,
            incarnation: generation.0,
            count: 0,
            epoch: 0,
            handed_over_through: Timestamp(0),
            missing: Vec::new(),
        };
        Heartbeats { own, every, last_round: None, rows: BTreeMap::new() }
    }

    /// This node's heartbeat.
    pub fn own(&self) -> &Heartbeat {
        &self.own
    }

    /// When the next round is due.
    pub fn next_round(&self) -> Mono {
        self.last_round.map_or(Mono(0), |last| last + self.every)
    }

    /// Begins a round among `members`. Returns this node's next heartbeat, to be filled in.
    pub fn begin_round(&mut self, now: Mono, members: impl Iterator<Item = NodeId>) -> &mut Heartbeat {
        let (pause, mut old) = (self.pause(now), std::mem::take(&mut self.rows));
        for node in members.filter(|node| *node != self.own.node) {
            let row =
                old.remove(&node).unwrap_or(Row { newest: None, arrived: now, mean_interval: self.every });
            self.rows.insert(node, Row { arrived: (row.arrived + pause).min(now), ..row });
        }
        self.last_round = Some(now);
        self.own.count += 1;
        &mut self.own
    }

    /// Those of `linked` that get the table in this round: a pseudo-random choice.
    pub fn targets(&self, linked: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
        let seed = u64::from(self.own.node.0) << 32 ^ self.own.count;
        let mut linked: Vec<NodeId> = linked.collect();
        linked.sort_by_cached_key(|node| xxh3_64_with_seed(&node.0.to_le_bytes(), seed));
        linked.truncate(FANOUT);
        linked
    }

    /// All heartbeats, this node's included.
    pub fn all(&self) -> impl Iterator<Item = &Heartbeat> {
        self.rows.values().filter_map(|row| row.newest.as_ref()).chain([&self.own])
    }

    /// A heartbeat arrived, from its member or through others.
    pub fn on_heartbeat(&mut self, now: Mono, heartbeat: Heartbeat) {
        let is_newer =
            |known: &Heartbeat| (heartbeat.incarnation, heartbeat.count) > (known.incarnation, known.count);
        if heartbeat.node == self.own.node && is_newer(&self.own) {
            return self.supersede(heartbeat.incarnation);
        }
        let pause = self.pause(now);
        let Some(row) = self.rows.get_mut(&heartbeat.node).filter(|row| row.newest.iter().all(is_newer))
        else {
            return;
        };
        let interval = now.since(row.arrived + pause).min(self.every * ROUNDS_PER_INTERVAL_MAX);
        // Heartbeats that were queued arrive in a burst, which must not make the detector more sensitive.
        let mean_interval = ((row.mean_interval * (SMOOTHING - 1) + interval) / SMOOTHING).max(self.every);
        *row = Row { newest: Some(heartbeat), arrived: now, mean_interval };
    }

    /// An earlier process of this node had this incarnation, by a clock that was ahead: continues above it.
    pub fn supersede(&mut self, incarnation: u64) {
        self.own.incarnation = self.own.incarnation.max(incarnation.saturating_add(1));
    }

    /// The newest heartbeat of a member.
    pub fn newest(&self, node: NodeId) -> Option<&Heartbeat> {
        if node == self.own.node { Some(&self.own) } else { self.rows.get(&node)?.newest.as_ref() }
    }

    /// For how long this node has run without a new heartbeat of a member.
    pub fn silence(&self, now: Mono, node: NodeId) -> Duration {
        self.rows.get(&node).map_or(Duration::ZERO, |row| now.since(row.arrived + self.pause(now)))
    }

    /// The suspicion level: a running member is silent for this long with probability 10<sup>−phi</sup>.
    pub fn phi(&self, now: Mono, node: NodeId) -> f64 {
        let mean_interval = self.rows.get(&node).map_or(self.every, |row| row.mean_interval);
        self.silence(now, node).div_duration_f64(mean_interval) * std::f64::consts::LOG10_E
    }

    /// Whether a member has most likely failed.
    pub fn is_suspected(&self, now: Mono, node: NodeId) -> bool {
        self.phi(now, node) >= PHI_THRESHOLD
    }

    /// How long this process has not run since the last round.
    fn pause(&self, now: Mono) -> Duration {
        self.last_round.map_or(Duration::ZERO, |last| now.since(last + self.every * 2))
    }
}
