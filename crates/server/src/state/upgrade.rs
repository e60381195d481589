//! The file `upgrade`, which keeps the time at which an unfinished upgrade began on this node.

use std::path::Path;

use quorate_node::Topology;
use quorate_wal::Io;
use quorate_wire::PROTOCOL_STORED;
use tracing::warn;

use super::clock::wall_ms;

const FILE: &str = "upgrade";

/// When the first release that stores the formats of this one has started here.
pub(crate) struct UpgradeStart {
    began_ms: u64,
}

impl UpgradeStart {
    /// Reads the file in `dir`, or writes it if the upgrade begins with this start. A damaged one counts as missing.
    pub(crate) fn open(io: &dyn Io, dir: &Path, topology: &Topology) -> UpgradeStart {
        let (path, now_ms) = (dir.join(FILE), wall_ms());
        let saved = read(io, &path);
        if saved.is_none()
            && is_unfinished(topology)
            && let Err(failure) = io.replace(&path, format!("{PROTOCOL_STORED} {now_ms}\n").as_bytes())
        {
            warn!(%failure, "can't save when the upgrade began; a restart forgets it");
        }
        UpgradeStart { began_ms: saved.unwrap_or(now_ms) }
    }

    /// For how long the upgrade has been unfinished, if it is.
    pub(crate) fn unfinished_seconds(&self, topology: &Topology) -> Option<u64> {
        is_unfinished(topology).then(|| wall_ms().saturating_sub(self.began_ms) / 1_000)
    }
}

fn is_unfinished(topology: &Topology) -> bool {
    topology.is_founded() && topology.stored_floor() < PROTOCOL_STORED
}

/// The time in the file, unless it is that of an upgrade to other formats.
fn read(io: &dyn Io, path: &Path) -> Option<u64> {
    let text = io.read(path, 64).ok()?;
    let (protocol, began_ms) = str::from_utf8(&text).ok()?.trim().split_once(' ')?;
    began_ms.parse().ok().filter(|_| protocol.parse() == Ok(PROTOCOL_STORED))
}
