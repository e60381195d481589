//! A pull fetches the records of a bucket that another replica has and this one lacks.
//!
//! It narrows the difference down first, so that a small difference causes little work. If one of 10,000 records differs, the
//! pull compares the digests of 32 token ranges, lists the 300 or so keys of the range that differs, and reads one record. A
//! replica whose bucket is empty has nothing to compare, and fetches whole pages instead.
//!
//! Invariants:
//! - one step at a time: small records in groups, large values alone;
//! - it is complete when everything requested is applied.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use quorate_types::{
    AsOf, BucketId, ListedKey, NodeId, PageStart, RangeCount, Record, Refusal, Siblings, Timestamp, mutant,
};
use quorate_wire::{FullIf, Outline, Outlined, PageResult, ReadResult};

use crate::effect::{Answer, Applied, PullScope, PurgedSiblings, Request, Source};
use crate::replica::Replica;
use crate::rounds::RECORDS_PER_STEP;

/// Most reads in flight per pull.
const READS_MAX: usize = 64;
/// Larger values are read alone, which limits the bytes in flight.
const SMALL_VALUE_BYTES: u32 = 64 << 10;
/// One more request for a list of keys costs about as much as so many more keys in a list.
const REQUEST_KEYS: usize = 32;
/// Ranges are joined up to this many records, which one answer can list.
const JOINED_RECORDS_MAX: usize = 4_096;
/// The records of a range in a bucket with many differences. Digests and keys then take the fewest bytes if 1 % differ.
const FINE_RANGE_RECORDS: usize = 8;

/// A pull of one bucket from one replica.
#[derive(Debug)]
pub(crate) struct Pull {
    pub(crate) bucket: BucketId,
    pub(crate) from: NodeId,
    pub(crate) scope: PullScope,
    /// Records that changed something.
    pub(crate) records: u64,
    /// Up to when that replica has sealed the bucket.
    pub(crate) sealed: Timestamp,
    /// Up to when it has purged the bucket, and whether that must still be asked.
    pub(crate) purged: Timestamp,
    lacks_purged: bool,
    pub(crate) votes_purged: Timestamp,
    /// Where the list of keys with votes continues, if it must be read: last, so that it covers all records.
    votes: Option<PageStart>,
    /// Which list the keys that are read come from.
    reading: Listing,
    as_of: AsOf,
    step: Step,
    /// Keys to be read, each with how its value is asked for.
    keys: VecDeque<(Bytes, FullIf)>,
    /// Unanswered requests.
    open: usize,
    /// Records that wait for the log.
    pub(crate) applying: usize,
    /// Those of them that the shard must still be asked for.
    pub(crate) purged_siblings: Vec<PurgedSiblings>,
    has_failed: bool,
    /// Whether the replica refused because it is incomplete.
    pub(crate) is_source_behind: bool,
    /// Keys that the replica listed in the current range.
    listed: BTreeSet<Bytes>,
    /// The local digest less that of the replica, as long as nothing was fetched.
    pub(crate) surplus: Option<u128>,
    last_surplus: Option<u128>,
}

#[derive(Debug, PartialEq, Eq)]
enum Listing {
    Records,
    Votes,
}

#[derive(Debug)]
enum Step {
    /// Compare ranges.
    Ranges(RangeCount),
    /// Compare the keys of these ranges, the last one first.
    Keys { cut: RangeCount, ranges: Vec<u8>, after: Option<Bytes> },
    /// Fetch everything: the local replica is empty or new.
    Page(PageStart),
    /// Only `keys` are left to fetch.
    Done,
}

impl Pull {
    pub(crate) fn new(
        replica: &dyn Replica,
        bucket: BucketId,
        from: NodeId,
        scope: PullScope,
        as_of: AsOf,
    ) -> Pull {
        // A remote replica is pulled last, so it is often equal by then, which one digest shows.
        let is_one_enough = replica.is_remote(from) || scope == PullScope::PurgeMark;
        let step = Step::Ranges(if is_one_enough { RangeCount::WHOLE } else { best_cut(replica, bucket) });
        let keys = VecDeque::new();
        Pull {
            bucket,
            from,
            scope,
            records: 0,
            sealed: Timestamp(0),
            purged: Timestamp(0),
            lacks_purged: false,
            votes_purged: Timestamp(0),
            votes: None,
            reading: Listing::Records,
            as_of,
            step,
            keys,
            open: 0,
            applying: 0,
            purged_siblings: Vec::new(),
            has_failed: false,
            is_source_behind: false,
            listed: BTreeSet::new(),
            surplus: None,
            last_surplus: None,
        }
    }

