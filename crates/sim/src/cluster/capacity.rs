//! How much the processors, disks and links of a simulated cluster can do in a second.

use std::time::Duration;

use quorate_node::Event;
use quorate_wire::PeerMessage;
use serde::{Deserialize, Serialize};

/// The capacity of each shard, disk and link. By default there is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Capacity {
    /// The time that a shard needs for an event. A message counts once for each write, read or proposal in it.
    pub event_us: Option<u64>,
    /// The time that a shard needs for each record that it examines, such as for a digest, a page or a purge.
    pub record_ns: Option<u64>,
    /// It is a violation if one step of a shard examines more records.
    pub step_records_max: Option<u64>,
    /// The rate at which a disk writes the log and hints.
    pub disk_bytes_per_second: Option<u64>,
    /// The rate from one node to another in its data centre.
    pub link_bytes_per_second: Option<u64>,
    /// The rate from one node to one in another data centre.
    pub far_bytes_per_second: Option<u64>,
}

impl Capacity {
    pub(crate) fn is_unlimited(&self) -> bool {
        *self == Capacity::default()
    }
}

/// How many events `event` counts as.
pub(super) fn weight(event: &Event) -> u64 {
    let Event::Peer { message, .. } = event else { return 1 };
    let items = match message {
        PeerMessage::Writes(batch) => batch.writes.len(),
        PeerMessage::ProposeCombined { proposals, .. } => proposals.len(),
        PeerMessage::Accepted(ids) => ids.len(),
        PeerMessage::ConfirmReads(request) => request.entries().count(),
        _ => 1,
    };
    items as u64
}

/// The time that `bytes` take at a rate.
pub(super) fn transfer_time(bytes: usize, bytes_per_second: u64) -> Duration {
    Duration::from_nanos(bytes as u64 * 1_000_000_000 / bytes_per_second)
}
