//! Sends the same commands to Quorate and to a real Redis.

mod alike;
mod connection;
mod differences;
pub mod documented;
mod generator;
pub mod moves;
pub mod notifications;
mod peer;
pub mod pipelines;
pub mod scripts;
mod several_keys;
mod streams;
mod templates;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use libtest_mimic::Failed;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestRng, TestRunner};

use self::connection::{Command, Connection};
use self::differences::{
    DIFFERENCES, Difference, LENIENT_NUMBERS, LONG_NAME, OTHER_PRECISION, applies_to, is_our_own, reason,
};
use self::generator::{KEYS, Keyspace, Sequence, Step, called_by, generated, sequence};
use self::peer::{NOT_INSTALLED, Peer};
use crate::reply::Reply;
use crate::settings::Settings;

/// The names of the servers in messages.
const QUORATE: &str = "Quorate";
const REDIS: &str = "Redis";

/// How many replies were the same, and how many differed for which reason.
#[derive(Debug, Default)]
struct Tally {
    same: u64,
    differing: BTreeMap<&'static str, u64>,
}

/// Random sequences to both; `Ok(Some)`: there is no Redis here, and why.
pub fn sequences(endpoint: &str, settings: &Settings) -> Result<Option<String>, Failed> {
    let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    compare_sequences(endpoint, &peer, Keyspace::Ordinary, settings).map(|()| None)
}

/// The same on a serial keyspace: half of the sequences with the usual pages, and half with tiny ones.
pub fn serial_sequences(settings: &Settings) -> Result<Option<String>, Failed> {
    let mut half = settings.clone();
    half.sequences /= 2;
    for page_bytes in ["2KiB", "64B"] {
        // Both servers are new, because a command with shifted arguments can leave keys that `emptied` does not know.
        let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
        let (_cluster, endpoint) = crate::endpoints::start_serial(page_bytes);
        compare_sequences(&endpoint, &peer, Keyspace::Serial, &half)
            .map_err(|why| format!("with pages of {page_bytes}: {}", why.message().unwrap_or_default()))?;
    }
    Ok(None)
}

fn compare_sequences(
    endpoint: &str,
    peer: &Peer,
    keyspace: Keyspace,
    settings: &Settings,
) -> Result<(), Failed> {
    let tally = RefCell::new(Tally::default());
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&settings.seed.to_le_bytes());
    let config = Config { cases: settings.sequences, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &seed));
    let ran = runner.run(&sequence(peer, keyspace), |sequence| {
        let both = Both { endpoint, peer, keyspace, tally: &tally, has_diverged: Cell::new(false) };
        both.agree_on(&sequence).map_err(TestCaseError::fail)
    });
    ran.map_err(|why| format!("CLIENTS_SEED={}: {why}", settings.seed))?;
    let Tally { same, differing } = tally.into_inner();
    println!(
        "  Redis {}: {} sequences; {same} replies the same, others by reason: {differing:?}",
        peer.version, settings.sequences
    );
    Ok(())
}

fn connection_error(whose: &str) -> impl Fn(io::Error) -> String {
    move |why| format!("the connection to {whose} broke: {why}")
}

/// Both servers, and the counts of their replies.
struct Both<'a> {
    endpoint: &'a str,
    peer: &'a Peer,
    keyspace: Keyspace,
    tally: &'a RefCell<Tally>,
    has_diverged: Cell<bool>,
}

