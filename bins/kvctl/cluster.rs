//! How commands reach a running cluster: finding it, connecting, and asking all of its nodes.

pub mod bulk;
pub mod capacity;
pub mod cluster_status;
mod connecting;
pub mod endpoints;
pub mod hot_keys;
pub mod local_keyspace;
pub mod parts;
pub mod repair_status;
pub mod session;
pub mod transactions;
pub mod upload;
