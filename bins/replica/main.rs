//! `replica`: runs one node of a cluster until SIGTERM or SIGINT. SIGHUP reloads what can change at run time.
//!
//! Standard output has one line, when the node serves. Log lines go to standard error. The exit codes are in `--help`.

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::{OsStringValueParser, TypedValueParser as _};
use clap::{Parser, ValueEnum};
use quorate_server::config::{Config, Overlay, Setting as _, is_listenable};
use quorate_server::{Ended, Process, Replica, StartError, StartOptions, logs, raise_descriptor_limit};
use quorate_types::bare_value;

mod allocator;
mod failure;

use failure::Failure;

const DEFAULT_CONFIG: &str = "cluster.toml";

/// One node of a Quorate cluster.
#[derive(Debug, Parser)]
#[command(name = "replica", version, about, after_help = SIGNALS_AND_EXIT_CODES)]
struct Args {
    /// Configuration of the cluster.
    #[arg(long, default_value = DEFAULT_CONFIG, env = "KV_CONFIG", value_parser = OsStringValueParser::new().map(file), value_name = "FILE")]
    config: PathBuf,
    /// Id of this node. Not needed if the configuration has only one.
    #[arg(long, value_name = "ID")]
    node: Option<String>,
    /// Data directory, instead of the configured one.
    #[arg(long, value_parser = OsStringValueParser::new().try_map(folder), value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Address to listen on, instead of the configured one, which other nodes still connect to.
    #[arg(long, value_parser = listenable, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Check the configuration and exit.
    #[arg(long)]
    check_config: bool,
    /// Format of log lines.
    #[arg(long, value_enum, ignore_case = true)]
    log_format: Option<Format>,
}

/// The path of a flag or variable. Environment files may add quotes or blanks, or leave it empty.
fn file(name: OsString) -> PathBuf {
    match name.to_str().map(bare_value) {
        Some("") => DEFAULT_CONFIG.into(),
        Some(name) => name.into(),
        None => name.into(),
    }
}

/// A data directory. Refuses `~`, which shells do not replace in `--data-dir=~/kv`.
fn folder(name: OsString) -> Result<PathBuf, String> {
    match name.to_str() {
        Some("") => Err("it is empty".to_owned()),
        Some(text) => PathBuf::from_text(text).ok_or_else(|| format!("it must be {}", PathBuf::EXPECTED)),
        None => Ok(name.into()),
    }
}

fn listenable(addr: &str) -> Result<String, &'static str> {
    is_listenable(addr)
        .then(|| addr.to_owned())
        .ok_or("write host:port, such as 127.0.0.1:7381 or [::1]:7381")
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

const SIGNALS_AND_EXIT_CODES: &str = "Signals:
  TERM, INT  shut down; a second signal, a second or more later, ends the process at once
  HUP        reload log.filter and the file of resp.password_file

Exit codes:
  0   shut down
  2   usage or configuration
  3   the address is in use or can't be listened on
  11  the data directory is locked, unusable, or of another node or cluster
  12  the log or a checkpoint is damaged, or the log failed at run time
  70  a bug";

fn main() -> ExitCode {
    allocator::begin();
    // First: process 1 of a container loses earlier signals.
    let process = Process::new().map_err(|e| Failure::start(&e));
    raise_descriptor_limit();
    let args = Args::parse();
    match process.and_then(|process| run(process, &args)) {
        Ok(code) => {
            logs::flush();
            code
        }
        Err(failure) => {
            logs::print_last(&failure.to_string());
            ExitCode::from(failure.code)
        }
    }
}

fn run(process: Process, args: &Args) -> Result<ExitCode, Failure> {
    let read = || Config::load_with(&args.config, &overlay(args));
    let config = read().map_err(|e| Failure::config(&e))?;
    if args.check_config {
        return check(args, &config);
    }
    let node = node(args, &config)?;
    logs::start(&config.log).map_err(|e| Failure::logs(&e))?;
    let options = StartOptions {
        data_dir: args.data_dir.clone(),
        listen: args.listen.clone(),
        give_back: allocator::RELEASE_MEMORY,
        ..StartOptions::default()
    };
    let starting = config.clone();
    let start = move || Replica::start(&starting, &node, &options);
    let ready = |replica: &Replica| print_ready(replica, &config);
    match process.run(start, ready, Some(&read)).map_err(|e| Failure::start(&e))? {
        Ended::AsAsked(_) => Ok(ExitCode::SUCCESS),
        Ended::AtOnce => Ok(ExitCode::from(130)),
        Ended::Failed(why) => Err(Failure::while_running(&why)),
    }
}

/// Needs no `--node`.
fn check(args: &Args, config: &Config) -> Result<ExitCode, Failure> {
    let this = match args.node {
        Some(_) => format!(", this is {}", node(args, config)?),
        None => String::new(),
    };
    let nodes =
        if config.nodes.len() == 1 { "1 node".to_owned() } else { format!("{} nodes", config.nodes.len()) };
    let line = format!("{} is valid: {nodes}{this}", args.config.display());
    // The exit code is enough if this fails.
    let _ = writeln!(std::io::stdout(), "{line}");
    Ok(ExitCode::SUCCESS)
}

fn overlay(args: &Args) -> Overlay {
    let overlay = Overlay::of_process();
    match args.log_format {
        None => overlay,
        Some(Format::Text) => overlay.with_flag("--log-format", "log.format", "text"),
        Some(Format::Json) => overlay.with_flag("--log-format", "log.format", "json"),
    }
}

fn node(args: &Args, config: &Config) -> Result<String, Failure> {
    let known = || config.nodes.iter().map(|node| node.id.clone()).collect::<Vec<_>>();
    match (&args.node, known().as_slice()) {
        (Some(node), known) if known.contains(node) => Ok(node.clone()),
        (None, [only]) => Ok(only.clone()),
        (Some(node), known) => {
            Err(Failure::start(&StartError::NoSuchNode { node: node.clone(), known: known.to_vec() }))
        }
        (None, known) => Err(Failure::node_missing(known)),
    }
}

/// Prints the line that shows that the node serves. In a thread, since standard output may be a full pipe.
fn print_ready(replica: &Replica, config: &Config) {
    let http = replica.http_addr().map_or(String::new(), |addr| format!(", http://{addr}"));
    let line = format!(
        "{} ready on {}{http} (cluster {}, generation {}, {})",
        replica.name(),
        replica.local_addr(),
        config.cluster.name,
        replica.generation().0,
        if replica.shards() == 1 { "1 shard".to_owned() } else { format!("{} shards", replica.shards()) },
    );
    let write = move || {
        let mut out = std::io::stdout().lock();
        // Standard output may be closed.
        let _ = writeln!(out, "{line}").and_then(|()| out.flush());
    };
    // Without the thread there is no line, but the node serves.
    let _ = std::thread::Builder::new().name("ready-line".to_owned()).spawn(write);
}
