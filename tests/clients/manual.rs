//! Runs the programs of docs/application.md on three nodes, which are killed, paused and restarted in turn.
//!
//! Each block of code on the page begins with its file name in a comment. These files are put beside a *driver* from the folder
//! `manual`, which reads lines of the form `FUNCTION NAME` and answers each with what it saw. A driver catches no errors.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command};

use libtest_mimic::Failed;
use quorate_test_support::cluster::{Cluster, PATIENCE};
use tempfile::TempDir;

use crate::endpoints;
use crate::install::{self, Installations, Missing};
use crate::roster::{CLIENTS, Client, Language};

const PAGE: &str = include_str!("../../docs/application.md");
const NODES: usize = 3;
/// The calls of each function before a fault, and again after it. Each has keys of its own, so that all nodes get some.
const CALLS: usize = 6;

/// A function of a driver, and its correct answer. `NAME` stands for its argument.
type Recipe = (&'static str, &'static str);

const STORE: Recipe = ("store", "NAME");
const PYTHON_RECIPES: &[Recipe] = &[
    STORE,
    ("sessions", "NAME, then None"),
    ("locks", "(True, False, False, True)"),
    ("limits", "('within the limit', True)"),
    ("orders", "(['order 2', 'order 1'], [])"),
];

type Case = fn(&Programs, &mut Cluster);

/// The tests: the name of a client, a claim, and the function that checks it.
pub const CASES: &[(&str, &str, Case)] = &[
    ("redis-py-8", "the_recipes_outlive_each_fault", python_recipes),
    ("redis-py-8", "flags_follow_the_store_and_outlive_a_killed_node", flags),
    ("ioredis", "the_client_outlives_each_fault", client_alone),
    ("go-redis", "the_client_outlives_each_fault", client_alone),
    ("jedis", "the_client_outlives_each_fault", client_alone),
];

/// The client of this name.
pub fn client(name: &str) -> &'static Client {
    CLIENTS.iter().find(|client| client.name == name).expect("it is in the roster")
}

/// Runs `case` on a new cluster. `Ok(Some)` has the reason why it was skipped.
pub fn check(client: &Client, case: Case, installations: &Installations) -> Result<Option<String>, Failed> {
    let programs = match Programs::build(client, installations) {
        Ok(programs) => programs,
        Err(missing) => return missing.into_result(),
    };
    // Without purges, a watch never reports that an expired key is gone.
    let mut config = endpoints::config(NODES, "cluster = true") + "[repair]\npurge_delay = \"1h\"\n";
    for k in 1..=NODES {
        let id = format!("id = \"n{k}\"\n");
        config = config.replace(&id, &format!("{id}http_addr = \"127.0.0.1:{}\"\n", 7600 + k));
    }
    case(&programs, &mut Cluster::start_config(&config, NODES));
    Ok(None)
}

fn client_alone(programs: &Programs, cluster: &mut Cluster) {
    outlive_each_fault(programs, cluster, &[STORE]);
}

