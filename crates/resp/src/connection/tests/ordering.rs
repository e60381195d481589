//! The order of replies and of commands on one key.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_types::{KeyspacePolicy, Level, ReadOutcome};
use quorate_wire::ResponseBody;

use super::node::{Failure, TestClient};
use crate::Limits;

#[test]
fn a_get_behind_a_set_in_one_pipeline_sees_it_and_others_go_on() {
    let mut client = TestClient::new();
    client.sends("SET k 1\r\nGET k\r\nGET other\r\nSET k 2\r\nGET k\r\n".into());
    assert_eq!(client.waiting.len(), 2, "the set, and the get of the other key");
    client.answer_all();
    assert_eq!(client.output(), "+OK\r\n$1\r\n1\r\n$-1\r\n+OK\r\n$1\r\n2\r\n");
}

#[test]
fn reads_of_a_key_share_a_request_only_if_it_is_sent_after_they_arrived() {
    let mut client = TestClient::new();
    client.call("SET k old");
    client.sends("GET k\r\nSTRLEN k\r\nMGET k k\r\n".into());
    client.sends("GET k\r\n".into());
    client.sends("STRLEN k\r\nKV.GET k LEVEL ALL\r\n".into());
    assert_eq!(client.waiting.len(), 1);
    client.answer(0);
    assert_eq!(client.output(), "$3\r\nold\r\n:3\r\n*2\r\n$3\r\nold\r\n$3\r\nold\r\n");
    assert_eq!(client.waiting.len(), 1);
    client.answer_with(ResponseBody::Read(ReadOutcome::NotFound { expired: None }));
    assert_eq!(client.output(), "$-1\r\n:0\r\n");
    assert_eq!(client.waiting.len(), 1, "another level needs a request of its own");
}

#[test]
fn a_command_of_two_requests_keeps_its_key_from_the_first_to_the_last() {
    let mut client = TestClient::new();
    client.call("SET k v");
    client.sends("DEL k\r\nGET k\r\n".into());
    assert_eq!(client.waiting.len(), 1);
    client.answer(0);
    assert_eq!(client.waiting.len(), 1, "the delete follows the read, the get still waits");
    client.answer_all();
    assert_eq!(client.output(), ":1\r\n$-1\r\n");
}

#[test]
fn a_flush_deletes_what_was_written_before_it_in_a_pipeline_and_nothing_behind_it() {
    for flush in ["FLUSHALL", "FLUSHDB ASYNC", "flushall sync"] {
        let mut client = TestClient::new();
        client.sends(format!("SET a 1\r\nSET b 1\r\n{flush}\r\nSET a 2\r\nGET a\r\nGET b\r\n").into());
        assert_eq!(client.waiting.len(), 2, "it waits for those before it");
        client.answer(0);
        client.answer(0);
        assert_eq!(client.waiting.len(), 1, "and those behind it wait for it");
        client.answer_all();
        assert_eq!(client.output(), "+OK\r\n+OK\r\n+OK\r\n+OK\r\n$1\r\n2\r\n$-1\r\n", "{flush}");
    }
    let mut client = TestClient::new();
    assert_eq!(client.call("FLUSHALL NOW"), "-ERR syntax error\r\n");
    assert_eq!(client.call("FLUSHDB SYNC ASYNC"), "-ERR syntax error\r\n");
}

#[test]
fn a_reply_that_is_known_at_once_waits_for_those_before_it() {
    let mut client = TestClient::new();
    client.sends("GET k\r\nPING\r\nHELLO 3\r\nGET k\r\nQUIT\r\nPING\r\n".into());
    assert_eq!(client.output(), "");
    assert!(!client.connection.wants_bytes(), "nothing is executed behind QUIT");
    client.answer_all();
    let output = client.output();
    assert!(output.starts_with("$-1\r\n+PONG\r\n%7\r\n"), "the first in RESP2: {output}");
    assert!(output.ends_with("_\r\n+OK\r\n"), "the last in RESP3, and no PONG behind QUIT: {output}");
    assert!(client.connection.is_over());
}

#[test]
fn a_full_pipeline_takes_nothing_more_until_something_is_answered() {
    let mut client = TestClient::with(Limits { pipeline_max: 3, ..Limits::default() }, None);
    client.sends("GET a\r\nGET b\r\nGET c\r\nGET d\r\nGET e\r\n".into());
    assert_eq!(client.waiting.len(), 3);
    assert!(client.connection.is_paused());
    client.answer(0);
    assert_eq!(client.waiting.len(), 3, "the fourth has begun");
    client.sends("GET f\r\n".into());
    client.answer_all();
    assert_eq!(client.output(), "$-1\r\n".repeat(6));
    assert!(!client.connection.is_paused());
}

