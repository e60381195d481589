//! Tests on simulated clusters.

// clippy's `allow-unwrap-in-tests` does not cover the plain functions of a test crate.
#![allow(clippy::unwrap_used)]

mod chaos;
#[cfg(feature = "mutants")]
mod convicted;
mod determinism;
mod interleavings;
mod keyspaces;
mod linearizable;
mod points;
mod recordings;
mod released;
mod scenarios;
mod shipped;
mod topology;
#[cfg(target_os = "linux")]
mod tripwire;
