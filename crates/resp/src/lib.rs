//! The connection of a Redis client as a state machine: commands become requests to the node, and responses become replies,
//! in order.
//!
//! A node has an [`Connection`] (`connection.rs`) for each client. The server passes the client's input to `on_bytes`,
//! starts the requests that appear in [`Effects`], passes their responses to `on_response`, and sends `output` to the
//! client.
//!
//! This crate is internal to Quorate: its API may change in any release.
//!
//! Values are strings or collections, with an expiry. Commands that block or must be atomic over several keys are refused with
//! the reason (docs/redis/commands.md lists them all). There are no sockets here: `quorate-server` reads, writes
//! and forwards requests.
//!
//! # Guaranteed
//! - Any input, in pieces of any size, is a command or a protocol error that closes the connection. There is no panic, no
//!   recursion, and memory is bounded by [`Limits`], more strictly before `AUTH`.
//! - One reply per command, in the order of the commands (except with `CLIENT REPLY`).
//! - Commands of one connection on the same key take effect in order; others overlap.
//! - Errors whose codes clients retry automatically mean that nothing was sent.
//!
//! # Not guaranteed
//! - Atomicity of commands on several keys: each key is a request of its own.
//! - An exact `DBSIZE` of a large store while nodes are down or copies differ, or that `SCAN` returns each key once while keys change.
//!
//! Sources: the RESP specification and command reference (redis.io); recorded handshakes of client libraries.
//!
//! # Example
//! ```
//! use std::sync::Arc;
//!
//! use quorate_resp::{Connection, Effects, Limits, Peer, ServerInfo, Settings};
//! use quorate_types::{KeyspaceId, Now};
//! use quorate_wire::RequestBody;
//!
//! let settings = Settings {
//!     limits: Limits::default(),
//!     keyspace: KeyspaceId::of_name("default"),
//!     hash_seed: 1,
//!     read: None,
//!     write: None,
//!     password: None,
//!     cluster: None,
//!     about: ServerInfo::default(),
//! };
//! let mut connection = Connection::new(Arc::new(settings), Peer::default(), Now::default());
//! let mut effects = Effects::default();
//! connection.on_bytes(Now::default(), "PING\r\nGET k\r\n".into(), &mut effects);
//! assert_eq!(&connection.output()[..], b"+PONG\r\n");
//! assert!(matches!(&effects.asks[..], [request] if matches!(&request.body, RequestBody::Get { key, .. } if key == "k")));
//! ```

#![forbid(unsafe_code)]

mod any_keys;
mod call;
mod census;
mod change;
mod client_info;
mod cluster;
mod command_stats;
mod connection;
mod context;
mod deletion;
mod deliveries;
#[cfg(test)]
mod docs;
mod effects;
mod encode;
mod flow_control;
mod flush;
mod follow_up;
mod handlers;
mod held_messages;
mod info;
mod input;
mod join;
mod key_request;
mod key_search;
mod kv_replies;
mod limits;
mod login;
mod multi_key;
mod notifications;
mod operation;
mod order;
mod outcome;
mod parse;
mod pending;
mod pipeline;
mod program;
mod purges;
mod push;
mod range;
mod rename;
mod request_options;
mod scan;
mod script_cache;
mod sections;
mod seen;
mod sentinel;
mod session;
mod settings;
mod slow_commands;
mod split;
mod subscriptions;
mod timing;
mod tracking;
mod transaction;
mod unreplicated_writes;
mod unsupported;
mod wait;

pub use client_info::{ClientInfo, ClientType, Peer};
pub use cluster::{ClusterEndpoint, ClusterMap};
pub use command_stats::{CommandStats, CommandTotals};
pub use connection::{Connection, client_line};
pub use effects::{AccessEvent, ClientFilter, Counts, DriverReply, DriverRequest, Effects, Names};
pub use encode::{Proto, Writer};
pub use handlers::is_command;
pub use held_messages::HeldMessages;
pub use limits::{Limits, Split};
pub use notifications::{is_notification, publications_of};
pub use parse::{ProtocolError, split_line};
pub use program::broadcast_of;
pub use purges::PurgeHorizon;
pub use push::Push;
pub use script_cache::ScriptCache;
pub use sentinel::{
    Observation, OtherSentinel, Ranking, SentinelAccess, SentinelConnection, SentinelStep, SentinelView,
};
pub use settings::{DatabaseSettings, DatacenterSettings, REDIS_VERSION, ServerInfo, Settings};
pub use slow_commands::SlowCommands;
pub use subscriptions::{Confirmation, SubscriptionChange, Subscriptions};
