//! Runs random commands in a real Redis, and moves what they leave in each way to a node and back.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use libtest_mimic::Failed;
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use quorate_interchange::aof::Commands;
use quorate_test_support::cluster::Cluster;

use super::connection::{Command, Connection};
use super::generator::{KEYS, Keyspace, sequence};
use super::peer::{NOT_INSTALLED, Peer};
use super::{on_key, replies_to};
use crate::endpoints;
use crate::reply::Reply;
use crate::settings::Settings;

/// The expiry and the elements of each key.
type Contents = BTreeMap<Vec<u8>, Vec<String>>;

/// The test. `Ok(Some)` has the reason why it was skipped.
pub fn keys_move_in_and_out(settings: &Settings) -> Result<Option<String>, Failed> {
    let folder = tempfile::tempdir()?;
    let dir = folder.path().to_str().unwrap();
    let logging = [
        ("--dir", dir),
        ("--appendonly", "yes"),
        ("--appendfsync", "no"),
        ("--auto-aof-rewrite-percentage", "0"),
    ];
    let Some(peer) = Peer::start(&logging)? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    run_random_commands(&peer, settings)?;
    let config = endpoints::config(1, "").replace("[[keyspace]]\n", "[[keyspace]]\nserial = true\n");
    // A serial keyspace takes three quarters of this limit, and Redis has strings of up to 1 MiB here.
    let cluster = Cluster::start_config(&config.replace("1MiB", "1536KiB"), 1);
    let (ours, theirs) =
        (&mut Connection::new(&endpoints::first_of(&cluster))?, &mut Connection::new(&peer.addr)?);
    let (expected, log) = (contents(theirs)?, format!("{dir}/appendonlydir"));
    assert!(!expected.is_empty());
    let check = |way: &str, target: &mut Connection| -> Result<(), Failed> {
        let found = contents(target)?;
        for key in expected.keys().chain(found.keys()) {
            assert_eq!(found.get(key), expected.get(key), "{way}: {}", key.escape_ascii());
        }
        succeed(target, &Command::of(&["FLUSHDB"])).map(drop)
    };
    // Redis sends the same commands to its replicas.
    let commands = send_log(&Path::new(&log).join("appendonly.aof.1.incr.aof"), ours)?;
    check("the log at the port", ours)?;
    let import = cluster.kvctl(&["import", &log, "--db", "0", "--rejects", &format!("{dir}/rejects")]);
    assert!(import.stdout.contains("imported") && !import.stdout.contains("rejected"), "{}", import.stderr);
    check("the import of the log", ours)?;

    copy(&expected, theirs, ours)?;
    cluster.kvctl(&["export", &format!("{dir}/dump.rdb")]);
    let second = Peer::start(&[("--dir", dir), ("--sanitize-dump-payload", "yes")])?.ok_or(NOT_INSTALLED)?;
    let back = &mut Connection::new(&second.addr)?;
    cluster.await_that("the snapshot is loaded", || succeed(back, &Command::of(&["DBSIZE"])).is_ok());
    check("the export", back)?;
    copy(&expected, ours, back)?;
    check("DUMP", back)?;
    check("RESTORE", ours)?;
    println!("  Redis {}: {commands} logged commands, {} keys", peer.version, expected.len());
    Ok(None)
}

/// The keys of each sequence get names of their own afterwards, so that all are compared.
fn run_random_commands(peer: &Peer, settings: &Settings) -> Result<(), Failed> {
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &settings.seed.to_le_bytes().repeat(4));
    let (mut runner, strategy) =
        (TestRunner::new_with_rng(Config::default(), rng), sequence(peer, Keyspace::Serial));
    let mut keeper = Connection::new(&peer.addr)?;
    for number in 0..settings.sequences.div_ceil(5) {
        let mut steps = strategy.new_tree(&mut runner)?.current().steps;
        // Quorate does not store the empty key. With `OVERFLOW FAIL`, Redis can create or extend a string without logging that.
        let is_left_out = |it: &Command| {
            it.word(0).starts_with("FLUSH")
                || it.0.get(1).is_some_and(Vec::is_empty)
                || it.0.iter().any(|word| word == b"FAIL")
        };
        steps.retain(|step| !step.commands.iter().any(is_left_out));
        replies_to(&mut Connection::new(&peer.addr)?, &steps, false)?;
        for (at, key) in KEYS.iter().enumerate() {
            keeper.ask(&on_key(&format!("RENAME kept:{number}:{at}"), key))?;
        }
    }
    Ok(())
}

