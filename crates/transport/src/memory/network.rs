//! The network as a state machine: frames and the time in, deliveries out.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};
use quorate_types::{Mono, NodeId};

use super::{LinkFaults, NetworkStatistics};

/// A network address: a node, and a port that stands for one of its links, connections or shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    /// The node.
    pub node: NodeId,
    /// The port.
    pub port: u64,
}

/// A frame that has arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The sender.
    pub from: Endpoint,
    /// The receiver.
    pub to: Endpoint,
    /// The frame.
    pub frame: Bytes,
}

/// A simulated network with configurable faults.
///
/// Cost of a frame: O(log of the frames in flight), without a copy.
pub struct Network {
    seed: u64,
    faults: LinkFaults,
    links: BTreeMap<(NodeId, NodeId), Link>,
    /// The frames in flight, ordered by their time of arrival and then at random.
    queue: BTreeMap<(Mono, u64, u64), InFlight>,
    scheduled: u64,
}

struct InFlight {
    delivery: Delivery,
    /// Its sequence number in its flow, from 1; `None` for a duplicate.
    number: Option<u64>,
}

struct Link {
    faults: LinkFaults,
    cut: bool,
    clogged: bool,
    held: VecDeque<InFlight>,
    rng: ChaCha8Rng,
    flows: BTreeMap<(u64, u64), Flow>,
    statistics: NetworkStatistics,
}

/// The frames from one endpoint to another.
#[derive(Default)]
struct Flow {
    sent: u64,
    newest_delivered: u64,
    /// When the last frame in order arrives.
    last_at: Mono,
}

/// A frame's random numbers; all are always drawn.
struct Drawn {
    delay: u64,
    loss: u64,
    duplication: u64,
    copy_delay: u64,
    reordering: u64,
    held_back: u64,
    tie: u64,
    copy_tie: u64,
}

impl Network {
    /// A network seeded with `seed` whose links all have `faults`.
    pub fn new(seed: u64, faults: LinkFaults) -> Network {
        Network { seed, faults, links: BTreeMap::new(), queue: BTreeMap::new(), scheduled: 0 }
    }

    /// Sends `frame` at `now`; [`Self::poll`] delivers it unless it is lost.
    pub fn send(&mut self, now: Mono, from: Endpoint, to: Endpoint, frame: Bytes) {
        let faults = self.link(from.node, to.node).faults;
        self.send_with(now, Delivery { from, to, frame }, faults);
    }

    /// As [`Self::send`], without duplication or reordering: for opening and closing connections.
    pub(super) fn send_in_order(&mut self, now: Mono, from: Endpoint, to: Endpoint, frame: Bytes) {
        let faults = self.link(from.node, to.node).faults;
        let (duplication, reordering) = (super::Probability::NEVER, super::Probability::NEVER);
        self.send_with(now, Delivery { from, to, frame }, LinkFaults { duplication, reordering, ..faults });
    }

    /// When something arrives next.
    pub fn next_at(&self) -> Option<Mono> {
        self.queue.first_key_value().map(|((at, ..), _)| *at)
    }

    /// The next frame that has arrived by `now`, if any. Call until there is none.
    pub fn poll(&mut self, now: Mono) -> Option<Delivery> {
        while self.next_at().is_some_and(|at| at <= now) {
            let (_, flight) = self.queue.pop_first()?;
            let (from, to) = (flight.delivery.from.node, flight.delivery.to.node);
            if let Some(delivery) = self.link(from, to).arrive(flight) {
                return Some(delivery);
            }
        }
        None
    }

    /// Sets the faults of the link from `from` to `to`, for frames sent from now on.
    pub fn set_faults(&mut self, from: NodeId, to: NodeId, faults: LinkFaults) {
        self.link(from, to).faults = faults;
    }

    /// Sets the faults of all links, for frames sent from now on.
    pub fn set_all_faults(&mut self, faults: LinkFaults) {
        self.faults = faults;
        self.links.values_mut().for_each(|link| link.faults = faults);
    }

