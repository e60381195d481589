//! A simulated disk whose calls a test can observe, delay or refuse.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_wal::io::{LockGuard, OpenMode};
use quorate_wal::testkit::SimIo;
use quorate_wal::{Io, IoFile};

pub enum Call<'a> {
    Open,
    Rename,
    Remove,
    List(&'a Path),
    CreateDir(&'a Path),
    SyncDir(&'a Path),
    Read,
    Sync,
    Clock(Duration),
}

/// Runs `before` ahead of each such call to `disk`. If it fails, the call fails.
pub fn intercept(
    disk: &SimIo,
    before: impl Fn(Call<'_>) -> io::Result<()> + Send + Sync + 'static,
) -> Arc<dyn Io> {
    disk.apply_windows_rules();
    Arc::new(Intercepted { disk: disk.clone(), before: Arc::new(before) })
}

type Hook = dyn Fn(Call<'_>) -> io::Result<()> + Send + Sync;

#[derive(Clone)]
struct Intercepted {
    disk: SimIo,
    before: Arc<Hook>,
}

struct InterceptedFile(Arc<dyn IoFile>, Intercepted);

impl Io for Intercepted {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        (self.before)(Call::List(dir))?;
        self.disk.list(dir)
    }
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn IoFile>> {
        (self.before)(Call::Open)?;
        Ok(Arc::new(InterceptedFile(self.disk.open(path, mode)?, self.clone())))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        (self.before)(Call::Rename)?;
        self.disk.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        (self.before)(Call::Remove)?;
        self.disk.remove(path)
    }
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        (self.before)(Call::CreateDir(dir))?;
        self.disk.create_dir(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        (self.before)(Call::SyncDir(dir))?;
        self.disk.sync_dir(dir)
    }
    fn sync_file_system(&self, dir: &Path) -> io::Result<()> {
        (self.before)(Call::SyncDir(dir))?;
        dir.ancestors().skip(1).try_for_each(|above| self.disk.sync_dir(above))
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        self.disk.lock(path)
    }
    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        self.disk.fill_random(bytes)
    }
    fn monotonic(&self) -> Duration {
        let now = self.disk.monotonic();
        (self.before)(Call::Clock(now)).expect("reading the clock cannot fail");
        now
    }
    fn unix_ms(&self) -> u64 {
        self.disk.unix_ms()
    }
}

impl IoFile for InterceptedFile {
    fn pread(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        (self.1.before)(Call::Read)?;
        self.0.pread(buf, offset)
    }
    fn pwrite(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.0.pwrite(buf, offset)
    }
    fn sync_data(&self) -> io::Result<()> {
        (self.1.before)(Call::Sync)?;
        self.0.sync_data()
    }
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}
