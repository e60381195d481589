//! Merges the pages of several replicas into one.
//!
//! Invariants:
//! - an entry is returned only if every replica asked has returned its entries up to that key: beyond the lowest end
//!   of the unfinished pages a replica may hold a newer record or a tombstone;
//! - the cursor is the last key examined, so that nothing is skipped or repeated.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_ring::Ring;
use quorate_types::intent::is_decision_key;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Head, Record, RecordKind, Token, TruncationMark};
use quorate_wire::ScanContent;

/// The page of one replica.
#[derive(Debug)]
pub(super) struct ReplicaPage {
    pub(super) entries: Vec<(Bytes, Record)>,
    pub(super) done: bool,
}

/// The limits of a page, and the time by which expiry is judged.
pub(crate) struct Bounds {
    pub(crate) entries_max: usize,
    pub(crate) bytes_max: u64,
    pub(crate) wall_ms: u64,
    /// The truncation mark of the keyspace: replicas omit the records that it hides.
    pub(crate) mark: Option<TruncationMark>,
    /// Whether the keyspace is serial, so that its reserved keys are not those of clients.
    pub(crate) is_serial: bool,
    pub(crate) content: ScanContent,
}

/// Live records in the order of the page, and the key after which to continue.
pub(crate) type Merged = (Vec<(Bytes, Record)>, Option<Bytes>);

type Place = (Token, Bytes);

pub(crate) fn entry_bytes((key, record): &(Bytes, Record)) -> u64 {
    (key.len() + record.value.as_ref().map_or(0, Bytes::len)) as u64
}

pub(super) fn merge(ring: &Ring, pages: Vec<ReplicaPage>, bounds: &Bounds) -> Merged {
    let place = |key: &Bytes| (ring.token(key), key.clone());
    let unfinished = pages.iter().filter(|page| !page.done);
    let horizon: Option<Place> = unfinished.filter_map(|p| p.entries.last()).map(|(key, _)| place(key)).min();
    let mut newest: BTreeMap<Place, Record> = BTreeMap::new();
    for (key, record) in pages.into_iter().flat_map(|page| page.entries) {
        let place = place(&key);
        if horizon.as_ref().is_none_or(|end| place <= *end) {
            newest.entry(place).and_modify(|have| absorb(have, &record)).or_insert(record);
        }
    }
    cut(newest.into_iter().map(|((_, key), record)| (key, record)), horizon.map(|(_, key)| key), bounds)
}

fn absorb(have: &mut Record, more: &Record) {
    have.merge(more);
}

