//! The wire protocol: frames of many messages, between nodes and from clients.
//!
//! Internal to Quorate: the Rust API may change in any release. It is only a codec, without sockets, clocks or connection
//! state. The format is not self-describing (both sides must know a message's version) and not compressed. Only a
//! [`NodeStatus`] names its fields. The checksum detects corruption, not attacks.
//!
//! ```
//! use quorate_wire::{FrameReader, FrameWriter, Message, PeerMessage, decode};
//!
//! let mut writer = FrameWriter::default();
//! writer.push(&PeerMessage::Ping { number: 1, wall_ms: 1_795_000_000_000 })?;
//! writer.push(&PeerMessage::Ping { number: 2, wall_ms: 1_795_000_000_001 })?;
//! let frame = writer.finish();
//!
//! // The other side cuts the stream into frames, in whatever pieces it arrives, and decodes them.
//! let mut reader = FrameReader::new(1 << 20);
//! reader.buffer().extend_from_slice(&frame);
//! let frame = reader.next_frame()?.expect("all of it is there");
//! let mut messages = decode(frame);
//! let ping = PeerMessage::Ping { number: 1, wall_ms: 1_795_000_000_000 };
//! assert_eq!(messages.next(), Some(Ok(Message::Peer(ping))));
//! assert_eq!(messages.count(), 1);
//! # Ok::<(), quorate_wire::WireError>(())
//! ```
//!
//! # The format
//!
//! ```text
//! connection   "QUORATE\n" | frame of a Hello (and a Login) or a HelloReply, at most 4 KiB | frames …
//! frame        length u32 LE | crc32 u32 LE | frame version u8 | messages
//! message      type u8 | version u8 | body length u32 LE | body (postcard)
//! ```
//!
//! The length counts what follows the checksum; the checksum covers the same bytes. All messages of a tick that go
//! to one receiver share a frame, a checksum and a write to the socket. `docs/internals/formats.md` has the layout.
//!
//! # Guaranteed
//! - Any bytes decode to messages or to a typed error: no panic, no more than 256 bytes of memory per byte of input,
//!   and a frame's length is checked against the limit before anything is allocated for it.
//! - Keys and values that were decoded are within [`quorate_types::limits`]; partitions exist; batches count from 1.
//! - Writes, requests, reads and their replies are decoded without copying keys and values: they are slices of the
//!   frame, and keep it in memory as long as one of them exists.
//! - The bytes of every message are frozen by a test per type and version.
//!
//! # Not guaranteed
//! - That a message makes sense: indexes may lie beyond a batch, ranges may be as wide as `u64`, numbers may repeat.
//! - That a [`TopologyView`] or a [`Step`] is valid, its partitions included: `quorate-membership` checks them.
//! - That an older build reads a newer message: it refuses it, naming type and version.
//!
//! Sources: the postcard specification (postcard.jamesmunns.com); `FrameWriter` batches as Kafka's and Cassandra's
//! (CASSANDRA-15066) links do, one checksum for many messages.

#![forbid(unsafe_code)]

mod admin;
mod admin_reply;
mod broadcast;
mod change;
mod changed_keys;
mod clients;
mod conditions;
mod confirm;
mod datacenter_view;
mod decode;
mod delays;
mod delegation;
mod deletion;
mod dots;
mod encode;
mod entries;
mod error;
mod explain;
mod figure;
mod frame;
mod gossip;
mod handshake;
mod hold;
mod hot_keys;
mod if_behind;
mod keyspace;
mod legacy;
mod lineage;
mod login;
mod message;
mod peer;
mod program;
mod proposal;
mod range;
mod readiness;
mod reading;
mod repair;
mod repair_view;
mod replication;
mod reply;
mod request;
mod response;
mod ring_view;
mod room;
mod scanner;
mod scope;
mod serial;
mod settings;
mod status;
mod storage;
mod topology;
mod topology_view;
mod traced;
pub mod transaction;
mod undelete;
mod users;
mod watch;
mod watcher;

