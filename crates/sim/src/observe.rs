//! Events of a run for an observer.

use quorate_types::Mono;
use serde::Serialize;

use crate::history;
use crate::kernel::TraceEvent;
use crate::plan::{Condition, Fault};

/// Receives the events of a run. It can't change the run: the trace is the same with and without an observer.
pub trait Observer {
    /// Something happened, `at_ns` nanoseconds after the cluster had started.
    fn on_event(&mut self, at_ns: u64, event: RunEvent<'_>);

    /// Whether it needs [`RunEvent::Change`], which makes the run slower.
    fn wants_changes(&self) -> bool {
        false
    }
}

/// An event of a run.
#[derive(Clone, Copy, Debug)]
pub enum RunEvent<'a> {
    /// A text of the plan.
    Text(&'a str),
    /// A fault begins.
    Fault(&'a Fault),
    /// The fault with this name ends at these nodes.
    FaultEnd(&'static str, &'a [usize]),
    /// Links are cut, or one cut of each is healed.
    Links {
        /// The directed links, as pairs of nodes.
        links: &'a [(usize, usize)],
        /// Whether they are cut.
        is_cut: bool,
    },
    /// All faults are over.
    Quiescence,
    /// An event of the recorded history.
    History(&'a history::Event),
    /// A message between two nodes.
    Message(&'a MessageEvent),
    /// An event of the trace.
    Trace(&'a TraceEvent),
    /// A condition that the plan waits for holds.
    ConditionMet(&'a Condition),
    /// A violation.
    Violation(&'a str),
    /// A change of copies or hints, if [`Observer::wants_changes`].
    Change(&'a Change),
}

/// A change of what the replicas hold. Nodes are numbers from 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// A key is requested for the first time. All changes of its copies follow.
    Key {
        /// The name of the keyspace.
        keyspace: String,
        /// The key.
        key: String,
        /// The key's partition.
        partition: u16,
    },
    /// A replica's copy has changed.
    Stored {
        /// The replica.
        node: usize,
        /// The name of the keyspace.
        keyspace: String,
        /// The key.
        key: String,
        /// The copy, if it still has one.
        record: Option<history::StoredRecord>,
    },
    /// The number of hints has changed.
    Backlog {
        /// The node that keeps them.
        holder: usize,
        /// The node that they are for.
        target: usize,
        /// The undelivered hints on disk.
        durable: u64,
    },
}

/// A message between two nodes that was sent or received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageEvent {
    /// The time.
    pub at: Mono,
    /// The sender.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// The kind of message.
    pub kind: quorate_wire::Kind,
    /// The size of its frame; 0 if it was received.
    pub bytes: usize,
    /// Whether it was received; else it was sent.
    pub arrived: bool,
}
