//! The interpreter of simulated nodes. It knows thirteen scripts, and needs neither Lua nor a clock.

use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Allowance, Error, Host, Interpreter, OwnedArgs, Reply, Script};
use quorate_types::Limit;

/// Appends a random number to its argument. Pushes, publishes and returns the result.
pub(crate) const PUSH: &str = "push";
/// Does the same, and then hits a limit.
pub(crate) const PUSH_AND_ABORT: &str = "push and abort";

/// In a serial keyspace: moves the first element of its key to a list that it has not declared, and returns the element.
pub(crate) const ROUTE: &str = "ROUTE";
/// Does the same, and then hits a limit.
pub(crate) const ROUTE_AND_ABORT: &str = "ROUTE-AND-ABORT";
/// In a serial keyspace: returns the keys that match its argument, sorted.
pub(crate) const SORTED_KEYS: &str = "SORTED-KEYS";
/// Writes a string and a list whose names begin with its key. Both expire after as many milliseconds as its argument says.
pub(crate) const WRITE_PAIR: &str = "WRITE-PAIR";
/// Returns `EXISTS` of that string, `LLEN` of that list and `GET` of the string. With a pattern as its argument, `KEYS` comes first.
pub(crate) const READ_PAIR: &str = "READ-PAIR";
/// Swaps the strings in its key and in the key that its argument names. Returns what they were.
pub(crate) const SWAP: &str = "SWAP";
/// The lists between which these scripts move elements.
pub(crate) const LISTS: [&str; 3] = ["l0", "l1", "l2"];

/// The scripts from here on take time, so that they become large runs. This one moves all elements of its first key to the second,
/// and returns their number.
pub(crate) const MOVE_ALL: &str = "MOVE-ALL";
/// Moves the job in its third argument from the first key to the second, and trims that to [`finished_kept`] elements. Returns
/// their number, or 0 if the first key lacks the job.
pub(crate) const FINISH: &str = "FINISH";
/// Fails if its first key is absent. It never uses the others.
pub(crate) const REQUIRE: &str = "REQUIRE";
/// Pushes to its key until a limit ends it.
pub(crate) const FLOOD: &str = "FLOOD";
/// Pushes to its key, and then uses up its time.
pub(crate) const SPIN: &str = "SPIN";

/// The processor time of each command of these scripts, and their `script_time_max`.
const COMMAND_TIME: Duration = Duration::from_micros(100);
const SCRIPT_TIME_MAX: Duration = Duration::from_millis(5);
const FLOOD_ELEMENT: &[u8] = &[b'f'; 2_000];

/// How many of so many `arguments` are keys, if `source` is a script of a serial keyspace.
pub(crate) fn keys_of_script(source: &str, arguments: usize) -> Option<usize> {
    match source {
        ROUTE | ROUTE_AND_ABORT | SORTED_KEYS | WRITE_PAIR | READ_PAIR | FLOOD | SPIN | SWAP => Some(1),
        MOVE_ALL | FINISH => Some(2),
        REQUIRE => Some(arguments),
        _ => None,
    }
}

/// How many of `count` finished jobs are kept, if there may be `most`.
pub(crate) fn finished_kept(count: usize, most: usize) -> usize {
    if count > most { most / 8 } else { count }
}

/// The list to which [`ROUTE`] moves an element.
pub(crate) fn route_of(element: &[u8]) -> &'static str {
    LISTS[element.iter().copied().map(usize::from).sum::<usize>() % LISTS.len()]
}

fn call_words(host: &mut Host<'_>, words: &[&[u8]]) -> Result<Reply, Error> {
    host.call(&words.iter().copied().collect::<OwnedArgs>().args())
}

fn route(from: &[u8], host: &mut Host<'_>) -> Result<Reply, Error> {
    let mut call = |words: &[&[u8]]| call_words(host, words).or_else(Error::catch);
    let popped = call(&[b"LPOP", from])?;
    if let Reply::Bulk(element) = &popped {
        call(&[b"RPUSH", route_of(element).as_bytes(), element])?;
    }
    Ok(popped)
}

fn swap(a: &[u8], b: &[u8], host: &mut Host<'_>) -> Result<Reply, Error> {
    let values = vec![call_words(host, &[b"GET", a])?, call_words(host, &[b"GET", b])?];
    for (key, value) in [b, a].into_iter().zip(&values) {
        match value {
            Reply::Bulk(value) => call_words(host, &[b"SET", key, value])?,
            _ => call_words(host, &[b"DEL", key])?,
        };
    }
    Ok(Reply::Array(values))
}

/// Runs `script` if it is [`WRITE_PAIR`] or [`READ_PAIR`].
fn run_pair_script(script: &Script, host: &mut Host<'_>) -> Option<Result<Reply, Error>> {
    let words: Vec<_> = script.arguments.iter().map(|word| String::from_utf8_lossy(word)).collect();
    let (string, list) = words.first().map(|name| (format!("{name}-string"), format!("{name}-list")))?;
    let commands = match (str::from_utf8(&script.source).ok()?, &words[1..]) {
        (WRITE_PAIR, [ms]) => vec![
            format!("SET {string} {:0300} PX {ms}", 0),
            format!("RPUSH {list}{}", " element-of-a-pair".repeat(20)),
            format!("PEXPIRE {list} {ms}"),
        ],
        (READ_PAIR, patterns) => (patterns.iter().map(|pattern| format!("KEYS {pattern}")))
            .chain([format!("EXISTS {string}"), format!("LLEN {list}"), format!("GET {string}")])
            .collect(),
        _ => return None,
    };
    let call = |command: &String| host.call(&command.split(' ').collect::<OwnedArgs>().args());
    Some(commands.iter().map(call).collect::<Result<_, _>>().map(Reply::Array))
}

