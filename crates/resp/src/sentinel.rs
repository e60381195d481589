//! Answers clients that are set up for Redis Sentinel.
//!
//! Such a client asks any of several addresses for the *primary*, and sends its commands there. Every node takes every command, so
//! there is no election, and no data depends on the answer. All nodes still name the same one, because some libraries open new
//! connections whenever the answer changes. [`Ranking`] chooses it, and [`SentinelConnection`] answers one client.
//!
//! Source: the Sentinel client specification (redis.io/docs/reference/sentinel-clients).

mod connection;
mod ranking;
mod view;

pub use connection::{SentinelAccess, SentinelConnection, SentinelStep};
pub use ranking::{Observation, Ranking};
pub use view::{OtherSentinel, SentinelView};
