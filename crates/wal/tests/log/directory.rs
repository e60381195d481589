//! A log belongs to the directory that it has locked, and works under the rules of other systems.

use std::io::ErrorKind;
use std::path::Path;

use quorate_wal::io::OpenMode;
use quorate_wal::testkit::SimIo;
use quorate_wal::{Error, Lsn, Wal};

use crate::intercept::{Call, intercept};
use crate::{append, new_log, options, shared};

pub fn lose_the_lock() {
    let calls: [fn(&Wal); 4] = [
        |wal| assert!(wal.append(1, &[b"late"]).unwrap().wait().is_err()),
        |wal| wal.checkpoint(wal.last_lsn()),
        |wal| assert!(wal.store_checkpoint(wal.last_lsn()).is_err()),
        |wal| {
            wal.remove_spares();
            assert!(wal.close().is_err());
        },
    ];
    for call in calls {
        let (disk, wal) = new_log(1);
        (0..8).for_each(|_| _ = append(&wal, &[7; 1000]));
        wal.checkpoint(Lsn::new(3));
        let before = disk.paths();
        disk.vanish("/log/LOCK");
        call(&wal);
        let stopped = wal.stopped().expect("it has stopped").to_string();
        assert!(
            stopped.contains("its file LOCK was removed") && stopped.contains("up to LSN 8"),
            "{stopped}"
        );
        assert_eq!(disk.paths(), before);
    }
}

#[test]
fn a_log_that_has_lost_its_lock_acknowledges_nothing_and_changes_no_name() {
    lose_the_lock();
}

#[cfg(unix)]
mod real {
    use std::fs;

    use quorate_wal::{Io, Maintenance, Options, StdIo};

    use super::{Error, Path, Wal, append};

    fn open(dir: &Path) -> Result<Wal, Error> {
        Ok(Wal::open(
            &Options::new(dir).segment_bytes(4096).maintenance(Maintenance::Inline),
            StdIo::shared(),
        )?
        .0)
    }

    /// Appends `count` records, and checks that the next run finds as many.
    fn fill_and_count(wal: &Wal, dir: &Path, count: u64) {
        (0..count).for_each(|_| _ = append(wal, &[7; 1000]));
        wal.close().unwrap();
        assert_eq!(open(dir).unwrap().last_lsn().get(), count);
    }

    #[test]
    fn a_log_whose_directory_was_deleted_stops_and_leaves_its_successor_alone() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("tenant");
        let old = open(&dir).unwrap();
        fs::remove_dir_all(&dir).unwrap();
        let new = open(&dir).unwrap();
        assert!(matches!(old.append(1, &[&[7; 1500]]).unwrap().wait(), Err(Error::Poisoned { .. })));
        fill_and_count(&new, &dir, 8);
    }

    #[test]
    fn a_log_follows_its_directory_to_another_path() {
        let folder = tempfile::tempdir().unwrap();
        let (dir, moved) = (folder.path().join("tenant"), folder.path().join("moved"));
        let old = open(&dir).unwrap();
        StdIo.rename(&dir, &moved).unwrap();
        let new = open(&dir).unwrap();
        fill_and_count(&old, &moved, 8);
        fill_and_count(&new, &dir, 5);
    }

    #[test]
    fn removing_the_lock_file_lets_no_second_log_in_before_the_first_has_ended() {
        let dir = tempfile::tempdir().unwrap();
        let old = open(dir.path()).unwrap();
        StdIo.remove(&dir.path().join("LOCK")).unwrap();
        assert!(matches!(open(dir.path()), Err(Error::Locked { .. })));
        assert!(matches!(old.close(), Err(Error::Poisoned { .. })));
        open(dir.path()).unwrap();
    }
}

#[test]
fn a_log_opens_on_a_volume_whose_mount_point_is_on_a_file_system_without_syncs() {
    let opens = |failing: &'static [&str], kind: ErrorKind| {
        let io = intercept(&SimIo::new(1), move |call| match call {
            Call::SyncDir(dir) if failing.contains(&dir.to_str().unwrap()) => Err(kind.into()),
            _ => Ok(()),
        });
        io.create_dir(Path::new("/log")).unwrap();
        Wal::open(&options(), io).is_ok()
    };
    assert!(opens(&["/"], ErrorKind::InvalidInput) && opens(&["/"], ErrorKind::ReadOnlyFilesystem));
    assert!(!opens(&["/"], ErrorKind::Other) && !opens(&["/", "/log"], ErrorKind::InvalidInput));
}

#[test]
fn the_rules_of_windows_refuse_a_sync_for_a_reader_and_the_name_of_an_open_file() {
    let (io, a, b) = (shared(&SimIo::new(1)), Path::new("/a"), Path::new("/b"));
    let denied = |result: std::io::Result<()>| result.unwrap_err().kind() == ErrorKind::PermissionDenied;
    io.replace(a, b"a").unwrap();
    let reader = io.open(a, OpenMode::Read).unwrap();
    assert!(denied(reader.sync_data()) && denied(io.replace(a, b"new")));
    io.rename(a, b).unwrap();
    io.replace(a, b"new").unwrap();
    io.remove(b).unwrap();
    assert!(denied(io.open(b, OpenMode::Create).map(drop)));
    drop(reader);
    io.rename(a, b).unwrap();
}

#[test]
fn a_closed_log_keeps_no_segment_open_that_the_next_run_replaces() {
    let (disk, first) = new_log(1);
    first.close().unwrap();
    assert_eq!(append(&crate::open(&disk).unwrap().0, b"next").get(), 1);
}
