//! Keyspaces with quotas, on real processes.

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;
use quorate_test_support::http::request;
use serde_json::{Value, json};

use crate::hot_keys::{HTTP, REDIS, start};

fn one_node(keyspace: &'static str) -> (Cluster, impl FnMut(&str) -> String) {
    let more = "[limits]\nserial_page_bytes = \"64B\"\nrequest_deadline = \"30s\"\n";
    let cluster = start(&Spec { nodes: 1, n: 1, shards: 1, keyspace, more, ..Spec::default() });
    cluster.await_members(&[1]);
    let mut connection = Connection::to(&cluster.at(REDIS), None);
    (cluster, move |command: &str| connection.redis(command).expect("a reply"))
}

fn await_used(cluster: &Cluster, keyspace: &str, used: u64) {
    let observe = || -> Option<Value> {
        let status = cluster.attempt("status -o json").json();
        Some(
            status["keyspaces"].as_array()?.iter().find(|it| it["name"] == keyspace)?["quotas"][0]["used"]
                .clone(),
        )
    };
    cluster.await_eq(observe, &Some(json!(used)));
}

#[test]
fn at_a_quota_only_growth_is_refused_and_deletions_and_expiries_free_all_of_it() {
    for kind in ["keys_max = 3\nordered = true", "keys_max = 3\nserial = true"] {
        let (cluster, mut redis) = one_node(kind);
        assert_eq!(redis(&format!("RPUSH jobs{}", " job".repeat(200))), ":200");
        assert_eq!([redis("SET a 1"), redis("SET b 1")], ["+OK", "+OK"]);
        await_used(&cluster, "default", 3);
        let refusal = "the quota keys_max of keyspace default is reached; delete keys or raise it";
        for command in ["SET c 1", "SETNX c 1", "INCR c", "APPEND a 1", "RPUSH jobs job", "HSET c f v"] {
            assert_eq!(redis(command), format!("-OOM {refusal}: nothing was written"), "{command}");
        }
        let (status, problem) = request(&cluster.at(HTTP), "PUT /api/v1/store/c");
        assert_eq!((status, &problem["limit"]), (507, &json!("keys_max")), "{problem}");
        assert!(cluster.attempt("put c 1 --timeout 1m").stderr.contains(refusal));
        let (_, metrics) = Connection::to(&cluster.at(HTTP), None).http("GET /metrics", "", "").unwrap();
        assert!(metrics.contains("{limit=\"keys_max\"} 8\n"), "{metrics}");
        let status = cluster.run("status --exit-code").stdout;
        assert!(status.contains("refuses new data at its quota, with 3 of 3 keys (100 %)"), "{status}");
        let replies = ["EXISTS c", "GET a", "LPOP jobs", "PEXPIRE a 1", "DEL b", "DEL jobs"].map(&mut redis);
        assert_eq!(replies, [":0", "1", "job", ":1", ":1", ":1"]);
        await_used(&cluster, "default", 0);
        cluster.run("keyspace alter default --keys-max 0 --bytes-max 1KiB --timeout 1m");
        await_used(&cluster, "default", 0);
        assert_eq!(redis(&format!("SET c {}", "v".repeat(1_023))), "+OK");
        await_used(&cluster, "default", 1_024);
        assert!(redis("SET d 1").starts_with("-OOM the quota bytes_max"));
        assert_eq!(redis("FLUSHDB"), "+OK");
        // A serial keyspace acknowledges a flush before its replicas have the mark.
        if kind.contains("serial") {
            await_used(&cluster, "default", 0);
        }
        assert_eq!(redis("SET d 1"), "+OK");
    }
}

#[test]
fn deleted_siblings_do_not_count() {
    let (cluster, mut redis) = one_node("conflict = \"siblings\"\nbytes_max = \"10B\"");
    cluster.await_that("a refusal", || redis("SET k value").starts_with("-OOM the quota bytes_max"));
    assert_eq!(redis("DEL k"), ":1");
    await_used(&cluster, "default", 0);
}

#[test]
fn a_restore_keeps_a_quota_that_was_exceeded_and_nothing_is_loaded_beyond_one() {
    let (cluster, mut redis) = one_node("");
    assert_eq!(redis("MSET a 1 b 2 c 3"), "+OK");
    cluster.run("keyspace alter default --keys-max 2 --timeout 1m");
    cluster.run("keyspace create small -n 1 --keys-max 2 --timeout 1m");
    cluster.run("backup --to @backups --timeout 1m");
    let name = cluster.run("status -o json").json()["cluster"].as_str().unwrap().to_owned();
    let restore = format!("restore --from @backups --into {name} --timeout 1m -k default --as");
    cluster.run(&format!("{restore} copy"));
    await_used(&cluster, "copy", 3);
    cluster.run("export @keys.jsonl --timeout 1m");
    for command in [&format!("{restore} small"), "import @keys.jsonl -k small --dry-run --timeout 1m"] {
        let ran = cluster.attempt(command);
        assert!(ran.code != 0 && ran.stderr.contains("keyspace small would have 3 of 2 keys"), "{ran:?}");
    }
    await_used(&cluster, "small", 0);
    let ran = cluster.attempt("import @keys.jsonl -k copy --timeout 1m");
    assert!(ran.code != 0 && ran.stderr.matches("the quota keys_max").count() == 1, "{ran:?}");
}

#[test]
fn an_import_into_a_serial_keyspace_ends_at_its_quota_and_rejects_no_record() {
    let (cluster, mut redis) = one_node("keys_max = 3\nserial = true");
    assert_eq!(redis("MSET a 1 b 2 c 3"), "+OK");
    cluster.run("export @keys.jsonl --timeout 1m");
    await_used(&cluster, "default", 3);
    assert!(redis("SET d 4").starts_with("-OOM the quota keys_max"));
    let ran =
        cluster.attempt("import @keys.jsonl --prefix new: --rejects @rejects.jsonl --timeout 1m -o json");
    assert!(ran.code != 0 && ran.stdout.contains("the quota keys_max"), "{ran:?}");
    assert_eq!(ran.json()["records"]["rejected"], 0, "{ran:?}");
}
