//! The recent events that the dashboard lists.

use std::collections::{BTreeMap, VecDeque};

use quorate_wire::{PastChange, TopologyView};
use serde::Serialize;

use crate::cluster::NodeHealth;
use crate::datacenters::DatacenterSummary;
use crate::moves::is_settled;
use crate::text::counted;
use crate::view::{NodeView, View};

/// Events that a log keeps; older ones are dropped.
const EVENTS_MAX: usize = 200;

/// One event, for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Event {
    /// When it was noticed, wall milliseconds.
    pub at_ms: u64,
    /// What it is about.
    pub kind: EventKind,
    /// The node that it concerns.
    pub node: Option<String>,
    /// What happened.
    pub text: String,
}

/// What an event is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    /// A node or a link between data centres is up.
    Up,
    /// A node is suspect.
    Suspect,
    /// A node or a link between data centres is down.
    Down,
    /// A fault was injected or has ended.
    Fault,
    /// The hints for a node.
    Hints,
    /// Whether copies are equal.
    Repair,
    /// A change of members or keyspaces.
    Topology,
    /// Starts, checkpoints, limits and failures of a node.
    Node,
}

impl Event {
    /// An event that concerns `node`.
    pub fn of_node(at_ms: u64, kind: EventKind, node: &str, text: String) -> Event {
        Event { at_ms, kind, node: Some(node.to_owned()), text }
    }

    /// `node` has changed to `state`.
    pub fn of_state(at_ms: u64, node: &str, state: NodeHealth, why: Option<&str>) -> Event {
        let kind = match state {
            NodeHealth::Up => EventKind::Up,
            NodeHealth::Suspect => EventKind::Suspect,
            NodeHealth::Down => EventKind::Down,
        };
        let why = why.map_or(String::new(), |why| format!(": {why}"));
        Event::of_node(at_ms, kind, node, format!("{node} {}{why}", state.name()))
    }

    /// There are now `hints` for `node`.
    pub fn of_hints(at_ms: u64, node: &str, hints: u64) -> Event {
        let hints = if hints == 0 { "no hints".to_owned() } else { counted(hints, "hint") };
        Event::of_node(at_ms, EventKind::Hints, node, format!("{hints} pending for {node}"))
    }

    /// The changes from `old` to `new`, and the end of their moves. The many epochs of moves would displace all other events.
    pub fn of_topology(at_ms: u64, old: &TopologyView, new: &TopologyView) -> Vec<Event> {
        let ended = (!is_settled(old) && is_settled(new)).then(|| moves_ended(at_ms));
        new_changes(at_ms, &old.history, &new.history).chain(ended).collect()
    }
}

fn new_changes(at_ms: u64, old: &[PastChange], new: &[PastChange]) -> impl Iterator<Item = Event> {
    new.iter().filter(move |change| old.iter().all(|known| known.epoch < change.epoch)).map(move |change| {
        let text = format!("epoch {}: {}", change.epoch, change.description);
        Event { at_ms, kind: EventKind::Topology, node: None, text }
    })
}

fn moves_ended(at_ms: u64) -> Event {
    Event { at_ms, kind: EventKind::Topology, node: None, text: "all copies have moved".to_owned() }
}

/// The last 200 events, numbered from 1.
#[derive(Debug, Default)]
pub struct EventLog {
    events: VecDeque<Event>,
    newest: u64,
}

impl EventLog {
    /// Adds `event`.
    pub fn push(&mut self, event: Event) {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(event);
        self.newest += 1;
    }

    /// The events after `number`, oldest first, and the number of the newest. All events for an unknown number.
    pub fn after(&self, number: u64) -> (Vec<Event>, u64) {
        let new = self.newest.checked_sub(number).unwrap_or(self.newest);
        let known = self.events.len().saturating_sub(new as usize);
        (self.events.iter().skip(known).cloned().collect(), self.newest)
    }
}

impl View {
    /// What has changed since `before`. In the view of a node, changes of peers, hints and the topology are left out:
    /// the node logs those when they happen.
    pub fn changes(&self, before: &View) -> Vec<Event> {
        let mut events = Vec::new();
        for now in self.nodes.iter().filter(|_| self.seen_by.is_none()) {
            events.extend(self.node_changes(before, now).into_iter().flatten());
        }
        let mut add = |kind, text| events.push(Event { at_ms: self.at_ms, kind, node: None, text });
        let links_before = before.links();
        for (link @ [one, other], is_up) in self.links() {
            if links_before.get(&link) == Some(&!is_up) {
                let (kind, state) = if is_up { (EventKind::Up, "up") } else { (EventKind::Down, "down") };
                add(kind, format!("the link between data centres {one} and {other} is {state}"));
            }
        }
        for now in &self.repair.keyspaces {
            if before.repair.keyspaces.iter().any(|known| known.name == now.name && known.equal != now.equal)
            {
                let what = if now.equal { "are equal" } else { "may differ" };
                add(EventKind::Repair, format!("copies of keyspace {} {what}", now.name));
            }
        }
        if self.seen_by.is_none() {
            let (old, new) = (&before.topology, &self.topology);
            events.extend(new_changes(self.at_ms, &old.history, &new.history));
            events
                .extend((old.progress.is_some() && new.progress.is_none()).then(|| moves_ended(self.at_ms)));
        }
        events
    }

    /// Whether two data centres reach each other, for each pair of which one has answered.
    fn links(&self) -> BTreeMap<[&String; 2], bool> {
        let mut links = BTreeMap::new();
        for DatacenterSummary { name, rtt_us, .. } in &self.datacenters {
            for (other, rtt_us) in rtt_us {
                *links.entry([name.min(other), name.max(other)]).or_insert(true) &= rtt_us.is_some();
            }
        }
        links
    }

    fn node_changes(&self, before: &View, now: &NodeView) -> [Option<Event>; 3] {
        let (at_ms, id) = (self.at_ms, &now.id);
        let Some(known) = before.nodes.iter().find(|node| node.id == *id) else { return Default::default() };
        let has_restarted = known.generation.zip(now.generation).is_some_and(|(old, new)| old != new);
        // The hints on a node that does not answer are unknown, not delivered.
        let answers =
            |holder: &str| self.nodes.iter().any(|node| node.id == holder && node.generation.is_some());
        let hints_changed = (known.hints == 0) != (now.hints == 0)
            && before.hints.iter().all(|hints| hints.target != *id || answers(&hints.holder));
        let mut hints = Event::of_hints(at_ms, id, now.hints);
        hints.text += if now.hints_partial { " on the nodes that answer" } else { "" };
        [
            has_restarted.then(|| Event::of_node(at_ms, EventKind::Node, id, format!("{id} restarted"))),
            (known.state != now.state).then(|| Event::of_state(at_ms, id, now.state, now.why.as_deref())),
            hints_changed.then_some(hints),
        ]
    }
}
