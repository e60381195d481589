//! The log's interface to the file system.
//!
//! [`Io`] covers all external effects of this crate: files, directories, a clock, a random source. It is implemented by
//! [`StdIo`] and the simulated disk [`testkit::SimIo`](crate::testkit::SimIo).
//!
//! The contract:
//! - what was written is safe after [`IoFile::sync_data`] returned `Ok`, and not before;
//! - a created, linked, renamed or removed name, a directory's too, is safe after [`Io::sync_dir`] of the directory it is in
//!   returned `Ok`, if that directory is safe itself;
//! - after a failed file sync, all writes since the last successful one are in an unknown state, even if a later sync
//!   returns `Ok`. (Names are journalled: a later successful directory sync does cover earlier changes.)

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::mutants::mutant;

mod std_io;
mod writer;

pub use std_io::StdIo;
pub use writer::FileWriter;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, to read.
    Read,
    /// An existing file, to read and write.
    ReadWrite,
    /// A new file, to read and write; an existing one is emptied.
    Create,
}

/// A file system, a clock and a random source.
pub trait Io: Send + Sync {
    /// Opens or creates a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn IoFile>>;
    /// Renames `from` to `to`, atomically replacing an existing file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file's name. Open handles and other links keep the file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Gives the file `from` the second name `to` (a hard link), which is durable after an [`Io::sync_dir`] of its
    /// directory. Does not sync the contents. If `to` exists: [`io::ErrorKind::AlreadyExists`]. The default is
    /// [`io::ErrorKind::Unsupported`].
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Removes an empty directory, durably after an [`Io::sync_dir`] of its parent. If it has entries:
    /// [`io::ErrorKind::DirectoryNotEmpty`]. The default is [`io::ErrorKind::Unsupported`].
    fn remove_dir(&self, _dir: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The names in a directory, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Creates a directory unless it exists. A missing parent is [`io::ErrorKind::NotFound`]. Its name is not durable
    /// before an [`Io::sync_dir`]: see [`Io::ensure_dir`].
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Syncs the whole file system of `dir`, including the name of `dir`. For a directory whose parent can be searched but
    /// not read. [`io::ErrorKind::PermissionDenied`] if unsupported.
    fn sync_file_system(&self, _dir: &Path) -> io::Result<()> {
        Err(io::ErrorKind::PermissionDenied.into())
    }
    /// The bytes that an unprivileged user may still write to the file system of `dir`; `None` if that is unknown, which is the
    /// default.
    fn free_bytes(&self, _dir: &Path) -> Option<u64> {
        None
    }
    /// How many more files the file system of `dir` can hold; `None` if that is unlimited or unknown, which is the default.
    fn free_inodes(&self, _dir: &Path) -> Option<u64> {
        None
    }
    /// The size of the file that a log in `dir` keeps, so that it can open, store a checkpoint and free segments on a full disk.
    /// It must exceed the free space that the file system asks for a new name. The default is 0, which means no such file.
    fn reserve_bytes(&self, _dir: &Path) -> u64 {
        0
    }
    /// Fails like a write to a full disk if [`Io::free_bytes`] reports fewer than `bytes`.
    fn check_room(&self, dir: &Path, bytes: u64) -> io::Result<()> {
        match self.free_bytes(dir) {
            Some(free) if free < bytes => Err(crate::space::disk_full()),
            _ => Ok(()),
        }
    }
    /// Takes the exclusive lock on a file, made if necessary, until the guard is dropped.
    /// Held elsewhere: [`io::ErrorKind::WouldBlock`], at once.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>>;
    /// An `Io` for `dir` and the files in it, which stays with that directory if its path comes to mean another one. The default
    /// is `None`: a log then goes by the path, and relies on [`LockGuard::is_held`].
    fn open_dir(&self, _dir: &Path) -> io::Result<Option<Arc<dyn Io>>> {
        Ok(None)
    }
    /// Fills `bytes` with random bits.
    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()>;
    /// Time since some fixed moment; never runs backwards.
    fn monotonic(&self) -> Duration;
    /// Wall clock, milliseconds since 1970; informative only.
    fn unix_ms(&self) -> u64;
    /// Whether two threads may read at the same time. Not on a simulated disk, whose operations have one order.
    fn is_concurrent(&self) -> bool {
        false
    }

    /// Creates `dir` and its missing ancestors, durably. Syncs the parent of each new directory, of the deepest existing
    /// one, and of `dir` even if it existed: its creator may have crashed or omitted the sync. Search permission on the
    /// parent is enough.
    fn ensure_dir(&self, dir: &Path) -> io::Result<()> {
        match self.list(dir) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                match self.ensure_dir(parent_of(dir).ok_or(e)?) {
                    // An unreadable parent may still be writable. If it is missing, the permission to create it was denied.
                    Err(denied) if denied.kind() == io::ErrorKind::PermissionDenied => {
                        let cause =
                            |e: io::Error| if e.kind() == io::ErrorKind::NotFound { denied } else { e };
                        self.create_dir(dir).map_err(cause)?;
                    }
                    ensured => ensured.and_then(|()| self.create_dir(dir))?,
                }
            }
            there => drop(there?),
        }
        mutant!(NoParentDirSync => return Ok(()));
        match parent_of(dir) {
            // The parent of `.` or `..` is not a prefix of the path.
            Some(_) if dir.file_name().is_none() => self.sync_dir(&dir.join("..")),
            Some(parent) => match self.sync_dir(parent) {
                Err(e) if e.kind() == io::ErrorKind::PermissionDenied => self.sync_file_system(dir),
                // If only the parent has a file system without syncs, `dir` is a mount point, and its name is not ours to keep.
                Err(e)
                    if matches!(
                        e.kind(),
                        io::ErrorKind::InvalidInput | io::ErrorKind::ReadOnlyFilesystem
                    ) =>
                {
                    self.sync_dir(dir)
                }
                synced => synced,
            },
            None => Ok(()),
        }
    }

    /// The whole file, if it has at most `bytes_max` bytes; larger: [`io::ErrorKind::FileTooLarge`], nothing read.
    fn read(&self, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let bytes = file.len()?;
        if bytes > bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let mut contents = vec![0; usize::try_from(bytes).map_err(|_| io::ErrorKind::FileTooLarge)?];
        file.read_exact_at(&mut contents, 0)?;
        Ok(contents)
    }

    /// Makes `contents` the contents of `path`, atomically and durably: written beside (`path` with `.tmp` added),
    /// synced, renamed, directory synced. On an error `path` holds the old contents or the new, never a mixture.
    fn replace(&self, path: &Path, contents: &[u8]) -> io::Result<()> {
        let mut beside = path.as_os_str().to_owned();
        beside.push(".tmp");
        let beside = Path::new(&beside);
        let file = self.open(beside, OpenMode::Create)?;
        file.write_all_at(contents, 0)?;
        file.sync_data()?;
        self.rename(beside, path)?;
        self.sync_dir(parent_of(path).unwrap_or(Path::new(".")))
    }
}

