//! The file `protocols`: the protocol and the limit on values that each peer had when this node last had a link to it.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::{Buf, BufMut};
use quorate_types::NodeId;
use quorate_wal::Io;

use super::envelope::{self, Kind, SMALL};
use crate::error::DiskError;

const KIND: Kind = Kind { magic: *b"QRPROTO\n", version: 2, bytes_max: SMALL };
const NAME: &str = "protocols";

/// What this node last knew of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownPeer {
    /// The protocol of its last link.
    pub protocol: u16,
    /// The largest value that it allows.
    pub value_bytes_max: u32,
}

/// The protocols in the data directory `dir`; none if the file is missing.
pub fn read_protocols(io: &dyn Io, dir: &Path) -> Result<BTreeMap<NodeId, KnownPeer>, DiskError> {
    let decode = |version, payload: &[u8]| {
        let entry = |mut bytes: &[u8]| {
            let (node, protocol) = (NodeId(bytes.try_get_u32_le().ok()?), bytes.try_get_u16_le().ok()?);
            Some((node, KnownPeer { protocol, value_bytes_max: bytes.try_get_u32_le().ok()? }))
        };
        (version == KIND.version).then(|| payload.chunks(10).map(entry).collect())?
    };
    Ok(envelope::read_versions(io, &dir.join(NAME), KIND, decode)?.unwrap_or_default())
}

/// Replaces them, atomically and durably. Blocks on the disk.
pub fn publish_protocols(
    io: &dyn Io,
    dir: &Path,
    protocols: &BTreeMap<NodeId, KnownPeer>,
) -> Result<(), DiskError> {
    let mut payload = Vec::new();
    for (node, peer) in protocols {
        payload.put_u32_le(node.0);
        payload.put_u16_le(peer.protocol);
        payload.put_u32_le(peer.value_bytes_max);
    }
    envelope::publish(io, &dir.join(NAME), KIND, &payload)
}

#[cfg(test)]
mod tests {
    use quorate_wal::testkit::SimIo;

    use super::*;

    #[test]
    fn the_file_has_ten_bytes_for_each_peer_and_may_be_missing() {
        let (io, dir) = (SimIo::new(1), Path::new("/data"));
        io.ensure_dir(dir).unwrap();
        assert_eq!(read_protocols(&io, dir).unwrap(), BTreeMap::new());
        let protocols =
            BTreeMap::from([(NodeId(0x0102_0304), KnownPeer { protocol: 5, value_bytes_max: 1 << 20 })]);
        publish_protocols(&io, dir, &protocols).unwrap();
        let bytes = io.read(&dir.join("protocols"), SMALL).unwrap();
        assert_eq!(bytes[..26], *b"QRPROTO\n\x02\0\0\0\x0a\0\0\0\x04\x03\x02\x01\x05\0\0\0\x10\0");
        assert_eq!(read_protocols(&io, dir).unwrap(), protocols);
    }
}
