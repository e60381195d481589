//! The HTTP/1.1 front end. It translates HTTP requests to the requests of [`quorate_wire`].
//!
//! This crate is internal to Quorate: its API may change in any release.
//!
//! ```text
//! socket ─► hyper (limits and timeouts of heads) ─► router ─► parameters, key, body ─► Request ─► shard of the key
//!                                                                                              │
//! socket ◄─ JSON, raw bytes or application/problem+json, with version and receipt ◄─ Response ◄┘
//! ```
//!
//! A [`Node`] executes the requests: the server in production, a map in tests. Clients and proxies retry some statuses
//! automatically, so the table in `outcome` assigns a status by the state of the data, and every problem document has it
//! as `outcome`:
//!
//! | `outcome` | state of the data | what to do |
//! |---|---|---|
//! | `rejected` | nothing was done | change the request |
//! | `failed` | nothing was changed | try again |
//! | `unknown` | the write may be applied | repeat it with the `version` of the answer, or read |
//!
//! # Guaranteed
//! - keys are any bytes: the path is decoded once, to bytes, and `?key64=` takes base64url;
//! - every error is a problem document, also those of hyper (`error_rewriter`); a key without a value is not an error;
//! - memory is bounded: connections, bytes of a head, of a body, and of all bodies ([`Limits`]); slow clients time out;
//! - accepted requests are answered before a drain ends ([`Frontend::serve`]).
//!
//! # Not guaranteed
//! - that a 201 created the key: writes do not read.
//!
//! Sources: RFC 9110 (HTTP), RFC 9457 (problem documents), Server Timing (W3C).

mod accept;
mod access;
mod admin;
mod batch;
mod body;
mod claim;
mod commands;
mod condition;
mod connection;
mod context;
mod dashboard;
mod delete_prefix;
mod demo;
mod entity_tags;
mod error_rewriter;
mod events;
mod expiry;
mod exposition;
mod fault;
mod feed;
mod frontend;
mod head;
mod health;
mod history;
mod hosts;
mod hot_keys;
mod increment;
mod json_line;
mod json_request;
mod key;
mod limit_hits;
mod limits;
mod listener;
mod names;
mod node;
mod outcome;
mod page;
mod params;
mod problem;
mod quota;
mod range;
mod read;
mod recording;
mod recovering;
mod repair;
mod reply;
mod reply_room;
mod retry;
mod routes;
mod scan;
mod siblings;
mod snapshots;
mod sse;
mod store;
mod token;
mod topology;
mod trace;
mod transaction;
mod truncate;
mod value;
mod view_cache;
mod views;
mod watch;
mod write_timeout;

pub use access::{Caller, LoginRefused, Security, current_client};
pub use claim::ReplyClaim;
pub use connection::{DRAIN_GRACE, Stop};
pub use feed::{Feed, NodeEvent};
pub use frontend::Frontend;
pub use hosts::Hosts;
pub use limits::Limits;
pub use listener::accept_backlog;
pub use names::Names;
pub use node::{
    Admin, BoxFuture, Checkpointed, ClusterHotKeys, Counter, DemoControls, Draining, Faults, InFlight,
    MetricsError, MetricsFuture, Node, ServerInfo, TopologyStatus,
};
pub use quota::{Permit, Quota};
pub use recovering::recovering;
pub use reply_room::{ReplyRoom, Turn};
pub use token::Token;

#[cfg(test)]
mod tests;
