//! The named entries of a topology, and the floor, which is one of them.
//!
//! The *floor* is the oldest protocol to which a node may go back. Only the founding and the operator set it. A lower one than
//! [`PROTOCOL_MIN`](quorate_wire::PROTOCOL_MIN) counts as that.
//!
//! The hash of a topology leaves its entries out, because clients see that hash and could test guessed secrets against it. They
//! change only with the founding, with a change whose id the hash covers, or with the step that gives up a last copy.

use quorate_wire::{Decree, PROTOCOL_STORED, PROTOCOL_TRANSACTIONS, TopologyEntries, TopologyView};

use super::Topology;
use crate::TopologyInvalid;
use crate::planning::mark_copies_as_chosen;

const FLOOR: &str = "floor";

impl Topology {
    /// Its entries. The topology of a client has none.
    pub fn entries(&self) -> &TopologyEntries {
        &self.entries
    }

    /// The same topology with the `entries` that belong to its view.
    #[must_use]
    pub fn with_entries(self, entries: TopologyEntries) -> Topology {
        Topology { entries, ..self }
    }

    /// The protocol of the last finished upgrade, or of the founding. It is 0 if a release before 0.6.0 has founded the cluster.
    pub fn stored_floor(&self) -> u16 {
        self.entries.get(FLOOR).unwrap_or(0)
    }

    /// Whether ordinary keyspaces may have transactions on several keys. Before the founding they may, if all members are upgraded.
    pub fn has_transactions(&self) -> bool {
        self.stored_floor() >= PROTOCOL_TRANSACTIONS || !self.is_founded()
    }

    /// The oldest protocol that a node with this topology may speak. O(keyspaces).
    pub fn protocol_min(&self) -> u16 {
        self.view.protocol_min().max(self.stored_floor())
    }

    /// Its entries with the floor of this release.
    pub(crate) fn entries_when_finished(&self) -> TopologyEntries {
        self.entries_with_floor(PROTOCOL_STORED)
    }

    /// Its entries with a floor that admits the oldest founder, which speaks `protocol`.
    pub(crate) fn entries_when_founded(&self, protocol: u16) -> TopologyEntries {
        let mut entries = self.entries_with_floor(protocol.min(PROTOCOL_STORED));
        mark_copies_as_chosen(&mut entries);
        entries
    }

    fn entries_with_floor(&self, floor: u16) -> TopologyEntries {
        let mut entries = self.entries.clone();
        entries.set(FLOOR, &floor);
        entries
    }

    /// As [`Topology::after`]. A change of entries is never undone, and the change before it still can be.
    pub(crate) fn after_decree(&self, decree: &Decree) -> Result<Topology, TopologyInvalid> {
        let next = self.after(&decree.step)?;
        let Some(entries) = decree.entries.clone() else { return Ok(next) };
        let view = TopologyView { undo: self.view.undo.clone(), ..next.view };
        Ok(Topology::assembled(view, next.rings).with_entries(entries))
    }
}
