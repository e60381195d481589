//! Coordinates client requests: consistency levels, outcomes, read repair, hinted handoff.
//!
//! A node uses [`machine::Coordinator`] (`coordinator.rs`), which sends client requests to the replicas of their keys. Requests,
//! answers of replicas and the time come in as calls; sends, answers and hints go out as values of `machine::Effect`. It does no
//! I/O, reads no clock but the [`Now`](quorate_types::Now) it is given, and uses no randomness: the same calls give the same
//! effects.
//!
//! Internal to Quorate: its interface may change with any release.
//!
//! It stores no data and reaches the replica on its own node through effects like any other. It issues no timestamps
//! (versions come with the request, or are requested by an effect), stores no hints (it reports which ones to store),
//! stores no sessions, and gets the liveness of nodes from [`Liveness`].
//!
//! This is a write and then a read at QUORUM, of a key with the replicas A, B and C:
//!
//! ```text
//! call of machine::Coordinator           effects
//! start_write                            Write to A, Write to B, Write to C
//! on_write_result: A has acknowledged
//! on_write_result: B has acknowledged    Answer
//! on_tick: the deadline has passed       Hint for C
//!
//! start_read                             Read from A, Read from C
//! on_read_reply: A has the new record
//! on_read_reply: C has an older one      Write to C (blocking read repair)
//! on_write_result: C has acknowledged    Answer
//! ```
//!
//! This is the code for that write. `examples/cluster` in the repository adds a network, replicas and their logs.
//!
//! ```
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use quorate_coordinator::machine::{ClientWrite, Coordinator, Effect};
//! use quorate_coordinator::{CoordinatorConfig, Head, KeyspacePolicy, Liveness, Origin, Tag, WriteReply, WriteResult, WriteVersion};
//! use quorate_ring::{Member, Ring};
//! use quorate_types::{KeyspaceId, Mono, NodeId, Now, SessionId, Timestamp, Version};
//!
//! struct AllUp;
//! impl Liveness for AllUp {
//!     fn is_alive(&self, _: NodeId) -> bool {
//!         true
//!     }
//!     fn read_p99(&self, _: NodeId) -> Option<Duration> {
//!         None
//!     }
//! }
//!
//! let nodes = [1, 2, 3].map(NodeId);
//! let keyspace = KeyspaceId::of_name("default");
//! let ring = Arc::new(Ring::build(7, &nodes.map(|n| Member::new(n, 1.0, None)), &[(keyspace, 3)])?);
//! let mut config = CoordinatorConfig::new(nodes[0]);
//! config.keyspaces.insert(keyspace, KeyspacePolicy::default());
//! let mut coordinator = Coordinator::new(config, Arc::clone(&ring));
//!
//! let now = Now { mono: Mono(0), wall_ms: 1_000 };
//! let origin = Origin { connection: 1, session: SessionId(1), number: 1, tag: Tag::default() };
//! let head = Head::new(origin, keyspace, "k".into(), ring.token(b"k"), now.mono + Duration::from_secs(2));
//! let version = WriteVersion::New(Version::new(Timestamp::from_parts(now.wall_ms, 0), nodes[0]));
//! let (mut sends, mut out) = (Vec::new(), Vec::new());
//! coordinator.start_write(now, &AllUp, ClientWrite::put(head, "v".into()), version, &mut sends);
//! assert_eq!(sends.len(), 3);
//!
//! // Two acknowledgements make a quorum of three.
//! for send in &sends[..2] {
//!     let Effect::Write { to, handle, .. } = *send else { panic!("{send:?}") };
//!     coordinator.on_write_result(now, &AllUp, WriteReply::new(to, handle, WriteResult::Acked), &mut out);
//! }
//! assert!(matches!(out.pop(), Some(Effect::Answer { .. })));
//!
//! // The third replica is still silent after the deadline, so it gets a hint.
//! let Effect::Write { to: silent, .. } = sends[2] else { panic!("{sends:?}") };
//! coordinator.on_tick(Now { mono: now.mono + Duration::from_secs(3), wall_ms: 4_000 }, &AllUp, &mut out);
//! assert!(matches!(out[..], [Effect::Hint { target, .. }] if target == silent));
//! # Ok::<(), quorate_ring::RingError>(())
//! ```
//!
//! Two strategies bring a replica up to date that has missed a write. Each has one file, whose head explains it:
//! - **Read repair** (`read/repair.rs`) sends the newest record to the replicas that a read has found stale: before the answer,
//!   after it, or not at all. Its test is `tests/coordinator/repair.rs`.
//! - **Hinted handoff** (`handoff.rs`) keeps the write for the replica, as the effect `Hint`. The node stores the hint, and delivers
//!   it when the replica is back. Its test is `tests/coordinator/handoff.rs`.
//!
//! `transaction.rs` explains how requests on several keys are built from the rounds of single keys.
//!
//! A [`Watch`] is a machine of the same kind. It turns the changed keys that replicas report into events for one watcher.
//!
//! The state diagrams are at the heads of `write.rs`, `query.rs` (the first phase of LINEARIZABLE writes) and `read.rs`.
//!
//! # Guaranteed
//! - Exactly one answer per request, at the latest two ticks (2.1 ms) after its deadline if `on_tick` is called at
//!   `next_timer`.
//! - `Written` and every read answer are confirmed by `required` distinct replicas; duplicate, late and foreign
//!   answers don't count.
//! - `Unavailable`: nothing was sent. `Refused`: no replica has the write from this attempt, and none will get it.
//! - With R + W > n, a read returns a version no older than any write acknowledged before it began.
//! - A write that begins after another was acknowledged wins if their levels overlap, whatever the clocks show.
//! - While a partition moves, a request reaches its level in the old and in the new replica set. If the sets change, it
//!   starts again (`on_topology`), and earlier answers don't count.
//! - With `read_repair = "blocking"`, quorum reads of one key are monotonic across clients.
//! - LINEARIZABLE requests make each key a linearizable register whatever the clocks show, provided that replicas
//!   keep what they acknowledged and that timestamps are as the effect `Stamp` requires.
//! - With handoff on, each replica of a write that may exist has acknowledged it or gets one hint. A data centre
//!   that its level does not count gets one forwarded copy instead.
//!
//! # Not guaranteed
//! - Linearizability at other levels: until a write is acknowledged, reads may see it, then another write, then it again.
//! - That reads and writes overlap in a `sloppy` keyspace: stand-ins count as replicas, except at ALL, at LINEARIZABLE and
//!   for pages.
//! - A compare-and-set: other writes may come between the two phases of a LINEARIZABLE write.
//! - That an `Indeterminate` write appears, or that it does not; it may do so at any later time.
//! - Monotonic pages: a page merges what its replicas hold and repairs nothing.
//!
//! Sources: Dynamo (SOSP 2007) §4–5; Attiya, Bar-Noy, Dolev (1995); riak_kv's get and put FSMs; Cassandra's read repair (CASSANDRA-10726).