    /// The last pull has found that only the other replica lacks something. One digest shows whether that is still so.
    pub(crate) fn expect_surplus(&mut self, surplus: u128) {
        self.last_surplus = Some(surplus);
        self.step = Step::Ranges(RangeCount::WHOLE);
    }

    /// The next request that may be sent now, with its key if it has one.
    pub(crate) fn next_request(&mut self) -> Option<(Request, Option<Bytes>)> {
        if self.has_failed {
            return None;
        }
        let (bucket, as_of) = (self.bucket, self.as_of);
        let request = match self.keys.front() {
            Some((_, full)) => {
                let open_max = if *full == FullIf::Always { 1 } else { READS_MAX };
                let (key, full) = self.keys.pop_front_if(|_| self.open < open_max)?;
                (Request::Read { bucket, key: key.clone(), full }, Some(key))
            }
            None if self.open > 0 => return None,
            None => match &self.step {
                Step::Ranges(cut) => {
                    (Request::Outline { bucket, as_of, outline: Outline::Ranges(*cut) }, None)
                }
                Step::Keys { cut, ranges, after } => {
                    let outline = Outline::Keys { cut: *cut, range: *ranges.last()?, after: after.clone() };
                    (Request::Outline { bucket, as_of, outline }, None)
                }
                Step::Page(start) => (Request::Page { bucket, start: start.clone() }, None),
                // Only a list of keys tells up to when the source has purged, so ask for an empty one, of the smallest range.
                Step::Done if self.lacks_purged => {
                    let outline = Outline::Keys { cut: RangeCount::FINEST, range: 0, after: None };
                    (
                        Request::Outline {
                            bucket,
                            as_of: AsOf::stamped(Timestamp(0), Timestamp(0)),
                            outline,
                        },
                        None,
                    )
                }
                Step::Done => {
                    let after = if let PageStart::After(key) = self.votes.as_ref()? {
                        Some(key.clone())
                    } else {
                        None
                    };
                    let bucket = BucketId { keyspace: bucket.keyspace.for_votes(), ..bucket };
                    let as_of = AsOf::stamped(Timestamp(u64::MAX), Timestamp(0));
                    (
                        Request::Outline {
                            bucket,
                            as_of,
                            outline: Outline::Keys { cut: RangeCount::WHOLE, range: 0, after },
                        },
                        None,
                    )
                }
            },
        };
        self.open += 1;
        Some(request)
    }

