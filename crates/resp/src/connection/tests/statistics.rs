//! `SLOWLOG` and `INFO commandstats`.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_auth::{SecretHash, Users};
use quorate_types::KeyspaceId;

use super::node::TestClient;
use crate::{Effects, Limits};

fn array(words: &[&str]) -> String {
    words.iter().fold(format!("*{}\r\n", words.len()), |mut text, word| {
        let _ = write!(text, "${}\r\n{word}\r\n", word.len());
        text
    })
}

/// Sends the commands in one buffer, as a client library would.
fn send(client: &mut TestClient, lines: &[&str]) {
    let arrays = lines.iter().map(|line| array(&line.split(' ').collect::<Vec<_>>()));
    client.sends(Bytes::from(arrays.collect::<String>()));
}

/// Answers all requests after `ms`, and drops the replies.
fn answer_after(client: &mut TestClient, ms: u64) {
    client.passed += Duration::from_millis(ms);
    client.answer_all();
    client.output();
}

fn logging_from(micros: u64) -> TestClient {
    let mut client = TestClient::new();
    assert_eq!(client.call(&format!("CONFIG SET slowlog-log-slower-than {micros}")), "+OK\r\n");
    client
}

#[test]
fn only_the_command_that_holds_a_pipeline_up_is_logged_in_the_format_of_redis() {
    let mut client = logging_from(10_000);
    client.call("CLIENT SETNAME shop");
    send(&mut client, &["GET a", "SET b slow", "PING"]);
    send(&mut client, &["GET c"]);
    client.answer(0);
    answer_after(&mut client, 30);
    let (words, addr) = (array(&["SET", "b", "slow"]), client.connection.client_info().peer.addr);
    let entry =
        format!("*6\r\n:1\r\n:1700000000\r\n:30000\r\n{words}${}\r\n{addr}\r\n$4\r\nshop\r\n", addr.len());
    assert_eq!(client.call("SLOWLOG GET"), format!("*1\r\n{}", entry.replacen(":1\r", ":0\r", 1)));
    assert_eq!(client.call("SLOWLOG LEN\r\nSLOWLOG RESET\r\nSLOWLOG LEN"), ":1\r\n+OK\r\n:0\r\n");
    send(&mut client, &["SET b slow"]);
    answer_after(&mut client, 30);
    assert_eq!(client.call("SLOWLOG GET -1"), format!("*1\r\n{entry}"), "ids go on after a reset");
}

#[test]
fn long_and_many_arguments_are_abbreviated_also_in_a_buffer_that_is_too_large_to_keep() {
    for value_bytes in [200, 1 << 20] {
        let mut client = logging_from(1_000);
        send(&mut client, &[&format!("SET k {}", "v".repeat(value_bytes))]);
        answer_after(&mut client, 1);
        let value = format!("{}... ({} more bytes)", "v".repeat(128), value_bytes - 128);
        assert!(client.call("SLOWLOG GET").contains(&array(&["SET", "k", &value])));
    }
    let mut client = logging_from(1_000);
    send(&mut client, &[&format!("MGET{}", " k".repeat(40))]);
    answer_after(&mut client, 1);
    let words = [&["MGET"][..], &["k"; 30], &["... (10 more arguments)"]].concat();
    assert!(client.call("SLOWLOG GET").contains(&array(&words)));
}

#[test]
fn no_password_is_logged() {
    let mut client = TestClient::with(Limits::default(), Some("hunter2"));
    client.call("AUTH hunter2\r\nCONFIG SET slowlog-log-slower-than 0");
    let lines = [
        "AUTH hunter2",
        "auth x hunter2",
        "HELLO 2 AUTH default hunter2",
        "CONFIG SET requirepass hunter2",
        "ACL SETUSER u >hunter2",
        "hunter2",
    ];
    send(&mut client, &lines);
    client.call(&lines.join("\r\n"));
    let log = client.call("SLOWLOG GET -1");
    assert!(log.contains(&array(&["HELLO", "(redacted)"])) && !log.contains("hunter2"), "{log}");
}

#[test]
fn a_user_sees_arguments_only_of_the_keyspace_in_which_they_were_sent_if_it_may_read_that() {
    let mut client = logging_from(1_000);
    send(&mut client, &["SET key private"]);
    // The `SELECT` of a pipeline takes effect before the earlier commands are answered.
    client.switch_to(KeyspaceId::of_name("other"));
    answer_after(&mut client, 1);
    let secret = SecretHash::of(b"s");
    let user = |name| {
        format!("[[user]]\nname = \"{name}\"\nsecret = \"{secret}\"\nobserve = true\nread = \"{name}\"\n")
    };
    let users = Users::parse(&(user("default") + &user("other"))).unwrap();
    client.connection.set_users(Arc::new(users.with_anonymous()), &mut Effects::default());
    assert!(client.call("AUTH other s\r\nSLOWLOG GET").contains(&array(&["SET", "(redacted)"])));
    assert!(client.call("CONFIG SET slowlog-max-len 0").starts_with("-NOPERM"));
    assert!(client.call("AUTH default s\r\nSLOWLOG GET").contains(&array(&["SET", "key", "private"])));
}

#[test]
fn waiting_for_replicas_on_purpose_is_not_slow() {
    let mut client = logging_from(1_000);
    client.caught_up = 2;
    client.call("SET k v\r\nWAIT 2 50");
    client.passes(60);
    client.answer_all();
    assert_eq!((client.output(), client.call("SLOWLOG LEN")), (":1\r\n".to_owned(), ":0\r\n".to_owned()));
}

#[test]
fn the_log_keeps_its_newest_entries_and_an_invalid_setting_changes_nothing() {
    let mut client = logging_from(0);
    client.call("CONFIG SET slowlog-max-len 2\r\nECHO a\r\nECHO b\r\nECHO c");
    let log = client.call("SLOWLOG GET");
    assert!(log.starts_with("*2\r\n") && log.contains(&array(&["ECHO", "b"])), "{log}");
    assert!(
        client
            .call("CONFIG SET slowlog-log-slower-than -1 slowlog-max-len 1025")
            .contains("between 0 and 1024")
    );
    assert_eq!(
        client.call("CONFIG GET slowlog*"),
        array(&["slowlog-log-slower-than", "0", "slowlog-max-len", "2"])
    );
}

#[test]
fn commandstats_counts_calls_time_rejections_and_failures_only_when_asked_for() {
    let mut client = TestClient::new();
    send(&mut client, &["SET k v", "GET k", "GET", "HSET k f v", "CLIENT ID", "SET k v EX 0", "NOPE"]);
    answer_after(&mut client, 3);
    let expected = [
        "# Commandstats",
        "cmdstat_get:calls=1,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0",
        "cmdstat_hset:calls=1,usec=0,usec_per_call=0.00,rejected_calls=0,failed_calls=1",
        "cmdstat_set:calls=2,usec=3000,usec_per_call=1500.00,rejected_calls=0,failed_calls=1",
        "cmdstat_client|id:calls=1,usec=0,usec_per_call=0.00,rejected_calls=0,failed_calls=0",
        "",
    ];
    assert_eq!(client.call("INFO commandstats").lines().skip(1).collect::<Vec<_>>(), expected);
    assert!(
        !client.call("INFO").contains("cmdstat_") && client.call("INFO ALL").contains("cmdstat_info:calls=2")
    );
}
