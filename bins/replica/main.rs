//! `replica`: runs one node of a cluster until SIGTERM or SIGINT. SIGHUP reloads what can change at run time.
//!
//! Standard output has one line (a few with `--single` or `--redis`), when the node serves. Log lines go to standard error.
//! The exit codes are in `--help`.

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::builder::{OsStringValueParser, TypedValueParser as _};
use clap::{ArgGroup, CommandFactory as _, Parser, ValueEnum};
use quorate_config::{Config, NodeConfig, NodeUnknown, Overlay, Setting as _, default_file, is_listenable};
use quorate_server::{Ended, Process, Replica, StartError, StartOptions, logs, raise_descriptor_limit};
use quorate_types::bare_value;

mod allocator;
mod data_dir;
mod failure;
mod node_flags;
mod ready;
mod single;

use failure::Failure;
use node_flags::NodeFlags;
use single::Single;

/// One node of a Quorate cluster.
#[derive(Debug, Parser)]
#[command(name = "replica", version, about, after_help = format!("Examples:\n{EXAMPLES}\n\n{SIGNALS_AND_EXIT_CODES}"))]
#[command(group = ArgGroup::new("alone").args(["single", "redis"]).multiple(true))]
#[command(group = ArgGroup::new("has_addr").args(["addr", "single", "redis"]).multiple(true))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
struct Args {
    /// Run one node on 127.0.0.1 without a configuration file, with its data in ~/.local/share/quorate.
    #[arg(long, conflicts_with_all = ["config", "node"])]
    single: bool,
    /// Stand in for a Redis server: like --single, but at port 6379, with serial databases and resp.all_databases. Its data is in ~/.local/share/quorate-redis.
    #[arg(long, conflicts_with_all = ["config", "node"])]
    redis: bool,
    /// With --single or --redis: evict the oldest keys to stay below this size, such as 256MiB. With --redis it counts for each database. Its data is in ~/.local/share/quorate-cache or quorate-redis-cache.
    #[arg(long, requires = "alone", value_name = "SIZE")]
    cache: Option<String>,
    /// With --single: make the keyspace serial, for job queues and streams. Its data is in ~/.local/share/quorate-serial.
    #[arg(long, requires = "alone", conflicts_with = "cache")]
    serial: bool,
    /// Configuration of the cluster. Else KV_CONFIG, ./cluster.toml, /etc/quorate/cluster.toml.
    #[arg(long, value_name = "FILE")]
    config: Option<OsString>,
    /// Id of this node. Else KV_NODE, the only node, the node whose id is the host name.
    #[arg(long, value_name = "ID")]
    node: Option<String>,
    /// Data directory, instead of the configured one.
    #[arg(long, value_parser = OsStringValueParser::new().try_map(folder), value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Address to listen on, instead of the configured one, which other nodes still connect to.
    #[arg(long, value_parser = listenable, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Move this member to this failure zone whenever it has another one. All members must have a zone. Empty: no effect.
    #[arg(long, value_name = "ZONE")]
    keep_zone: Option<String>,
    /// Check the configuration, and this node's certificates and users, and exit.
    #[arg(long)]
    check_config: bool,
    /// Format of log lines.
    #[arg(long, value_enum, ignore_case = true)]
    log_format: Option<Format>,
    /// Print the manual page and exit.
    #[arg(long, hide = true)]
    man: bool,
    #[command(flatten)]
    flags: NodeFlags,
}

impl Args {
    fn single(&self) -> Option<Single> {
        match self {
            Args { redis: true, cache: Some(_), .. } => Some(Single::RedisCache),
            Args { redis: true, .. } => Some(Single::Redis),
            Args { single: false, .. } => None,
            Args { serial: true, .. } => Some(Single::Serial),
            Args { cache: Some(_), .. } => Some(Single::Cache),
            _ => Some(Single::Ordinary),
        }
    }
}