impl Both<'_> {
    fn agree_on(&self, sequence: &Sequence) -> Result<(), String> {
        let mut ours = emptied(self.endpoint).map_err(connection_error(QUORATE))?;
        let mut theirs = emptied(&self.peer.addr).map_err(connection_error(REDIS))?;
        let our_replies =
            replies_to(&mut ours, &sequence.steps, sequence.pipelined).map_err(connection_error(QUORATE))?;
        let their_replies =
            replies_to(&mut theirs, &sequence.steps, sequence.pipelined).map_err(connection_error(REDIS))?;
        let mut replies = our_replies.iter().zip(&their_replies);
        for Step { commands, replies: count } in &sequence.steps {
            for (command, both) in commands[commands.len() - count..].iter().zip(&mut replies) {
                match both {
                    (Reply::Array(ours), Reply::Array(theirs))
                        if command.word(0) == "EXEC" && ours.len() == theirs.len() =>
                    {
                        let block = commands.iter().skip_while(|command| command.word(0) != "MULTI");
                        let queued = block.filter(|command| !matches!(&*command.word(0), "MULTI" | "WATCH"));
                        for (queued, (ours, theirs)) in queued.zip(ours.iter().zip(theirs)) {
                            self.compare(queued, ours, theirs)?;
                        }
                    }
                    (ours, theirs) => self.compare(command, ours, theirs)?,
                }
            }
        }
        self.compare_remaining_keys([&mut ours, &mut theirs], sequence)
    }

    fn compare(&self, command: &Command, ours: &Reply, theirs: &Reply) -> Result<(), String> {
        if self.has_diverged.get() {
            return Ok(());
        }
        if ours == theirs {
            self.tally.borrow_mut().same += 1;
            return Ok(());
        }
        let found =
            [&called_by(command), command].into_iter().find_map(|it| reason(self.peer, it, ours, theirs));
        match found {
            Some(reason) => {
                self.has_diverged.set([OTHER_PRECISION, LENIENT_NUMBERS].contains(&reason));
                *self.tally.borrow_mut().differing.entry(reason).or_default() += 1;
                Ok(())
            }
            None => Err(format!("{command:?}\n  ours   {}\n  theirs {}", clipped(ours), clipped(theirs))),
        }
    }

    /// Compares all remaining keys with their values and expiries; then sends `QUIT` if the sequence has it.
    fn compare_remaining_keys(
        &self,
        [ours, theirs]: [&mut Connection; 2],
        sequence: &Sequence,
    ) -> Result<(), String> {
        if let Some(options) = &sequence.scan {
            let (our_keys, their_keys) = (
                ours.scan(options).map_err(connection_error(QUORATE))?,
                theirs.scan(options).map_err(connection_error(REDIS))?,
            );
            if our_keys != their_keys {
                return Err(format!("SCAN {options:?}\n  ours   {our_keys:?}\n  theirs {their_keys:?}"));
            }
        }
        let reads = ["GET", "HGETALL", "SMEMBERS", "ZRANGE 0 -1 WITHSCORES", "LRANGE 0 -1", "PEXPIRETIME"];
        let mut commands: Vec<_> = KEYS.iter().flat_map(|key| reads.map(|read| on_key(read, key))).collect();
        if self.keyspace == Keyspace::Serial {
            commands.extend(KEYS.map(|key| on_key("XRANGE - +", key)));
        }
        commands.extend(sequence.quits.then(|| Command::of(&["QUIT"])));
        ours.send(&commands).map_err(connection_error(QUORATE))?;
        theirs.send(&commands).map_err(connection_error(REDIS))?;
        for command in &commands {
            let our_reply = ours.receive().map_err(connection_error(QUORATE))?;
            self.compare(command, &our_reply, &theirs.receive().map_err(connection_error(REDIS))?)?;
        }
        let end = |connection: &mut Connection| connection.receive().map_err(|why| why.kind());
        if sequence.quits
            && (end(ours), end(theirs))
                != (Err(io::ErrorKind::UnexpectedEof), Err(io::ErrorKind::UnexpectedEof))
        {
            return Err("QUIT did not end both connections".to_owned());
        }
        Ok(())
    }
}

/// A connection to a server that holds no key any more.
fn emptied(addr: &str) -> io::Result<Connection> {
    let mut connection = Connection::new(addr)?;
    match connection.ask(&del())? {
        Reply::Integer(_) => Ok(connection),
        other => Err(io::Error::other(format!("DEL of all keys was answered by {other}"))),
    }
}

/// The command in `line`, with `key` after its name.
fn on_key(line: &str, key: &[u8]) -> Command {
    let mut words: Vec<_> = line.split(' ').map(Vec::from).collect();
    words.insert(1, key.to_vec());
    Command(words)
}

fn del() -> Command {
    let keys = KEYS.iter().map(|key| key.to_vec());
    Command([b"DEL".to_vec()].into_iter().chain(keys).collect())
}

/// The replies to `steps`, one each.
#[allow(clippy::fn_params_excessive_bools, reason = "it is a field of the sequence")]
fn replies_to(connection: &mut Connection, steps: &[Step], pipelined: bool) -> io::Result<Vec<Reply>> {
    let batches: Vec<&[Step]> = if pipelined { vec![steps] } else { steps.chunks(1).collect() };
    let mut replies = Vec::new();
    for batch in batches {
        let commands: Vec<Command> = batch.iter().flat_map(|step| step.commands.clone()).collect();
        connection.send(&commands)?;
        for _ in 0..batch.iter().map(|step| step.replies).sum() {
            let come = replies.len();
            let broken =
                |why: io::Error| io::Error::new(why.kind(), format!("{why}; {come} replies were received"));
            replies.push(connection.receive().map_err(broken)?);
        }
    }
    Ok(replies)
}

fn clipped(reply: &Reply) -> String {
    reply.to_string().chars().take(300).collect()
}

/// Every supported command is generated, unless Redis does not have it.
pub fn every_supported_command_is_generated(endpoint: &str) -> Result<(), Failed> {
    let generated = generated();
    let mut connection = Connection::new(endpoint)?;
    let Reply::Array(commands) = connection.ask(&Command::of(&["COMMAND"]))? else {
        return Err("COMMAND was not answered by a list".into());
    };
    for name in commands.iter().flat_map(names) {
        if !is_our_own(&name) && !generated.contains(&name) {
            return Err(format!("{name} is supported but never generated").into());
        }
    }
    if commands.len() < 40 {
        Err(format!("only {} commands are offered", commands.len()).into())
    } else {
        Ok(())
    }
}

