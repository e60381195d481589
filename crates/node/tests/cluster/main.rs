//! A cluster of shards in one thread: four nodes of one or two shards, on virtual time, with links that delay, lose,
//! duplicate and reorder messages. Every message is encoded and decoded.

mod answering;
mod clocks;
mod disk;
mod expiring;
mod faults;
mod handoff;
mod harness;
mod linearizable;
mod network;
mod programs;
mod purging;
mod repair_view;
mod repairing;
mod restarts;
mod rolling;
mod siblings;
mod slow;
mod traced;
mod truncating;
mod watching;
mod writes;
