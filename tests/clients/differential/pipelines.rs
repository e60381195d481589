//! Sends every sequence of up to three [`KINDS`] of request as one pipeline, to Quorate and to a real Redis.
//!
//! Both must give the same replies, end with the same keys, and deliver the same messages in the same order: to the client itself,
//! and to an observer, which also gets the keyspace notifications. Many clients do that at once, each with a channel and keys of
//! its own. Shorter sequences come first, so a failure names the shortest one.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use libtest_mimic::Failed;
use quorate_test_support::cluster::Cluster;

use super::connection::{Command, Connection};
use super::generator::Keyspace;
use super::peer::{NOT_INSTALLED, Peer};
use crate::endpoints;
use crate::reply::Reply;

/// Commands are separated by `; `. `{n}` is the place in the pipeline, `{channel}` the client's channel and `{other}` its second
/// database. At first, the only key is `k` in the first database.
const KINDS: &[&str] = &[
    "SET k {n}",
    "SET k {n} NX",
    "GET k",
    "INCR k",
    "DEL k list",
    "PEXPIREAT k 300000000000{n}",
    "PEXPIREAT k 1",
    "RPUSH list {n}",
    "LPOP k",
    "BLPOP list 0.002",
    "MULTI; INCR k; EXEC",
    "MULTI; SET k {n}; PUBLISH {channel} {n}; EXEC",
    "EVAL redis.call('RPUSH',KEYS[1],{n});redis.call('PUBLISH','{channel}',{n}) 1 list",
    "EVAL return(redis.call('PUBLISH','{channel}',{n})) 0",
    "PUBLISH {channel} {n}",
    "SUBSCRIBE {channel}",
    "UNSUBSCRIBE {channel}",
    "SELECT {other}",
    "WATCH k",
    "FLUSHDB",
];
/// In an ordinary keyspace, these take the place of `BLPOP`.
const TRANSACTIONS: &[&str] =
    &["MSET k {n} other {n}", "MGET k other", "RENAME k other", "MULTI; INCR k; RPUSH list {n}; EXEC"];
const DEPTH: u32 = 3;
/// So many clients share the databases 0 and 1. They also share commits, which makes the test several times faster.
const SHARING: usize = 48;
/// These send the sequences with `FLUSHDB`. Each has two of the other 14 databases.
const FLUSHING: usize = 7;
/// Each client appends its number to these names.
const KEYS: [&str; 4] = ["k", "list", "other", LAST];

/// Follows each pipeline. It reads the keys, restores the first state, and ends the events and the messages with [`LAST`].
const EPILOGUE: &str =
    "UNSUBSCRIBE {channel}; UNWATCH; EVAL {state} 4 k list other last 0; PUBLISH {channel} last";
/// Precedes it after a `SELECT`, and does the same in the second database.
const RETURN: &str = "EVAL {state} 4 k list other last; SELECT {own}";
const STATE: &str = "local k, list, other, last = unpack(KEYS) \
                     local state = {redis.call('GET', k), redis.call('PEXPIRETIME', k), redis.call('LRANGE', list, 0, -1)} \
                     state[4] = redis.call('GETDEL', other) \
                     redis.call('DEL', k, list) \
                     if ARGV[1] then redis.call('SET', k, ARGV[1]) end \
                     redis.call('SET', last, 1) \
                     return state";
const LAST: &str = "last";

/// What a server has done with a sequence.
#[derive(Clone, Debug, PartialEq)]
struct Outcome {
    /// Those of the epilogue too.
    replies: Vec<Reply>,
    /// The confirmations and messages of the client. RESP3 does not order them with the replies.
    pushes: Vec<Reply>,
    /// The channel and the text of each message.
    observed: Vec<(String, String)>,
}

/// A difference from Redis that the manual states.
struct Difference {
    /// Words of docs/redis/pubsub.md or transactions.md.
    statement: &'static str,
    /// Removes it from our outcome of a sequence and from that of Redis.
    remove: fn(&[&str], &mut [Outcome; 2]),
}

const WATCH_IN_ANOTHER_DATABASE: Difference = Difference {
    statement: "The watched keys and their transaction must be in one database",
    remove: |sequence, [ours, theirs]| {
        let is_refusal =
            |reply: &Reply| matches!(reply, Reply::Error(text) if text.contains("in one database"));
        if let ["WATCH k", "SELECT {other}", next] = sequence
            && (next.starts_with("MULTI") || next.starts_with("WATCH"))
            && ours.replies.iter().any(is_refusal)
        {
            theirs.clone_from(ours);
        }
    },
};

/// The events of each database and the messages of the client must still keep their own orders.
const SEVERAL_PUBLISHERS: Difference = Difference {
    statement: "Elsewhere, the events of each keyspace are like the messages of a further connection.",
    remove: |_, outcomes| {
        for outcome in outcomes {
            outcome
                .observed
                .sort_by(|(one, _), (other, _)| one.split(':').next().cmp(&other.split(':').next()));
        }
    },
};

