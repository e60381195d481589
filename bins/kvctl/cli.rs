//! The command line: verbs, flags and help texts.

mod bench;
mod command_line;
mod data;
mod demo;
mod help;
pub mod interchange;
pub mod key;
mod keyspace_flags;
pub mod security;
pub mod setup;
mod sim;
pub mod storage;
pub mod topology;
pub mod wal;

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{
    EnumValueParser, PathBufValueParser, PossibleValue, PossibleValuesParser, Resettable, StringValueParser,
    TypedValueParser,
};
use clap::{Arg, Args, Command, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use quorate_status::text::{DURATION_SYNTAX, duration_from_text};
use quorate_types::{Level, ReadRepairPolicy, bare_value};

pub use self::bench::{Bench, Check, Preset};
pub use self::command_line::CommandLine;
pub use self::data::{
    Create, Del, Entry, Expire, Get, GetValue, Incr, Put, Resolve, Scan, Truncate, Ttl, Txn, Update, Watch,
};
pub use self::demo::Demo;
pub use self::sim::{SimReplay, SimRun, SimShape, SimShrink, SimVerb};
use self::wal::WalVerb;
use crate::output::exit::Exit;

/// The default of `--timeout`.
pub const TIMEOUT: Duration = Duration::from_secs(2);

/// Verbs that need no cluster, and the flags that they refuse.
const OFFLINE: [&str; 5] = ["check", "sim", "wal", "completions", "man"];
const CLUSTER_ARGS: [&str; 10] = [
    "endpoints",
    "config",
    "local_datacenter",
    "timeout",
    "ca",
    "client_cert",
    "client_key",
    "user",
    "secret_file",
    "password_file",
];

/// The grammar of the command line. Verbs that need no cluster hide the flags about it.
pub fn grammar() -> Command {
    let hidden = |arg: &Arg| arg.clone().hide(true);
    let command = help::with_groups_and_examples(without_empty_variables(Cli::command()));
    let is_of_clusters = |arg: &&Arg| CLUSTER_ARGS.contains(&arg.get_id().as_str());
    let of_clusters: Vec<Arg> = command.get_arguments().filter(is_of_clusters).map(hidden).collect();
    OFFLINE.into_iter().fold(command, |command, verb| {
        command.mut_subcommand(verb, |offline| offline.args(of_clusters.clone()))
    })
}

impl Cli {
    /// Parses `words`, the program's name first.
    pub fn of<T: Into<OsString>>(words: impl IntoIterator<Item = T>) -> Result<Self, clap::Error> {
        let line = CommandLine::parse(grammar(), words.into_iter().map(Into::into).collect(), None)?;
        Ok(Cli { has_timeout: line.has("timeout"), ..Self::from_arg_matches(&line.matches)? })
    }
}

/// Talks to a Quorate cluster.
#[derive(Parser, Debug)]
#[command(name = "kvctl", version, about, after_help = Exit::table(), max_term_width = 110)]
pub struct Cli {
    /// The keyspace, for commands that take one; before or after the command
    #[arg(short, long, value_name = "NAME")]
    keyspace: Option<String>,
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub verb: Verb,
    /// Whether `--timeout` is on the command line.
    #[arg(skip)]
    pub has_timeout: bool,
}

/// The global flags.
#[derive(Args, Debug, Clone)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Nodes to connect to first, host:port, comma-separated. Else KV_ENDPOINTS, --config, KV_CONFIG, ./cluster.toml,
    /// /etc/quorate/cluster.toml, 127.0.0.1:7381
    #[arg(long, global = true, env = "KV_ENDPOINTS", value_delimiter = ',', value_name = "HOST:PORT")]
    pub endpoints: Vec<String>,
    /// Configuration of the cluster; its nodes and seeds are the endpoints
    #[arg(long, global = true, env = "KV_CONFIG", value_parser = Unquoted(PathBufValueParser::new()), value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Send reads and writes to this data centre [default: that of the first endpoint]
    #[arg(long, global = true, env = "KV_LOCAL_DATACENTER", value_parser = Unquoted(StringValueParser::new()), value_name = "DC")]
    pub local_datacenter: Option<String>,
    /// Output format
    #[arg(short, long, global = true, env = "KV_OUTPUT", value_parser = Unquoted(EnumValueParser::<Format>::new()), ignore_case = true, default_value = "table")]
    pub output: Format,
    /// Timeout of a request with all retries, and of the wait for a node that is starting
    #[arg(long, global = true, env = "KV_TIMEOUT", value_parser = Unquoted(duration), default_value = "2s", value_name = "TIME")]
    pub timeout: Duration,
    #[command(flatten)]
    pub credentials: security::CredentialArgs,
}

