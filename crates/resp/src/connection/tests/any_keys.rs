//! Commands on several keys of an ordinary keyspace: which requests they take, and their order.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_commands::transaction_too_large;
use quorate_types::{KeyspacePolicy, Level, Limit, Mono, ReadRepairPolicy, Refusal};
use quorate_wire::{Executed, RequestBody, ResponseBody};

use super::node::TestClient;

const OLD_MS: u64 = 16_000;

/// A letter for the kind of a request: `T` is a transaction, and `p` a program on one key.
fn kind(body: &RequestBody) -> char {
    match body {
        RequestBody::Program { program, .. } if program.any_keys.is_some() => 'T',
        RequestBody::Program { .. } => 'p',
        RequestBody::Get { .. } | RequestBody::CausalGet { .. } => 'g',
        RequestBody::Exists { .. } => 'e',
        RequestBody::Put { .. } => 's',
        RequestBody::Delete { .. } => 'd',
        RequestBody::Change { .. } => 'c',
        _ => '?',
    }
}

fn waiting(client: &TestClient) -> String {
    client.waiting.iter().map(|request| kind(&request.body)).collect()
}

fn send(client: &mut TestClient, commands: &str) {
    client.sends((commands.replace("; ", "\r\n") + "\r\n").into());
}

/// Answers all requests in order. Returns their kinds and the replies, with blanks for line ends.
fn finish(client: &mut TestClient) -> String {
    let mut kinds = String::new();
    while let Some(request) = client.waiting.front() {
        kinds.push(kind(&request.body));
        client.answer(0);
    }
    format!("{kinds}: {}", client.output().replace("+QUEUED\r\n", "").trim_end().replace("\r\n", " "))
}

fn run(client: &mut TestClient, commands: &str) -> String {
    send(client, commands);
    finish(client)
}

fn with_keys(age_ms: u64) -> TestClient {
    let mut client = TestClient::with_transactions();
    client.set_by_other("a", "1", age_ms);
    client.set_by_other("b", "2", OLD_MS);
    client
}

#[test]
fn only_what_uses_several_keys_is_a_transaction() {
    for (commands, expected) in [
        ("MSET a 3 c 4", "T: +OK"),
        ("MSET a 3 a 4", "ss: +OK"),
        ("DEL a b c", "T: :2"),
        ("RENAME a c", "T: +OK"),
        ("MSETNX a 3 c 4", "T: :0"),
        ("MULTI; INCR a; INCR b; EXEC", "T: +OK *2 :2 :3"),
        ("MULTI; INCR a; EXPIRE a 9; EXEC", "p: +OK *2 :2 :1"),
        ("MULTI; RENAME a a; EXEC", "T: +OK *1 +OK"),
        ("MULTI; PING; EXEC", ": +OK *1 +PONG"),
        ("WATCH a; MULTI; INCR a; EXEC", "gp: +OK +OK *1 :2"),
        ("WATCH a; MULTI; INCR b; EXEC", "gT: +OK +OK *1 :3"),
        ("WATCH a b; MULTI; INCR a; EXEC", "TT: +OK +OK *1 :2"),
        ("MULTI; INCR a; EVAL s 1 a a; EXEC", "p: +OK *2 :2 :3"),
        ("MULTI; INCR a; EVAL s 1 b b; EXEC", "T: +OK *2 :2 :3"),
        ("KV.CONSISTENCY READ ONE WRITE ONE; MSET a 3 c 4; MGET a c", "ssgg: +OK +OK *2 $1 3 $1 4"),
        ("KV.CONSISTENCY WRITE ALL; DEL a b", "eeT: +OK :2"),
    ] {
        assert_eq!(run(&mut with_keys(0), commands), expected, "{commands}");
    }
}

#[test]
fn blocking_commands_and_streams_need_a_serial_keyspace() {
    for command in ["BLPOP a b 1", "XADD s * f v", "MULTI; SET a 1; XLEN s; EXEC"] {
        let replies = run(&mut with_keys(0), command);
        assert!(replies.starts_with(": ") && replies.contains("--serial"), "{replies}");
    }
    assert!(TestClient::new().call("SMOVE a b m").contains("upgrade finish"));
}

#[test]
fn a_change_of_any_watched_key_fails_the_transaction() {
    for watch in ["WATCH a b", "WATCH a; WATCH b", "WATCH b c; WATCH a", "WATCH a"] {
        let mut client = with_keys(0);
        run(&mut client, watch);
        client.set_by_other("a", "9", 0);
        assert_eq!(run(&mut client, "MULTI; INCR b; EXEC"), "T: +OK *-1", "{watch}");
        assert_eq!(run(&mut client, "MULTI; INCR b; INCR c; EXEC"), "T: +OK *2 :3 :1", "{watch}");
    }
}

