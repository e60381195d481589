//! Checks the OpenAPI document (crates/http/openapi.json) with external tools: `openapi-spec-validator` validates it, and
//! `schemathesis` sends valid and invalid requests to both HTTP listeners of a running node. Clients for Python and TypeScript
//! are generated from it, and used by the programs in tests/openapi.
//!
//! With `QUORATE_TESTS=all`, the tools are installed from the package registry into the build folder, once. Where that fails, the tests are shown as
//! ignored, with the reason. `OPENAPI_EXAMPLES=100` waits longer for them and generates that many requests per operation from
//! more seeds. The default is six for each seed, and few scans, as a scan reads all partitions.
//!
//! A run in which everything is refused finds nothing, so each operation must serve a share of its valid requests
//! ([`shares`]). 503 and 504 are not failures: they are documented, and a deadline of 1 ms causes them.
//!
//! The check `positive_data_acceptance` is off: OpenAPI can't express that a key is given in one place only, or that a
//! cursor or context must come from the cluster, and other requests are refused (400).
//! `negative_data_rejection` is off for `/api/v1/batch`, whose body may be any text. Three operations are left out:
//! `/api/v1/events` and `/api/v1/watch` never end, and a drained node serves no requests. They have tests of their own.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use libtest_mimic::{Arguments, Failed, Trial};
use quorate_test_support::NOT_ASKED_FOR;
use quorate_test_support::one_node::{OneNode, SHIPPED};

const TOOLS: [&str; 3] =
    ["schemathesis==4.32.5", "openapi-spec-validator==0.9.0", "openapi-python-client==0.29.1"];
const NODE_TOOLS: [&str; 4] =
    ["openapi-typescript@7.13.0", "openapi-fetch@0.17.0", "typescript@5.9.3", "@types/node@20.19.43"];
/// The timeout of an installation, except in the long run.
const INSTALL_TIMEOUT: Duration = Duration::from_mins(1);
/// Several seeds, as the findings depend on the seed.
const SEEDS: [&str; 2] = ["1", "77"];
const SEEDS_OF_THE_LONG_RUN: [&str; 4] = ["1", "5", "77", "123"];
/// The least share of an operation's valid requests that is served. The rest have levels that one node can't
/// meet, invalid filters, or deadlines that pass.
const SERVED_PERCENT_MIN: usize = 50;
const ALL_PHASES: &str = "examples,coverage,fuzzing";
const RUN_TIMEOUT: Duration = Duration::from_hours(1);
const DESCRIPTION: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/http/openapi.json");
const SETTINGS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/openapi.toml");
const HOOKS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/openapi_hooks.py");
const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/openapi");
const NAMES: [&str; 5] = [
    "the_description_is_valid_openapi",
    "a_node_answers_clients_as_described",
    "a_node_answers_operators_as_described",
    "a_generated_python_client_works",
    "a_generated_typescript_client_works",
];

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let wanted = |filter: &String| NAMES.iter().any(|name| name.contains(filter.as_str()));
    let needed = !arguments.list && arguments.filter.as_ref().is_none_or(wanted);
    let tools = if needed { installed() } else { Err("not asked for".to_owned()) };
    let missing = tools.as_ref().err().cloned();
    let name = |name: &str| missing.as_ref().map_or(name.to_owned(), |why| format!("{name} ({why})"));
    let tools = tools.unwrap_or_default();
    let tests = [validate, clients, operators, python_client, typescript_client];
    let trials = NAMES.into_iter().zip(tests).map(|(test_name, test)| {
        let tools = tools.clone();
        Trial::test(name(test_name), move || test(&tools)).with_ignored_flag(missing.is_some())
    });
    let own = Trial::test("an_operation_that_refuses_most_valid_requests_fails_its_run", low_shares_fail);
    libtest_mimic::run(&arguments, trials.chain([own]).collect()).exit_code()
}

/// The folder of the tools, or why they are missing.
fn installed() -> Result<PathBuf, String> {
    if !all_tests::enabled!() {
        return Err(NOT_ASKED_FOR.to_owned());
    }
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("openapi-tools");
    let mark = folder.join([&TOOLS[..], &NODE_TOOLS].concat().join("_").replace('/', "_"));
    if mark.exists() {
        return Ok(folder);
    }
    let timeout = if examples().is_some() { RUN_TIMEOUT } else { INSTALL_TIMEOUT };
    let mut venv = Command::new("python3");
    venv.args(["-m", "venv", "--clear"]).arg(&folder);
    finished(&mut venv, timeout).map_err(|why| format!("no python3 with venv: {}", last_line(&why)))?;
    let mut pip = Command::new(folder.join("bin/pip"));
    // A build from source would need compilers and minutes.
    pip.args(["install", "--quiet", "--disable-pip-version-check", "--only-binary", ":all:"]).args(TOOLS);
    finished(&mut pip, timeout).map_err(|why| format!("not installed: {}", last_line(&why)))?;
    let mut npm = Command::new("npm");
    npm.args(["install", "--ignore-scripts", "--no-audit", "--prefix"]).arg(&folder).args(NODE_TOOLS);
    finished(&mut npm, timeout).map_err(|why| format!("not installed by npm: {}", last_line(&why)))?;
    std::fs::write(mark, "").map_err(|failure| failure.to_string())?;
    Ok(folder)
}