fn python_recipes(programs: &Programs, cluster: &mut Cluster) {
    let ran = cluster.kvctl(&["keyspace", "alter", "default", "--ordered", "--wait", "--timeout", "1m"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let mut drivers = outlive_each_fault(programs, cluster, PYTHON_RECIPES);
    let sessions = &mut drivers[1];
    assert_eq!(sessions.call("open_sessions", "all"), "[]", "the paused node has brought a session back");
    let newest: Vec<String> = (5..25).rev().map(|number| number.to_string()).collect();
    assert_eq!(sessions.call("many_orders", "ann"), newest.join(" "));
}

/// Each recipe has a driver of its own, because only the first command of a client meets a fault.
fn outlive_each_fault(programs: &Programs, cluster: &mut Cluster, recipes: &[Recipe]) -> Vec<Driver> {
    let mut drivers: Vec<Driver> = recipes.iter().map(|_| programs.start(cluster)).collect();
    let mut phase = |phase: &str, fault: &mut dyn FnMut()| {
        let names: Vec<String> = (0..2 * CALLS).map(|call| format!("{phase}-{call}")).collect();
        let mut send = |names: &[String]| {
            for (driver, (function, _)) in drivers.iter_mut().zip(recipes) {
                for name in names {
                    driver.send(function, name);
                }
            }
        };
        // The fault begins while the first half is in progress, and before the second half is sent.
        send(&names[..CALLS]);
        fault();
        send(&names[CALLS..]);
        for (driver, (function, correct)) in drivers.iter_mut().zip(recipes) {
            for name in &names {
                assert_eq!(driver.answer(), correct.replace("NAME", name), "{function} {name}");
            }
        }
    };
    phase("healthy", &mut || ());
    phase("killed", &mut || cluster.kill(1));
    cluster.start_all();
    phase("paused", &mut || cluster.signal(2, "STOP"));
    cluster.signal(2, "CONT");
    cluster.await_whole();
    phase("stopped", &mut || assert_eq!(cluster.terminate(3), Some(0)));
    drivers
}

fn flags(programs: &Programs, cluster: &mut Cluster) {
    let kvctl = |cluster: &Cluster, line: &str| {
        let ran = cluster.kvctl(&line.split(' ').chain(["--timeout", "1m"]).collect::<Vec<_>>());
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
    };
    kvctl(cluster, "keyspace create flags --wait");
    kvctl(cluster, "put -k flags listed on");
    let mut driver = programs.start(cluster);
    assert_eq!([driver.call("flags", "listed"), driver.call("flags", "unknown")], ["True", "False"]);
    let mut expect = |cluster: &Cluster, line: &str, flag: &str, is_on: &str| {
        kvctl(cluster, line);
        cluster
            .await_that(&format!("{flag} is {is_on} after {line}"), || driver.call("flags", flag) == is_on);
    };
    for end in ["put -k flags chat off", "del -k flags chat", "put -k flags chat on --ttl 1s"] {
        expect(cluster, "put -k flags chat on --ttl 1h", "chat", "True");
        expect(cluster, end, "chat", "False");
    }
    // The watch begins at the first node.
    cluster.kill(1);
    expect(cluster, "del -k flags listed", "listed", "False");
    expect(cluster, "put -k flags chat on", "chat", "True");
    expect(cluster, "truncate flags --yes", "chat", "False");
}

/// The files of the page and the drivers, built for one client.
pub struct Programs {
    folder: TempDir,
    /// The program that runs the driver, and its arguments.
    line: Vec<String>,
}

impl Programs {
    fn build(client: &Client, installations: &Installations) -> Result<Programs, Missing> {
        installations.command(client)?;
        let installed = install::folder(client).display().to_string();
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name).display().to_string();
        install::copied(&sources.join("manual"), folder.path())?;
        for block in PAGE.split("```").skip(1).step_by(2).filter(|block| !block.starts_with("console")) {
            let (_language, code) = block.split_once('\n').unwrap();
            fs::write(path(code.split_whitespace().nth(1).unwrap()), code).unwrap();
        }
        let line = match client.language {
            Language::Python => {
                let cache = format!("-Xpycache_prefix={installed}/bytecode");
                vec![format!("{installed}/bin/python"), cache, path("driver.py")]
            }
            Language::Node => {
                std::os::unix::fs::symlink(format!("{installed}/node_modules"), path("node_modules"))
                    .unwrap();
                vec!["node".to_owned(), path("driver.mjs")]
            }
            Language::Go => {
                let files = ["driver", "driver.go", "store.go"].map(path);
                install::built(
                    Command::new("go").args(["build", "-o"]).args(files).current_dir(sources.join("go")),
                )?;
                vec![path("driver")]
            }
            Language::Java => {
                let classes = format!("{}:{installed}/jars/*", path(""));
                let files = ["Driver.java", "Store.java"].map(path);
                install::built(
                    Command::new("javac")
                        .args(["-Xlint:deprecation", "-Werror", "-cp", &classes])
                        .args(files),
                )?;
                ["java", "-XX:TieredStopAtLevel=1", "-cp", &classes, "Driver"].map(str::to_owned).into()
            }
            other => unreachable!("the page has no program in {other:?}"),
        };
        Ok(Programs { folder, line })
    }

    fn start(&self, cluster: &Cluster) -> Driver {
        let addresses = |scheme: &str, ports: usize| {
            let each = (1..=NODES).map(|k| format!("{scheme}{}", cluster.at((ports + k) as u16)));
            each.collect::<Vec<_>>().join(",")
        };
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut command = Command::new(&self.line[0]);
        command.args(&self.line[1..]).current_dir(self.folder.path());
        command.env("REDIS_NODES", addresses("", 7500)).env("HTTP_NODES", addresses("http://", 7600));
        command.env("no_proxy", "*").env_remove("PYTHONDONTWRITEBYTECODE");
        command.stdin(OwnedFd::from(theirs.try_clone().unwrap())).stdout(OwnedFd::from(theirs));
        Driver { process: command.spawn().unwrap(), stream: BufReader::new(ours) }
    }
}

/// A running driver. Dropping it kills the process.
struct Driver {
    process: Child,
    stream: BufReader<UnixStream>,
}

impl Driver {
    fn send(&mut self, function: &str, name: &str) {
        self.stream.get_mut().write_all(format!("{function} {name}\n").as_bytes()).unwrap();
    }

    fn answer(&mut self) -> String {
        let mut line = String::new();
        let read = self.stream.read_line(&mut line);
        assert!(matches!(read, Ok(1..)), "the driver gave no answer ({read:?}); its errors are above");
        line.trim_end().to_owned()
    }

    fn call(&mut self, function: &str, name: &str) -> String {
        self.send(function, name);
        self.answer()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
