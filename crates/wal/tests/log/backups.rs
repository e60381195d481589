//! The ways to back a log up that the README describes.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use quorate_wal::repair::truncate;
use quorate_wal::testkit::SimIo;
use quorate_wal::{Io, Lsn, Options, StdIo, Wal};

use crate::{DIR, append, in_every_crash_state, new_log, open, records};

/// The backup has a spare, a prepared segment, and segments that retire later.
pub fn reuse_linked_files() {
    let (disk, wal) = new_log(1);
    (0..8).for_each(|_| _ = append(&wal, &[7; 1000]));
    wal.checkpoint(Lsn::new(3));
    wal.close().unwrap();
    let (backup, names) = (Path::new("/backup"), disk.list(DIR.as_ref()).unwrap());
    disk.ensure_dir(backup).unwrap();
    for name in &names {
        disk.link(&Path::new(DIR).join(name), &backup.join(name)).unwrap();
    }
    disk.sync_dir(backup).unwrap();
    let contents =
        |disk: &SimIo| names.iter().map(|name| disk.contents(backup.join(name))).collect::<Vec<_>>();
    let program = |disk: &SimIo| {
        let Ok((wal, _)) = open(disk) else { return Lsn::new(8) };
        while wal.last_lsn().get() < 14
            && wal.append(1, &[&[8; 1000]]).and_then(|append| append.wait()).is_ok()
        {
            wal.checkpoint(wal.last_lsn());
        }
        wal.durable_lsn()
    };
    in_every_crash_state(&disk, program, |durable, state| {
        assert!(open(state).unwrap().1.last_lsn() >= *durable);
        assert!(contents(state) == contents(&disk), "the backup was changed");
    });
}

#[test]
fn a_backup_of_hard_links_keeps_its_bytes_wherever_the_power_fails() {
    reuse_linked_files();
}

#[test]
fn a_truncated_copy_of_a_log_in_use_has_the_records_that_were_durable() {
    let (live, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let open = |dir: &Path| Wal::open(&Options::new(dir).segment_bytes(16 << 10), StdIo::shared()).unwrap();
    let ((wal, _), is_done) = (open(live.path()), AtomicBool::new(false));
    let last = thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) && wal.last_lsn().get() < 2000 {
                wal.store_checkpoint(append(&wal, &[7; 1000]).prev()).unwrap();
            }
        });
        wal.subscribe().wait_reached(Lsn::new(40)).unwrap();
        let _pin = std::iter::repeat_with(|| wal.retain("backup", wal.oldest_lsn())).find_map(Result::ok);
        wal.recycle().unwrap();
        let last = wal.durable_lsn();
        for name in StdIo.list(live.path()).unwrap() {
            if Path::new(&name).extension().is_some_and(|is| is == "seg") {
                fs::copy(live.path().join(&name), copy.path().join(&name)).unwrap();
            }
        }
        is_done.store(true, Ordering::Relaxed);
        last
    });
    truncate(&StdIo, copy.path(), last).unwrap();
    assert_eq!(records(&open(copy.path()).1).unwrap().last().unwrap().0, last.get());
}
