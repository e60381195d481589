//! One directory of the real file system, and locks on files.
//!
//! On Unix the directory is an open descriptor, which no change of a path affects, and whose sync needs no other descriptor.
//! Elsewhere it is an absolute path.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

#[cfg(unix)]
use rustix::fs::{self, AtFlags, Mode, OFlags};

use super::StdIo;
use crate::io::{Io, IoFile, LockGuard, OpenMode};

/// The numbers by which `statfs` names ext4, btrfs and tmpfs. These need space only for the smallest segment and a few blocks.
#[cfg(target_os = "linux")]
const NAMES_NEED_NO_ROOM: [u32; 3] = [0xef53, 0x9123_683e, 0x0102_1994];

/// The files of one directory. Of each path, only the last part counts.
pub(super) struct StdDir(#[cfg(unix)] Arc<File>, #[cfg(not(unix))] PathBuf);

fn name(path: &Path) -> &Path {
    path.file_name().map_or(path, Path::new)
}

impl StdDir {
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        #[cfg(unix)]
        return Ok(Self(Arc::new(File::open(dir)?)));
        #[cfg(not(unix))]
        std::path::absolute(dir).map(Self)
    }

    #[cfg(unix)]
    fn file(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        Ok(fs::openat(&self.0, name(path), flags | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)?.into())
    }
}

impl Io for StdDir {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn IoFile>> {
        #[cfg(unix)]
        return Ok(Arc::new(super::StdFile(self.file(path, flags(mode))?)));
        #[cfg(not(unix))]
        StdIo.open(&self.0.join(name(path)), mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        #[cfg(unix)]
        return Ok(fs::renameat(&self.0, name(from), &self.0, name(to))?);
        #[cfg(not(unix))]
        StdIo.rename(&self.0.join(name(from)), &self.0.join(name(to)))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        #[cfg(unix)]
        return Ok(fs::unlinkat(&self.0, name(path), AtFlags::empty())?);
        #[cfg(not(unix))]
        StdIo.remove(&self.0.join(name(path)))
    }

    #[cfg(unix)]
    fn list(&self, _dir: &Path) -> io::Result<Vec<String>> {
        let entries = fs::Dir::read_from(&self.0)?;
        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        let mut names: Vec<_> = names.collect::<io::Result<_>>()?;
        names.retain(|name| name != "." && name != "..");
        names.sort_unstable();
        Ok(names)
    }

    #[cfg(not(unix))]
    fn list(&self, _dir: &Path) -> io::Result<Vec<String>> {
        StdIo.list(&self.0)
    }

    fn create_dir(&self, _dir: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        #[cfg(unix)]
        return self.0.sync_all();
        #[cfg(not(unix))]
        StdIo.sync_dir(&self.0)
    }

    #[cfg(unix)]
    fn free_bytes(&self, _dir: &Path) -> Option<u64> {
        super::free_bytes_of(&fs::fstatvfs(&self.0).ok()?)
    }

    fn reserve_bytes(&self, _dir: &Path) -> u64 {
        #[cfg(target_os = "linux")]
        if fs::fstatfs(&self.0).is_ok_and(|system| NAMES_NEED_NO_ROOM.contains(&(system.f_type as u32))) {
            return 32 << 10;
        }
        // XFS asks for about 250 KiB, and for more if it has parent pointers. An overlay or a network file system may hide an XFS.
        768 << 10
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        #[cfg(unix)]
        return StdLock::take(self.file(path, OFlags::RDWR | OFlags::CREATE)?, Some(&self.0), name(path));
        #[cfg(not(unix))]
        StdIo.lock(&self.0.join(name(path)))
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

    fn is_concurrent(&self) -> bool {
        true
    }
}

#[cfg(unix)]
fn flags(mode: OpenMode) -> OFlags {
    match mode {
        OpenMode::Read => OFlags::RDONLY,
        OpenMode::ReadWrite => OFlags::RDWR,
        OpenMode::Create => OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC,
    }
}

/// The lock of the file `path`, which is relative to `dir` if there is one.
pub(super) struct StdLock {
    file: File,
    dir: Option<Arc<File>>,
    path: PathBuf,
    #[cfg(unix)]
    locked: fs::Stat,
}

impl StdLock {
    /// Locks `dir` too, which keeps a second log out even if the file is removed. Not every file system can do that.
    pub(super) fn take(file: File, dir: Option<&Arc<File>>, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        file.try_lock()?;
        let lock = Self {
            #[cfg(unix)]
            locked: fs::fstat(&file)?,
            file,
            dir: dir.cloned(),
            path: path.to_owned(),
        };
        match dir.map(|dir| dir.try_lock()) {
            Some(Err(TryLockError::WouldBlock)) => Err(io::ErrorKind::WouldBlock.into()),
            _ => Ok(Box::new(lock)),
        }
    }
}

impl LockGuard for StdLock {
    #[cfg(unix)]
    fn is_held(&self) -> bool {
        use rustix::io::Errno;
        // Removing or renaming a file changes these. Each sync asks, and looking up the name would add 4 % to a fast one.
        let history = |stat: fs::Stat| (stat.st_nlink, stat.st_ctime, stat.st_ctime_nsec);
        if self.dir.is_some() && fs::fstat(&self.file).is_ok_and(|now| history(now) == history(self.locked)) {
            return true;
        }
        let dir = self.dir.as_ref().map_or(fs::CWD, std::os::fd::AsFd::as_fd);
        match fs::statat(dir, &self.path, AtFlags::empty()) {
            Ok(named) => (named.st_dev, named.st_ino) == (self.locked.st_dev, self.locked.st_ino),
            Err(error) => !matches!(error, Errno::NOENT | Errno::NOTDIR | Errno::STALE),
        }
    }

    #[cfg(not(unix))]
    fn is_held(&self) -> bool {
        !matches!(self.path.try_exists(), Ok(false))
    }
}

impl Drop for StdLock {
    /// Closing the file is not enough: a process that another thread starts just now has a copy of the descriptor,
    /// and the lock with it, until it runs its program.
    fn drop(&mut self) {
        // If it fails, closing still releases the lock, only later.
        self.dir.as_deref().into_iter().chain([&self.file]).for_each(|file| drop(file.unlock()));
    }
}
