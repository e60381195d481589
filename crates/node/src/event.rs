//! The input of a shard: every event that its driver can pass to it.
//!
//! Invariants that the driver keeps:
//! - a [`LinkId`] identifies one connection and is never reused; `LinkUp` is the first event of a link and `LinkDown`
//!   the last;
//! - everything appended by [`Effects::log`](crate::Effects) is answered by `Logged` (in order, cumulative) or by
//!   `LogFailed` (once, permanently);
//! - each `Append` of a hint is counted in one `HintsStored`; each `ReadPage` is answered by one `HintPage` or
//!   `HintPageFailed`;
//! - each [`LargeRun`](crate::LargeRun) is answered by one `Executed`.

use std::fmt;

use quorate_coordinator::Origin;
use quorate_serial::Attempt;
use quorate_store::disk::Runs;
use quorate_store::{Fetched, Hint, HintBacklog, HintNumber, HintResult};
use quorate_types::{Generation, NodeId, SessionId, Trace};
use quorate_wire::{LinkEpoch, PeerMessage, Request};

use crate::cross_shard::{CrossShardMessage, RunnerId};

/// One connection between this shard and a shard of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// Who dialled a link: that side sends the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// This node: it sends pings, writes and reads on the link.
    Outbound {
        /// The epoch of our batch numbers.
        epoch: LinkEpoch,
        /// The protocol that both sides speak.
        protocol: u16,
    },
    /// The peer: this node responds on the link.
    Inbound {
        /// The protocol that both sides speak.
        protocol: u16,
    },
}

/// How a link ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LinkLoss {
    /// The peer closed it.
    Closed,
    /// The peer's system reset it: most likely the process ended.
    Reset,
    /// Data could not be written in time.
    WriteTimeout,
    /// Its send queue was full.
    QueueFull,
    /// The peer sent an invalid message.
    InvalidMessage,
    /// This node closed it.
    ClosedHere,
}

impl fmt::Display for LinkLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LinkLoss::Closed => "it closed the link",
            LinkLoss::Reset => "the link was reset",
            LinkLoss::WriteTimeout => "sending to it timed out",
            LinkLoss::QueueFull => "its send queue was full",
            LinkLoss::InvalidMessage => "it sent an invalid message",
            LinkLoss::ClosedHere => "we closed the link",
        })
    }
}

/// Why a link did not come up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum DialFailure {
    /// Nothing listens at its address.
    Refused,
    /// The connection was reset before the handshake ended.
    Reset,
    /// No answer in time.
    TimedOut,
    /// Its address is unreachable.
    Unreachable,
    /// It answered and refused the handshake.
    HandshakeRefused,
}

impl fmt::Display for DialFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DialFailure::Refused => "the connection was refused",
            DialFailure::Reset => "the connection was reset",
            DialFailure::TimedOut => "no answer in time",
            DialFailure::Unreachable => "its address is unreachable",
            DialFailure::HandshakeRefused => "it refused the handshake",
        })
    }
}