#[test]
fn a_client_that_sends_no_more_gets_all_replies_and_then_the_end() {
    let mut client = TestClient::with(Limits { pipeline_max: 2, ..Limits::default() }, None);
    client.sends("SET k 1\r\nGET k\r\nSET k 2\r\nGET k\r\nGET half".into());
    client.finishes();
    assert!(!client.connection.wants_bytes() && !client.connection.is_over());
    client.answer_all();
    assert_eq!(client.output(), "+OK\r\n$1\r\n1\r\n+OK\r\n$1\r\n2\r\n", "half a command is none");
    assert!(client.connection.is_over());
    let mut silent = TestClient::new();
    silent.finishes();
    assert!(silent.connection.is_over(), "there is nothing to wait for");
}

#[test]
fn replies_that_are_not_taken_stop_the_commands_behind_them() {
    let mut client = TestClient::with(Limits { output_pause_bytes: 10, ..Limits::default() }, None);
    client.sends(Bytes::from("PING\r\n".repeat(5)));
    assert_eq!(client.output(), "+PONG\r\n".repeat(2), "two are more than ten bytes");
    assert_eq!(client.output(), "+PONG\r\n".repeat(2));
    assert_eq!(client.output(), "+PONG\r\n");
}

#[test]
fn writes_that_wait_for_one_key_are_sent_as_one_request() {
    let numbers = ":1\r\n:2\r\n:3\r\n:4\r\n";
    for (command, replies) in [("INCR k", numbers), ("RPUSH k v", numbers), ("SET k v", &"+OK\r\n".repeat(4))]
    {
        let mut client = TestClient::new();
        assert_eq!(client.call(&[command; 4].join("\r\n")), replies);
        assert_eq!(client.asked, if command == "SET k v" { 2 } else { 1 }, "{command}");
    }
}

#[test]
fn all_joined_puts_share_an_unknown_outcome_and_only_the_last_has_its_version() {
    let mut client = TestClient::new();
    client.fail_writes(Failure::Indeterminate);
    let replies = client.call("SET k 1\r\nSET k 2\r\nSET k 3");
    assert!(replies.lines().all(|reply| reply.starts_with("-WRITETIMEOUT ")), "{replies}");
    let have_versions: Vec<bool> = replies.lines().map(|reply| !reply.contains("version=unknown")).collect();
    assert_eq!((have_versions, client.asked), (vec![true, false, true], 2));
}

#[test]
fn joined_commands_that_fail_together_are_sent_alone() {
    let mut client = TestClient::new();
    let replies = client.call("RPUSH k v\r\nINCR k\r\nSET k 5 XX\r\nINCR k");
    assert!(replies.starts_with(":1\r\n-WRONGTYPE ") && replies.ends_with("\n+OK\r\n:6\r\n"), "{replies}");
    assert_eq!(client.asked, 5);
}

fn client_at(read_level: Level, write_level: Level) -> TestClient {
    let mut client = TestClient::new();
    client.connection.set_policy(Some(KeyspacePolicy {
        read_level,
        write_level,
        ..KeyspacePolicy::default()
    }));
    client
}

fn quorum_client() -> TestClient {
    client_at(Level::Quorum, Level::Quorum)
}

#[test]
fn a_write_takes_along_the_removals_and_expiries_of_its_packet() {
    for (commands, replies, requests) in [
        ("HSET k f v; EXPIRE k 9", ":1 :1", 1),
        ("HSET k f v; EXPIRE k 9 NX; EXPIRE k 5 GT", ":1 :1 :0", 1),
        ("INCR k; PEXPIRE k -1; EXPIRE k 9; INCR k", ":1 :1 :0 :1", 1),
        ("LPUSH k a b; LTRIM k 0 0", ":2 +OK", 1),
        ("ZREMRANGEBYSCORE k 0 1; ZADD k 2 m; EXPIRE k 9", ":0 :1 :1", 1),
        ("SADD k m; SREM k m; EXPIRE k 9", ":1 :1 :0", 1),
        ("SADD a m; SADD b m; EXPIRE a 9; EXPIRE b 9", ":1 :1 :1 :1", 2),
        ("SET k v; EXPIRE k 9", "+OK :1", 2),
        ("EXPIRE k 9; INCR k", ":0 :1", 1),
        ("LPUSH k a; LPOP k", ":1 $1 a", 2),
    ] {
        let mut client = quorum_client();
        let output = client.call(&commands.replace("; ", "\r\n")).replace("\r\n", " ");
        assert_eq!((output.trim_end(), client.asked), (replies, requests), "{commands}");
    }
}

#[test]
fn a_pipeline_that_exceeds_the_read_window_still_joins_most_expiries() {
    let mut client = quorum_client();
    let pairs: Vec<_> = (0..1_000).map(|key| format!("HSET k{key} f v\r\nEXPIRE k{key} 9")).collect();
    assert_eq!(client.call(&pairs.join("\r\n")), ":1\r\n".repeat(2_000));
    assert!(client.asked < 1_100, "{}", client.asked);
}