pub use admin::{Admin, Change, NodeSettings};
pub use admin_reply::{
    AdminReply, ChangeRefused, ChangeRefusedKind, ChangeReport, ClusterReport, GossipRow, MemberMoves, Moves,
};
pub use broadcast::{Broadcast, BroadcastReply, ChannelKind, ChannelRequest, KeyCounts};
pub use change::{
    BitField, ChangeId, Changed, Command, CommandError, CommandResult, Condition, ExpiryCondition, Overflow,
};
pub use changed_keys::{
    ChangedKey, ChangedKeys, ChangesAsk, ChangesReply, ChangesRequest, Coverage, NextPage, Position, Since,
};
pub use clients::{ClientCounters, ClientKey, ClientsReport, Traffic};
pub use conditions::{Conditions, DifferingSetting, ShownValue};
pub use confirm::{ConfirmReads, UnconfirmedRead};
pub use datacenter_view::{DatacenterView, Datacenters};
pub use decode::{Messages, decode};
pub use delays::{Delays, SlowCause, SlowNode, SyncTime};
pub use delegation::{Decision, Delegation};
pub use deletion::{DeletionCounts, DeletionQuery, DeletionTicket, PrefixDeletion};
pub use dots::{DotRequest, IssuedDot};
pub use encode::Encode;
pub use entries::{Decree, SeedReport, TopologyEntries};
pub use error::{FirstBytes, WireError};
pub use explain::{CopyView, Explanation, ReplicaView};
pub use figure::{Figure, ShownIn};
pub use frame::{
    FRAME_HEADER_BYTES, FRAME_VERSION, FrameReader, FrameWriter, MESSAGE_HEADER_BYTES, frame_of,
    handshake_frame,
};
pub use gossip::{Contact, Endpoints, Gossip, Heartbeat};
pub use handshake::{
    HANDSHAKE_BYTES_MAX, HandshakeRefusal, Hello, HelloReply, Host, IS_FOUNDED, MAGIC, PROTOCOL_KNOWN_SIZES,
    PROTOCOL_MAX, PROTOCOL_MIN, PROTOCOL_OF_JOINS, PROTOCOL_STORED, PROTOCOL_TRANSACTIONS, Role, Welcome,
    release_of,
};
pub use hold::{Hold, Holder};
pub use hot_keys::{BusyKey, HotKeys, KeyName, LargeKey};
pub use if_behind::IfBehind;
pub use keyspace::{
    Aside, CACHE_TOO_SMALL, Conversion, ConversionReport, KeyEvent, KeyEvents, KeyspaceEdit, KeyspaceSetting,
    KeyspaceSpec, SettingForm,
};
pub use legacy::{StoredBasics, StoredOptions};
pub use lineage::Lineage;
pub use login::Login;
pub use message::{Kind, Message};
pub use peer::{MarkArrival, PeerMessage};
pub use program::{AnyKeys, Executed, Instruction, Output, Program, Publication, Script, Watch, Writes};
pub use proposal::{
    Base, Bases, CHAIN_BYTES_MAX, Chain, ChainedRecord, CombinedProposal, MadeChange, Promise, Proposal,
};
pub use range::{Completeness, RangeAsk, RangePage, RangeRequest, RangeValues};
pub use readiness::Readiness;
pub use reading::{Entries, FullIf, PageResult, ReadDigest, ReadResult};
pub use repair::{
    BucketSummary, Compare, CompareSum, Difference, DifferenceKind, Inventory, Outline, OutlineRequest,
    Outlined, Stage,
};
pub use repair_view::{DifferingPartition, DifferingReplica, KeyspaceRepair, RepairView};
pub use replication::{Acks, BatchRange, LinkEpoch, PartialBatch, Purpose, ReplicaWrite, WriteBatch};
pub use reply::Reply;
pub use request::description::{Target, Verb};
pub use request::settle::settle_bytes;
pub use request::{ExpiryRequest, Request, RequestBody};
pub use response::{FailedIn, Failure, PageOutcome, Response, ResponseBody};
pub use ring_view::{Capacity, RingKeyspace, RingNode, RingView};
pub use room::{Health, QuotaPart, Room};
pub use scanner::order::{
    ALL_PARTITIONS, ForeignCursor, ScanOrder, ScanPosition, SwappedBounds, keys_between,
};
pub use scanner::{ScanQuery, ScanTicket, ScannedPage, Scanner};
pub use scope::{FURTHER_PARTITIONS_MAX, ScanContent, ScanScope};
pub use serial::{Batch, BatchId, BatchReply, Blocked, Piece, SerialMessage, Work, WorkResult};
pub use settings::{SettingValue, Settings};
pub use status::{CacheFigures, HintStatus, KeyspaceStatus, NodeStatus, PeerStatus, WalStatus};
pub use storage::{
    IntentCounts, LostKey, READ_BYTES_MAX, SnapshotSummary, StorageFailure, StorageFailureKind, StorageReply,
    StorageRequest,
};
pub use topology::{
    Ballot, DiskMark, DiskReport, GoalChange, Phase, StartReport, Step, TopologyMessage, Vote,
};
pub use topology_view::{
    Exchange, Goal, KeyspaceEntry, Layout, MemberState, PastChange, Place, PlaceId, Tags, TopologyMember,
    TopologyView,
};
pub use traced::Traced;
pub use undelete::{Deletion, JournalState, KeptSnapshot, KeyCount, UndeleteMessage, UnkeptDeletion};
pub use users::{HashBytes, PermissionEdit, UserChange, UserEdit, UserRecord, UserRecords};
pub use watch::{
    CURSOR_BYTES_MAX, ResetReason, WatchEvent, WatchFilter, WatchQuery, WatchRequest, WatchStart, Watched,
};
pub use watcher::Watcher;