#[test]
fn keys_are_read_twice_only_if_one_is_recent() {
    let values = "*3 $1 1 $1 2 $-1";
    assert_eq!(run(&mut with_keys(OLD_MS), "MGET a b c"), format!("ggg: {values}"));
    assert_eq!(run(&mut with_keys(14_000), "MGET a b c"), format!("gggeee: {values}"));
    assert_eq!(run(&mut with_keys(14_000), "EXISTS a b a"), "eeeeee: :3");
    let linearizable = "KV.CONSISTENCY READ LINEARIZABLE; MGET a b c";
    assert_eq!(run(&mut with_keys(OLD_MS), linearizable), format!("gggeee: +OK {values}"));

    let mut client = with_keys(OLD_MS);
    let policy = KeyspacePolicy { read_repair: ReadRepairPolicy::Off, ..KeyspacePolicy::default() };
    client.connection.set_policy(Some(policy));
    assert_eq!(run(&mut client, "MGET a b c"), format!("T: {values}"));
    assert_eq!(client.connection.memory_bytes(), 0);
}

/// A client whose `MGET a b` has read `a` before a write of both keys.
fn with_torn_read() -> TestClient {
    let mut client = with_keys(OLD_MS);
    send(&mut client, "MGET a b");
    client.answer(0);
    client.set_by_other("a", "3", 0);
    client.set_by_other("b", "4", 0);
    client
}

#[test]
fn a_read_whose_keys_change_becomes_a_transaction() {
    let mut client = with_torn_read();
    assert_eq!(finish(&mut client), "geeT: *2 $1 3 $1 4");
    assert_eq!(client.connection.memory_bytes(), 0);
}

#[test]
fn a_torn_read_that_is_too_large_for_a_transaction_is_refused() {
    let mut client = with_torn_read();
    (0..3).for_each(|_| client.answer(0));
    client.answer_with(too_large());
    let reply = finish(&mut client);
    assert!(reply.starts_with(": -") && reply.contains("transaction_size_max"), "{reply}");
}

#[test]
fn a_missing_key_is_not_trusted_after_a_purge() {
    let (mut client, purges) = (with_keys(OLD_MS), std::sync::Arc::<crate::PurgeHorizon>::default());
    client.connection.set_purges(purges.clone());
    send(&mut client, "MGET a c");
    client.passes(1_000);
    purges.raise(Mono(1));
    assert_eq!(finish(&mut client), "ggT: *2 $1 1 $-1");
}

#[test]
fn reads_of_the_same_keys_overlap_and_the_later_returns_nothing_older() {
    let mut client = with_keys(OLD_MS);
    send(&mut client, "MGET a b; MGET a b; SET a 5");
    assert_eq!(waiting(&client), "gggg");
    client.answer(3);
    client.answer(2);
    client.set_by_other("a", "3", 0);
    assert_eq!(finish(&mut client), "ggeeeeTs: *2 $1 3 $1 2 *2 $1 3 $1 2 +OK");
}

fn too_large() -> ResponseBody {
    ResponseBody::Executed(Box::new(Executed::new(transaction_too_large().into(), false, None)))
}

#[test]
fn a_deletion_runs_key_by_key_if_its_transaction_is_refused() {
    for refusal in
        [too_large(), ResponseBody::refused(Refusal::DiskFull), ResponseBody::refused(Refusal::MemoryFull)]
    {
        for (commands, expected) in [
            ("DEL a b c; GET a", "cccg: :2 $-1"),
            ("MULTI; DEL a c; PING; UNLINK b a; EXEC; GET a", "pppg: +OK *3 :1 +PONG :1 $-1"),
            ("MULTI; DEL a; GETDEL b; EXEC", ": +OK -"),
            ("MSET a 1 b 2", ": -"),
        ] {
            let mut client = with_keys(0);
            send(&mut client, commands);
            client.answer_with(refusal.clone());
            let replies = finish(&mut client);
            assert!(replies.starts_with(expected), "{commands}: {replies}");
        }
    }
}

#[test]
fn very_many_keys_are_deleted_key_by_key_and_read_in_parts() {
    let keys: Vec<String> = (0..2_000).map(|key| format!("k{key}")).collect();
    let (mut client, keys) = (with_keys(0), keys.join(" "));
    assert_eq!(run(&mut client, &format!("EXISTS a {keys}")), "e".repeat(4_002) + ": :1");
    assert_eq!(run(&mut client, &format!("DEL a {keys}")), "c".repeat(2_001) + ": :1");
    assert_eq!(run(&mut client, &format!("MULTI; DEL b {keys}; EXEC")), "p".repeat(2_001) + ": +OK *1 :1");
}

