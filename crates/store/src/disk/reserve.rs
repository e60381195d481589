//! Reserved disk space: a file that is deleted when the disk is full.
//!
//! A node needs space to start, to record a deletion or a new topology, and, on copy-on-write file systems, to write into
//! existing segments. [`DiskSpace`](super::DiskSpace) decides when the file is deleted and created again.
//!
//! If the file system has a limited number of inodes, the reserve includes some empty files, which hold one each.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_wal::Io;
use quorate_wal::io::{IoFile, OpenMode};

use crate::error::{DiskError, is_full};

/// Bytes kept: a start on a full disk takes less than a tenth of them.
pub const RESERVE_BYTES: u64 = 8 << 20;

/// Inodes kept: a start, a checkpoint and a merge each need a few.
pub(super) const RESERVE_INODES: u64 = 16;

const PIECE_BYTES: u64 = 1 << 20;

/// A file that reserves space for when the disk is full.
pub struct Reserve {
    io: Arc<dyn Io>,
    path: PathBuf,
    inodes_dir: PathBuf,
    bytes: u64,
    is_spent: AtomicBool,
}

impl Reserve {
    /// The reserve of the data directory `dir`; nothing is read or written yet.
    pub(super) fn with_bytes(io: Arc<dyn Io>, dir: &Path, bytes: u64) -> Reserve {
        let (path, inodes_dir) = (dir.join("reserve"), dir.join("reserve-inodes"));
        Reserve { io, path, inodes_dir, bytes, is_spent: AtomicBool::new(false) }
    }

    /// The bytes that [`Reserve::spend`] would free.
    pub(super) fn held_bytes(&self) -> u64 {
        self.io.open(&self.path, OpenMode::Read).and_then(|file| file.len()).unwrap_or(0)
    }

    /// Deletes the files; returns whether that freed space.
    pub fn spend(&self) -> bool {
        self.is_spent.store(true, Ordering::Relaxed);
        let removed = self.inode_files().filter(|path| self.io.remove(path).is_ok()).count();
        self.io.remove(&self.path).is_ok() || removed > 0
    }

    /// Whether the disk was full, and [`Reserve::refill`] has not found space since.
    pub fn is_spent(&self) -> bool {
        self.is_spent.load(Ordering::Relaxed)
    }

    /// Restores the file. On a full disk it takes the remaining space and [`Reserve::is_spent`] is true. Blocking.
    pub fn refill(&self) -> Result<(), DiskError> {
        let filled = self.fill().and_then(|()| self.fill_inodes());
        // The node can do without this file, so no other failure may keep it from taking writes.
        let lacks_room = filled.as_ref().is_err_and(is_full);
        self.is_spent.store(lacks_room, Ordering::Relaxed);
        if lacks_room { Ok(()) } else { filled.map_err(DiskError::io("write", &self.path)) }
    }

    /// Writes the file again in place, if it exists. It has no checksum, so nothing would show a value that the disk has misdirected into it.
    pub(super) fn overwrite(&self) -> Result<(), DiskError> {
        match self.io.open(&self.path, OpenMode::ReadWrite) {
            Err(failure) if failure.kind() == io::ErrorKind::NotFound => Ok(()),
            file => file.and_then(|file| self.write_random(&*file, 0..file.len()?)),
        }
        .map_err(DiskError::io("write", &self.path))
    }

    /// The empty files; none if inodes are not limited.
    fn inode_files(&self) -> impl Iterator<Item = PathBuf> {
        let is_limited = self.path.parent().and_then(|dir| self.io.free_inodes(dir)).is_some();
        (0..if is_limited { RESERVE_INODES } else { 0 })
            .map(|number| self.inodes_dir.join(number.to_string()))
    }

    fn fill_inodes(&self) -> io::Result<()> {
        self.inode_files().try_for_each(|path| {
            self.io.create_dir(&self.inodes_dir)?;
            self.io.open(&path, OpenMode::Create).map(drop)
        })
    }

    fn fill(&self) -> io::Result<()> {
        let file = match self.io.open(&self.path, OpenMode::ReadWrite) {
            Err(failure) if failure.kind() == io::ErrorKind::NotFound => {
                self.io.open(&self.path, OpenMode::Create)?
            }
            file => file?,
        };
        let len = file.len()?;
        if len >= self.bytes { Ok(()) } else { self.write_random(&*file, len..self.bytes) }
    }

    fn write_random(&self, file: &dyn IoFile, Range { start: mut at, end }: Range<u64>) -> io::Result<()> {
        // Zeros would take no space on a compressing file system.
        let mut piece = vec![0; self.bytes.clamp(1, PIECE_BYTES) as usize];
        self.io.fill_random(&mut piece)?;
        while at < end {
            let bytes = (piece.len() as u64).min(end - at);
            file.write_all_at(&piece[..bytes as usize], at)?;
            at += bytes;
        }
        file.sync_data()
    }
}
