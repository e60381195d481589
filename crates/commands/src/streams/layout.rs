//! How a stream is stored in one ordered map. docs/internals/formats.md has the bytes.
//!
//! The first byte of a member says what it is. The entries come first, so the position of the metadata is their number, and
//! `XADD` usually finds the last entry and the metadata in the same leaf. The metadata always exists, so a stream without
//! entries keeps its key.
//!
//! Invariant: each pending entry has one member in the index of its consumer, and that consumer exists.

use std::iter::from_fn;
use std::ops::{Deref, Range, RangeInclusive};

use bytes::{Buf, BufMut};
use quorate_types::collection::Element;
use quorate_wire::Reply;
use smallvec::SmallVec;

use super::id::Id;
use super::{Budget, bulk};
use crate::error::Error;
use crate::tree::SortedMap;

const ENTRY: u8 = 1;
const METADATA: u8 = 2;
const GROUP: u8 = 3;
const CONSUMER: u8 = 4;
const PENDING: u8 = 5;
const PENDING_BY_CONSUMER: u8 = 6;
/// Stands for a count or a time that is not known.
const UNKNOWN: u64 = u64::MAX;

/// A member of the map, or the beginning of several.
#[derive(Clone, Debug)]
struct Member(SmallVec<[u8; 64]>);

impl Member {
    /// The tag, and each name after its length, so that no name is the beginning of another.
    fn new(tag: u8, names: &[&[u8]]) -> Member {
        let start = Member(SmallVec::from_slice(&[tag]));
        names.iter().fold(start, |member, name| member.with(&(name.len() as u16).to_be_bytes()).with(name))
    }

    fn with(mut self, bytes: &[u8]) -> Member {
        self.0.extend_from_slice(bytes);
        self
    }

    fn with_id(self, id: Id) -> Member {
        self.with(&id.0.to_be_bytes())
    }

    fn entry(id: Id) -> Member {
        Member::new(ENTRY, &[]).with_id(id)
    }

    fn pending(group: &[u8], id: Id) -> Member {
        Member::new(PENDING, &[group]).with_id(id)
    }

    fn index(group: &[u8], consumer: &[u8]) -> Member {
        Member::new(PENDING_BY_CONSUMER, &[group, consumer])
    }

    /// The smallest member after all that begin with this one.
    fn end(mut self) -> Member {
        while let Some(byte) = self.0.pop() {
            if byte < u8::MAX {
                return self.with(&[byte + 1]);
            }
        }
        self
    }
}

/// What a stream remembers besides its entries.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Metadata {
    /// New entries get larger ids, even if this one was deleted.
    pub last_id: Id,
    /// The largest id that was deleted other than by trimming.
    pub max_deleted_id: Id,
    pub entries_added: u64,
}

impl Metadata {
    fn decode(mut value: &[u8]) -> Metadata {
        Metadata {
            last_id: take_id(&mut value),
            max_deleted_id: take_id(&mut value),
            entries_added: take_number(&mut value),
        }
    }

    fn encode(self) -> [u8; 40] {
        let mut value = [0; 40];
        let mut rest = &mut value[..];
        rest.put_u128(self.last_id.0);
        rest.put_u128(self.max_deleted_id.0);
        rest.put_u64(self.entries_added);
        value
    }
}

/// How far a group has read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub last_delivered_id: Id,
    /// How many entries were added up to that id, if that is known.
    pub entries_read: Option<u64>,
}

impl Progress {
    fn decode(mut value: &[u8]) -> Progress {
        Progress { last_delivered_id: take_id(&mut value), entries_read: take_known(&mut value) }
    }
}

/// When a consumer last asked for entries, and when it last got one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Consumer {
    pub seen_ms: u64,
    pub active_ms: Option<u64>,
}

impl Consumer {
    fn decode(mut value: &[u8]) -> Consumer {
        Consumer { seen_ms: take_number(&mut value), active_ms: take_known(&mut value) }
    }
}

/// The last delivery of a pending entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery<'a> {
    pub consumer: &'a [u8],
    pub at_ms: u64,
    pub count: u64,
}

