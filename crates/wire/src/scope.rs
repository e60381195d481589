//! What a scan adds to the request for a page, and how that is encoded.

use bytes::Bytes;
use quorate_types::PartitionId;
use serde::{Deserialize, Serialize};

/// The most further partitions of one request.
pub const FURTHER_PARTITIONS_MAX: usize = 255;

/// Ends the encoded list of partitions if only keys are wanted. Requests go on after their scope, so it can't get another field.
const KEYS_MARK: PartitionId = PartitionId(u16::MAX);

/// What a scan returns of each record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ScanContent {
    /// The whole record.
    #[default]
    Records,
    /// The key with its versions and expiry. The value is empty.
    Keys,
}

/// What a scan adds to the request for a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "EncodedScope", into = "EncodedScope")]
#[non_exhaustive]
pub struct ScanScope {
    /// Only keys that begin with it are returned.
    pub prefix: Bytes,
    /// Partitions that may be returned whole if the page ends its own partition, in ascending order.
    pub further: Vec<PartitionId>,
    /// What is returned of each record.
    pub content: ScanContent,
}

impl ScanScope {
    /// A scope for whole records, with at most [`FURTHER_PARTITIONS_MAX`] partitions.
    pub fn new(prefix: Bytes, further: Vec<PartitionId>) -> ScanScope {
        ScanScope { prefix, further, content: ScanContent::Records }
    }
}

#[derive(Serialize, Deserialize)]
struct EncodedScope {
    prefix: Bytes,
    further: Vec<PartitionId>,
}

impl From<ScanScope> for EncodedScope {
    fn from(ScanScope { prefix, mut further, content }: ScanScope) -> EncodedScope {
        match content {
            ScanContent::Records => {}
            ScanContent::Keys => further.push(KEYS_MARK),
        }
        EncodedScope { prefix, further }
    }
}

impl From<EncodedScope> for ScanScope {
    fn from(EncodedScope { prefix, mut further }: EncodedScope) -> ScanScope {
        let content =
            further.pop_if(|last| *last == KEYS_MARK).map_or(ScanContent::Records, |_| ScanContent::Keys);
        ScanScope { prefix, further, content }
    }
}
