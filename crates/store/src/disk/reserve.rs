//! Reserved disk space: a file that is deleted when the disk is full.
//!
//! A node needs space to start (a log segment, a manifest) and, on copy-on-write file systems, to write into existing
//! segments. The file is recreated as soon as there is space.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_wal::Io;
use quorate_wal::io::OpenMode;

use crate::error::{DiskError, is_full};

/// Bytes kept: a start on a full disk takes less than a tenth of them.
pub const RESERVE_BYTES: u64 = 8 << 20;

const PIECE_BYTES: u64 = 1 << 20;

/// A file that reserves space for when the disk is full.
pub struct Reserve {
    io: Arc<dyn Io>,
    path: PathBuf,
    is_spent: AtomicBool,
}

impl Reserve {
    /// The reserve of the data directory `dir`; nothing is read or written yet.
    pub fn of(io: Arc<dyn Io>, dir: &Path) -> Reserve {
        Reserve { io, path: dir.join("reserve"), is_spent: AtomicBool::new(false) }
    }

    /// Deletes the file; returns whether that freed space.
    pub fn spend(&self) -> bool {
        self.is_spent.store(true, Ordering::Relaxed);
        self.io.remove(&self.path).is_ok()
    }

    /// Whether the disk was full, and [`Reserve::refill`] has not found space since.
    pub fn is_spent(&self) -> bool {
        self.is_spent.load(Ordering::Relaxed)
    }

    /// Restores the file. On a full disk it takes the remaining space and [`Reserve::is_spent`] is true. Blocking.
    pub fn refill(&self) -> Result<(), DiskError> {
        match self.fill() {
            Ok(()) => self.is_spent.store(false, Ordering::Relaxed),
            Err(failure) if is_full(&failure) => self.is_spent.store(true, Ordering::Relaxed),
            Err(failure) => return Err(DiskError::io("write", &self.path)(failure)),
        }
        Ok(())
    }

    fn fill(&self) -> io::Result<()> {
        let file = match self.io.open(&self.path, OpenMode::ReadWrite) {
            Err(failure) if failure.kind() == io::ErrorKind::NotFound => {
                self.io.open(&self.path, OpenMode::Create)?
            }
            file => file?,
        };
        let mut len = file.len()?;
        if len >= RESERVE_BYTES {
            return Ok(());
        }
        // Zeros would take no space on a compressing file system.
        let mut piece = vec![0; PIECE_BYTES as usize];
        self.io.fill_random(&mut piece)?;
        while len < RESERVE_BYTES {
            let bytes = PIECE_BYTES.min(RESERVE_BYTES - len);
            file.write_all_at(&piece[..bytes as usize], len)?;
            len += bytes;
        }
        file.sync_data()
    }
}
