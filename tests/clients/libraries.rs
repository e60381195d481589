//! Checks each row of the table of libraries in docs/redis/libraries.md on four new nodes: with an ordinary keyspace, and with a serial one.
//!
//! The program in `libraries/<language>` gets the name of a case, two nodes in `URL` and `OTHER_URL`, and `serial` or `ordinary` in
//! `KEYSPACE`. It uses the library as an application would, and prints `ok`.
//! It catches no errors, and its own assertions fail with the words `wrong result`.
//! Every case passes at a Redis server.

pub mod faults;

use std::process::{Command, Stdio};

use libtest_mimic::Failed;
use quorate_test_support::cluster::Cluster;

use crate::deadline::{self, Finished};
use crate::install::{self, Installations};
use crate::roster::{self, Language};
use crate::{endpoints, runs};

const NODES: usize = 4;
/// The number of rows, so that none can drop out of the tests unnoticed.
const ROWS: usize = 49;

/// The cases that run unless `CLIENTS` is set. They cover each use, and each language but Go, which takes too long to compile.
const DEFAULT_CASES: &[&str] = &[
    "symfony_lock",
    "laravel_ratelimiter",
    "redis_rack",
    "django_redis",
    "keyv",
    "laravel_cache",
    "launchdarkly",
    "spring_data_redishash",
    "celery_result_backend",
    "socket_io_redis_adapter",
    "laravel_queue",
];
/// The same for serial keyspaces. BullMQ uses most of what they add.
const DEFAULT_SERIAL_CASES: &[&str] = &["bullmq", "laravel_queue"];

/// What a row of the table says about one kind of keyspace.
pub struct Library {
    /// The words of its name in lower case, joined by underscores.
    case: String,
    version: &'static str,
    language: Language,
    support: Support,
}

#[derive(Clone, Copy)]
enum Support {
    Works,
    RaisesAnError,
    WorksIfSerial,
}

/// The libraries that the manual lists, each once for each kind of keyspace.
pub fn table() -> Vec<Library> {
    let lines = include_str!("../../docs/redis/libraries.md").lines();
    let rows = lines.skip_while(|line| !line.starts_with("| use | library |")).skip(2);
    rows.take_while(|line| line.starts_with('|')).filter_map(Library::parse).flatten().collect()
}

/// Checks that every row was understood, and that it names the version that the tests install.
pub fn check_table() -> Result<(), Failed> {
    let table = table();
    assert_eq!(table.len(), 2 * ROWS);
    let by_default = table.iter().filter(|library| library.runs_by_default()).count();
    assert_eq!(by_default, DEFAULT_CASES.len() + DEFAULT_SERIAL_CASES.len());
    for Library { case, version, language, .. } in table {
        let is_from_debian = matches!(language, Language::Php | Language::Ruby);
        if !is_from_debian && !install::wanted(&roster::libraries(language)).contains(version) {
            return Err(format!("{case}: version {version} is not in the manifest for {language:?}").into());
        }
    }
    Ok(())
}

impl Library {
    fn parse(row: &'static str) -> Option<[Library; 2]> {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [_, _, name, version, language, ordinary, serial, _] = cells[..] else { return None };
        if serial.split(';').next() != Some("works") {
            return None;
        }
        let words: Vec<&str> =
            name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
        let language = match language {
            "Go" => Language::Go,
            "Java" => Language::Java,
            "Node" => Language::Node,
            "PHP" => Language::Php,
            "Python" => Language::Python,
            "Ruby" => Language::Ruby,
            _ => return None,
        };
        let support = match ordinary.split([':', ';']).next()? {
            "works" => Support::Works,
            "does not work" => Support::RaisesAnError,
            _ => return None,
        };
        let library = |support| Library { case: words.join("_").to_lowercase(), version, language, support };
        Some([support, Support::WorksIfSerial].map(library))
    }

    pub fn runs_by_default(&self) -> bool {
        let is_serial = matches!(self.support, Support::WorksIfSerial);
        if is_serial { DEFAULT_SERIAL_CASES } else { DEFAULT_CASES }.contains(&self.case.as_str())
    }

    /// The name of its test.
    pub fn title(&self) -> String {
        let claim = match self.support {
            Support::Works => "works",
            Support::RaisesAnError => "raises_an_error",
            Support::WorksIfSerial => "works_in_a_serial_keyspace",
        };
        format!("libraries::{:?}::{}_{claim}", self.language, self.case).to_lowercase()
    }

    /// Runs its case. `Ok(Some)` has the reason why it was skipped.
    pub fn check(&self, installations: &Installations) -> Result<Option<String>, Failed> {
        let mut command = match installations.command(&roster::libraries(self.language)) {
            Ok(command) => command,
            Err(missing) => return missing.into_result(),
        };
        let is_serial = matches!(self.support, Support::WorksIfSerial);
        command
            .arg(&self.case)
            .env("KEYSPACE", if is_serial { "serial" } else { "ordinary" })
            .stdin(Stdio::null());
        let ordinary = endpoints::config(NODES, "");
        match self.support {
            Support::Works => run(&mut command, &ordinary, has_passed)?,
            Support::RaisesAnError => run(&mut command, &ordinary, has_raised_a_refusal)?,
            Support::WorksIfSerial => {
                let serial = ordinary.replace("[[keyspace]]\n", "[[keyspace]]\nserial = true\n");
                run(&mut command, &serial, has_passed)?;
            }
        }
        Ok(None)
    }
}

fn run(command: &mut Command, config: &str, is_expected: fn(&Finished) -> bool) -> Result<(), Failed> {
    let cluster = Cluster::start_config(config, NODES);
    command.env("URL", endpoints::url_of(&cluster, 1)).env("OTHER_URL", endpoints::url_of(&cluster, NODES));
    let ran = deadline::run(command, runs::CASES_MAX)?;
    if is_expected(&ran) {
        return Ok(());
    }
    Err(format!("exit code {:?}\n{}{}\nwith the configuration\n{config}", ran.code, ran.stdout, ran.stderr)
        .into())
}

/// A worker that the program has started may still print lines after it.
fn has_passed(ran: &Finished) -> bool {
    ran.code == Some(0) && ran.stdout.lines().any(|line| line == "ok")
}

/// Whether the program ended with a node's refusal, and not with a wrong result or by the timeout.
fn has_raised_a_refusal(ran: &Finished) -> bool {
    let says = |words| ran.stdout.contains(words) || ran.stderr.contains(words);
    ran.code.is_some_and(|code| code != 0) && says("UNSUPPORTED") && !says("wrong result")
}
