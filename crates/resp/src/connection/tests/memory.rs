//! Memory that one client can use.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Limit, Mono, Now};

use super::node::{TestClient, now};
use crate::{Effects, Limits};

fn limits() -> Limits {
    Limits { reads_max: 32, output_pause_bytes: 32 << 10, output_bytes_max: 100_000, ..Limits::default() }
}

fn large(client: &mut TestClient, key: &str, bytes: usize) -> String {
    let value = "v".repeat(bytes);
    client.sends(Bytes::from(format!("*3\r\n$3\r\nSET\r\n$1\r\n{key}\r\n${bytes}\r\n{value}\r\n")));
    client.answer_all();
    assert_eq!(client.output(), "+OK\r\n");
    format!("${bytes}\r\n{value}\r\n")
}

#[test]
fn the_read_window_starts_at_eight_and_grows_to_reads_max() {
    let mut client = TestClient::with(limits(), None);
    let gets =
        |count| Bytes::from((0..count).map(|key| format!("GET {key}\r\n")).collect::<Vec<_>>().concat());
    client.sends(gets(100));
    assert_eq!(client.waiting.len(), 8);
    client.answer_all();
    assert_eq!(client.output(), "$-1\r\n".repeat(100));
    client.sends(gets(32));
    assert_eq!(client.waiting.len(), 32);
    assert!(!client.connection.is_paused(), "everything was begun: more is welcome");
    client.sends("GET k\r\n".into());
    assert_eq!(client.waiting.len(), 32);
    assert!(client.connection.is_paused(), "this one waits");
    client.answer_all();
    assert_eq!(client.output(), "$-1\r\n".repeat(33));
}

#[test]
fn large_values_that_are_not_taken_stop_the_reads_behind_them() {
    let mut client = TestClient::with(limits(), None);
    let reply = large(&mut client, "k", 20_000);
    client.sends("GET k\r\n".repeat(50).into());
    client.answer_all();
    assert_eq!(client.asked, 1 + 1, "the first eight share a request, and no further one has begun");
    let mut replies = String::new();
    while replies.len() < 50 * reply.len() {
        assert!(
            client.waiting.len() <= 1,
            "of such values one is as much as may wait: {}",
            client.waiting.len()
        );
        client.answer_all();
        let sent = client.output();
        assert!(!sent.is_empty() && sent.len() <= 2 * reply.len());
        replies += &sent;
    }
    assert_eq!(replies, reply.repeat(50));
}

#[test]
fn answers_that_wait_behind_a_slow_one_count_as_those_that_wait_for_the_client() {
    let mut client = TestClient::with(limits(), None);
    let reply = large(&mut client, "k", 20_000);
    client.sends(format!("GET slow\r\n{}", "GET k\r\n".repeat(20)).into());
    let before = client.asked;
    while client.waiting.len() > 1 {
        client.answer(1);
    }
    assert_eq!(client.asked, before);
    assert!(client.connection.is_paused());
    client.answer_all();
    let mut replies = String::new();
    while replies.len() < 5 + 20 * reply.len() {
        let sent = client.output();
        assert!(!sent.is_empty());
        replies += &sent;
        client.answer_all();
    }
    assert_eq!(replies, format!("$-1\r\n{}", reply.repeat(20)));
}

#[test]
fn commands_on_many_keys_keep_the_limits_of_reads_and_writes_in_flight() {
    let mut client = TestClient::with(limits(), None);
    let keys: Vec<String> = (0..1_100).map(|k| format!("k{k}")).collect();
    client.sends(format!("MGET {}\r\nGET behind\r\n", keys.join(" ")).into());
    assert_eq!(client.waiting.len(), 1_024, "also on a new connection");
    for _ in 0..100 {
        client.answer(0);
    }
    assert_eq!(client.waiting.len(), 1_000, "the next command waits for the read window");
    client.answer_all();
    assert_eq!(client.output(), format!("*1100\r\n{}", "$-1\r\n".repeat(1_101)));
    client.sends(format!("MSET {} v\r\n", keys.join(" v ")).into());
    assert_eq!(client.waiting.len(), 256);
    client.answer_all();
    assert_eq!(client.output(), "+OK\r\n");
}

#[test]
fn a_command_on_many_keys_continues_when_other_requests_finish() {
    let mut client = TestClient::with(limits(), None);
    let reply = large(&mut client, "k", 30_000);
    client.sends("GET a\r\nGET b\r\nMGET k c d\r\n".into());
    assert_eq!(client.waiting.len(), 5);
    client.answer_all();
    assert_eq!(client.output(), format!("$-1\r\n$-1\r\n*3\r\n{reply}$-1\r\n$-1\r\n"));
    let mut client = TestClient::with(Limits { reads_max: 3, ..limits() }, None);
    large(&mut client, "k", 30_000);
    client.sends("GET a\r\nGET b\r\nUNLINK k c d\r\n".into());
    assert_eq!(client.waiting.len(), 3);
    client.answer(0);
    assert_eq!(client.waiting.len(), 3, "its second key takes the place of the first GET");
    client.answer_all();
    assert_eq!(client.output(), "$-1\r\n$-1\r\n:1\r\n");
}

