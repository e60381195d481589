//! The checksummed envelope of small files: identity, manifest, topology and starts.
//!
//! ```text
//! magic 8 | format version u32 | payload length u32 | payload | crc32 of all before u32
//! ```
//!
//! Replaced as a whole ([`Io::replace`]), so a reader sees the old contents or the new ones.

use std::io::ErrorKind;
use std::path::Path;

use bytes::BufMut;
use quorate_wal::Io;

use crate::error::{Damage, DiskError};
use crate::packed::read_u32;

/// The size limit of most such files, bytes.
pub(crate) const SMALL: u64 = 64 << 10;
const HEAD_BYTES: usize = 16;
const CRC_BYTES: usize = 4;

/// Which file it is.
#[derive(Clone, Copy)]
pub(crate) struct Kind {
    pub magic: [u8; 8],
    pub version: u32,
    /// The largest valid size of such a file.
    pub bytes_max: u64,
}

/// The bytes of a file of `kind` that holds `payload`.
pub(crate) fn wrap(kind: Kind, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEAD_BYTES + payload.len() + CRC_BYTES);
    bytes.put_slice(&kind.magic);
    bytes.put_u32_le(kind.version);
    bytes.put_u32_le(payload.len() as u32);
    bytes.put_slice(payload);
    bytes.put_u32_le(crc32fast::hash(&bytes));
    bytes
}

/// Makes `payload` the contents of `path`, atomically and durably.
pub(crate) fn publish(io: &dyn Io, path: &Path, kind: Kind, payload: &[u8]) -> Result<(), DiskError> {
    io.replace(path, &wrap(kind, payload)).map_err(DiskError::io("publish", path))
}

/// The decoded payload of the file `path`; `None` if there is no such file.
pub(crate) fn read<T>(
    io: &dyn Io,
    path: &Path,
    kind: Kind,
    decode: fn(&[u8]) -> Option<T>,
) -> Result<Option<T>, DiskError> {
    read_versions(io, path, kind, |_, payload| decode(payload))
}

/// The same for a file of any version from 1 to that of `kind`, which `decode` gets.
pub(crate) fn read_versions<T>(
    io: &dyn Io,
    path: &Path,
    kind: Kind,
    decode: impl FnOnce(u32, &[u8]) -> Option<T>,
) -> Result<Option<T>, DiskError> {
    let corrupt = |offset, damage| DiskError::Corrupt { path: path.into(), offset, damage };
    let bytes = match io.read(path, kind.bytes_max) {
        Ok(bytes) => bytes,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        Err(e) if e.kind() == ErrorKind::FileTooLarge => return Err(corrupt(kind.bytes_max, Damage::Fields)),
        Err(e) => return Err(DiskError::io("read", path)(e)),
    };
    let (end, least) = (bytes.len() as u64, (HEAD_BYTES + CRC_BYTES) as u64);
    if end < least {
        return Err(corrupt(end, Damage::Short { missing: least - end }));
    }
    if bytes[..8] != kind.magic {
        return Err(corrupt(0, Damage::Magic));
    }
    let expected = least + u64::from(read_u32(&bytes[12..]));
    if end < expected {
        return Err(corrupt(end, Damage::Short { missing: expected - end }));
    }
    if end > expected {
        return Err(corrupt(expected, Damage::Long { extra: end - expected }));
    }
    let (covered, crc) = bytes.split_at(bytes.len() - CRC_BYTES);
    if crc32fast::hash(covered) != read_u32(crc) {
        return Err(corrupt(0, Damage::Checksum));
    }
    let version = read_u32(&bytes[8..]);
    if !(1..=kind.version).contains(&version) {
        return Err(DiskError::UnknownVersion { path: path.into(), version, known: kind.version });
    }
    decode(version, &covered[HEAD_BYTES..])
        .map(Some)
        .ok_or_else(|| corrupt(HEAD_BYTES as u64, Damage::Fields))
}
