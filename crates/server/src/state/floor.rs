//! The file `floor`, which keeps a node's [`DerivedFloor`] and the time of its first upgrade, and the file `upgrade`, which
//! keeps the time of a later one. Older releases ignore the files that they don't know.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_node::Topology;
use quorate_store::Store;
use quorate_wal::Io;
use quorate_wire::{DerivedFloor, PROTOCOL_ENTRIES, PROTOCOL_SET_ASIDE, PROTOCOL_STORED};
use tracing::warn;

use super::clock::wall_ms;
use super::peer_protocols::PeerProtocols;
use crate::mutex::Mutex;

const FILE: &str = "floor";
const UPGRADE_FILE: &str = "upgrade";
const WORDS: [(DerivedFloor, &str); 3] =
    [(DerivedFloor::None, "none"), (DerivedFloor::Empty, "empty"), (DerivedFloor::Protocol8, "0.5.0")];

/// How far this node can go back.
pub(crate) struct Floor {
    io: Arc<dyn Io>,
    dir: PathBuf,
    /// `None` until the first start of this release has derived it.
    derived: Mutex<Option<DerivedFloor>>,
    since_ms: u64,
    /// When the first release that stores the formats of this one has started here.
    upgraded_ms: u64,
}

impl Floor {
    /// Reads the files in `dir`. A damaged one counts as missing.
    pub(crate) fn open(io: Arc<dyn Io>, dir: &Path) -> Floor {
        let saved = read_word_and_time(&*io, &dir.join(FILE))
            .and_then(|(word, since_ms)| Some((WORDS.iter().find(|(_, known)| *known == word)?.0, since_ms)));
        let upgraded_ms = read_upgrade(&*io, dir).unwrap_or_else(wall_ms);
        let (derived, since_ms) = saved.unzip();
        Floor {
            io,
            dir: dir.to_owned(),
            derived: Mutex::new(derived),
            since_ms: since_ms.unwrap_or_else(wall_ms),
            upgraded_ms,
        }
    }

    /// The floor with which a node starts that offers `protocol_max` to other founders. Blocks on the disk.
    pub(crate) fn derive(
        &self,
        topology: &Topology,
        stores: &[Store],
        peers: &PeerProtocols,
        protocol_max: u16,
    ) -> DerivedFloor {
        let (saved, is_alone) = (*self.derived.lock(), topology.members().len() == 1);
        let is_empty = !topology.is_founded() && has_no_keys(stores);
        let has_older = peers
            .all()
            .iter()
            .any(|(node, peer)| peer.protocol < PROTOCOL_SET_ASIDE && !topology.is_lost(*node));
        let floor = match saved {
            _ if stores.iter().any(Store::embeds_votes) => DerivedFloor::Protocol8,
            // The cluster has gone back to 0.5.0, and from there further.
            Some(DerivedFloor::Protocol8) if has_older => DerivedFloor::None,
            Some(floor) => floor,
            None if is_empty && protocol_max >= PROTOCOL_ENTRIES => DerivedFloor::Empty,
            // A single node has no peer that could show its release. 0.5.0 was the first to write this file.
            None if is_alone && self.io.read(&self.dir.join("last-erasure"), 64).is_ok() => {
                DerivedFloor::Protocol8
            }
            None if is_alone && is_empty && protocol_max == PROTOCOL_SET_ASIDE => DerivedFloor::Protocol8,
            None => DerivedFloor::None,
        };
        if saved != Some(floor) && topology.floor() == 0 {
            self.save(floor);
        }
        floor
    }

    /// Blocks on the disk. After a failure, the next start learns the floor from the peers again.
    pub(crate) fn save(&self, floor: DerivedFloor) {
        *self.derived.lock() = Some(floor);
        let text = format!("{} {}\n", WORDS[floor as usize].1, self.since_ms);
        if let Err(failure) = self.io.replace(&self.dir.join(FILE), text.as_bytes()) {
            warn!(%failure, "can't save how far this node can go back");
        }
    }

    /// Saves the time at which an upgrade began here, if the cluster has finished an earlier one. Blocks on the disk.
    pub(crate) fn note_upgrade(&self, topology: &Topology) {
        if (1..PROTOCOL_STORED).contains(&topology.floor()) && read_upgrade(&*self.io, &self.dir).is_none() {
            let text = format!("{PROTOCOL_STORED} {}\n", self.upgraded_ms);
            if let Err(failure) = self.io.replace(&self.dir.join(UPGRADE_FILE), text.as_bytes()) {
                warn!(%failure, "can't save when the upgrade began; a restart forgets it");
            }
        }
    }

    /// The oldest protocol that a node of this cluster may speak.
    pub(crate) fn protocol(&self, topology: &Topology) -> u16 {
        self.derived.lock().unwrap_or_default().protocol().max(topology.protocol_min())
    }

    /// For how long the upgrade has been unfinished, if it is.
    pub(crate) fn unfinished_seconds(&self, topology: &Topology) -> Option<u64> {
        let is_unfinished = topology.is_founded() && topology.floor() < PROTOCOL_STORED;
        // With a floor in the topology, the time in the file `floor` is that of the founding or of a finished upgrade.
        let began_ms = if topology.floor() == 0 { self.since_ms } else { self.upgraded_ms };
        is_unfinished.then(|| wall_ms().saturating_sub(began_ms) / 1_000)
    }
}

fn read_word_and_time(io: &dyn Io, path: &Path) -> Option<(String, u64)> {
    let text = io.read(path, 64).ok()?;
    let (word, time_ms) = str::from_utf8(&text).ok()?.trim().split_once(' ')?;
    Some((word.to_owned(), time_ms.parse().ok()?))
}

/// The time in the file `upgrade`, unless it is that of an upgrade to other formats.
fn read_upgrade(io: &dyn Io, dir: &Path) -> Option<u64> {
    let (protocol, began_ms) = read_word_and_time(io, &dir.join(UPGRADE_FILE))?;
    (protocol.parse() == Ok(PROTOCOL_STORED)).then_some(began_ms)
}

/// Whether there is not one record: the data directory is new, emptied, or the wrong one.
pub(crate) fn has_no_keys(stores: &[Store]) -> bool {
    stores.iter().flat_map(Store::stats).all(|(_, totals)| totals.keys + totals.tombstones == 0)
}
