//! Tests with real Redis clients, with their recorded handshakes, and against a real Redis.
//!
//! - **clients**: each of [`roster::CLIENTS`] is installed from its registry, and a small program in its language reports
//!   the result of each case. The cases `tls_*` use nodes that require TLS and a user;
//! - **handshakes**: the recorded handshakes are replayed, and must get the same replies;
//! - **spreading**: cluster clients on four nodes, of which one is killed;
//! - **applications**: cache back ends, a lock and a rate limiter, likewise;
//! - **libraries**: each library in the table of docs/redis/libraries.md does what the table says;
//! - **manual**: the programs of docs/application.md keep working while nodes fail;
//! - **differential**: random commands and scripts to a node and to a `redis-server`; the replies must be the same. Each command and
//!   option in its `COMMAND DOCS` must be run or get `UNSUPPORTED`.
//!
//! A client or server that is not available is *ignored* with the reason, never counted as passed. Plain
//! `cargo test` uses none. `QUORATE_TESTS=all` runs the clients that are installed or quick to install; its last lines
//! list them. The commands below need it too.
//!
//! ```text
//! cargo test --test clients                                # small
//! CLIENTS=all cargo test --test clients                    # every client; the first time, some minutes to install
//! CLIENTS=jedis,ioredis cargo test --test clients
//! CLIENTS=libraries cargo test --test clients libraries::
//! CLIENTS_RECORD=1 CLIENTS=all cargo test --test clients handshake_of   # records the fixtures again
//! CLIENTS_SEQUENCES=5000 CLIENTS_SEED=7 cargo test --test clients differential
//! ```

// clippy's `allow-unwrap-in-tests` does not cover the plain functions of a test crate.
#![allow(clippy::unwrap_used)]

mod deadline;
mod differential;
mod endpoints;
mod handshakes;
mod install;
mod libraries;
mod manual;
mod recorder;
mod reply;
mod roster;
mod runs;
mod secured;
mod settings;
mod spreading;

use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use libtest_mimic::{Arguments, Completion, Conclusion, Failed, Trial};
use quorate_test_support::NOT_ASKED_FOR;

use crate::endpoints::Endpoints;
use crate::install::Installations;
use crate::roster::{APPLICATIONS, CLIENTS, LIBRARIES};
use crate::runs::Runs;
use crate::settings::Settings;

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let settings = match Settings::read() {
        Ok(settings) => settings,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::FAILURE;
        }
    };
    let start = Instant::now();
    let (endpoints, processes) = if arguments.list {
        (Endpoints::none(), None)
    } else {
        let (endpoints, processes) = endpoints::open();
        (endpoints, Some(processes))
    };
    let mut suite = Suite { settings, endpoints, skip_list: SkipList::default(), runs: Vec::new() };
    let installations = Installations::default();
    let mut trials = suite.of_clients(&installations);
    trials.extend(suite.of_applications(&installations));
    trials.extend(suite.of_libraries(&installations));
    trials.extend(suite.of_manual(&installations));
    trials.extend(suite.of_handshakes());
    trials.extend(suite.of_redis());
    let conclusion = libtest_mimic::run(&arguments, trials);
    drop(processes);
    if !arguments.list {
        suite.conclude(&conclusion, start);
    }
    conclusion.exit_code()
}

