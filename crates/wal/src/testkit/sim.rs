//! [`SimIo`]: the simulated disk as an [`Io`], with crashes and restarts.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::disk::Disk;
use super::names::DIR;
use super::windows::Windows;
use crate::io::{Io, IoFile, LockGuard, OpenMode};

/// A disk in memory. Clones are the same disk.
#[derive(Clone)]
pub struct SimIo {
    disk: Arc<Mutex<Disk>>,
}

impl SimIo {
    /// An empty disk.
    pub fn new(seed: u64) -> Self {
        Self::of(Disk::new(seed))
    }

    pub(super) fn of(disk: Disk) -> Self {
        Self { disk: Arc::new(Mutex::new(disk)) }
    }

    pub(super) fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A copy of the disk with a new seed.
    #[must_use]
    pub fn fork(&self, seed: u64) -> Self {
        let mut disk = self.disk().clone();
        disk.reseed(seed);
        Self::of(disk)
    }

    /// Simulates a power cycle: unsynced data is lost, kept or torn. Open files and locks become invalid.
    pub fn cut_power(&self) {
        self.disk().cut_power();
    }

    /// Simulates a process crash: open files and locks become invalid, the page cache survives.
    pub fn kill(&self) {
        self.disk().kill();
    }

    /// Applies these rules of Windows to the files that are opened from now on, also after restarts and in forks. Breaking one
    /// is [`io::ErrorKind::PermissionDenied`].
    /// - Only a handle that may write can be synced.
    /// - A rename can't replace a file that is open.
    /// - The name of a removed file can't be used again while that file is open.
    ///
    /// Directories can still be synced, which Windows does not offer.
    pub fn apply_windows_rules(&self) {
        self.disk().windows.get_or_insert_with(Windows::default);
    }

    /// Whether the power is off.
    pub fn is_powered_off(&self) -> bool {
        self.disk().is_off
    }

    /// The file's visible contents; `None` if it does not exist.
    pub fn contents(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        let disk = self.disk();
        disk.inodes.get(disk.names.get(path.as_ref())?).map(|file| file.visible.to_vec())
    }

    /// All files, sorted.
    pub fn paths(&self) -> Vec<PathBuf> {
        self.disk().names.iter().filter(|(_, inode)| **inode != DIR).map(|(path, _)| path.clone()).collect()
    }

    /// Changes applied so far: writes, syncs, names.
    pub fn operations(&self) -> u64 {
        self.disk().operations
    }

    /// Lets time pass.
    pub fn advance(&self, by: Duration) {
        self.disk().clock += by;
    }

    /// How much of the time that passed was the disk's work.
    pub fn busy_time(&self) -> Duration {
        self.disk().busy
    }
}

struct SimFile {
    disk: Arc<Mutex<Disk>>,
    inode: u64,
    generation: u64,
    writable: bool,
    /// Set under the rules of Windows.
    handle: Option<Arc<()>>,
}

impl SimFile {
    fn disk(&self) -> io::Result<MutexGuard<'_, Disk>> {
        let disk = self.disk.lock().unwrap_or_else(PoisonError::into_inner);
        if disk.generation != self.generation {
            return Err(io::Error::other("this handle was opened before a restart"));
        }
        Ok(disk)
    }
}

struct SimLock {
    disk: Arc<Mutex<Disk>>,
    path: PathBuf,
    generation: u64,
    number: u64,
}

impl LockGuard for SimLock {
    fn is_held(&self) -> bool {
        let disk = self.disk.lock().unwrap_or_else(PoisonError::into_inner);
        disk.generation != self.generation || disk.locks.get(&self.path) == Some(&self.number)
    }
}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut disk = self.disk.lock().unwrap_or_else(PoisonError::into_inner);
        if disk.locks.get(&self.path) == Some(&self.number) {
            disk.locks.remove(&self.path);
        }
    }
}

impl Io for SimIo {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn IoFile>> {
        let mut disk = self.disk();
        if let Some(windows) = disk.windows.as_ref().filter(|_| !disk.names.contains_key(path)) {
            windows.check_closed(path)?;
        }
        let inode = disk.open(path, mode)?;
        let handle = disk.windows.as_mut().map(|windows| windows.open(path));
        let (generation, writable) = (disk.generation, mode != OpenMode::Read);
        Ok(Arc::new(SimFile { disk: Arc::clone(&self.disk), inode, generation, writable, handle }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.windows.as_ref().map_or(Ok(()), |windows| windows.check_closed(to))?;
        disk.rename(from, to)?;
        if let Some(windows) = &mut disk.windows {
            windows.rename(from, to);
        }
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk().remove(path)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk().link(from, to)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk().remove_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk().list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk().create_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk().sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        let mut disk = self.disk();
        if disk.locks.contains_key(path) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        disk.locks_made += 1;
        let number = disk.locks_made;
        disk.locks.insert(path.to_owned(), number);
        Ok(Box::new(SimLock {
            disk: Arc::clone(&self.disk),
            path: path.to_owned(),
            generation: disk.generation,
            number,
        }))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        self.disk().fill_random(bytes);
        Ok(())
    }

    fn free_bytes(&self, _dir: &Path) -> Option<u64> {
        let disk = self.disk();
        let capacity = disk.plan.capacity.filter(|_| disk.plan.reports_space)?;
        Some(capacity.saturating_sub(disk.used()))
    }

    fn reserve_bytes(&self, _dir: &Path) -> u64 {
        3 * self.disk().plan.name_bytes
    }

    fn monotonic(&self) -> Duration {
        self.disk().clock
    }

    fn unix_ms(&self) -> u64 {
        self.disk().clock.as_millis() as u64
    }
}

impl IoFile for SimFile {
    fn pread(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.disk()?.pread(self.inode, buf, offset)
    }

    fn pwrite(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        if !self.writable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.disk()?.pwrite(self.inode, buf, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.handle.is_some() && !self.writable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.disk()?.sync_data(self.inode)
    }

    fn has_other_names(&self) -> io::Result<bool> {
        Ok(self.disk()?.names.values().filter(|inode| **inode == self.inode).count() > 1)
    }

    fn len(&self) -> io::Result<u64> {
        self.disk()?.len(self.inode)
    }
}
