//! Clusters of real `replica` processes: kill them, freeze them, start them again.

mod addresses;
mod all_killed;
mod backup;
mod bad_input;
mod clocks;
mod concurrency;
mod configs;
mod dashboard;
mod emptied;
mod founding;
#[allow(dead_code, reason = "shared: not every test uses all of it")]
mod harness;
mod hints;
mod history;
#[path = "../harness/http.rs"]
mod http;
mod joining;
mod kvctl;
mod logs;
mod members;
mod one_killed;
mod process;
mod released;
mod repairing;
mod rolling;
mod security;
mod service;
mod storage;
mod topology_manual;
mod transcript;
mod truncating;
mod upgrade;