/// The output format.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// For people
    Table,
    /// One object
    Json,
    /// One object a line
    Ndjson,
    /// The bytes of the value only
    Raw,
}

/// The flags of a request: levels, coordinator, keyspace.
#[derive(Args, Debug, Clone, Default)]
pub struct RequestArgs {
    /// Replicas that must answer a read: one, two, three, quorum, all, linearizable, local_one, local_quorum,
    /// each_quorum or a number
    #[arg(short, long, value_parser = level, value_name = "LEVEL")]
    pub read: Option<Level>,
    /// Replicas that must have a write on disk; linearizable asks a majority for the newest version first
    #[arg(short, long, value_parser = level, value_name = "LEVEL")]
    pub write: Option<Level>,
    /// Level of reads and writes
    #[arg(short, long, env = "KV_CONSISTENCY", value_parser = Unquoted(level), value_name = "LEVEL")]
    pub consistency: Option<Level>,
    /// Send the request to this node only
    #[arg(long, value_name = "NODE")]
    pub coordinator: Option<String>,
    /// The keyspace
    #[arg(short, long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Don't retry; show the first outcome
    #[arg(long)]
    pub no_retry: bool,
}

impl RequestArgs {
    /// The level of reads, if one is given.
    pub fn read_level(&self) -> Option<Level> {
        self.read.or(self.consistency)
    }

    /// The level of writes, if one is given.
    pub fn write_level(&self) -> Option<Level> {
        self.write.or(self.consistency)
    }
}

/// The verb.
#[derive(Subcommand, Debug)]
pub enum Verb {
    /// Runs a cluster inside this process, with a shell to try it, kill nodes and watch it recover
    #[command(alias = "playground")]
    Demo(Demo),
    /// Opens a shell on a running cluster, for these commands and those of Redis
    #[command(
        after_help = "Lines from a file or pipe are all run; the exit code is that of the first one that failed."
    )]
    Shell {
        /// The keyspace of lines that name none
        #[arg(short, long, value_name = "NAME")]
        keyspace: Option<String>,
        /// Send Redis commands to this address [default: the resp_addr of a node]
        #[arg(long, value_name = "HOST:PORT")]
        resp_addr: Option<String>,
    },
    #[command(flatten)]
    Request(Request),
    #[command(flatten)]
    Storage(storage::StorageVerb),
    /// Serves the dashboard of a cluster or of a recording on 127.0.0.1
    Dashboard(Dashboard),
    /// Shows rates, latencies and the state of each node, continuously
    #[command(after_help = "Keys: q quits, s changes the order, space pauses, j, k and the arrows scroll")]
    Top(Top),
    /// Measures the cluster under load
    Bench(Bench),
    /// Checks a recorded history for violations of the consistency guarantees; needs no cluster
    Check(Check),
    /// Simulates a cluster under faults, repeatable by seed; needs no cluster
    #[command(subcommand)]
    Sim(SimVerb),
    /// Sets up the machines of a cluster, with TLS, users, backups and monitoring
    #[command(subcommand)]
    Setup(setup::SetupVerb),
    /// Checks and prints configurations; needs no cluster
    #[command(subcommand)]
    Config(ConfigVerb),
    /// Makes and shows certificates for TLS; needs no cluster
    Cert(security::Cert),
    /// Changes users in the file or, with auth.shared, on all nodes
    User(security::User),
    /// Reads, checks or truncates a log on disk; needs no cluster
    #[command(subcommand)]
    Wal(WalVerb),
    /// Prints the completion script of a shell
    #[command(after_help = "~/.bashrc                    source <(kvctl completions bash)\n\
                            ~/.zshrc                     source <(kvctl completions zsh)\n\
                            ~/.config/fish/config.fish   kvctl completions fish | source")]
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Prints the manual page
    #[command(hide = true)]
    Man {
        /// Write the pages of all verbs into this directory instead
        dir: Option<PathBuf>,
    },
}

