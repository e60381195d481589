//! Commands whose work or reply would be many times larger than their arguments.

use std::fmt::Write as _;

use quorate_commands::{PATTERN_TOO_SLOW, REPLY_TOO_LARGE};

use super::node::TestClient;

/// The reply to a command that is too long to be sent inline.
fn call(client: &mut TestClient, line: &str) -> String {
    let mut command = format!("*{}\r\n", line.split(' ').count());
    line.split(' ').for_each(|word| write!(command, "${}\r\n{word}\r\n", word.len()).unwrap());
    client.sends(command.into());
    client.answer_all();
    client.output()
}

#[test]
fn a_long_pattern_is_not_tried_at_each_byte_of_a_long_key() {
    let mut client = TestClient::new();
    let (key, pattern) = ("k".repeat(1_000), format!("*[{}]", "x-z".repeat(20_000)));
    assert_eq!(client.call(&format!("SET {key} v")), "+OK\r\n");
    for line in [format!("KEYS {pattern}"), format!("SCAN 0 MATCH {pattern}")] {
        assert_eq!(call(&mut client, &line), format!("-{PATTERN_TOO_SLOW}\r\n"), "{line:.20}");
    }
    assert_eq!(client.call("KEYS *[j-l]"), format!("*1\r\n$1000\r\n{key}\r\n"));
}

#[test]
fn the_patterns_of_config_get_share_one_limit() {
    let (mut client, pattern) = (TestClient::new(), format!(" *[{}]", "0-9".repeat(30_000)));
    assert_eq!(client.call("CONFIG GET TIME* timeout"), "*2\r\n$7\r\ntimeout\r\n$1\r\n0\r\n");
    assert_eq!(
        call(&mut client, &format!("CONFIG GET{}", pattern.repeat(5))),
        format!("-{PATTERN_TOO_SLOW}\r\n")
    );
}

#[test]
fn descriptions_of_a_repeated_command_are_refused_before_they_are_written() {
    for subcommand in ["INFO", "DOCS"] {
        let line = format!("COMMAND {subcommand}{}", " client".repeat(20_000));
        assert!(call(&mut TestClient::new(), &line) == format!("-{REPLY_TOO_LARGE}\r\n"), "{subcommand}");
    }
}

#[test]
fn hello_logs_in_once_with_its_last_credentials() {
    let mut client = TestClient::with(crate::Limits::default(), Some("secret"));
    assert!(client.call("HELLO 3 AUTH default wrong AUTH default secret").starts_with("%7\r\n"));
}
