//! What the audit log has and has not, and failed logins.

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::{Connection, Tls, basic};
use quorate_wire::{Login, Role};
use serde_json::Value;

use super::{ADMIN, HTTP, NATIVE, REDIS, TLS, USERS, secured};

/// The lines about `user`, or those without one, as text.
fn lines_of(cluster: &Cluster, user: Option<&str>) -> Vec<String> {
    let fields = ["event", "protocol", "verb", "keyspace", "key", "detail", "missing", "why"];
    let text =
        |line: &Value| fields.iter().filter_map(|field| line[field].as_str()).collect::<Vec<_>>().join(" | ");
    cluster.audit().iter().filter(|line| line["user"].as_str() == user).map(text).collect()
}

fn await_lines(cluster: &Cluster, user: Option<&str>, expected: &[&str]) {
    cluster.await_that("the lines are written", || lines_of(cluster, user).len() >= expected.len());
    assert_eq!(lines_of(cluster, user), expected);
}

#[test]
fn a_deletion_by_prefix_is_audited_for_each_key_and_denied_once() {
    let mut cluster = secured(1, USERS);
    cluster.add_user("shop --read default --write default --audit changes");
    cluster.add_user("clerk --read default");
    cluster.start_all();
    for key in ["a1", "a2", "a3"] {
        cluster.put(1, key, "v", quorate_client::Level::One).expect("written");
    }
    let delete =
        |user| cluster.attempt(&format!("--user {user} --secret-file @{user}.secret del --prefix a --yes"));
    assert_eq!([delete("clerk").code, delete("shop").code], [2, 0]);
    let keys_of = |user, event| {
        let lines = cluster.audit().into_iter().filter(|line| line["user"] == user && line["event"] == event);
        let mut keys: Vec<_> =
            lines.map(|line| format!("{} {}", line["verb"], line["key"]).replace('"', "")).collect();
        keys.sort();
        keys
    };
    cluster.await_that("each key has a line", || {
        keys_of("shop", "allowed") == ["delete a1", "delete a2", "delete a3"]
    });
    assert_eq!(keys_of("clerk", "denied").len(), 1);
}

#[test]
fn a_range_needs_the_permission_to_read_its_keyspace() {
    let mut cluster = secured(1, USERS);
    cluster.add_user("clerk --read default");
    cluster.add_user("writer --write default");
    cluster.start_all();
    cluster.run("--user admin --secret-file @admin.secret keyspace alter default --ordered --wait");
    for (user, expected) in [("clerk", (0, 200, "*2")), ("writer", (2, 403, "-NOPERM"))] {
        let secret = cluster.secret(user);
        let kvctl = cluster.attempt(&format!("--user {user} --secret-file @{user}.secret scan --reverse"));
        let (mut http, mut redis) =
            (Connection::to(&cluster.at(HTTP), None), Connection::to(&cluster.at(REDIS), None));
        let (status, _) = http.http("GET /api/v1/scan?reverse=true", &basic(user, &secret), "").unwrap();
        assert_eq!(redis.redis(&format!("AUTH {user} {secret}")).unwrap(), "+OK");
        let reply = redis.redis("KV.SCAN a").unwrap();
        assert_eq!((kvctl.code, status, reply.split(' ').next().unwrap()), expected, "{user}");
    }
}