    /// An answer arrived. Returns the records to apply.
    pub(crate) fn on_answer(
        &mut self,
        replica: &dyn Replica,
        asked: Option<Bytes>,
        answer: Answer,
    ) -> Vec<(Bytes, Record)> {
        self.open -= 1;
        self.surplus.take_if(|_| !matches!(answer, Answer::Outlined(_)));
        if matches!(answer, Answer::Outlined(Outlined::RangesWithVotes { .. }))
            && matches!(self.scope, PullScope::Everything(_))
        {
            self.votes = Some(PageStart::First);
        }
        let found = match (answer, asked) {
            (
                Answer::Outlined(
                    Outlined::Ranges { digests, sealed } | Outlined::RangesWithVotes { digests, sealed },
                ),
                None,
            ) => {
                self.sealed = sealed;
                self.lacks_purged = self.scope != PullScope::Settled && sealed > Timestamp(0);
                self.on_ranges(replica, &digests)
            }
            (Answer::Outlined(Outlined::Keys { entries, done, purged }), None) => {
                let last = entries.last().filter(|_| !done).map(|listed| listed.key.clone());
                self.on_keys(replica, entries, last, purged)
            }
            (Answer::Page(PageResult::Page { entries, done }), None) => {
                let last = entries.last().filter(|_| !done).map(|(key, _)| key.clone());
                let entries = self.on_page(entries, last, &[]);
                self.unpurged(replica, entries)
            }
            (Answer::Page(PageResult::WithChanges { entries, done, changed }), None) => {
                let last = entries.last().filter(|_| !done).map(|(key, _)| key.clone());
                let entries = self.on_page(entries, last, &changed);
                self.unpurged(replica, entries)
            }
            (Answer::Read(ReadResult::Record(None)), Some(key)) if self.misses_deletion(replica, &key) => {
                self.fail()
            }
            (Answer::Read(ReadResult::Record(record)), Some(key)) => {
                if replica.has_siblings(self.bucket, &key) {
                    self.delete_purged_siblings(key.clone(), record.as_ref());
                }
                self.unpurged(replica, record.map(|record| (key, record)).into_iter().collect())
            }
            (Answer::Read(ReadResult::Digest(_)), Some(key)) => {
                self.keys.push_back((key, FullIf::Always));
                Vec::new()
            }
            (
                Answer::Outlined(Outlined::Refused(Refusal::CatchingUp))
                | Answer::Read(ReadResult::Refused(Refusal::CatchingUp))
                | Answer::Page(PageResult::Refused(Refusal::CatchingUp)),
                _,
            ) => {
                self.is_source_behind = true;
                self.fail()
            }
            _ => self.fail(),
        };
        self.applying += found.len();
        found
    }

    /// Whether an outdated record of `key` would stay, given that the source has purged the key since it listed it. The next pull
    /// finds the key missing from the list, and deletes it.
    fn misses_deletion(&self, replica: &dyn Replica, key: &[u8]) -> bool {
        mutant!(aside::PurgedWhileListed => return false);
        self.scope == PullScope::Everything(Source::Complete)
            && self.reading == Listing::Records
            && replica.value_version(self.bucket, key).is_some()
    }

    /// The records of a page that were `changed` are read again, with their chains.
    fn on_page(
        &mut self,
        mut entries: Vec<(Bytes, Record)>,
        last: Option<Bytes>,
        changed: &[u32],
    ) -> Vec<(Bytes, Record)> {
        self.step = last.map_or(Step::Done, |key| Step::Page(PageStart::After(key)));
        let mut indexes = 0..;
        let again = entries
            .extract_if(.., |_| indexes.next().is_some_and(|index| changed.binary_search(&index).is_ok()));
        self.keys.extend(again.map(|(key, _)| (key, FullIf::UpTo(SMALL_VALUE_BYTES))));
        entries
    }

    /// The received records without those that are purged here, or about to be.
    fn unpurged(&self, replica: &dyn Replica, mut found: Vec<(Bytes, Record)>) -> Vec<(Bytes, Record)> {
        let (bucket, purged) = (self.bucket, self.as_of.purged);
        // An incomplete replica may hold records that the others have purged.
        let is_late = |key: &Bytes, record: &Record| {
            self.scope == PullScope::Everything(Source::Any)
                && record.newest().timestamp <= replica.sealed(bucket)
                && replica.value_version(bucket, key).is_none()
        };
        found.retain(|(key, record)| {
            record.view().dead_from().is_none_or(|from| from > purged) && !is_late(key, record)
        });
        found
    }

    /// A request will not be answered.
    pub(crate) fn on_unanswered(&mut self) {
        self.open -= 1;
        self.fail();
    }

    /// A record was applied or discarded.
    pub(crate) fn on_applied(&mut self, applied: Applied) {
        self.applying -= 1;
        self.records += u64::from(applied == Applied::Changed);
        self.has_failed |= applied == Applied::Never;
    }

    /// `Some` if it has ended: whether it is complete.
    pub(crate) fn ended(&self) -> Option<bool> {
        let is_done = matches!(self.step, Step::Done)
            && self.keys.is_empty()
            && !self.lacks_purged
            && self.votes.is_none();
        let is_quiet = self.open == 0 && self.applying == 0;
        (is_quiet && (is_done || self.has_failed)).then_some(!self.has_failed)
    }

