//! Merges the answers to a read: the newest record, and the replicas that lack it.
//!
//! Invariants:
//! - `newest` is the merge of every record received and of the expiry of every digest; no other record is kept;
//! - `up_to_date` contains exactly the replicas whose whole record was received and equals `newest` (absent equals absent);
//! - a value is fetched only if its digest wins the merge;
//! - the expiry of a winning value is used only together with that value: the replica may never send it, and no write
//!   combined the other value with this expiry.
//!
//! Source: digests over non-canonical bytes cause endless repairs (CASSANDRA-9554, -10655, -12090): here both sides
//! hash only the value, and compare versions and expiry directly.

use std::cmp::Reverse;

use quorate_types::{Merge, Record, RecordKind};
use quorate_wire::ReadDigest;

use crate::replicas::ReplicaMask;

#[derive(Debug, Default)]
pub(super) struct MergedRecord {
    newest: Option<Record>,
    up_to_date: ReplicaMask,
    /// The replicas that have answered with a value, of whatever version.
    with_value: ReplicaMask,
    #[cfg(feature = "mutants")]
    first: Option<Record>,
    digests: Vec<(u8, ReadDigest)>,
    /// The digest of `newest`, once it was needed.
    digest: Option<ReadDigest>,
}

impl MergedRecord {
    pub(super) fn newest(&self) -> Option<&Record> {
        self.newest.as_ref()
    }

    /// Takes `newest`: nothing will be repaired any more.
    pub(super) fn take_newest(&mut self) -> Option<Record> {
        self.newest.take()
    }

    /// The record that a repair writes.
    pub(super) fn winner(&self) -> Option<&Record> {
        #[cfg(feature = "mutants")]
        quorate_types::mutant!(RepairWritesOlder => return self.first.as_ref());
        self.newest()
    }

    /// Bytes of the value.
    pub(super) fn bytes(&self) -> u64 {
        self.newest.as_ref().and_then(|r| r.value.as_ref()).map_or(0, bytes::Bytes::len) as u64
    }

    /// Adds the record of `member`.
    pub(super) fn record(&mut self, member: u8, record: Option<Record>) {
        if record.as_ref().is_some_and(|record| record.value.is_some()) {
            self.with_value.insert(member);
        }
        match (record, self.newest.is_some()) {
            (Some(record), true) => {
                self.merge(&record);
                if self.newest.as_ref() == Some(&record) {
                    self.up_to_date.insert(member);
                }
            }
            (first @ Some(_), false) => {
                #[cfg(feature = "mutants")]
                self.first.clone_from(&first);
                self.newest = first;
                self.digest = None;
                self.up_to_date = ReplicaMask::one(member);
            }
            (None, false) => self.up_to_date.insert(member),
            (None, true) => {}
        }
    }

    /// Adds the digest of `member`. That of a tombstone contains the whole record.
    pub(super) fn digest(&mut self, member: u8, digest: ReadDigest) {
        let ReadDigest { version, expiry, tombstone, .. } = digest;
        if tombstone {
            self.record(member, Some(Record { version, value: None, expiry }));
        } else {
            self.with_value.insert(member);
            self.digests.push((member, digest));
        }
    }

    fn merge(&mut self, record: &Record) {
        let Some(newest) = &mut self.newest else { return };
        if newest.merge(record) == Merge::Changed {
            self.up_to_date = ReplicaMask::NONE;
            self.digest = None;
        }
    }

    /// A member whose value wins but was not received. Its digest is removed: ask it for the value.
    ///
    /// `None`: `newest` is the merge of all answers.
    pub(super) fn winner_without_value(&mut self) -> Option<u8> {
        if self.digests.is_empty() {
            return None;
        }
        let ours = self.own_digest();
        let candidates = self.digests.iter().enumerate();
        let winning = candidates.filter(|(_, (_, theirs))| ours.is_none_or(|ours| would_win(theirs, &ours)));
        let winner = winning.max_by_key(|&(i, &(_, theirs))| (theirs.version, Reverse(i))).map(|(i, _)| i);
        if winner.is_none() {
            self.merge_expiries();
        }
        winner.map(|index| self.digests.remove(index).0)
    }

    /// The digest that all have sent which have `answered`, if it describes the key. Siblings have their expiries in the value,
    /// and an intent has the state of its key there.
    pub(super) fn agreed_digest(&self, answered: ReplicaMask) -> Option<ReadDigest> {
        let (_, first) = self.digests.first()?;
        let equal = self.digests.iter().filter(|(_, digest)| digest == first).map(|&(member, _)| member);
        let is_plain = RecordKind::of(first.version, first.expiry).merges_by_version();
        (is_plain && !first.expiry.is_unfinished() && self.newest.is_none() && answered == equal.collect())
            .then_some(*first)
    }

    /// The size of the value of `record`, if a replica has sent its digest.
    pub(super) fn agreed_bytes(&self, record: Option<&Record>) -> Option<usize> {
        let version = record?.version;
        self.digests
            .iter()
            .find(|(_, digest)| digest.version == version)
            .map(|(_, digest)| digest.value_bytes as usize)
    }

    fn own_digest(&mut self) -> Option<ReadDigest> {
        let newest = self.newest.as_ref()?;
        Some(*self.digest.get_or_insert_with(|| ReadDigest::of(newest)))
    }

