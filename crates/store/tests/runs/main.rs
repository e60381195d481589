//! Stores over runs, on a simulated disk: whatever happens to the files, they answer as a store in memory does.
//!
//! `STORE_SEEDS=n` runs the model with more seeds, and the other sweeps in finer steps. `STORE_SEED=n` runs one seed.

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
mod siblings;
mod space;
mod votes;
