//! Transactions, and changes with an unknown outcome. tests/clients compares the replies of all commands with Redis.

use quorate_types::{Refusal, WriteOutcome};
use quorate_wire::CommandResult::{self, Done, Integer};
use quorate_wire::{Changed, Command, ExpiryRequest, RequestBody, ResponseBody};

use super::node::TestClient;

fn written(results: &[CommandResult]) -> Changed {
    Changed { results: results.to_vec(), is_written: true, ..Changed::default() }
}

#[test]
fn a_transaction_on_one_key_is_one_change() {
    let mut client = TestClient::new();
    let queued = client.call("MULTI\r\nINCR k\r\nINCRBY k x\r\nPING\r\nEXPIRE k 1");
    assert_eq!(queued, format!("+OK\r\n{}", "+QUEUED\r\n".repeat(4)));
    assert!(client.connection.kept_bytes() > 0);
    assert_eq!(client.call("MULTI"), "-ERR MULTI calls can not be nested\r\n");
    client.sends("EXEC\r\nWAIT 1 0\r\n".into());
    let sent = client.answer_with(ResponseBody::Changed(written(&[Integer(7), Done]).into()));
    let expected = [Command::Increment(1), Command::Expire(ExpiryRequest::TtlMs(1_000))];
    assert!(
        matches!(sent, RequestBody::Change { key, commands, id: None, .. } if key == "k" && commands == expected)
    );
    assert_eq!(
        client.output(),
        "*4\r\n:7\r\n-ERR value is not an integer or out of range\r\n+PONG\r\n:1\r\n:1\r\n"
    );
    assert_eq!((client.asked, client.connection.kept_bytes()), (1, 0));
}

#[test]
fn nothing_of_a_transaction_runs_if_a_command_is_refused() {
    let mut client = TestClient::new();
    for (refused, why) in [
        ("GET other", "pipeline(transaction=False)"),
        ("DEL k other", "more than one key"),
        ("FLUSHALL", "FLUSHALL is not offered in MULTI"),
        ("NOSUCH", "previous errors"),
        ("MGET", "previous errors"),
        (&"PING\r\n".repeat(1_024), "transaction_size_max"),
        (&format!("APPEND k {}\r\n", "v".repeat(60_000)).repeat(280), "transaction_size_max"),
    ] {
        assert!(client.call(&format!("MULTI\r\nSET k v\r\n{refused}")).contains("-ERR "));
        assert_eq!((client.call("SET k w").as_str(), client.connection.kept_bytes()), ("+QUEUED\r\n", 0));
        let reply = client.call("EXEC");
        assert!(reply.starts_with("-EXECABORT ") && reply.contains(why), "{reply}");
    }
    for end in ["DISCARD", "RESET", "EXEC x"] {
        assert!(
            client
                .call(&format!("MULTI\r\nSET k v\r\n{end}\r\nEXEC"))
                .ends_with("-ERR EXEC without MULTI\r\n")
        );
    }
    assert_eq!((client.asked, client.counts.transactions_too_large), (0, 2));
}

#[test]
fn the_transaction_after_a_refused_watch_does_not_run() {
    let mut client = TestClient::new();
    let replies = client.call("WATCH k\r\nMULTI\r\nSET k v\r\nEXEC");
    assert!(replies.contains("nothing was executed: it follows WATCH"), "{replies}");
    assert_eq!(client.call("MULTI\r\nEXEC"), "+OK\r\n*0\r\n");
    assert!(client.call("WATCH k\r\nUNWATCH\r\nMULTI\r\nEXEC").ends_with("*0\r\n"));
}

#[test]
fn a_change_with_an_unknown_outcome_is_sent_once_more_with_its_id() {
    let version = "1.0@00000001".parse().ok();
    let unknown = ResponseBody::Write(WriteOutcome::Indeterminate {
        acked: 0,
        required: 2,
        version,
        expires_at_ms: None,
    });
    let repeated = |results| ResponseBody::Changed(Changed { is_repeated: true, ..written(results) }.into());
    for (command, second, reply) in [
        ("INCR k", ResponseBody::Changed(written(&[Integer(1)]).into()), ":1\r\n"),
        ("INCR k", repeated(&[Integer(2)]), ":2\r\n"),
        ("SET k v NX", repeated(&[]), "+OK\r\n"),
        ("MULTI\r\nINCR k\r\nEXPIRE k 1\r\nEXEC", repeated(&[Integer(3)]), "*2\r\n:3\r\n:1\r\n"),
        ("GETDEL k", repeated(&[]), "-NORESULT "),
        ("INCRBYFLOAT k 1", repeated(&[]), "-NORESULT "),
        ("INCR k", unknown.clone(), "-WRITETIMEOUT "),
        ("INCR k", ResponseBody::Refused(Refusal::ShuttingDown), "-WRITETIMEOUT "),
    ] {
        let mut client = TestClient::new();
        client.sends(format!("{command}\r\n").into());
        client.output();
        client.answer_with(unknown.clone());
        assert!(matches!(client.answer_with(second), RequestBody::Change { id, .. } if id == version));
        assert!(client.output().starts_with(reply) && client.waiting.is_empty(), "{command}: {reply}");
    }
}
