//! Authentication, settings and `WAIT`.

use super::node::TestClient;
use crate::Limits;

#[test]
fn hello_chooses_the_protocol_and_describes_the_server() {
    let mut client = TestClient::new();
    assert_eq!(
        client.call("HELLO 3"),
        "%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n$7\r\nversion\r\n$5\r\n7.2.0\r\n$5\r\nproto\r\n:3\r\n$2\r\nid\r\n:5\r\n\
         $4\r\nmode\r\n$10\r\nstandalone\r\n$4\r\nrole\r\n$6\r\nmaster\r\n$7\r\nmodules\r\n*0\r\n"
    );
    assert_eq!(client.call("GET nobody"), "_\r\n");
    assert_eq!(client.call("HELLO 4"), "-NOPROTO unsupported protocol version\r\n");
    assert_eq!(client.call("HELLO x"), "-ERR Protocol version is not an integer or out of range\r\n");
    assert!(client.call("HELLO 2").starts_with("*14\r\n"));
    assert_eq!(client.call("GET nobody"), "$-1\r\n");
}

#[test]
fn commands_are_refused_before_authentication() {
    let mut client = TestClient::with(Limits::default(), Some("secret"));
    for said in ["GET k", "PING", "FOO", "CLIENT ID", "SETNX k v"] {
        assert_eq!(client.call(said), "-NOAUTH Authentication required.\r\n", "{said}");
    }
    assert!(client.call("HELLO 3").starts_with("-NOAUTH HELLO must be called"));
    let wrong = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";
    for said in ["AUTH secre", "AUTH secrets", "AUTH other secret", "HELLO 3 AUTH default nope", "AUTH \"\""]
    {
        assert_eq!(client.call(said), wrong, "{said}");
    }
    assert!(client.call("HELLO 3 AUTH default secret SETNAME me").starts_with("%7\r\n"));
    assert_eq!(client.call("CLIENT GETNAME"), "$2\r\nme\r\n");
    assert_eq!(client.call("RESET"), "+RESET\r\n");
    assert_eq!(client.call("PING"), "-NOAUTH Authentication required.\r\n");
    assert_eq!(client.call("AUTH secret"), "+OK\r\n");
    assert_eq!(client.call("PING"), "+PONG\r\n");
    assert_eq!(client.asked, 0);
}

#[test]
fn input_is_limited_before_authentication() {
    let mut client = TestClient::with(Limits::default(), Some("secret"));
    assert!(client.call("*11").starts_with("-ERR Protocol error: unauthenticated multibulk length"));
    assert!(client.connection.is_over());
    let mut client = TestClient::with(Limits::default(), Some("secret"));
    client.call("AUTH secret");
    assert_eq!(client.call("*11"), "");
}

#[test]
fn handshakes_of_client_libraries_are_accepted() {
    let mut client = TestClient::new();
    for said in [
        "CLIENT SETINFO LIB-NAME redis-py",
        "CLIENT SETINFO LIB-VER 8.1.0",
        "CLIENT SETNAME app",
        "SELECT 0",
        "READONLY",
        "CLIENT NO-EVICT ON",
        "CLIENT NO-TOUCH ON",
    ] {
        assert_eq!(client.call(said), "+OK\r\n", "{said}");
    }
    assert!(client.call("CLIENT MAINT_NOTIFICATIONS ON").starts_with("-ERR unknown subcommand"));
    assert_eq!(client.call("CLIENT SETNAME \"a b\"").get(..4), Some("-ERR"));
    assert_eq!(client.call("CLIENT ID"), ":5\r\n");
    let line = client.call("CLIENT LIST");
    assert!(line.contains("id=5 addr=10.0.0.1:9 laddr=10.0.0.2:7379 name=app"), "{line}");
    assert!(line.contains("lib-name=redis-py lib-ver=8.1.0"), "{line}");
    assert_eq!(client.call("CLIENT KILL 10.0.0.9:1"), "-ERR No such client\r\n");
    assert_eq!(client.call("CLIENT KILL 10.0.0.1:9"), "+OK\r\n");
    assert_eq!(client.call("CLIENT KILL ID 6"), ":0\r\n");
    assert_eq!(client.call("AUTH x").get(..43), Some("-ERR AUTH <password> called without any pas"));
}

#[test]
fn a_browser_is_cut_off_before_anything_of_its_page_is_executed() {
    for said in [
        "POST / HTTP/1.1\r\n\r\nSET k v",
        "GET / HTTP/1.1\r\nhost: here\r\n\r\nSET k v",
        "MULTI\r\npost /\r\nSET k v",
    ] {
        for password in [None, Some("secret")] {
            let mut client = TestClient::with(Limits::default(), password);
            let reply = client.call(said);
            assert!(!reply.contains("QUEUED") && client.connection.is_over(), "{said}: {reply}");
            assert_eq!((client.asked, client.counts.cross_protocol), (0, 1), "{said}");
        }
    }
}

#[test]
fn a_client_that_wants_no_replies_gets_none() {
    let mut client = TestClient::new();
    assert_eq!(client.call("CLIENT REPLY OFF"), "");
    assert_eq!(client.call("SET k v"), "");
    assert_eq!(client.call("CLIENT REPLY ON"), "+OK\r\n");
    assert_eq!(client.call("CLIENT REPLY SKIP"), "");
    assert_eq!(client.call("GET k"), "");
    assert_eq!(client.call("GET k"), "$1\r\nv\r\n");
    client.call("CLIENT REPLY OFF");
    assert_eq!(client.call("CLIENT REPLY SKIP\r\nGET k\r\nGET k"), "", "off is off");
    assert_eq!(client.call("RESET"), "+RESET\r\n");
    assert_eq!(client.call("GET k"), "$1\r\nv\r\n");
}

