//! Nodes notice when their users or settings differ.

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::{Connection, Tls, basic};

use super::HTTP;
use super::shared_users::{as_admin, prepare, start_all, warnings};

fn metric(cluster: &Cluster) -> String {
    let mut http = Connection::to(&cluster.listener(2, HTTP), Some(&Tls::of(cluster, None)));
    let (_, text) =
        http.http("GET /metrics", &basic("admin", &cluster.secret("admin")), "").expect("an answer");
    text.lines().find(|line| line.contains("settings-differ")).expect("the reason").to_owned()
}

/// hiero-ledger/hiero-consensus-node#5449
#[test]
fn the_status_names_each_difference_with_its_nodes_until_it_is_removed() {
    let mut cluster = prepare();
    cluster.run("cert init --dir @new");
    cluster.write("both.crt", &(cluster.text("new/ca.crt") + &cluster.text("certs/ca.crt")));
    cluster.write("other.toml", &cluster.text("users.toml"));
    cluster.run("user remove shop --file @other.toml");
    for (name, file) in [("KV__TLS__CA", "both.crt"), ("KV__AUTH__USERS_FILE", "other.toml")] {
        cluster.set_variable(3, name, &cluster.file(file).display().to_string());
    }
    for (k, databases) in [(1, "jobs, cache"), (2, "jobs,cache"), (3, "cache, jobs")] {
        cluster.set_variable(k, "KV__RESP__DATABASES", databases);
    }
    start_all(&mut cluster);
    let expected = [
        "resp.databases differs: n1, n2 (\"jobs, cache\") from n3 (\"cache, jobs\")",
        "tls.ca differs: n1, n2 (loaded ",
        "users differ: n1, n2 (loaded ",
    ];
    let found = |cluster: &Cluster| {
        let warnings = warnings(cluster);
        expected.map(|text| warnings.matches(text).count())
    };
    cluster.await_eq(|| found(&cluster), &[1; 3]);
    cluster.await_eq(|| as_admin(&cluster, "status --exit-code").code, &0);
    assert!(metric(&cluster).ends_with(" 1"));
    let refused = as_admin(&cluster, "user add new --write-secret @new.secret");
    assert!(
        refused.stderr.contains("differs between nodes") && !cluster.file("new.secret").exists(),
        "{refused:?}"
    );

    cluster.write("both.crt", &cluster.text("certs/ca.crt").repeat(2));
    cluster.write("other.toml", &cluster.text("users.toml").replace('\n', " # edited\r\n"));
    cluster.reload(3);
    cluster.await_eq(|| found(&cluster), &[1, 0, 0]);

    cluster.edit_config(|text| text.replace("shared = true", "shared = false"));
    cluster.reload(3);
    cluster.edit_config(|text| text.replace("shared = false", "shared = true"));
    let off = quorate_wire::ShownValue::Text("false".to_owned());
    cluster.await_that("all know it", || {
        (1..=2).all(|k| {
            let mut differing = cluster.status(k).into_iter().flat_map(|it| it.conditions.differing_settings);
            differing.any(|it| it.setting == "auth.shared" && it.node == "n3" && it.value == off)
        })
    });
    assert!(as_admin(&cluster, "user remove shop").stderr.contains("not all nodes have auth.shared"));

    cluster.kill(3);
    cluster.set_variable(3, "KV__RESP__DATABASES", "jobs, cache");
    cluster.spawn(3);
    cluster.await_that("the alert ends", || metric(&cluster).ends_with(" 0"));
}

/// bitcoin/bitcoin#33333
#[test]
fn a_budget_above_the_memory_of_the_machine_is_lowered_with_a_warning() {
    let mut cluster = super::prepare(1);
    cluster.edit_config(|text| text + "[limits]\nmemory_bytes_max = \"1024TiB\"\n");
    cluster.start_all();
    let is_named =
        || cluster.run("status").stdout.contains("WARN  n1 lacks the memory for its memory_bytes_max");
    assert!(is_named() && cluster.counter(1, "memory_bytes_max").expect("a figure") < 1 << 50);
    cluster.edit_config(|text| text.replace("1024TiB", "256MiB"));
    cluster.reload(1);
    assert!(!is_named());
}