#[test]
fn an_expiry_whose_level_exceeds_a_majority_is_sent_alone() {
    use Level::{All, One};
    for (read, write, requests) in [(One, One, 1), (One, All, 2), (All, One, 2)] {
        let mut client = client_at(read, write);
        assert_eq!(client.call("INCR k\r\nEXPIRE k 9"), ":1\r\n:1\r\n");
        assert_eq!(client.asked, requests, "{read:?}, {write:?}");
    }
}

#[test]
fn a_joined_expiry_shares_an_unknown_outcome_but_not_a_refusal() {
    for (failure, second, requests) in [
        (Failure::Indeterminate, "-WRITETIMEOUT ", 1),
        (Failure::Unavailable, ":0", 3),
        (Failure::TimedOut, ":0", 2),
    ] {
        let mut client = quorum_client();
        client.fail_writes(failure);
        let replies = client.call("HSET k f v\r\nEXPIRE k 9");
        assert!(replies.starts_with('-') && replies.lines().nth(1).unwrap().starts_with(second), "{replies}");
        assert_eq!(client.asked, requests);
    }
}

/// Writes of all types, of which many fail, empty the key or end its life.
const WRITES: &str = "HSET k f v; HSETNX k f w; HINCRBY k f 1; HDEL k f; SADD k m; SREM k m; RPUSH k a b; LPUSHX k a; LREM k 0 a; \
    LTRIM k 1 0; LSET k 9 a; LPOP k; ZADD k 1 m; ZADD k x m; ZREM k m; ZREMRANGEBYSCORE k 0 1; ZREMRANGEBYRANK k x 1; PFADD k a; \
    INCR k; APPEND k x; SET k 1 NX; SET k 2; GETBIT k 2; SETRANGE k 1048576 x; DEL k; PERSIST k; EXPIRE k 50; EXPIRE k 0; \
    EXPIRE k -1; PEXPIRE k 7; EXPIREAT k 1; EXPIREAT k -1 LT; PEXPIREAT k 9223372036854775807; PEXPIRE k 9000000000000000000; \
    EXPIRE k 60 NX; EXPIRE k 40 XX; EXPIRE k 55 GT; EXPIRE k 45 LT; EXPIRE k 30 XX LT; EXPIRE k x";

proptest! {
    #[test]
    fn joined_writes_have_the_replies_and_the_effect_of_single_ones(
        packets in prop::collection::vec(prop::collection::vec(prop::sample::select(WRITES.split("; ").collect::<Vec<_>>()), 2..7), 6),
    ) {
        let state = "PEXPIRETIME k\r\nGET k\r\nHGETALL k\r\nSMEMBERS k\r\nLRANGE k 0 -1\r\nZRANGE k 0 -1 WITHSCORES";
        let (mut joined, mut single) = (quorum_client(), quorum_client());
        for packet in packets {
            let expected: String = packet.iter().map(|command| single.call(command)).collect();
            prop_assert_eq!(joined.call(&packet.join("\r\n")), expected);
            prop_assert_eq!(joined.call(state), single.call(state));
        }
    }

    /// Whatever the order of the answers, each connection sees its own writes, in order.
    #[test]
    fn replies_are_those_of_a_map_that_is_asked_one_by_one(
        commands in prop::collection::vec((0u8..12, prop_oneof![4 => Just(0), 1 => 0u8..4], 0u8..10), 1..60),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 400),
        cuts in prop::collection::vec(1usize..40, 1..40),
    ) {
        let said: Vec<String> = commands.iter().map(|(what, key, value)| match what {
            2 | 3 => format!("INCRBY k{key} {value}\r\n"),
            4 => format!("APPEND k{key} x\r\n"),
            5 => format!("SET k{key} {value} XX\r\n"),
            6 | 7 => format!("RPUSH k{key} {value}\r\n"),
            8 => format!("SET k{key} {value} EX 100\r\n"),
            9 => format!("SET k{key} {value} KEEPTTL\r\nTTL k{key}\r\n"),
            0 | 10 => format!("SET k{key} {value}\r\n"),
            1 => format!("GET k{key}\r\nMGET k{key} k0\r\nEXISTS k{key}\r\n"),
            _ => format!("DEL k{key} k{}\r\n", (key + 1) % 4),
        }).collect();
        let mut expected = TestClient::new();
        let expected: String = said.iter().map(|line| expected.call(line.trim_end())).collect();

        let (mut client, mut picks, mut output) = (TestClient::new(), picks.iter(), String::new());
        let (all, mut at, mut cuts) = (Bytes::from(said.concat()), 0, cuts.iter().cycle());
        while at < all.len() || !client.waiting.is_empty() {
            let end = (at + cuts.next().unwrap()).min(all.len());
            client.sends(all.slice(at..end));
            at = end;
            if !client.waiting.is_empty() {
                let pick = picks.next().map_or(0, |pick| pick.index(client.waiting.len()));
                client.answer(pick);
            }
            output += &client.output();
        }
        output += &client.output();
        prop_assert_eq!(output, expected);
    }
}
