//! The errors of a configuration, with their place and what to write instead.
//!
//! A configuration with an error is not used at all: nothing was started, no data was touched.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_ring::MEMBERS_MAX;
use quorate_types::{Level, NotText};
use thiserror::Error;

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The table of defaults.
    Default,
    /// The file, at this line and column (both from 1; columns count characters).
    File {
        /// The number of the line.
        line: usize,
        /// The position within the line.
        column: usize,
    },
    /// The environment variable of this name.
    Env(String),
    /// The command-line flag, as it is named there.
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Default => f.write_str("default"),
            Origin::File { line, .. } => write!(f, "file:{line}"),
            Origin::Env(name) => write!(f, "env {name}"),
            Origin::Flag(name) => write!(f, "flag {name}"),
        }
    }
}

/// One problem and its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The file, if there is one.
    pub file: Option<PathBuf>,
    /// Where the faulty setting came from.
    pub origin: Origin,
    /// What is wrong with it.
    pub wrong: ProblemKind,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.as_deref().unwrap_or(Path::new("cluster.toml")).display();
        match &self.origin {
            Origin::Default => write!(f, "{file}: {}", self.wrong),
            Origin::File { line, column } => write!(f, "{file}:{line}:{column}: {}", self.wrong),
            Origin::Env(name) => write!(f, "environment variable {name}: {}", self.wrong),
            Origin::Flag(name) => write!(f, "{name}: {}", self.wrong),
        }
    }
}

