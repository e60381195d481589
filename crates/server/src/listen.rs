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
