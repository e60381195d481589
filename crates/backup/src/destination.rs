//! The file system that a backup is written to. Unlike that of a node, it may be a share that can't sync directories.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_store::DiskError;
use quorate_store::disk::RunFile;
use quorate_store::disk::snapshot::{copy_run, remove_tree};
use quorate_wal::io::{IoFile, LockGuard, OpenMode};
use quorate_wal::{Io, StdIo};

use crate::location::Location;

/// The real file system, on which a sync of a directory is skipped if it is not supported.
#[derive(Default)]
pub(crate) struct Destination {
    has_skipped_sync: AtomicBool,
}

impl Location for Destination {
    fn is_local(&self) -> bool {
        true
    }

    fn put_run(&self, from: (&dyn Io, &Path), dir: &Path, run: &RunFile) -> Result<(), DiskError> {
        copy_run(from, (self, dir), run)
    }

    fn remove_all(&self, path: &Path) -> Result<(), DiskError> {
        remove_tree(self, path)
    }

    fn has_skipped_sync(&self) -> bool {
        self.has_skipped_sync.load(Ordering::Relaxed)
    }
}

impl Io for Destination {
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match StdIo.sync_dir(dir) {
            Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
                self.has_skipped_sync.store(true, Ordering::Relaxed);
                Ok(())
            }
            synced => synced,
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn IoFile>> {
        StdIo.open(path, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        StdIo.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        StdIo.remove(path)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        StdIo.link(from, to)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        StdIo.remove_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        StdIo.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        StdIo.create_dir(dir)
    }

    fn sync_file_system(&self, dir: &Path) -> io::Result<()> {
        StdIo.sync_file_system(dir)
    }

    fn check_room(&self, dir: &Path, bytes: u64) -> io::Result<()> {
        StdIo.check_room(dir, bytes)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        StdIo.lock(path)
    }

    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        StdIo.fill_random(bytes)
    }

    fn monotonic(&self) -> Duration {
        StdIo.monotonic()
    }

    fn unix_ms(&self) -> u64 {
        StdIo.unix_ms()
    }
}
