//! Runs the programs of docs/application.md on the cluster of docs/operations/production.md, whose nodes are killed, paused and
//! stopped in turn.
//!
//! Each block of code on the page begins with its file name in a comment. These files are put beside a *driver* from the folder
//! `manual`, which reads lines of the form `FUNCTION NAME` and answers each with what it saw. A driver catches no errors.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command};

use libtest_mimic::Failed;
use quorate_client::Credentials;
use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, PATIENCE};
use tempfile::TempDir;

use crate::install::{self, Installations, Missing};
use crate::roster::{CLIENTS, Client, Language};

const PAGE: &str = include_str!("../../docs/application.md");
const NODES: usize = 3;
/// The ports of `kvctl setup init`.
const PORTS: [u16; 4] = [7379, HTTP_PORT, 7381, SENTINEL_PORT];
const HTTP_PORT: u16 = 7380;
const SENTINEL_PORT: u16 = 26379;
/// The calls of each function before a fault, and again after it. Each has keys of its own, so that all nodes get some.
const CALLS: usize = 6;

/// A function of a driver, and its correct answer. `NAME` stands for its argument.
type Recipe = (&'static str, &'static str);

const STORE: Recipe = ("store", "NAME");
const PYTHON_RECIPES: &[Recipe] = &[
    STORE,
    ("sessions", "NAME, then None"),
    ("orders", "([True, True, True, False, False], ['2', '1'], '0')"),
    ("jobs", "True"),
    ("scores", "7.0"),
];

type Case = fn(&Programs, &mut Cluster);

/// The tests: the name of a client, a claim, and the function that checks it.
pub const CASES: &[(&str, &str, Case)] = &[
    ("redis-py-8", "the_recipes_outlive_each_fault", python_recipes),
    ("redis-py-8", "the_feed_resumes_after_its_own_crash_and_that_of_a_node", feed),
    ("redis-py-8", "clicks_are_recorded_without_a_majority", clicks),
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
    case(&programs, &mut production_cluster());
    Ok(None)
}

/// The configuration and the users of `kvctl setup init`, moved to loopback and a temporary folder, and with the keyspaces of the page.
fn production_cluster() -> Cluster {
    let folder = tempfile::tempdir().unwrap();
    let prod = folder.path().join("prod");
    let init =
        Command::new(binary("kvctl")).args(["setup", "init"]).arg(&prod).args(["n1", "n2", "n3"]).output();
    assert!(init.as_ref().unwrap().status.success(), "{init:?}");
    let read = |name: &str| fs::read_to_string(prod.join(name)).unwrap();
    let mut config =
        read("cluster.toml").replace("/var/log/quorate/", "").replace("listen_host = \"::\"", "");
    for k in 1..=NODES {
        for port in PORTS {
            config = config.replace(&format!("n{k}:{port}"), &format!("@.{k}:{port}"));
        }
        config = config
            .replace(&format!("id = \"n{k}\"\n"), &format!("id = \"n{k}\"\ndata_dir = \"data/n{k}\"\n"));
    }
    // A busy machine must change no reply, and no cursor may become too old.
    config = config.replace("[repair]\n", "[repair]\npurge_delay = \"1h\"\n");
    let mut cluster = Cluster::prepare_shipped(&(config + "\n[limits]\nrequest_deadline = \"1m\"\n"), NODES);
    for name in ["users.toml", "admin.secret", "app.secret"] {
        cluster.write(name, &read(name));
    }
    cluster.run("cert init");
    let tls = Credentials::default().with_ca(cluster.file("certs/ca.crt")).unwrap();
    cluster.credentials = tls.with_user("admin", cluster.secret("admin").trim());
    cluster.start_all();
    for line in PAGE.lines().filter_map(|line| line.strip_prefix("$ kvctl keyspace ")) {
        as_admin(&cluster, &format!("keyspace {line}"));
    }
    cluster
}

/// The output of `kvctl` with these words.
fn as_admin(cluster: &Cluster, line: &str) -> String {
    cluster.run(&format!("{line} --user admin --secret-file @admin.secret --timeout 1m")).stdout
}

fn client_alone(programs: &Programs, cluster: &mut Cluster) {
    outlive_each_fault(programs, cluster, &[STORE]);
}

