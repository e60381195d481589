//! A disk that fills while runs are written.

use std::path::Path;
use std::sync::LazyLock;

use libtest_mimic::Failed;
use quorate_store::disk::{Catalog, runs_dir};
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;
use quorate_wal::StdIo;
use quorate_wal::testkit::SplitMix;

use crate::cases::{Outcome, passed, skip_unless};
use crate::disk::{Mount, probe_tmpfs};
use crate::disks::{fill, says_full};
use crate::folder::Folder;
use crate::settings::Settings;

const VALUE_BYTES: usize = 100 << 10;
/// How often the disk is filled to make a checkpoint fail.
const ATTEMPTS: usize = 20;

/// Each value is compressed on its own, so all can have the same random text.
pub fn value(number: usize) -> String {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        let mut random = SplitMix::new(0);
        (0..VALUE_BYTES).map(|_| char::from(b'!' + random.below(90) as u8)).collect()
    });
    format!("{number:8}{}", &TEXT[8..])
}

/// One node, most of whose values are on disk only. Its disk is filled when a merge has begun, and stays full for the next checkpoints.
pub fn a_disk_that_fills_during_a_merge_and_a_checkpoint_loses_nothing(
    _: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(probe_tmpfs());
    let more = "[limits]\nmemory_bytes_max = \"32MiB\"\n[checkpoint]\ncheckpoint_interval = \"100ms\"\n";
    let mut cluster = Cluster::prepare(&Spec { nodes: 1, n: 1, more, ..Spec::default() });
    let folder = Folder::make()?;
    let (data, ballast) = (folder.path().join("small/data"), folder.path().join("small/ballast"));
    let mount = Mount::tmpfs(&folder.path().join("small"), 256 << 20)?;
    cluster.launch(1).arguments = vec!["--data-dir".into(), data.clone().into()];
    cluster.start_all();
    let is_merging = || {
        let Ok(Some((manifest, catalog))) = Catalog::read(&*StdIo::shared(), &data) else { return false };
        let names =
            std::fs::read_dir(runs_dir(&data)).into_iter().flatten().flatten().map(|file| file.file_name());
        let mut unnamed = names.filter(|name| catalog.runs.iter().all(|run| *name != *run.name()));
        unnamed.any(|name| {
            name.to_string_lossy()[..10].parse().is_ok_and(|last: u64| last <= manifest.checkpoint)
        })
    };
    let (mut written, mut refusal) = (0, String::new());
    let mut write =
        |cluster: &Cluster| match cluster.put(1, &format!("key-{written}"), &value(written), Level::One) {
            Ok(_) => written += 1,
            Err(why) => refusal = why.to_string(),
        };
    while count(&cluster, "merges_failed") == 0 {
        cluster.await_that("a merge has begun", || {
            write(&cluster);
            is_merging()
        });
        cluster.signal(1, "STOP");
        // With the reserve, the checkpoint would succeed.
        let _ = std::fs::remove_file(data.join("reserve"));
        let is_caught = is_merging() && fill(&ballast).is_ok();
        cluster.signal(1, "CONT");
        cluster.await_that("the merge has ended", || !is_merging());
        if is_caught && count(&cluster, "merges_failed") == 0 {
            std::fs::remove_file(&ballast)?;
        }
    }
    fail_a_checkpoint(&cluster, &ballast, &mut write)?;
    write(&cluster);
    assert!(refusal.contains("disk is full"), "{refusal}");
    let assert_all = |cluster: &Cluster| {
        for i in 0..written {
            assert!(
                cluster.get(1, &format!("key-{i}"), Level::One).expect("answered") == Some(value(i)),
                "key-{i}"
            );
        }
    };
    assert_all(&cluster);
    let merges = count(&cluster, "merges_published");
    remove_ballast(&ballast)?;
    cluster.await_that("writes return", || cluster.put(1, "again", "v", Level::One).is_ok());
    cluster.await_that("merges return", || {
        cluster.put(1, "again", &value(0), Level::One).is_ok() && count(&cluster, "merges_published") > merges
    });
    cluster.kill(1);
    cluster.spawn(1);
    assert_all(&cluster);
    drop((cluster, mount));
    folder.done()?;
    passed(format!("{written} values of {VALUE_BYTES} bytes, read while the disk was full and after a kill"))
}

fn count(cluster: &Cluster, name: &str) -> u64 {
    cluster.counter(1, name).unwrap_or_default()
}

/// Takes all space that the node frees, until a checkpoint has failed and writes are refused.
fn fail_a_checkpoint(
    cluster: &Cluster,
    ballast: &Path,
    mut write: impl FnMut(&Cluster),
) -> Result<(), Failed> {
    let has_failed = || count(cluster, "checkpoints_failed") > 0;
    let mut files = 0;
    for _ in 0..ATTEMPTS {
        cluster.await_that("writes are refused, and the last checkpoint has ended", || {
            files += 1;
            cluster.signal(1, "STOP");
            let _ = std::fs::remove_file(ballast.with_file_name("data").join("reserve"));
            let _ = fill(&ballast.with_extension(files.to_string()));
            cluster.signal(1, "CONT");
            write(cluster);
            says_full(cluster, 1) && (has_failed() || cluster.is_checkpointed(1))
        });
        if has_failed() {
            return Ok(());
        }
        // The node has refused writes in time, so there is nothing for a further checkpoint to write.
        remove_ballast(ballast)?;
        cluster.await_that("the disk has space", || !says_full(cluster, 1));
        write(cluster);
    }
    Err(format!("no checkpoint has failed in {ATTEMPTS} attempts").into())
}

fn remove_ballast(ballast: &Path) -> std::io::Result<()> {
    let files = std::fs::read_dir(ballast.parent().unwrap())?.flatten().map(|file| file.path());
    files.filter(|file| file.file_stem() == ballast.file_stem()).try_for_each(std::fs::remove_file)
}
