//! One shard of a replica as one machine: events in, effects out.
//!
//! A node runs an [`Shard`] (`shard.rs`) for each of its shards. It coordinates client requests for its partitions
//! (`quorate-coordinator`), stores this node's copies of them (`quorate-store`), issues timestamps, and manages the links to the
//! shards of its peers: write batches, acknowledgements, liveness, hints. Input is an [`Event`] (`event.rs`), output is
//! [`Effects`] (`effects.rs`); sockets, files, threads and clocks belong to the driver.
//!
//! Internal to Quorate: its interface may change with any release.
//!
//! ```text
//!  Request ─► dedupe ─► stamp ─► coordinator ─┬─► own copy ──► log ═ Logged ═► store ─► acked
//!                                             ├─► link: WriteBatch … Acks ─────────────► acked
//!                                             └─► Answer, Hint
//!  Peer{Writes} ─► checks ─► log ═ Logged ═► store ─► Acks at the end of the tick
//! ```
//!
//! A tick is any number of `on_event` calls and one `end_tick`. The driver then carries out the effects
//! (sends, log, answers, hints) in batches. `next_timer` returns when a `Tick` is due if nothing else happens.
//! The requests of clients pass a [`StartQueue`] first, where they wait while the shard has enough to do.
//!
//! It opens no socket, syncs no file and reads no clock: that is the driver (`quorate-server`). Members and keyspaces are
//! fixed unless it takes part in the agreement (`with_agreement`). Requests are routed by what the links show.
//!
//! # Guaranteed
//! - The same events at the same times give the same effects: nothing depends on a clock, randomness or hash order.
//! - A record is applied to the store only after it is durable in the log, in log order. A write is acknowledged only
//!   after that, and never if it was refused, expired or dropped.
//! - A batch of writes is executed at most once, and each write sent gets exactly one result, even if messages are
//!   lost, duplicated or reordered.
//! - Every queue has a named limit; above it the answer is `Overloaded`, at once.
//! - No timestamp is issued at or above a clock ceiling that is not durable.
//!
//! # Not guaranteed
//! - That a duplicate request is recognised after its session was forgotten, or on another shard.
//! - That shards agree on liveness: each one judges by its own links.
//!
//! Sources: DeCandia et al., Dynamo (SOSP 2007) §4.6 (hinted handoff); Kulkarni et al., Logical Physical Clocks
//! (2014); Castro and Liskov (OSDI 1999) for the numbered requests of a session.
//!
//! # Example
//! ```
//! use std::{collections::BTreeMap, sync::Arc};
//! use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy, Origin, Tag};
//! use quorate_node::{Effects, Event, Shard, ShardConfig};
//! use quorate_ring::{Member, Ring};
//! use quorate_store::{Store, StoreConfig};
//! use quorate_types::{Generation, KeyspaceId, Mono, NodeId, Now, SessionId, Timestamp, WriteOutcome};
//! use quorate_wire::{ExpiryRequest, Request, RequestBody, ResponseBody};
//!
//! let (node, keyspace) = (NodeId::of_name("n1"), KeyspaceId::of_name("default"));
//! let ring = Arc::new(Ring::build(7, &[Member::new(node, 1.0, None)], &[(keyspace, 1)])?);
//! let policy = KeyspacePolicy { n: 1, ..KeyspacePolicy::default() };
//! let keyspaces = BTreeMap::from([(keyspace, policy)]);
//! let coordinator = CoordinatorConfig { keyspaces, ..CoordinatorConfig::new(node) };
//! let config = ShardConfig::new(coordinator, Generation(1), 0, 1);
//! let store = Store::new(StoreConfig { hash_seed: 7, shard: 0, shards: 1 });
//! let mut shard = Shard::new(config, ring, store, Timestamp(0));
//!
//! let now = Now { mono: Mono(0), wall_ms: 1_700_000_000_000 };
//! let (key, value) = ("k".into(), "v".into());
//! let put = RequestBody::Put { keyspace, key, value, level: None, expiry: ExpiryRequest::Never, version: None };
//! let request = Request { number: 1, time_left_ms: 2_000, want_receipt: false, body: put };
//! let origin = Origin { connection: 1, session: SessionId(1), number: 1, tag: Tag::default() };
//!
//! let mut effects = Effects::new();
//! shard.on_event(now, Event::Request { origin, request }, &mut effects);
//! shard.end_tick(now, &mut effects);
//! // A real driver appends `effects.log` and syncs; here everything is durable at once, first the clock's ceiling.
//! while let Some(through) = effects.log.last_sequence() {
//!     effects.log.clear();
//!     shard.on_event(now, Event::Logged { through }, &mut effects);
//!     shard.end_tick(now, &mut effects);
//! }
//! let (_, response) = &effects.answers[0];
//! assert!(matches!(response.body, ResponseBody::Write(WriteOutcome::Written { acked: 1, .. })));
//! # Ok::<(), quorate_ring::RingError>(())
//! ```

#![forbid(unsafe_code)]

mod background;
mod budget;
mod checks;
mod clock;
mod cluster;
mod config;
mod context;
mod counters;
mod cross_shard;
mod delays;
mod deletion;
mod effects;
mod event;
mod forwards;
mod labels;
mod loading;
mod number_hasher;
mod outcome;
mod peers;
mod replica;
mod report;
mod requests;
mod serial;
mod shard;
mod slow;
mod span;
mod start_queue;
mod status;
mod timers;
mod topology;
mod undelete;
mod waiter;
mod watches;

pub use budget::Budget;
pub use cluster::start::AgreementStart;
pub use config::{
    ClockConfig, HandoffConfig, LivenessConfig, MembershipConfig, SetAsideConfig, ShardConfig, ShardLimits,
    WatchLimits,
};
pub use counters::NodeCounters;
pub use cross_shard::{ActiveTopology, CachePart, CrossShardMessage, Recipient};
pub use delays::KnownDelays;
pub use effects::{DownReason, Effects, LargeRun, LogBuffer, LogRecord, PeerChange, TopologyState};
pub use event::{
    DialFailure, Direction, Drain, Event, LinkId, LinkLoss, LinkPeer, SnapshotOrder, TracedRequest,
};
pub use labels::{LEVELS, Labels};
pub use number_hasher::NumberHasher;
pub use peers::liveness::PeerView;
pub use quorate_antientropy::RepairConfig;
pub use quorate_membership::{
    Contacts, Founder, KnownContact, LineageGuard, Placement, ReplicaSets, Saved, Topology, TopologyInvalid,
};
#[doc(inline)]
pub use quorate_store::{HintBacklog, HintCommand};
pub use replica::headroom::{Fullness, Shortage};
pub use replica::log_waits::LogWait;
pub use shard::Shard;
pub use slow::{SlowAnswer, Wait, WaitedFor};
pub use span::{FinishedSpan, Span, SpanKind, SpanOutcome};
pub use start_queue::{Refused, SERIAL_SHARE, StartQueue, ValueRoom, Waiting};
pub use status::{Queue, ShardStatus};
pub use watches::WatchLoad;