impl Delivery<'_> {
    fn decode(mut value: &[u8]) -> Delivery<'_> {
        Delivery { at_ms: take_number(&mut value), count: take_number(&mut value), consumer: value }
    }

    pub fn idle_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.at_ms)
    }
}

/// An id with its encoded fields and values.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry<'a> {
    pub id: Id,
    words: &'a [u8],
}

impl<'a> Entry<'a> {
    pub fn words(mut self) -> impl Iterator<Item = &'a [u8]> {
        from_fn(move || take_word(&mut self.words))
    }

    pub fn reply(self) -> Reply {
        Reply::Array(vec![self.id.reply(), Reply::Array(self.words().map(bulk).collect())])
    }
}

fn take_id(bytes: &mut &[u8]) -> Id {
    Id(bytes.try_get_u128().unwrap_or_default())
}

fn take_number(bytes: &mut &[u8]) -> u64 {
    bytes.try_get_u64().unwrap_or_default()
}

fn take_known(bytes: &mut &[u8]) -> Option<u64> {
    bytes.try_get_u64().ok().filter(|number| *number != UNKNOWN)
}

fn take_word<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = match bytes.try_get_u8().ok()? {
        u8::MAX => bytes.try_get_u32().ok()? as usize,
        len => len.into(),
    };
    bytes.split_off(..len)
}

fn put_word(bytes: &mut Vec<u8>, word: &[u8]) {
    if word.len() < u8::MAX.into() {
        bytes.put_u8(word.len() as u8);
    } else {
        bytes.put_u8(u8::MAX);
        bytes.put_u32(word.len() as u32);
    }
    bytes.put_slice(word);
}

fn encode_words<'w>(words: impl Iterator<Item = &'w [u8]> + Clone) -> Vec<u8> {
    let mut value = Vec::with_capacity(words.clone().map(|word| 1 + word.len()).sum());
    words.for_each(|word| put_word(&mut value, word));
    value
}

/// The id at the end of a member.
fn id_of(member: &[u8]) -> Id {
    Id(member.last_chunk().copied().map_or(0, u128::from_be_bytes))
}

/// At most `count` of `positions`, from their start.
pub(super) fn first(positions: Range<usize>, count: u64) -> Range<usize> {
    positions.start..positions.start + count.min(positions.len() as u64) as usize
}

/// At most `count` of `positions`, from their end.
pub(super) fn last(positions: Range<usize>, count: u64) -> Range<usize> {
    positions.end - count.min(positions.len() as u64) as usize..positions.end
}

/// A stream in a shared or a mutable map.
#[derive(Debug)]
pub(super) struct Stream<Map>(pub Map);

impl<Map: Deref<Target = SortedMap>> Stream<Map> {
    pub fn exists(&self) -> bool {
        !self.0.is_empty()
    }

    pub fn metadata(&self) -> Metadata {
        Metadata::decode(self.0.get(&[METADATA]).unwrap_or_default())
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.0.position(&[METADATA])
    }

    /// The number of entries with smaller ids.
    pub fn count_before(&self, id: Id) -> usize {
        self.0.position(&Member::entry(id).0)
    }

