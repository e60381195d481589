//! The node's events, in order (`GET /api/v1/events`).
//!
//! All subscribers read one shared buffer, each from its own position. So memory does not depend on their number, and a slow
//! subscriber does not delay publishers.
//!
//! Invariants:
//! - the last `kept_max` events are kept, numbered without gaps from 1. An event's id is `GENERATION-NUMBER`, so ids from before
//!   and after a restart differ;
//! - an event is serialised once for all subscribers;
//! - [`NodeEvent::DrainBegun`] is the last event.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quorate_status::moves::is_settled;
use quorate_status::text::counted;
use quorate_status::{Event, EventKind, EventLog, NodeHealth};
use quorate_wire::TopologyView;
use serde_json::{Value, json};
use tokio::sync::watch;

/// An event for operators.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum NodeEvent {
    /// The node serves.
    Started,
    /// All shards of this node are connected to the peer.
    PeerUp {
        /// The peer's id.
        peer: String,
    },
    /// A shard of this node is not connected to the peer.
    PeerDown {
        /// The peer's id.
        peer: String,
        /// Why it is considered down.
        why: String,
    },
    /// The hints for a node began, doubled, halved or ended.
    HintBacklog {
        /// The node that they are for.
        target: String,
        /// Their number.
        durable: u64,
        /// Their bytes on disk.
        bytes: u64,
    },
    /// Another epoch is active on this node.
    Topology {
        /// Its number. A node that was not connected skips some.
        epoch: u64,
        /// The change of members or keyspaces that led to it; `None` for other steps, such as moves.
        change: Option<String>,
        /// The number of members.
        members: usize,
        /// Whether all copies are where they belong.
        settled: bool,
    },
    /// A limit was reached.
    LimitHit {
        /// Its name in the configuration.
        limit: &'static str,
        /// How often since the last such event.
        hits: u64,
        /// How often since the start.
        total: u64,
    },
    /// A checkpoint is published; the log before it is deleted.
    CheckpointPublished {
        /// Its number.
        checkpoint: u64,
        /// How long it took.
        took_ms: u64,
    },
    /// A checkpoint failed; the last one and the whole log are kept.
    CheckpointFailed {
        /// Why.
        why: String,
    },
    /// Certificates, users and their settings were replaced.
    Reloaded,
    /// They could not be replaced; the old ones stay.
    ReloadFailed {
        /// Why.
        why: String,
    },
    /// The log or a thread failed: the node takes no more writes.
    #[serde(rename = "node-failed")]
    Failed {
        /// Why.
        why: String,
    },
    /// The node drains. The last event.
    DrainBegun,
}

impl NodeEvent {
    /// `topology` has become active.
    pub fn of_topology(topology: &TopologyView) -> NodeEvent {
        let change = topology.history.last().filter(|change| change.epoch == topology.epoch);
        NodeEvent::Topology {
            epoch: topology.epoch,
            change: change.map(|change| change.description.clone()),
            members: topology.members.len(),
            settled: is_settled(topology),
        }
    }

    /// As the dashboard lists it. For the topology it gets [`Event::of_topology`] instead.
    fn described(&self, at_ms: u64) -> Option<Event> {
        let text = match self {
            NodeEvent::Topology { .. } => return None,
            NodeEvent::PeerUp { peer } => return Some(Event::of_state(at_ms, peer, NodeHealth::Up, None)),
            NodeEvent::PeerDown { peer, why } => {
                return Some(Event::of_state(at_ms, peer, NodeHealth::Down, Some(why)));
            }
            NodeEvent::HintBacklog { target, durable, .. } => {
                return Some(Event::of_hints(at_ms, target, *durable));
            }
            NodeEvent::Started => "this node started".to_owned(),
            NodeEvent::LimitHit { limit, hits, .. } => {
                format!("limit {limit} reached {}", counted(*hits, "time"))
            }
            NodeEvent::CheckpointPublished { checkpoint, took_ms } => {
                format!("checkpoint {checkpoint} written in {took_ms}ms")
            }
            NodeEvent::CheckpointFailed { why } => format!("checkpoint failed: {why}"),
            NodeEvent::Reloaded => "certificates and users reloaded".to_owned(),
            NodeEvent::ReloadFailed { why } => {
                format!("reload failed, the old settings, certificates and users stay: {why}")
            }
            NodeEvent::Failed { why } => format!("this node takes no more writes: {why}"),
            NodeEvent::DrainBegun => "this node drains and reports no more events".to_owned(),
        };
        Some(Event { at_ms, kind: EventKind::Node, node: None, text })
    }
}

