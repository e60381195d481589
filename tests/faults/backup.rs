//! Backups under load, on disks that fill, and restores that are killed or lose power.

use std::fmt::Write as _;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use libtest_mimic::Failed;
use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Ran, Spec};
use quorate_types::{Level, Version};
use serde_json::{Value, json};

use crate::cases::{Outcome, passed, skip_unless};
use crate::disk::{Ext4, Mount, probe_power, probe_tmpfs};
use crate::disks::{fill, probe_strace};
use crate::epilogue;
use crate::folder::Folder;
use crate::settings::Settings;

fn one() -> Spec {
    Spec { nodes: 1, n: 1, ..Spec::default() }
}

/// Runs `kvctl` with these words and `path`; it must exit with `code`.
#[track_caller]
fn run(cluster: &Cluster, words: &str, path: impl AsRef<Path>, code: i32) -> Ran {
    let words: Vec<&str> = words.split(' ').chain(path.as_ref().to_str()).collect();
    let ran = cluster.kvctl(&words);
    assert_eq!(ran.code, code, "{words:?}: {ran:?}");
    ran
}

/// All nodes lose their disks after a backup under load.
pub fn writes_acknowledged_before_a_backup_survive_the_loss_of_all_disks(
    _: &Settings,
) -> Result<Outcome, Failed> {
    let mut cluster = Cluster::start(&Spec { shards: 2, ..Spec::default() });
    cluster.await_members(&[1, 2, 3, 4]);
    let [file, cut, backup] =
        ["history.jsonl", "cut.jsonl", "backup"].map(|name| cluster.folder().join(name));
    let mut bench = Command::new(binary("kvctl"));
    bench
        .arg("--config")
        .arg(cluster.config())
        .args("bench --preset a --duration 1h --keys 1000 --value-size 32".split(' '));
    bench.args("--connections 8 --in-flight 2 -c quorum --events --history".split(' ')).arg(&file);
    let mut bench = bench.env_remove("KV_ENDPOINTS").stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
    let await_more = || {
        let bytes = || file.metadata().map_or(0, |file| file.len());
        let before = bytes();
        cluster.await_that("the history grows", || bytes() > before + (1 << 20));
    };
    await_more();
    run(&cluster, "backup --to", &backup, 0);
    await_more();
    let began_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as u64;
    run(&cluster, "backup --to", &backup, 0);
    await_more();
    drop(bench.stdin.take());
    assert!(bench.wait()?.success());

    cluster.kill_all();
    std::fs::remove_dir_all(cluster.folder().join("data"))?;
    run(&cluster, "restore --from", &backup, 0);
    cluster.start_all();
    cluster.await_members(&[1, 2, 3, 4]);
    let acknowledged = cut_at(&file, began_ms, &cut)?;
    assert!(acknowledged > 1_000, "only {acknowledged} writes before the backup");
    epilogue::append(&cluster, &cut)?;
    let report = run(&cluster, "check -o json", &cut, 0).json();
    assert_eq!(report["figures"]["writes"]["lost"], 0, "{report:#}");
    // The checker does notice the writes after the backup, which are lost.
    epilogue::append(&cluster, &file)?;
    run(&cluster, "check", &file, 13);
    passed(format!("{acknowledged} writes before the backup, none lost"))
}

/// Copies a history; operations that were not answered by `wall_ms` lose their answers. Returns the writes that keep theirs.
fn cut_at(file: &Path, wall_ms: u64, to: &Path) -> Result<u64, Failed> {
    let mut lines: Vec<Value> =
        std::fs::read_to_string(file)?.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    // A version is assigned before its answer, so this is the earliest wall time at which the history can have begun.
    let start_ms = |line: &Value| {
        let version: Version = line["complete"]["outcome"]["written"]["version"].as_str()?.parse().ok()?;
        Some(version.timestamp.wall_ms() - line["complete"]["at_ns"].as_u64()? / 1_000_000)
    };
    let cut_ns = (wall_ms - lines.iter().filter_map(start_ms).max().ok_or("no write")?) * 1_000_000;
    let (mut text, mut acknowledged) = (String::new(), 0);
    for line in &mut lines {
        if let Some(complete) = line.get_mut("complete") {
            let is_late = complete["at_ns"].as_u64() > Some(cut_ns);
            let outcome = &mut complete["outcome"];
            match outcome.get("written") {
                Some(_) if !is_late => acknowledged += 1,
                Some(written) => {
                    *outcome = json!({ "indeterminate": { "acked": 0, "required": 2, "version": written["version"] } });
                }
                None if is_late && outcome.get("found").is_some() => {
                    *outcome = json!({ "timed_out": { "answered": 0, "required": 2 } });
                }
                None => {}
            }
        }
        writeln!(text, "{line}")?;
    }
    std::fs::write(to, text)?;
    Ok(acknowledged)
}