fn send_log(path: &Path, target: &mut Connection) -> Result<usize, Failed> {
    let log = fs::read(path)?;
    let (mut commands, mut count) = (Commands::new(&log[..]), 0);
    target.send_raw(&log)?;
    while let Some((_, words)) = commands.next_command()? {
        without_error(&Command(words), target.receive()?)?;
        count += 1;
    }
    Ok(count)
}

fn copy(keys: &Contents, from: &mut Connection, to: &mut Connection) -> Result<(), Failed> {
    for key in keys.keys() {
        let replies = (from.ask(&on_key("DUMP", key))?, from.ask(&on_key("PEXPIRETIME", key))?);
        let (Reply::Bulk(payload), Reply::Integer(at_ms)) = replies else { panic!("{replies:?}") };
        let mut restore = on_key(&format!("RESTORE {} ABSTTL", at_ms.max(0)), key);
        restore.0.insert(3, payload);
        succeed(to, &restore)?;
    }
    Ok(())
}

fn succeed(server: &mut Connection, command: &Command) -> Result<Reply, Failed> {
    without_error(command, server.ask(command)?)
}

fn without_error(command: &Command, reply: Reply) -> Result<Reply, Failed> {
    let has_error = items(&reply).iter().any(|it| matches!(it, Reply::Error(_)));
    if has_error { Err(format!("{command:?}: {reply}").into()) } else { Ok(reply) }
}

fn items(reply: &Reply) -> Vec<Reply> {
    if let Reply::Array(items) = reply { items.clone() } else { vec![reply.clone()] }
}

fn contents(server: &mut Connection) -> Result<Contents, Failed> {
    let keys = server.scan(&["COUNT".to_owned(), "1000".to_owned()])?;
    Ok(keys.into_iter().map(|key| (key.clone(), content(server, &key))).collect())
}

fn content(server: &mut Connection, key: &[u8]) -> Vec<String> {
    let mut ask = |line: &str| items(&succeed(server, &on_key(line, key)).unwrap());
    let (kind, expiry) = (ask("TYPE").remove(0), ask("PEXPIRETIME").remove(0));
    let Reply::Status(kind) = kind else { panic!("{kind}") };
    let score = |it: &Reply| it.text().unwrap().parse::<f64>().unwrap() + 0.0;
    let mut lines: Vec<String> = match &*kind {
        "hash" => ask("HGETALL").chunks(2).map(|it| format!("{} {}", it[0], it[1])).collect(),
        "set" => ask("SMEMBERS").iter().map(Reply::to_string).collect(),
        // The last digits of a distance depend on the library for mathematics.
        "zset" => ask("ZRANGE 0 -1 WITHSCORES")
            .chunks(2)
            .map(|it| format!("{} {:.10e}", it[0], score(&it[1])))
            .collect(),
        "list" => vec![Reply::Array(ask("LRANGE 0 -1")).to_string()],
        "stream" => stream(server, key),
        _ => match ask("GET").remove(0) {
            // Only Redis stores a count in the header.
            Reply::Bulk(bytes) if bytes.starts_with(b"HYLL") => vec![bytes[16..].escape_ascii().to_string()],
            value => vec![value.to_string()],
        },
    };
    lines.sort_unstable();
    lines.push(format!("{kind} {expiry}"));
    lines
}

/// Its entries, its groups, and the owners of the pending entries. An import drops those whose entry is deleted.
fn stream(server: &mut Connection, key: &[u8]) -> Vec<String> {
    let mut ask = |words: &[&[u8]]| {
        items(&succeed(server, &Command(words.iter().map(|it| it.to_vec()).collect())).unwrap())
    };
    let entries = ask(&[b"XREVRANGE", key, b"+", b"-"]);
    let mut lines: Vec<_> = entries.iter().map(Reply::to_string).collect();
    for group in ask(&[b"XINFO", b"GROUPS", key]).iter().map(items) {
        let [_, Reply::Bulk(name), _, _, _, _, _, last_delivered, ..] = &group[..] else {
            panic!("{group:?}")
        };
        lines.push(format!("group {} {last_delivered}", group[1]));
        let pending = ask(&[b"XPENDING", key, name, b"-", b"+", b"1000"]);
        let existing =
            pending.iter().map(items).filter(|it| entries.iter().any(|entry| items(entry)[0] == it[0]));
        lines.extend(existing.map(|it| format!("pending {} {} {}", group[1], it[0], it[1])));
    }
    lines
}