/// A request to a running cluster, also in the shell.
#[derive(Subcommand, Debug)]
pub enum Request {
    /// Prints the value of a key
    Get(GetValue),
    /// Sets the value of a key
    #[command(visible_alias = "set")]
    Put(Put),
    /// Sets the value of a key if it has none; atomic, on a majority whatever the level
    Create(Create),
    /// Sets the value of a key if it has one; atomic, on a majority whatever the level
    Update(Update),
    /// Adds to a counter and prints it; atomic, on a majority whatever the level
    Incr(Incr),
    /// Checks conditions and runs operations on several keys; all or nothing
    Txn(Txn),
    /// Replaces the siblings of a key by one value
    Resolve(Resolve),
    /// Deletes keys, or all keys with a prefix
    #[command(visible_aliases = ["delete", "rm"])]
    Del(Del),
    /// Deletes all keys of a keyspace, on all nodes
    Truncate(Truncate),
    /// Lists keys and values, sorted if the keyspace is ordered
    #[command(visible_aliases = ["ls", "list"])]
    Scan(Scan),
    /// Lists a key or prefix, and then prints its changes until Ctrl-C
    Watch(Watch),
    /// Writes keys from JSON, CSV, a snapshot of Redis or a running Redis into a keyspace
    Import(interchange::Import),
    /// Writes all keys of a keyspace to a file of JSON Lines or CSV
    Export(interchange::Export),
    /// Prints how long the value of a key has left to live
    #[command(after_help = "-o raw prints the seconds, or -1 if the value does not expire.")]
    Ttl(Get),
    /// Sets or removes the expiry of a value; atomic, on a majority whatever the level
    Expire(Expire),
    /// Shows the health of the cluster
    Status(Status),
    /// Shows each node's share of the ring
    Ring(Ring),
    /// Shows the status of each node
    Nodes,
    /// Shows the hints on each node: writes that another node missed
    Hints,
    /// Shows the busiest and the largest keys of the cluster
    #[command(alias = "hotkeys", alias = "bigkeys")]
    HotKeys(HotKeysArgs),
    /// Shows the requests, errors and bytes per second of each client, over all nodes
    Clients(ClientsArgs),
    /// Shows whether all replicas have identical copies, and if not, why
    Repair(RepairCopies),
    /// Lists the keys that differ between two nodes
    Diff(Diff),
    /// Shows the replicas of a key and their copies
    Explain(Get),
    /// Shows the members and the progress of moves; adds, removes and replaces nodes
    Topology(topology::Topology),
    /// Lists, creates, changes and drops keyspaces
    Keyspace(topology::Keyspace),
    /// Shows the release of each member, and finishes an upgrade
    Upgrade(topology::Upgrade),
    /// Shows the heartbeats that one node has of all members
    Gossip(topology::AskedNode),
}

impl Request {
    /// The argument with the value to write.
    pub fn value_mut(&mut self) -> Option<&mut String> {
        match self {
            Request::Put(Put { entry, .. }) | Request::Create(Create { entry, .. }) => Some(&mut entry.value),
            Request::Update(args) => Some(&mut args.write.entry.value),
            Request::Resolve(args) => args.value.as_mut(),
            Request::Txn(Txn { steps, .. }) if steps.len() == 1 => steps.first_mut(),
            _ => None,
        }
    }

    /// Whether it writes single keys.
    pub fn writes_keys(&self) -> bool {
        matches!(
            self,
            Self::Put(_)
                | Self::Create(_)
                | Self::Update(_)
                | Self::Incr(_)
                | Self::Txn(_)
                | Self::Expire(_)
                | Self::Resolve(_)
                | Self::Del(_)
        )
    }
}