/// Files are synced by `fdatasync`, so a failing `fsync` concerns only directories.
///
/// <https://github.com/restic/restic/issues/3752>, <https://github.com/postgrespro/pg_probackup/issues/282>
pub fn a_share_without_directory_syncs_and_permissions_takes_a_backup_with_warnings(
    _: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(probe_strace());
    let cluster = Cluster::with_keys(&one());
    let backup = cluster.file("backup");
    let back_up = |error: &str| {
        let faults = format!("-f -o /dev/null -e inject=fsync:error={error} -e inject=/chmod:error=EPERM");
        let mut strace = Command::new("strace");
        strace.args(faults.split(' ')).arg(binary("kvctl")).args([
            "--endpoints",
            &cluster.addr(1),
            "backup",
            "--to",
        ]);
        let output = strace.arg(&backup).output().expect("strace starts");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    assert_eq!(back_up("EIO").0, Some(11), "a failure of the disk is not ignored");
    let (code, said) = back_up("EINVAL");
    assert!(
        code == Some(0) && said.contains("can't sync directories") && !said.contains("other users"),
        "{said}"
    );
    std::fs::set_permissions(backup.join("node-n1"), Permissions::from_mode(0o777))?;
    let (code, said) = back_up("EOPNOTSUPP");
    assert!(code == Some(0) && said.contains("other users may be able to read"), "{said}");
    assert_eq!(run(&cluster, "snapshot dump --from", &backup, 0).stdout.lines().count(), 100);
    passed("all keys are in the backup".to_owned())
}

/// The target of a backup has no room for the next one, then neither has that of a restore.
pub fn a_full_target_disk_keeps_the_previous_backup_and_the_old_data(
    _: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(probe_tmpfs());
    let (cluster, folder) = (Cluster::with_keys(&one()), Folder::make()?);
    let disk = folder.path().join("small");
    let (mount, backup, ballast) = (Mount::tmpfs(&disk, 8 << 20)?, disk.join("backup"), disk.join("ballast"));
    run(&cluster, "backup --to", &backup, 0);
    let keys = || run(&cluster, "snapshot dump --from", &backup, 0).stdout.lines().count();
    let mut failures = 0;
    // One more page each time, so that each write of the backup fails once.
    fill(&ballast)?;
    cluster.put(1, "new", "v", Level::All)?;
    loop {
        let ran = cluster.kvctl(&["backup", "--to", backup.to_str().unwrap()]);
        if ran.code == 0 {
            break;
        }
        assert!(
            ran.code == 11 && ran.stderr.contains("No space left") && ran.stderr.contains("is unchanged"),
            "{ran:?}"
        );
        run(&cluster, "restore --dry-run --from", &backup, 0);
        assert_eq!(keys(), 100);
        cluster.put(1, "new", "v", Level::All)?;
        let file = std::fs::File::options().write(true).open(&ballast)?;
        file.set_len(file.metadata()?.len() - if failures < 8 { 4_096 } else { 1 << 20 })?;
        failures += 1;
    }
    assert!(failures > 1 && keys() == 101, "{failures} failures");

    let restore = format!("restore --replace --data-dir {} --from", disk.join("data").display());
    std::fs::remove_file(&ballast)?;
    run(&cluster, &restore, &backup, 0);
    let manifest = std::fs::read(disk.join("data/MANIFEST"))?;
    fill(&ballast)?;
    assert!(run(&cluster, &restore, &backup, 11).stderr.contains("no data was changed"));
    assert!(std::fs::read(disk.join("data/MANIFEST"))? == manifest && !disk.join("data/restoring").exists());
    drop(mount);
    folder.done()?;
    passed(format!("{failures} backups failed"))
}

/// The disk of the node is full when it takes a snapshot.
pub fn a_snapshot_on_a_full_disk_fails_on_all_nodes_and_loses_nothing(
    _: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(probe_tmpfs());
    let (mut cluster, folder) = (Cluster::prepare(&Spec { nodes: 3, ..Spec::default() }), Folder::make()?);
    let (disk, backup) = (folder.path().join("small"), cluster.folder().join("backup"));
    let mount = Mount::tmpfs(&disk, 48 << 20)?;
    cluster.launch(2).arguments = vec!["--data-dir".into(), disk.join("data").into()];
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    cluster.write_keys();
    run(&cluster, "snapshot create", "old", 0);
    run(&cluster, "backup --to", &backup, 0);
    // The node frees its reserve when it finds the disk full, and a snapshot may fit into that.
    let mut number = 0;
    cluster.await_that("a snapshot fails", || {
        number += 1;
        fill(&disk.join(format!("ballast-{number}"))).unwrap();
        let ran = cluster.kvctl(&["snapshot", "create", &format!("s{number}")]);
        assert!(ran.code == 0 || (ran.code == 4 && ran.stderr.contains("error: n2: ")), "{ran:?}");
        ran.code == 4
    });
    assert!(!cluster.kvctl(&["snapshot", "list"]).stdout.contains(&format!("s{number} ")));
    assert_eq!(std::fs::read_dir(disk.join("data/snapshots"))?.count(), number);
    cluster.assert_keys(2);
    run(&cluster, "backup --snapshot old --to", &backup, 0);
    run(&cluster, "snapshot delete", "old", 0);
    (1..=number).try_for_each(|number| std::fs::remove_file(disk.join(format!("ballast-{number}"))))?;
    cluster.await_that("n2 takes writes", || cluster.put(2, "new", "v", Level::All).is_ok());
    run(&cluster, "backup --to", &backup, 0);
    assert_eq!(run(&cluster, "snapshot dump --node n2 --from", &backup, 0).stdout.lines().count(), 101);
    drop((cluster, mount));
    folder.done()?;
    passed(format!("snapshot {number} failed"))
}

/// A restore is killed before each of its renames. <https://github.com/facebook/rocksdb/issues/8500>
pub fn a_node_has_old_or_restored_data_or_does_not_start_after_a_killed_restore(
    _: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(probe_strace());
    let mut cluster = Cluster::with_keys(&one());
    let (backup, mut seen) = (cluster.folder().join("backup"), [0; 3]);
    run(&cluster, "backup --to", &backup, 0);
    for rename in 1.. {
        cluster.put(1, "later", "v", Level::All)?;
        cluster.kill(1);
        let mut strace = Command::new("strace");
        strace.args([
            "-f",
            "-qq",
            "-o",
            "/dev/null",
            "-e",
            &format!("inject=/^rename:signal=KILL:when={rename}"),
        ]);
        strace.arg(binary("kvctl")).arg("--config").arg(cluster.config()).args([
            "restore",
            "--replace",
            "--from",
        ]);
        let is_done = strace.arg(&backup).output()?.status.success();
        let is_refused = !cluster.data_dir(1).join("identity").exists();
        if is_refused {
            cluster.assert_refused(1, 12, "identity is missing");
            run(&cluster, "restore --from", &backup, 0);
        }
        cluster.start_all();
        cluster.await_members(&[1]);
        cluster.assert_keys(1);
        let is_old = cluster.get(1, "later", Level::All)?.is_some();
        assert_eq!(is_old, !is_done && !is_refused, "rename {rename}");
        seen[usize::from(is_refused) + 2 * usize::from(is_done)] += 1;
        if is_done {
            break;
        }
    }
    assert!(!seen.contains(&0), "{seen:?}");
    passed(format!("old data, refused, restored: {seen:?}"))
}

/// The same report as above.
pub fn a_backup_and_a_restore_survive_a_power_cut_right_after_them(_: &Settings) -> Result<Outcome, Failed> {
    skip_unless!(probe_power());
    let (mut cluster, folder) = (Cluster::with_keys(&one()), Folder::make()?);
    let mut disk = Ext4::make(folder.path())?;
    let (backup, data) = (disk.path().join("backup"), disk.path().join("data"));
    for words in ["backup --to".to_owned(), format!("restore --data-dir {} --from", data.display())] {
        run(&cluster, &words, &backup, 0);
        disk.cut_power()?;
        disk.power_on()?;
    }
    cluster.kill(1);
    cluster.launch(1).arguments = vec!["--data-dir".into(), data.into()];
    cluster.start_all();
    cluster.await_members(&[1]);
    cluster.assert_keys(1);
    drop(cluster);
    disk.release()?;
    folder.done()?;
    passed("100 keys".to_owned())
}