#![forbid(unsafe_code)]

mod access;
mod answer;
mod caches;
mod change;
mod client_change;
mod config;
mod context;
mod coordinator;
mod counters;
mod deadlines;
mod delegation;
mod effect;
mod explain;
mod handoff;
mod handover;
mod head;
mod kept_values;
mod keyless;
mod latency;
mod limits;
mod load;
pub mod machine;
mod page;
mod plan;
mod purged;
mod query;
mod quorum;
mod range;
mod read;
mod replicas;
mod request;
mod shortage;
mod slab;
mod slow;
mod tag;
mod tracker;
mod transaction;
mod truncation;
mod watch;
mod write;

pub use access::{Access, AccessKind, AccessResult, AccessTicket, Expected, Found, RoundStep, Verdict};
pub use answer::{ReadEnd, WatchReadResult};
pub use change::direct::{BUSY_VALUE_BYTES_MAX, OnlyCopy};
pub use client_change::ClientChange;
pub use config::{CoordinatorConfig, HedgePolicy};
pub use coordinator::InFlight;
pub use counters::Counters;
pub use effect::{PageAsk, RangeRead, RoundAsk};
pub use handoff::{Location, Missed, keeps_hint};
pub use head::{Delegator, Head, KeyId, Origin, Owner, RunnerTicket};
pub use keyless::KeylessProgram;
pub use limits::{DiskTakes, LargeWrite};
pub use load::{Charge, Load};
pub use plan::Handoff;
pub use quorate_commands::{Environment, Interpreter};
pub use quorate_types::{KeyspacePolicy, ReadRepairPolicy};
pub use range::ClientRange;
pub use read::direct::{DirectReader, ReadRoute};
pub use read::watched::WatchRead;
pub use request::{
    ClientPage, Liveness, PageHandle, PageReply, ProposeReply, ReadHandle, ReadReply, RecordPart,
    StampHandle, WriteHandle, WriteReply, WriteResult, WriteVersion,
};
pub use slow::{Replies, RequestTarget, SlowRequest};
pub use tag::Tag;
pub use transaction::ClientTransaction;
pub use truncation::Truncation;
pub use watch::context::{WatchContext, WatchEffect};
pub use watch::holders::HoldersCache;
pub use watch::{Demand, Watch};