    fn fail(&mut self) -> Vec<(Bytes, Record)> {
        self.has_failed = true;
        Vec::new()
    }

    fn on_ranges(&mut self, replica: &dyn Replica, theirs: &[u128]) -> Vec<(Bytes, Record)> {
        let Step::Ranges(cut) = self.step else { return self.fail() };
        let ours = replica.outline(self.bucket, self.as_of, cut);
        if ours.len() != theirs.len() {
            return self.fail();
        }
        let pairs = (0..=u8::MAX).zip(ours.iter().zip(theirs));
        let ranges: Vec<u8> =
            pairs.filter(|(_, (ours, theirs))| ours != theirs).map(|(range, _)| range).collect();
        // Digests are sums over records. So an equal surplus means that the same records differ, whatever both have got since.
        let sum = |digests: &[u128]| digests.iter().copied().fold(0, u128::wrapping_add);
        let surplus = sum(&ours).wrapping_sub(sum(theirs));
        let is_known = self.last_surplus == Some(surplus);
        self.surplus = (surplus != 0).then_some(surplus);
        let records = replica.records(self.bucket);
        self.step = if ranges.is_empty() || is_known || self.scope == PullScope::PurgeMark {
            Step::Done
        } else if records == 0 || replica.is_new(self.bucket) {
            Step::Page(PageStart::First)
        } else if cut == RangeCount::WHOLE && best_cut(replica, self.bucket) != cut {
            Step::Ranges(best_cut(replica, self.bucket))
        } else if let Some(finer) = finer_cut(cut, ranges.len(), records) {
            Step::Ranges(finer)
        } else {
            let (cut, ranges) = cheapest_listing(cut, &ranges, records);
            Step::Keys { cut, ranges, after: None }
        };
        Vec::new()
    }

    /// Handles the keys of a range up to `last`, or to its end.
    fn on_keys(
        &mut self,
        replica: &dyn Replica,
        entries: Vec<ListedKey>,
        last: Option<Bytes>,
        purged: Timestamp,
    ) -> Vec<(Bytes, Record)> {
        if matches!(self.step, Step::Done) && !self.lacks_purged {
            (self.votes, self.votes_purged, self.reading) =
                (last.map(PageStart::After), purged, Listing::Votes);
            self.keys.extend(entries.into_iter().map(|listed| (listed.key, FullIf::UpTo(SMALL_VALUE_BYTES))));
            return Vec::new();
        }
        (self.purged, self.lacks_purged) = (purged, false);
        if matches!(self.step, Step::Done) {
            return Vec::new();
        }
        let Step::Keys { cut, ranges, after } = &mut self.step else { return self.fail() };
        let mut deleted = Vec::new();
        if self.scope == PullScope::Everything(Source::Complete) {
            self.listed.extend(entries.iter().map(|listed| listed.key.clone()));
            if let (None, Some(range)) = (&last, ranges.last()) {
                let listed = std::mem::take(&mut self.listed);
                // An expired value from a replica that has not purged it yet was not deleted: the purge here drops it.
                let as_of = AsOf { purged: purged.max(self.as_of.purged), ..self.as_of };
                deleted = replica.keys(self.bucket, as_of, (*cut, *range));
                deleted.retain(|key| !listed.contains(key));
            }
        }
        *after = last;
        if after.is_none() {
            ranges.pop();
        }
        if ranges.is_empty() {
            self.step = Step::Done;
        }
        let (bucket, as_of) = (self.bucket, self.as_of);
        // Records written here since then, or later than theirs, are newer than what they listed.
        let lacks = |theirs: &ListedKey| {
            replica.held(bucket, &theirs.key).is_none_or(|ours| {
                let is_newer =
                    as_of.is_later(ours.newest) || (ours.is_of_one_write && ours.newest > theirs.newest);
                ours.digest != theirs.digest && (!is_newer || replica.has_siblings(bucket, &theirs.key))
            })
        };
        let full = FullIf::UpTo(SMALL_VALUE_BYTES);
        self.keys.extend(entries.into_iter().filter(lacks).map(|listed| (listed.key, full)));
        // An older disk, or one that was set aside, holds records that all others have purged since: these were deleted.
        let mut purged = purged;
        mutant!(aside::DeletesUpToSeal => purged = self.sealed);
        mutant!(aside::KeepsPurgedKeys => deleted.clear());
        for key in deleted.extract_if(.., |key| replica.has_siblings(bucket, key)) {
            self.delete_purged_siblings(key, None);
        }
        // A later expiry does not bring a value back. The deletion gets the version of that value, so it beats no later write.
        let deletion = |key: &Bytes| {
            replica
                .value_version(bucket, key)
                .filter(|version| version.timestamp <= purged)
                .map(Record::tombstone)
        };
        deleted.into_iter().filter_map(|key| deletion(&key).map(|record| (key, record))).collect()
    }

