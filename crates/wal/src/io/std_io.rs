//! The real file system, by `std`.
//!
//! The only place of the crate that names `std::fs`, the clock or a random source.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::{Io, IoFile, LockGuard, OpenMode};

mod dir;

use dir::{StdDir, StdLock};

/// The largest write of [`IoFile::fill_at`]. Linux caches a write in one folio, and ext4 visits every block of a folio whenever a
/// part of it is written or synced. With 1 MiB, that took a fifth of the CPU time of each commit.
const FILL_BYTES_MAX: usize = 64 << 10;

/// The real file system, clock and random source.
///
/// On Unix, only their owner has access to the files and directories that it creates. Existing ones keep their permissions.
#[derive(Clone, Copy, Debug, Default)]
pub struct StdIo;

impl StdIo {
    /// The real file system, in the form that [`Wal::open`](crate::Wal::open) takes.
    pub fn shared() -> Arc<dyn Io> {
        Arc::new(Self)
    }
}

struct StdFile(File);

fn owner_only_file() -> OpenOptions {
    #[cfg_attr(not(unix), allow(unused_mut))]
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

fn owner_only_dir() -> DirBuilder {
    #[cfg_attr(not(unix), allow(unused_mut))]
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
}

#[cfg(unix)]
fn free_bytes_of(system: &rustix::fs::StatVfs) -> Option<u64> {
    // Some FUSE and network file systems report no size at all. Unlike `f_bfree`, `f_bavail` excludes the blocks that ext4
    // reserves for root.
    (system.f_blocks > 0).then(|| system.f_bavail.saturating_mul(system.f_frsize))
}

impl Io for StdIo {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn IoFile>> {
        let mut options = owner_only_file();
        let creates = mode == OpenMode::Create;
        options.read(true).write(mode != OpenMode::Read).create(creates).truncate(creates);
        Ok(Arc::new(StdFile(options.open(path)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        match owner_only_dir().create(dir) {
            // Created concurrently, or a root.
            Err(_) if dir.is_dir() => Ok(()),
            made => made,
        }
    }

    #[cfg(unix)]
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    #[cfg(target_os = "linux")]
    fn sync_file_system(&self, dir: &Path) -> io::Result<()> {
        Ok(rustix::fs::syncfs(File::open(dir)?)?)
    }

    /// Directories can't be opened for syncing here; the file system journals names by itself.
    #[cfg(not(unix))]
    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        let file = owner_only_file().read(true).write(true).create(true).truncate(false).open(path)?;
        StdLock::take(file, None, path)
    }

    fn open_dir(&self, dir: &Path) -> io::Result<Option<Arc<dyn Io>>> {
        Ok(Some(Arc::new(StdDir::open(dir)?)))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        if let Ok(mut urandom) = File::open("/dev/urandom") {
            return urandom.read_exact(bytes);
        }
        for chunk in bytes.chunks_mut(8) {
            let word = RandomState::new().build_hasher().finish().to_le_bytes();
            chunk.copy_from_slice(&word[..chunk.len()]);
        }
        Ok(())
    }

    #[cfg(unix)]
    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        free_bytes_of(&rustix::fs::statvfs(dir).ok()?)
    }

    #[cfg(unix)]
    fn free_inodes(&self, dir: &Path) -> Option<u64> {
        // A file system that creates inodes as needed, such as btrfs, reports none.
        rustix::fs::statvfs(dir).ok().filter(|system| system.f_files > 0).map(|system| system.f_favail)
    }

    fn reserve_bytes(&self, dir: &Path) -> u64 {
        StdDir::open(dir).map_or(0, |opened| opened.reserve_bytes(dir))
    }

    fn monotonic(&self) -> Duration {
        static START: OnceLock<Instant> = OnceLock::new();
        START.get_or_init(Instant::now).elapsed()
    }

    fn unix_ms(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    fn is_concurrent(&self) -> bool {
        true
    }
}

impl IoFile for StdFile {
    #[cfg(unix)]
    fn pread(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        std::os::unix::fs::FileExt::read_at(&self.0, buf, offset)
    }

    #[cfg(unix)]
    fn pwrite(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        std::os::unix::fs::FileExt::write_at(&self.0, buf, offset)
    }

    #[cfg(windows)]
    fn pread(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        std::os::windows::fs::FileExt::seek_read(&self.0, buf, offset)
    }

    #[cfg(windows)]
    fn pwrite(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        std::os::windows::fs::FileExt::seek_write(&self.0, buf, offset)
    }

    #[cfg(target_os = "linux")]
    fn forget_cached(&self, offset: u64, bytes: u64) {
        let _ = rustix::fs::fadvise(
            &self.0,
            offset,
            std::num::NonZeroU64::new(bytes),
            rustix::fs::Advice::DontNeed,
        );
    }

    fn fill_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        let offsets = (offset..).step_by(FILL_BYTES_MAX);
        buf.chunks(FILL_BYTES_MAX).zip(offsets).try_for_each(|(piece, at)| self.write_all_at(piece, at))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    #[cfg(unix)]
    fn has_other_names(&self) -> io::Result<bool> {
        Ok(std::os::unix::fs::MetadataExt::nlink(&self.0.metadata()?) > 1)
    }

    #[cfg(feature = "mmap")]
    #[allow(unsafe_code)]
    unsafe fn map(&self) -> io::Result<Option<super::Map>> {
        if self.0.metadata()?.len() == 0 {
            return Ok(None);
        }
        // SAFETY: the caller says that the file stays as it is while the map lives.
        let map = unsafe { memmap2::Mmap::map(&self.0)? };
        Ok(Some(Box::new(map)))
    }
}
