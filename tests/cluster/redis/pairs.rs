//! Races every pair of commands on one key through two nodes.
//!
//! An outcome must be that of one of the two orders, which the crate `commands` computes. `tests/clients` compares that with Redis.

use quorate_commands::{KeyState, OwnedArgs, Reply, call};

use super::{Client, start};

/// `K` stands for the key, and `N` for a digit that differs between the two clients. Times are absolute, so that they are exact.
const COMMANDS: [&str; 21] = [
    "SET K N",
    "SET K N EXAT 410000000N",
    "SET K N KEEPTTL",
    "SET K N NX",
    "SET K N XX GET",
    "GET K",
    "GETDEL K",
    "GETEX K EXAT 420000000N",
    "GETEX K PERSIST",
    "GETEX K PXAT 1",
    "DEL K",
    "UNLINK K",
    "PERSIST K",
    "EXPIRE K 0",
    "PEXPIREAT K 1",
    "EXPIREAT K 430000000N",
    "EXPIREAT K 440000000N NX",
    "EXPIREAT K 450000000N GT",
    "INCRBY K N",
    "APPEND K N",
    "HSET K f N",
];
/// The key expires, stays for ever, or is missing.
const STARTS: [&str; 3] = ["SET K 7 EXAT 4000000000", "SET K 7", "DEL K"];
const OBSERVATIONS: [&str; 2] = ["GET K", "EXPIRETIME K"];

/// A command on the key that it is given.
fn on(command: &str, key: &str, digit: &str) -> String {
    let word = |word: &str| match word.strip_suffix('N') {
        _ if word == "K" => key.to_owned(),
        Some(number) if number.bytes().all(|byte| byte.is_ascii_digit()) => format!("{number}{digit}"),
        _ => word.to_owned(),
    };
    command.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// The replies to `commands` on a new key, in the notation of [`Client::reply`].
fn replies_in_order(commands: [&str; 5]) -> [String; 5] {
    let mut key = KeyState { wall_ms: 1_000, value_bytes_max: 1_000, ..KeyState::default() };
    commands.map(|command| match call(&command.split(' ').collect::<OwnedArgs>().args(), &mut key) {
        Reply::Null => "$-1".to_owned(),
        Reply::Status(text) => format!("+{text}"),
        Reply::Error(text) => format!("-{text}"),
        Reply::Integer(number) => format!(":{number}"),
        Reply::Bulk(text) => String::from_utf8_lossy(&text).into_owned(),
        other => panic!("{command} replies {other:?}"),
    })
}

/// Two commands on a key of their own.
struct Pair {
    /// The command before them, the two, and those that show the value and the expiry after them.
    commands: [String; 5],
    replies: [String; 5],
}

impl Pair {
    fn new(start: &str, one: &str, other: &str) -> Pair {
        let key = format!("{start}|{one}|{other}").replace(' ', "_");
        let [value, expiry] = OBSERVATIONS;
        let commands = [(start, "0"), (one, "1"), (other, "2"), (value, "0"), (expiry, "0")];
        Pair {
            commands: commands.map(|(command, digit)| on(command, &key, digit)),
            replies: Default::default(),
        }
    }

    fn has_an_order(&self) -> bool {
        let [start, one, other, value, expiry] = self.commands.each_ref().map(String::as_str);
        let mut backwards = replies_in_order([start, other, one, value, expiry]);
        backwards.swap(1, 2);
        [replies_in_order([start, one, other, value, expiry]), backwards].contains(&self.replies)
    }
}

/// Sends these `steps` of all `pairs` at the same time, each through another client.
fn run(clients: &mut [Client], pairs: &mut [Pair], steps: &[usize]) {
    for (client, step) in clients.iter_mut().zip(steps) {
        client.send(&pairs.iter().map(|pair| &*pair.commands[*step]).collect::<Vec<_>>().join("; "));
    }
    for (client, step) in clients.iter_mut().zip(steps) {
        for pair in pairs.iter_mut() {
            pair.replies[*step] = client.reply();
        }
    }
}

#[test]
fn two_commands_on_one_key_take_effect_in_one_of_their_two_orders() {
    let cluster = start(3, "[limits]\nrequest_deadline = \"30s\"\n");
    cluster.await_members(&[1, 2, 3]);
    let mut clients = [1, 2, 3].map(|k| Client::at(&cluster, k));
    let mut pairs = Vec::new();
    for start in &STARTS[..if all_tests::enabled!() { 3 } else { 1 }] {
        for (at, one) in COMMANDS.iter().enumerate() {
            pairs.extend(COMMANDS[at..].iter().map(|other| Pair::new(start, one, other)));
        }
    }
    run(&mut clients[2..], &mut pairs, &[0]);
    // In longer pipelines, one client would get ahead of the other.
    for some in pairs.chunks_mut(16) {
        run(&mut clients, some, &[1, 2]);
    }
    run(&mut clients[1..], &mut pairs, &[3, 4]);
    let describe = |pair: &Pair| format!("{}: {:?}", pair.commands[3], pair.replies);
    let wrong: Vec<_> = pairs.iter().filter(|pair| !pair.has_an_order()).map(describe).collect();
    assert!(wrong.is_empty(), "{} outcomes are those of no order:\n{}", wrong.len(), wrong.join("\n"));
}
