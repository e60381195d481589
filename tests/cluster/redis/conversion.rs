//! An ordinary keyspace becomes serial while Redis clients are connected.

use super::{Client, start};

const PATIENT: &str = "[limits]\nrequest_deadline = \"30s\"\nserial_page_bytes = \"64B\"\n";

#[test]
fn keys_connections_and_open_transactions_outlive_the_conversion_and_a_restart() {
    let mut cluster = start(1, PATIENT);
    let [mut client, mut watching, mut queueing] = [1; 3].map(|k| Client::at(&cluster, k));
    let elements: Vec<_> = (0..100).map(|number| format!("job-{number}")).collect();
    client.check(
        &format!("RPUSH jobs {}; SET k v; EXPIREAT k 4102444800; INCR n", elements.join(" ")),
        ":100; +OK; :1; :1",
    );
    client.check("BRPOP jobs 1", "-UNSUPPORTED…`kvctl keyspace alter NAME --serial`…");
    watching.check("WATCH n", "+OK");
    queueing.check("MULTI; INCR n", "+OK; +QUEUED");

    let output = cluster.run("keyspace alter default --serial").stdout;
    assert!(
        output.contains("make keyspace default serial") && output.contains("stays serial for good"),
        "{output}"
    );
    cluster.await_that("its shard knows", || client.0.redis("RENAMENX k k").unwrap() == ":0");
    client.check("BRPOP jobs 1; LLEN jobs; GET k; EXPIRETIME k", "*[jobs job-99]; :99; v; :4102444800");
    queueing.check("INCR n; EXEC; RPOPLPUSH jobs taken", "+QUEUED; *[:2 :3]; job-98");
    watching.check("MULTI; INCR n; EXEC; RENAME n count; GET count", "+OK; +QUEUED; *-1; +OK; 3");

    cluster.kill(1);
    cluster.spawn(1);
    Client::at(&cluster, 1).check("BLPOP jobs 1; GET count; FLUSHDB; GET k", "*[jobs job-0]; 3; +OK; $-1");
    let log = std::fs::read_to_string(cluster.log(1)).unwrap();
    assert!(!log.contains("the configuration differs"), "{log}");
}

#[test]
fn a_reserved_key_cancels_the_conversion_and_status_names_a_missing_keyspace() {
    let cluster = start(1, PATIENT);
    let mut client = Client::at(&cluster, 1);
    client.0.send(b"*3\r\n$3\r\nSET\r\n$9\r\n\xc1\x51\x7e\x9b\x03\xe8\x5a\xd4j\r\n$1\r\nv\r\n").unwrap();
    client.expect("+OK");
    let refused = cluster.attempt("keyspace alter default --serial");
    assert!(
        refused.code != 0 && refused.stderr.contains("n1 has keys that begin with the reserved bytes"),
        "{refused:?}"
    );
    client.check("SET k v; BRPOP jobs 1", "+OK; -UNSUPPORTED…");

    cluster.run("keyspace create other -n 1");
    cluster.run("keyspace drop default --yes");
    let warning = "n1 serves clients from keyspace default, which does not exist";
    cluster.await_that("status warns", || cluster.attempt("status").stdout.contains(warning));
}
