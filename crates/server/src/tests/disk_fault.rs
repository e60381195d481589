//! The real disk, which can be made to fail, block, or be full.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use quorate_wal::io::{LockGuard, OpenMode};
use quorate_wal::{Io, IoFile, StdIo};

/// Every sync fails once [`Faulty::fail_syncs`] was called; no file is opened or synced between [`Faulty::hold`] and
/// [`Faulty::release`].
pub(super) struct Faulty {
    disk: Arc<dyn Io>,
    faults: Arc<Faults>,
}

#[derive(Default)]
struct Faults {
    broken: AtomicBool,
    space: DiskSpace,
    /// What [`Io::free_bytes`] reports, whatever is written.
    reported_bytes: Mutex<Option<u64>>,
    inodes: DiskSpace,
    held: Mutex<bool>,
    /// Only opening a file of a hint log waits while the disk is held.
    holds_only_hints: AtomicBool,
    release: Condvar,
    lock_refusals: AtomicUsize,
}

struct FaultyFile {
    file: Arc<dyn IoFile>,
    faults: Arc<Faults>,
}

/// Bytes by which files may grow, or files that may be created; `None`: any.
#[derive(Default)]
struct DiskSpace(Mutex<Option<u64>>);

impl DiskSpace {
    fn take(&self, bytes: u64) -> io::Result<()> {
        if let Some(free) = &mut *self.0.lock().unwrap() {
            *free = free.checked_sub(bytes).ok_or(io::ErrorKind::StorageFull)?;
        }
        Ok(())
    }

    fn free(&self, bytes: u64) {
        if let Some(free) = &mut *self.0.lock().unwrap() {
            *free += bytes;
        }
    }
}

impl Faults {
    /// Waits while the disk is held.
    fn wait(&self) {
        if !self.holds_only_hints.load(Ordering::SeqCst) {
            self.wait_for_release();
        }
    }

    fn wait_for_release(&self) {
        drop(self.release.wait_while(self.held.lock().unwrap(), |held| *held).unwrap());
    }
}

impl Faulty {
    pub(super) fn new() -> Arc<Faulty> {
        Arc::new(Faulty { disk: StdIo::shared(), faults: Arc::default() })
    }

    pub(super) fn hold(&self) {
        *self.faults.held.lock().unwrap() = true;
    }

    pub(super) fn hold_hints(&self) {
        self.faults.holds_only_hints.store(true, Ordering::SeqCst);
        self.hold();
    }

    pub(super) fn release(&self) {
        *self.faults.held.lock().unwrap() = false;
        self.faults.release.notify_all();
    }

    /// The next `times` locks are held by another process.
    pub(super) fn refuse_locks(&self, times: usize) {
        self.faults.lock_refusals.store(times, Ordering::SeqCst);
    }

    /// Refusals of locks that are left.
    pub(super) fn lock_refusals(&self) -> usize {
        self.faults.lock_refusals.load(Ordering::SeqCst)
    }

    /// From now on files may grow by `bytes`, and by what is deleted; `None`: without end.
    pub(super) fn set_free(&self, bytes: Option<u64>) {
        *self.faults.space.0.lock().unwrap() = bytes;
    }

    pub(super) fn report_free(&self, bytes: u64) {
        *self.faults.reported_bytes.lock().unwrap() = Some(bytes);
    }

    /// From now on so many files may be created, and as many as are deleted.
    pub(super) fn set_free_inodes(&self, inodes: u64) {
        *self.faults.inodes.0.lock().unwrap() = Some(inodes);
    }

    fn len_of(&self, path: &Path) -> u64 {
        self.disk.open(path, OpenMode::Read).and_then(|file| file.len()).unwrap_or(0)
    }

    pub(super) fn fail_syncs(&self) {
        self.faults.broken.store(true, Ordering::SeqCst);
    }
}

impl Io for Faulty {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn IoFile>> {
        self.faults.wait();
        if path.iter().any(|name| name == "hints") {
            self.faults.wait_for_release();
        }
        if mode == OpenMode::Create {
            self.faults.inodes.take((!path.exists()).into())?;
            self.faults.space.free(self.len_of(path));
        }
        let file = self.disk.open(path, mode)?;
        Ok(Arc::new(FaultyFile { file, faults: Arc::clone(&self.faults) }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.faults.space.free(self.len_of(to));
        self.faults.inodes.free(to.exists().into());
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.faults.space.free(self.len_of(path));
        self.disk.remove(path).inspect(|()| self.faults.inodes.free(1))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        let one_less = |left: usize| left.checked_sub(1);
        match self.faults.lock_refusals.fetch_update(Ordering::SeqCst, Ordering::SeqCst, one_less) {
            Ok(_) => Err(io::ErrorKind::WouldBlock.into()),
            Err(_) => self.disk.lock(path),
        }
    }

    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        self.disk.fill_random(bytes)
    }

    fn free_bytes(&self, _dir: &Path) -> Option<u64> {
        *self.faults.reported_bytes.lock().unwrap()
    }

    fn free_inodes(&self, _dir: &Path) -> Option<u64> {
        *self.faults.inodes.0.lock().unwrap()
    }

    fn check_room(&self, _dir: &Path, bytes: u64) -> io::Result<()> {
        match *self.faults.space.0.lock().unwrap() {
            Some(free) if free < bytes => Err(io::ErrorKind::StorageFull.into()),
            _ => Ok(()),
        }
    }

    fn monotonic(&self) -> Duration {
        self.disk.monotonic()
    }

    fn unix_ms(&self) -> u64 {
        self.disk.unix_ms()
    }
}

impl IoFile for FaultyFile {
    fn pread(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.pread(buf, offset)
    }

    fn pwrite(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.faults.space.take((offset + buf.len() as u64).saturating_sub(self.file.len()?))?;
        self.file.pwrite(buf, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.faults.wait();
        if self.faults.broken.load(Ordering::SeqCst) {
            return Err(io::Error::other("the disk is broken"));
        }
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
