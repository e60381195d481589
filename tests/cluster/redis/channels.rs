//! Publish and subscribe.

use quorate_test_support::cluster::is_replica;

use super::{Client, prepare, start, start_with_users};

/// A busy machine must not make a node miss the deadline of a broadcast.
const PATIENT: &str = "[limits]\nrequest_deadline = \"30s\"\n";

#[test]
fn messages_reach_the_subscribers_of_all_nodes_and_shards_in_order() {
    let cluster = start(3, PATIENT);
    let [mut publisher, mut near, mut far, mut pattern, mut resp3] =
        [1, 1, 2, 2, 3].map(|k| Client::at(&cluster, k));
    near.check("SUBSCRIBE news", "*[subscribe news :1]");
    far.check(
        "SUBSCRIBE news other; SSUBSCRIBE news",
        "*[subscribe news :1]; *[subscribe other :2]; *[ssubscribe news :1]",
    );
    pattern.check("PSUBSCRIBE n*; GET k; PING", "*[psubscribe n* :1]; -ERR Can't execute 'get'…; *[pong ]");
    resp3
        .check("HELLO 3; SET k 1; PSUBSCRIBE n*; GET k; CLIENT REPLY OFF", "%…; +OK; >[psubscribe n* :1]; 1");
    publisher.check(
        "PUBSUB NUMSUB news none; PUBSUB CHANNELS; PUBSUB NUMPAT",
        "*[news :2 none :0]; *[news other]; :1",
    );

    let messages: Vec<_> = (0..500).map(|number| format!("PUBLISH news {number}")).collect();
    publisher.send(&messages.join("; "));
    for number in 0..500 {
        publisher.expect(":4");
        near.expect(&format!("*[message news {number}]"));
        far.expect(&format!("*[message news {number}]"));
        pattern.expect(&format!("*[pmessage n* news {number}]"));
        resp3.expect(&format!(">[pmessage n* news {number}]"));
    }
    publisher.check("SPUBLISH news sharded", ":1");
    far.expect("*[smessage news sharded]");

    // A subscriber finds what was written before the message.
    for (commands, replies, value) in [
        ("INCR k; PUBLISH other done", ":2; :1", "2"),
        ("MULTI; INCR k; PUBLISH other done; EXEC", "+OK; +QUEUED; +QUEUED; *[:3 :1]", "3"),
    ] {
        publisher.send(commands);
        far.expect("*[message other done]");
        Client::at(&cluster, 2).check("GET k", value);
        publisher.expect(replies);
    }

    near.check("UNSUBSCRIBE; PING", "*[unsubscribe news :0]; +PONG");
    far.check("RESET; PING", "+RESET; +PONG");
    drop((pattern, resp3));
    cluster.await_that("no subscriber is left", || publisher.0.redis("PUBLISH news last").unwrap() == ":0");
}

#[test]
fn a_frozen_node_does_not_stop_publishers_and_a_restarted_one_gets_messages_at_once() {
    let mut cluster = start(2, "[limits]\nrequest_deadline = \"300ms\"\n");
    let mut publisher = Client::at(&cluster, 1);
    cluster.signal(2, "STOP");
    cluster.await_that("n2 misses a message", || {
        publisher.check("PUBLISH news lost", ":0");
        cluster.counter(1, "broadcasts_unanswered") > Some(0)
    });
    cluster.kill(2);
    cluster.spawn(2);
    let mut subscriber = Client::at(&cluster, 2);
    subscriber.check("SUBSCRIBE news", "*[subscribe news :1]");
    publisher.send("PUBLISH news back");
    subscriber.expect("*[message news back]");
}

#[test]
fn a_message_reaches_another_data_centre_after_its_write_and_the_publisher_waits_for_neither() {
    let mut cluster = prepare(3, PATIENT);
    cluster.edit_config(|mut text| {
        for (k, datacenter) in [(1, "eu"), (2, "us"), (3, "us")] {
            let id = format!("id = \"n{k}\"\n");
            text = text.replace(&id, &format!("{id}datacenter = \"{datacenter}\"\n"));
        }
        text.replace("n = 3\n", "copies = { eu = 1, us = 1 }\nhome = \"eu\"\n")
    });
    cluster.start_all();
    let mut keys = (0..).map(|number| format!("key-{number}"));
    let key = keys.find(|key| is_replica(&cluster.explain(1, key), 3)).unwrap();
    let [mut writer, mut other, mut subscriber, mut reader] = [1, 1, 2, 2].map(|k| Client::at(&cluster, k));
    subscriber.check("SUBSCRIBE news", "*[subscribe news :1]");

    // The only far replica of the key does not answer. A connection that has not written is not held up.
    cluster.signal(3, "STOP");
    writer.check(&format!("SET {key} new; PUBLISH news written"), "+OK; :0");
    drop(writer);
    other.check("PUBLISH news unrelated", ":0");
    subscriber.expect("*[message news unrelated]");
    cluster.signal(3, "CONT");
    subscriber.expect("*[message news written]");
    reader.send("KV.CONSISTENCY READ LOCAL_QUORUM");
    reader.reply();
    cluster.await_peers_up(2, 2);
    reader.check(&format!("GET {key}"), "new");
}

