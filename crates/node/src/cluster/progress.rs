//! What each shard reports to shard 0, which proposes the steps of this node's moves.

use quorate_types::Timestamp;

use super::Cluster;
use crate::background::surplus_buckets::SurplusBuckets;
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Progress, Recipient};
use crate::replica::LocalReplica;
use crate::replica::seals::oldest_for_stand_in;
use crate::requests::Requests;

impl Cluster {
    /// Reports if that is due and anything has changed.
    pub(crate) fn report_progress(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        requests: &Requests,
        surplus: &SurplusBuckets,
    ) {
        self.is_report_current &= !self.survey.poll(cx, replica, requests);
        if std::mem::replace(&mut self.is_report_current, true) || !cx.topology.current().is_founded() {
            return;
        }
        let progress =
            Progress { conversion: self.survey.report(), ..measure_progress(cx, replica, surplus) };
        if self.reported.as_ref() == Some(&progress) {
            return;
        }
        self.reported = Some(progress.clone());
        if cx.config.shard == 0 {
            self.on_progress(progress);
        } else {
            cx.out.cross_shard.push((Recipient::FIRST, CrossShardMessage::Progress(Box::new(progress))));
        }
    }

    /// Makes the shard look at its progress at the end of the tick.
    pub(crate) fn request_report(&mut self) {
        self.is_report_current = false;
    }
}

fn measure_progress(cx: &Context, replica: &LocalReplica, surplus: &SurplusBuckets) -> Progress {
    let topology = cx.topology.current();
    let mut pulled = Vec::new();
    for layout in cx.topology.inventories().layouts(topology) {
        let own = layout.exchanges().filter(|(_, exchange)| exchange.pulling.contains(&cx.config.node));
        let complete = own.filter(|(partition, _)| replica.incoming.is_complete(layout, *partition));
        pulled.extend(complete.map(|(partition, _)| layout.place_id(partition)));
    }
    let accepted = oldest_for_stand_in(cx);
    let handed_over = surplus.oldest().map_or(accepted, |oldest| oldest.min(accepted));
    let has_stand_ins = topology.keyspaces().any(|keyspace| keyspace.entry.was_sloppy);
    Progress {
        shard: cx.config.shard,
        epoch: topology.epoch(),
        pulled,
        outdated: surplus
            .outdated()
            .chain(cx.topology.outdated_buckets())
            .map(|bucket| bucket.partition)
            .collect(),
        has_surplus: surplus.len() > 0,
        is_writable: replica.storage.check_disk_below(quorate_store::disk::SpaceLevel::Full).is_ok(),
        conversion: None,
        // Rounded down, for fewer reports.
        handed_over: if has_stand_ins {
            Timestamp::from_parts(handed_over.wall_ms() / 500 * 500, 0)
        } else {
            Timestamp(0)
        },
    }
}
