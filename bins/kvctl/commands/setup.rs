//! `setup`: keeps the files of a cluster in one directory of the operator, and installs each machine's part of them.
//!
//! The directory has no state beside its files, so the operator may edit them. All machines get the same `cluster.toml`, and the
//! first node in it makes the backups.

mod add;
mod bundle;
mod init;
mod install;

use std::io;
use std::path::Path;

use quorate_server::config::{Config, InputLimit};
use quorate_types::{bare_value, toml_text};
use serde_json::json;
use toml_edit::{Table, value};

use crate::cli::Global;
use crate::cli::setup::{Machine, SetupVerb};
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
pub fn run(verb: &SetupVerb, global: &Global, screen: &mut Screen<'_>) -> Ended {
    let answer = match verb {
        SetupVerb::Init(args) => init::run(args, global)?,
        SetupVerb::Add(args) => add::run(args, global, screen)?,
        SetupVerb::Install { file, root } => install::run(&Bundle::read(file.as_deref())?, root.as_deref())?,
        SetupVerb::Bundle { dir, node } => {
            // It ignores the format, so that KV_OUTPUT does not break the pipe to `install`.
            screen.out.write_all(Bundle::of(dir, node)?.to_text().as_bytes())?;
            return Ok(Exit::Ok);
        }
    };
    Ok(screen.show(&answer)?)
}

/// Writes the name and addresses of `machine` into a `[[node]]` entry.
fn describe(machine: &Machine, entry: &mut Table) {
    entry["id"] = value(&machine.id);
    for (key, port, _) in PORTS {
        entry[key] = value(format!("{}:{port}", machine.host));
    }
}

/// Writes the list of nodes that Prometheus reads again whenever it changes.
fn write_targets(dir: &Path, config: &Config) -> Result<(), Answer> {
    let targets: Vec<_> =
        config.nodes.iter().map(|node| &node.http_addr).filter(|addr| !addr.is_empty()).collect();
    let text = format!("{:#}\n", json!([{ "targets": targets }]));
    files::replace(&dir.join(PROMETHEUS).join("targets.json"), &text, Readers::All)
}

/// The commands that bring the files to `machines` and to Prometheus.
fn next_steps(dir: &Path, machines: &[Machine]) -> String {
    let dir = quoted(dir);
    let install = |Machine { id, host }: &Machine| {
        format!(
            "  kvctl setup bundle {dir} {id} | ssh {} sudo kvctl setup install",
            host.trim_matches(['[', ']'])
        )
    };
    format!(
        "Install the package on each new machine, and then run:\n{}\n  \
         tar -cC {dir}/prometheus --owner prometheus quorate | ssh MONITOR sudo tar -xC /etc/prometheus\n",
        machines.iter().map(install).collect::<Vec<_>>().join("\n")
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
    Ok(toml_text(bytes).map_err(|_| io::Error::other("it is not text"))?.replace("\r\n", "\n"))
}

/// The variables of an environment file of systemd.
fn variables(text: &str) -> Vec<(String, String)> {
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.trim().to_owned(), bare_value(value).to_owned())).collect()
}

/// The directory into which a backup with the environment file `text` writes; `None` for S3.
fn backup_dir(text: &str) -> Result<Option<String>, Answer> {
    let (_, to) = variables(text).into_iter().rfind(|(name, _)| name == "BACKUP_TO").unwrap_or_default();
    let is_plain = to.chars().all(|c| c.is_alphanumeric() || "/:.-_=+@".contains(c));
    // The sandbox of the service hides these directories.
    let is_hidden = ["/home", "/root", "/tmp", "/var/tmp"].iter().any(|dir| Path::new(&to).starts_with(dir));
    if is_plain && !is_hidden && (to.starts_with('/') || to.starts_with("s3://")) {
        return Ok(to.starts_with('/').then_some(to));
    }
    let advice =
        "s3://BUCKET/PATH, or an absolute path without blanks, outside the home and temporary directories";
    Err(refused(&format!("the service can't back up to {to:?}"), advice))
}
