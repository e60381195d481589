//! `setup`: keeps the files of a cluster in one directory of the operator, and installs each machine's part of them.
//!
//! The directory has no state beside its files, so the operator may edit them. All machines get the same `cluster.toml`, and the
//! first node in it makes the backups.

mod add;
mod alerts;
mod backup_settings;
mod bundle;
mod contradictions;
mod copy;
mod init;
mod install;
mod members;
mod peers;
mod remove;

use std::io;
use std::path::Path;

use quorate_config::{Config, InputLimit};
use quorate_types::{bare_value, toml_text};
use serde_json::json;
use toml_edit::{Table, value};

use crate::cli::Cli;
use crate::cli::setup::{Machine, SetupVerb};
use crate::cli::topology::{Topology, TopologyVerb};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::files::{self, Readers, refused, unusable};
use bundle::Bundle;

/// The files that have the same path in the operator's directory and in a bundle.
const CONFIG: &str = "cluster.toml";
const USERS: &str = "users.toml";
const CA: &str = "certs/ca.crt";
const BACKUP_ENV: &str = "backup.env";
const BACKUP_SECRET: &str = "backup.secret";
const BACKUP_CREDENTIALS: &str = "backup.credentials";
const BACKUP_CA: &str = "backup-ca.crt";
/// The files that a backup to S3 may need, each after the variable that names it.
const FILES_FOR_S3: [(&str, &str); 2] =
    [("AWS_SHARED_CREDENTIALS_FILE", BACKUP_CREDENTIALS), ("AWS_CA_BUNDLE", BACKUP_CA)];
/// The first line of the configuration of a copy, which must have the name of the original.
const DRILL_MARK: &str = "# This is a copy for a drill. `kvctl status` says so while this line is here.\n";
/// In the directory of a copy, this takes the place of `backup.env`. In a bundle, it also says which backup is restored.
const RESTORE_ENV: &str = "restore.env";
/// The script that logs `kvctl` in.
const ENV: &str = "env";
/// The files for `/etc/prometheus/quorate`.
const PROMETHEUS: &str = "prometheus/quorate";

/// Each address of a node, its port, and who must reach it.
const PORTS: [(&str, u16, &str); 4] = [
    ("addr", 7381, "the other nodes and kvctl"),
    ("resp_addr", 7379, "Redis clients"),
    ("sentinel_addr", 26379, "Sentinel clients"),
    ("http_addr", 7380, "Prometheus, HTTP clients and browsers"),
];

/// Does what `verb` asks for.
pub fn run(verb: &SetupVerb, cli: &Cli, screen: &mut Screen<'_>) -> Ended {
    let answer = match verb {
        SetupVerb::Init(args) => init::run(args, &cli.global)?,
        SetupVerb::Add(args) => add::run(args, cli, screen)?,
        SetupVerb::Remove(args) => remove::run(args, cli, screen)?,
        SetupVerb::Copy(args) => copy::run(args)?,
        SetupVerb::Install(args) => install::run(args)?,
        SetupVerb::Bundle { dir, node, restore } => {
            let (bundle, warnings) = Bundle::of(dir, node, *restore)?;
            renew_env(dir);
            screen.err.write_all((warnings + &alerts::renew(dir).unwrap_or_default()).as_bytes())?;
            // It ignores the format, so that KV_OUTPUT does not break the pipe to `install`.
            screen.out.write_all(bundle.to_text().as_bytes())?;
            return Ok(Exit::Ok);
        }
    };
    Ok(screen.show(&answer)?)
}

/// Whether `setup` has written the directory that has `file`.
pub fn has_written(file: &Path) -> bool {
    read_text(&file.with_file_name(ENV)).is_ok_and(|text| text.contains("\nexport KV_CONFIG="))
}

/// Whether `setup copy` has written the configuration `file`.
pub fn is_drill(file: &Path) -> bool {
    file.is_file() && read_text(file).is_ok_and(|text| text.contains(DRILL_MARK))
}

/// The warning for a change of members that leaves the directory of the configuration `file` out of date; else empty.
pub fn warning_of(args: &Topology, file: &Path) -> &'static str {
    match args.verb {
        Some(TopologyVerb::Remove { .. } | TopologyVerb::Replace { .. })
            if file.ends_with(CONFIG) && has_written(file) =>
        {
            "WARN  this does not update the directory or move the nightly backup; also run `kvctl setup remove`, or \
             `kvctl setup add` with --replace\n"
        }
        _ => "",
    }
}

