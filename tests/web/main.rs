//! The dashboard in headless Chromium, against real processes. Each exported function in `cases/` is a test.
//!
//! Needs `QUORATE_TESTS=all`, Node 20 with npm, and Chromium on the `PATH` or in `CHROMIUM`. The packages of `package-lock.json` are installed
//! once. Where something is missing, the tests are shown as ignored, with the reason; with `WEB_REQUIRED=1` they fail.
//! The test with TLS verifies the certificate if `certutil` of NSS is installed; else it pins the node's public key.
//! Screenshots are written to `target/tmp/web`.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

use libtest_mimic::{Arguments, Failed, Trial};
use quorate_test_support::NOT_ASKED_FOR;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/web");
const SCREENSHOTS: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/web");
const LOCK_FILE: &str = include_str!("package-lock.json");
/// Tests at a time, if there are that many cores.
const BROWSERS_MAX: usize = 4;
const LINT: &str = "the_javascript_passes_the_type_checker_and_the_linter";

fn main() -> ExitCode {
    let mut arguments = Arguments::from_args();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    arguments.test_threads.get_or_insert(cores.min(BROWSERS_MAX));
    let cases = cases();
    let wanted = |filter: &str| LINT.contains(filter) || cases.iter().any(|(_, name)| name.contains(filter));
    let is_needed = !arguments.list && arguments.filter.as_deref().is_none_or(wanted);
    let packages = if is_needed { install() } else { Ok(()) };
    let browser = packages.clone().and_then(|()| chromium());

    let lint = packages.map(|()| command("npm", &["run", "--silent", "check"]));
    let trials = cases.iter().map(|(file, name)| {
        let case = browser.clone().map(|chromium| {
            let mut node = command("node", &["run.js", file, name]);
            node.env("CHROMIUM", chromium).env("SCREENSHOTS", SCREENSHOTS);
            node.env("KVCTL", env!("CARGO_BIN_EXE_kvctl")).env("REPLICA", env!("CARGO_BIN_EXE_replica"));
            node
        });
        trial(name, case)
    });
    libtest_mimic::run(&arguments, trials.chain([trial(LINT, lint)]).collect()).exit_code()
}

/// A test that runs a command, or names what is missing for it.
fn trial(name: &str, command: Result<Command, String>) -> Trial {
    match command {
        Ok(command) => Trial::test(name, || Ok(run(command)?)),
        Err(why) => Trial::test(format!("{name} ({why})"), || Err(Failed::from(why)))
            .with_ignored_flag(env::var_os("WEB_REQUIRED").is_none()),
    }
}

/// The file and name of each test.
fn cases() -> Vec<(String, String)> {
    let mut cases = Vec::new();
    for entry in fs::read_dir(Path::new(FOLDER).join("cases")).expect("the folder exists").flatten() {
        let source = fs::read_to_string(entry.path()).expect("it has only text files");
        let heads =
            source.lines().filter_map(|line| line.strip_prefix("export async function ")?.split_once('('));
        cases.extend(heads.map(|(name, _)| (entry.file_name().display().to_string(), name.to_owned())));
    }
    assert!(!cases.is_empty(), "no tests were found");
    cases.sort();
    cases
}

fn install() -> Result<(), String> {
    if !all_tests::enabled!() {
        return Err(NOT_ASKED_FOR.to_owned());
    }
    run(command("node", &["--eval", "process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)"]))
        .map_err(|_| "no Node 20 or newer")?;
    let installed = Path::new(FOLDER).join("node_modules/.installed");
    if fs::read_to_string(&installed).is_ok_and(|text| text == LOCK_FILE) {
        return Ok(());
    }
    run(command(
        "npm",
        &["ci", "--ignore-scripts", "--no-audit", "--fetch-retries=1", "--fetch-timeout=60000"],
    ))
    .map_err(|output| format!("npm ci failed: {}", output.lines().next().unwrap_or_default()))?;
    fs::write(installed, LOCK_FILE).map_err(|error| error.to_string())
}

fn chromium() -> Result<PathBuf, String> {
    let path = env::var_os("PATH").unwrap_or_default();
    let names = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"];
    let mut files = env::split_paths(&path).flat_map(|folder| names.map(|name| folder.join(name)));
    let found = env::var_os("CHROMIUM").map(PathBuf::from).or_else(|| files.find(|file| file.is_file()));
    found.ok_or_else(|| "no Chromium on the PATH or in CHROMIUM".to_owned())
}

fn command(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(FOLDER);
    command
}

/// Runs `command`; the error is its output.
fn run(mut command: Command) -> Result<(), String> {
    let output = command.output().map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    if output.status.success() { Ok(()) } else { Err(text) }
}
