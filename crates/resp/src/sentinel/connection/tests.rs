use proptest::prelude::*;
use quorate_auth::SecretHash;
use quorate_types::{ClusterId, NodeId};

use super::*;
use crate::cluster::ClusterEndpoint;
use crate::sentinel::view::OtherSentinel;

fn view(primary: u32) -> Arc<SentinelView> {
    let at = |node, port| ClusterEndpoint { node: NodeId(node), host: format!("db{node}"), port };
    let other = |node, is_up| OtherSentinel { endpoint: at(node, 26379), is_up };
    let (names, others) = (vec!["mymaster".to_owned()], vec![other(2, true), other(3, false)]);
    Arc::new(SentinelView { cluster: ClusterId(7), names, primary: at(primary, 7379), epoch: 5, others })
}

fn open() -> SentinelConnection {
    SentinelConnection::new(9, view(1), SentinelAccess::Open)
}

fn user(secret: &str) -> SentinelAccess {
    let text = format!("[[user]]\nname = \"u\"\nsecret = \"{}\"", SecretHash::of(secret.as_bytes()));
    SentinelAccess::Users(Arc::new(Users::parse(&text).unwrap()))
}

/// The output on one line, without the lengths of strings.
fn output(client: &mut SentinelConnection) -> String {
    let text = String::from_utf8_lossy(&client.output().split()).into_owned();
    text.lines().filter(|line| !line.starts_with('$')).collect::<Vec<_>>().join(" ")
}

fn step(client: &mut SentinelConnection, line: &str) -> SentinelStep {
    client.on_bytes(format!("{line}\r\n").into());
    client.step()
}

fn call(client: &mut SentinelConnection, line: &str) -> String {
    step(client, line);
    output(client)
}

#[test]
fn the_primary_and_the_other_sentinels_have_the_fields_that_clients_read_in_their_order() {
    let (client, id) = (&mut open(), |node: u32| format!("{:016x}{node:024x}", 7));
    let primary = format!(
        "name mymaster ip db1 port 7379 runid {} flags master num-slaves 0 num-other-sentinels 2 quorum 1 config-epoch 5",
        id(1)
    );
    let other =
        |node, flags| format!("*10 name {0} ip db{node} port 26379 runid {0} flags {flags}", id(node));
    let others = format!("*2 {} {}", other(2, "sentinel"), other(3, "s_down,sentinel,disconnected"));
    assert_eq!(call(client, "SENTINEL masters"), format!("*1 *18 {primary}"));
    assert_eq!(call(client, "SENTINEL sentinels mymaster"), others);
    assert_eq!(
        call(client, "HELLO 3 SETNAME app"),
        "%6 server redis version 7.2.0 proto :3 id :9 mode sentinel modules *0"
    );
    assert_eq!(call(client, "sentinel MASTER mymaster"), format!("%9 {primary}"));
    assert!(call(client, "INFO").contains("redis_mode:sentinel"));
}

#[test]
fn each_command_gets_its_reply_or_an_error_and_none_reaches_a_key() {
    let client = &mut open();
    for (line, reply) in [
        ("SENTINEL get-master-addr-by-name mymaster", "*2 db1 7379"),
        ("SENTINEL get-master-addr-by-name other", "*-1"),
        ("SENTINEL replicas mymaster", "*0"),
        ("SENTINEL slaves other", "-ERR No such master with that name"),
        ("SENTINEL master", "-ERR wrong number of arguments for 'sentinel|master' command"),
        ("SENTINEL", "-ERR wrong number of arguments for 'sentinel' command"),
        ("ROLE", "*2 sentinel *1 mymaster"),
        ("PING", "+PONG"),
        ("CLIENT SETINFO LIB-NAME x", "+OK"),
        ("CLIENT TRACKING ON OPTIN", "+OK"),
        ("AUTH any thing", "+OK"),
        ("HELLO 4", "-NOPROTO unsupported protocol version"),
        ("HELLO 3 AUTH u", "-ERR syntax error"),
    ] {
        assert_eq!(call(client, line), reply, "{line}");
    }
    for line in ["GET k", "SET k v", "SELECT 1", "EVAL return 0", "PUBLISH +switch-master x"] {
        assert!(call(client, line).contains("this is the Sentinel port"), "{line}");
    }
    assert!(matches!(step(client, "QUIT"), SentinelStep::Quit));
}

