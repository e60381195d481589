//! The command line: verbs, flags and help texts.

pub mod topology;

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{
    EnumValueParser, PathBufValueParser, PossibleValue, PossibleValuesParser, Resettable, TypedValueParser,
};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use quorate_server::config::duration_from_text;
use quorate_types::{Level, ReadRepairPolicy, bare_value};

use crate::exit::Exit;
use crate::key::Key;
use crate::wal_verbs::args::WalVerb;

/// The default of `--timeout`.
pub const TIMEOUT: Duration = Duration::from_secs(2);

/// Verbs that need no cluster, and the flags that they refuse.
const OFFLINE: [&str; 5] = ["check", "sim", "wal", "completions", "man"];
const CLUSTER_ARGS: [&str; 3] = ["endpoints", "config", "timeout"];

/// The grammar of the command line. Verbs that need no cluster hide the flags about it.
pub fn grammar() -> Command {
    let hidden = |arg: &Arg| arg.clone().hide(true);
    let command = without_empty_variables(Cli::command());
    let of_clusters: Vec<Arg> = command
        .get_arguments()
        .filter(|arg| CLUSTER_ARGS.contains(&arg.get_id().as_str()))
        .map(hidden)
        .collect();
    OFFLINE.into_iter().fold(command, |command, verb| {
        command.mut_subcommand(verb, |offline| offline.args(of_clusters.clone()))
    })
}

/// Parses `words`, the program's name first. Verbs that need no cluster refuse the flags about it.
pub fn matches<T: Into<OsString> + Clone>(
    mut grammar: Command,
    words: impl IntoIterator<Item = T>,
) -> Result<ArgMatches, clap::Error> {
    let matches = grammar.try_get_matches_from_mut(words)?;
    let verb = matches.subcommand_name().unwrap_or_default();
    let typed = |arg: &&str| matches.value_source(arg) == Some(ValueSource::CommandLine);
    if let Some(arg) = CLUSTER_ARGS.into_iter().find(typed).filter(|_| OFFLINE.contains(&verb)) {
        let why = format!("{verb} needs no cluster, so it has no --{arg}\n");
        return Err(grammar.error(ErrorKind::ArgumentConflict, why));
    }
    Ok(matches)
}

impl Cli {
    /// Parses `words`, the program's name first.
    pub fn of<T: Into<OsString> + Clone>(words: impl IntoIterator<Item = T>) -> Result<Self, clap::Error> {
        let matches = matches(grammar(), words)?;
        let has_timeout = matches.value_source("timeout") == Some(ValueSource::CommandLine);
        Ok(Cli { has_timeout, ..Self::from_arg_matches(&matches)? })
    }
}