/// The examples of the long run, if it was asked for.
fn examples() -> Option<String> {
    std::env::var("OPENAPI_EXAMPLES").ok()
}

fn last_line(text: &str) -> &str {
    text.trim_end().lines().next_back().unwrap_or_default()
}

/// Runs `command`; everything that it printed if it failed.
fn finished(command: &mut Command, timeout: Duration) -> Result<(), String> {
    let log = tempfile::NamedTempFile::new().map_err(|failure| failure.to_string())?;
    let copy = || log.reopen().map_err(|failure| failure.to_string());
    command.stdin(Stdio::null()).stdout(copy()?).stderr(copy()?);
    let mut child = command.spawn().map_err(|failure| failure.to_string())?;
    let deadline = Instant::now() + timeout;
    let status = loop {
        match child.try_wait().map_err(|failure| failure.to_string())? {
            Some(status) => break status,
            None if Instant::now() > deadline => {
                // It may have ended just now.
                let _ = child.kill();
                let _ = child.wait();
                return Err(format!("not within {timeout:?}"));
            }
            None => std::thread::park_timeout(Duration::from_millis(20)),
        }
    };
    let text = std::fs::read(log.path()).map_err(|failure| failure.to_string())?;
    if status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&text).into_owned()) }
}

fn validate(tools: &Path) -> Result<(), Failed> {
    let mut validator = Command::new(tools.join("bin/openapi-spec-validator"));
    Ok(finished(validator.arg(DESCRIPTION), RUN_TIMEOUT)?)
}

/// Runs the `commands` of a shell beside the tools, with the URL of a node, the document and the programs in variables.
fn generate_and_run(tools: &Path, commands: &str) -> Result<(), Failed> {
    let (node, folder) = (OneNode::start(SHIPPED), tempfile::tempdir_in(tools)?);
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("PATH=$TOOLS/bin:$TOOLS/node_modules/.bin:$PATH; {commands}")]);
    shell.env("TOOLS", tools).envs([("DOCUMENT", DESCRIPTION), ("PROGRAMS", PROGRAMS), ("no_proxy", "*")]);
    Ok(finished(
        shell.env("URL", format!("http://{}", node.addresses.at(7380))).current_dir(&folder),
        RUN_TIMEOUT,
    )?)
}

fn python_client(tools: &Path) -> Result<(), Failed> {
    let commands = r#"openapi-python-client generate --path "$DOCUMENT" --meta none --output-path quorate
        PYTHONPATH=. python "$PROGRAMS/client.py" "$URL""#;
    generate_and_run(tools, commands)
}

fn typescript_client(tools: &Path) -> Result<(), Failed> {
    let commands = r#"openapi-typescript "$DOCUMENT" -o quorate.d.ts
        cp "$PROGRAMS/client.mts" .
        tsc --strict --skipLibCheck --module nodenext --target es2022 --lib es2022 client.mts
        node client.mjs "$URL""#;
    generate_and_run(tools, commands)
}

/// The operations and the size of a run.
struct Run<'a> {
    url: String,
    examples: &'a str,
    /// The phases of schemathesis for the first seed.
    phases: &'a str,
    /// The operations, as arguments of schemathesis.
    selection: &'a [&'a str],
    /// The operations whose shares are checked, by method and path.
    covers: fn(&str, &str) -> bool,
}

fn clients(tools: &Path) -> Result<(), Failed> {
    // Scans with bounds need an ordered keyspace.
    let node = OneNode::start(&format!("{SHIPPED}ordered = true\n"));
    let long = examples();
    let run = Run {
        url: format!("http://{}", node.addresses.at(7380)),
        examples: long.as_deref().unwrap_or("6"),
        phases: ALL_PHASES,
        // Ranges need a serial keyspace, which this node lacks.
        selection: &["--exclude-path-regex", "^/api/v1/(admin/|events$|watch$|scan|recording$|range$)"],
        covers: |_, path| {
            !path.contains("/admin/")
                && !path.starts_with("/api/v1/scan")
                && !["/api/v1/events", "/api/v1/watch", "/api/v1/recording", "/api/v1/range"].contains(&path)
        },
    };
    fuzz(tools, &run)?;
    let scan = Run {
        examples: long.as_deref().unwrap_or("3"),
        phases: "fuzzing",
        selection: &["--include-path-regex", "^/api/v1/scan"],
        covers: |_, path| path.starts_with("/api/v1/scan"),
        ..run
    };
    fuzz(tools, &scan)
}

