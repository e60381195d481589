//! `SELECT`, and the commands on all databases.

use super::{Client, USERS, prepare, start, start_with_users};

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

impl Client {
    /// The lines of `INFO keyspace`.
    fn databases(&mut self) -> Vec<String> {
        self.send("INFO keyspace");
        std::iter::repeat_with(|| self.0.line().expect("a line"))
            .skip(2)
            .take_while(|line| !line.is_empty())
            .collect()
    }
}

#[test]
fn every_node_lists_a_database_with_one_copy_of_one_key_and_flushall_is_refused() {
    let mut cluster = start(2, "[[keyspace]]\nname = \"db1\"\nn = 1\n");
    let mut clients = [1, 2].map(|k| Client::at(&cluster, k));
    clients[0].check("FLUSHALL; SELECT 1; SET k v EX 9999; SELECT 0; SET k v", "+OK; +OK; +OK; +OK; +OK");
    for client in &mut clients {
        client.check("FLUSHALL; GET k", "-UNSUPPORTED FLUSHALL while another database has keys…; v");
    }
    clients[0].check("FLUSHDB", "+OK");
    for client in &mut clients {
        cluster.await_that(
            "it is listed",
            || matches!(&client.databases()[..], [line] if line.starts_with("db1:") && !line.contains("=0,")),
        );
    }
    cluster.kill(2);
    assert_eq!(clients[0].databases().len(), 2, "a database that can't be scanned may have keys");
    clients[0].check("FLUSHALL", "-TRYAGAIN FLUSHALL can't find out…");
}

#[test]
fn flushall_in_a_transaction_or_script_runs_only_while_the_other_databases_are_empty() {
    let cluster = super::start_with_both_kinds();
    let mut client = Client::at(&cluster, 1);
    let refusal = "-UNSUPPORTED FLUSHALL while another database has keys…";
    let script = "EVAL return(redis.call('flushall')) 0";
    client.check("SET other v; SELECT 1; SET k v", "+OK; +OK; +OK");
    client.check("MULTI; SET k new; FLUSHALL; EXEC", &format!("+OK; +QUEUED; +QUEUED; {refusal}"));
    client.check(&format!("MULTI; {script}; EXEC; {script}"), &format!("+OK; +QUEUED; {refusal}; {refusal}"));
    client.check("EVAL redis.call(ARGV[1]) 0 FLUSHALL; GET k", &format!("{refusal}; v"));

    client.check("SELECT 0; DEL other; SELECT 1", "+OK; :1; +OK");
    client.check("MULTI; FLUSHALL; SET new v; EXEC; KEYS *", "+OK; +QUEUED; +QUEUED; *[+OK +OK]; *[new]");
    client.check(&format!("{script}; KEYS *"), "+OK; *[]");
}

#[test]
fn with_all_databases_a_flush_and_notifications_cover_each_database_or_none() {
    let mut cluster = prepare(1, USERS);
    cluster.edit_config(|text| {
        format!(
            "{}[resp]\nall_databases = true\n",
            text.replace("[[keyspace]]\n", "[[keyspace]]\nserial = true\n")
        )
    });
    cluster.add_user("admin --read * --write * --operate");
    cluster.add_user("app --read default --write default");
    cluster.spawn(1);
    let [mut admin, mut app] = ["admin", "app"].map(|user| Client::logged_in(&cluster, user));
    let fill = |admin: &mut Client| admin.check("SELECT 1; SET k v; SELECT 0; SET k v", "+OK; +OK; +OK; +OK");
    fill(&mut admin);
    admin.check("CONFIG SET notify-keyspace-events Eg", "+OK");
    for database in [1, 2, 0] {
        admin.check(&format!("SELECT {database}; CONFIG GET notify-keyspace-events"), "+OK; *[… gE]");
    }
    app.check("FLUSHALL; GET k", "-NOPERM…write in keyspace db1; v");
    cluster.await_that("its own is listed", || app.databases() == ["db0:keys=1,expires=0,avg_ttl=0"]);
    admin.check("EVAL redis.call('flushall') 0; GET k", "-UNSUPPORTED FLUSHALL in a script…; v");
    admin.check("FLUSHALL; GET k; SELECT 1; GET k", "+OK; $-1; +OK; $-1");
    fill(&mut admin);
    admin.check("MULTI; FLUSHALL; SET new v; EXEC", "+OK; +QUEUED; +QUEUED; *[+OK +OK]");
    admin.check("KEYS *; SELECT 1; GET k", "*[new]; +OK; $-1");

    cluster.run("--user admin --secret-file @admin.secret keyspace alter db2 --protect true --wait");
    fill(&mut admin);
    admin.check("FLUSHALL; GET k", "-UNSUPPORTED…db2 is protected…; v");
}
