//! `CLIENT TRACKING`.

use std::collections::BTreeSet;

use quorate_test_support::pattern::matches;

use super::{Client, start, start_with_both_kinds};

const A: &str = ">[invalidate *[a]]";
const B: &str = ">[invalidate *[b]]";
const ALL: &str = ">[invalidate _]";

/// A client that knows the invalidations that it has got, because they can be repeated between any two replies.
struct Tracking(Client, BTreeSet<String>);

impl Tracking {
    #[track_caller]
    fn check(&mut self, commands: &str, replies: &str) {
        let Tracking(client, pushes) = self;
        client.send(commands);
        for expected in replies.split("; ") {
            let mut replies = std::iter::repeat_with(|| client.reply());
            let reply = replies.find(|reply| reply == expected || !pushes.contains(reply)).expect("a reply");
            assert!(matches(&reply, expected), "{reply} is not {expected}");
            pushes.extend(reply.starts_with('>').then_some(reply));
        }
    }
}

#[all_tests::only("long")]
#[test]
fn an_invalidation_comes_three_times_although_the_client_sends_nothing() {
    let cluster = start(1, "");
    Client::at(&cluster, 1)
        .check("HELLO 3; CLIENT TRACKING ON; GET a", &format!("%[…]; +OK; _; {A}; {A}; {A}"));
}

#[test]
fn each_key_is_invalidated_between_the_reply_that_read_it_and_the_next() {
    let cluster = start_with_both_kinds();
    let mut client = Tracking(Client::at(&cluster, 1), BTreeSet::new());
    client.check("HELLO 3; CLIENT TRACKING ON", "%[…]; +OK");
    for database in 0..2 {
        client.check(&format!("SELECT {database}; SET a 1; GET a; INCR a"), &format!("+OK; +OK; 1; {A}; :2"));
        client.check("MGET a b; PING", &format!("*[2 _]; {A}; {B}; +PONG"));
        client.check(
            "MULTI; PTTL a; GET a; GET b; EXEC",
            &format!("+OK; +QUEUED; +QUEUED; +QUEUED; *[:-1 2 _]; {A}; {B}"),
        );
        client.check("EVAL return(redis.call('GET',KEYS[1])) 1 a", &format!("2; {A}; {ALL}"));
    }
    // The connection writes this reply in parts, and no push may come between them.
    client.check(
        "MULTI; GET a; CLIENT GETREDIR; GET b; EXEC",
        &format!("+OK; +QUEUED; +QUEUED; +QUEUED; *[2 :0 _]; {A}; {B}"),
    );
    client.check("XREAD BLOCK 1 STREAMS b 0", &format!("_; {B}"));
    client.check("GET a; HELLO 2; GET a; RESET; CLIENT GETREDIR", &format!("2; {A}; *[…]; 2; +RESET; :-1"));
}

#[test]
fn caching_applies_to_one_command_or_transaction_and_other_modes_are_refused() {
    let cluster = start(1, "");
    let mut client = Tracking(Client::at(&cluster, 1), BTreeSet::new());
    client.check("CLIENT TRACKING ON; HELLO 3", "-UNSUPPORTED…RESP2…; %[…]");
    client.check(
        "CLIENT TRACKING ON BCAST PREFIX a; CLIENT TRACKING ON REDIRECT 1",
        "-UNSUPPORTED…BCAST…; -UNSUPPORTED…REDIRECT…",
    );
    client.check("CLIENT TRACKING ON OPTIN; CLIENT CACHING NO; GET c", "+OK; -ERR…; _");
    client.check("CLIENT CACHING YES; CLIENT ID; GET a; GET c", &format!("+OK; :…; _; {A}; _"));
    client.check(
        "CLIENT CACHING YES; MULTI; GET a; GET b; EXEC; GET c",
        &format!("+OK; +OK; +QUEUED; +QUEUED; *[_ _]; {A}; {B}; _"),
    );
    client.check(
        "CLIENT TRACKING ON OPTOUT; CLIENT TRACKING OFF; CLIENT TRACKING ON OPTOUT NOLOOP",
        "-ERR…; +OK; +OK",
    );
    client.check("CLIENT CACHING NO; GET c; GET b", &format!("+OK; _; _; {B}"));
    client.check("CLIENT TRACKING OFF; GET c; PING", "+OK; _; +PONG");
    client.check("CLIENT SETINFO LIB-NAME Lettuce; CLIENT TRACKING ON", "+OK; -UNSUPPORTED…Lettuce…");
}