/// An open file. Positions are explicit, so that threads share one handle.
pub trait IoFile: Send + Sync {
    /// Reads at most `buf.len()` bytes at `offset`; 0 is the end of the file.
    fn pread(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes at most `buf.len()` bytes at `offset`, growing the file if necessary.
    fn pwrite(&self, buf: &[u8], offset: u64) -> io::Result<usize>;
    /// Makes everything written so far (and the length) durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Bytes in the file.
    fn len(&self) -> io::Result<u64>;

    /// Asks that the next read of `bytes` at `offset` comes from the device, not from a cache. It may have no effect.
    fn forget_cached(&self, _offset: u64, _bytes: u64) {}

    /// Whether the file has a second name (a hard link), such as in a backup. The default is `false`.
    fn has_other_names(&self) -> io::Result<bool> {
        Ok(false)
    }

    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// A read-only map of the whole file, if supported.
    ///
    /// # Safety
    /// No handle or process may write to or truncate the file until the map is dropped.
    #[cfg(feature = "mmap")]
    #[allow(unsafe_code)]
    unsafe fn map(&self) -> io::Result<Option<Map>> {
        Ok(None)
    }

    /// Writes all of `buf`, repeating short and interrupted writes.
    fn write_all_at(&self, mut buf: &[u8], mut offset: u64) -> io::Result<()> {
        while !buf.is_empty() {
            match self.pwrite(buf, offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(n) => {
                    buf = &buf[n..];
                    offset += n as u64;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// [`IoFile::write_all_at`] for bytes that many small writes will replace.
    fn fill_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_at(buf, offset)
    }

    /// Fills as much of `buf` as the file has; returns the bytes filled.
    fn read_at_most(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buf.len() {
            match self.pread(&mut buf[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(n) => filled += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(filled)
    }

    /// Fills `buf`; a file that ends before: [`io::ErrorKind::UnexpectedEof`].
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        if self.read_at_most(buf, offset)? < buf.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }
}

/// Takes the place of a file that was closed.
pub(crate) struct ClosedFile;

impl IoFile for ClosedFile {
    fn pread(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::NotConnected.into())
    }
    fn pwrite(&self, _: &[u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::NotConnected.into())
    }
    fn sync_data(&self) -> io::Result<()> {
        Err(io::ErrorKind::NotConnected.into())
    }
    fn len(&self) -> io::Result<u64> {
        Err(io::ErrorKind::NotConnected.into())
    }
}

/// Keeps a lock until dropped.
pub trait LockGuard: Send + Sync {
    /// Whether the locked file still has its name, so that nobody else can lock that. The default is `true`.
    fn is_held(&self) -> bool {
        true
    }
}

/// A file's bytes in memory, read-only.
#[cfg(feature = "mmap")]
pub type Map = Box<dyn AsRef<[u8]> + Send + Sync>;

/// The directory that contains `path`; `None` for a root.
fn parent_of(path: &Path) -> Option<&Path> {
    path.parent().map(|parent| if parent.as_os_str().is_empty() { Path::new(".") } else { parent })
}

/// 64 random bits.
pub(crate) fn random_u64(io: &dyn Io) -> io::Result<u64> {
    let mut bytes = [0; 8];
    io.fill_random(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}
