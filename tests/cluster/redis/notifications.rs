//! Keyspace notifications.

use std::collections::BTreeSet;

use super::{Client, prepare, start_with_users};

const SET_FLAGS: &str = "CONFIG SET notify-keyspace-events";

#[test]
fn old_and_new_keys_are_announced_at_all_nodes_and_after_all_have_restarted() {
    let mut cluster = prepare(3, "[limits]\nrequest_deadline = \"30s\"\n");
    cluster.edit_config(|text| text.replace("[[keyspace]]\n", "[[keyspace]]\nserial = true\n"));
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    let mut client = Client::at(&cluster, 1);
    let mut subscribers = [1, 2, 3].map(|k| Client::at(&cluster, k));
    for subscriber in &mut subscribers {
        subscriber.check("PSUBSCRIBE __keyevent@0__:*", "*[psubscribe …]");
    }
    client.check(&format!("SET old 1 EX 1000; {SET_FLAGS} Egx"), "+OK; +OK");
    for k in 1..=3 {
        let mut other = Client::at(&cluster, k);
        cluster.await_that("each node has the flags", || {
            other.send("CONFIG GET notify-*");
            other.reply() == "*[notify-keyspace-events gxE]"
        });
    }
    client.check("SET a 1; DEL a; PEXPIRE old 20", "+OK; :1; :1");
    for subscriber in &mut subscribers {
        subscriber.expect("…:del a]; …:expire old]; …:expired old]");
    }

    client.check("SET b 1 EX 1000", "+OK");
    (1..=3).for_each(|k| cluster.kill(k));
    cluster.start_all();
    let (mut client, mut subscriber) = (Client::at(&cluster, 2), Client::at(&cluster, 2));
    subscriber.check("SUBSCRIBE __keyevent@0__:expired", "*[subscribe …]");
    cluster.await_that("it serves", || client.0.redis("PEXPIRE b 1").unwrap().starts_with(':'));
    subscriber.expect("*[message __keyevent@0__:expired b]");
}

#[test]
fn an_operator_sets_the_flags_and_events_need_read_in_their_own_keyspace() {
    let cluster = start_with_users(&["app --read default --read db1 --write db1", "other --read default"]);
    cluster.run("--user admin --secret-file @admin.secret keyspace create db1 --serial --yes");
    let [mut admin, mut app, mut reader, mut other] =
        ["admin", "app", "app", "other"].map(|user| Client::logged_in(&cluster, user));
    for subscriber in [&mut reader, &mut other] {
        subscriber.check("PSUBSCRIBE *", "*[psubscribe * :1]");
    }
    admin.check(&format!("{SET_FLAGS} Egx; {SET_FLAGS} "), "-UNSUPPORTED…--serial…; +OK");
    app.check(&format!("SELECT 1; {SET_FLAGS} Kx"), "+OK; -NOPERM…operate…");

    let keys: BTreeSet<_> = (0..300).map(|key| format!("k{key}")).collect();
    let pairs: Vec<_> = keys.iter().map(|key| format!("{key} 1")).collect();
    app.check(&format!("MSETEX 300 {} EX 1000", pairs.join(" ")), ":1");
    admin
        .check(&format!("SELECT 1; {SET_FLAGS} Km; {SET_FLAGS} Kx"), "+OK; -ERR CONFIG SET failed…'m'…; +OK");
    cluster.await_that("the flags need no permission", || {
        app.0.redis(&format!("{SET_FLAGS} xK")).unwrap() == "+OK"
    });
    app.send(&keys.iter().map(|key| format!("PEXPIRE {key} 1")).collect::<Vec<_>>().join("; "));
    let events: BTreeSet<_> = keys.iter().map(|_| reader.reply()).collect();
    assert_eq!(
        events,
        keys.iter().map(|key| format!("*[pmessage * __keyspace@1__:{key} expired]")).collect()
    );
    admin.check("PUBLISH end 1", ":2");
    reader.expect("*[pmessage * end 1]");
    other.expect("*[pmessage * end 1]");
}

#[test]
fn listing_and_publishing_notifications_need_permissions_in_their_keyspace() {
    const CHANNEL: &str = "__keyspace@1__:token";
    let cluster = start_with_users(&["shop --read default --write default"]);
    let [mut admin, mut subscriber, mut shop] =
        ["admin", "admin", "shop"].map(|user| Client::logged_in(&cluster, user));
    subscriber.check(&format!("SUBSCRIBE {CHANNEL} __keyspace@0__:k"), "*[subscribe …]; *[subscribe …]");
    admin.check("PUBSUB CHANNELS", &format!("*[__keyspace@0__:k {CHANNEL}]"));
    shop.check(
        &format!("PUBSUB CHANNELS; PUBSUB NUMSUB {CHANNEL}"),
        "*[__keyspace@0__:k]; -NOPERM…read in keyspace db1",
    );
    shop.check(&format!("PUBLISH {CHANNEL} del"), "-NOPERM…write in keyspace db1");
    shop.check(&format!("MULTI; SPUBLISH {CHANNEL} del; EXEC"), "+OK; -NOPERM…; -EXECABORT…");
    let script = format!("EVAL redis.call('PUBLISH','{CHANNEL}','del') 0");
    shop.check(&format!("{script}; PUBLISH __keyspace@0__:k set"), "$-1; :1");
    subscriber.expect("*[message __keyspace@0__:k set]");
    admin.check(&script, "$-1");
    subscriber.expect(&format!("*[message {CHANNEL} del]"));
}