/// `Ok(Some)`: there is no Redis here, and why.
pub fn on_a_single_node() -> Result<Option<String>, Failed> {
    let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    // Without these, the test would spend its time on syncs and on a snapshot for each flush.
    let (_node, endpoint) = endpoints::start_in_place_of_redis(&[
        ("KV__WAL__SYNC", "os"),
        ("KV__WAL__SYNC_ATOMIC", "false"),
        ("KV__CHECKPOINT__UNDELETE_WINDOW", "0s"),
        ("KV__LIMITS__REQUEST_DEADLINE", "1m"),
    ]);
    compare_all(&[endpoint], &peer, Keyspace::Serial, &[WATCH_IN_ANOTHER_DATABASE]).map(|()| None)
}

/// The same with two shards on each node. Each client has its observer at the next node.
pub fn on_three_nodes() -> Result<Option<String>, Failed> {
    let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    let config = endpoints::config(3, "")
        .replace("[[keyspace]]\n", "[[keyspace]]\nserial = true\nnotify_keyspace_events = \"KA\"\n")
        + "[server]\nshards = 2\n\n[checkpoint]\nundelete_window = \"0s\"\n";
    let cluster = Cluster::start_config(&config, 3);
    let differences = [WATCH_IN_ANOTHER_DATABASE, SEVERAL_PUBLISHERS];
    compare_all(&[7501, 7502, 7503].map(|port| cluster.at(port)), &peer, Keyspace::Serial, &differences)
        .map(|()| None)
}

/// The same in ordinary keyspaces, which have no notifications.
pub fn in_an_ordinary_keyspace() -> Result<Option<String>, Failed> {
    let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    let config =
        endpoints::config(3, "") + "[server]\nshards = 2\n\n[checkpoint]\nundelete_window = \"0s\"\n";
    let cluster = Cluster::start_config(&config, 3);
    let nodes = [7501, 7502, 7503].map(|port| cluster.at(port));
    compare_all(&nodes, &peer, Keyspace::Ordinary, &[WATCH_IN_ANOTHER_DATABASE]).map(|()| None)
}

/// All sequences, shortest first.
fn sequences(keyspace: Keyspace) -> Vec<Vec<&'static str>> {
    let mut kinds = KINDS.to_vec();
    if keyspace == Keyspace::Ordinary {
        kinds.retain(|kind| !kind.starts_with("BLPOP"));
        kinds.extend(TRANSACTIONS);
    }
    let sequence = |length: u32, number: usize| {
        (0..length).rev().map(|place| kinds[number / kinds.len().pow(place) % kinds.len()]).collect()
    };
    (1..=DEPTH)
        .flat_map(|length| (0..kinds.len().pow(length)).map(move |number| sequence(length, number)))
        .collect()
}

fn compare_all(
    nodes: &[String],
    peer: &Peer,
    keyspace: Keyspace,
    differences: &[Difference],
) -> Result<(), Failed> {
    let manual =
        [include_str!("../../../docs/redis/pubsub.md"), include_str!("../../../docs/redis/transactions.md")];
    let manual = manual.concat().split_whitespace().collect::<Vec<_>>().join(" ");
    if let Some(difference) = differences.iter().find(|it| !manual.contains(it.statement)) {
        return Err(format!("the manual does not say: {}", difference.statement).into());
    }
    let mut pairs = Vec::new();
    for number in 0..SHARING + FLUSHING {
        let ours =
            Client::new(number, &nodes[number % nodes.len()], &nodes[(number + 1) % nodes.len()], keyspace)?;
        let theirs = Client::new(number, &peer.addr, &peer.addr, keyspace)?;
        pairs.push([ours, Client { nests_messages: peer.is_before(7, 2), ..theirs }]);
    }
    let (sequences, start) = (sequences(keyspace), Instant::now());
    let (flushing, sharing): (Vec<_>, Vec<_>) =
        (0..sequences.len()).partition(|at| sequences[*at].contains(&"FLUSHDB"));
    let [flushing, sharing] = [flushing, sharing].map(|numbers| Mutex::new(numbers.into_iter()));
    // After a failure, only the earlier sequences are still tried.
    let end = AtomicUsize::new(sequences.len());
    let first_failure = |mut pair: [Client; 2]| loop {
        let queue = if pair[0].number < SHARING { &sharing } else { &flushing };
        let at = queue.lock().unwrap().next().filter(|at| *at < end.load(Ordering::Relaxed))?;
        if let Err(why) = compare(&mut pair, &sequences[at], differences) {
            end.fetch_min(at, Ordering::Relaxed);
            return Some((at, why));
        }
    };
    let failure = std::thread::scope(|scope| {
        let threads: Vec<_> = pairs.into_iter().map(|pair| scope.spawn(|| first_failure(pair))).collect();
        threads.into_iter().filter_map(|thread| thread.join().unwrap()).min_by_key(|(at, _)| *at)
    });
    if let Some((at, why)) = failure {
        return Err(format!("the shortest failing pipeline is {:#?}\n{why}", sequences[at]).into());
    }
    println!("  Redis {}: {} pipelines in {:.1?}", peer.version, sequences.len(), start.elapsed());
    Ok(())
}

