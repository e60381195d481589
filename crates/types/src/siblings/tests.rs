use proptest::prelude::*;

use super::*;
use crate::limits::PAST_RANGES_MAX;
use crate::{ContextInvalid, KeyspaceId, Merge};

fn version(at: u64) -> Version {
    Version::new(Timestamp(at), NodeId(9))
}

/// The write of `node` at `at`, whose write before it was at `after`. Its value is its time.
fn put(node: u32, (after, at): (u64, u64), seen: Option<&Record>) -> Record {
    let actor = Actor { node: NodeId(node), incarnation: 7 };
    let range = DotRange { actor, after: Timestamp(after), through: Timestamp(at), counter: at };
    let mut context = seen.map(context_of).unwrap_or_default();
    context.extend([range]);
    let sibling = Sibling {
        version: version(at),
        dot: range.last(),
        value: at.to_string().into(),
        expires_at_ms: None,
    };
    Siblings { values: vec![sibling], context }.into_record(version(at))
}

fn context_of(record: &Record) -> CausalContext {
    Siblings::of(record.view()).context
}

fn values(record: &Record) -> Vec<u64> {
    Siblings::of(record.view()).values.iter().map(|sibling| sibling.version.timestamp.0).collect()
}

fn merged<'a>(records: impl Iterator<Item = &'a Record>) -> Option<Record> {
    records.cloned().reduce(|all, one| all.merged(&one))
}

#[test]
fn a_context_does_not_replace_an_earlier_write_of_the_same_node_that_it_has_not_seen() {
    let (first, second) = (put(1, (0, 1), None), put(1, (1, 2), None));
    let all = put(1, (2, 3), Some(&second)).merged(&second).merged(&first);
    assert_eq!((values(&all), context_of(&all).ranges().len()), (vec![3, 1], 1));
    assert!(context_of(&all).covers(&context_of(&second), Timestamp(0)));
    assert!(!context_of(&second).covers(&context_of(&first), Timestamp(0)));
    assert!(context_of(&second).covers(&context_of(&first), Timestamp(1)));
}

#[test]
fn a_record_is_dead_with_its_last_value() {
    let mut siblings = Siblings::of(put(1, (0, 1), None).merged(&put(2, (0, 2), None)).view());
    let dead_from = |siblings: &Siblings| siblings.clone().into_record(version(2)).view().dead_from();
    siblings.values[0].expires_at_ms = Some(10);
    assert_eq!((dead_from(&siblings), siblings.clone().visible(10, None).values.len()), (None, 1));
    siblings.values[1].expires_at_ms = Some(20);
    assert_eq!(dead_from(&siblings), Some(Timestamp::from_parts(20, 0)));
    siblings.values.clear();
    assert_eq!(dead_from(&siblings), Some(Timestamp(2)));
}

#[test]
fn a_value_from_before_the_keyspace_had_siblings_is_one_of_them() {
    let old = Record::put(version(1), "old", None);
    assert_eq!(values(&old.clone().merged(&put(1, (0, 2), None))), [2, 1]);
    assert_eq!(values(&put(1, (0, 2), Some(&old)).merged(&old)), [2]);
}

#[test]
fn the_context_is_bounded_and_keeps_the_dots_of_values() {
    let (mut held, mut last) = (put(1, (0, 1), None), None);
    for at in 2..200 {
        let write = put(at as u32, (0, at), last.as_ref());
        held.merge(&write);
        last = Some(write);
    }
    assert_eq!((values(&held), context_of(&held).ranges().len()), (vec![199, 1], PAST_RANGES_MAX + 2));
    assert!(context_of(&held).covers(&context_of(&last.unwrap()), context_of(&held).pruned()));
    assert_eq!(values(&put(1, (1, 200), Some(&held)).merged(&held)), [200]);
}

#[test]
fn a_merge_beyond_the_largest_record_keeps_the_newest_values() {
    let large = [1, 2, 3].map(|at| {
        let mut siblings = Siblings::of(put(1, (at - 1, at), None).view());
        siblings.values[0].value = vec![0; 3 << 20].into();
        siblings.into_record(version(at))
    });
    assert_eq!(values(&merged(large.iter()).unwrap()), [3, 2]);
}

#[test]
fn the_bytes_of_a_record_are_frozen() {
    let (sibling, context) = ([5, 9, 3, 7, 5, 1, b'5', 0], [0, 0, 1, 3, 7, 4, 5, 5, 0]);
    assert_eq!(put(3, (4, 5), None).value.unwrap(), [&[0xd7, 1, 1][..], &sibling, &context].concat());
}

#[test]
fn a_context_as_text_belongs_to_one_key_and_is_refused_if_cut_or_changed() {
    let mut context = context_of(&put(3, (4, 5), None));
    context.set_key(KeyspaceId(1), b"a");
    let text = context.to_string();
    assert_eq!(text.parse().as_ref(), Ok(&context));
    let suits =
        [(1, b"a"), (1, b"b"), (2, b"a")].map(|(keyspace, key)| context.is_of(KeyspaceId(keyspace), key));
    assert_eq!(suits, [true, false, false]);
    for at in 0..text.len() {
        let other = if &text[at..=at] == "A" { "B" } else { "A" };
        for bad in [&text[..at], &[&text[..at], other, &text[at + 1..]].concat()] {
            assert_eq!(bad.parse::<CausalContext>(), Err(ContextInvalid));
        }
    }
}

proptest! {
    #[test]
    fn writes_in_any_order_leave_those_that_no_other_has_seen(
        steps in prop::collection::vec((1..4_u32, any::<u16>(), any::<u16>(), any::<u8>()), 1..12),
    ) {
        let (mut writes, mut last, mut replaced) = (Vec::<Record>::new(), [0; 4], 0);
        for (at, &(node, some, others, _)) in (1..).zip(&steps) {
            let seen = some & others & ((1 << at) - 1);
            let read = merged(writes.iter().filter(|write| seen >> write.version.timestamp.0 & 1 == 1));
            writes.push(put(node, (std::mem::replace(&mut last[node as usize], at), at), read.as_ref()));
            replaced |= seen;
        }
        let mut all = merged(writes.iter()).unwrap();
        let expected: Vec<u64> = (1..=steps.len() as u64).rev().filter(|at| replaced >> at & 1 == 0).collect();
        prop_assert_eq!(values(&all), expected);
        writes.sort_by_key(|write| steps[write.version.timestamp.0 as usize - 1].3);
        let groups: Vec<_> = writes.chunks(3).filter_map(|group| merged(group.iter())).collect();
        prop_assert_eq!(&merged(groups.iter()).unwrap(), &all);
        prop_assert!(groups.iter().all(|group| all.merge(group) == Merge::Unchanged));
    }
}
