//! Directories whose index or other files are lost or damaged, and clusters that continue the backups of an earlier one.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;
use serde_json::Value;

use super::keep::numbers;
use super::{dump, entries, one, run, three};

type Files = BTreeMap<PathBuf, Vec<u8>>;

fn files(path: &Path) -> Files {
    match fs::read(path) {
        Ok(contents) => [(path.to_owned(), contents)].into(),
        Err(_) => entries(path).iter().flat_map(|entry| files(entry)).collect(),
    }
}

/// Makes `files` the contents of `b`.
fn reset(cluster: &Cluster, files: &Files) {
    fs::remove_dir_all(cluster.file("b")).expect("removed");
    for (path, contents) in files {
        fs::create_dir_all(path.parent().expect("a folder"))
            .and_then(|()| fs::write(path, contents))
            .expect("written");
    }
}

fn listed(cluster: &Cluster) -> Vec<u64> {
    numbers(&run(cluster, "backup list --from @/b -o json", 0, "").json())
}

/// A cluster with the backups 1 and 2 in `b`, whose key `round` has their number, and the files of `b` after each.
fn backed_up_twice(spec: &Spec) -> (Cluster, [Files; 2]) {
    let cluster = Cluster::start(spec);
    cluster.await_members(&cluster.running());
    let states = ["1", "2"].map(|round| {
        cluster.put(1, "round", round, Level::All).expect("written");
        run(&cluster, "backup --to @/b --keep 7", 0, "");
        files(&cluster.file("b"))
    });
    (cluster, states)
}

/// The same files as release 0.4.0 writes them.
fn undescribed(cluster: &Cluster, mut files: Files) -> Files {
    files.retain(|path, _| !path.ends_with("description"));
    let index = files.get_mut(&cluster.file("b/backup.json")).expect("an index");
    let mut fields: Value = serde_json::from_slice(index).expect("JSON");
    fields.as_object_mut().expect("an object").remove("checksum");
    *index = fields.to_string().into();
    files
}

