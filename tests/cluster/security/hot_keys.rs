//! The busiest and the largest keys are shown only to users that may read them.

use quorate_test_support::connection::{Connection, Tls, basic};
use serde_json::{Value, json};

use super::{AS_ADMIN, HTTP, TLS, USERS, secured};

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