/// `status`
#[derive(Args, Debug)]
pub struct Status {
    /// Refresh every second until Ctrl-C
    #[arg(long)]
    pub watch: bool,
    /// Exit with 9 unless the cluster is healthy
    #[arg(long)]
    pub exit_code: bool,
    /// First wait up to this long for a healthy cluster; implies --exit-code
    #[arg(long, value_parser = duration, conflicts_with = "watch", value_name = "TIME")]
    pub wait: Option<Duration>,
}

/// `ring`
#[derive(Args, Debug)]
pub struct Ring {
    /// Only this node
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Also show the partitions of the vnodes
    #[arg(long)]
    pub tokens: bool,
}

/// `repair`
#[derive(Args, Debug)]
pub struct RepairCopies {
    /// Only this keyspace, or the partition with this number
    #[arg(value_name = "KEYSPACE|PARTITION")]
    pub scope: Option<String>,
    /// Only this keyspace
    #[arg(short, long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Compare all copies now, and wait until they are identical: for 5 minutes, or as --timeout says
    #[arg(long)]
    pub now: bool,
}

/// `hot-keys`
#[derive(Args, Debug)]
pub struct HotKeysArgs {
    /// Only this keyspace
    #[arg(short, long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Keys in each list, at most 50
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=50), default_value = "10", value_name = "N")]
    pub limit: u8,
}

/// `clients`
#[derive(Args, Debug)]
pub struct ClientsArgs {
    /// How long to measure, 100ms to 1h
    #[arg(long, value_parser = interval, default_value = "2s", value_name = "TIME")]
    pub interval: Duration,
}

/// `diff`
#[derive(Args, Debug)]
pub struct Diff {
    /// A node
    #[arg(value_name = "NODE")]
    pub first: String,
    /// Another one
    #[arg(value_name = "NODE")]
    pub second: String,
    /// Only this keyspace
    #[arg(short, long, value_name = "NAME")]
    pub keyspace: Option<String>,
}

/// Where the dashboard is served.
#[derive(Args, Debug, Clone, Copy)]
pub struct PageArgs {
    /// Port of the dashboard on 127.0.0.1 [default: a free one]
    #[arg(long)]
    pub port: Option<u16>,
    /// Open the dashboard in a browser ($BROWSER, else the default one)
    #[arg(long)]
    pub open: bool,
}

/// `dashboard`
#[derive(Args, Debug)]
pub struct Dashboard {
    /// Play a recording of `kvctl sim run --events FILE`; needs no cluster
    #[arg(long, value_name = "FILE")]
    pub play: Option<PathBuf>,
    #[command(flatten)]
    pub page: PageArgs,
}

/// `top`
#[derive(Args, Debug)]
pub struct Top {
    /// Time between two samples, 100ms to 1h
    #[arg(long, value_parser = interval, default_value = "1s", value_name = "TIME")]
    pub interval: Duration,
    /// Print this many samples and exit [default: 1 if the output is not a terminal]
    #[arg(short = 'n', long, value_parser = clap::value_parser!(u64).range(1..), value_name = "N")]
    pub count: Option<u64>,
}

/// `config`
#[derive(Subcommand, Debug)]
pub enum ConfigVerb {
    /// Prints all errors in a file
    Check {
        /// The file [default: --config, ./cluster.toml, /etc/quorate/cluster.toml]
        file: Option<PathBuf>,
    },
    /// Prints a file with every key, its default and its meaning
    PrintDefault,
    /// Prints the values in use
    Show {
        /// The file [default: --config, ./cluster.toml, /etc/quorate/cluster.toml]
        file: Option<PathBuf>,
        /// Also show where each value comes from, and the file, node and data directory that `replica` would use here
        #[arg(long)]
        origin: bool,
    },
}

/// Ignores empty variables: compose files pass on unset ones as empty.
fn without_empty_variables(command: Command) -> Command {
    let is_empty = |name: &OsStr| std::env::var_os(name).is_some_and(|value| value.is_empty());
    command
        .mut_args(|arg| if arg.get_env().is_some_and(is_empty) { arg.env(Resettable::Reset) } else { arg })
        .mut_subcommands(without_empty_variables)
}

/// Parses a variable without the quotes and blanks that environment files add.
#[derive(Clone)]
struct Unquoted<P>(P);

