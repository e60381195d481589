//! The votes of keys: their promises and chains. A vote is a *separate* record in the keyspace of votes, or it is *embedded*.
//!
//! After most changes the vote is closed, and its ballot is the version of the key's record. The record then needs only the chain to
//! stand for the whole vote. A purge of votes does not visit such records: their chains stay, and count as absent. When a record
//! is overwritten, removed or truncated, its vote is *displaced* and becomes a separate one.
//!
//! Invariants:
//! - [`Store::vote`], the digests and the listings are the same as if all votes were separate;
//! - a separate vote includes the embedded vote of its key, so it is the whole answer;
//! - a displaced vote is in the same checkpoint as the change of its record. Truncations are no such change, so merges keep the
//!   truncated record until [`Store::votes_separated_through`] has passed it.
//!
//! Source: docs/internals/adr/0038-a-vote-is-embedded-in-its-record.md.

use quorate_types::{
    BucketId, KeyVote, KeyspaceId, Merge, PartitionId, RecordRef, Timestamp, Token, TruncationMark,
};

use super::{Access, Store};
use crate::bucket::{HashedKey, Slice};
use crate::disk::SpaceLevel;
use crate::due::Notes;
use crate::held::{Held, Residency, closed_vote};
use crate::keyspace::Keyspace;
use crate::prefetch;

/// A chain stays in its record until the next write, so only short ones are embedded. This is enough for three coordinators.
const EMBEDDED_BYTES_MAX: usize = 48;

impl Keyspace {
    /// A key's record, even if a truncation hides it: votes are not truncated.
    #[inline]
    fn stored(&self, bucket: usize, hashed: HashedKey<'_>) -> Option<Held<'_>> {
        self.buckets[bucket].find(hashed, &self.records).map(|(_, stored)| Held::unpack(stored).1)
    }

    /// In a keyspace of votes, a key's separate vote.
    #[inline]
    fn separate_vote(&self, bucket: usize, hashed: HashedKey<'_>) -> Option<RecordRef<'_>> {
        self.may_contain(bucket, hashed.token).then(|| self.read(bucket, hashed))??.resident()
    }
}

impl Store {
    /// `key`'s promise and chain, if it was changed recently.
    pub fn vote(&self, keyspace: KeyspaceId, token: Token, key: &[u8]) -> Option<KeyVote<'_>> {
        let (votes, slot) = (self.keyspaces.get(&keyspace.for_votes())?, self.slot(token.partition()));
        let hashed = HashedKey { token, key };
        votes.separate_vote(slot, hashed).or_else(|| self.embedded_vote(votes, keyspace, hashed)).map(KeyVote)
    }

    /// The vote in the record of a key of `keyspace`, unless `votes` has purged it.
    #[inline]
    fn embedded_vote(
        &self,
        votes: &Keyspace,
        keyspace: KeyspaceId,
        hashed: HashedKey<'_>,
    ) -> Option<RecordRef<'_>> {
        let slot = votes.bucket_of(hashed.token.partition());
        let ballots = votes.buckets.embedded(slot)?;
        let vote = self.keyspaces.get(&keyspace)?.stored(slot, hashed)?.vote()?;
        ballots.contains(&vote.version.timestamp).then_some(vote)
    }

    /// Prefetches what [`Store::vote`] reads besides the records of the keys at `places`.
    pub fn prefetch_votes(&self, places: impl Iterator<Item = (KeyspaceId, Token)>) {
        let lookups = places.filter_map(|(keyspace, token)| {
            let votes = self.keyspaces.get(&keyspace.for_votes())?;
            let slot = votes.bucket_of(token.partition());
            votes.buckets.prefetch_embedded(slot);
            votes.may_contain(slot, token).then(|| votes.lookup_for_write(token))
        });
        prefetch::records(&prefetch::tables(lookups));
    }

    /// No promise of a keyspace is later, and no purge of its votes.
    #[inline]
    pub fn newest_promise(&self, keyspace: KeyspaceId) -> Option<Timestamp> {
        self.keyspaces.get(&keyspace.for_votes()).map(|votes| votes.newest.max(votes.sealed))
    }