    pub fn entry(&self, id: Id) -> Option<Entry<'_>> {
        self.0.get(&Member::entry(id).0).map(|words| Entry { id, words })
    }

    pub fn first_entry(&self) -> Option<Entry<'_>> {
        self.entries(first(0..self.len(), 1)).next()
    }

    pub fn last_entry(&self) -> Option<Entry<'_>> {
        self.entries(last(0..self.len(), 1)).next()
    }

    pub fn entry_positions(&self, ids: RangeInclusive<Id>) -> Range<usize> {
        self.with_ids(Member::new(ENTRY, &[]), ids)
    }

    pub fn entries(&self, positions: Range<usize>) -> impl Iterator<Item = Entry<'_>> {
        self.0.slice(positions).map(|element| Entry { id: id_of(element.member), words: element.value })
    }

    pub fn group(&self, group: &[u8]) -> Option<Progress> {
        self.0.get(&Member::new(GROUP, &[]).with(group).0).map(Progress::decode)
    }

    pub fn group_count(&self) -> usize {
        self.with_prefix(Member::new(GROUP, &[])).len()
    }

    pub fn groups(&self) -> impl Iterator<Item = (&[u8], Progress)> {
        self.named(Member::new(GROUP, &[])).map(|(name, value)| (name, Progress::decode(value)))
    }

    pub fn consumer(&self, group: &[u8], consumer: &[u8]) -> Option<Consumer> {
        self.0.get(&Member::new(CONSUMER, &[group]).with(consumer).0).map(Consumer::decode)
    }

    pub fn consumer_count(&self, group: &[u8]) -> usize {
        self.with_prefix(Member::new(CONSUMER, &[group])).len()
    }

    pub fn consumers(&self, group: &[u8]) -> impl Iterator<Item = (&[u8], Consumer)> {
        self.named(Member::new(CONSUMER, &[group])).map(|(name, value)| (name, Consumer::decode(value)))
    }

    pub fn delivery(&self, group: &[u8], id: Id) -> Option<Delivery<'_>> {
        self.0.get(&Member::pending(group, id).0).map(Delivery::decode)
    }

    /// The positions of the pending entries of a group, or of one of its consumers.
    pub fn pending_positions(
        &self,
        group: &[u8],
        consumer: Option<&[u8]>,
        ids: RangeInclusive<Id>,
    ) -> Range<usize> {
        let prefix = consumer
            .map_or_else(|| Member::new(PENDING, &[group]), |consumer| Member::index(group, consumer));
        self.with_ids(prefix, ids)
    }

    /// The pending entries at some of [`Stream::pending_positions`].
    pub fn pending(&self, group: &[u8], positions: Range<usize>) -> impl Iterator<Item = (Id, Delivery<'_>)> {
        self.0.slice(positions).map(move |element| {
            let id = id_of(element.member);
            // An unread page must not shorten the result, or the caller would read on in search of more.
            let value = match element.member {
                [PENDING, ..] => element.value,
                _ => self.0.get(&Member::pending(group, id).0).unwrap_or_default(),
            };
            (id, Delivery::decode(value))
        })
    }

    /// The rest of each member that begins with `prefix`, and its value.
    fn named(&self, prefix: Member) -> impl Iterator<Item = (&[u8], &[u8])> {
        let skipped = prefix.0.len();
        let elements = self.0.slice(self.with_prefix(prefix));
        elements.map(move |element| (element.member.get(skipped..).unwrap_or_default(), element.value))
    }

    fn with_prefix(&self, prefix: Member) -> Range<usize> {
        self.between(&prefix.clone(), &prefix.end())
    }

    fn with_ids(&self, prefix: Member, ids: RangeInclusive<Id>) -> Range<usize> {
        self.between(&prefix.clone().with_id(*ids.start()), &prefix.with_id(*ids.end()).end())
    }

    fn between(&self, start: &Member, end: &Member) -> Range<usize> {
        let start = self.0.position(&start.0);
        start..self.0.position(&end.0).max(start)
    }
}

impl Stream<&mut SortedMap> {
    pub fn set_metadata(&mut self, metadata: Metadata) {
        self.0.set(&[METADATA], &metadata.encode());
    }

