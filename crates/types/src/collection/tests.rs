use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;

fn marked(rest: &[u8]) -> Vec<u8> {
    [b"\xc1\x51\x7e\x9b\x03\xe8\x5a\xd4", rest].concat()
}

#[test]
fn each_kind_has_its_golden_bytes() {
    let (b, a) = (Element::new(b"b"), Element::new(b"a"));
    let fields = [Element::field(b"b", b"xy"), Element::field(b"a", b"")];
    let scored = [Element::scored(b"a", 1.5), Element::scored(b"b", -2.0)];
    for (kind, elements, golden) in [
        (Kind::Hash, fields, &b"\x01\x01\x02\x01b\x02xy\x01a\x00"[..]),
        (Kind::Set, [b, a], b"\x02\x01\x02\x01a\x01b"),
        (Kind::SortedSet, scored, b"\x03\x01\x02\0\0\0\0\0\0\0\xc0\x01b\0\0\0\0\0\0\xf8\x3f\x01a"),
        (Kind::List, [b, a], b"\x04\x01\x02\x01b\x01a"),
    ] {
        assert_eq!(encode(kind, elements).unwrap(), marked(golden));
        assert_eq!(type_name(&marked(golden)[..TYPE_BYTES]), kind.name());
    }
    let long = encode(Kind::List, vec![Element::new(&[7; 300]); 128]).unwrap();
    assert!(long.starts_with(&marked(b"\x04\x01\x80\x01\xac\x02\x07")));
}

#[test]
fn each_fault_of_an_encoding_is_named() {
    for (rest, fault) in [
        (&b""[..], Invalid::Length),
        (b"\x05\x01\x01\x00", Invalid::Unknown { kind: 5, format: 1 }),
        (b"\x04\x02\x01\x00", Invalid::Unknown { kind: 4, format: 2 }),
        (b"\x04\x01\x00", Invalid::Empty),
        (b"\x04\x01\xff\xff\xff\xff\x7f\x00", Invalid::Length),
        (b"\x04\x01\x81\x00\x00", Invalid::Length),
        (b"\x04\x01\x01\x02a", Invalid::Length),
        (b"\x04\x01\x01\x01ab", Invalid::Length),
        (b"\x02\x01\x02\x01b\x01a", Invalid::Order),
        (b"\x01\x01\x02\x01a\x00\x01a\x00", Invalid::Duplicate),
        (b"\x03\x01\x01\0\0\0\0\0\0\xf8\x7f\x00", Invalid::NotANumber),
    ] {
        assert_eq!(check(&marked(rest)), Err(fault), "{rest:?}");
    }
    assert_eq!(check(&MARK[..7]), Ok(()));
}

#[test]
fn scores_are_parsed_and_printed_as_by_redis() {
    for text in "0 -0 0.1 -1.5 inf -inf 1000000000000000000 1e+19 0.000001 1e-7 1700000000.123456".split(' ')
    {
        assert_eq!(score_text(parse_score(text.as_bytes()).unwrap()), text);
    }
    for text in ["", " 1", "1 ", "nan", "1e999", "1e-999"] {
        assert_eq!(parse_score(text.as_bytes()), None, "{text}");
    }
}

#[test]
fn a_list_is_split_at_each_position_and_refused_if_it_is_cut_short() {
    let members = [0, 1, 127, 5, 128, 0, 3].map(|bytes| vec![0x7f; bytes]);
    for len in 1..=members.len() {
        let elements: Vec<_> = members[..len].iter().map(|member| Element::new(member)).collect();
        let value = encode(Kind::List, elements.iter().copied()).unwrap();
        for count in 0..=len {
            let (first, rest) = Collection::parse(&value).unwrap().unwrap().split_at(count);
            assert_eq!((first.len(), rest.len()), (count, len - count));
            assert!(first.iter().chain(rest.iter()).eq(elements.iter().copied()));
        }
        assert_eq!(Collection::parse(&value[..value.len() - 1]).err(), Some(Invalid::Length));
    }
}

proptest! {
    #[test]
    fn a_damaged_collection_is_refused_or_encodes_to_the_same_bytes(
        kind in select(&Kind::ALL[..]),
        members in prop::collection::btree_set(vec(0..3_u8, 0..4), 1..6),
        damage in vec((any::<Index>(), prop_oneof![0..5_u8, any::<u8>()]), 0..3),
    ) {
        let mut value = encode(kind, members.iter().map(|member| Element::new(member))).unwrap().to_vec();
        for (index, byte) in damage {
            *index.get_mut(&mut value[MARK.len()..]) = byte;
        }
        if check(&value).is_ok() {
            let collection = Collection::parse(&value).unwrap().unwrap();
            prop_assert_eq!(&encode(collection.kind(), collection.iter()).unwrap(), &value);
            prop_assert!((MARK.len()..value.len()).all(|end| check(&value[..end]).is_err()));
        }
    }
}
