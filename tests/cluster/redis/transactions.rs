//! Transactions through several nodes.

use super::{Client, start};

#[test]
fn transactions_watch_their_keys_and_are_split_only_in_a_cache() {
    let cluster = start(3, "[limits]\nrequest_deadline = \"30s\"\n[resp]\nsplit = \"all\"\n");
    let [mut client, mut other] = [1, 2].map(|k| Client::at(&cluster, k));
    client
        .check("WATCH k; MULTI; HSET k f 1; EVAL return(7) 0; EXEC", "+OK; +OK; +QUEUED; +QUEUED; *[:1 :7]");
    client.check("WATCH k; HGET k f; KEYS *", "+OK; 1; *[k]");
    other.check("HINCRBY k f 1", ":2");
    client.check("MULTI; HSET k f 9; EXEC; HGET k f", "+OK; +QUEUED; *-1; 2");

    let half = "v".repeat(1_100_000);
    client.check(
        &format!("MULTI; HSET k f {half}; HSET k g {half}; EXEC; HGET k f"),
        "+OK; +QUEUED; +QUEUED; -EXECABORT…; 2",
    );

    client.check(
        "MULTI; SET a 1; SETRANGE a 3000000 v; EXEC; EXISTS a",
        "+OK; +QUEUED; +QUEUED; -EXECABORT…; :0",
    );
    let above = "v".repeat(2 << 20);
    client.check(
        &format!("MULTI; SET a 1; SET b {above}; EXEC; EXISTS a"),
        "+OK; +QUEUED; -UNSUPPORTED…; -EXECABORT…; :0",
    );

    client.check("MULTI; SADD s a b; HLEN k; EXEC; RENAME k new", "+OK; +QUEUED; +QUEUED; *[:2 :1]; +OK");
    other.check("EXISTS k; HGET new f; SCARD s", ":0; 2; :2");
    cluster.run("keyspace create db1 --cache-bytes-max 64MiB --yes");
    cluster.await_that("the first node has the cache", || {
        client.send("SELECT 1; CONFIG GET maxmemory-policy");
        client.reply() + &client.reply() == "+OK*[maxmemory-policy allkeys-lrm]"
    });
    client.check("MULTI; SADD s a b; INCR k; EXEC; RENAME k new", "+OK; +QUEUED; +QUEUED; *[:2 :1]; +OK");
    client.check(
        "MULTI; INCR k; INCR n; EVAL return(redis.call('PUBLISH','c','m')) 0; EXEC",
        "+OK; +QUEUED; +QUEUED; +QUEUED; -EXECABORT…Send that script on its own.",
    );
    client.check(
        "EVAL redis.call('SET','k',1);pcall(redis.call,'SET','n',1) 0; EXISTS k n",
        "-UNSUPPORTED a script can use only one key…; :0",
    );
    client.check("GET new; SMOVE s t a; SELECT 0", "1; -UNSUPPORTED SMOVE…a cache…; +OK");
    assert_eq!(cluster.counter(1, "resp_splits"), Some(2));

    // A transaction is limited in time like a script. This one would take many seconds.
    client.check(&format!("RPUSH l{}", " 2 1".repeat(25_000)), ":50000");
    client.check(
        &format!("MULTI; LPOP l; {}EXEC; LLEN l", "SORT l LIMIT 0 1; ".repeat(999)),
        &format!("+OK; {}-EXECABORT…script_time_max…; :50000", "+QUEUED; ".repeat(1_000)),
    );

    other.check("SUBSCRIBE news", "*[subscribe news :1]");
    client.send("MULTI; INCR n; PUBLISH news gone; EXEC");
    drop(client);
    other.expect("*[message news gone]");
}

#[all_tests::only("long")]
#[test]
fn a_watch_of_a_missing_key_notices_a_write_that_was_flushed_or_purged() {
    let cluster = start(1, "[repair]\npurge_delay = \"14s\"\nrepair_interval = \"1s\"\n");
    let [mut client, mut other] = [1; 2].map(|k| Client::at(&cluster, k));
    // After the first truncation, a missing key has its mark as the version.
    for _ in 0..2 {
        client.check("WATCH k", "+OK");
        other.check("SET k v; FLUSHDB", "+OK; +OK");
        client.check("MULTI; SET k mine; EXEC", "+OK; +QUEUED; *-1");
    }
    client.check("WATCH k", "+OK");
    other.check("SET k v; UNLINK k", "+OK; :1");
    cluster.await_that("the tombstone is purged", || cluster.counter(1, "purged") > Some(0));
    client.check("MULTI; SET k mine; EXEC", "+OK; +QUEUED; *-1");
    client.check("WATCH k; MULTI; SET k mine; EXEC", "+OK; +OK; +QUEUED; *[+OK]");
}
