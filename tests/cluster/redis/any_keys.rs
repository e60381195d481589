//! Transactions on several keys of an ordinary keyspace.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use quorate_test_support::connection::Connection;

use super::{Client, start};

const PATIENT: &str = "[limits]\nrequest_deadline = \"30s\"\n";

#[test]
fn no_reader_sees_half_of_a_write_and_no_transfer_is_lost() {
    let cluster = start(3, PATIENT);
    let mut reader = Client::at(&cluster, 1);
    let [first, second] = [2, 3].map(|k| cluster.listener(k, 7379));
    cluster.await_that("the cluster is founded", || {
        reader.send("MSETNX a 0 b 0");
        reader.reply() == ":1"
    });
    let is_over = AtomicBool::new(false);
    let transfer = |address: String, commands: &str, replies: &str| {
        let mut client = Client(Connection::to(&address, None));
        (0..u32::MAX)
            .take_while(|count| *count < 10 || !is_over.load(Relaxed))
            .map(|_| client.check(commands, replies))
            .count()
    };
    let script = "EVAL redis.call('INCR',KEYS[1]);return(redis.call('INCR','b')) 1 a";
    let (reads, count) = std::thread::scope(|scope| {
        let writers = [
            scope.spawn(|| transfer(first, "MULTI; INCR a; INCR b; EXEC", "+OK; +QUEUED; +QUEUED; *[…]")),
            scope.spawn(|| transfer(second, script, ":…")),
        ];
        reader.send(&["MGET a b"; 30].join("; "));
        let reads: Vec<String> = (0..30).map(|_| reader.reply()).collect();
        is_over.store(true, Relaxed);
        (reads, writers.map(|writer| writer.join().unwrap()).iter().sum::<usize>())
    });
    let value = |reply: &String| {
        let (a, b) = reply.trim_matches(['*', '[', ']']).split_once(' ').unwrap();
        assert_eq!(a, b, "{reply}");
        a.parse::<usize>().unwrap()
    };
    assert!(reads.iter().map(value).is_sorted(), "{reads:?}");
    reader.check("MGET a b", &format!("*[{count} {count}]"));
}

#[test]
fn a_transaction_publishes_after_its_commit_and_watches_any_keys() {
    let cluster = start(3, PATIENT);
    let [mut client, mut other, mut subscriber] = [1, 2, 3].map(|k| Client::at(&cluster, k));
    subscriber.check("SUBSCRIBE news", "*[subscribe news :1]");
    let (transaction, queued) = ("MULTI; MSET a 1 c 1; PUBLISH news done; EXEC", "+OK; +QUEUED; +QUEUED");
    for watch in ["WATCH b", "WATCH a b"] {
        client.check(watch, "+OK");
        other.check("SET b v", "+OK");
        client.check(&format!("{transaction}; EXISTS a c"), &format!("{queued}; *-1; :0"));
    }
    client.check(
        &format!("WATCH b; WATCH c; {transaction}; WAIT 2 0"),
        &format!("+OK; +OK; {queued}; *[+OK :1]; :2"),
    );
    subscriber.expect("*[message news done]");
    let script =
        "EVAL redis.call('INCR','a');redis.call('INCR','c');return(redis.call('PUBLISH','news','again')) 0";
    client.check(&format!("{script}; {script}; MGET a c"), ":1; :1; *[3 3]");
    subscriber.expect("*[message news again]; *[message news again]");
}