/// What is wrong. The configuration is not used.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProblemKind {
    /// The file is not valid TOML.
    #[error("not TOML: {message}")]
    Syntax {
        /// What is wrong with it.
        message: String,
    },
    /// Not text in a known encoding.
    #[error("{why}; save it as UTF-8")]
    NotText {
        /// What is there.
        why: String,
    },
    /// An invalid filter of log lines.
    #[error("`filter`: {why}")]
    NotAFilter {
        /// What is wrong with it.
        why: String,
    },
    /// A section that does not exist.
    #[error("unknown section [{name}]{}", did_you_mean(meant.as_deref()))]
    UnknownSection {
        /// As it is written.
        name: String,
        /// The nearest one.
        meant: Option<String>,
    },
    /// A key that does not exist.
    #[error("unknown key `{key}` in {section}{}", did_you_mean(meant.as_deref()))]
    UnknownKey {
        /// The section, in brackets.
        section: String,
        /// As it is written.
        key: String,
        /// The nearest one.
        meant: Option<String>,
    },
    /// A key that another section has.
    #[error("`{key}` is not a key of {section}, but of {home}")]
    Misplaced {
        /// The section, in brackets.
        section: String,
        /// The key.
        key: String,
        /// The section that has it, in brackets.
        home: String,
    },
    /// An environment variable or flag for a key that does not exist.
    #[error("unknown key{}", did_you_mean(meant.as_deref()))]
    UnknownPath {
        /// The nearest one.
        meant: Option<String>,
    },
    /// A section that is written as something else.
    #[error("`{name}` must be written {expected}")]
    NotASection {
        /// Its name.
        name: String,
        /// `as [limits]`, `as [[node]], once for each`.
        expected: String,
    },
    /// A value of the wrong type.
    #[error("`{key}` must be {expected}, not {found}")]
    NotOfType {
        /// The key.
        key: String,
        /// What would be valid.
        expected: &'static str,
        /// What is written.
        found: String,
    },
    /// A value outside its range.
    #[error("`{key}` = {found} is outside its range, {min} to {max}")]
    OutOfRange {
        /// The key.
        key: String,
        /// What is written.
        found: String,
        /// The smallest value that is allowed.
        min: String,
        /// The largest value that is allowed.
        max: String,
    },
    /// A feature that this version does not have.
    #[error("{what} is not supported by this version; {instead}")]
    NotYet {
        /// The feature.
        what: &'static str,
        /// What to write.
        instead: &'static str,
    },
    /// A key that has no default.
    #[error("{section} has no `{key}`; add `{example}`")]
    Missing {
        /// The section, in brackets.
        section: String,
        /// The key.
        key: &'static str,
        /// A line to add.
        example: String,
    },
    /// A name with a character that names can't have, or of a length that they can't have.
    #[error(
        "`{key}` = {found:?} is not a valid name; use 1 to 64 letters, digits, dots, dashes or underscores"
    )]
    NotAName {
        /// The key.
        key: &'static str,
        /// What is written.
        found: String,
    },
    /// An address that can't be listened on and dialled.
    #[error(
        "`addr` = {found:?} is not a valid address; write host:port, such as \"127.0.0.1:7381\" or \"[::1]:7381\""
    )]
    NotAnAddress {
        /// What is written.
        found: String,
    },
    /// The same for other keys than `addr`.
    #[error(
        "`{key}` = {found:?} is not a valid address; write host:port, such as \"127.0.0.1:7380\" or \"[::1]:7380\""
    )]
    NotAnAddressIn {
        /// The key.
        key: &'static str,
        /// What is written.
        found: String,
    },
    /// Not a host.
    #[error(
        "`listen_host` = {found:?} is not a valid host; write an IP address or a name, without a port, such as \"0.0.0.0\""
    )]
    NotAHost {
        /// What is written.
        found: String,
    },
    /// An unspecified address where others need one to connect to.
    #[error(
        "`{key}` = {found:?} is the address that others connect to, but its host is none that they can reach; write this node's host name or IP address, \
         and listen_host = \"0.0.0.0\" in [server] to listen on all addresses"
    )]
    NotReachable {
        /// The key.
        key: &'static str,
        /// What is written.
        found: String,
    },
    /// Two listeners have the same port of a machine.
    #[error("`{key}` = {found:?} overlaps with `{other}` = {other_value:?}{}; use another port", in_line(*first_line))]
    AddressShared {
        /// The key of the second.
        key: &'static str,
        /// Its address.
        found: String,
        /// The key of the first.
        other: &'static str,
        /// Its address.
        other_value: String,
        /// The line of the first.
        first_line: Option<usize>,
    },
    /// An address for operators that other machines can reach.
    #[error(
        "`admin_addr` = {found:?} can be reached from other machines; write 127.0.0.1:PORT, or \
         allow_remote = true in [admin]"
    )]
    AdminNotLoopback {
        /// What is written.
        found: String,
    },
    /// A listener beyond loopback without TLS and users.
    #[error("`{key}` listens at {addr}, which other machines can reach, {advice}")]
    Exposed {
        /// The key.
        key: &'static str,
        /// Where it listens.
        addr: String,
        /// What it lacks, and what to add.
        advice: String,
    },
    /// The file has no node.
    #[error("no node; add at least one [[node]] with id and addr, or seeds in [cluster]")]
    NoNodes,
    /// More nodes than a ring can have.
    #[error("{nodes} nodes; a cluster has at most {MEMBERS_MAX}")]
    TooManyNodes {
        /// How many there are.
        nodes: usize,
    },
    /// One node has a zone, another has none.
    #[error("node {without:?} has no zone and node {with:?} has one; set it for all nodes or for none")]
    ZonesMixed {
        /// A node with a zone.
        with: String,
        /// A node that has no zone.
        without: String,
    },
    /// Two tables have the same value for a key that must be unique.
    #[error("two {section}s have {key} = {value:?}{}; each needs its own", first_in_line(*first_line))]
    Twice {
        /// `[[node]]` or `[[keyspace]]`.
        section: &'static str,
        /// The key.
        key: &'static str,
        /// The value.
        value: String,
        /// The line of the first.
        first_line: Option<usize>,
    },
    /// Two names have the same hash.
    #[error("the names {first:?} and {second:?} have the same number {number}; rename one of them")]
    NumberCollision {
        /// One of the two names.
        first: String,
        /// The other name.
        second: String,
        /// The hash that both names have.
        number: String,
    },
    /// More replicas than nodes.
    #[error("keyspace {keyspace:?} has n = {n}, but there {}; add nodes or lower n", nodes_text(*nodes))]
    ReplicasAboveNodes {
        /// The keyspace.
        keyspace: String,
        /// The keyspace's number of replicas.
        n: usize,
        /// The nodes there are.
        nodes: usize,
    },
    /// The data centres of the nodes don't fit each other, or the copies or the home of a keyspace.
    #[error("{problem}; {advice}")]
    Datacenters {
        /// What is wrong.
        problem: String,
        /// What to do.
        advice: String,
    },
    /// A cache or a serial keyspace has a setting with which it can't work.
    #[error("{why}; change `{key}`")]
    ConflictingSetting {
        /// The key of that setting.
        key: &'static str,
        /// What prevents it.
        why: &'static str,
    },
    /// A default level that no request can meet.
    #[error("keyspace {keyspace:?}: {key} = {level} needs {required} replicas, but n = {n}")]
    LevelUnmeetable {
        /// The keyspace.
        keyspace: String,
        /// `read` or `write`.
        key: &'static str,
        /// The level.
        level: Level,
        /// The number of replicas that the level needs.
        required: usize,
        /// The number of replicas that the keyspace has.
        n: usize,
    },
    /// Two values that contradict each other.
    #[error("`{key}` = {found} conflicts with `{other}` = {other_value}: {rule}")]
    Contradiction {
        /// A key.
        key: &'static str,
        /// Its value.
        found: String,
        /// Another key.
        other: &'static str,
        /// Its value.
        other_value: String,
        /// What must hold.
        rule: &'static str,
    },
}

