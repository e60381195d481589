//! The read with which a round begins if its requests may write nothing.
//!
//! Only the nearest replica, the *source*, sends a large value. The others send digests, and count as holders if theirs is that of
//! the record. So the answer still rests on a record that a majority holds. If a digest shows a value that the source does not
//! send, all replicas are read in full. A round would serve too, but it needs room on their disks.
//!
//! Deletions ask only whether the key exists, so they have no source, and each digest stands for its record.

use std::time::Duration;

use quorate_types::{NodeId, Record, mutant};
use quorate_wire::{ChainedRecord, FullIf, Promise, ReadDigest};

use super::{Phase, Rounds, Step};
use crate::change::waiter::Waiter;
use crate::read::progress::distance;
use crate::replicas::ReplicaMask;

/// The source gets this much more time for each byte of its value, which is enough at 400 Mbit/s.
const TIME_PER_BYTE: Duration = Duration::from_nanos(20);

impl Rounds {
    pub(super) fn begin_reading(&mut self, step: &mut Step) {
        if self.batch.iter().any(Waiter::needs_all_chains) {
            return self.read_record(step, FullIf::Always, None);
        }
        if self.omits_value {
            return self.read_record(step, FullIf::UpTo(0), None);
        }
        let of_member =
            |member: &u8| distance(step.context, step.live, self.plan.quorum.replicas.node(*member));
        let source = self.plan.alive.iter().min_by_key(of_member);
        self.read_record(step, FullIf::UpTo(step.context.shared.config.digest_above_bytes), source);
    }

    fn read_record(&mut self, step: &mut Step, full: FullIf, source: Option<u8>) {
        self.read(step, Phase::Reading { source, digests: Vec::new() }, full);
    }

    pub(in crate::change) fn on_digest(&mut self, step: &mut Step, from: NodeId, digest: ReadDigest) {
        let record = match &mut self.phase {
            // The confirmation of a base needs only versions.
            Phase::Confirming { .. } => Record::tombstone(digest.newest()),
            Phase::Reading { .. } if self.omits_value => digest.without_value(),
            Phase::Reading { digests, .. } => {
                let Some(member) = self.tracker.receive(step.context, from) else { return };
                self.tracker.on_answer(step.context, member, None);
                self.above = self.above.max(Some(digest.newest()));
                digests.push((member, digest));
                return self.proceed(step);
            }
            _ => return,
        };
        let held = ChainedRecord { record: Some(record), chain: None };
        self.on_reply(step, from, Ok(Promise { held, ..Promise::default() }));
    }

    /// Continues once a majority has answered.
    pub(super) fn proceed_reading(&mut self, step: &mut Step) {
        let Phase::Reading { source, ref mut digests } = self.phase else {
            unreachable!("a round continues a read that it has not begun")
        };
        let own = self.newest.held.record.as_ref().filter(|_| !digests.is_empty()).map(ReadDigest::of);
        let equal = digests.extract_if(.., |(_, digest)| {
            mutant!(digests::DifferingDigestCounts => return true);
            Some(*digest) == own
        });
        self.holders = self.holders.or(equal.map(|(member, _)| member).collect::<ReplicaMask>());
        let lacks_value =
            digests.iter().any(|(_, digest)| own.is_none_or(|own| digest.newest() >= own.newest()));
        match source.filter(|_| lacks_value) {
            _ if self.plan.quorum.is_met_by(self.holders) => self.judge(step),
            Some(source) if self.tracker.waiting.contains(source) => {
                let bytes = digests.iter().map(|(_, digest)| digest.value_bytes).max().unwrap_or(0);
                self.wait(step, self.round_max(step) / 2 + TIME_PER_BYTE * bytes);
            }
            Some(source) => {
                if !self.tracker.answered.contains(source) {
                    step.context.shared.ask_last(step.context.now.mono, self.tracker.node(source));
                }
                self.read_record(step, FullIf::Always, None);
            }
            // The copies differ, so only a round can make sure that a majority holds what the answer rests on.
            None if self.tracker.waiting.is_empty() => self.stamp(step),
            None => self.wait_briefly(step),
        }
    }
}