/// The live records among `newest` that fit into a page. The replicas have returned all keys up to `end`, or all if it is `None`.
pub(crate) fn cut(
    newest: impl Iterator<Item = (Bytes, Record)>,
    end: Option<Bytes>,
    bounds: &Bounds,
) -> Merged {
    let (mut live, mut bytes, mut last) = (Vec::new(), 0, None);
    for (key, record) in newest {
        // A page does not wait for transactions.
        let Some(mut record) = record.without_intent().filter(|_| !is_decision_key(&key)) else {
            last = Some(key);
            continue;
        };
        if record.kind() != RecordKind::Plain {
            record = record.into_plain(bounds.wall_ms, bounds.mark);
        } else if let Some(mark) = bounds.mark {
            record.merge(&mark.tombstone());
        }
        if bounds.is_serial
            && let Some(head) = record.value.as_deref().and_then(Head::parse)
        {
            // The record of a large collection has no expiry, because it must stay until its pages are freed.
            record.expiry.at_ms = head.expires_at_ms;
        }
        let is_reserved = bounds.is_serial && key.starts_with(&RESERVED_KEY_PREFIX);
        let visible = record.value.is_some() && !record.is_expired(bounds.wall_ms) && !is_reserved;
        if bounds.content == ScanContent::Keys {
            // Siblings arrive whole, and so do some records of serial keyspaces and all of older replicas.
            record.value = record.value.map(|_| Bytes::new());
        }
        let entry = (key.clone(), record);
        if visible {
            bytes += entry_bytes(&entry);
            if live.len() == bounds.entries_max || (bytes > bounds.bytes_max && !live.is_empty()) {
                return (live, last);
            }
            live.push(entry);
        }
        last = Some(key);
    }
    (live, end)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_ring::Member;
    use quorate_types::{KeyspaceId, NodeId, Timestamp, Version};

    use super::*;

    fn ring() -> Ring {
        Ring::build(3, &[Member::new(NodeId(1), 1.0, None)], &[(KeyspaceId(1), 1)]).unwrap()
    }

    fn record(version: u64, kind: u8) -> Record {
        let version = Version::new(Timestamp(version), NodeId(1));
        match kind {
            0 => Record::tombstone(version),
            1 => Record::put(version, "expired", Some(5)),
            _ => Record::put(version, format!("v{version}"), None),
        }
    }

    /// One replica's whole partition, in order.
    fn holdings(ring: &Ring, held: &[(u8, u64, u8)]) -> BTreeMap<Place, Record> {
        let mut map = BTreeMap::new();
        for &(key, version, kind) in held {
            let key = Bytes::from(vec![b'k', key]);
            let incoming = record(version, (version as u8 + kind) % 4);
            let at = (ring.token(&key), key);
            map.entry(at).and_modify(|have| absorb(have, &incoming)).or_insert(incoming);
        }
        map
    }

    fn page(held: &BTreeMap<Place, Record>, after: Option<&Place>, limit: usize) -> ReplicaPage {
        let rest: Vec<_> = held.iter().filter(|&(place, _)| after.is_none_or(|a| place > a)).collect();
        let entries =
            rest.iter().take(limit).map(|&((_, key), record)| (key.clone(), record.clone())).collect();
        ReplicaPage { entries, done: rest.len() <= limit }
    }

    #[test]
    fn what_a_truncation_deleted_is_left_out_though_a_replica_that_missed_it_shows_it() {
        let ring = ring();
        let behind = holdings(&ring, &[(1, 3, 3), (2, 5, 5)]);
        let mark = Some(TruncationMark(Timestamp(4)));
        let bounds = Bounds {
            is_serial: false,
            entries_max: 10,
            bytes_max: 1_000,
            wall_ms: 10,
            mark,
            content: ScanContent::Records,
        };
        let pages = vec![page(&BTreeMap::new(), None, 10), page(&behind, None, 10)];
        let (entries, next) = merge(&ring, pages, &bounds);
        let keys: Vec<_> = entries.into_iter().map(|(key, _)| key).collect();
        assert_eq!((keys, next), (vec![Bytes::from(vec![b'k', 2])], None));
    }

    proptest! {
        #[test]
        fn pages_of_replicas_that_differ_add_up_to_the_merge_of_all_they_hold(
            held in proptest::collection::vec(proptest::collection::vec((0u8..30, 0u64..6, 0u8..1), 0..40), 1..4),
            limit in 1usize..6,
            bytes_max in 1u64..40,
        ) {
            let ring = ring();
            let replicas: Vec<_> = held.iter().map(|h| holdings(&ring, h)).collect();
            let mut all = BTreeMap::new();
            for (place, record) in replicas.iter().flatten() {
                all.entry(place.clone()).and_modify(|have| absorb(have, record)).or_insert(record.clone());
            }
            let live = all.into_iter().filter(|(_, r)| r.value.is_some() && !r.is_expired(10));
            let wanted: Vec<_> = live.map(|((_, key), record)| (key, record)).collect();

            let bounds = Bounds { is_serial: false, entries_max: limit, bytes_max, wall_ms: 10, mark: None, content: ScanContent::Records };
            let (mut seen, mut after, mut rounds) = (Vec::new(), None::<Bytes>, 0);
            loop {
                let place = after.as_ref().map(|key| (ring.token(key), key.clone()));
                let pages = replicas.iter().map(|held| page(held, place.as_ref(), limit)).collect();
                let (entries, next) = merge(&ring, pages, &bounds);
                prop_assert!(entries.len() <= limit);
                prop_assert!(entries.len() <= 1 || entries.iter().map(entry_bytes).sum::<u64>() <= bytes_max);
                seen.extend(entries);
                rounds += 1;
                prop_assert!(rounds < 200, "the cursor stands still");
                if next.is_none() {
                    break;
                }
                after = next;
            }
            prop_assert_eq!(seen, wanted);
        }
    }
}
