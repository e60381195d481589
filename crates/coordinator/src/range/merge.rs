//! Merges the pages that the shards have returned of a range.
//!
//! Invariants:
//! - the merged page ends where the first unfinished one does, because that shard may have any later key or its tombstone;
//! - it ends after at least one key, because each shard has examined one. So the cursor always advances;
//! - a value is returned only if some shard has sent it with the winning version.

use bytes::Bytes;
use quorate_types::{Direction, Record, mutant};
use quorate_wire::{RangePage, ScanContent};

use crate::page::merge::{Bounds, Merged, cut};

/// The first key of the merged page whose newest record has come only without its value.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MissingValue(pub(super) Bytes);

struct Listed {
    key: Bytes,
    record: Record,
    has_value: bool,
}

impl Listed {
    fn absorb(&mut self, other: &mut Listed) {
        let (ours, theirs) = (&mut self.record, &mut other.record);
        // An omitted value is empty, and must not compete with the real one of the same version.
        let is_same_write = ours.version == theirs.version && ours.value.is_some() && theirs.value.is_some();
        if is_same_write && self.has_value != other.has_value {
            let value = if self.has_value { ours.value.take() } else { theirs.value.take() };
            (ours.value, theirs.value) = (Some(Bytes::new()), Some(Bytes::new()));
            ours.merge(theirs);
            (ours.value, self.has_value) = (value, true);
            return;
        }
        if theirs.version > ours.version {
            self.has_value = other.has_value;
        }
        ours.merge(theirs);
    }
}

pub(super) fn merge(
    pages: Vec<RangePage>,
    direction: Direction,
    bounds: &Bounds,
) -> Result<Merged, MissingValue> {
    let ends = || pages.iter().filter_map(|page| page.next.as_ref());
    let mut end = ends().min_by(|a, b| direction.compare(a, b)).cloned();
    mutant!(ranges::MergesBeyondPage => end = ends().max_by(|a, b| direction.compare(a, b)).cloned());
    let mut all = Vec::with_capacity(pages.iter().map(|page| page.entries.len()).sum());
    for RangePage { entries, has_values, .. } in pages {
        let within = entries
            .partition_point(|(key, _)| end.as_ref().is_none_or(|end| direction.compare(key, end).is_le()));
        let listed = |(key, record)| Listed { key, record, has_value: has_values };
        all.extend(entries.into_iter().take(within).map(listed));
    }
    // This sort finds the sorted runs, and only merges them.
    all.sort_by(|a, b| direction.compare(&a.key, &b.key));
    all.dedup_by(|other, first| {
        let is_same = first.key == other.key;
        if is_same {
            first.absorb(other);
        }
        is_same
    });
    let is_missing =
        |it: &&Listed| bounds.content == ScanContent::Records && !it.has_value && it.record.value.is_some();
    let missing: Vec<_> = all.iter().filter(is_missing).map(|it| it.key.clone()).collect();
    let (live, next) = cut(all.into_iter().map(|it| (it.key, it.record)), end, bounds);
    let is_returned = |key: &Bytes| live.binary_search_by(|(other, _)| direction.compare(other, key)).is_ok();
    match missing.into_iter().find(is_returned) {
        Some(key) => Err(MissingValue(key)),
        None => Ok((live, next)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use quorate_types::{KeyRange, NodeId, Timestamp, Version};
    use quorate_wire::Completeness;

    use super::*;

    type Held = BTreeMap<Bytes, Record>;

    fn record(time: u64) -> Record {
        let version = Version::new(Timestamp(time), NodeId(1));
        match time % 4 {
            0 => Record::tombstone(version),
            1 => Record::put(version, "expired", Some(5)),
            _ => Record::put(version, format!("v{time}"), None),
        }
    }

    fn held(records: impl IntoIterator<Item = (u8, u64)>) -> Held {
        let mut sorted: Vec<_> = records.into_iter().collect();
        sorted.sort_unstable();
        sorted.into_iter().map(|(key, time)| (Bytes::from(vec![key]), record(time))).collect()
    }

    fn page(held: &Held, range: &KeyRange, limit: usize) -> RangePage {
        let mut entries: Vec<_> = held.clone().into_iter().filter(|(key, _)| range.contains(key)).collect();
        entries.sort_by(|a, b| range.direction().compare(&a.0, &b.0));
        let next = (entries.len() > limit).then(|| entries[limit - 1].0.clone());
        entries.truncate(limit);
        RangePage {
            entries,
            next,
            has_values: true,
            mark: None,
            completeness: Completeness::Complete,
            shards: 1,
        }
    }

    fn without_values(mut page: RangePage) -> RangePage {
        page.entries.iter_mut().flat_map(|(_, record)| &mut record.value).for_each(Bytes::clear);
        RangePage { has_values: false, ..page }
    }

    fn bounds(entries_max: usize) -> Bounds {
        Bounds {
            entries_max,
            bytes_max: 12,
            wall_ms: 10,
            mark: None,
            is_serial: false,
            content: ScanContent::Records,
        }
    }

    #[test]
    fn a_value_is_missing_only_if_its_newest_version_is_live_and_came_without_it() {
        let own = page(&held([(1, 2), (2, 2), (3, 2), (4, 6)]), &KeyRange::default(), 9);
        let merged_with = |other: Held| {
            let other = without_values(page(&other, &KeyRange::default(), 9));
            let merged = merge(vec![own.clone(), other.clone()], Direction::Ascending, &bounds(9));
            assert_eq!(merged, merge(vec![other, own.clone()], Direction::Ascending, &bounds(9)));
            merged
        };
        let live = held([(1, 2), (4, 6)]).into_iter().collect();
        assert_eq!(merged_with(held([(1, 2), (2, 4), (3, 5), (4, 3)])), Ok((live, None)));
        assert_eq!(merged_with(held([(1, 2), (3, 3), (9, 2)])), Err(MissingValue(Bytes::from(vec![3]))));
    }

    proptest! {
        #[test]
        fn the_pages_of_shards_that_differ_add_up_to_the_merge_of_all_they_hold(
            shards in prop::collection::vec((prop::collection::vec((0u8..30, 0u64..8), 0..40), 1usize..6), 1..4),
            direction in prop::sample::select(vec![Direction::Ascending, Direction::Descending]),
            limit in 1usize..6,
        ) {
            let newest = held(shards.iter().flat_map(|(records, _)| records.clone()));
            let mut wanted = page(&newest, &KeyRange::all(direction), 99).entries;
            wanted.retain(|(_, record)| record.value.is_some() && !record.is_expired(10));

            let (mut seen, mut rest) = (Vec::new(), Some(KeyRange::all(direction)));
            while let Some(range) = rest {
                let pages = shards.iter().map(|(records, limit)| page(&held(records.clone()), &range, *limit));
                let (entries, next) = merge(pages.collect(), direction, &bounds(limit)).unwrap();
                prop_assert!(entries.len() <= limit && next.iter().all(|next| range.contains(next)));
                seen.extend(entries);
                rest = next.map(|next| range.after(&next));
            }
            prop_assert_eq!(seen, wanted);
        }
    }
}