fn write_env(dir: &Path) -> Result<(), Answer> {
    let dir = std::path::absolute(dir).map_err(|error| unusable("use", dir, &error))?;
    let text = include_str!("setup/env.txt").replace("DIRECTORY", &quoted(&dir));
    files::replace(&dir.join(ENV), &text, Readers::Owner)
}

/// Writes `env` if it is missing, or is that of release 0.6.0, whose paths lead to the place before a move.
fn renew_env(dir: &Path) {
    let is_old =
        |text: String| text.starts_with("unset KV_ENDPOINTS\nexport KV_CONFIG=") && text.lines().count() == 2;
    if !dir.join(ENV).exists() || read_text(&dir.join(ENV)).is_ok_and(is_old) {
        // A directory that can only be read still gives bundles.
        let _ = write_env(dir);
    }
}

/// The text of the file that says where the backups of `dir` are.
fn restore_settings(dir: &Path) -> Result<String, Answer> {
    let file = [RESTORE_ENV, BACKUP_ENV].map(|name| dir.join(name)).into_iter().find(|file| file.exists());
    let advice = format!("write BACKUP_TO=PLACE into {}", dir.join(RESTORE_ENV).display());
    read_text(&file.ok_or_else(|| refused("the directory names no backups", &advice))?)
}

fn certificate_files(node: &str) -> [String; 2] {
    ["crt", "key"].map(|kind| format!("certs/{node}.{kind}"))
}

/// Writes the name and addresses of `machine` into a `[[node]]` entry.
fn describe(machine: &Machine, entry: &mut Table) {
    entry["id"] = value(&machine.id);
    for (key, port, _) in PORTS {
        entry[key] = value(format!("{}:{port}", machine.host));
    }
}

fn targets(config: &Config) -> Vec<&str> {
    config.nodes.iter().map(|node| &*node.http_addr).filter(|addr| !addr.is_empty()).collect()
}

/// Writes the list of nodes that Prometheus reads again whenever it changes.
fn write_targets(dir: &Path, config: &Config) -> Result<(), Answer> {
    let text = format!("{:#}\n", json!([{ "targets": targets(config) }]));
    files::replace(&dir.join(PROMETHEUS).join("targets.json"), &text, Readers::All)
}

/// The commands that bring the files to `machines` and to Prometheus.
fn next_steps(dir: &Path, machines: &[Machine]) -> String {
    let (install, copy) = (install_commands(dir, machines, ""), copy_to_prometheus(dir));
    format!("Install the package on each new machine, and then run:\n{install}{copy}")
}

/// One line for each of `machines`, with the command that makes its bundle with `flags` and installs it there.
fn install_commands(dir: &Path, machines: &[Machine], flags: &str) -> String {
    let command = |machine: &Machine| {
        let (dir, id, host) = (quoted(dir), &machine.id, machine.bare_host());
        format!("  kvctl setup bundle {dir} {id}{flags} | ssh {host} sudo kvctl setup install\n")
    };
    machines.iter().map(command).collect()
}

fn copy_to_prometheus(dir: &Path) -> String {
    format!(
        "  tar -cC {}/prometheus --owner prometheus quorate | ssh MONITOR sudo tar -xC /etc/prometheus\n",
        quoted(dir)
    )
}

fn quoted(path: &Path) -> String {
    shlex::try_quote(&path.to_string_lossy()).expect("an argument has no NUL").into_owned()
}

fn read_text(path: &Path) -> Result<String, Answer> {
    InputLimit::CONFIG
        .read_file(path)
        .and_then(|bytes| text_of(&bytes))
        .map_err(|error| unusable("read", path, &error))
}

/// The text in any encoding, with the line ends of Unix.
fn text_of(bytes: &[u8]) -> io::Result<String> {
    Ok(toml_text(bytes)
        .map_err(|why| io::Error::other(format!("it is not text: {why}")))?
        .replace("\r\n", "\n"))
}

/// The variables of an environment file of systemd.
pub fn variables(text: &str) -> Vec<(String, String)> {
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.trim().to_owned(), bare_value(value).to_owned())).collect()
}

/// The value that `name` has when all `variables` are set.
pub fn last_value<'a>(variables: &'a [(String, String)], name: &str) -> Option<&'a str> {
    variables.iter().rfind(|(given, _)| given == name).map(|(_, value)| value.as_str())
}
