//! Replicas in this process.

mod admin;
mod cluster;
mod disk_fault;
mod disk_full;
mod events;
mod hint_logs;
mod http;
mod large_values;
mod log_failure;
mod metrics;
mod readiness;
mod recovering;
mod release_memory;
mod reply_room;
mod resp;
mod restarts;
mod serving;
mod views;
