//! How commands reach a running cluster: finding it, connecting, and asking all of its nodes.

pub mod cluster_status;
mod connecting;
pub mod endpoints;
pub mod hot_keys;
pub mod redis;
pub mod repair_status;
pub mod session;
