//! The health of a cluster, computed from the status of its nodes. `kvctl status`, `kvctl top` and the dashboard show it.
//!
//! This crate is internal to Quorate: its API may change in any release. It sends no requests and has no clock.
//!
//! ```text
//! ring, status of each node ─► ClusterStatus ─► View ─┬─ JSON of /api/v1/view
//!                                                     └─ two views ─► Rates, events
//! report of one node ─► texts (`moves`) and JSON (`admin_json`) of `kvctl topology` and /api/v1/topology
//! ```
//!
//! ```
//! use quorate_status::{ClusterHealth, View, sample};
//!
//! let view = View::of(&sample::cluster(4, &[3]), 0);
//! assert_eq!(view.verdict.word, ClusterHealth::Degraded);
//! assert_eq!(view.verdict.reasons, ["n3 down 38s (refused), 1,200 hints for it"]);
//! ```
//!
//! # Guaranteed
//! - there is a view for any number of answers, also for none;
//! - a figure that no node reported is `None`, not 0.
//!
//! # Not guaranteed
//! - that the figures of two nodes are of the same moment.

#![forbid(unsafe_code)]

pub mod admin_json;
mod caches;
mod cluster;
mod coverage;
mod datacenters;
mod details;
mod events;
mod fault;
pub mod moves;
mod network;
mod node_settings;
mod quotas;
mod reasons;
mod removals;
mod repair;
mod requests;
mod restart;
pub mod sample;
mod security;
mod serial;
#[cfg(test)]
mod tests;
pub mod text;
mod view;

pub use caches::CacheSummary;
pub use cluster::{ClusterHealth, ClusterStatus, NodeHealth, NodeSummary};
pub use coverage::Coverage;
pub use datacenters::{DatacenterSummary, answers_by_datacenter};
pub use events::{Event, EventKind, EventLog};
pub use fault::{Fault, FaultAction};
pub use network::{Demand, Network};
pub use node_settings::node_settings;
pub use quorate_membership::Topology;
pub use quotas::Quota;
pub use reasons::{Alert, Finding, Reason, Severity};
pub use repair::total_repair;
pub use requests::{LATENCY_BOUNDS_US, Rates, Requests};
pub use security::{CERTIFICATE_WARNING, TlsSummary};
pub use view::{NodeView, View};
