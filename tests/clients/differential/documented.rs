//! Builds calls of every command from the `COMMAND DOCS` of a real Redis, with every combination of its options.
//!
//! Each call goes to a node, and the first with each option also in a transaction and in a script. The node must run it or answer
//! `UNSUPPORTED`; a command that only a serial keyspace offers goes to such a keyspace. If it gives another error, Redis must refuse the call too. A command that the node does not know fails the test
//! without being sent to Redis, so Redis never gets one that would stop or block it, or make it connect to another server.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use libtest_mimic::Failed;

use super::connection::{Command, Connection};
use super::peer::{NOT_INSTALLED, Peer};
use super::templates::FORWARDERS;
use crate::reply::Reply;

type Words = Vec<Vec<u8>>;

/// A bound on the calls of one command, which only those reach that are refused by their name.
const CALLS_MAX: usize = 1_500;
const SCRIPT: &str = "return 1";
const SCRIPT_SHA1: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";

/// The test. `Ok(Some)` has the reason why it was skipped.
pub fn no_valid_command_gets_err() -> Result<Option<String>, Failed> {
    let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    let (_cluster, node) = crate::endpoints::start(1, "cluster = true");
    let (_serial_cluster, serial) = crate::endpoints::start_serial("2KiB");
    let mut redis = Connection::new(&peer.addr)?;
    let samples = Samples::of(&mut redis)?;
    redis.ask(&Command::of(&["HELLO", "3"]))?;
    let docs = redis.ask(&Command::of(&["COMMAND", "DOCS"]))?;
    let mut check = Check { node: &node, redis: &peer.addr, calls: 0, failures: Vec::new() };
    let commands = commands(&docs);
    for (name, about) in &commands {
        let calls = product(name.split('|').map(Vec::from).collect(), field(about, "arguments"), &samples);
        let calls: Vec<_> = calls.into_iter().map(|call| made_valid(name, call)).collect();
        let refusals = errors(&node, "", &[Command(calls[0].clone())])?;
        check.node = if refusals.iter().any(|error| error.contains("--serial")) { &serial } else { &node };
        check.command(name, text(about, "group"), &calls)?;
    }
    println!("  Redis {}: {} calls of {} commands", peer.version, check.calls, commands.len());
    assert!(commands.len() > 300 && check.calls > 3 * commands.len(), "COMMAND DOCS was not understood");
    if check.failures.is_empty() { Ok(None) } else { Err(check.failures.join("\n").into()) }
}

/// Mends a `call` of the command `name` whose arguments depend on each other in a way that `COMMAND DOCS` does not describe.
fn made_valid(name: &str, mut call: Words) -> Words {
    let has = |word: &str| call.iter().any(|other| other == word.as_bytes());
    match name {
        "bitop" if !has("NOT") => call.push("k".into()),
        "zrangestore" if !has("BYLEX") => call[3..5].fill("1".into()),
        // The first call decides on the keyspace, and with equal keys it needs no serial one.
        "geosearchstore" => call[1] = "other".into(),
        // The group 1 exists.
        "xgroup|create" => call[3] = "2".into(),
        _ => {}
    }
    call
}

struct Check<'a> {
    node: &'a str,
    redis: &'a str,
    calls: usize,
    failures: Vec<String>,
}

