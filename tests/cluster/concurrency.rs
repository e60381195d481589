//! Compare-and-set, siblings and sessions through the client, `kvctl` and HTTP.

use std::time::Duration;

use quorate_client::{Bytes, ClientError, CommandError, Condition, Conditional, Level, Options, Refusal};
use quorate_test_support::cluster::{Cluster, NO_COMPARISONS, Spec, node_id};
use quorate_types::collection::{self, Element, Kind};

use crate::founding::status_field;
use crate::transcript::replay_on;

pub fn three_nodes(spec: Spec) -> Cluster {
    let mut cluster = Cluster::prepare(&Spec { nodes: 3, ..spec });
    let add_http = |text: String, k| {
        text.replace(
            &format!("id = \"n{k}\""),
            &format!("id = \"n{k}\"\nhttp_addr = \"{}\"", cluster.listener(k, 7380)),
        )
    };
    let config = (1..=3).fold(std::fs::read_to_string(cluster.config()).expect("text"), add_http);
    std::fs::write(cluster.config(), config).expect("written");
    cluster.start_all();
    await_founded(&cluster);
    cluster
}

fn await_founded(cluster: &Cluster) {
    cluster.await_that("it is founded", || {
        status_field(cluster, "topology_epoch").iter().all(|epoch| *epoch == 2)
    });
}

fn at(k: usize) -> Options {
    Options::default().coordinator(node_id(k))
}

#[test]
fn every_command_of_the_manual_answers_as_shown() {
    replay_on(three_nodes(Spec::default()), "../../docs/concurrency.md");
}

#[all_tests::only("uses curl or redis-cli")]
#[test]
fn one_of_concurrent_conditional_writes_succeeds_and_no_sibling_is_hidden() {
    replay_on(three_nodes(Spec { shards: 2, ..Spec::default() }), "transcripts/conditions.md");
}

#[test]
fn conditions_have_typed_outcomes_and_go_to_the_first_live_replica() {
    let mut cluster = three_nodes(Spec::default());
    let (client, options) = (cluster.client_of(&[1]).unwrap(), Options::default().with_receipt());
    let created = cluster.block_on(client.create("k", "a", &options)).unwrap();
    let Conditional::Applied { version } = created.value else { panic!("{created:?}") };
    let replicas = created.receipt.unwrap().replicas;
    assert_eq!(created.coordinator, replicas[0]);
    let again = cluster.block_on(client.create("k", "b", &options)).unwrap().value;
    assert!(matches!(again, Conditional::Unmet { present } if present >= Some(version)), "{again:?}");

    cluster.kill((1..=3).find(|k| node_id(*k) == replicas[0]).unwrap());
    cluster.block_on(async {
        // A read is repeated if it meets the closed connection.
        client.get("k", &options).await.unwrap();
        let updated = client.update("k", "b", Condition::Version(version), &options).await.unwrap();
        assert!(matches!(updated.value, Conditional::Applied { .. }), "{updated:?}");
        assert_eq!(updated.coordinator, replicas[1]);
        assert_eq!(client.increment("k", 1, &options).await.unwrap().value, Err(CommandError::NotAnInteger));
        let delete =
            async || client.delete_if("k", Condition::Equals("b".into()), &options).await.unwrap().value;
        assert!(matches!(delete().await, Conditional::Applied { .. }));
        assert_eq!(delete().await, Conditional::Unmet { present: None });
        assert_eq!(client.increment("k", -2, &options).await.unwrap().value, Ok(-2));
    });
}

#[test]
fn a_native_client_can_write_only_a_valid_collection_and_cannot_use_it_as_a_string() {
    let cluster = three_nodes(Spec::default());
    let (client, options) = (cluster.client_of(&[1]).unwrap(), Options::default());
    let list = collection::encode(Kind::List, [Element::new(b"1")]).unwrap();
    cluster.block_on(async {
        let cut = list.slice(..list.len() - 1);
        let put = client.put("k", cut.clone(), &options).await.unwrap_err();
        for error in [put, client.create("k", cut, &options).await.unwrap_err()] {
            assert!(error.to_string().contains("does not match its elements"), "{error}");
        }
        client.put("k", list, &options).await.unwrap();
        assert_eq!(client.increment("k", 1, &options).await.unwrap().value, Err(CommandError::WrongType));
        let deleted = client.delete_if("k", Condition::Differs("v".into()), &options).await.unwrap().value;
        assert!(matches!(deleted, Conditional::Unmet { present: Some(_) }), "{deleted:?}");
    });
}