/// The names in the entry of `COMMAND` for one command and its subcommands.
fn names(about: &Reply) -> Vec<String> {
    let Reply::Array(parts) = about else { return Vec::new() };
    match parts.get(9) {
        Some(Reply::Array(subcommands)) if !subcommands.is_empty() => {
            subcommands.iter().flat_map(names).collect()
        }
        _ => parts
            .first()
            .and_then(Reply::text)
            .map(|name| name.replace('|', " ").to_uppercase())
            .into_iter()
            .collect(),
    }
}

/// The rows of the manual's table and the listed differences that the tests allow are the same.
pub fn every_difference_is_a_row_and_every_row_a_difference() -> Result<(), Failed> {
    let listed = DIFFERENCES.iter().filter(|difference| difference.is_listed);
    let allowed: BTreeSet<(Vec<String>, String)> =
        listed.map(|difference| (named(difference.commands), difference.reason.to_owned())).collect();
    let page = include_str!("../../docs/redis/commands.md");
    let (_, table) = page.split_once("| commands | what differs, or why |\n|---|---|\n").ok_or("no table")?;
    let rows = table.lines().take_while(|line| line.starts_with('|'));
    let rows: BTreeSet<(Vec<String>, String)> = rows.flat_map(row).collect();
    match allowed.symmetric_difference(&rows).next() {
        None => Ok(()),
        Some(one) => Err(format!("in docs/redis/commands.md or in the tests, not in both: {one:?}").into()),
    }
}

fn named(commands: &[&str]) -> Vec<String> {
    let mut names: Vec<String> = commands.iter().map(|name| (*name).to_owned()).collect();
    names.sort_unstable();
    names
}

/// The commands of a row, with each of its reasons; an empty list means all commands.
fn row(line: &str) -> Vec<(Vec<String>, String)> {
    let mut cells = line.trim_matches('|').split('|').map(str::trim);
    let (commands, reasons) = (cells.next().unwrap_or_default(), cells.next().unwrap_or_default());
    let commands: Vec<&str> = match commands {
        "all" => Vec::new(),
        commands => commands.split(", ").map(|name| name.trim_matches('`')).collect(),
    };
    reasons.split("; ").map(|reason| (named(&commands), reason.to_owned())).collect()
}

/// Fails if a documented difference no longer exists.
pub fn every_difference_is_still_there() -> Result<Option<String>, Failed> {
    let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    let (_cluster, endpoint) = crate::endpoints::start(1, "");
    let is_shown = |difference: &&Difference| {
        !difference.shown_by.is_empty()
            && difference.shown_by.iter().all(|line| peer.knows(line))
            && applies_to(&peer, difference.reason)
    };
    for Difference { reason: wanted, shown_by, .. } in DIFFERENCES.iter().filter(is_shown) {
        let (mut ours, mut theirs) = (Connection::new(&endpoint)?, Connection::new(&peer.addr)?);
        let mut shown = Err("no command was sent".to_owned());
        for line in *shown_by {
            let line = line.replace(LONG_NAME, &"n".repeat(257));
            let command = Command::of(&line.split(' ').collect::<Vec<_>>());
            let (ours, theirs) = (ours.ask(&command)?, theirs.ask(&command)?);
            let found = (ours != theirs).then(|| reason(&peer, &command, &ours, &theirs)).flatten();
            shown = if found == Some(*wanted) { Ok(()) } else { Err(format!("{ours}, {theirs}: {found:?}")) };
        }
        shown.map_err(|why| format!("{shown_by:?} does not show \"{wanted}\": {why}"))?;
    }
    Ok(None)
}

/// Keys have the same slots as in a real Redis cluster.
pub fn slots_are_those_of_redis() -> Result<Option<String>, Failed> {
    let cluster = [("--cluster-enabled", "yes"), ("--cluster-config-file", "nodes.conf")];
    let Some(peer) = Peer::start(&cluster)? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    let (_cluster, endpoint) = crate::endpoints::start(1, "cluster = true");
    let (mut ours, mut theirs) = (Connection::new(&endpoint)?, Connection::new(&peer.addr)?);
    let (before, after) =
        (["", "k", "user:{", "{", "{}", "}{", "\u{e9}"], ["", "}", "}x", "{a}", "}}", "}{b}"]);
    for (first, last) in before.iter().flat_map(|first| after.map(|last| (first, last))) {
        for middle in 0..8 {
            let command = Command::of(&["CLUSTER", "KEYSLOT", &format!("{first}{}{last}", middle * middle)]);
            let (ours, theirs) = (ours.ask(&command)?, theirs.ask(&command)?);
            if ours != theirs || !matches!(ours, Reply::Integer(_)) {
                return Err(format!("{command:?}: ours {ours}, theirs {theirs}").into());
            }
        }
    }
    Ok(None)
}