/// The node's recent events, which subscribers read in order.
#[derive(Debug)]
pub struct Feed {
    generation: u64,
    kept_max: usize,
    kept: Mutex<Buffer>,
    newest: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Buffer {
    /// Serialised, oldest first.
    events: VecDeque<Bytes>,
    /// The number of the newest; 0 if there is none.
    newest: u64,
    closed: bool,
    /// For the dashboard.
    log: EventLog,
}

impl Buffer {
    /// The number of the oldest event in the buffer.
    fn oldest(&self) -> u64 {
        self.newest - self.events.len() as u64 + 1
    }
}

/// The events after a position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NextEvents {
    /// Serialised events, the number of the last one, and whether more can follow.
    Events { text: Bytes, through: u64, more: bool },
    /// None yet.
    None,
    /// The next event is no longer kept.
    Evicted,
}

/// Where a reconnected subscriber continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resume {
    /// No event was missed.
    Complete { after: u64 },
    /// Events were missed.
    Gap { after: u64, why: &'static str },
}

/// Events that a subscriber gets at once.
const BATCH_MAX: usize = 64;

impl Feed {
    /// A feed for a node's incarnation `generation` that keeps `kept_max` events.
    pub fn new(generation: u64, kept_max: usize) -> Feed {
        Feed { generation, kept_max: kept_max.max(1), kept: Mutex::default(), newest: watch::Sender::new(0) }
    }

    /// Publishes `event`, which happened at `at_ms`, wall milliseconds.
    pub fn publish(&self, at_ms: u64, event: &NodeEvent) {
        let mut body = json!(event);
        body["at_ms"] = at_ms.into();
        let mut kept = self.lock();
        if kept.closed {
            return;
        }
        kept.closed = *event == NodeEvent::DrainBegun;
        if let Some(described) = event.described(at_ms) {
            kept.log.push(described);
        }
        kept.newest += 1;
        let number = kept.newest;
        kept.events.push_back(message(body["type"].as_str().unwrap_or_default(), &self.id(number), &body));
        if kept.events.len() > self.kept_max {
            kept.events.pop_front();
        }
        drop(kept);
        // Concurrent publishers can arrive here in another order.
        self.newest.send_if_modified(|newest| std::mem::replace(newest, number.max(*newest)) < number);
    }

    /// Adds an event that only the dashboard lists.
    pub fn log(&self, event: Event) {
        self.lock().log.push(event);
    }

    /// The dashboard's events after `cursor`, and the next cursor. All of them for a cursor of another process.
    pub(crate) fn logged_after(&self, cursor: &str) -> (Vec<Event>, String) {
        let known = parse_id(cursor).filter(|(generation, _)| *generation == self.generation);
        let (events, newest) = self.lock().log.after(known.map_or(0, |(_, number)| number));
        (events, self.id(newest))
    }

    /// The number of the newest event, and a receiver that changes with each new one.
    pub(crate) fn watch(&self) -> (u64, watch::Receiver<u64>) {
        let changes = self.newest.subscribe();
        (self.lock().newest, changes)
    }

    /// Whether there will be no more events.
    pub(crate) fn is_closed(&self) -> bool {
        self.lock().closed
    }

    /// The id of event `number`.
    pub(crate) fn id(&self, number: u64) -> String {
        format!("{}-{number}", self.generation)
    }