    /// Drops all frames from `from` to `to`, including those in flight. The other direction is unaffected.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.link(from, to).cut = true;
    }

    /// Cuts all links between the two sides, in both directions.
    pub fn partition(&mut self, side: &[NodeId], other: &[NodeId]) {
        for (a, b) in side.iter().flat_map(|a| other.iter().map(move |b| (*a, *b))) {
            self.cut(a, b);
            self.cut(b, a);
        }
    }

    /// Undoes a cut.
    pub fn heal(&mut self, from: NodeId, to: NodeId) {
        self.link(from, to).cut = false;
    }

    /// Undoes all cuts.
    pub fn heal_all(&mut self) {
        self.links.values_mut().for_each(|link| link.cut = false);
    }

    /// Whether frames from `from` to `to` are cut off.
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.links.get(&(from, to)).is_some_and(|link| link.cut)
    }

    /// Holds back frames from `from` to `to` until [`Self::unclog`].
    pub fn clog(&mut self, from: NodeId, to: NodeId) {
        self.link(from, to).clogged = true;
    }

    /// Delivers the held frames at `now`, in order.
    pub fn unclog(&mut self, now: Mono, from: NodeId, to: NodeId) {
        let link = self.link(from, to);
        link.clogged = false;
        for (i, flight) in (0..).zip(std::mem::take(&mut link.held)) {
            self.schedule(now + Duration::from_nanos(i), 0, flight);
        }
    }

    /// Drops the frames in flight from and to `node`, whose process has ended.
    pub fn forget(&mut self, node: NodeId) {
        let concerns =
            |flight: &InFlight| flight.delivery.from.node == node || flight.delivery.to.node == node;
        for (_, flight) in self.queue.extract_if(.., |_, flight| concerns(flight)).collect::<Vec<_>>() {
            let (from, to) = (flight.delivery.from.node, flight.delivery.to.node);
            self.link(from, to).statistics.dropped += 1;
        }
        for (_, link) in self.links.iter_mut().filter(|((from, to), _)| *from == node || *to == node) {
            link.statistics.dropped += link.held.len() as u64;
            link.held.clear();
            link.flows.clear();
        }
    }

    /// Removes the ordering state of a closed connection.
    pub(super) fn forget_flow(&mut self, from: Endpoint, to: Endpoint) {
        self.link(from.node, to.node).flows.remove(&(from.port, to.port));
    }

    /// Frames in flight, clogged ones included.
    pub fn in_flight(&self) -> u64 {
        let held: usize = self.links.values().map(|link| link.held.len()).sum();
        (self.queue.len() + held) as u64
    }

    /// The counters of all links together.
    pub fn statistics(&self) -> NetworkStatistics {
        let mut total = NetworkStatistics::default();
        self.links.values().for_each(|link| total += link.statistics);
        total
    }

    /// The counters of the link from `from` to `to`.
    pub fn link_statistics(&self, from: NodeId, to: NodeId) -> NetworkStatistics {
        self.links.get(&(from, to)).map_or_else(NetworkStatistics::default, |link| link.statistics)
    }

    fn link(&mut self, from: NodeId, to: NodeId) -> &mut Link {
        self.links.entry((from, to)).or_insert_with(|| Link {
            faults: self.faults,
            cut: false,
            clogged: false,
            held: VecDeque::new(),
            rng: stream(self.seed, from, to),
            flows: BTreeMap::new(),
            statistics: NetworkStatistics::default(),
        })
    }

    fn send_with(&mut self, now: Mono, delivery: Delivery, faults: LinkFaults) {
        let link = self.link(delivery.from.node, delivery.to.node);
        let drawn = link.draw();
        link.statistics.sent += 1;
        link.statistics.sent_bytes += delivery.frame.len() as u64;
        let (number, at) = link.flow(&delivery).next(now, &faults, &drawn);
        if link.cut || faults.loss.happens(drawn.loss) {
            link.statistics.dropped += 1;
            return;
        }
        if faults.duplication.happens(drawn.duplication) {
            link.statistics.duplicated += 1;
            let copy = InFlight { delivery: delivery.clone(), number: None };
            self.schedule(now + faults.delay.of(drawn.copy_delay), drawn.copy_tie, copy);
        }
        self.schedule(at, drawn.tie, InFlight { delivery, number: Some(number) });
    }

    fn schedule(&mut self, at: Mono, tie: u64, flight: InFlight) {
        self.scheduled += 1;
        self.queue.insert((at, tie, self.scheduled), flight);
    }
}

impl Link {
    fn draw(&mut self) -> Drawn {
        let mut next = || self.rng.next_u64();
        Drawn {
            delay: next(),
            loss: next(),
            duplication: next(),
            copy_delay: next(),
            reordering: next(),
            held_back: next(),
            tie: next(),
            copy_tie: next(),
        }
    }

    fn flow(&mut self, delivery: &Delivery) -> &mut Flow {
        self.flows.entry((delivery.from.port, delivery.to.port)).or_default()
    }

    fn arrive(&mut self, flight: InFlight) -> Option<Delivery> {
        if self.cut {
            self.statistics.dropped += 1;
            return None;
        }
        if self.clogged {
            self.held.push_back(flight);
            return None;
        }
        self.statistics.delivered += 1;
        if let Some(number) = flight.number {
            let flow = self.flow(&flight.delivery);
            let overtaken = number < flow.newest_delivered;
            flow.newest_delivered = flow.newest_delivered.max(number);
            self.statistics.reordered += u64::from(overtaken);
        }
        Some(flight.delivery)
    }
}

impl Flow {
    /// The next frame's number and its time of arrival.
    fn next(&mut self, now: Mono, faults: &LinkFaults, drawn: &Drawn) -> (u64, Mono) {
        self.sent += 1;
        let earliest = now + faults.delay.of(drawn.delay);
        if faults.reordering.happens(drawn.reordering) {
            return (self.sent, earliest + super::faults::uniform(faults.reorder_by, drawn.held_back));
        }
        self.last_at = earliest.max(self.last_at + Duration::from_nanos(1));
        (self.sent, self.last_at)
    }
}

/// The random stream of one directed link.
fn stream(seed: u64, from: NodeId, to: NodeId) -> ChaCha8Rng {
    let mut key = *b"--------fromto--quorate network.";
    key[..8].copy_from_slice(&seed.to_le_bytes());
    key[8..12].copy_from_slice(&from.0.to_le_bytes());
    key[12..16].copy_from_slice(&to.0.to_le_bytes());
    ChaCha8Rng::from_seed(key)
}

#[cfg(test)]
mod tests;