    /// Whether a key of `bucket` has a vote. O(1).
    pub fn has_votes(&self, BucketId { keyspace, partition }: BucketId) -> bool {
        let (votes, slot) = (self.keyspaces.get(&keyspace.for_votes()), self.slot(partition));
        votes.is_some_and(|votes| votes.buckets[slot].len() > 0 || votes.buckets.embedded(slot).is_some())
    }

    /// Merges a [`KeyVote`] for a key of `keyspace`. Votes stay in memory.
    pub fn apply_vote(&mut self, keyspace: KeyspaceId, token: Token, key: &[u8], vote: RecordRef<'_>) {
        let (id, hashed) = (keyspace.for_votes(), HashedKey { token, key });
        match self.keyspaces.get(&id).and_then(|votes| self.embedded_vote(votes, keyspace, hashed)) {
            None => self.merge_separate(id, hashed, vote),
            Some(embedded) if embedded.includes(vote) => {}
            Some(embedded) => {
                self.merge_separate(id, hashed, embedded.to_record().merged(&vote.to_record()).view());
            }
        }
    }

    fn merge_separate(&mut self, votes: KeyspaceId, hashed: HashedKey<'_>, vote: RecordRef<'_>) {
        let merge = self.merge(votes, hashed, vote, Residency::Pinned, &[]);
        debug_assert!(merge.is_some(), "a vote is never cold");
    }

    /// [`Store::apply_view`] of an accepted record and [`Store::apply_vote`] of its vote. If it is pending, neither is applied.
    pub fn apply_accepted(
        &mut self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
        vote: RecordRef<'_>,
        record: RecordRef<'_>,
    ) -> Access<Merge> {
        let hashed = HashedKey { token, key };
        if let Some(chain) = Store::chain_to_embed(vote, record)
            && self.replaces_value(keyspace, hashed, record)
            && self.begin_embedding(keyspace.for_votes(), hashed, vote)
        {
            let merge = self.merge(keyspace, hashed, record, Residency::Cached, chain);
            return Access::Ready(merge.expect("a newer value does not need the old one"));
        }
        let merge = self.apply_view(keyspace, token, key, record);
        if let Access::Ready(_) = merge {
            self.apply_vote(keyspace, token, key, vote);
        }
        merge
    }

    /// The chain of `vote`, if `record` with that chain may stand for both.
    #[inline]
    pub fn chain_to_embed<'a>(vote: RecordRef<'a>, record: RecordRef<'_>) -> Option<&'a [u8]> {
        let chain = vote.value.filter(|chain| (1..=EMBEDDED_BYTES_MAX).contains(&chain.len()))?;
        let closed = closed_vote(record.version, chain);
        let is_of_record = (vote.version, vote.expiry) == (closed.version, closed.expiry);
        (is_of_record && record.kind().merges_by_version()).then_some(chain)
    }

    /// Whether the key will have the version and the value of `record` after a merge, and does not have them yet.
    fn replaces_value(&self, keyspace: KeyspaceId, hashed: HashedKey<'_>, record: RecordRef<'_>) -> bool {
        let held = self.held(keyspace, hashed.token, hashed.key);
        held.is_none_or(|held| held.version() < record.version && !held.has_siblings())
    }

    /// Updates the keyspace `id` of votes for one that will be embedded. Returns false if that vote must be separate.
    fn begin_embedding(&mut self, id: KeyspaceId, hashed: HashedKey<'_>, vote: RecordRef<'_>) -> bool {
        let (votes, ballot) = (self.keyspaces.or_new(id, self.config), vote.version.timestamp);
        let slot = votes.bucket_of(hashed.token.partition());
        // An embedded vote would count as purged, but one that arrives after a purge stays until the next.
        if ballot <= votes.buckets[slot].purged {
            return false;
        }
        if let Some(separate) = votes.separate_vote(slot, hashed) {
            if !vote.includes(separate) {
                return false;
            }
            votes.remove(hashed);
            self.changes.remove(id, hashed);
        }
        votes.buckets.add_embedded(slot, ballot);
        votes.newest = votes.newest.max(ballot);
        true
    }

