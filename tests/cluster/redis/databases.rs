//! `SELECT`.

use super::{Client, start, start_with_users};

#[test]
fn the_first_select_creates_a_database_for_all_nodes_and_needs_a_majority() {
    let mut cluster =
        start(3, "[resp]\ndatabases = [\"cache\", \"default\"]\n[limits]\nrequest_deadline = \"30s\"\n");
    cluster.await_members(&[1, 2, 3]);
    let mut clients = [1, 1, 2, 2, 3, 3].map(|k| Client::at(&cluster, k));
    for client in &mut clients {
        client.send("SET k zero; SELECT 3; SET k three; GET k");
    }
    for client in &mut clients {
        client.expect("+OK; +OK; +OK; three");
    }
    let [client, ..] = &mut clients;
    client.check("CLIENT INFO", "… db=3 …");
    client.0.line().unwrap();
    client.check("SELECT 1; GET k; SET k one; SELECT db3; FLUSHDB; DBSIZE", "+OK; $-1; +OK; +OK; +OK; :0");
    client.check("SELECT cache; GET k; RESET; GET k", "+OK; one; +RESET; zero");
    client.check("KV.SESSION ON; SET new v; SELECT 1; GET new; KV.SESSION OFF", "+OK; +OK; +OK; $-1; +OK");
    for (database, error) in
        [("2", "-UNSUPPORTED…another database…"), ("16", "-ERR…"), ("typo", "-UNSUPPORTED…")]
    {
        client.check(&format!("SELECT {database}"), error);
        client.check("FLUSHDB; PING; SELECT 0; GET k", "-UNSUPPORTED the last SELECT…; +PONG; +OK; zero");
    }

    cluster.kill(2);
    cluster.kill(3);
    cluster.await_peers_up(1, 0);
    client.check("SELECT 1; SELECT 4; FLUSHDB", "+OK; -TRYAGAIN…");
    assert_eq!(client.0.rest(), b"");
}

#[test]
fn a_database_has_its_own_rights_and_only_an_operator_creates_it() {
    let cluster = start_with_users(&["app --read default --read db1 --write default"]);
    let mut app = Client::logged_in(&cluster, "app");
    app.check(
        "SET k zero; SELECT 1; FLUSHDB",
        "+OK; -UNSUPPORTED…`kvctl keyspace create db1`; -UNSUPPORTED…",
    );
    Client::logged_in(&cluster, "admin").check("SELECT 1; SET k one; SELECT 2", "+OK; +OK; +OK");
    app.check("SELECT 1; GET k; FLUSHDB", "+OK; one; -NOPERM…write in keyspace db1");
    app.check(
        "SELECT 2; GET k; SELECT 0; GETDEL k",
        "-NOPERM…read in keyspace db2; -UNSUPPORTED…; +OK; zero",
    );
    cluster.await_that("the creation is audited", || {
        cluster
            .audit()
            .iter()
            .map(ToString::to_string)
            .any(|line| line.contains("topology change") && line.contains("db1"))
    });
}

#[test]
fn a_connection_follows_a_dropped_keyspace_and_another_login() {
    let cluster = start_with_users(&["writer --write default"]);
    let [mut admin, mut watcher] = ["admin"; 2].map(|user| Client::logged_in(&cluster, user));
    watcher.check("SELECT 1; WATCH k", "+OK; +OK");
    admin.check("SELECT 1; SET k v", "+OK; +OK");
    cluster.run("--user admin --secret-file @admin.secret keyspace drop db1 --yes");
    cluster.await_that("its shard knows of the drop", || admin.0.redis("EXISTS k").unwrap().starts_with('-'));
    admin.check("SELECT 1; GET k; SET other v", "+OK; $-1; +OK");
    watcher.check("MULTI; SET k mine; EXEC; GET other", "+OK; +QUEUED; *-1; v");

    let login = format!("AUTH writer {}", cluster.secret("writer"));
    watcher.check(&format!("{login}; GET other; SELECT 1"), "+OK; -NOPERM…; -NOPERM…");
    admin.check(
        &format!("HELLO 3; SUBSCRIBE news; {login}"),
        "%…; >[subscribe news :1]; +OK; -NOPERM the user may no longer read channels…",
    );
    assert_eq!(admin.0.rest(), b"");
}
