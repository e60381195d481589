//! What each shard reports to shard 0, which proposes the steps of this node's moves.

use quorate_membership::PartitionSet;
use quorate_types::{Now, Timestamp};
use quorate_wire::PlaceId;

use super::Shard;
use super::topology::Update;
use crate::effects::Effects;

/// The state of one shard's copies in one epoch.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Progress {
    pub(super) shard: usize,
    pub(super) epoch: u64,
    /// The moving places that it has pulled, in all their keyspaces.
    pub(super) pulled: Vec<PlaceId>,
    /// Partitions of which it still has an outdated copy. They must not move here: it may hold purged keys.
    pub(super) outdated: PartitionSet,
    /// Whether anything is left to hand over or drop.
    pub(super) has_surplus: bool,
    pub(super) is_writable: bool,
    /// As in [`Heartbeat`](quorate_wire::Heartbeat).
    pub(super) owed: Timestamp,
}

impl Shard {
    /// Reports if that is due and anything has changed.
    pub(super) fn report_progress(&mut self, now: Now, out: &mut Effects) {
        if !std::mem::take(&mut self.topology.is_report_due) || !self.topology.topology().is_founded() {
            return;
        }
        let progress = self.progress(now);
        if self.topology.reported.as_ref() == Some(&progress) {
            return;
        }
        self.topology.reported = Some(progress.clone());
        if self.config.shard == 0 {
            self.on_progress(progress);
        } else {
            out.topology_updates.push(Update::Progress(Box::new(progress)).into());
        }
    }

    fn progress(&self, now: Now) -> Progress {
        let topology = self.topology.topology();
        let mut pulled = Vec::new();
        for layout in self.topology.inventories.layouts(topology) {
            let own = layout.exchanges().filter(|(_, exchange)| exchange.pulling.contains(&self.config.node));
            let complete = own.filter(|(partition, _)| self.transfers.is_complete(layout, *partition));
            pulled.extend(complete.map(|(partition, _)| layout.place_id(partition)));
        }
        let accepted = self.oldest_for_stand_in(now);
        let owed = self.handover.oldest().map_or(accepted, |oldest| oldest.min(accepted));
        let has_stand_ins = topology.keyspaces().any(|keyspace| keyspace.entry.was_sloppy);
        Progress {
            shard: self.config.shard,
            epoch: topology.epoch(),
            pulled,
            outdated: self.handover.outdated().map(|bucket| bucket.partition).collect(),
            has_surplus: self.handover.len() > 0,
            is_writable: self.replica.check_disk_below(quorate_store::disk::SpaceLevel::Full).is_ok(),
            // Rounded down, for fewer reports.
            owed: if has_stand_ins {
                Timestamp::from_parts(owed.wall_ms() / 500 * 500, 0)
            } else {
                Timestamp(0)
            },
        }
    }
}
