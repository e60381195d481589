//! One shard: its event loop and everything that only its thread uses.
//!
//! | module | |
//! |---|---|
//! | `event_loop` | takes messages from the inbox, passes them to the state machine, carries out the effects |
//! | `connections`, `redis`, `http_requests` | open connections and requests by protocol |
//! | `peer_links` | outgoing connections to peers |
//! | `broadcasts` | requests of Redis clients to all nodes |
//! | `cross_shard` | requests for keys of other shards, and their answers |
//! | `executor` | the thread to which all shards give the large runs of serial keyspaces |
//! | `largest_keys` | the search for the largest keys, on request |
//! | `log` | the shard's records in the log that all shards share |
//! | `checkpoint_walk` | the shard's part of a checkpoint |

pub(crate) mod admission;
pub(crate) mod broadcasts;
pub(crate) mod connections;
pub(crate) mod cross_shard;
pub(crate) mod event_loop;
mod executor;
pub(crate) mod http_requests;
mod in_flight;
pub(crate) mod largest_keys;
pub(crate) mod log;
mod native_commands;
pub(crate) mod peer_links;
mod reader;
pub(crate) mod redis;
#[cfg(feature = "scripts")]
pub(crate) mod scripts;
pub(crate) mod settings;
pub(crate) mod slow_log;
pub(crate) mod standby;
pub(crate) mod storage;
mod trace_log;