impl Check<'_> {
    fn command(&mut self, name: &str, group: &str, calls: &[Words]) -> io::Result<()> {
        // The options of a command that is refused by its name are never read.
        let full_name = name.replace('|', " ").to_uppercase() + " ";
        let names_command = |error: &String| {
            let refused =
                error.strip_prefix("UNSUPPORTED ").and_then(|text| text.split_once("is not offered"));
            refused.is_some_and(|(what, _)| full_name.starts_with(what))
        };
        let is_refused = errors(self.node, "", &[Command(calls[0].clone())])?.iter().any(names_command);
        let (group, calls) = if is_refused { ("", &calls[..1]) } else { (group, calls) };
        assert!(calls.len() < CALLS_MAX, "{name} has too many combinations of options");
        let mut untested: BTreeSet<&Vec<u8>> = calls.iter().flatten().collect();
        for (number, call) in calls.iter().enumerate() {
            let (alone, has_untested) =
                (Command(call.clone()), call.iter().any(|word| untested.contains(word)));
            // Searches of positions have thousands of combinations, of which a sample suffices.
            if group == "geo" && !has_untested && !number.is_multiple_of(17) {
                continue;
            }
            if has_untested {
                let eval = Command::of(&["EVAL", FORWARDERS[0], "1", "k"]);
                self.passes(group, &[Command([eval.0, call.clone()].concat())])?;
                self.passes(group, &[Command::of(&["MULTI"]), alone.clone(), Command::of(&["EXEC"])])?;
            }
            if self.passes(group, &[alone])? {
                untested.retain(|word| !call.contains(word));
            }
        }
        // Otherwise a wrong sample would hide an option, because both servers would refuse all calls with it.
        let has_arguments = calls.iter().any(|call| call.len() > name.split('|').count());
        if !untested.is_empty() && has_arguments {
            let words = Command(untested.into_iter().cloned().collect());
            self.failures.push(format!("{name}: every call with one of {words:?} fails"));
        }
        Ok(())
    }

    /// Whether the node runs `commands` or refuses them with `UNSUPPORTED`. Notes a failure if it should and does not.
    fn passes(&mut self, group: &str, commands: &[Command]) -> io::Result<bool> {
        self.calls += 1;
        let ours = errors(self.node, group, commands)?;
        let is_wrong =
            |error: &&String| !error.starts_with("UNSUPPORTED ") && !error.starts_with("EXECABORT ");
        let Some(error) = ours.iter().find(is_wrong) else { return Ok(true) };
        if error.starts_with("ERR unknown ") || errors(self.redis, group, commands)?.is_empty() {
            self.failures.push(format!("{commands:?}: {error}"));
        }
        Ok(false)
    }
}

/// The errors for `commands` on a new connection, when the key `k` has the type that their `group` works on.
fn errors(addr: &str, group: &str, commands: &[Command]) -> io::Result<Vec<String>> {
    let on_new_key = |create| vec![Command::of(&["UNLINK", "k"]), Command::of(create)];
    let prepare = match group {
        "string" | "bitmap" => vec![Command::of(&["SET", "k", "1"])],
        "hash" => on_new_key(&["HSET", "k", "1", "1"]),
        "set" => on_new_key(&["SADD", "k", "1"]),
        "sorted-set" | "geo" => on_new_key(&["ZADD", "k", "1", "1"]),
        "list" | "generic" => on_new_key(&["RPUSH", "k", "1"]),
        "stream" => {
            let group = ["XGROUP CREATE k 1 0", "XREADGROUP GROUP 1 1 STREAMS k >"];
            let group = group.map(|line| Command(line.split(' ').map(Vec::from).collect()));
            [on_new_key(&["XADD", "k", "0-1", "1", "1"]), group.into()].concat()
        }
        _ if commands[0].name() == "CLIENT CACHING" => {
            let mode = if commands[0].word(2) == "YES" { "OPTIN" } else { "OPTOUT" };
            vec![Command::of(&["HELLO", "3"]), Command::of(&["CLIENT", "TRACKING", "ON", mode])]
        }
        "scripting" => vec![Command::of(&["SCRIPT", "LOAD", SCRIPT])],
        _ => vec![Command::of(&["UNLINK", "k"])],
    };
    let mut connection = Connection::new(addr)?;
    // A command can have no reply or several, so they are read until the connection ends.
    connection.send(&[&prepare, commands, &[Command::of(&["QUIT"])]].concat())?;
    let mut errors = Vec::new();
    loop {
        let replies = match connection.receive() {
            Ok(Reply::Array(replies)) => replies,
            Ok(reply) => vec![reply],
            Err(why)
                if matches!(why.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) =>
            {
                return Ok(errors);
            }
            Err(why) => return Err(io::Error::other(format!("{commands:?} at {addr}: {why}"))),
        };
        errors.extend(replies.into_iter().filter_map(|reply| match reply {
            Reply::Error(error) => Some(error),
            _ => None,
        }));
    }
}