/// The skipped tests, with reasons.
type SkipList = Arc<Mutex<Vec<(&'static str, String)>>>;

struct Suite {
    settings: Settings,
    endpoints: Endpoints,
    skip_list: SkipList,
    runs: Vec<Runs>,
}

impl Suite {
    fn of_clients(&mut self, installations: &Installations) -> Vec<Trial> {
        let mut trials = Vec::new();
        for client in CLIENTS {
            let name = client.name;
            if !self.settings.wants(client) {
                let title = format!("{name} (not asked for: CLIENTS=all)");
                trials.push(Trial::test(title, || Ok(())).with_ignored_flag(true));
                continue;
            }
            let runs = Runs::new(client, &self.endpoints, installations);
            self.runs.push(runs.clone());
            for case in client.cases {
                let runs = runs.clone();
                trials.push(self.trial(name, format!("{name}::{case}"), move || runs.result_of(case)));
            }
            if client.spreads {
                let (plain, secured) = (runs.clone(), runs.clone());
                let title = format!("{name}::a_cluster_client_spreads_and_outlives_a_node");
                trials.push(self.trial(name, title, move || spreading::live(&plain)));
                let title = format!("{name}::a_cluster_client_spreads_with_tls_and_a_user");
                trials.push(self.trial(name, title, move || spreading::with_tls(&secured)));
            }
            let (endpoint, records) = (self.endpoints.open.clone(), self.settings.records);
            let title = format!("{name}::handshake_of_{}", client.program);
            trials.push(self.trial(name, title, move || handshakes::live(&runs, &endpoint, records)));
        }
        trials
    }

    fn of_applications(&self, installations: &Installations) -> Vec<Trial> {
        let mut trials = Vec::new();
        for client in APPLICATIONS {
            for case in client.cases {
                let runs = Runs::new(client, &self.endpoints, installations);
                let title = format!("applications::{}::{case}_outlives_a_node", client.name);
                let trial = self.trial(client.name, title, move || spreading::application(&runs, case));
                trials.push(trial.with_ignored_flag(!self.settings.wants(client)));
            }
        }
        trials
    }

    fn of_libraries(&self, installations: &Installations) -> Vec<Trial> {
        let is_asked_for = self.settings.asks_for(LIBRARIES);
        let title = "libraries::the_table_is_complete_and_has_the_pinned_versions";
        let mut trials = vec![Trial::test(title, libraries::check_table)];
        for library in libraries::table() {
            let is_wanted = is_asked_for.unwrap_or(library.runs_by_default());
            let installations = installations.clone();
            let trial = self.trial(LIBRARIES, library.title(), move || library.check(&installations));
            trials.push(trial.with_ignored_flag(!is_wanted));
        }
        let title = "libraries::no_lock_has_two_holders_and_no_count_is_lost_while_nodes_fail".to_owned();
        let installations = installations.clone();
        let trial = self.trial(LIBRARIES, title, move || libraries::faults::check(&installations));
        trials.push(trial.with_ignored_flag(is_asked_for != Some(true)));
        trials
    }

    fn of_manual(&self, installations: &Installations) -> Vec<Trial> {
        let trial = |&(name, claim, case)| {
            let (client, installations) = (manual::client(name), installations.clone());
            let check = move || manual::check(client, case, &installations);
            self.trial(name, format!("manual::{name}::{claim}"), check)
                .with_ignored_flag(!self.settings.wants(client))
        };
        manual::CASES.iter().map(trial).collect()
    }

    fn of_handshakes(&self) -> Vec<Trial> {
        let trial = |name: String| {
            let endpoint = self.endpoints.open.clone();
            Trial::test(format!("handshakes::{name}"), move || handshakes::replay(&name, &endpoint))
        };
        handshakes::names().into_iter().map(trial).collect()
    }

    fn of_redis(&self) -> Vec<Trial> {
        let (endpoint, settings) = (self.endpoints.own.clone(), self.settings.clone());
        let sequences = move || differential::sequences(&endpoint, &settings);
        let (endpoint, settings) = (self.endpoints.own.clone(), self.settings.clone());
        let scripts = move || differential::scripts::generated_scripts(&settings);
        let settings = self.settings.clone();
        let serial = move || differential::serial_sequences(&settings);
        let settings = self.settings.clone();
        let moves = move || differential::moves::keys_move_in_and_out(&settings);
        let name = |case: &str| format!("differential::{case}");
        vec![
            self.trial("redis-server", name("random_commands_are_replied_to_as_by_redis"), sequences),
            self.trial(
                "redis-server",
                name("a_serial_keyspace_replies_to_random_commands_as_redis_does"),
                serial,
            ),
            self.trial(
                "redis-server",
                name("keyspace_notifications_are_those_of_redis"),
                differential::notifications::events_are_those_of_redis,
            ),
            self.trial(
                "redis-server",
                name("all_short_pipelines_run_on_a_single_node_as_in_redis"),
                differential::pipelines::on_a_single_node,
            ),
            self.trial(
                "redis-server",
                name("all_short_pipelines_run_on_three_nodes_as_in_redis"),
                differential::pipelines::on_three_nodes,
            ),
            self.trial(
                "redis-server",
                name("all_short_pipelines_run_in_an_ordinary_keyspace_as_in_redis"),
                differential::pipelines::in_an_ordinary_keyspace,
            ),
            self.trial("redis-server", name("the_keys_of_random_commands_move_in_and_out"), moves),
            self.trial("redis-server", name("generated_scripts_run_as_in_redis"), scripts),
            self.trial(
                "redis-server",
                name("scripts_have_every_function_of_redis"),
                differential::scripts::every_function_is_there,
            ),
            Trial::test(name("every_supported_command_is_generated"), move || {
                differential::every_supported_command_is_generated(&endpoint)
            }),
            Trial::test(
                name("every_difference_is_a_row_of_the_docs_and_every_row_a_difference"),
                differential::every_difference_is_a_row_and_every_row_a_difference,
            ),
            self.trial(
                "redis-server",
                name("every_difference_is_still_there"),
                differential::every_difference_is_still_there,
            ),
            self.trial(
                "redis-server",
                name("slots_are_those_of_a_redis_cluster"),
                differential::slots_are_those_of_redis,
            ),
            self.trial(
                "redis-server",
                name("no_valid_command_of_redis_gets_err"),
                differential::documented::no_valid_command_gets_err,
            ),
            Trial::test(
                "install::a_missing_version_fails_and_an_unreachable_registry_does_not",
                install::only_unreachable_registries_are_skipped,
            ),
        ]
    }

    fn trial(
        &self,
        client: &'static str,
        title: String,
        case: impl FnOnce() -> Result<Option<String>, Failed> + Send + 'static,
    ) -> Trial {
        let skip_list = Arc::clone(&self.skip_list);
        let case = || if all_tests::enabled!() { case() } else { Ok(Some(NOT_ASKED_FOR.to_owned())) };
        Trial::ignorable_test(title, move || match case()? {
            None => Ok(Completion::Completed),
            Some(why) => {
                skip_list.lock().unwrap_or_else(PoisonError::into_inner).push((client, why.clone()));
                Ok(Completion::ignored_with(why))
            }
        })
    }

    fn conclude(&self, conclusion: &Conclusion, start: Instant) {
        let versions =
            self.runs.iter().filter_map(|runs| Some(format!("{} {}", runs.client.name, runs.version()?)));
        let versions: Vec<String> = versions.collect();
        println!("{} clients were tried: {}", versions.len(), versions.join(", "));
        let mut skipped = self.skip_list.lock().unwrap_or_else(PoisonError::into_inner).clone();
        skipped.sort_unstable();
        skipped.dedup();
        for (client, why) in skipped {
            println!("SKIPPED {client}: {why}");
        }
        let Conclusion { num_passed, num_failed, num_ignored, .. } = conclusion;
        let seconds = start.elapsed().as_secs();
        println!("clients: {num_passed} passed, {num_failed} failed, {num_ignored} SKIPPED in {seconds} s");
    }
}