    /// A digest contains the whole expiry, so a losing value need not be fetched for it.
    fn merge_expiries(&mut self) {
        for index in 0..self.digests.len() {
            let Some(newest) = &self.newest else { return };
            let expiry = self.digests[index].1.expiry;
            let touched = Record { version: newest.version, value: newest.value.clone(), expiry };
            self.merge(&touched);
        }
    }

    /// The members of `answered` that lack `newest`. Call it only after [`Self::winner_without_value`] returned `None`.
    pub(super) fn behind(&mut self, answered: ReplicaMask) -> ReplicaMask {
        answered.without(self.up_to_date).without(self.up_to_date_by_digest())
    }

    /// Whether the answer of one of `members` rules out that `newest` was deleted: it has that record, or a value that a deletion
    /// would have replaced too. Call it like [`Self::behind`].
    pub(super) fn is_confirmed_by(&mut self, members: ReplicaMask) -> bool {
        let is_plain =
            self.newest().is_some_and(|it| RecordKind::of(it.version, it.expiry).merges_by_version());
        (is_plain && !self.with_value.and(members).is_empty()) || self.behind(members) != members
    }

    fn up_to_date_by_digest(&mut self) -> ReplicaMask {
        if self.digests.is_empty() {
            return ReplicaMask::NONE;
        }
        let ours = self.own_digest();
        self.digests.iter().filter(|(_, theirs)| Some(*theirs) == ours).map(|&(member, _)| member).collect()
    }
}

/// Follows [`Record::merge`]. Values with equal hashes and different lengths must be fetched to be compared, and
/// siblings to be merged.
fn would_win(theirs: &ReadDigest, ours: &ReadDigest) -> bool {
    if [theirs, ours].iter().any(|digest| !RecordKind::of(digest.version, digest.expiry).merges_by_version())
    {
        return theirs != ours;
    }
    let larger =
        theirs.hash > ours.hash || (theirs.hash == ours.hash && theirs.value_bytes != ours.value_bytes);
    theirs.version > ours.version || (theirs.version == ours.version && !ours.tombstone && larger)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_types::{Expiry, NodeId, Timestamp, Version};

    use super::*;

    fn versions() -> impl Strategy<Value = Version> {
        (0u64..4).prop_map(|t| Version::new(Timestamp(t), NodeId(1)))
    }

    fn holdings() -> impl Strategy<Value = Option<Record>> {
        let value =
            proptest::option::of(proptest::collection::vec(0u8..2, 0..2).prop_map(bytes::Bytes::from));
        let record = (versions(), value, versions(), proptest::option::of(0u64..3)).prop_map(
            |(version, value, ev, at_ms)| Record { version, value, expiry: Expiry { version: ev, at_ms } },
        );
        proptest::option::of(record)
    }

    proptest! {
        #[test]
        fn with_digests_in_any_places_the_newest_and_those_behind_are_as_with_records(
            held in proptest::collection::vec((holdings(), any::<bool>()), 1..6),
        ) {
            let mut merged = MergedRecord::default();
            for (member, (record, by_digest)) in held.iter().enumerate() {
                match record {
                    Some(record) if *by_digest => merged.digest(member as u8, ReadDigest::of(record)),
                    _ => merged.record(member as u8, record.clone()),
                }
            }
            let mut fetched = 0;
            while let Some(member) = merged.winner_without_value() {
                merged.record(member, held[usize::from(member)].0.clone());
                fetched += 1;
            }
            let records = held.iter().filter_map(|(record, _)| record.clone());
            let newest = records.reduce(|a, b| a.merged(&b));
            prop_assert_eq!(merged.newest(), newest.as_ref());
            let behind: ReplicaMask = (0..held.len()).filter(|&m| held[m].0 != newest).map(|m| m as u8).collect();
            prop_assert_eq!(merged.behind((0..held.len() as u8).collect()), behind);
            prop_assert!(fetched <= held.iter().filter(|(record, by_digest)| record.is_some() && *by_digest).count());
        }
    }

    #[test]
    fn the_expiry_of_a_value_that_was_not_seen_is_not_put_upon_another() {
        let at = |t| Version::new(Timestamp(t), NodeId(1));
        let (old, new) = (Record::put(at(1), "old", None), Record::put(at(2), "new", Some(70)));
        let mut merged = MergedRecord::default();
        merged.record(0, Some(old.clone()));
        merged.digest(1, ReadDigest::of(&new));
        assert_eq!(merged.winner_without_value(), Some(1), "it is asked for everything, and falls silent");
        merged.record(2, Some(old.clone()));
        assert_eq!((merged.winner_without_value(), merged.newest()), (None, Some(&old)));
    }

    #[test]
    fn equal_digests_cost_one_fetch_and_losing_ones_none() {
        let at = |t| Version::new(Timestamp(t), NodeId(1));
        let (old, new) = (Record::put(at(1), "old", None), Record::put(at(2), "new", None));
        let mut merged = MergedRecord::default();
        merged.digest(0, ReadDigest::of(&new));
        merged.digest(1, ReadDigest::of(&old));
        merged.digest(2, ReadDigest::of(&new));
        assert_eq!(merged.winner_without_value(), Some(0));
        merged.record(0, Some(new));
        assert_eq!(merged.winner_without_value(), None);
        assert_eq!(merged.behind((0..3).collect()), [1].into_iter().collect());
    }
}