/// The documentation of each command by its name, and for one with subcommands that of each subcommand.
fn commands(docs: &Reply) -> BTreeMap<&str, &Reply> {
    let Reply::Map(pairs) = docs else { return BTreeMap::new() };
    let mut all = BTreeMap::new();
    for (name, about) in pairs {
        match field(about, "subcommands") {
            Some(subcommands) => all.extend(commands(subcommands)),
            None => all.extend(name.text().map(|name| (name, about))),
        }
    }
    all
}

/// `start`, followed by each combination of the forms of `arguments`.
fn product(start: Words, arguments: Option<&Reply>, samples: &Samples) -> Vec<Words> {
    elements(arguments).iter().fold(vec![start], |starts, argument| {
        let ends = forms(argument, samples);
        let all = starts.iter().flat_map(|start| ends.iter().map(move |end| [&start[..], end].concat()));
        all.take(CALLS_MAX).collect()
    })
}

/// The ways to write one argument, which include its absence if it is optional.
fn forms(argument: &Reply, samples: &Samples) -> Vec<Words> {
    let parts = field(argument, "arguments");
    let values = match text(argument, "type") {
        "pure-token" => vec![Vec::new()],
        "block" => product(Vec::new(), parts, samples),
        "oneof" => elements(parts).iter().flat_map(|part| forms(part, samples)).collect(),
        kind => samples.values(text(argument, "name"), kind).into_iter().map(|word| vec![word]).collect(),
    };
    let token: Words = field(argument, "token").and_then(Reply::text).map(Vec::from).into_iter().collect();
    let is_optional = elements(field(argument, "flags")).iter().any(|flag| flag.text() == Some("optional"));
    let present = values.into_iter().map(|value| [token.clone(), value].concat());
    is_optional.then(Vec::new).into_iter().chain(present).collect()
}

/// The values of arguments that only Redis can provide.
struct Samples {
    categories: Words,
    /// The `DUMP` of a string and of a stream.
    payloads: Words,
}

impl Samples {
    fn of(redis: &mut Connection) -> io::Result<Samples> {
        let mut ask = |line: &str| redis.ask(&Command(line.split(' ').map(Vec::from).collect()));
        let bytes = |reply: &Reply| match reply {
            Reply::Bulk(bytes) => bytes.clone(),
            other => panic!("{other} is no string"),
        };
        ask("SET string v")?;
        ask("XADD stream * field v")?;
        let payloads = vec![bytes(&ask("DUMP string")?), bytes(&ask("DUMP stream")?)];
        Ok(Samples { categories: elements(Some(&ask("ACL CAT")?)).iter().map(bytes).collect(), payloads })
    }

    /// Valid values for the argument with this name and type.
    fn values(&self, name: &str, kind: &str) -> Words {
        let words: &[&str] = match (name, kind) {
            ("category" | "categoryname", _) => return self.categories.clone(),
            ("serialized-value", _) => return self.payloads.clone(),
            ("destination" | "newkey", _) => &["k", "other"],
            (_, "key") => &["k"],
            (_, "pattern") => &["*"],
            (_, "unix-time") => &["4000000000000"],
            ("cursor" | "index", _) => &["0"],
            ("min" | "max", "string") => &["-"],
            ("start" | "stop", "string") => &["1", "-"],
            ("ifdeq-digest" | "ifdne-digest", _) => &["0123456789abcdef"],
            ("command", _) => &["GET", "XLEN"],
            ("encoding", _) => &["u8"],
            ("operation", _) => &["AND"],
            ("parameter", _) => &["maxmemory-samples"],
            ("protover", _) => &["3"],
            ("script", _) => &[SCRIPT],
            ("sha1", _) => &[SCRIPT_SHA1],
            ("username", _) => &["default"],
            ("yes/no", _) => &["yes", "no"],
            _ => &["1"],
        };
        Command::of(words).0
    }
}

fn field<'a>(map: &'a Reply, name: &str) -> Option<&'a Reply> {
    let Reply::Map(pairs) = map else { return None };
    pairs.iter().find(|(key, _)| key.text() == Some(name)).map(|(_, value)| value)
}

fn text<'a>(map: &'a Reply, name: &str) -> &'a str {
    field(map, name).and_then(Reply::text).unwrap_or_default()
}

fn elements(list: Option<&Reply>) -> &[Reply] {
    match list {
        Some(Reply::Array(elements) | Reply::Set(elements)) => elements,
        _ => &[],
    }
}