#[test]
fn a_reply_that_would_be_too_large_is_an_error_and_its_values_are_not_kept() {
    let mut client = TestClient::with(limits(), None);
    let reply = large(&mut client, "k", 20_000);
    assert_eq!(client.call("MGET k k k k k"), format!("*5\r\n{}", reply.repeat(5)));
    client.sends(format!("MGET{}\r\nPING\r\n", " k".repeat(5_000)).into());
    let before = client.asked;
    client.answer_all();
    assert!(client.asked - before < 10, "nothing more is read when it is clear: {}", client.asked - before);
    assert_eq!(
        client.output(),
        "-UNSUPPORTED the reply exceeds 100000 bytes (resp.output_bytes_max) and is not sent: request fewer keys\r\n+PONG\r\n"
    );
    assert_eq!(client.hits(Limit::RespOutputBytes), 1);
    assert_eq!(client.call(&format!("EXISTS{}", " k".repeat(500))), ":500\r\n", "of these no value is kept");
    large(&mut client, "l", 50_000);
    let replies = client.call("MULTI\r\nGET k\r\nGET l\r\nGET l\r\nEXEC");
    assert!(replies.ends_with("and is not sent: request fewer keys\r\n"), "{replies}");
}

#[test]
fn commands_with_large_responses_run_one_at_a_time() {
    let mut client = TestClient::new();
    client.sends("DBSIZE\r\nINFO server\r\nDBSIZE\r\nSCAN 0\r\nSCAN 0\r\nCLIENT LIST\r\nPING\r\n".into());
    assert_eq!(client.waiting.len(), 1);
    client.answer_all();
    let replies = client.output();
    assert!(replies.starts_with(":0\r\n$") && replies.ends_with("\r\n+PONG\r\n"), "{replies}");
}

#[test]
fn a_pipeline_that_is_sent_whole_before_a_reply_is_read_is_kept_and_answered() {
    let mut client = TestClient::with(Limits { pipeline_bytes_max: 3_000_000, ..limits() }, None);
    let reply = large(&mut client, "k", 20_000);
    let (mut expected, mut chunks) = (String::new(), 0);
    while client.connection.kept_bytes() < 1_000_000 {
        assert!(client.connection.wants_bytes(), "after {chunks} chunks");
        client.sends(
            format!("GET k\r\n*3\r\n$3\r\nSET\r\n$1\r\ns\r\n$5000\r\n{}\r\n", "s".repeat(5_000)).into(),
        );
        client.answer_all();
        expected += &reply;
        expected += "+OK\r\n";
        chunks += 1;
    }
    let mut replies = String::new();
    while replies.len() < expected.len() {
        let sent = client.output();
        assert!(!sent.is_empty() && sent.len() < 100_000, "{}", sent.len());
        replies += &sent;
        client.answer_all();
    }
    assert_eq!(replies, expected);
    assert_eq!(client.connection.kept_bytes(), 0);
}

#[test]
fn a_client_may_send_ahead_of_a_busy_node() {
    let mut client = TestClient::with(Limits { pipeline_max: 1, pipeline_bytes_max: 70, ..limits() }, None);
    client.sends("GET k\r\n".repeat(10).into());
    assert!(client.connection.is_paused() && client.connection.wants_bytes());
    client.sends("GET k\r\n".into());
    assert!(!client.connection.wants_bytes());
    client.answer_all();
    assert_eq!(client.output(), "$-1\r\n".repeat(11));
}

#[test]
fn a_pipeline_above_its_limit_is_not_read_further_and_refused_if_no_replies_are_read() {
    let mut client = TestClient::with(Limits { pipeline_bytes_max: 1_000, ..limits() }, None);
    let reply = large(&mut client, "k", 40_000);
    client.sends("GET k\r\n".into());
    client.answer_all();
    assert!(client.connection.wants_bytes());
    client.sends("GET k\r\n".repeat(200).into());
    assert!(!client.connection.wants_bytes());
    let mut effects = Effects::default();
    assert!(client.connection.refuse_pipeline(now(), &mut effects));
    client.take(effects);
    assert!(client.connection.wants_bytes() && client.connection.discards_input(), "it may be sending still");
    client.sends("GET k\r\n".repeat(200).into());
    let said = client.output();
    let error = said.strip_prefix(&reply).unwrap();
    assert!(
        error.starts_with("-ERR the client reads no replies and its pipeline is too long")
            && error.contains("resp.pipeline_bytes_max")
    );
    assert!(client.connection.is_over() && client.connection.kept_bytes() == 0);
}

#[test]
fn no_input_is_buffered_ahead_before_authentication() {
    let mut client = TestClient::with(Limits { output_pause_bytes: 100, ..limits() }, Some("secret"));
    client.sends("GET k\r\n".repeat(10).into());
    assert!(!client.connection.wants_bytes());
}

