//! Runs the test program of a client once, and keeps the result of each case.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use libtest_mimic::Failed;

use crate::deadline::{self, Finished};
use crate::endpoints::{Endpoints, PASSWORD};
use crate::install::{Installations, Missing};
use crate::roster::Client;
use crate::secured::Secured;

/// The longest that all cases of one client may take.
pub const CASES_MAX: Duration = Duration::from_mins(3);

/// A client, and its results once it has run.
#[derive(Clone, Debug)]
pub struct Runs {
    pub client: &'static Client,
    endpoints: Endpoints,
    installations: Installations,
    results: Arc<OnceLock<Result<Results, Missing>>>,
}

#[derive(Debug)]
struct Results {
    version: String,
    /// The error of each case, if it failed.
    cases: BTreeMap<String, Option<String>>,
    /// How the program ended, in words.
    end: String,
}

impl Runs {
    pub fn new(client: &'static Client, endpoints: &Endpoints, installations: &Installations) -> Runs {
        let results = Arc::default();
        Runs { client, endpoints: endpoints.clone(), installations: installations.clone(), results }
    }

    /// The same client, with another cluster for its cases with TLS.
    pub fn with_secured(&self, secured: Secured) -> Runs {
        Runs::new(self.client, &Endpoints { secured, ..self.endpoints.clone() }, &self.installations)
    }

    /// The result of `case`; `Ok(Some)`: skipped, with the reason.
    pub fn result_of(&self, case: &str) -> Result<Option<String>, Failed> {
        let results = match self.results.get_or_init(|| self.ask()) {
            Ok(results) => results,
            Err(missing) => return missing.clone().into_result(),
        };
        match results.cases.get(case) {
            Some(None) => Ok(None),
            Some(Some(why)) => Err(why.into()),
            None => Err(format!("the program reported no result for it and {}", results.end).into()),
        }
    }

    /// The version that the client reports, once it has run.
    pub fn version(&self) -> Option<&str> {
        self.results.get()?.as_ref().ok().map(|results| results.version.as_str())
    }

    fn ask(&self) -> Result<Results, Missing> {
        let ran = self.run(&self.endpoints.open, &[])?;
        let lines = || ran.stdout.lines();
        let ok = lines().filter_map(|line| line.strip_prefix("ok ")).map(|case| (case.to_owned(), None));
        let failed = lines().filter_map(|line| line.strip_prefix("FAILED ")?.split_once(": "));
        let failed = failed.map(|(case, why)| (case.to_owned(), Some(why.to_owned())));
        let version = lines().find_map(|line| line.strip_prefix("version ")).unwrap_or("?").to_owned();
        Ok(Results { version, cases: ok.chain(failed).collect(), end: end(&ran) })
    }

    /// Only connects, sets, gets and disconnects. Returns the client's version.
    pub fn hello(&self, endpoint: &str) -> Result<Result<String, String>, Missing> {
        let ran = self.run(endpoint, &["hello"])?;
        let version = ran.stdout.lines().find_map(|line| line.strip_prefix("version "));
        Ok(match (ran.code, version) {
            (Some(0), Some(version)) => Ok(version.to_owned()),
            _ => Err(end(&ran)),
        })
    }

    /// One case of a cluster client, in a run of its own; `victim` is the process that it may kill.
    pub fn spread(&self, endpoint: &str, case: &str, victim: u32) -> Result<Result<(), String>, Missing> {
        let mut command = self.command(endpoint, &[case])?;
        command.env("VICTIM", victim.to_string());
        let ran = Runs::ended(&mut command)?;
        let failed = ran.stdout.lines().find(|line| line.starts_with("FAILED "));
        Ok(match failed {
            Some(failed) => Err(failed.to_owned()),
            None if ran.stdout.lines().any(|line| line.strip_prefix("ok ") == Some(case)) => Ok(()),
            None => Err(end(&ran)),
        })
    }

    fn run(&self, endpoint: &str, arguments: &[&str]) -> Result<Finished, Missing> {
        Runs::ended(&mut self.command(endpoint, arguments)?)
    }

    fn command(&self, endpoint: &str, arguments: &[&str]) -> Result<Command, Missing> {
        let mut command: Command = self.installations.command(self.client)?;
        command.args(arguments).stdin(Stdio::null());
        command.env("ENDPOINT", endpoint).env("LOCKED", &self.endpoints.locked).env("PASSWORD", PASSWORD);
        command.env("PREFIX", format!("{}:", self.client.name));
        self.endpoints.secured.pass_to(&mut command);
        if self.client.name == "redis-rs" {
            command.env("SSL_CERT_FILE", &self.endpoints.secured.ca_file);
        }
        Ok(command)
    }

    fn ended(command: &mut Command) -> Result<Finished, Missing> {
        deadline::run(command, CASES_MAX).map_err(|why| Missing::Broken(format!("its program: {why}")))
    }
}

fn end(ran: &Finished) -> String {
    let code = ran
        .code
        .map_or_else(|| format!("did not end within {CASES_MAX:?}"), |code| format!("ended with {code}"));
    let last: Vec<&str> = ran.stderr.trim().lines().rev().take(5).collect();
    format!("{code}; its last output: {}", last.into_iter().rev().collect::<Vec<_>>().join(" | "))
}