#[test]
fn a_slow_subscriber_is_closed_and_each_limit_is_counted() {
    let cluster = start(1, "[resp]\nsubscriber_bytes_max = \"8MiB\"\n");
    let [mut publisher, mut reading, mut stuck] = [1; 3].map(|k| Client::at(&cluster, k));
    reading.check("SUBSCRIBE news", "*[subscribe news :1]");
    stuck.check("SUBSCRIBE news", "*[subscribe news :1]");
    let publish = format!("PUBLISH news {}", "m".repeat(1 << 20));
    cluster.await_that("the subscriber that does not read is closed", || {
        (0..6).for_each(|_| publisher.check(&publish, ":…"));
        (0..6).for_each(|_| assert_eq!(reading.reply().len(), "*[message news ]".len() + (1 << 20)));
        cluster.counter(1, "resp_subscriber_bytes_max_hit") == Some(1)
    });
    stuck.0.rest();
    publisher.check("PUBLISH news m", ":1");

    for (command, limit) in [
        (format!("PUBLISH {} m", "c".repeat(1025)), "channel_bytes_max"),
        (format!("PSUBSCRIBE{}", format!(" *{}", "p".repeat(500)).repeat(20)), "subscriptions_max"),
        (format!("PUBSUB NUMSUB{}", " c".repeat(10_001)), "channels_listed_max"),
    ] {
        publisher.check(&format!("{command}; PING"), &format!("-…({limit})…; +PONG"));
        assert_eq!(cluster.counter(1, &format!("resp_{limit}_hit")), Some(1));
    }
}

#[test]
fn channels_need_the_rights_of_the_listeners_keyspace_in_every_database() {
    let cluster = start_with_users(&["reader --read default", "cache --read db1 --write db1"]);
    let [mut admin, mut reader, mut cache] =
        ["admin", "reader", "cache"].map(|user| Client::logged_in(&cluster, user));
    reader.check("PUBLISH news m; SUBSCRIBE news", "-NOPERM…; *[subscribe news :1]");
    admin.check("SELECT 1", "+OK");
    cache.check(
        "SELECT 1; SUBSCRIBE news; PUBLISH news m",
        "+OK; -NOPERM…keyspace default; -NOPERM…keyspace default",
    );
    cache.check("MULTI; PUBLISH news m; EXEC", "+OK; -NOPERM…; -EXECABORT…");
    cache.check("EVAL return(redis.call('publish','news','m')) 0", "-…NOPERM…");
    admin.check("PUBLISH news allowed", ":1");
    reader.expect("*[message news allowed]");

    cluster.write("users.toml", &cluster.text("users.toml").replace("\"default\"", "\"other\""));
    cluster.reload(1);
    reader.expect("-NOPERM the user may no longer read channels…");
    assert_eq!(reader.0.rest(), b"");
}

#[test]
fn the_audit_log_names_the_keys_of_scripts_and_the_channels_of_messages() {
    let cluster = start_with_users(&["support --read default"]);
    cluster.write("users.toml", &cluster.text("users.toml").replace("audit = \"none\"", "audit = \"all\""));
    cluster.reload(1);
    let mut support = Client::logged_in(&cluster, "support");
    support.check("EVAL return(redis.call('get',KEYS[1])) 1 patient; PUBLISH denied m", "$-1; -NOPERM…");
    support.check("SUBSCRIBE heard", "*[subscribe heard :1]");
    // The message belongs to the user that sent the script, though another one has logged in by its commit.
    let login = format!("AUTH support {}", cluster.secret("support"));
    let commands = format!("PUBLISH plain m; EVAL return(redis.call('publish','scripted','m')) 0; {login}");
    Client::logged_in(&cluster, "admin").check(&commands, ":0; :0; +OK");
    let lines = || -> Vec<String> {
        let named = |line: &serde_json::Value| {
            let field = ["key", "channel"].into_iter().find(|field| line[field].is_string())?;
            Some(format!("{} {} {field} {}", line["user"], line["verb"], line[field]).replace('"', ""))
        };
        cluster.audit().iter().filter_map(named).collect()
    };
    cluster
        .await_that("the last message is audited", || lines().iter().any(|line| line.contains("scripted")));
    let expected = [
        "support eval key patient",
        "support publish channel denied",
        "support subscribe channel heard",
        "admin publish channel plain",
        "admin publish channel scripted",
    ];
    assert_eq!(lines(), expected);
}

#[test]
fn messages_that_share_a_commit_keep_their_order_with_each_other_with_events_and_with_subscriptions() {
    let mut cluster = prepare(1, PATIENT);
    cluster.set_variable(1, "KV__SERVER__SHARDS", "1");
    cluster.edit_config(|text| text.replacen("[[keyspace]]\n", "[[keyspace]]\nserial = true\n", 1));
    cluster.start_all();
    let [mut client, mut observer] = [1; 2].map(|k| Client::at(&cluster, k));
    client.check("CONFIG SET notify-keyspace-events E$", "+OK");
    observer.check("PSUBSCRIBE *", "*[psubscribe * :1]");
    client.check(
        "SET a 1; PUBLISH c b; MULTI; SET c 1; PUBLISH c d; EXEC; SET e 1; PUBLISH c f; SUBSCRIBE c",
        "+OK; :1; +OK; +QUEUED; +QUEUED; *[+OK :1]; +OK; :1; *[subscribe c :1]",
    );
    observer.expect("…:set a]; …c b]; …:set c]; …c d]; …:set e]; …c f]");
    client.check("UNSUBSCRIBE", "*[unsubscribe c :0]");
}
