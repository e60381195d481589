//! The identity file: the node and cluster that own the directory. Written at the first start, never changed.

use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use quorate_types::{ClusterId, NodeId};
use quorate_wal::Io;

use super::envelope::{self, Kind};
use crate::error::DiskError;

const KIND: Kind = Kind { magic: *b"QRIDENT\n", version: 1, bytes_max: envelope::SMALL };

/// One node of one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's number.
    pub cluster: ClusterId,
    /// The cluster's name; at most 65,535 bytes.
    pub cluster_name: String,
    /// The node's number.
    pub node: NodeId,
    /// The node's id in `cluster.toml`; at most 65,535 bytes.
    pub node_name: String,
}

impl Identity {
    /// The file's path in the data directory `dir`.
    pub fn path(dir: &Path) -> PathBuf {
        dir.join("identity")
    }

    /// The identity of `dir`; `None` if it has none.
    pub fn read(io: &dyn Io, dir: &Path) -> Result<Option<Identity>, DiskError> {
        envelope::read(io, &Identity::path(dir), KIND, Identity::decode)
    }

    /// Writes the identity file of `dir`.
    pub(crate) fn publish(&self, io: &dyn Io, dir: &Path) -> Result<(), DiskError> {
        envelope::publish(io, &Identity::path(dir), KIND, &self.encode())
    }

    /// Refuses a directory of another node or cluster.
    pub(crate) fn check(&self, dir: &Path, found: &Identity) -> Result<(), DiskError> {
        if (self.cluster, self.node) == (found.cluster, found.node) {
            return Ok(());
        }
        let (found, expected) = (Box::new(found.clone()), Box::new(self.clone()));
        Err(DiskError::OtherIdentity { dir: dir.into(), found, expected })
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64_le(self.cluster.0);
        out.put_u32_le(self.node.0);
        for name in [&self.cluster_name, &self.node_name] {
            out.put_u16_le(name.len() as u16);
            out.put_slice(name.as_bytes());
        }
        out
    }

    fn decode(mut rest: &[u8]) -> Option<Identity> {
        let (cluster, node) = (ClusterId(rest.try_get_u64_le().ok()?), NodeId(rest.try_get_u32_le().ok()?));
        let mut text = || {
            let len = usize::from(rest.try_get_u16_le().ok()?);
            String::from_utf8(rest.split_off(..len)?.to_vec()).ok()
        };
        let (cluster_name, node_name) = (text()?, text()?);
        rest.is_empty().then_some(Identity { cluster, cluster_name, node, node_name })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_frozen_because_it_is_on_disk() {
        let identity = Identity {
            cluster: ClusterId(0x1122_3344_5566_7788),
            cluster_name: "ring".into(),
            node: NodeId(0xaabb_ccdd),
            node_name: "n1".into(),
        };
        let golden = include_bytes!("../../tests/golden/identity.bin");
        assert_eq!(envelope::wrap(KIND, &identity.encode()), golden);
        assert_eq!(Identity::decode(&identity.encode()), Some(identity));
    }
}
