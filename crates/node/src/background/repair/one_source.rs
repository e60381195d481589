//! Lets a member that was set aside answer for a serial keyspace while one of its sources is down.
//!
//! One pull alone is not enough. The absent replica may have purged further than the source, so a deletion or an old value that only
//! the member has would be read although it should not be. No purge is above the source's seal, so the member answers if it equals
//! the source up to there. Its transfer goes on until it has pulled from all sources.
//!
//! In other keyspaces even that is unsafe. Let the member and n2 acknowledge a value, and let n2 alone take a newer one. Then n1 and
//! n2 both have nothing up to the seal, so they purge, and the member deletes the value because n1 lacks it. In a serial keyspace,
//! the newer write is still in the journal.

use std::time::Duration;

use quorate_antientropy::{Pulled, Request};
use quorate_membership::ReplicaSets;
use quorate_store::log::PartitionMark;
use quorate_types::{AsOf, BucketId, Mono, NodeId, RangeCount, Timestamp, mutant};
use quorate_wire::{Aside, IfBehind, Outline, Outlined};

use super::requests::{ANSWER_WAIT, message};
use crate::context::Context;
use crate::outcome::Outcome;
use crate::peers::RemoteRead;
use crate::replica::LocalReplica;
use crate::replica::seals::NOBODY;
use crate::waiter::{PendingRead, ReadKind};

/// A write that is under way can make the digests differ, so they are compared again after this time.
const COMPARE_EVERY: Duration = Duration::from_secs(3);

/// The last complete pull of an outdated bucket.
#[derive(Debug)]
pub(super) struct OneSource {
    pulled: Pulled,
    compare_at: Mono,
}

impl OneSource {
    pub(super) fn new(pulled: Pulled) -> OneSource {
        OneSource { pulled, compare_at: Mono(0) }
    }

    /// Asks the source for its digest, if the bucket could then answer.
    pub(super) fn compare(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        let Pulled { bucket, from, sealed, .. } = self.pulled;
        if cx.now.mono < self.compare_at || !could_answer(cx, bucket) {
            return;
        }
        if sealed == Timestamp(0) {
            return self.begin_answering(cx, replica);
        }
        let sent = PendingRead { deadline: cx.now.mono + ANSWER_WAIT, kind: ReadKind::SealedDigest(bucket) };
        let read = RemoteRead {
            to: from,
            partition: bucket.partition,
            if_behind: IfBehind::Refuse,
            sent,
            trace: None,
        };
        let request = Request::Outline {
            bucket,
            as_of: self.as_of(replica),
            outline: Outline::Ranges(RangeCount::WHOLE),
        };
        if cx.peers.ask(read, |id, tag| message(id, tag, request), cx.out) {
            self.compare_at = cx.now.mono + COMPARE_EVERY;
        }
    }

    pub(super) fn on_digest(
        &self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        from: NodeId,
        answer: &Outlined,
    ) {
        let (Outlined::Ranges { digests, .. } | Outlined::RangesWithVotes { digests, .. }) = answer else {
            return;
        };
        let own = replica.store().outline(self.pulled.bucket, self.as_of(replica), RangeCount::WHOLE);
        if from == self.pulled.from && *digests == [own[0].0] && could_answer(cx, self.pulled.bucket) {
            self.begin_answering(cx, replica);
        }
    }

    fn as_of(&self, replica: &LocalReplica) -> AsOf {
        let Pulled { bucket, mut sealed, purged, .. } = self.pulled;
        mutant!(one_source::EqualOnlyToPurgeMark => sealed = purged);
        AsOf::stamped(sealed, purged.max(replica.store().purged(bucket.keyspace, bucket.partition)))
    }

    /// Takes the marks of the source, which hold at once. They need not be durable, because a restart makes the bucket wait again.
    fn begin_answering(&self, cx: &mut Context, replica: &mut LocalReplica) {
        let Pulled {
            bucket: bucket @ BucketId { keyspace, partition }, sealed, purged, votes_purged, ..
        } = self.pulled;
        if replica.storage.check_log().is_err() {
            return;
        }
        let mark = |through| PartitionMark { keyspace, partition, through };
        if purged > replica.store().purged(keyspace, partition) {
            replica.seals.append_purge(&mut replica.storage, mark(purged), cx.out);
        }
        if sealed > replica.store().sealed(keyspace, partition) {
            replica.seals.append_seal(&mut replica.storage, mark(sealed), NOBODY, cx.out);
        }
        replica.purge_votes_of(bucket, votes_purged, cx.out);
        cx.emit(Outcome::EqualUpToSeal(bucket));
    }
}

/// The member must have kept its disk, and with it its promises and the writes that it has acknowledged.
fn could_answer(cx: &Context, bucket: BucketId) -> bool {
    let (topology, mut is_serial) = (cx.topology.current(), cx.topology.is_serial(bucket.keyspace));
    mutant!(one_source::OneSourceInAnyKeyspace => is_serial = true);
    let sets = topology.keyspace(bucket.keyspace).map(|keyspace| keyspace.replica_sets(bucket.partition));
    is_serial
        && !cx.topology.is_equal_up_to_seal(bucket)
        && matches!(sets, Some(ReplicaSets::Settled(_)))
        && cx.topology.active().behind.is_empty()
        && topology.aside() == Some(Aside::Returning(cx.config.node))
}
