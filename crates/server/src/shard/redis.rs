//! The Redis clients of one shard: their connections, the task that reads each of them, and their timeouts.

mod client;
pub(crate) mod connections;
mod counts;
mod pipelines;
mod reader;
mod settings;