#[test]
fn too_large_an_mset_is_refused_before_anything_is_sent() {
    let pair = |key| format!("$3\r\nk{key}\r\n$1000000\r\n{}\r\n", "v".repeat(1_000_000));
    let mut client = with_keys(0);
    client.sends(format!("*35\r\n$4\r\nMSET\r\n{}", (10..27).map(pair).collect::<String>()).into());
    let reply = finish(&mut client);
    assert!(reply.starts_with(": -UNSUPPORTED ") && reply.contains("pipeline SET"), "{reply}");
    assert_eq!(client.hits(Limit::TransactionSize), 1);
}

#[test]
fn mset_runs_key_by_key_until_the_cluster_is_founded() {
    let mut client = with_keys(0);
    send(&mut client, "MSET a 3 b 4; GET a");
    client.answer_with(ResponseBody::refused(Refusal::NotUpgraded {
        what: String::new(),
        member: "n2".into(),
    }));
    assert_eq!(finish(&mut client), "ssg: +OK $1 3");
}

#[test]
fn transactions_wait_only_for_commands_on_their_keys() {
    let mut client = with_keys(0);
    send(&mut client, "SET a 3; MSET a 4 b 5; MSET c 6 d 7; GET b; GET e");
    assert_eq!(waiting(&client), "sTg");
    assert_eq!(finish(&mut client), "sTgTg: +OK +OK +OK $1 5 $-1");
}

#[test]
fn a_script_that_uses_a_second_key_becomes_a_transaction_and_runs_alone_unless_it_shows_its_keys() {
    let mut client = with_keys(0);
    assert_eq!(run(&mut client, "EVAL redis,all 2 a b; GET a"), "pppTg: :2 $1 2");
    send(&mut client, "SET c 7; EVAL redis,all 0 c d; GET d");
    assert_eq!(waiting(&client), "s");
    assert_eq!(finish(&mut client), "sTg: +OK :8 $1 1");

    let declaring = |keys| format!("EVAL all 2 {keys}");
    run(&mut client, &declaring("a b"));
    send(&mut client, &[declaring("a b"), declaring("c d"), declaring("a e")].join("; "));
    assert_eq!(waiting(&client), "TT", "its source shows that it uses no other keys");

    let mut client = with_keys(0);
    run(&mut client, "WATCH a; MULTI; EVAL redis,all 1 a b a");
    client.set_by_other("a", "9", 0);
    assert_eq!(run(&mut client, "EXEC"), "pT: *-1");
}

#[test]
fn wait_checks_the_keys_of_a_transaction_whose_level_is_that_of_the_connection() {
    let mut client = with_keys(0);
    send(&mut client, "KV.CONSISTENCY WRITE TWO; MSET a 3 b 4; WAIT 2 0");
    let RequestBody::Program { program, .. } = &client.waiting[0].body else { panic!("no program") };
    assert_eq!(program.any_keys.unwrap().level, Some(Level::Two));
    assert_eq!(finish(&mut client), "Tgg??: +OK +OK :2");
}

const COMMANDS: &str = "SET X N; GET X; INCR X; DEL X; MSET X N Y N; MGET X Y; MGET X Y X; EXISTS X Y; DEL X Y; \
    RENAME X Y; MULTI|INCR X|GET Y|EXEC; MULTI|DEL X|DEL Y|EXEC; EVAL redis,all 2 X Y; EVAL all 2 X Y; \
    WATCH X Y|MULTI|SET X N|EXEC; KV.CONSISTENCY READ ONE; KV.CONSISTENCY READ QUORUM";

proptest! {
    #[test]
    fn a_pipeline_has_the_replies_of_single_commands_in_whatever_order_its_requests_are_answered(
        commands in prop::collection::vec(
            (prop::sample::select(COMMANDS.split("; ").collect::<Vec<_>>()), 0..4, 1..4),
            1..60,
        ),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 100),
    ) {
        let lines: Vec<String> = commands.iter().zip(0..).flat_map(|((command, first, distance), number)| {
            command.split('|').map(move |line| {
                let word = |word: &str| match word {
                    "X" => format!("k{first}"),
                    "Y" => format!("k{}", (first + distance) % 4),
                    "N" => format!("{number}"),
                    _ => word.to_owned(),
                };
                line.split(' ').map(word).collect::<Vec<_>>().join(" ")
            })
        }).collect();
        let mut single = TestClient::with_transactions();
        let expected: String = lines.iter().map(|line| single.call(line)).collect();

        let (mut client, mut picks) = (TestClient::with_transactions(), picks.iter().cycle());
        client.sends(Bytes::from(lines.join("\r\n") + "\r\n"));
        while !client.waiting.is_empty() {
            client.answer(picks.next().unwrap().index(client.waiting.len()));
        }
        prop_assert_eq!(client.output(), expected);
        prop_assert_eq!(client.connection.memory_bytes(), 0);
    }
}