    pub fn add_entry<'w>(&mut self, id: Id, words: impl Iterator<Item = &'w [u8]> + Clone) {
        self.0.set(&Member::entry(id).0, &encode_words(words));
    }

    /// Adds an entry with the id that `id_after` chooses after the last one. Returns that id and the number of entries.
    pub fn append<'w>(
        &mut self,
        words: impl Iterator<Item = &'w [u8]> + Clone,
        id_after: impl FnOnce(Id) -> Result<Id, &'static str>,
    ) -> Result<(Id, usize), &'static str> {
        let (len, value, previous) = self.0.get_with_previous(&[METADATA]).unwrap_or_default();
        let old = Metadata::decode(value);
        let id = id_after(old.last_id)?;
        let metadata = Metadata { last_id: id, entries_added: old.entries_added.saturating_add(1), ..old };
        let member = Member::entry(id).0;
        if previous.is_some_and(|previous| *previous < *member) {
            let (words, metadata) = (encode_words(words), metadata.encode());
            let new = [Element::field(&member, &words), Element::field(&[METADATA], &metadata)];
            self.0.insert_and_replace(len, &new);
            return Ok((id, len + 1));
        }
        // The entry may belong to an earlier leaf than the metadata.
        self.add_entry(id, words);
        self.set_metadata(metadata);
        Ok((id, self.len()))
    }

    /// Deletes an entry and notes its id. Returns whether it existed.
    pub fn remove_entry(&mut self, id: Id) -> bool {
        let (metadata, existed) = (self.metadata(), self.0.remove(&Member::entry(id).0));
        if existed && id > metadata.max_deleted_id {
            self.set_metadata(Metadata { max_deleted_id: id, ..metadata });
        }
        existed
    }

    pub fn remove_oldest(&mut self, count: usize) {
        self.0.remove_range(0..count);
    }

    pub fn set_group(&mut self, group: &[u8], progress: Progress) {
        let (id, read) = (progress.last_delivered_id.0, progress.entries_read.unwrap_or(UNKNOWN));
        let value = [&id.to_be_bytes()[..], &read.to_be_bytes()].concat();
        self.0.set(&Member::new(GROUP, &[]).with(group).0, &value);
    }

    /// Deletes a group with its consumers and pending entries. Returns whether it existed.
    pub fn remove_group(&mut self, group: &[u8]) -> bool {
        for tag in [CONSUMER, PENDING, PENDING_BY_CONSUMER] {
            self.0.remove_range(self.with_prefix(Member::new(tag, &[group])));
        }
        self.0.remove(&Member::new(GROUP, &[]).with(group).0)
    }

    pub fn set_consumer(&mut self, group: &[u8], consumer: &[u8], times: Consumer) {
        let value = [times.seen_ms, times.active_ms.unwrap_or(UNKNOWN)].map(u64::to_be_bytes);
        self.0.set(&Member::new(CONSUMER, &[group]).with(consumer).0, value.as_flattened());
    }

    /// Notes that a consumer has asked for entries, and creates it if necessary.
    pub fn see_consumer(&mut self, group: &[u8], consumer: &[u8], now_ms: u64) {
        let active_ms = self.consumer(group, consumer).and_then(|times| times.active_ms);
        self.set_consumer(group, consumer, Consumer { seen_ms: now_ms, active_ms });
    }

    /// Deletes a consumer with its pending entries, and returns their number.
    pub fn remove_consumer(
        &mut self,
        group: &[u8],
        consumer: &[u8],
        budget: &mut Budget,
    ) -> Result<usize, Error> {
        let index = self.with_prefix(Member::index(group, consumer));
        let ids = self.0.slice(index.clone()).map(|element| budget.charge(0).map(|()| id_of(element.member)));
        let ids = ids.collect::<Result<Vec<_>, _>>()?;
        // If a page is unread, the run is discarded, so its writes would be wasted.
        if ids.len() == index.len() {
            self.0.remove_range(index);
            for id in &ids {
                self.0.remove(&Member::pending(group, *id).0);
            }
            self.0.remove(&Member::new(CONSUMER, &[group]).with(consumer).0);
        }
        Ok(ids.len())
    }

    /// Makes an entry pending for the consumer of `delivery`, and for no other.
    pub fn set_pending(&mut self, group: &[u8], id: Id, delivery: Delivery<'_>) {
        let is_owner = self.delivery(group, id).map(|old| old.consumer == delivery.consumer);
        if is_owner == Some(false) {
            self.remove_from_index(group, id);
        }
        if is_owner != Some(true) {
            self.0.set(&Member::index(group, delivery.consumer).with_id(id).0, &[]);
        }
        let value =
            [&delivery.at_ms.to_be_bytes(), &delivery.count.to_be_bytes(), delivery.consumer].concat();
        self.0.set(&Member::pending(group, id).0, &value);
    }

    /// Returns whether the entry was pending.
    pub fn remove_pending(&mut self, group: &[u8], id: Id) -> bool {
        self.remove_from_index(group, id);
        self.0.remove(&Member::pending(group, id).0)
    }

    fn remove_from_index(&mut self, group: &[u8], id: Id) {
        if let Some(member) = self.delivery(group, id).map(|old| Member::index(group, old.consumer)) {
            self.0.remove(&member.with_id(id).0);
        }
    }
}