#[test]
fn an_increment_with_its_id_is_made_once_through_any_node_and_is_unknown_without_a_majority() {
    let mut cluster = three_nodes(Spec { more: "[repair]\npurge_delay = \"1h\"\n", ..Spec::default() });
    // Without contention, the id is the version.
    let first = cluster.kvctl(&["incr", "k", "5", "-o", "json"]).json();
    let id = first["version"]["text"].as_str().unwrap();
    assert_eq!(cluster.kvctl(&["incr", "k", "-1"]).stdout, "4\n");
    cluster.kill_all();
    cluster.start_all();
    for node in ["n1", "n2", "n3"] {
        let again = cluster.kvctl(&["incr", "k", "5", "--id", id, "--coordinator", node]);
        assert_eq!(again.stdout, "5\n", "{again:?}");
    }
    assert_eq!(cluster.kvctl(&["get", "k"]).stdout, "4\n");
    cluster.kill(2);
    cluster.kill(3);
    cluster.await_peers_up(1, 0);
    assert_eq!(cluster.kvctl(&["incr", "k", "--no-retry", "--coordinator", "n1"]).code, 4);
    for node in ["n1", "n2"] {
        let again = cluster.kvctl(&["incr", "k", "5", "--id", id, "--no-retry", "--coordinator", node]);
        assert!(again.code == 5 && again.stderr.contains(&format!("--id {id}")), "{again:?}");
    }
}

#[all_tests::only("uses curl or redis-cli")]
#[test]
fn a_session_reads_its_write_at_one_through_a_stale_replica_or_fails() {
    let spec = Spec {
        read: "one",
        read_repair: "off",
        hinted_handoff: false,
        more: NO_COMPARISONS,
        ..Spec::default()
    };
    let mut cluster = three_nodes(spec);
    cluster.put(1, "k", "old", Level::All).unwrap();
    cluster.kill(3);
    cluster.await_peers_up(1, 1);
    let mut session = cluster.client_of(&[1]).unwrap().session();
    cluster.block_on(session.put("k", "new", &at(1))).unwrap();
    cluster.start_all();
    cluster.await_that("n3 is stale", || {
        cluster.get(3, "k", Level::One).is_ok_and(|value| value.unwrap() == "old")
    });
    assert_eq!(cluster.block_on(session.get("k", &at(3))).unwrap().value.to_vec(), ["new"]);
    let context = format!("x-kv-context: {}", session.context("k", &at(3)));
    let url = format!("{}/api/v1/store/k", cluster.listener(3, 7380));
    let curl = std::process::Command::new("curl")
        .args(["-s", "--noproxy", "*", "-H", &context, &url])
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&curl.stdout).contains("\"new\""), "{curl:?}");

    cluster.kill(1);
    cluster.kill(2);
    cluster.await_that("the read is refused", || {
        let error =
            cluster.block_on(session.get("k", &at(3).deadline(Duration::from_millis(200)))).unwrap_err();
        matches!(error, ClientError::Overloaded { reason, .. } if reason == Refusal::BehindSession)
    });
}

#[test]
fn the_always_writable_cluster_takes_writes_on_any_one_node_and_a_merge_function_gets_them_all() {
    let mut cluster = Cluster::start_config(include_str!("../../docs/configs/always-writable.toml"), 4);
    await_founded(&cluster);
    for k in 1..=4 {
        cluster.kill_all();
        cluster.spawn(k);
        let mut session = cluster.client_of(&[k]).unwrap().session();
        for value in ["replaced".to_owned(), k.to_string()] {
            cluster.block_on(session.put("k", value, &at(k))).unwrap();
        }
    }
    cluster.start_all();
    cluster.await_that("all values have arrived", || {
        cluster.kvctl(&["get", "k", "-r", "all"]).stdout.len() == 8
    });
    let merge = |mut values: Vec<Bytes>| {
        values.sort();
        values.concat().into()
    };
    let merged =
        cluster.block_on(cluster.client_of(&[1]).unwrap().resolve("k", merge, &at(1).level(Level::All)));
    assert_eq!(merged.unwrap().value.unwrap(), "1234");
    assert_eq!(cluster.kvctl(&["get", "k"]).stdout, "1234\n");
}
