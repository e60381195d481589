//! The status, the readiness and the metrics of a node. One table of metrics makes `/metrics`, docs/metrics.md, the alert rules
//! and the dashboard.
//!
//! ```text
//! shards: counters, peers, store, requests ─┐
//! driver: counters, log, connections ───────┼─► Snapshot ─► a row's samples ─► OpenMetrics text
//! /proc ────────────────────────────────────┘                 ▲
//!                                                             └── table: name, kind, unit, labels, help, source
//! ```

#[cfg(test)]
mod alerts;
pub(crate) mod cluster;
mod conditions;
mod exposition;
pub(crate) mod figures;
pub(crate) mod hot_keys;
pub(crate) mod node_client;
#[cfg(test)]
mod pages;
pub(crate) mod peers;
pub(crate) mod readiness;
pub(crate) mod repair;
mod rows;
mod snapshot;
pub(crate) mod status;
mod table;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use exposition::exposition;
pub(crate) use snapshot::Snapshot;
