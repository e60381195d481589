//! The two files were saved by `redis-cli < snapshot.redis`, with Redis 7.0 and 8.8. The older one lacks some of the types.

use quorate_interchange::{Entry, TextOptions, Value, rdb};

use crate::{Reader, entry, read};

pub const REDIS_7: &[u8] = include_bytes!("redis-7.0.rdb");
pub const REDIS_8: &[u8] = include_bytes!("redis-8.8.rdb");
pub const RDB: Reader = |input, _, sink| rdb::read(input, None, sink);

#[test]
fn every_string_is_read_and_every_other_key_is_rejected_with_its_type() {
    let strings = [
        entry("compressed", "\0".repeat(19_999) + "x"),
        Entry::new("expiring", [Value::new("soon", Some(4_102_444_800_000))]),
        entry("large", "-2000000000"),
        entry("medium", "30000"),
        entry("padded", "007"),
        entry("plain", "hello"),
        entry("small", "-7"),
        entry(b"\xff\0", ""),
    ];
    for (file, others) in [(REDIS_7, 11), (REDIS_8, 13)] {
        let mut found = read(RDB, file, &TextOptions::default()).unwrap();
        found.entries.sort_by_key(|entry| entry.key.clone());
        assert_eq!(found.entries, strings);
        assert_eq!(found.rejected.pop().unwrap().1, "it is in database 3, which --db 3 imports");
        assert_eq!(found.rejected.len(), others);
        for (_, reason, key) in found.rejected {
            assert!(
                reason.starts_with(&format!("its type is {},", key.split(':').next().unwrap())),
                "{key}: {reason}"
            );
        }
        let third =
            read(|input, _, sink| rdb::read(input, Some(3), sink), file, &TextOptions::default()).unwrap();
        assert_eq!((third.entries, third.rejected), (vec![entry("elsewhere", "there")], vec![]));
    }
}

/// `bytes` cut at each place, with each byte changed, and with one more.
fn damaged(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let changed = |at: usize| [&bytes[..at], &[bytes[at] ^ 1 << (at % 8)], &bytes[at + 1..]].concat();
    (0..bytes.len()).flat_map(move |at| [bytes[..at].to_vec(), changed(at)]).chain([[bytes, b"*"].concat()])
}

#[test]
fn a_snapshot_that_is_cut_or_changed_anywhere_is_refused() {
    for (index, file) in damaged(REDIS_8).enumerate() {
        assert!(rdb::read(&mut &file[..], None, &mut |_, _| Ok(())).is_err(), "at byte {}", index / 2);
    }
}

#[test]
fn a_payload_is_decoded_only_if_it_is_whole_and_within_the_limit() {
    let of_redis = b"\x00\x05hello\x0a\x00\x63\x72\xdf\x76\x65\x34\x20\x0a";
    assert_eq!(rdb::from_payload(of_redis, 5).unwrap(), b"hello");
    assert!(rdb::from_payload(of_redis, 4).unwrap_err().contains("value_bytes_max"));
    assert!(damaged(of_redis).all(|payload| rdb::from_payload(&payload, 100).is_err()));
    for length in [0, 63, 64, 16_383, 16_384] {
        assert_eq!(rdb::from_payload(&rdb::to_payload(&vec![7; length]), length), Ok(vec![7; length]));
    }
}