#[all_tests::only("long")]
#[test]
fn commands_of_a_million_keys_are_taken_and_keep_little_of_the_node_busy() {
    let mut client = TestClient::new();
    let keys: Vec<String> = (0..100_000).map(|k| format!("{k}")).collect();
    let array = |name: &str, args: usize, words: &str| {
        format!("*{}\r\n${}\r\n{name}\r\n{words}", args + 1, name.len())
    };
    let bulk = |word: &String| format!("${}\r\n{word}\r\n", word.len());
    let words: String = keys.iter().map(bulk).collect();
    let pairs: String = keys.iter().map(|key| bulk(key).repeat(2)).collect();
    for (command, reply) in [
        (array("MSET", 200_000, &pairs), "+OK\r\n".to_owned()),
        (array("MGET", 100_000, &words), format!("*100000\r\n{words}")),
        (array("DEL", 100_000, &words), ":100000\r\n".to_owned()),
    ] {
        client.sends(command.into());
        while !client.waiting.is_empty() {
            assert!(client.waiting.len() <= 1_024, "{}", client.waiting.len());
            // From both ends: the order of the answers is not that of the keys.
            client.answer(0);
            (!client.waiting.is_empty()).then(|| client.answer(client.waiting.len() - 1));
        }
        assert!(client.output() == reply);
    }
    client.sends("*1048576\r\n".into());
    assert!(client.connection.wants_bytes(), "as many as Redis takes");
}

#[test]
fn large_values_are_written_a_few_at_a_time_whatever_the_pipeline() {
    let mut client = TestClient::new();
    let value = "v".repeat(1 << 20);
    let set = |k: u8| format!("*3\r\n$3\r\nSET\r\n$1\r\n{k}\r\n$1048576\r\n{value}\r\n");
    client.sends((0..10).map(set).collect::<String>().into());
    assert_eq!(client.waiting.len(), 8);
    client.answer_all();
    assert_eq!(client.output(), "+OK\r\n".repeat(10));
}

fn tick(client: &mut TestClient, seconds: u64) {
    let now = Now { mono: Mono(seconds * 1_000_000_000), ..now() };
    let mut effects = Effects::default();
    client.connection.on_tick(now, &mut effects);
    client.take(effects);
}

#[test]
fn an_incomplete_command_times_out_and_frees_its_memory() {
    let limits = Limits { command_timeout: Duration::from_secs(10), ..Limits::default() };
    let mut client = TestClient::with(limits, None);
    tick(&mut client, 100);
    assert!(client.connection.wants_bytes(), "nothing was begun");
    client.sends("GET k\r\n*2\r\n$3\r\nGET\r\n$100000\r\nk".into());
    client.sends(Bytes::from(vec![b'k'; 50_000]));
    assert!(client.connection.incomplete_command_bytes() >= 50_000);
    client.answer_all();
    tick(&mut client, 9);
    assert_eq!(client.output(), "$-1\r\n");
    assert!(!client.connection.is_paused());
    tick(&mut client, 10);
    assert_eq!(
        client.output(),
        "-ERR incomplete command after 10000 ms (resp.command_timeout); the commands were not executed, the connection is closed\r\n"
    );
    assert!(client.connection.is_over() && client.connection.incomplete_command_bytes() == 0);
    assert_eq!(client.hits(Limit::RespCommandTimeout), 1);
}

#[test]
fn the_timeout_of_a_command_stops_while_nothing_is_read() {
    let limits = Limits { command_timeout: Duration::from_secs(10), pipeline_max: 1, ..Limits::default() };
    let mut client = TestClient::with(limits, None);
    client.sends("GET k\r\nGET".into());
    tick(&mut client, 30);
    client.answer_all();
    client.sends(" k\r\nGET".into());
    assert!(client.connection.is_paused());
    tick(&mut client, 40);
    client.answer_all();
    assert_eq!(client.output(), "$-1\r\n".repeat(2), "no error");
    client.sends(" other\r\n".into());
    client.answer_all();
    assert_eq!(client.output(), "$-1\r\n");
    tick(&mut client, 100);
    assert!(client.connection.wants_bytes(), "all of them are whole");
}

#[test]
fn an_incomplete_command_above_the_limit_is_refused_after_earlier_replies() {
    let mut client = TestClient::with(Limits { commands_bytes_max: 1_000, ..Limits::default() }, None);
    client.sends("GET k\r\nGET".into());
    let mut effects = Effects::default();
    client.connection.refuse_incomplete_command(now(), &mut effects);
    client.take(effects);
    client.answer_all();
    assert_eq!(
        client.output(),
        "$-1\r\n-TRYAGAIN incomplete commands of all clients exceed 1000 bytes (resp.commands_bytes_max); the commands were not executed, the connection is closed\r\n"
    );
    assert!(client.connection.is_over());
}
