//! Tests of the coordinator's public interface: its input, and every effect that follows.
//!
//! `harness` drives one coordinator message by message. The simulator runs several together, in random orders.

mod conditions;
mod conflicts;
mod datacenters;
mod disks;
mod explain;
mod handoff;
mod harness;
mod limits;
mod linearizable;
mod moves;
mod pages;
mod reads;
mod repair;
mod silence;
mod slow;
mod stand_ins;
mod writes;