fn operators(tools: &Path) -> Result<(), Failed> {
    let node = OneNode::start(SHIPPED);
    let run = Run {
        url: format!("http://{}", node.addresses.at(7382)),
        examples: &examples().unwrap_or_else(|| "10".to_owned()),
        phases: ALL_PHASES,
        // A node would connect to the random addresses of new members.
        selection: &[
            "--include-path-regex",
            "^/api/v1/admin/",
            "--exclude-operation-id-regex",
            "^(drain|changeMembers)$",
        ],
        // Faults are disabled, so all requests for them are refused. Few random names are those of snapshots.
        covers: |method, path| {
            path.contains("/admin/")
                && path != "/api/v1/admin/topology"
                && (method, path) != ("delete", "/api/v1/admin/snapshots")
                && !matches!((method, path), ("post", "/api/v1/admin/drain" | "/api/v1/admin/fault"))
        },
    };
    fuzz(tools, &run)
}

fn fuzz(tools: &Path, run: &Run) -> Result<(), Failed> {
    let seeds = if examples().is_some() { &SEEDS_OF_THE_LONG_RUN[..] } else { &SEEDS };
    let tally = tempfile::NamedTempFile::new()?;
    for (index, seed) in seeds.iter().enumerate() {
        // The requests of the other phases do not depend on the seed.
        let phases = if index == 0 { run.phases } else { "fuzzing" };
        let mut schemathesis = Command::new(tools.join("bin/schemathesis"));
        schemathesis
            .args(["--config-file", SETTINGS, "run", DESCRIPTION, "--url", &run.url])
            .args(["--max-examples", run.examples, "--seed", seed])
            .args(["--phases", phases, "--no-color", "--generation-database", "none", "--workers", "1"])
            .args(run.selection)
            .env("SCHEMATHESIS_HOOKS", HOOKS)
            .env("OPENAPI_TALLY", tally.path());
        finished(&mut schemathesis, RUN_TIMEOUT).map_err(|output| format!("seed {seed}: {output}"))?;
    }
    let shares = shares(&std::fs::read_to_string(tally.path())?);
    Ok(described(run.covers)
        .iter()
        .try_for_each(|operation| check_share(operation, shares.get(operation)))?)
}

/// How many requests of an operation were made to be valid, and how many of them were served.
#[derive(Clone, Copy, Debug, Default)]
struct Share {
    made: usize,
    served: usize,
}

/// The shares of operations (`GET /path`) in the log of tests/openapi_hooks.py: `valid|other STATUS METHOD PATH` lines.
fn shares(tally: &str) -> BTreeMap<String, Share> {
    let mut shares: BTreeMap<String, Share> = BTreeMap::new();
    for line in tally.lines() {
        let Some((status, operation)) = line.strip_prefix("valid ").and_then(|rest| rest.split_once(' '))
        else {
            continue;
        };
        let share = shares.entry(operation.to_owned()).or_default();
        share.made += 1;
        // A key without a value is an answer too.
        share.served += usize::from(status.starts_with('2') || ["304", "absent"].contains(&status));
    }
    shares
}

fn check_share(operation: &str, share: Option<&Share>) -> Result<(), String> {
    match share {
        Some(Share { made, served }) if served * 100 >= made * SERVED_PERCENT_MIN => Ok(()),
        share => Err(format!("{operation}: too few valid requests were served: {share:?}")),
    }
}

fn low_shares_fail() -> Result<(), Failed> {
    let shares = shares(
        "valid 200 GET /a\nvalid 400 GET /a\nother 400 GET /a\nvalid absent GET /b\nvalid 400 GET /c\n",
    );
    let fair =
        ["GET /a", "GET /b", "GET /c", "GET /d"].map(|name| check_share(name, shares.get(name)).is_ok());
    if fair == [true, true, false, false] { Ok(()) } else { Err(format!("{fair:?} of {shares:?}").into()) }
}

/// The documented operations that the run covers.
fn described(covers: fn(&str, &str) -> bool) -> Vec<String> {
    let text = std::fs::read_to_string(DESCRIPTION).expect("the description is there");
    let document: serde_json::Value = serde_json::from_str(&text).expect("it is JSON");
    let paths = document["paths"].as_object().expect("it has paths");
    let operations = paths.iter().flat_map(|(path, item)| {
        let methods = item.as_object().expect("a path has methods").keys();
        methods.map(move |method| (method, path))
    });
    let asked = operations.filter(|(method, path)| covers(method, path));
    asked.map(|(method, path)| format!("{} {path}", method.to_uppercase())).collect()
}
