//! The rules of a node, one at a time, on clusters of four nodes with the settings of a real node.

mod agreeing;
mod answering;
mod clocks;
mod cold;
mod expiring;
mod faults;
mod handoff;
mod harness;
mod intents;
mod linearizable;
mod programs;
mod purging;
mod repair_view;
mod repairing;
mod restarts;
mod rolling;
mod rounds;
mod siblings;
mod slow;
mod traced;
mod truncating;
mod votes;
mod watching;
mod writes;
