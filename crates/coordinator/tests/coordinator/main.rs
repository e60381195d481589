//! Tests of the coordinator's public interface: its input, and every effect that follows.
//!
//! `harness` drives one coordinator message by message; `laws` runs several against replicas that hold
//! records, in any order that proptest finds.

mod conflicts;
mod datacenters;
mod disks;
mod explain;
mod harness;
mod laws;
mod limits;
mod linearizable;
mod moves;
mod pages;
mod reads;
mod repair;
mod silence;
mod slow;
mod stand_ins;
mod world;
mod writes;