    /// Makes separate votes of those that the last change of `id` has displaced, unless they are purged.
    #[inline(never)]
    pub(crate) fn separate_displaced(&mut self, id: KeyspaceId) {
        let Some(keyspace) = self.keyspaces.get_mut(&id) else { return };
        for (key, vote) in std::mem::take(&mut keyspace.displaced.0) {
            let token = Token::of(&key, self.config.hash_seed);
            if self.loading.contains(token.partition()) {
                // The separate votes of the partition and their purge mark may not be read yet.
                self.loading.displaced.entry(token.partition()).or_default().push((id, key, vote));
            } else {
                self.separate(id, HashedKey { token, key: &key }, vote.view());
            }
        }
    }

    /// The same for the votes that were displaced while `partition` was being loaded.
    pub(crate) fn separate_displaced_in(&mut self, partition: PartitionId) {
        for (id, key, vote) in self.loading.displaced.remove(&partition).unwrap_or_default() {
            self.separate(
                id,
                HashedKey { token: Token::of(&key, self.config.hash_seed), key: &key },
                vote.view(),
            );
        }
    }

    fn separate(&mut self, id: KeyspaceId, HashedKey { token, key }: HashedKey<'_>, vote: RecordRef<'_>) {
        let (votes, slot) = (self.keyspaces.get(&id.for_votes()), self.slot(token.partition()));
        if votes
            .and_then(|votes| votes.buckets.embedded(slot))
            .is_some_and(|it| it.contains(&vote.version.timestamp))
        {
            self.apply_vote(id, token, key, vote);
        }
    }

    /// The embedded votes that a bucket of the keyspace `id` of votes lacks among its records, from `after` to the end of that
    /// partition, in order. Reads the slices that were written since the last purge of votes.
    pub(crate) fn embedded_votes<'a>(
        &'a self,
        id: KeyspaceId,
        after: HashedKey<'a>,
    ) -> impl Iterator<Item = (HashedKey<'a>, RecordRef<'a>)> {
        let slot = self.slot(after.token.partition());
        let found = self.keyspaces.get(&id).and_then(|votes| {
            Some((votes, votes.buckets.embedded(slot)?, self.keyspaces.get(&id.for_votes())?))
        });
        found.into_iter().flat_map(move |(votes, ballots, keyspace)| {
            let of_slice = move |slice: &'a Slice| {
                let notes = if slice.summary.newest < *ballots.start() { Notes::NONE } else { Notes::ALL };
                let records = slice.stored(notes, &keyspace.records).map(Held::unpack);
                let embedded = records.filter_map(|(key, held)| {
                    let vote = held.vote().filter(|vote| ballots.contains(&vote.version.timestamp))?;
                    let hashed = HashedKey { token: Token::of(key, self.config.hash_seed), key };
                    (hashed > after && votes.separate_vote(slot, hashed).is_none()).then_some((hashed, vote))
                });
                let mut embedded: Vec<_> = embedded.collect();
                embedded.sort_unstable_by_key(|(hashed, _)| *hashed);
                embedded
            };
            keyspace.buckets[slot].slices.starting_at(after.token).flat_map(move |(_, slice)| of_slice(slice))
        })
    }

    /// The part of a keyspace's truncation in which every vote is separate or purged. O(buckets) during a sweep.
    pub(crate) fn votes_separated_through(&self, id: KeyspaceId) -> Option<TruncationMark> {
        let keyspace = self.keyspaces.get(&id)?;
        if self.is_loading() {
            return None;
        }
        let (mark, votes) = (keyspace.mark?, self.keyspaces.get(&id.for_votes()));
        let oldest =
            votes.filter(|_| keyspace.is_sweeping()).and_then(|votes| votes.buckets.oldest_embedded());
        Some(oldest.map_or(mark, |oldest| mark.min(TruncationMark(Timestamp(oldest.0 - 1)))))
    }

    /// Whether the truncation of a keyspace may hide records whose votes exist nowhere else.
    pub(crate) fn has_hidden_votes(&self, id: KeyspaceId) -> bool {
        self.votes_separated_through(id) < self.truncation(id)
    }

    /// A sweep writes the votes that it displaces. Without room for them it waits for a checkpoint, or until they are purged.
    pub(super) fn is_sweep_paused(&self, id: KeyspaceId) -> bool {
        // An exhausted disk takes no purge, so there the sweep is the only way on.
        (self.needs_checkpoint() || self.disk_room().level == SpaceLevel::Full) && self.has_hidden_votes(id)
    }
}
