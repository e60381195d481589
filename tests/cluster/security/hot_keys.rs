//! The busiest and the largest keys are shown only to users that may read them, and clients are shown with their users.

use quorate_test_support::connection::{Connection, Tls, basic};
use serde_json::{Value, json};

use super::{AS_ADMIN, HTTP, REDIS, TLS, USERS, secured};

#[test]
fn kvctl_and_the_dashboard_show_a_user_the_keys_of_all_nodes_in_the_keyspaces_that_it_may_read() {
    let mut cluster = secured(2, &format!("{TLS}{USERS}"));
    cluster.add_user("shop --observe --read carts");
    cluster.add_user("reader --read *");
    cluster.start_all();
    cluster.run(&format!("keyspace create carts -n 2 --timeout 1m {AS_ADMIN}"));
    let tls = Tls::of(&cluster, None);
    let is_complete = |report: &Value| {
        assert!(!report.to_string().contains("private"), "{report}");
        report["busiest"][0]["keyspace"] == "carts" && report["hidden_keyspaces"] == json!(["default"])
    };
    cluster.await_that("the key that only n2 has served, in both reports", || {
        cluster.attempt(&format!("put private v --coordinator n2 {AS_ADMIN}"));
        cluster.attempt(&format!("put -k carts ann v --coordinator n2 {AS_ADMIN}"));
        let of_kvctl =
            cluster.run("hot-keys --timeout 1m -o json --user shop --secret-file @shop.secret").json();
        let mut http = Connection::to(&cluster.at(HTTP), Some(&tls));
        let (_, text) = http
            .http("GET /api/v1/hot-keys", &basic("shop", &cluster.secret("shop")), "")
            .expect("an answer");
        let of_dashboard = serde_json::from_str(text.lines().last().expect("a body")).expect("JSON");
        [of_kvctl, of_dashboard].iter().filter(|report| is_complete(report)).count() == 2
    });
    let ran = cluster.attempt("hot-keys --timeout 1m --user reader --secret-file @reader.secret");
    assert!(ran.code == 2 && ran.stderr.contains("lacks observe") && ran.stdout.is_empty(), "{ran:?}");
}

#[test]
fn short_connections_of_all_protocols_and_nodes_are_listed_with_their_users_and_names() {
    let mut cluster = secured(2, &format!("{TLS}{USERS}"));
    cluster.add_user("shop --read default");
    cluster.start_all();
    let (tls, secret) = (Tls::of(&cluster, None), cluster.secret("shop"));
    let load = || {
        let mut redis = Connection::to(&cluster.at(REDIS), Some(&tls));
        for command in [&format!("AUTH shop {secret}"), "CLIENT SETNAME <b>{x}%s", "SET k v"] {
            redis.redis(command).unwrap();
        }
        let mut http = Connection::to(&cluster.at(HTTP), Some(&tls));
        assert_eq!(http.http("PUT /api/v1/store/k", &basic("shop", &secret), "v").unwrap().0, 403);
        cluster.attempt("put k v --coordinator n2 --user shop --secret-file @shop.secret");
    };
    let with_all_figures = || {
        let mut kvctl = std::process::Command::new(quorate_test_support::binary("kvctl"));
        kvctl.current_dir(cluster.folder()).arg("--config").arg(cluster.config());
        kvctl.args(
            "clients --interval 1s --timeout 1m -o json --user admin --secret-file admin.secret".split(' '),
        );
        let asked = std::thread::spawn(move || kvctl.output().unwrap().stdout);
        while !asked.is_finished() {
            load();
        }
        let report: Value = serde_json::from_slice(&asked.join().unwrap()).unwrap();
        let rows = report["clients"].as_array().unwrap().iter();
        let rows =
            rows.filter(|row| row["user"] == "shop" && row.as_object().unwrap().values().all(|it| it != 0));
        let mut rows: Vec<_> = rows.map(|row| json!([row["protocol"], row["name"]])).collect();
        rows.sort_by_key(Value::to_string);
        json!(rows)
    };
    cluster.await_eq(with_all_figures, &json!([["http", ""], ["resp", "<b>{x}%s"], ["tcp", ""]]));
    let ran = cluster.attempt("clients --timeout 1m --user shop --secret-file @shop.secret");
    assert!(ran.code == 2 && ran.stderr.contains("lacks observe"), "{ran:?}");
    cluster.kill(2);
    let ran = cluster.run(&format!("clients --interval 100ms --timeout 1m {AS_ADMIN}"));
    assert!(ran.stderr.contains("No figures from n2"), "{ran:?}");
}

#[test]
fn the_status_names_a_large_collection_to_its_readers_until_the_keyspace_is_serial() {
    let mut cluster = secured(2, &format!("{TLS}{USERS}[limits]\nrequest_deadline = \"30s\"\n"));
    cluster.add_user("monitor --observe");
    cluster.start_all();
    let mut redis = Connection::to(&cluster.at(REDIS), Some(&Tls::of(&cluster, None)));
    redis.redis(&format!("AUTH admin {}", cluster.secret("admin"))).unwrap();
    assert_eq!(redis.redis("SETBIT bitmap 4000000 1").unwrap(), ":0");
    for length in [":1", ":2", ":3"] {
        assert_eq!(redis.redis(&format!("RPUSH private {}", "v".repeat(30_000))).unwrap(), length);
    }
    let status = |flags: &str| cluster.attempt(&format!("status --exit-code {flags}"));
    cluster.await_that("a healthy status that names the list", || {
        let ran = status(AS_ADMIN);
        ran.code == 0 && ran.stdout.contains("NOTE  keyspace default: the collection private has grown to 8")
    });
    cluster.await_that("its size without its name", || {
        let ran = status("-o json --user monitor --secret-file @monitor.secret");
        assert!(!ran.stdout.contains("private"), "{ran:?}");
        ran.json()["large_collections"][0]["bytes"].as_u64() > Some(90_000)
    });
    cluster.await_that("a count of the bitmap and the list, and a line in the log", || {
        let log = std::fs::read_to_string(cluster.log(1)).unwrap();
        cluster.status(1).is_some_and(|status| status.counters.contains(&("values_large".to_owned(), 2)))
            && log.lines().any(|line| line.contains("…715dc849") && line.contains("use a serial keyspace"))
    });
    cluster.run(&format!("keyspace alter default --serial --timeout 1m {AS_ADMIN}"));
    cluster.await_that("a status without the note", || {
        let ran = status(AS_ADMIN);
        ran.code == 0 && !ran.stdout.contains("has grown")
    });
}