#[test]
fn logins_refusals_orders_reloads_and_chosen_data_access_are_audited() {
    let mut cluster = secured(1, USERS);
    cluster.add_user("shop --read default --write default --audit changes");
    cluster.add_user("clerk --read default --audit all");
    cluster.add_user("ops --operate");
    cluster.start_all();
    let mut redis = Connection::to(&cluster.at(REDIS), None);
    for command in [
        &format!("AUTH shop {}", cluster.secret("shop")),
        "AUTH shop wrong",
        "MSET a 1 \"b\\n\" 2",
        "GET a",
        &format!("DEL {}", "k".repeat(600)),
        "CLIENT KILL ID 1",
    ] {
        redis.redis(command).expect("a reply");
    }
    cluster.run("--user shop --secret-file @shop.secret del a");
    await_lines(
        &cluster,
        Some("shop"),
        &[
            "login | resp",
            "login-failed | resp | wrong secret",
            "allowed | resp | mset | default | a",
            "allowed | resp | mset | default | b\\x0a",
            &format!("allowed | resp | del | default | {}… (600 bytes)", "k".repeat(512)),
            "denied | resp | client|kill | default | operate",
            "login | tcp",
            "allowed | tcp | delete | default | a",
        ],
    );

    let mut http = Connection::to(&cluster.at(HTTP), None);
    for line in ["GET /api/v1/store/a", "DELETE /api/v1/store/a"] {
        http.http(line, &basic("clerk", &cluster.secret("clerk")), "").expect("an answer");
    }
    let expected = [
        "login | http",
        "allowed | http | get | default | a",
        "denied | http | delete | default | a | write in keyspace default",
    ];
    await_lines(&cluster, Some("clerk"), &expected);

    let order = "POST /api/v1/admin/keyspace?do=create&name=cache";
    let answer =
        Connection::to(&cluster.at(ADMIN), None).http(order, &basic("ops", &cluster.secret("ops")), "");
    assert_eq!(answer.expect("an answer").0 / 100, 2);
    await_lines(
        &cluster,
        Some("ops"),
        &["login | http", "allowed | http | POST /api/v1/admin/keyspace | do=create&name=cache"],
    );

    std::fs::rename(cluster.file("audit-n1.jsonl"), cluster.file("rotated")).expect("renamed");
    cluster.reload(1);
    cluster.await_that("the old file has the reload", || {
        cluster.text("rotated").ends_with("\"why\":\"SIGHUP\"}\n")
    });
    redis.redis("AUTH nobody secret").expect("a reply");
    await_lines(&cluster, None, &["login-failed | resp | unknown user"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /dev/full")]
fn requests_go_on_and_the_status_says_so_if_the_audit_log_cannot_be_written() {
    let mut cluster = secured(1, &USERS.replace("audit-{node}.jsonl", "/dev/full"));
    cluster.start_all();
    cluster.run("--user admin --secret-file @admin.secret put k v");
    cluster.await_log(1, "can't write the audit log");
    let status = || cluster.run("--user admin --secret-file @admin.secret status").stdout;
    cluster.await_that("the warning", || status().contains("WARN  n1 has lost lines of its audit log"));
}

#[test]
fn no_secret_hash_key_or_value_is_in_any_output() {
    let mut cluster =
        secured(1, &format!("{TLS}{USERS}[log]\nfilter = \"trace\"\n[resp]\npassword_file = \"password\"\n"));
    cluster.add_user("shop --read * --write * --audit all");
    cluster.write("password", "the-old-password");
    cluster.start_all();
    let (secret, tls) = (cluster.secret("shop"), Tls::of(&cluster, None));
    let mut output = String::new();
    let mut redis = Connection::to(&cluster.at(REDIS), Some(&tls));
    for command in [
        format!("AUTH {secret} shop"),
        format!("HELLO 2 AUTH admin {secret}"),
        "AUTH the-old-password".to_owned(),
        format!("AUTH shop {secret}"),
        "SET k the-value".to_owned(),
        format!("AUTH admin {}", cluster.secret("admin")),
        "ACL LIST\r\nACL GETUSER shop\r\nCLIENT LIST\r\nINFO\r\nCONFIG GET *\r\nQUIT".to_owned(),
    ] {
        output += &redis.redis(&command).expect("a reply");
    }
    output += &String::from_utf8_lossy(&redis.rest());
    let mut http = Connection::to(&cluster.at(HTTP), Some(&tls));
    for header in [
        basic(&secret, "shop"),
        format!("authorization: Bearer {secret}\r\n"),
        basic("admin", &cluster.secret("admin")),
    ] {
        output += &http.http("GET /metrics", &header, "").expect("an answer").1;
    }
    let users = cluster.text("users.toml");
    cluster.write(
        "users.toml",
        &users.replacen("sha256:", "", 1).replace("audit = \"all\"", &format!("audit = {secret}x")),
    );
    cluster.reload(1);
    for line in [
        "config show",
        "user list",
        "cert show",
        "--user admin --secret-file @shop.secret status",
        "status --help",
    ] {
        let ran = cluster.attempt(line);
        output.extend([ran.stdout, ran.stderr]);
    }
    assert_eq!(cluster.terminate(1), Some(0));
    output.extend([cluster.text("n1.log"), cluster.text("audit-n1.jsonl")]);
    assert!(output.contains("reload-failed") && output.contains("user shop on"), "{output}");

    let hashes = users.split("sha256:").skip(1).map(|rest| rest[..64].to_owned());
    let keys = ["n1", "ca"]
        .map(|name| cluster.text(&format!("certs/{name}.key")).lines().nth(2).expect("a key").to_owned());
    let secrets = [secret, cluster.secret("admin"), "the-old-password".to_owned(), "the-value".to_owned()];
    for hidden in hashes.chain(keys).chain(secrets) {
        assert!(!output.contains(&hidden), "{hidden} is in\n{output}");
    }
}

#[all_tests::only("long")]
#[test]
fn after_ten_failed_logins_only_failures_wait_and_they_are_not_logged_one_by_one() {
    let mut cluster = secured(1, USERS);
    cluster.start_all();
    let connect = |port| Connection::to(&cluster.at(port), None);
    let mut guesser = connect(REDIS);
    for _ in 0..10 {
        assert!(guesser.redis("AUTH admin guess").expect("a reply").starts_with("-WRONGPASS"));
    }
    assert_eq!(cluster.counter(1, "failed_logins_max_hit"), Some(0));

    let began = std::time::Instant::now();
    guesser.send(b"AUTH admin guess\r\nAUTH admin guess\r\nPING\r\n").expect("sent");
    let replies = [(); 3].map(|()| guesser.line().expect("a reply")[..7].to_owned());
    assert_eq!(replies, ["-WRONGP", "-WRONGP", "-NOAUTH"]);
    assert_eq!(connect(HTTP).http("GET /version", &basic("admin", "guess"), "").expect("an answer").0, 401);
    let native = connect(NATIVE).hello(Role::Client {}, Some(&Login::new("admin", "guess")));
    assert_eq!(native.expect("an answer"), "wrong user or secret");
    // A lower bound holds on any machine.
    assert!(began.elapsed() >= 4 * quorate_auth::LOGIN_DELAY);

    assert_eq!(
        connect(REDIS).redis(&format!("AUTH admin {}", cluster.secret("admin"))).expect("a reply"),
        "+OK"
    );
    assert_eq!(
        ["logins_failed", "failed_logins_max_hit"].map(|name| cluster.counter(1, name)),
        [Some(14), Some(4)]
    );
    cluster.await_eq(
        || lines_of(&cluster, Some("admin")).iter().filter(|line| line.starts_with("login-failed")).count(),
        &11,
    );
}

/// A node whose default keyspace is serial, with the users `all` and `changes`, who are audited so.
fn serial_node() -> Cluster {
    let mut cluster = secured(1, USERS);
    cluster.edit_config(|text| text.replacen("[[keyspace]]\n", "[[keyspace]]\nserial = true\n", 1));
    for level in ["all", "changes"] {
        cluster.add_user(&format!("{level} --read * --write * --audit {level}"));
    }
    cluster.start_all();
    cluster
}

fn redis_as(cluster: &Cluster, user: &str) -> Connection {
    let mut redis = Connection::to(&cluster.at(REDIS), None);
    assert_eq!(redis.redis(&format!("AUTH {user} {}", cluster.secret(user))).expect("a reply"), "+OK");
    redis
}

/// The verb and the key of each line about `user` that has a key.
fn used_keys(cluster: &Cluster, user: &str) -> String {
    let lines = cluster.audit().into_iter().filter(|line| line["user"] == user);
    let used = lines.filter_map(|line| Some(format!("{} {}", line["verb"].as_str()?, line["key"].as_str()?)));
    used.collect::<Vec<_>>().join(", ")
}

#[test]
fn every_key_that_a_request_uses_in_a_serial_keyspace_is_audited() {
    let cluster = serial_node();
    let mut admin = redis_as(&cluster, "admin");
    assert_eq!(admin.redis("RPUSH ids 7").expect("a reply"), ":1");
    assert_eq!(admin.redis("XADD log 1-1 a b").expect("a reply"), "1-1");
    cluster.run(&format!("{} export @log.jsonl --prefix log", super::AS_ADMIN));
    for (user, expected) in [
        ("all", "eval read, eval written, sort ids, sort to, sort by-7, get named, eval named, kv.slice log"),
        ("changes", "eval written, sort ids, sort to, eval named"),
    ] {
        let mut redis = redis_as(&cluster, user);
        for (command, reply) in [
            (r#"EVAL "redis.call('get', 'read') return redis.call('set', 'written', 1)" 0"#, "+OK"),
            ("SORT ids BY by-* STORE to", ":1"),
            (r#"EVAL "redis.call('set', '', 1)" 0"#, "-UNSUPPORTED"),
            ("MULTI", "+OK"),
            ("GET named", "+QUEUED"),
            (r#"EVAL "redis.call('set', 'named', 1)" 0"#, "+QUEUED"),
            ("EXEC", "*2"),
        ] {
            let got = redis.redis(command).expect("a reply");
            assert!(got.starts_with(reply), "{command}: {got}");
        }
        let login = format!("--user {user} --secret-file @{user}.secret");
        cluster.run(&format!("{login} get log --limit 5"));
        cluster.run(&format!("{login} import @log.jsonl --prefix {user}-"));
        cluster.await_that("the import has a line", || {
            used_keys(&cluster, user).contains(&format!(" {user}-log"))
        });
        assert!(used_keys(&cluster, user).starts_with(expected), "{}", used_keys(&cluster, user));
        assert!(lines_of(&cluster, Some(user)).contains(&"keys-unknown | resp | eval | default".to_owned()));
    }
}

#[test]
fn json_output_escapes_c1_and_bidirectional_controls() {
    let (cluster, key, value) = (serial_node(), "ä\u{202e}", "\\\u{9b}\u{2066}");
    let run = |line: &str| cluster.run(&format!("--user all --secret-file @all.secret {line}")).stdout;
    run(&format!("put {key} {value}"));
    assert_eq!(redis_as(&cluster, "all").redis(&format!("RPUSH list {key}")).expect("a reply"), ":1");
    cluster.await_that("the key has a line", || used_keys(&cluster, "all").contains(key));
    let login = basic("all", &cluster.secret("all"));
    let get = |path| Connection::to(&cluster.at(HTTP), None).http(&format!("GET /api/v1/{path}"), &login, "");
    let printed =
        [&format!("get {key} -o json"), "scan -o json", "scan -o ndjson", "get list --limit 1", "export -"];
    let served = ["scan", "scan.json", "range?key=list"].map(|path| get(path).expect("an answer").1);
    for json in printed.map(run).into_iter().chain(served).chain([cluster.text("audit-n1.jsonl")]) {
        assert!(json.contains("ä\\u202e") && json.replace('ä', "").is_ascii(), "{json:?}");
    }
    let exported: Value = serde_json::from_str(&run("export - --prefix ä")).expect("JSON");
    assert_eq!(exported, serde_json::json!({ "key": key, "value": value }));
}

#[test]
fn each_key_of_a_transaction_is_audited_and_one_missing_permission_denies_all() {
    let mut cluster = secured(1, USERS);
    cluster.add_user("shop --read * --write * --audit all");
    cluster.add_user("clerk --read * --audit all");
    cluster.add_user("writer --write *");
    cluster.start_all();
    cluster.run("--user admin --secret-file @admin.secret keyspace create serial --serial --wait");
    let (mut allowed, mut denied) = (Vec::new(), Vec::new());
    for keyspace in ["default", "serial"] {
        let txn = |user: &str, steps: &str, json: &str| {
            let kvctl = cluster
                .attempt(&format!("--user {user} --secret-file @{user}.secret txn -k {keyspace} {steps}"));
            let line = format!("POST /api/v1/batch?atomic=true&keyspace={keyspace}");
            let http = Connection::to(&cluster.at(HTTP), None).http(
                &line,
                &basic(user, &cluster.secret(user)),
                json,
            );
            (kvctl.code, http.unwrap().0)
        };
        let json = r#"{"op":"check","key":"a","exists":false} {"op":"put","key":"b","value":"1"}"#;
        let outcomes = ["shop", "clerk", "writer"].map(|user| txn(user, "if a absent put b 1", json));
        assert_eq!(outcomes, [(0, 200), (2, 403), (2, 403)]);
        assert_eq!(txn("writer", "incr b 1", r#"{"op":"increment","key":"b"}"#), (2, 403));
        assert_eq!(txn("writer", "del b", r#"{"op":"delete","key":"b"}"#), (0, 200));
        for protocol in ["tcp", "http"] {
            let line = |(verb, key)| format!("allowed | {protocol} | {verb} | {keyspace} | {key}");
            allowed.extend([("txn.check", "a"), ("txn.put", "b")].map(line));
            denied.push(format!("denied | {protocol} | txn | {keyspace} | write in keyspace {keyspace}"));
        }
    }
    for (user, expected) in [("shop", allowed), ("clerk", denied)] {
        let is_of_transaction = |line: &String| line.contains("| txn");
        cluster.await_eq(
            || lines_of(&cluster, Some(user)).into_iter().filter(is_of_transaction).collect(),
            &expected,
        );
    }
}