fn python_recipes(programs: &Programs, cluster: &mut Cluster) {
    let mut drivers = outlive_each_fault(programs, cluster, PYTHON_RECIPES);
    let driver = &mut drivers[1];
    assert_eq!(driver.call("open_sessions", "all"), "[]", "the paused node has brought a session back");
    let newest: Vec<String> = (5..25).rev().map(|number| number.to_string()).collect();
    assert_eq!(driver.call("many_orders", "ann"), newest.join(" "));
    assert_eq!(driver.call("rush", "teapot"), "5 of 16 placed, 0 left");
    assert_eq!(driver.call("top", "ten"), "p11 p10 p9 p8 p7 p6 p5 p4 p3 p2");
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
    let killed = primary(cluster);
    phase("killed", &mut || cluster.kill(killed));
    cluster.start_all();
    let paused = primary(cluster);
    phase("paused", &mut || cluster.signal(paused, "STOP"));
    cluster.signal(paused, "CONT");
    cluster.await_whole();
    let stopped = primary(cluster);
    phase("stopped", &mut || assert_eq!(cluster.terminate(stopped), Some(0)));
    drivers
}

/// The node that the clients use.
fn primary(cluster: &Cluster) -> usize {
    let sentinel = cluster.at(SENTINEL_PORT);
    let mut command = Command::new("redis-cli");
    command.args(["-u", &format!("rediss://app:{}@{sentinel}", cluster.secret("app").trim()), "--cacert"]);
    command.arg(cluster.file("certs/ca.crt")).args(["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"]);
    let mut named = None;
    cluster.await_that("a primary is named", || {
        let reply = String::from_utf8(command.output().unwrap().stdout).unwrap();
        named = (1..=NODES).find(|&k| reply.trim().replace('\n', ":") == cluster.listener(k, PORTS[0]));
        named.is_some()
    });
    named.unwrap()
}

fn feed(programs: &Programs, cluster: &mut Cluster) {
    let expect = |cluster: &Cluster, driver: &mut Driver, line: &str, rows: &str| {
        as_admin(cluster, line);
        cluster.await_eq(|| driver.call("products", "all"), &rows.to_owned());
    };
    let mut driver = programs.start(cluster);
    expect(cluster, &mut driver, "put -k db1 kettle steel", "kettle=steel");
    expect(cluster, &mut driver, "put -k db1 mug blue", "kettle=steel mug=blue");
    cluster.await_that("the feed has a cursor", || driver.call("has_cursor", "now") == "True");
    // A new listing would remove this row, which the store does not have.
    assert_eq!(driver.call("add_row", "own"), "None");
    drop(driver);
    as_admin(cluster, "del -k db1 kettle");
    let mut driver = programs.start(cluster);
    expect(cluster, &mut driver, "put -k db1 mug red", "mug=red own=row");
    // The watch begins at the first node.
    cluster.kill(1);
    expect(cluster, &mut driver, "put -k db1 pot clay", "mug=red own=row pot=clay");
    assert_eq!(driver.call("make_hash", "pot"), "None");
    expect(cluster, &mut driver, "put -k db1 mug green", "mug=green own=row");
    expect(cluster, &mut driver, "truncate db1 --yes", "");
}

fn clicks(programs: &Programs, cluster: &mut Cluster) {
    let mut driver = programs.start(cluster);
    cluster.kill(1);
    cluster.signal(2, "STOP");
    for page in ["a", "b", "c"] {
        assert_eq!(driver.call("click", page), "None");
    }
    cluster.signal(2, "CONT");
    cluster.start_all();
    let rows = as_admin(cluster, "scan -k clicks -r all");
    let pages: BTreeSet<_> = rows.lines().filter_map(|row| Some(row.split_once('\t')?.1)).collect();
    assert_eq!(pages, ["a", "b", "c"].into(), "{rows}");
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
        for block in PAGE.split("```").skip(1).step_by(2) {
            let (language, code) = block.split_once('\n').unwrap();
            if !["console", "sh"].contains(&language) {
                fs::write(path(code.split_whitespace().nth(1).unwrap()), code).unwrap();
            }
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
        let addresses = |scheme: &str, port: u16| {
            let each = (1..=NODES).map(|k| format!("{scheme}{}", cluster.listener(k, port)));
            each.collect::<Vec<_>>().join(",")
        };
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut command = Command::new(&self.line[0]);
        command.args(&self.line[1..]).current_dir(self.folder.path());
        command
            .env("SENTINELS", addresses("", SENTINEL_PORT))
            .env("HTTP_NODES", addresses("https://", HTTP_PORT));
        command.env("CA_FILE", cluster.file("certs/ca.crt")).env("SECRET", cluster.secret("app").trim());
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