#[test]
fn a_request_beyond_the_limits_writes_nothing_unless_it_only_deletes() {
    let cluster = start(1, PATIENT);
    let mut client = Client::at(&cluster, 1);
    let keys = |count, suffix| (0..count).map(|key| format!(" k{key}{suffix}")).collect::<Vec<_>>().concat();
    client.check(&format!("MSET{}; DBSIZE", keys(10_001, " v")), "-UNSUPPORTED…pipeline SET…; :0");
    client.check(&format!("MSET{}; EXISTS{}", keys(1_500, " v"), keys(12_000, "")), "+OK; :1500");
    client.check(&format!("MULTI; DEL{}; EXEC", keys(12_000, "")), "+OK; +QUEUED; *[:1500]");
    let large = "v".repeat(600_000);
    client.check(&format!("MSET a {large} b {large}; UNLINK a b c; DBSIZE"), "+OK; :2; :0");
    for call in ["'XADD','s','*','f','v'", "'BLPOP','l',0"] {
        let script = format!("EVAL redis.call('MSET','a',1,'b',1);redis.call({call}) 0; EXISTS a b");
        client.check(&script, "-UNSUPPORTED…--serial…; :0");
    }
    client.check("SADD s m; EVAL return(redis.call('SUNIONSTORE',KEYS[1],KEYS[1])) 1 s", ":1; :1");
    client.check("EVAL return(redis.call('MEMORY','USAGE','s')) 0", ":…");
}

/// Each row is a case that another store got wrong, after the address of its report. The replies are those of Redis.
#[test]
fn reported_bugs_of_other_stores_are_absent() {
    let cluster = start(1, PATIENT);
    let mut client = Client::at(&cluster, 1);
    for (commands, replies) in [
        // <https://github.com/microsoft/garnet/issues/651>
        ("SET a v PXAT 3000000000000; RENAME a b; PEXPIRETIME b; EXISTS a", "+OK; +OK; :3000000000000; :0"),
        // <https://github.com/redis/redis/issues/128>
        ("SET a v EX 1000; SET b w; RENAME b a; TTL a; GET a", "+OK; +OK; +OK; :-1; w"),
        // <https://github.com/dragonflydb/dragonfly/pull/3181>
        ("ZADD a 1 m; HSET b f v; RENAME a b; ZSCORE b m", ":1; :1; +OK; 1"),
        // <https://github.com/microsoft/garnet/issues/980>
        ("MSETNX a 0 b 1; MSETNX c 2 a 3; MGET a c", ":1; :0; *[0 $-1]"),
        // <https://github.com/apache/kvrocks/pull/337>
        ("MSETNX a 1 a 2; GET a; MSET b 1 c 1 b 2; GET b", ":1; 2; +OK; 2"),
        // <https://github.com/OpenAtomFoundation/pikiwidb/issues/2735>
        ("SADD a m; MSETNX b 1 a 1; EXISTS b", ":1; :0; :0"),
        // <https://github.com/redis/redis/pull/9032>
        ("SADD c m; SET a v; SINTERSTORE c b a; SCARD c", ":1; +OK; -WRONGTYPE…; :1"),
        // <https://github.com/dragonflydb/dragonfly/pull/7977>
        ("SET c v; SINTERSTORE c a b; EXISTS c", "+OK; :0; :0"),
        // <https://github.com/redis/redis/pull/9089>
        ("ZADD c 0 m; ZRANGESTORE c a 0 -1; ZCARD c", ":1; :0; :0"),
        // <https://github.com/redis/redis/issues/2517>
        ("SADD a m; SMOVE a a n; SMOVE a a m; SCARD a", ":1; :0; :1; :1"),
        // <https://github.com/dragonflydb/dragonfly/issues/5495>
        ("EVAL redis.call('SET',KEYS[1]..'x',1);return(redis.call('INCR',KEYS[1])) 1 a; GETDEL ax", ":1; 1"),
        // <https://github.com/redis/redis/pull/9234>
        (
            "SET a v PXAT 1; WATCH a b; MULTI; INCR a; INCR b; EXEC",
            "+OK; +OK; +OK; +QUEUED; +QUEUED; *[:1 :1]",
        ),
    ] {
        client.check(&format!("{commands}; DEL a b c"), &format!("{replies}; :…"));
    }
    // <https://github.com/redis/redis/issues/9068>
    cluster.await_that("a key is watched before it expires", || {
        client.check("UNWATCH; SET a 1 PX 500; WATCH a b", "+OK; +OK; +OK");
        client.send("EXISTS a");
        client.reply() == ":1"
    });
    cluster.await_that("it expires", || {
        client.send("EXISTS a");
        client.reply() == ":0"
    });
    client.check("MULTI; INCR a; INCR b; EXEC", "+OK; +QUEUED; +QUEUED; *-1");
}
