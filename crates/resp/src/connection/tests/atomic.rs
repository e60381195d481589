//! Transactions, and changes with an unknown outcome. tests/clients compares the replies of all commands with Redis.

use quorate_types::{Level, Limit, Refusal};
use quorate_wire::{RequestBody, ResponseBody};

use super::node::{Failure, TestClient};
use crate::{Limits, Split};

#[test]
fn a_transaction_on_one_key_is_one_program() {
    let mut client = TestClient::new();
    let queued = client.call("MULTI\r\nINCR k\r\nINCRBY k x\r\nPING\r\nEXPIRE k 1");
    assert_eq!(queued, format!("+OK\r\n{}", "+QUEUED\r\n".repeat(4)));
    assert!(client.connection.kept_bytes() > 0);
    assert_eq!(client.call("MULTI"), "-ERR MULTI calls can not be nested\r\n");
    client.sends("EXEC\r\nWAIT 1 0\r\n".into());
    client.answer_all();
    assert_eq!(
        client.output(),
        "*4\r\n:1\r\n-ERR value is not an integer or out of range\r\n+PONG\r\n:1\r\n:1\r\n"
    );
    assert_eq!((client.asked, client.connection.kept_bytes()), (1, 0));
}

#[test]
fn nothing_of_a_transaction_runs_if_a_command_is_refused() {
    let mut client = TestClient::new();
    for (refused, why) in [
        ("GET other", "pipeline(transaction=False)"),
        ("EXISTS k other", "more than one key"),
        ("FLUSHALL", "FLUSHALL is not offered in MULTI"),
        ("SORT k STORE other", "SORT with STORE is not offered"),
        ("NOSUCH", "previous errors"),
        ("MGET", "previous errors"),
        (&"PING\r\n".repeat(1_024), "transaction_size_max"),
        (&format!("APPEND k {}\r\n", "v".repeat(60_000)).repeat(280), "transaction_size_max"),
    ] {
        let code = if why == "previous errors" { "-ERR " } else { "-UNSUPPORTED " };
        assert!(client.call(&format!("MULTI\r\nSET k v\r\n{refused}")).contains(code));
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
    assert_eq!((client.asked, client.hits(Limit::TransactionSize)), (0, 2));
}

#[test]
fn a_transaction_that_only_reads_is_split_by_default() {
    let mut client = TestClient::new();
    assert_eq!(client.call("SET b v"), "+OK\r\n");
    assert!(client.call("MULTI\r\nEXISTS a\r\nEXISTS b\r\nEXEC").ends_with("*2\r\n:0\r\n:1\r\n"));
    assert!(client.call("MULTI\r\nEXISTS a\r\nEXISTS b\r\nDEL b\r\nEXEC").contains("-EXECABORT "));
    assert_eq!(
        exec(&mut client, "GET a; GET b; TTL b; HGETALL c; MGET b a"),
        "*5 $-1 $1 v :-1 *0 *2 $1 v $-1"
    );
    assert!(exec(&mut client, "GET a; GETDEL b").starts_with("-EXECABORT "));
    client.call("MULTI\r\nGET a\r\nGET b");
    client.sends("EXEC\r\n".into());
    let unavailable = quorate_wire::Failure::Unavailable { required: 2, alive: 1 };
    client.answer_with(quorate_wire::ResponseBody::Failed(quorate_wire::FailedIn::Write, unavailable));
    client.answer_all();
    assert!(client.output().starts_with("-NOREPLICAS "), "no key was written, so the error is not PARTIAL");
}

#[test]
fn the_transaction_after_a_refused_watch_does_not_run() {
    let mut client = TestClient::new();
    let replies = client.call("WATCH k other\r\nMULTI\r\nSET k v\r\nEXEC");
    assert!(replies.contains("nothing was executed: WATCH and its transaction"), "{replies}");
    assert_eq!(client.call("MULTI\r\nEXEC"), "+OK\r\n*0\r\n");
    assert!(client.call("WATCH k other\r\nUNWATCH\r\nMULTI\r\nEXEC").ends_with("*0\r\n"));
}

#[test]
fn a_change_with_an_unknown_outcome_is_not_sent_again() {
    let mut client = TestClient::new();
    client.fail_writes(Failure::Indeterminate);
    assert!(client.call("INCR k").starts_with("-WRITETIMEOUT "));
    assert_eq!(client.asked, 1);
}

#[test]
fn a_program_with_an_unknown_outcome_is_not_sent_again() {
    let mut client = TestClient::new();
    client.fail_writes(Failure::Indeterminate);
    assert!(exec(&mut client, "INCR k").starts_with("-WRITETIMEOUT "));
    assert_eq!(client.asked, 1);
}

fn client_with(split: Split) -> TestClient {
    TestClient::with(Limits { split, ..Limits::default() }, None)
}

/// The reply to `EXEC` after these commands, with blanks for line ends.
fn exec(client: &mut TestClient, commands: &str) -> String {
    client.call(&format!("MULTI\r\n{}", commands.replace("; ", "\r\n")));
    client.call("EXEC").trim_end().replace("\r\n", " ")
}

#[test]
fn the_setting_decides_which_transactions_are_split() {
    let blocks = [
        ("MSET a 1 b 2; PING; SETEX c 9 3; EXPIRE a 9; DEL a c a d", "*5 +OK +PONG +OK :1 :2"),
        ("INCR b; SET a 5 NX; MGET b c a", "*3 :3 +OK *3 $1 3 $-1 $1 5"),
    ];
    for (split, allowed) in [(Split::None, 0), (Split::Writes, 1), (Split::All, 2)] {
        let mut client = client_with(split);
        for (commands, reply) in &blocks[..allowed] {
            assert_eq!(exec(&mut client, commands), *reply);
        }
        let asked = client.asked;
        for (commands, _) in &blocks[allowed..] {
            assert!(exec(&mut client, commands).contains("resp.split"));
        }
        assert_eq!((client.asked, client.counts.splits), (asked, allowed as u64));
    }
}

#[test]
fn a_split_transaction_names_the_keys_that_failed() {
    let mut client = TestClient::new();
    client.fail_writes(Failure::UnavailableFor("b"));
    let reply = exec(&mut client, "SET a 1; SET b 2; SET c 3");
    assert!(reply.starts_with("-PARTIAL 2 of 3 keys were written; failed or unknown: 'b'"), "{reply}");
}

#[test]
fn exec_carries_what_watch_read_and_reads_between_them_are_linearizable() {
    let mut client = TestClient::new();
    client.sends("SET k v\r\nWATCH k\r\nGET k\r\nMULTI\r\nSET k w\r\nEXEC\r\nGET k\r\n".into());
    let mut next = || {
        assert_eq!(client.waiting.len(), 1);
        let body = client.waiting[0].body.clone();
        client.answer(0);
        body
    };
    assert!(matches!(next(), RequestBody::Put { .. }));
    for _ in 0..2 {
        assert!(matches!(next(), RequestBody::Get { level: Some(Level::Linearizable), .. }));
    }
    assert!(matches!(next(), RequestBody::Program { program, .. } if program.watch.unwrap().exists));
    assert!(matches!(next(), RequestBody::Get { level: None, .. }));
}

#[test]
fn a_transaction_is_refused_if_its_watch_failed_or_is_on_another_key() {
    let mut client = client_with(Split::All);
    client.call("WATCH k");
    assert!(exec(&mut client, "SET other v").contains("must all be on one key"));
    client.sends("WATCH k\r\n".into());
    client.answer_with(ResponseBody::refused(Refusal::ShuttingDown));
    assert!(exec(&mut client, "SET k v").contains("a WATCH that failed"));
    assert_eq!(client.asked, 2);
}

#[test]
fn rename_copies_value_and_expiry_in_order_with_the_commands_on_both_keys() {
    assert!(TestClient::new().call("RENAME a b").starts_with("-UNSUPPORTED "));
    let mut client = client_with(Split::All);
    let replies =
        client.call("SETEX a 9 v\r\nSET b w\r\nRENAME a b\r\nRENAME b b\r\nMGET a b\r\nTTL b\r\nRENAME a b");
    assert_eq!(replies.replace("\r\n", " "), "+OK +OK +OK +OK *2 $-1 $1 v :9 -ERR no such key ");
    client.fail_writes(Failure::UnavailableFor("b"));
    assert!(client.call("RENAME b c").starts_with("-PARTIAL the new key was written"));
}

#[test]
fn exec_fails_only_if_the_key_was_missing_and_a_purge_has_reached_the_time_of_its_watch() {
    let done = "*1\r\n+OK\r\n";
    for (key, purged_ms, waited_ms, reply) in [
        ("missing", 9_000, 60_000, done),
        ("missing", 11_000, 900, done),
        ("missing", 11_000, 1_000, "*-1\r\n"),
        ("present", 11_000, 60_000, done),
    ] {
        let (mut client, purges) = (TestClient::new(), std::sync::Arc::<crate::PurgeHorizon>::default());
        client.connection.set_purges(purges.clone());
        client.passes(10_000);
        client.call(&format!("SET present v\r\nWATCH {key}\r\nMULTI\r\nSET {key} mine"));
        purges.raise(quorate_types::Mono(purged_ms * 1_000_000));
        client.passes(waited_ms);
        assert_eq!(client.call("EXEC"), reply, "{key}, purged up to {purged_ms} ms, after {waited_ms} ms");
    }
}
