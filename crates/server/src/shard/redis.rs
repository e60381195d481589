//! The Redis clients of one shard: their connections, the task that reads each of them, and their timeouts.

mod client;
pub(crate) mod connections;
pub(crate) mod last_reply;
mod reader;
mod settings;