/// Adds `time` to that of the script, which fails if it has taken too long.
fn spend(host: &mut Host<'_>, time: Duration) -> Result<(), Error> {
    host.time_used += time;
    if host.time_used <= time_max(host) {
        return Ok(());
    }
    let limit = Limit::ScriptTime;
    Err(Error::exceeds(limit, format!("the script took too long ({limit}); nothing was written")).aborting())
}

fn time_max(host: &Host<'_>) -> Duration {
    host.allowance().map_or(SCRIPT_TIME_MAX, Allowance::time_left)
}

/// Like `redis.call`, an error of the command ends the script. It aborts it too, so that it leaves no job half moved.
fn timed_call(host: &mut Host<'_>, words: &[&[u8]]) -> Result<Reply, Error> {
    spend(host, COMMAND_TIME)?;
    call_words(host, words).map_err(Error::aborting)
}

fn move_all(host: &mut Host<'_>, from: &[u8], to: &[u8]) -> Result<Reply, Error> {
    let mut moved = 0;
    while let Reply::Bulk(element) = timed_call(host, &[b"LPOP", from])? {
        timed_call(host, &[b"RPUSH", to, &element])?;
        moved += 1;
    }
    Ok(Reply::Integer(moved))
}

fn finish(host: &mut Host<'_>, [active, finished, job, most]: &[Bytes; 4]) -> Result<Reply, Error> {
    if timed_call(host, &[b"LREM", active, b"1", job])? != Reply::Integer(1) {
        return Ok(Reply::Integer(0));
    }
    let Reply::Integer(count) = timed_call(host, &[b"RPUSH", finished, job])? else {
        unreachable!("a push returns a length")
    };
    let most = String::from_utf8_lossy(most).parse().expect("workers send a number here");
    let kept = finished_kept(count as usize, most);
    for _ in kept..count as usize {
        timed_call(host, &[b"LPOP", finished])?;
    }
    timed_call(host, &[b"LLEN", finished])
}

/// Runs `script` if it is one of those that take time.
fn run_timed_script(script: &Script, host: &mut Host<'_>) -> Option<Result<Reply, Error>> {
    Some(match (str::from_utf8(&script.source).ok()?, &script.arguments[..]) {
        (MOVE_ALL, [from, to]) => move_all(host, from, to),
        (FINISH, arguments) => finish(host, arguments.try_into().ok()?),
        (REQUIRE, [key, ..]) => timed_call(host, &[b"GET", key])
            .and_then(|value| if value == Reply::Null { Err("no such key".into()) } else { Ok(value) }),
        (FLOOD, [key]) => loop {
            if let Err(error) = timed_call(host, &[b"RPUSH", key, FLOOD_ELEMENT]) {
                break Err(error);
            }
        },
        (SPIN, [key]) => timed_call(host, &[b"RPUSH", key, b"spin"])
            .and_then(|length| spend(host, time_max(host)).map(|()| length)),
        _ => return None,
    })
}

#[derive(Debug)]
pub(crate) struct ListScripts;

impl Interpreter for ListScripts {
    fn run(&mut self, script: &Script, host: &mut Host<'_>) -> Result<Reply, Error> {
        if let Some(result) = run_timed_script(script, host).or_else(|| run_pair_script(script, host)) {
            return result;
        }
        if script.source.starts_with(ROUTE.as_bytes()) {
            let reply = route(&script.arguments[0], host)?;
            let aborted = || Error::from("a limit was hit").aborting();
            return if script.source == ROUTE { Ok(reply) } else { Err(aborted()) };
        }
        if script.source == SWAP {
            return swap(&script.arguments[0], &script.arguments[1], host);
        }
        if script.source == SORTED_KEYS {
            let mut reply = call_words(host, &[b"KEYS", &script.arguments[0]]).or_else(Error::catch)?;
            if let Reply::Array(keys) = &mut reply {
                keys.sort_by_key(|key| if let Reply::Bulk(name) = key { Some(name.clone()) } else { None });
            }
            return Ok(reply);
        }
        let element = format!("{}:{:x}", String::from_utf8_lossy(&script.arguments.concat()), host.random());
        for command in ["RPUSH", "PUBLISH"] {
            let words: OwnedArgs = [command.as_bytes(), host.key(), element.as_bytes()].into_iter().collect();
            host.call(&words.args()).or_else(Error::catch)?;
        }
        if script.source == PUSH {
            return Ok(Reply::Bulk(element.into()));
        }
        // This is long enough to make the following scripts wait.
        host.time_used += Duration::from_millis(20);
        Err(Error::from("the script took too long").aborting())
    }
}
