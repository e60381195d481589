//! Several backups in one directory, and the age of the last.

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::Connection;
use quorate_types::Level;
use serde_json::{Value, json};

use super::{dump, entries, one, run};

/// The numbers of the backups in the answer of `backup list -o json`.
pub fn numbers(list: &Value) -> Vec<u64> {
    list["backups"]
        .as_array()
        .expect("a list")
        .iter()
        .filter_map(|backup| backup["number"].as_u64())
        .collect()
}

#[test]
fn a_directory_keeps_its_newest_backups_and_a_restore_takes_the_one_that_is_named() {
    let mut cluster = Cluster::with_keys(&one());
    let listed = || numbers(&run(&cluster, "backup list --from @/b -o json", 0, "").json());
    let format =
        || serde_json::from_str::<Value>(&cluster.text("b/backup.json")).expect("JSON")["format"].clone();
    run(&cluster, "backup list --from @/b", 2, "has no complete backup");
    run(&cluster, "backup --to @/b --keep 0", 2, "1..=1000");
    run(&cluster, "backup --to gs://b", 2, "gs:// is not supported");
    let steps: [(&str, &[u64]); 5] =
        [("", &[1]), ("", &[2]), (" --keep 3", &[2, 3]), ("", &[2, 3, 4]), ("", &[3, 4, 5])];
    for (number, (flags, kept)) in (1..).zip(steps) {
        cluster.put(1, "round", &format!("{number}"), Level::All).expect("written");
        assert_eq!(run(&cluster, &format!("backup --to @/b -o json{flags}"), 0, "").json()["number"], number);
        // Earlier releases must refuse a directory with several backups, and only such a one.
        assert_eq!((listed(), format()), (kept.to_vec(), json!(kept.len().min(2))));
    }
    assert_eq!(entries(&cluster.file("b/node-n1")).len(), 4, "the runs and three backups");
    assert_eq!(dump(&cluster, "--from @/b --backup 4")["round"]["value"]["utf8"], "4");
    run(&cluster, "restore --from @/b --backup 2 --dry-run", 2, "has no backup 2");

    cluster.kill(1);
    run(&cluster, "restore --from @/b --backup 3 --replace", 0, "restored");
    cluster.start_all();
    cluster.await_members(&[1]);
    cluster.assert_keys(1);
    run(&cluster, "get round -o raw", 0, "3");
    let last = run(&cluster, "backup --to @/b --keep 1 -o json", 0, "").json();
    assert_eq!(last["nodes"][0]["runs"], entries(&cluster.file("b/node-n1/runs")).len());
    run(&cluster, "backup list --from @/b", 0, "cluster test, 1 backup of at most 1");
}

#[test]
fn only_a_complete_backup_resets_the_age_which_a_node_keeps_over_a_restart() {
    let mut cluster = Cluster::prepare(&one());
    let http = cluster.at(7380);
    cluster.edit_config(|text| format!("{text}http_addr = \"{http}\"\n"));
    cluster.start_all();
    let age =
        |cluster: &Cluster| run(cluster, "status -o json", 0, "").json()["last_backup_age_seconds"].as_u64();
    let metrics = || Connection::to(&http, None).http("GET /metrics", "", "").expect("an answer").1;
    run(&cluster, "backup --to @/data", 2, "has other files");
    assert!(age(&cluster).is_none() && !metrics().contains("\nquorate_last_backup_age_seconds "));
    run(&cluster, "backup --to @/b", 0, "");
    run(&cluster, "status", 0, "last complete backup ");
    assert!(metrics().contains("\nquorate_last_backup_age_seconds "));

    cluster.kill(1);
    let created_ms: u64 = cluster.text("data/n1/last-backup").trim().parse().expect("a number");
    cluster.write("data/n1/last-backup", &(created_ms - 86_400_000).to_string());
    cluster.start_all();
    run(&cluster, "backup --to @/b --snapshot missing", 2, "no snapshot");
    assert!(age(&cluster) >= Some(86_400));
    run(&cluster, "backup --to @/b", 0, "");
    assert!(age(&cluster).is_some_and(|age| age < 86_400));
}
