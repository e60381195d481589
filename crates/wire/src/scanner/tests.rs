//! The order that a scan chooses, and keeps.

use crate::{FailedIn, Failure};
use quorate_types::{Direction, NodeId, Record, Refusal, Timestamp, Version};

use super::order::{SwappedBounds, keys_between};
use super::*;

fn scanner(order: ScanOrder, from: Option<ScanPosition>) -> Scanner<ResponseBody> {
    let query = ScanQuery { prefix: "a".into(), ..ScanQuery::new(KeyspaceId(1), None, 10) };
    Scanner::resume(query, order, from)
}

/// Answers the next request. Returns its range, if it has one, and whether its page is an error.
fn answer(scanner: &mut Scanner<ResponseBody>, response: ResponseBody) -> (Option<KeyRange>, bool) {
    let (ticket, request) = scanner.next_request().unwrap();
    scanner.on_response(ticket, response, |other| other);
    let range = if let RequestBody::Range(request) = request { Some(request.range) } else { None };
    (range, scanner.next_page().unwrap().is_err())
}

fn page(next: Option<&'static str>) -> ResponseBody {
    let record = Record::put(Version::new(Timestamp(1), NodeId(1)), "v", None);
    ResponseBody::Page(PageOutcome::Page {
        entries: vec![("a1".into(), record)],
        next: next.map(Bytes::from),
    })
}

fn not_ordered() -> ResponseBody {
    ResponseBody::Failed(FailedIn::Scan, Failure::Refused(Refusal::NotOrdered { keyspace: "default".into() }))
}

fn prefix() -> KeyRange {
    KeyRange::default().starting_at("a").ending_before("b")
}

#[test]
fn a_scan_falls_back_to_the_ring_only_if_its_first_page_lacks_the_order() {
    for reason in [Refusal::NotOrdered { keyspace: "default".into() }, Refusal::Indexing] {
        let mut scan = scanner(ScanOrder::KeysIfOrdered, None);
        assert_eq!(answer(&mut scan, ResponseBody::refused(reason)), (Some(prefix()), false));
        assert_eq!(scan.position(), Some((PartitionId(0), None)));
        assert_eq!(answer(&mut scan, page(None)), (None, false));
    }
    let mut scan = scanner(ScanOrder::KeysIfOrdered, None);
    assert_eq!(answer(&mut scan, ResponseBody::refused(Refusal::ShuttingDown)), (Some(prefix()), true));
    assert_eq!(answer(&mut scan, page(Some("a2"))), (Some(prefix()), false));
    assert_eq!(answer(&mut scan, not_ordered()), (Some(prefix().after(b"a2")), true));
    assert_eq!(answer(&mut scan, page(None)), (Some(prefix().after(b"a2")), false));
    assert_eq!(scan.position(), None);
    assert!(answer(&mut scanner(ScanOrder::Keys(prefix()), None), not_ordered()).1);
}

#[test]
fn a_position_keeps_the_order_of_its_scan() {
    for order in [ScanOrder::Ring, ScanOrder::KeysIfOrdered] {
        let mut on_ring = scanner(order.clone(), Some((PartitionId(7), Some("a2".into()))));
        assert_eq!(answer(&mut on_ring, page(None)), (None, false));
        let mut in_range = scanner(order, Some((ALL_PARTITIONS, Some("a2".into()))));
        assert_eq!(answer(&mut in_range, not_ordered()), (Some(prefix().after(b"a2")), true));
    }
    assert!(!ScanOrder::Keys(prefix()).can_continue_in(PartitionId(7)));
}

#[test]
fn both_bounds_are_included_and_an_empty_one_is_none() {
    for direction in [Direction::Ascending, Direction::Descending] {
        let kept = |from: &str, to: &str| {
            let range = keys_between(from.as_bytes(), to.as_bytes(), direction)?;
            Ok(["a", "b", "c", "c\0"]
                .into_iter()
                .filter(|key| range.contains(key.as_bytes()))
                .collect::<String>())
        };
        assert_eq!(kept("b", "c"), Ok("bc".into()));
        assert_eq!(kept("b", "b"), Ok("b".into()));
        assert_eq!(kept("", "b"), Ok("ab".into()));
        assert_eq!(kept("c", ""), Ok("cc\0".into()));
        assert_eq!(kept("c", "b"), Err(SwappedBounds));
    }
}