    /// Has a restored disk delete the siblings of `key` that a complete replica, which has the record `theirs`, has purged.
    fn delete_purged_siblings(&mut self, key: Bytes, theirs: Option<&Record>) {
        mutant!(PurgedSiblingsRestored => return);
        if self.scope == PullScope::Everything(Source::Complete) && self.purged > Timestamp(0) {
            let seen = theirs.map(|record| Siblings::of(record.view()).context).unwrap_or_default();
            self.purged_siblings.push(PurgedSiblings {
                bucket: self.bucket,
                key,
                through: self.purged,
                seen,
            });
            self.applying += 1;
        }
    }
}

/// The cut for which the digests and the keys of one range need the fewest bytes, among those whose digests are at hand.
fn best_cut(replica: &dyn Replica, bucket: BucketId) -> RangeCount {
    RangeCount::of_at_least((2 * replica.records(bucket)).isqrt().max(1))
        .min(replica.finest_cheap_cut(bucket))
}

/// The cut to compare next, if half of the ranges or more are `differing`, and it has at least four times as many.
///
/// Both replicas read all records for its digests, in one step. That still costs less than a list of half of the keys.
fn finer_cut(cut: RangeCount, differing: usize, records: usize) -> Option<RangeCount> {
    let finer = RangeCount::of_at_least(records / FINE_RANGE_RECORDS);
    let is_worthwhile = 2 * differing >= cut.ranges() && finer.ranges() >= 4 * cut.ranges();
    (is_worthwhile && records <= RECORDS_PER_STEP).then_some(finer)
}

/// The ranges to list so that those of `differing` are covered. If many differ, fewer and wider ones save requests.
fn cheapest_listing(cut: RangeCount, differing: &[u8], records: usize) -> (RangeCount, Vec<u8>) {
    let joined = |times: u32| {
        let mut ranges: Vec<u8> = differing.iter().map(|range| (u32::from(*range) >> times) as u8).collect();
        ranges.dedup();
        (RangeCount::of_at_least(cut.ranges() >> times), ranges)
    };
    let wider = (1..=cut.ranges().ilog2()).map(joined);
    let wider = wider.take_while(|(cut, _)| records / cut.ranges() <= JOINED_RECORDS_MAX);
    let cost = |(cut, ranges): &(RangeCount, Vec<u8>)| ranges.len() * (REQUEST_KEYS + records / cut.ranges());
    wider.fold(joined(0), |best, other| std::cmp::min_by_key(best, other, cost))
}

#[cfg(test)]
mod tests {
    use quorate_types::{KeyspaceId, PartitionId, Version};

    use super::*;
    use crate::replica::HeldRecord;

    const BUCKET: BucketId = BucketId { keyspace: KeyspaceId(1), partition: PartitionId(7) };
    const WRITTEN: Version = Version { timestamp: Timestamp(10), node: NodeId(1) };

    /// One copy, with one key.
    struct OneKey;

    impl Replica for OneKey {
        fn replicated(&self, partition: PartitionId) -> Vec<BucketId> {
            Vec::from_iter((partition == BUCKET.partition).then_some(BUCKET))
        }

        fn replicas(&self, _: BucketId) -> &[NodeId] {
            &[NodeId(1), NodeId(2)]
        }