/// The input of a [`Shard`](crate::Shard).
#[derive(Debug)]
pub enum Event {
    /// A client request. The driver answers `Status` and `Ring` itself.
    Request {
        /// Where the answer goes.
        origin: Origin,
        /// The request. Its key or partition must belong to this shard.
        request: Request,
    },
    /// A client request that is traced.
    TracedRequest(Box<TracedRequest>),
    /// A client's connection was closed: its session is forgotten after `session_grace`.
    SessionClosed {
        /// The session.
        session: SessionId,
    },
    /// A client has left while a command of it may be blocked. Every shard gets this, after that command.
    ConnectionClosed {
        /// The driver's number of the connection.
        connection: u64,
    },
    /// A link is up: its handshake is done.
    LinkUp {
        /// The link.
        link: LinkId,
        /// The peer at the other end.
        peer: LinkPeer,
        /// Who dialled.
        direction: Direction,
    },
    /// A link ended.
    LinkDown {
        /// The link.
        link: LinkId,
        /// Why.
        why: LinkLoss,
    },
    /// Dialling a peer failed.
    DialFailed {
        /// The peer.
        peer: NodeId,
        /// Why.
        why: DialFailure,
    },
    /// A message from a peer.
    Peer {
        /// The link on which it arrived.
        link: LinkId,
        /// The message.
        message: PeerMessage,
    },
    /// A message from another shard of this node ([`Effects::cross_shard`](crate::Effects::cross_shard)).
    CrossShard {
        /// The sender.
        shard: usize,
        /// The message.
        message: Box<CrossShardMessage>,
    },
    /// For shard 0: the answer of a seed, if the node reaches none of the members that it knows.
    Seed(Box<quorate_wire::SeedReport>),
    /// The agreement's state `number` is durable ([`Effects::topology`](crate::Effects::topology)).
    TopologySaved {
        /// Its number.
        number: u64,
    },
    /// The log is durable up to and including this sequence number of [`LogBuffer`](crate::LogBuffer).
    Logged {
        /// The last durable record.
        through: u64,
    },
    /// The log failed permanently: records that are not `Logged` never will be.
    LogFailed,
    /// The disk is full (`true`) or has space again. While it is full, writes are refused.
    DiskFull(bool),
    /// Hints were stored or refused, or the backlog changed. Every shard gets each change, after each sync of the
    /// target's log and after each delivery, so that it has the backlog of every target.
    HintsStored {
        /// The node that they are for.
        target: NodeId,
        /// How many of *this shard's* appends were stored or refused since the last event.
        settled: u64,
        /// How many of those were refused because the target's log is full or failed.
        refused: u64,
        /// The backlog on disk now.
        backlog: HintBacklog,
    },
    /// Hints found on disk at the start, or left after a log was set aside or deleted; every shard gets this.
    HintsFound {
        /// The node that they are for.
        target: NodeId,
        /// The backlog on disk.
        backlog: HintBacklog,
    },
    /// The answer to a `ReadPage`, in log order; empty: there are no hints after `after`.
    HintPage {
        /// The node that they are for.
        target: NodeId,
        /// The hints.
        hints: Vec<(HintNumber, Hint)>,
    },
    /// A `ReadPage` failed because of the disk. The shard will retry it.
    HintPageFailed {
        /// The node that they are for.
        target: NodeId,
    },
    /// One of [`Effects::fetches`](crate::Effects::fetches) is done.
    Fetched(Box<Fetched>),
    /// One of [`Effects::executions`](crate::Effects::executions) is done.
    Executed(Box<ExecutedRun>),
    /// This snapshot is durable, or will not be taken.
    SnapshotEnded(Box<SnapshotOrder>),
    /// A checkpoint or merge is published.
    Runs(Box<Runs>),
    /// Time passed: send it when [`Shard::next_timer`](crate::Shard::next_timer) is due.
    Tick,
    /// Refuse new requests; those in flight are finished.
    Drain(Drain),
}

impl From<HintResult> for Event {
    fn from(result: HintResult) -> Event {
        match result {
            HintResult::Stored { target, settled, refused, backlog } => {
                Event::HintsStored { target, settled, refused, backlog }
            }
            HintResult::Found { target, backlog } => Event::HintsFound { target, backlog },
            HintResult::Page { target, hints } => Event::HintPage { target, hints },
            HintResult::PageFailed { target } => Event::HintPageFailed { target },
        }
    }
}

/// Asks the driver for a snapshot that has every write which is applied by now.
#[derive(Debug)]
pub struct SnapshotOrder {
    /// The deletion that waits for it.
    pub deletion: quorate_wire::Deletion,
    /// The link of the shard that waits, if that is another one.
    pub(crate) link: Option<LinkId>,
}

/// The result of a [`LargeRun`](crate::LargeRun).
#[derive(Debug)]
pub struct ExecutedRun {
    pub(crate) runner: RunnerId,
    pub(crate) ticket: u64,
    pub(crate) attempt: Attempt,
}

/// Whose requests a draining node refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Drain {
    /// Those of clients; it still serves as a replica.
    Clients,
    /// Those of clients and peers: it is about to stop.
    All,
}

/// A client request with its trace.
#[derive(Clone, Debug)]
pub struct TracedRequest {
    /// Where the answer goes. No other request in flight has the same connection and number.
    pub origin: Origin,
    /// The request, as in [`Event::Request`].
    pub request: Request,
    /// The trace for the replicas; its parent is the coordinator's own span.
    pub trace: Trace,
}

/// The peer at the other end of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkPeer {
    /// The peer.
    pub node: NodeId,
    /// The incarnation of its process.
    pub generation: Generation,
    /// Its shard.
    pub shard: u16,
    /// Its number of shards.
    pub shards: u16,
}