impl<P: TypedValueParser> TypedValueParser for Unquoted<P> {
    type Value = P::Value;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
    ) -> Result<P::Value, clap::Error> {
        self.0.parse_ref(command, arg, value.to_str().map_or(value, |text| OsStr::new(bare_value(text))))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}

fn level(text: &str) -> Result<Level, String> {
    text.parse::<Level>().map_err(|error| error.to_string())
}

fn read_repair() -> impl TypedValueParser<Value = ReadRepairPolicy> {
    let names = PossibleValuesParser::new([
        PossibleValue::new("blocking").help("Update stale replicas before the answer"),
        PossibleValue::new("background").help("Update them after the answer"),
        PossibleValue::new("off").help("No repair"),
    ]);
    names.try_map(|name| serde_json::from_value(name.to_lowercase().into()))
}

fn positive_duration(text: &str) -> Result<Duration, String> {
    match duration(text)? {
        Duration::ZERO => Err("it must be above 0; to delete a key, use `kvctl del`".to_owned()),
        // Expiry is counted in milliseconds.
        time => Ok(time.max(Duration::from_millis(1))),
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let valid = Duration::from_millis(100)..=Duration::from_hours(1);
    Some(duration(text)?).filter(|time| valid.contains(time)).ok_or_else(|| "use 100ms to 1h".to_owned())
}

fn duration(text: &str) -> Result<Duration, String> {
    duration_from_text(text).ok_or_else(|| DURATION_SYNTAX.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_tree_is_sound_and_its_help_has_the_exit_codes() {
        grammar().debug_assert();
        let help = grammar().render_help().to_string();
        assert!(help.contains("10  get: the key was deleted"), "{help}");
    }

    #[test]
    fn a_level_for_both_gives_way_to_the_one_for_this_request() {
        let cli = Cli::parse_from(["kvctl", "get", "k", "-c", "all", "-r", "one"]);
        let Verb::Request(Request::Get(GetValue { read: get, .. })) = cli.verb else { panic!("a get") };
        assert_eq!(
            (get.request.read_level(), get.request.write_level()),
            (Some(Level::One), Some(Level::All))
        );
    }

    #[test]
    fn flags_about_the_cluster_are_neither_shown_nor_taken_by_verbs_that_need_none() {
        for words in [&["wal", "ls"][..], &["wal", "truncate"], &["sim", "run"], &["check"], &["completions"]]
        {
            let help = Cli::of([&["kvctl"], words, &["--help"]].concat()).unwrap_err().to_string();
            assert!(help.contains("--output"), "{help}");
            for arg in CLUSTER_ARGS {
                assert!(!help.contains(&format!("--{arg}")), "{words:?} shows --{arg}");
            }
        }
        for words in [["--timeout", "1s", "wal", "ls", "x"], ["wal", "ls", "x", "--timeout", "1s"]] {
            let refused = Cli::of(["kvctl"].into_iter().chain(words)).unwrap_err();
            assert_eq!(refused.exit_code(), i32::from(Exit::Usage.code()));
            assert!(
                refused.to_string().contains("wal needs no cluster, so it has no --timeout"),
                "{refused}"
            );
        }
        assert!(Cli::of(["kvctl", "wal", "ls", "x", "-o", "json"]).is_ok());
        let get = Cli::of(["kvctl", "get", "k", "--timeout", "9s"]).unwrap();
        assert_eq!(get.global.timeout, Duration::from_secs(9));
        assert_eq!(Cli::of(["kvctl", "nodes"]).unwrap().global.timeout, TIMEOUT);
    }

    #[test]
    fn an_unknown_level_or_verb_is_a_usage_error_that_names_it() {
        let error = |args: &[&str]| Cli::try_parse_from(args).unwrap_err();
        let level = error(&["kvctl", "get", "k", "-r", "most"]);
        assert_eq!(level.exit_code(), i32::from(Exit::Usage.code()));
        assert!(
            level
                .to_string()
                .contains("unknown level \"most\"; levels are one, two, three, quorum, all, linearizable")
        );
        assert!(error(&["kvctl", "stauts"]).to_string().contains("similar"));
    }
}
