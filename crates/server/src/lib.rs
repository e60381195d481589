//! The server: runs a node with its threads, sockets, clock and disk around the state machine of `quorate-node`.
//!
//! A [`Replica`] is started from a [`quorate_config::Config`] and runs until it is shut down, killed or fails. It is the `replica`
//! process as well as one of several nodes in `kvctl demo` or in a test.
//!
//! ```text
//!  clients, peers ─► listener ─► reader tasks ─┐ frames            one thread and one single-threaded
//!  other shards ──── requests, responses ──────┤                   runtime for each shard
//!  hint and checkpoint threads ────────────────┼─► inbox ─► tick:  take all messages
//!  log is durable, timers ─────────────────────┘                   pass them to node::Shard
//!                                                                  send frames ─► peers, clients
//!                                                                  append to the log, sync
//!                                                                  Logged ─► acknowledge, respond
//! ```
//!
//! ```
//! use quorate_config::Config;
//! use quorate_server::{Replica, StartOptions};
//!
//! let dir = tempfile::tempdir()?;
//! let text = "[cluster]\nname = \"doc\"\n[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:7381\"\n[[keyspace]]\nn = 1\n";
//! let config = Config::parse(text, dir.path())?;
//! let options = StartOptions { listen: Some("127.0.0.1:0".to_owned()), ..StartOptions::default() };
//! let replica = Replica::start(&config, "n1", &options)?;
//! assert_ne!(replica.local_addr().port(), 0);
//! assert!(replica.shut_down().checkpointed);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The protocol is not here: `quorate-node` and `quorate-coordinator` decide what a request means and which replicas must answer.
//! Members and keyspaces are those of the agreed topology; the configuration or a seed gives the first one.
//!
//! # Modules
//!
//! Each uses only those below it; a test checks that.
//!
//! | module | |
//! |---|---|
//! | `start` | starts a node, joins a cluster, reloads, ends |
//! | `listen` | accepts connections, makes TLS handshakes |
//! | `shard` | the event loop of a shard, and what only its thread uses |
//! | `disk` | threads that wait for the disk: checkpoints, hints, topology |
//! | `report` | status, readiness, metrics |
//! | `state` | what all threads share, certificates and users included |
//! | `inbox` | messages to a shard |
//! | `metrics`, `connection_id` | counts and latencies of requests; the numbers of connections |
//! | `logs`, `config` | log lines, configuration |
//!
//! # Guaranteed
//! - A write is acknowledged only when it is as durable as `wal.sync` says. Frames for peers are sent before the own sync.
//! - Every queue is bounded, and a full one refuses at once, with the name of its limit. A request reserves the space of its
//!   response, so two full queues never block each other.
//! - [`Replica::kill`] leaves the disk as SIGKILL does. After [`Replica::shut_down`] there is nothing to replay.
//! - A start that fails leaves no thread and no lock.
//! - When the log fails, the node refuses writes, reports the reason in [`Replica::failed`], and still answers reads.
//!
//! # Not guaranteed
//! - The order of responses on one connection: each has the number of its request.
//! - A response to every request in progress at a shutdown: `drain_timeout` limits the wait.
//!
//! Sources: DeCandia et al., Dynamo (SOSP 2007) §4; Dean and Barroso, The Tail at Scale (CACM 2013), for refusing at once under
//! overload. One thread for each shard as in Seastar and Redis; group commit as in DeWitt et al. (SIGMOD 1984).

#![deny(unsafe_code)]

#[cfg(few_partitions)]
compile_error!("`few_partitions` is only for the simulator: a server could not read the data of any other");

mod connection_id;
mod disk;
mod error;
mod inbox;
mod listen;
pub mod logs;
mod metrics;
mod mutex;
mod release_memory;
mod report;
mod shard;
mod start;
mod state;
#[cfg(test)]
mod tests;

pub use disk::stored_keys::{OtherKind, has_keys, other_kind};
pub use error::{JoinError, StartError};
pub use quorate_store::DiskError;
pub use release_memory::{Pace, ReleaseMemory};
pub use start::process::{Ended, Process};
pub use start::reload::needs_restart;
pub use start::replica::{Replica, ShutDown, StartOptions};
pub use state::descriptors::raise_descriptor_limit;
pub use state::security::policy::{check_files, read_secret};
