//! The topology file. `quorate-membership` defines its payload.

use std::io::{Error, ErrorKind};
use std::path::{Path, PathBuf};

use quorate_types::DiskId;
use quorate_wal::Io;

use super::envelope::{self, Kind};
use crate::error::DiskError;

const KIND: Kind = Kind { magic: *b"QRTOPOL\n", version: 1, bytes_max: 16 << 20 };

/// The initial payload of the file.
#[derive(Clone, Debug)]
pub struct FirstTopology {
    /// For an empty directory; written first, so that after a crash it is not mistaken for a directory with data.
    pub in_empty: Vec<u8>,
    /// For a directory of a release that wrote no such file.
    pub beside_data: Vec<u8>,
}

/// A new disk id: 128 random bits. Fails if the system's random source does.
pub fn new_disk_id(io: &dyn Io) -> Result<DiskId, DiskError> {
    let mut bytes = [0; 16];
    io.fill_random(&mut bytes).map_err(DiskError::io("draw random numbers for", "topology"))?;
    Ok(DiskId(u128::from_le_bytes(bytes)))
}

/// The payload of the file in `dir`, which is created with `first` if missing.
pub(super) fn ensure_topology(io: &dyn Io, dir: &Path, first: &[u8]) -> Result<Vec<u8>, DiskError> {
    if let Some(held) = read_topology(io, dir)? {
        return Ok(held);
    }
    publish_topology(io, dir, first)?;
    Ok(first.to_vec())
}

/// The file's path in the data directory `dir`.
pub fn topology_path(dir: &Path) -> PathBuf {
    dir.join("topology")
}

/// The payload of the file in `dir`; `None` if there is none: the node has taken no part in an agreement yet.
pub fn read_topology(io: &dyn Io, dir: &Path) -> Result<Option<Vec<u8>>, DiskError> {
    envelope::read(io, &topology_path(dir), KIND, |payload| Some(payload.to_vec()))
}

/// Makes `payload` that of the file in `dir`, atomically and durably. Blocks on the disk.
///
/// # Errors
/// The file is as before; one that would be larger than 16 MiB is refused before anything is written.
pub fn publish_topology(io: &dyn Io, dir: &Path, payload: &[u8]) -> Result<(), DiskError> {
    let path = topology_path(dir);
    if envelope::wrap(KIND, payload).len() as u64 > KIND.bytes_max {
        return Err(DiskError::io("publish", path)(Error::from(ErrorKind::FileTooLarge)));
    }
    envelope::publish(io, &path, KIND, payload)
}