fn compare(pair: &mut [Client; 2], sequence: &[&str], differences: &[Difference]) -> io::Result<()> {
    let mut outcomes = [pair[0].run(sequence)?, pair[1].run(sequence)?];
    for difference in differences {
        (difference.remove)(sequence, &mut outcomes);
    }
    let [ours, theirs] = outcomes;
    if ours == theirs {
        return Ok(());
    }
    let show = |Outcome { replies, pushes, observed }| {
        let [replies, pushes] = [replies, pushes].map(Reply::Array);
        format!("  replies  {replies}\n  pushes   {pushes}\n  observed {observed:?}")
    };
    Err(io::Error::other(format!("ours\n{}\ntheirs\n{}", show(ours), show(theirs))))
}

/// A client of one server, and the observer of its messages.
struct Client {
    number: usize,
    has_events: bool,
    connection: Connection,
    observer: Connection,
    /// Redis before 7.2 puts a message for the client itself into the reply to `EXEC`, whose last element then follows it.
    nests_messages: bool,
}

impl Client {
    fn new(number: usize, addr: &str, observer_addr: &str, keyspace: Keyspace) -> io::Result<Client> {
        let mut client = Client {
            number,
            has_events: keyspace == Keyspace::Serial,
            connection: Connection::new(addr)?,
            observer: Connection::new(observer_addr)?,
            nests_messages: false,
        };
        client.ask(&["HELLO 3"], &mut Vec::new())?;
        let mut channels = vec!["{channel}".to_owned()];
        for database in ["{other}", "{own}"] {
            let select = format!("SELECT {database}");
            let setup = [&select, "CONFIG SET notify-keyspace-events KA"];
            let replies = client.ask(&setup[..=usize::from(client.has_events)], &mut Vec::new())?;
            if replies.iter().any(|reply| reply.text() != Some("OK")) {
                return Err(io::Error::other(format!("SELECT and CONFIG SET: {replies:?}")));
            }
            channels.extend(KEYS.map(|key| format!("__keyspace@{database}__:{key}{number}")));
        }
        for channel in channels {
            let subscribe = client.command(&format!("SUBSCRIBE {channel}"), 0);
            client.observer.ask(&subscribe)?;
        }
        client.run(&[])?;
        Ok(client)
    }

    fn command(&self, line: &str, place: usize) -> Command {
        let own = 2 * (self.number + 1).saturating_sub(SHARING);
        let line = line
            .replace("{n}", &place.to_string())
            .replace("{channel}", &format!("channel{}", self.number))
            .replace("{own}", &own.to_string())
            .replace("{other}", &(own + 1).to_string());
        let argument = |word| match word {
            "{state}" => STATE.into(),
            key if KEYS.contains(&key) => format!("{key}{}", self.number).into(),
            _ => word.into(),
        };
        Command(line.split(' ').map(argument).collect())
    }

    /// Sends `requests` in one write. Returns their replies, and adds what is pushed until the last of them to `pushes`.
    fn ask(&mut self, requests: &[&str], pushes: &mut Vec<Reply>) -> io::Result<Vec<Reply>> {
        let lines =
            (1..).zip(requests).flat_map(|(place, kind)| kind.split("; ").map(move |line| (line, place)));
        let commands: Vec<_> = lines.map(|(line, place)| self.command(line, place)).collect();
        self.connection.send(&commands)?;
        let (mut replies, mut answered) = (Vec::new(), 0);
        while answered < commands.len() {
            let mut reply = self.connection.receive()?;
            if self.nests_messages
                && let Reply::Array(parts) = &mut reply
                && let Some(at) = parts.iter().position(|part| matches!(part, Reply::Push(_)))
            {
                pushes.push(parts.remove(at));
                parts.push(self.connection.receive()?);
            }
            if let Reply::Push(parts) = &reply {
                answered += usize::from(parts[0].text() != Some("message"));
                pushes.push(reply);
            } else {
                answered += 1;
                replies.push(reply);
            }
        }
        Ok(replies)
    }

    fn run(&mut self, sequence: &[&str]) -> io::Result<Outcome> {
        let (mut pushes, mut observed, mut ended) = (Vec::new(), Vec::new(), 0);
        let mut replies = self.ask(sequence, &mut pushes)?;
        let has_selected = sequence.iter().any(|kind| kind.starts_with("SELECT"));
        let (epilogue, ends) = if has_selected { (&[RETURN, EPILOGUE][..], 3) } else { (&[EPILOGUE][..], 2) };
        replies.extend(self.ask(epilogue, &mut pushes)?);
        while ended < if self.has_events { ends } else { 1 } {
            let Reply::Array(parts) = self.observer.receive()? else {
                return Err(io::ErrorKind::InvalidData.into());
            };
            let [channel, text] = [1, 2].map(|at| parts[at].text().unwrap_or_default().to_owned());
            ended += usize::from(text.starts_with(LAST) || channel.contains(LAST));
            observed.push((channel, text));
        }
        Ok(Outcome { replies, pushes, observed })
    }
}
