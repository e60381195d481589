//! The wire format from outside: frozen bytes, laws, and what hostile bytes may cost.

mod bounded;
mod datacenter_view;
mod frames;
mod golden;
mod laws;
mod refusals;
mod samples;
mod settle;
mod status;
mod traced;
mod transactions;
