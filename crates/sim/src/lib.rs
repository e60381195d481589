//! The simulator of Quorate: a whole cluster in one thread, from one seed.
//!
//! It runs the production `node`, `store`, `wal` and `wire` code, and simulates the network, the disks, the clocks and
//! crashes. Time is virtual and every choice comes from the seed, so a failure can be repeated exactly.
//!
//! ```
//! use quorate_sim::plan::{Plan, Shape};
//! use quorate_sim::run::run;
//!
//! let plan = Plan::draw(7, Shape { run_ms: 500, nodes: Some(3) });
//! let report = run(&plan);
//! assert!(report.passed(), "{}", report.text);
//! // As a file, the plan repeats this run anywhere.
//! assert_eq!(Plan::parse(&plan.to_toml())?.to_toml(), plan.to_toml());
//! # Ok::<(), quorate_sim::plan::PlanInvalid>(())
//! ```
//!
//! ```text
//!  seed ──▶ plan ──▶ run ──▶ report ──▶ (violations?) ──▶ shrink ──▶ a small plan in a file
//!                     │
//!      faults, requests, checks ──▶ cluster ──▶ kernel (time, order, trace)
//! ```
//!
//! What the clients of a run saw is a [`history`] (re-exported from `quorate-checker`), which [`check`] searches for
//! violations. `kvctl check` does the same for a history from a real cluster.
//!
//! For your own tests, begin with [`testkit`]. Only that and the formats of plans, events and histories are
//! stable. All other modules are internal to Quorate and may change in any release.
//!
//! # Guaranteed
//! - The same plan gives the same [`kernel::Trace::hash`], in one process and across processes, in debug and release.
//! - A run uses no real clock, random source, file, socket or thread.
//! - Removing a step from a plan changes no other step, and only the random streams that the step itself used.
//!
//! # Not guaranteed
//! - That a bug is found. *Sometimes* counters tell what the runs have exercised.
//! - The same hash in another version: any change of the code may change the trace.

#![forbid(unsafe_code)]

pub mod clocks;
pub mod cluster;
pub mod cuts;
pub mod events;
mod interpreter;
pub mod kernel;
pub mod manual;
#[cfg(feature = "mutants")]
pub mod mutants;
pub mod observe;
mod pairs;
pub mod plan;
pub mod random;
pub mod rules;
pub mod run;
pub mod scenarios;
pub mod shrink;
pub mod sometimes;
pub mod sweep;
pub mod testkit;

pub use quorate_checker as check;
pub use quorate_checker::history;