/// Talks to a Quorate cluster.
#[derive(Parser, Debug)]
#[command(name = "kvctl", version, about, after_help = Exit::table(), max_term_width = 110)]
pub struct Cli {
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
pub struct Global {
    /// Nodes to connect to first, host:port, comma-separated. Else KV_ENDPOINTS, --config, KV_CONFIG, ./cluster.toml,
    /// /etc/quorate/cluster.toml, 127.0.0.1:7381
    #[arg(long, global = true, env = "KV_ENDPOINTS", value_delimiter = ',', value_name = "HOST:PORT")]
    pub endpoints: Vec<String>,
    /// Configuration of the cluster; its nodes and seeds are the endpoints
    #[arg(long, global = true, env = "KV_CONFIG", value_parser = Unquoted(PathBufValueParser::new()), value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Output format
    #[arg(short, long, global = true, env = "KV_OUTPUT", value_parser = Unquoted(EnumValueParser::<Format>::new()), ignore_case = true, default_value = "table")]
    pub output: Format,
    /// Timeout of a request, with all retries
    #[arg(long, global = true, env = "KV_TIMEOUT", value_parser = Unquoted(duration), default_value = "2s", value_name = "TIME")]
    pub timeout: Duration,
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
    /// Replicas that must answer a read: one, two, three, quorum, all, linearizable or a number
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
    #[command(flatten)]
    Request(Request),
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
    /// Checks and prints configurations; needs no cluster
    #[command(subcommand)]
    Config(ConfigVerb),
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

/// A request to a running cluster, also in the shell of the demo.
#[derive(Subcommand, Debug)]
pub enum Request {
    /// Prints the value of a key
    Get(Get),
    /// Sets the value of a key
    Put(Put),
    /// Deletes keys
    #[command(visible_alias = "delete")]
    Del(Del),
    /// Deletes all keys of a keyspace, on all nodes
    Truncate(Truncate),
    /// Lists keys and values in ring order
    Scan(Scan),
    /// Shows the health of the cluster
    Status(Status),
    /// Shows each node's share of the ring
    Ring(Ring),
    /// Shows the status of each node
    Nodes,
    /// Shows the hints on each node: writes that another node missed
    Hints,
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
    /// Shows the heartbeats that one node has of all members
    Gossip(topology::AskedNode),
}

/// `get` and `explain`
#[derive(Args, Debug)]
pub struct Get {
    /// The key, as text or as kvctl prints it: '\xac\xed', '{"base64":"rO0="}'
    pub key: Key,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `put`
#[derive(Args, Debug)]
pub struct Put {
    /// The key, as text or as kvctl prints it: '\xac\xed', '{"base64":"rO0="}'
    pub key: Key,
    /// The value; - reads it from standard input, @FILE from a file, @@text is "@text"
    #[arg(allow_hyphen_values = true)]
    pub value: String,
    /// Time to live of the value
    #[arg(long, value_parser = positive_duration, value_name = "TIME")]
    pub ttl: Option<Duration>,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `del`
#[derive(Args, Debug)]
pub struct Del {
    /// The keys
    #[arg(required = true)]
    pub keys: Vec<Key>,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `truncate`
#[derive(Args, Debug)]
pub struct Truncate {
    /// The keyspace
    #[arg(value_name = "KEYSPACE")]
    pub name: String,
    /// Don't ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Truncate it even if it is protected (protect = true)
    #[arg(long)]
    pub force: bool,
    /// Replicas of each key that must have it on disk [default: the keyspace's write level]
    #[arg(short, long, value_parser = level, value_name = "LEVEL")]
    pub write: Option<Level>,
}

/// `scan`
#[derive(Args, Debug)]
pub struct Scan {
    /// Only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub prefix: Key,
    /// Most keys to list
    #[arg(long, default_value_t = 1000, value_name = "N")]
    pub limit: u64,
    /// Continue an earlier scan
    #[arg(long, value_name = "CURSOR")]
    pub cursor: Option<String>,
    /// Don't print the values
    #[arg(long)]
    pub keys_only: bool,
    #[command(flatten)]
    pub request: RequestArgs,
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

/// `demo`
#[derive(Args, Debug)]
pub struct Demo {
    /// How many nodes
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=9))]
    pub nodes: u8,
    /// Data directory, kept and reused [default: a temporary one, removed at the end]
    #[arg(long)]
    pub dir: Option<PathBuf>,
    #[command(flatten)]
    pub page: PageArgs,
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

/// `bench`
#[derive(Args, Debug, Clone)]
pub struct Bench {
    /// Workload
    #[arg(long, value_enum, default_value_t = Preset::Write, ignore_case = true)]
    pub preset: Preset,
    /// Duration, without loading
    #[arg(long, value_parser = duration, default_value = "10s", value_name = "TIME")]
    pub duration: Duration,
    /// Requests per second, sent at fixed times (open loop) [default: closed loop]
    #[arg(long, value_name = "N")]
    pub rate: Option<u64>,
    /// Connections, spread over the nodes
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub connections: u32,
    /// Requests in flight on each connection
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub in_flight: u32,
    /// Distinct keys
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub keys: u64,
    /// Bytes of each value
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(0..=8_388_608))]
    pub value_size: u32,
    /// Seed of the random numbers
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Don't write the keys first and don't delete them: they exist already
    #[arg(long)]
    pub no_load: bool,
    /// Don't delete the keys at the end, for runs with --no-load
    #[arg(long)]
    pub keep: bool,
    /// Record requests and answers in this new file, for `kvctl check`; each run then has new keys and values
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
    /// Also record node events from standard input, lines `NODE EVENT` such as `n2 crash`; its end ends the run
    #[arg(long, requires = "history")]
    pub events: bool,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// A workload. The letters are those of YCSB.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// Puts, uniform keys
    Write,
    /// Gets, uniform keys
    Read,
    /// Half gets, half puts, zipfian keys
    A,
    /// 95 % gets, 5 % puts, zipfian keys
    B,
    /// Gets, zipfian keys
    C,
    /// Half gets, half read-modify-writes (a get, then a put of the same key), zipfian keys
    F,
    /// Gets, puts, deletes and expiries, on uniform keys and new ones, at all levels unless one is given; for --history
    Mixed,
}

/// `check`
#[derive(Args, Debug)]
pub struct Check {
    /// The history (JSON Lines); - reads standard input
    pub file: PathBuf,
    /// Assume this read repair instead of that in the history
    #[arg(long, value_parser = read_repair(), ignore_case = true, value_name = "POLICY")]
    pub read_repair: Option<ReadRepairPolicy>,
    /// Assume that these levels are linearizable instead of those in the history
    #[arg(long, value_parser = level, value_delimiter = ',', value_name = "LEVEL")]
    pub linearizable: Vec<Level>,
    /// Allow values from before the history
    #[arg(long)]
    pub initial_unknown: bool,
}

/// `sim`
#[derive(Subcommand, Debug)]
pub enum SimVerb {
    /// Runs a scenario, or random faults and requests, and checks the result
    Run(SimRun),
    /// Repeats the run of a seed or plan
    Replay(SimReplay),
    /// Reduces a failing plan to the steps that matter
    Shrink(SimShrink),
    /// Lists the scenarios
    List,
}

/// `sim run`
#[derive(Args, Debug)]
pub struct SimRun {
    /// A scenario (`kvctl sim list`) or a plan file [default: random faults and requests]
    #[arg(value_name = "SCENARIO")]
    pub scenario: Option<String>,
    /// Run this seed
    #[arg(long, value_name = "SEED", conflicts_with_all = ["seeds", "from"])]
    pub seed: Option<u64>,
    /// Run this many seeds
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: Option<u64>,
    /// The first of these seeds [default: 1]
    #[arg(long, value_name = "SEED")]
    pub from: Option<u64>,
    /// Seeds that are run in parallel [default: the number of processors]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..=256))]
    pub jobs: Option<u64>,
    #[command(flatten)]
    pub shape: SimShape,
    /// Write the events of the run to this new file (JSON Lines)
    #[arg(long, value_name = "FILE")]
    pub events: Option<PathBuf>,
    /// Write the history to this new file, for `kvctl check`
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
    /// Afterwards, serve the dashboard with a recording of the run, until Ctrl-C
    #[arg(long)]
    pub watch: bool,
    #[command(flatten)]
    pub page: PageArgs,
}

/// The shape of random plans.
#[derive(Args, Debug, Clone, Copy)]
pub struct SimShape {
    /// Virtual duration of a random run, at most 6h [default: 20s]
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub until: Option<Duration>,
    /// Number of nodes in a random run [default: random]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(3..=32))]
    pub nodes: Option<u64>,
}

/// `sim replay`
#[derive(Args, Debug)]
pub struct SimReplay {
    /// A seed, a scenario or a plan file
    #[arg(value_name = "SEED|FILE")]
    pub what: String,
    /// Print the trace
    #[arg(long)]
    pub trace: bool,
    #[command(flatten)]
    pub shape: SimShape,
}

/// `sim shrink`
#[derive(Args, Debug)]
pub struct SimShrink {
    /// A seed or a plan file
    #[arg(value_name = "SEED|FILE")]
    pub what: String,
    /// Write the reduced plan to this new file [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub into: Option<PathBuf>,
    /// The largest number of runs
    #[arg(long, default_value = "2000", value_name = "COUNT")]
    pub runs: u64,
    #[command(flatten)]
    pub shape: SimShape,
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
        time => Ok(time),
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let valid = Duration::from_millis(100)..=Duration::from_hours(1);
    Some(duration(text)?).filter(|time| valid.contains(time)).ok_or_else(|| "use 100ms to 1h".to_owned())
}

fn duration(text: &str) -> Result<Duration, String> {
    duration_from_text(text)
        .ok_or_else(|| "write a number and a unit: us, ms, s, m or h, such as 500ms".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_tree_is_sound_and_its_help_has_the_exit_codes() {
        grammar().debug_assert();
        let help = grammar().render_help().to_string();
        assert!(help.contains("10  get: the key was deleted"), "{help}");
        for verb in [
            "demo",
            "get",
            "put",
            "del",
            "scan",
            "status",
            "ring",
            "nodes",
            "hints",
            "repair",
            "explain",
            "bench",
            "check",
            "config",
            "wal",
            "completions",
        ] {
            assert!(help.contains(&format!("  {verb} ")), "{verb} is missing in\n{help}");
        }
    }

    #[test]
    fn a_level_for_both_gives_way_to_the_one_for_this_request() {
        let cli = Cli::parse_from(["kvctl", "get", "k", "-c", "all", "-r", "one"]);
        let Verb::Request(Request::Get(get)) = cli.verb else { panic!("a get") };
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