#[test]
fn reset_keeps_the_client_library() {
    let mut client = TestClient::new();
    client.call(
        "CLIENT SETINFO LIB-NAME redis-py\r\nCLIENT SETINFO LIB-VER 8.1.0\r\nCLIENT SETNAME app\r\nRESET",
    );
    let line = client.call("CLIENT INFO");
    assert!(line.contains(" name= ") && line.contains("lib-name=redis-py lib-ver=8.1.0"), "{line}");
}

#[test]
fn wait_waits_for_as_many_replicas_as_are_wanted_and_counts_all_writes_since_it_last_got_them() {
    let mut client = TestClient::new();
    assert_eq!(client.call("WAIT 1 0"), ":2\r\n", "nothing was written: all have it");
    client.sends("MSET a 1 b 2\r\nDEL a\r\nSET c 3\r\nWAIT 1 100\r\n".into());
    client.answer_all();
    let before = client.asked;
    assert_eq!(client.output(), "+OK\r\n:1\r\n+OK\r\n:1\r\n");
    assert_eq!(client.call("WAIT 1 100"), ":1\r\n");
    assert_eq!(client.asked, before, "two replicas had them when they were answered");
    client.sends("WAIT 2 100\r\nPING\r\n".into());
    assert!(
        client.waiting.len() == 3 && client.waiting.iter().all(|ask| ask.time_left_ms == 50),
        "{:?}",
        client.waiting
    );
    assert_eq!(client.output(), "", "nothing behind it is done before it");
    client.answer_all();
    assert_eq!(client.output(), ":2\r\n+PONG\r\n");
    for k in 0..1_000 {
        client.call(&format!("SET key:{k} v"));
    }
    let before = client.asked;
    assert_eq!(
        (client.call("WAIT 2 100"), client.asked),
        (":1\r\n".to_owned(), before),
        "too many to ask about"
    );
}

#[test]
fn wait_counts_the_replicas_of_a_write_that_returns_a_number() {
    for write in ["INCR k", "HSET k field v"] {
        let mut client = TestClient::new();
        assert_eq!(client.call(write), ":1\r\n");
        let before = client.asked;
        assert_eq!((client.call("WAIT 1 100"), client.asked), (":1\r\n".to_owned(), before), "{write}");
        assert_eq!(client.call("WAIT 2 100"), ":2\r\n");
        assert!(client.asked > before, "the third replica may lack {write}");
    }
}

#[test]
fn wait_checks_with_pauses_until_its_timeout() {
    let mut client = TestClient::new();
    client.call("SET a 1");
    client.caught_up = 2;
    assert_eq!(client.call("WAIT 9 100\r\nSET b 2"), "", "the third may come back in time");
    assert!(client.connection.awaits_replicas());
    client.passes(10);
    assert!(client.waiting.is_empty(), "not asked all the time");
    client.passes(10);
    client.answer_all();
    client.passes(79);
    client.answer_all();
    assert_eq!(client.output(), "", "99 ms");
    client.passes(1);
    client.answer_all();
    assert_eq!(client.output(), ":1\r\n+OK\r\n");
    assert!(!client.connection.awaits_replicas());
    client.sends("WAIT 2 0\r\n".into());
    assert_eq!(client.waiting.len(), 2, "a, which it did not get, and b");
    client.answer_all();
    client.passes(3_600_000);
    client.answer_all();
    assert_eq!(client.output(), "", "0 is for ever, as in Redis");
    client.caught_up = 3;
    client.passes(500);
    client.answer_all();
    assert_eq!(client.output(), ":2\r\n");
}

#[test]
fn a_client_that_sends_no_more_is_not_kept_waiting_for_ever() {
    let mut client = TestClient::new();
    client.caught_up = 2;
    assert_eq!(client.call("SET a 1\r\nWAIT 2 0"), "+OK\r\n");
    client.finishes();
    client.passes(500);
    client.answer_all();
    assert_eq!(client.output(), ":1\r\n");
    assert!(client.connection.is_over());
}

#[test]
fn a_superseded_repeat_is_marked_in_its_reply_and_its_receipt_and_the_next_write_is_not() {
    use quorate_types::{NodeId, ReadRepair, Receipt, Refusal};
    let (mut client, mark) = (TestClient::new(), "$10\r\nsuperseded\r\n$4\r\ntrue\r\n");
    client.receipt = Some(Box::new(Receipt {
        coordinator: NodeId(1),
        replicas: vec![NodeId(1)],
        queried: Vec::new(),
        answered: Vec::new(),
        hinted: Vec::new(),
        refused: vec![(NodeId(1), Refusal::RepeatSuperseded)],
        repair: ReadRepair::None,
    }));
    for (command, length) in [("KV.PUT k v VERSION 1.0@00000001 META", "*10\r\n"), ("KV.RECEIPT", "*14\r\n")]
    {
        let reply = client.call(command);
        assert!(reply.starts_with(length) && reply.ends_with(mark), "{reply}");
    }
    assert!(client.call("KV.PUT k w META").starts_with("*8\r\n"));
    assert_eq!(client.call("KV.RECEIPT"), "$-1\r\n");
}
