//! Listeners: they accept connections and pass each to the shard that will own it.
//!
//! | module | clients |
//! |---|---|
//! | `native` | peers and clients of the native protocol |
//! | `redis` | Redis clients |
//! | `sentinel`, `referrals` | Sentinel clients, and the check that decides which node they get |
//! | `thread` | the thread of these |
//! | `http`, `http_node`, `http_security` | HTTP clients and operators; a thread each |
//! | `admin` | the commands of operators |
//! | `storage` | operators who ask for snapshots; a thread each |
//! | `recovering` | all of them while the node starts |
//!
//! A connection takes these steps:
//! 1. Its listener accepts it. If TLS is on and the first byte is 0x16, the TLS handshake follows (`state/security.rs`).
//! 2. A peer must present the certificate of the node that it claims to be. A native client logs in with its hello, a Redis client
//!    with a command, and an HTTP client with each request.
//! 3. Before a request starts, it is checked against the permissions of its user (`auth/action.rs`, or the table of Redis
//!    commands).
//! 4. A reload replaces the *policy*, which has the certificates, users and settings (`config/reload.rs`). Each connection is then
//!    checked again, and outdated links are replaced (`shard/peer_links/renewal.rs`). Each shard copies its limits from the new
//!    policy, so that requests need no lock for them (`shard/event_loop/limits.rs`).

pub(crate) mod admin;
pub(crate) mod bound;
pub(crate) mod faults;
pub(crate) mod http;
pub(crate) mod http_node;
pub(crate) mod http_security;
pub(crate) mod native;
pub(crate) mod recovering;
pub(crate) mod redis;
mod referrals;
mod sentinel;
pub(crate) mod storage;
pub(crate) mod thread;