fn did_you_mean(meant: Option<&str>) -> String {
    meant.map_or_else(String::new, |meant| format!("; did you mean `{meant}`?"))
}

fn first_in_line(first_line: Option<usize>) -> String {
    first_line.map_or_else(String::new, |line| format!(" (the first is in line {line})"))
}

fn in_line(line: Option<usize>) -> String {
    line.map_or_else(String::new, |line| format!(" (line {line})"))
}

fn nodes_text(nodes: usize) -> String {
    if nodes == 1 { "is only 1 node".to_owned() } else { format!("are only {nodes} nodes") }
}

/// A configuration could not be read. Nothing was started, no data was touched.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The file can't be read.
    #[error("can't read the configuration {}: {source}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// It has errors. The text has a line for each, in the order of the file.
    #[error("{}", lines(problems))]
    Invalid {
        /// Every problem that was found.
        problems: Vec<Problem>,
    },
}

impl ConfigError {
    pub(super) fn of_bytes(path: &Path, not_text: NotText) -> ConfigError {
        let NotText { line, column, fault } = not_text;
        let why = fault.to_string();
        let origin = Origin::File { line, column };
        let problem = Problem { file: Some(path.to_owned()), origin, wrong: ProblemKind::NotText { why } };
        ConfigError::Invalid { problems: vec![problem] }
    }

    /// What to do about it.
    pub fn remedy(&self) -> &'static str {
        match self {
            ConfigError::Unreadable { source, .. } => match source.kind() {
                ErrorKind::NotFound => {
                    "name the file with --config FILE, or write one: `kvctl config print-default > cluster.toml`"
                }
                ErrorKind::IsADirectory => {
                    "name the file in it, --config DIR/cluster.toml; Docker makes a folder where the file to mount is missing"
                }
                _ => "let this user read the file, or name another with --config",
            },
            ConfigError::Invalid { .. } => "correct the configuration; `replica --check-config` checks it",
        }
    }
}

fn lines(problems: &[Problem]) -> String {
    let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
    lines.join("\n")
}