        fn connection(&self, _: NodeId, _: PartitionId) -> Option<u64> {
            Some(1)
        }

        fn may_seal(&self) -> bool {
            true
        }

        fn is_behind(&self, _: BucketId) -> bool {
            true
        }

        fn records(&self, _: BucketId) -> usize {
            1
        }

        fn digest(&self, _: BucketId) -> u128 {
            1
        }

        fn outline(&self, _: BucketId, _: AsOf, cut: RangeCount) -> Vec<u128> {
            assert_eq!(cut, RangeCount::of_at_least(1));
            vec![1]
        }

        fn keys(&self, _: BucketId, _: AsOf, _: (RangeCount, u8)) -> Vec<Bytes> {
            vec!["k".into()]
        }

        fn value_version(&self, _: BucketId, _: &[u8]) -> Option<Version> {
            Some(WRITTEN)
        }

        fn held(&self, _: BucketId, _: &[u8]) -> Option<HeldRecord> {
            Some(HeldRecord { newest: WRITTEN.timestamp, digest: 1, is_of_one_write: true })
        }

        fn sealed(&self, _: BucketId) -> Timestamp {
            Timestamp(100)
        }

        fn purged(&self, _: BucketId) -> Timestamp {
            Timestamp(100)
        }

        fn is_due(&self, _: BucketId, _: Timestamp) -> bool {
            false
        }
    }

    #[test]
    fn only_the_ranges_that_differ_are_listed_and_neighbours_share_a_request() {
        let listed = |ranges, differing: &[u8], records| {
            let (cut, ranges) = cheapest_listing(RangeCount::of_at_least(ranges), differing, records);
            (cut.ranges(), ranges)
        };
        let scattered: Vec<u8> = (0..20).map(|range| range * 12).collect();
        assert_eq!(listed(256, &scattered, 250_000), (256, scattered));
        assert_eq!(listed(32, &[7], 500), (32, vec![7]));
        assert_eq!(listed(32, &[6, 7], 10_000), (16, vec![3]));
        let all: Vec<u8> = (0..=u8::MAX).collect();
        assert_eq!(listed(32, &all[..32], 500), (1, vec![0]));
        assert_eq!(listed(256, &all, 250_000), (64, all[..64].to_vec()), "each fits into one answer");
    }

    #[test]
    fn a_pull_of_an_older_copy_fails_if_a_listed_deletion_is_purged_before_it_is_read() {
        let as_of = AsOf::settled(Timestamp(u64::MAX), Timestamp(0));
        let mut pull = Pull::new(&OneKey, BUCKET, NodeId(2), PullScope::Everything(Source::Complete), as_of);
        let deletion = ListedKey { key: "k".into(), newest: Timestamp(200), digest: 2 };
        for answer in [
            Answer::Outlined(Outlined::Ranges { digests: vec![2], sealed: Timestamp(300) }),
            Answer::Outlined(Outlined::Keys { entries: vec![deletion], done: true, purged: Timestamp(0) }),
            Answer::Read(ReadResult::Record(None)),
        ] {
            let (_, key) = pull.next_request().expect("it is not over");
            assert_eq!(pull.on_answer(&OneKey, key, answer), []);
        }
        assert_eq!(pull.ended(), Some(false));
    }

    #[test]
    fn an_older_copy_deletes_what_all_others_have_purged_though_it_was_purged_itself_since_that_was_written()
    {
        let as_of = AsOf::settled(Timestamp(u64::MAX), Timestamp(100));
        let mut pull = Pull::new(&OneKey, BUCKET, NodeId(2), PullScope::Everything(Source::Complete), as_of);
        let mut answered = |answer| {
            pull.next_request().expect("it is not over");
            pull.on_answer(&OneKey, None, Answer::Outlined(answer))
        };
        assert_eq!(answered(Outlined::Ranges { digests: vec![0], sealed: Timestamp(300) }), []);
        let nothing = Outlined::Keys { entries: Vec::new(), done: true, purged: Timestamp(300) };
        assert_eq!(answered(nothing), [("k".into(), Record::tombstone(WRITTEN))]);
    }
}