    /// Where a subscriber that last received `last_id` continues; `None` if that is not a valid id.
    pub(crate) fn resume(&self, last_id: &str) -> Option<Resume> {
        let (generation, number) = parse_id(last_id)?;
        let kept = self.lock();
        let after = kept.oldest() - 1;
        Some(match generation == self.generation {
            false => Resume::Gap { after, why: "the node was restarted" },
            true if number > kept.newest => Resume::Gap { after, why: "there was no such event" },
            true if number < after => Resume::Gap { after, why: "the events after it are no longer kept" },
            true => Resume::Complete { after: number },
        })
    }

    /// The events after number `after`, at most [`BATCH_MAX`].
    pub(crate) fn after(&self, after: u64) -> NextEvents {
        let kept = self.lock();
        if after == kept.newest {
            return NextEvents::None;
        }
        let Some(skip) = after.checked_add(1).and_then(|next| next.checked_sub(kept.oldest())) else {
            return NextEvents::Evicted;
        };
        let batch: Vec<&[u8]> =
            kept.events.iter().skip(skip as usize).take(BATCH_MAX).map(AsRef::as_ref).collect();
        let through = after + batch.len() as u64;
        let more = !(kept.closed && through == kept.newest);
        NextEvents::Events { text: batch.concat().into(), through, more }
    }

    fn lock(&self) -> MutexGuard<'_, Buffer> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The generation and the number in an event's id.
fn parse_id(id: &str) -> Option<(u64, u64)> {
    let (generation, number) = id.split_once('-')?;
    Some((generation.parse().ok()?, number.parse().ok()?))
}

/// One server-sent event. `id` is empty if a subscriber can't continue from it.
pub(crate) fn message(kind: &str, id: &str, body: &Value) -> Bytes {
    let mut body = body.clone();
    body["type"] = kind.into();
    crate::sse::message(kind, id, &body).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(n: u64) -> NodeEvent {
        NodeEvent::CheckpointPublished { checkpoint: n, took_ms: 1 }
    }

    fn full() -> Feed {
        let feed = Feed::new(3, 4);
        (1..=6).for_each(|n| feed.publish(1_000 + n, &numbered(n)));
        feed
    }

    #[test]
    fn an_event_is_one_message_with_any_content() {
        let feed = Feed::new(3, 4);
        feed.publish(7, &NodeEvent::PeerDown { peer: "n2".into(), why: "a\nb\r\n\n".into() });
        let NextEvents::Events { text, through: 1, more: true } = feed.after(0) else { panic!("none") };
        let text = std::str::from_utf8(&text).unwrap();
        let expected = "id: 3-1\nevent: peer-down\n\
                        data: {\"at_ms\":7,\"peer\":\"n2\",\"type\":\"peer-down\",\"why\":\"a\\nb\\r\\n\\n\"}\n\n";
        assert_eq!(text, expected);
    }

    #[test]
    fn the_last_events_are_kept_and_older_positions_are_reported_as_evicted() {
        let feed = full();
        assert_eq!(feed.after(6), NextEvents::None);
        assert_eq!(feed.after(1), NextEvents::Evicted);
        let NextEvents::Events { text, through, .. } = feed.after(2) else { panic!("none") };
        assert_eq!((through, text.windows(4).filter(|w| w == b"id: ").count()), (6, 4));
    }

    #[test]
    fn a_subscriber_continues_where_it_was_or_gets_a_gap() {
        let feed = full();
        let gap = |why| Some(Resume::Gap { after: 2, why });
        assert_eq!(feed.resume("3-2"), Some(Resume::Complete { after: 2 }));
        assert_eq!(feed.resume("3-6"), Some(Resume::Complete { after: 6 }));
        assert_eq!(feed.resume("3-1"), gap("the events after it are no longer kept"));
        assert_eq!(feed.resume("3-7"), gap("there was no such event"));
        assert_eq!(feed.resume("2-4"), gap("the node was restarted"));
        for bad in ["", "7", "3-", "-7", "3-x", "3-99999999999999999999"] {
            assert_eq!(feed.resume(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn there_are_no_events_after_drain_begun() {
        let feed = full();
        feed.publish(9, &NodeEvent::DrainBegun);
        feed.publish(10, &numbered(7));
        let NextEvents::Events { through: 7, more: false, .. } = feed.after(5) else { panic!("not the end") };
        assert!(feed.is_closed());
    }
}