fn lose_and_damage_each_file(cluster: &Cluster, intact: &Files) {
    for (victim, is_lost) in intact.keys().flat_map(|path| [(path, true), (path, false)]) {
        println!("{}, lost: {is_lost}", victim.display());
        let mut faulty = intact.clone();
        let mut contents = faulty.remove(victim).expect("there");
        let middle = contents.len() / 2;
        contents.resize(contents.len().max(1), 0);
        contents[middle] ^= 1;
        faulty.extend((!is_lost).then(|| (victim.clone(), contents)));
        reset(cluster, &faulty);

        let is_needed = cluster.nodes() == 1
            && !victim.ends_with("description")
            && ["2", "runs"].iter().any(|dir| victim.parent().is_some_and(|parent| parent.ends_with(dir)));
        let read = cluster.attempt("snapshot dump --from @b");
        assert!(
            (read.code == 0 && read.stdout.contains(r#"{"utf8":"2"}"#)) || (read.code == 12 && is_needed),
            "{read:?}"
        );
        run(cluster, "backup --to @/b", 0, "verified");
        assert_eq!(listed(cluster), [1, 2, 3]);
        let after = files(&cluster.file("b"));
        for (path, contents) in
            intact.iter().filter(|(path, _)| *path != victim && !path.ends_with("backup.json"))
        {
            assert!(after.get(path) == Some(contents), "{} has changed", path.display());
        }
    }
}

/// <https://github.com/restic/restic/issues/4449>
#[all_tests::only("long")]
#[test]
fn no_lost_or_damaged_file_costs_another_file_or_prevents_the_next_backup() {
    let (cluster, [_, intact]) = backed_up_twice(&one());
    lose_and_damage_each_file(&cluster, &intact);
}

#[test]
#[ignore = "long: .ci/nightly processes"]
fn a_backup_of_three_nodes_can_be_read_without_any_one_of_its_files() {
    let (cluster, [_, intact]) = backed_up_twice(&three());
    lose_and_damage_each_file(&cluster, &intact);
}

/// <https://github.com/restic/restic/issues/3273>, <https://github.com/restic/restic/issues/2334>
#[all_tests::only("long")]
#[test]
fn an_index_that_is_old_or_wrong_drops_no_backup_and_only_known_leftovers_are_removed() {
    let (cluster, [first, second]) = backed_up_twice(&one());
    let (index, old) = (cluster.file("b/backup.json"), undescribed(&cluster, second.clone()));
    let edited = |files: &Files, from, to| {
        Some(String::from_utf8_lossy(&files[&index]).replace(from, to).into_bytes())
    };
    for (files, faulty) in [
        (&second, Some(first[&index].clone())),
        (&second, edited(&second, "\"keep\": 7", "\"keep\": 2")),
        (&old, edited(&old, "earlier", "earlies")),
        (&old, edited(&old, "keep", "keeq")),
        (&old, None),
    ] {
        reset(&cluster, files);
        faulty.map_or_else(|| fs::remove_file(&index), |text| fs::write(&index, text)).expect("changed");
        run(&cluster, "backup --to @/b", 0, "the list of backups was rebuilt");
        assert_eq!(listed(&cluster), [1, 2, 3]);
        assert_eq!(dump(&cluster, "--from @/b --backup 1")["round"]["value"]["utf8"], "1");
    }
    assert!(cluster.file("b/node-n1/1/description").exists());

    // A backup that can't be read does not count for --keep.
    reset(&cluster, &old);
    fs::remove_file(&index)
        .and_then(|()| fs::remove_file(cluster.file("b/node-n1/2/MANIFEST")))
        .expect("removed");
    run(&cluster, "backup list --from @/b", 0, "unconfirmed");
    run(&cluster, "backup --to @/b --keep 2", 0, "");
    assert_eq!(listed(&cluster), [1, 2, 3]);

    let names = [
        "node-n1/notes",
        "node-n1/runs/notes",
        "node-n1.saved/1/identity",
        "node-n1/4/identity.tmp",
        "node-n1/runs/9.run",
    ];
    let (paths, mut all) = (names.map(|name| cluster.file("b").join(name)), files(&cluster.file("b")));
    all.extend(paths.clone().map(|path| (path, old[&cluster.file("b/node-n1/1/identity")].clone())));
    reset(&cluster, &all);
    assert_eq!(run(&cluster, "backup --to @/b", 0, "").stderr, "");
    assert_eq!(
        (listed(&cluster), paths.map(|path| path.exists())),
        (vec![3, 4], [true, true, true, false, false])
    );
}

#[all_tests::only("long")]
#[test]
fn a_new_installation_continues_the_backups_only_after_a_restore_and_keeps_the_last_old_one() {
    let (mut cluster, [_, intact]) = backed_up_twice(&one());
    cluster.destroy(1);
    cluster.start_all();
    cluster.await_members(&[1]);
    for mut without_index in [undescribed(&cluster, intact.clone()), intact.clone()] {
        without_index.remove(&cluster.file("b/backup.json"));
        reset(&cluster, &without_index);
        run(&cluster, "restore --from @/b --into test --dry-run", 0, "backup.json was missing");
        run(&cluster, "backup --to @/b", 2, "an earlier cluster named test");
        assert!(files(&cluster.file("b")) == without_index);
    }
    run(&cluster, "restore --from @/b --into test", 0, "1 key written");
    run(&cluster, "backup --to @/b", 0, "before-restore-2");
    assert_eq!(listed(&cluster), [1, 2, 3]);
    assert_eq!(run(&cluster, "backup --to @/b --keep 1", 0, "").stderr, "");
    assert_eq!(dump(&cluster, "--from @/b/before-restore-2")["round"]["value"]["utf8"], "2");

    reset(&cluster, &intact);
    run(&cluster, "backup --to @/b --take-over", 0, "before-restore-2");
}
