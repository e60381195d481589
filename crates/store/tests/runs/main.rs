//! Stores over runs, on a simulated disk: whatever happens to the files, they answer as a store in memory does.
//!
//! `TEST_SEEDS` chooses the seeds of the model. If it names several, the other sweeps take finer steps.

#![allow(clippy::unwrap_used)] // plain functions of a test

mod cache;
mod damage;
mod erasure;
mod faults;
mod keyspaces;
mod large;
mod merges;
mod migration;
mod model;
mod node;
mod old_directories;
mod siblings;
mod space;
mod votes;
