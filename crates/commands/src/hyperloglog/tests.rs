use bytes::Bytes;

use super::*;
use crate::{OwnedArgs, call};

const DAMAGED: &str = "INVALIDOBJ Corrupted HLL object detected";

fn key_with(value: Option<Bytes>) -> KeyState {
    KeyState { value, value_bytes_max: 1 << 20, ..KeyState::default() }
}

fn run(key: &mut KeyState, line: &str) -> Reply {
    call(&line.split(' ').collect::<OwnedArgs>().args(), key)
}

fn add_numbered(key: &mut KeyState, numbers: std::ops::Range<u32>) -> Reply {
    let elements = numbers.map(|number| format!("element {number}"));
    call(&["PFADD".to_owned(), "k".to_owned()].into_iter().chain(elements).collect::<OwnedArgs>().args(), key)
}

#[test]
fn values_and_counts_are_those_of_redis_in_both_encodings() {
    let (mut key, mut added) = (key_with(None), 0);
    // What Redis 8.8 has after so many elements: the count, the size of the value, and its checksum.
    for (elements, count, bytes, checksum) in [
        (1, 1, 21, 2_891_627_406),
        (100, 100, 287, 1_037_446_430),
        (1_000, 1_003, 1_910, 1_340_211_622),
        (1_600, 1_600, 2_867, 1_710_328_591),
        (1_700, 1_700, 12_304, 310_450_015),
        (20_000, 19_988, 12_304, 3_841_578_292),
        (100_000, 99_652, 12_304, 2_830_542_979),
    ] {
        assert_eq!(add_numbered(&mut key, added..elements), Reply::Integer(1));
        let sum =
            key.bytes().iter().fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add((*byte).into()));
        assert_eq!((key.bytes().len(), sum), (bytes, checksum), "{elements}");
        (added, key.is_written) = (elements, false);
        assert_eq!(add_numbered(&mut key, 0..elements.min(100)), Reply::Integer(0));
        assert_eq!(run(&mut key, "PFCOUNT k"), Reply::Integer(count));
        assert!(!key.is_written);
    }
}

#[test]
fn an_imported_value_counts_on_and_its_cached_count_is_marked_as_outdated() {
    let mut key = key_with(Some(Bytes::from_static(b"HYLL\x01\0\0\0\x01\0\0\0\0\0\0\0q\xa6\x84NW")));
    key.expires_at_ms = Some(5);
    assert_eq!(
        ["PFADD k a", "PFADD k b", "PFCOUNT k"].map(|line| run(&mut key, line)),
        [0, 1, 2].map(Reply::Integer)
    );
    assert_eq!(key.bytes(), b"HYLL\x01\0\0\0\x01\0\0\0\0\0\0\x80q\xa6\x84K\xfb\x80BZ");
    assert_eq!(key.expires_at_ms, Some(5));
}

#[test]
fn a_damaged_value_gets_an_error_and_stays_as_it_is() {
    let sparse = |body: &[u8]| [b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0", body].concat();
    let dense = |body: &[u8]| [b"HYLL\0\0\0\0\0\0\0\0\0\0\0\0", body].concat();
    let other = "WRONGTYPE Key is not a valid HyperLogLog string value.";
    for (value, error) in [
        (sparse(b""), DAMAGED),
        (sparse(b"\x7f"), DAMAGED),
        (sparse(b"\x7f\xfe"), DAMAGED),
        (sparse(b"\x7f\xfe\x81"), DAMAGED),
        (sparse(b"\x7f\xffhello"), DAMAGED),
        // The lengths of these runs overflow 32 bits.
        (sparse(&b"\x7f\xff".repeat(262_145)), DAMAGED),
        (dense(&[&[52][..], &[0; 12_287]].concat()), DAMAGED),
        (dense(&[0; 12_287]), other),
        (dense(&[0; 12_289]), other),
        (b"HYLL\x02\0\0\0\0\0\0\0\0\0\0\0\x7f\xff".to_vec(), other),
        (b"HYLL".to_vec(), other),
        (Vec::new(), other),
    ] {
        let mut key = key_with(Some(value.into()));
        for line in ["PFCOUNT k", "PFADD k a", "PFMERGE k"] {
            assert_eq!(
                run(&mut key, line),
                Reply::Error(error.into()),
                "{line} on {} bytes",
                key.bytes().len()
            );
        }
        assert!(!key.is_written);
    }
}

#[test]
fn a_value_with_any_byte_changed_gets_a_count_or_an_error() {
    let mut key = key_with(None);
    add_numbered(&mut key, 0..10);
    for (at, bit) in (0..key.bytes().len()).flat_map(|at| [0x01, 0x40, 0x80].map(|bit| (at, bit))) {
        let mut value = key.bytes().to_vec();
        value[at] ^= bit;
        let reply = run(&mut key_with(Some(value.into())), "PFCOUNT k");
        assert!(matches!(reply, Reply::Integer(9..=11) | Reply::Error(_)), "byte {at}: {reply:?}");
    }
}

#[test]
fn registers_that_all_have_the_highest_rank_give_the_largest_count() {
    let value = [&b"HYLL\0\0\0\0\0\0\0\0\0\0\0\0"[..], &b"\xf3\x3c\xcf".repeat(4_096)].concat();
    assert_eq!(run(&mut key_with(Some(value.into())), "PFCOUNT k"), Reply::Integer(i64::MAX));
}