#[test]
fn subscribers_hear_of_each_new_primary_and_of_nothing_else() {
    let client = &mut open();
    assert_eq!(
        call(client, "SUBSCRIBE +switch-master +slave"),
        "*3 subscribe +switch-master :1 *3 subscribe +slave :2"
    );
    assert_eq!(call(client, "PSUBSCRIBE [-+]sdown"), "*3 psubscribe [-+]sdown :3");
    assert_eq!(call(client, "PING x"), "*2 pong x");
    assert!(call(client, "SENTINEL masters").starts_with("-ERR Can't execute"));
    client.set_view(Arc::new(SentinelView { others: Vec::new(), ..(*view(1)).clone() }));
    assert_eq!(output(client), "");
    client.set_view(view(2));
    assert_eq!(
        output(client),
        "*4 pmessage [-+]sdown +sdown master mymaster db1 7379 *3 message +switch-master mymaster db1 7379 db2 7379"
    );
    assert_eq!(call(client, "UNSUBSCRIBE"), "*3 unsubscribe +switch-master :2 *3 unsubscribe +slave :1");
    assert_eq!(call(client, "PUNSUBSCRIBE [-+]sdown"), "*3 punsubscribe [-+]sdown :0");
    call(client, "HELLO 3");
    call(client, "SUBSCRIBE +sdown");
    client.set_view(view(3));
    assert_eq!(output(client), ">3 message +sdown master mymaster db2 7379");
    assert_eq!(call(client, "SENTINEL get-master-addr-by-name mymaster"), "*2 db3 7379");
}

#[test]
fn with_users_a_client_must_log_in_and_loses_its_access_with_its_secret() {
    let client = &mut SentinelConnection::new(9, view(1), user("s"));
    for line in ["SENTINEL masters", "INFO", "SUBSCRIBE +sdown", "HELLO 3", "PING"] {
        assert!(call(client, line).starts_with("-NOAUTH"), "{line}");
    }
    for line in ["AUTH u wrong", "HELLO 3 AUTH u wrong"] {
        assert!(matches!(step(client, line), SentinelStep::LoginFailed(Some(user)) if user == "u"));
        assert!(output(client).starts_with("-WRONGPASS"));
    }
    assert!(matches!(step(client, "HELLO 2 AUTH u s"), SentinelStep::LoggedIn(user) if user.name() == "u"));
    assert!(call(client, "PING").ends_with("+PONG"));
    assert_eq!([user("s"), user("other")].map(|users| client.set_access(users)), [true, false]);
    assert!(!open().set_access(user("s")), "the port is not open any more");
}

#[test]
fn too_large_a_command_or_too_many_subscriptions_end_the_connection() {
    for input in [
        "*129".to_owned(),
        "*1\r\n$8193".to_owned(),
        "*2\r\n$4\r\nPING\r\n$8190".to_owned(),
        "x".repeat(9_000),
    ] {
        let client = &mut open();
        assert!(matches!(step(client, &input), SentinelStep::TooLarge), "{input:.20}");
        assert!(output(client).contains("sentinel_input_max"));
    }
    let client = &mut open();
    let is_refused =
        |number: &u32| matches!(step(client, &format!("SUBSCRIBE {number}")), SentinelStep::TooLarge);
    assert_eq!((1..1_000).find(is_refused), Some(129));
    assert!(matches!(step(&mut open(), "*1\r\n:1"), SentinelStep::Garbled));
}

proptest! {
    #[test]
    fn any_command_gets_a_reply(
        lines in prop::collection::vec(
            "(hello|auth|sentinel|client|ping|p?(un)?subscribe|role|info|x)( (2|3|auth|setname|id|masters?|sentinels|mymaster|\\*)){0,5}",
            1..8,
        )
    ) {
        let client = &mut open();
        for line in lines {
            prop_assert!(!call(client, &line).is_empty(), "{}", line);
        }
    }
}