/// The configuration file. Environment files may add quotes or blanks to its name, or leave it empty.
fn file(args: &Args) -> Result<Option<PathBuf>, Failure> {
    let name = args.config.clone().or_else(|| std::env::var_os("KV_CONFIG")).unwrap_or_default();
    match name.to_str().map(bare_value) {
        _ if args.single().is_some() => Ok(None),
        Some("") => match default_file(Path::new("")) {
            None if args.flags.addr.is_some() => Ok(None),
            None if args.flags.bootstrap || !args.flags.join.is_empty() => Err(Failure::addr_missing()),
            found => found.map(Some).ok_or_else(Failure::config_missing),
        },
        Some(name) => Ok(Some(name.into())),
        None => Ok(Some(name.into())),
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

const EXAMPLES: &str = "  replica --single  # one node, without a configuration file
  replica --redis  # one node in place of a Redis server
  replica --config cluster.toml --node n1  # one of the nodes that the file lists
  replica --config cluster.toml --check-config
  replica --node n1 --addr 10.0.0.1:7381 --bootstrap  # found a cluster
  replica --node n2 --addr 10.0.0.2:7381 --join 10.0.0.1:7381  # join it";

const SIGNALS_AND_EXIT_CODES: &str = "Signals:
  TERM, INT  shut down; a second signal, a second or more later, ends the process at once
  HUP        reload limits, timeouts, log.filter, TLS and users, and log what needs a restart;
             open the audit log again

Exit codes:
  0   shut down
  2   usage or configuration, or the cluster refuses this node
  3   the address or the node's name is in use, the address can't be listened on, or no seed answers
  11  the data directory is locked, unusable, or of another node or cluster
  12  the log or a checkpoint is damaged, or the log failed at run time
  70  a bug";

fn main() -> ExitCode {
    allocator::begin();
    // First: process 1 of a container loses earlier signals.
    let process = Process::new().map_err(Failure::start);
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
    if args.man {
        // The reader may close the pipe.
        let _ = clap_mangen::Man::new(Args::command()).render(&mut std::io::stdout());
        return Ok(ExitCode::SUCCESS);
    }
    let (file, overlay) = (file(args)?, overlay(args)?);
    let read = || match &file {
        Some(file) => Config::load_with(file, &overlay),
        None => Config::parse_with(
            &args.single().map(Single::config).unwrap_or_default(),
            Path::new(""),
            &overlay,
        ),
    };
    let config = read().map_err(Failure::config)?;
    if args.flags.bootstrap && config.has_member_list() {
        return Err(Failure::usage(
            "--bootstrap is for a cluster without a list, and the configuration file lists its nodes"
                .to_owned(),
            "start all listed nodes without --bootstrap, or use a file with seeds",
        ));
    }
    if args.check_config {
        return check(args, &config);
    }
    let node = node(args, &config)?;
    let data_dir = data_dir(args, &config, node)?;
    if args.single().is_some() {
        single::check_kind(&config, &data_dir)?;
    }
    logs::start(&config.log).map_err(Failure::logs)?;
    let options = StartOptions {
        data_dir: Some(data_dir.clone()),
        listen: args.listen.clone(),
        give_back: allocator::RELEASE_MEMORY,
        ..StartOptions::default()
    };
    let failed = |error| Failure::start_of(error, &config, node, args.listen.as_deref());
    let (node, config) = (node.id.clone(), config.clone());
    let config = if args.flags.bootstrap { config.with_bootstrap() } else { config };
    let config = config.with_kept_zone(args.keep_zone.as_deref());
    let notes = args.single().map(|_| single::notes_on_other_keys(&data_dir));
    let start = move || Replica::start(&config, &node, &options);
    let ready = |replica: &Replica| {
        ready::report(if let Some(notes) = &notes {
            ready::single_lines(replica, &data_dir, notes)
        } else {
            ready::line(replica)
        });
    };
    match process.on_reload(ready::report_reload).run(start, ready, Some(&read)).map_err(failed)? {
        Ended::AsAsked(_) => Ok(ExitCode::SUCCESS),
        Ended::AtOnce => Ok(ExitCode::from(130)),
        Ended::Failed(why) => Err(Failure::while_running(why)),
    }
}

/// Needs no node, but one that is named must exist.
fn check(args: &Args, config: &Config) -> Result<ExitCode, Failure> {
    let this = match (&args.node, config.local_node()) {
        _ if config.nodes.is_empty() => format!(", seeds {}", config.seeds().join(", ")),
        (Some(_), _) | (_, Err(NodeUnknown::Variable(_))) => format!(", this is {}", node(args, config)?.id),
        _ => String::new(),
    };
    config.check_exposure().map_err(Failure::config)?;
    if let Ok(node) = node(args, config) {
        quorate_server::check_files(config, &node.id).map_err(Failure::start)?;
    }
    let nodes =
        if config.nodes.len() == 1 { "1 node".to_owned() } else { format!("{} nodes", config.nodes.len()) };
    let file = config.file().map_or("the built-in configuration".into(), Path::to_string_lossy);
    let line = format!("{file} is valid: {nodes}{this}");
    // The exit code is enough if this fails.
    let _ = writeln!(std::io::stdout(), "{line}");
    Ok(ExitCode::SUCCESS)
}

fn overlay(args: &Args) -> Result<Overlay, Failure> {
    let mut overlay = args.flags.over(Overlay::of_process(), &described_node(args)?.unwrap_or_default());
    if let Some(size) = &args.cache {
        // In the configuration a size of zero means that the keyspace is no cache. Here it must fail as too small.
        let is_zero = !size.bytes().any(|byte| matches!(byte, b'1'..=b'9'));
        overlay = if args.redis {
            overlay.with_flag("--cache", "keyspace.default.bytes_max", size).with_flag(
                "--cache",
                "keyspace.default.evict",
                "all",
            )
        } else {
            overlay.with_flag(
                "--cache",
                "keyspace.default.cache_bytes_max",
                if is_zero { "1B" } else { size },
            )
        };
    }
    if args.serial || args.redis {
        let flag = if args.redis { "--redis" } else { "--serial" };
        overlay = overlay.with_flag(flag, "keyspace.default.serial", "true");
    }
    Ok(match args.log_format {
        None => overlay,
        Some(Format::Text) => overlay.with_flag("--log-format", "log.format", "text"),
        Some(Format::Json) => overlay.with_flag("--log-format", "log.format", "json"),
    })
}

/// The id of the node that `--addr` belongs to. Never the host name: after a change of that, the node would join as a new one.
fn described_node(args: &Args) -> Result<Option<String>, Failure> {
    let variable =
        std::env::var("KV_NODE").ok().map(|id| bare_value(&id).to_owned()).filter(|id| !id.is_empty());
    match args.single().map(|_| "n1".to_owned()).or_else(|| args.node.clone()).or(variable) {
        None if args.flags.addr.is_some() => Err(Failure::usage(
            "--addr needs the id of this node".to_owned(),
            "add --node ID, or set KV_NODE",
        )),
        id => Ok(id),
    }
}

fn node<'a>(args: &Args, config: &'a Config) -> Result<&'a NodeConfig, Failure> {
    let known: Vec<_> = config.nodes.iter().map(|node| node.id.clone()).collect();
    match &args.node {
        _ if known.is_empty() => Err(Failure::addr_missing()),
        Some(id) if !config.has_member_list() => config.node(id).ok_or_else(Failure::addr_missing),
        Some(id) => {
            config.node(id).ok_or_else(|| Failure::start(StartError::NoSuchNode { node: id.clone(), known }))
        }
        None if args.single().is_some() => Ok(&config.nodes[0]),
        None => config.local_node().map(|(node, _)| node).map_err(|why| Failure::node_unknown(&why, &known)),
    }
}

fn data_dir(args: &Args, config: &Config, node: &NodeConfig) -> Result<PathBuf, Failure> {
    match &args.data_dir {
        Some(dir) => Ok(dir.clone()),
        None if !data_dir::is_default(config, node) => Ok(node.data_dir.clone()),
        None if let Some(single) = args.single() => single.default_dir(),
        None => data_dir::check_user(&node.data_dir).map(|()| node.data_dir.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_has_examples_and_each_parses() {
        let help = Args::command().render_help().to_string();
        assert!(help.contains("Examples:\n  replica --single"), "{help}");
        for line in EXAMPLES.lines() {
            if let Err(error) = Args::try_parse_from(shlex::split(line).unwrap()) {
                panic!("{line}: {error}");
            }
        }
    }
}
