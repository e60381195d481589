//! The two files were saved by `redis-cli < snapshot.redis`, with Redis 7.0 and 8.8. The older one lacks some of the types.

use quorate_interchange::Collections::{InParts, Whole};
use quorate_interchange::{Entry, TextOptions, Value, rdb};
use quorate_types::collection::{has_mark, type_name};

use crate::collections::elements;
use crate::{Reader, entry, read};

pub const REDIS_7: &[u8] = include_bytes!("redis-7.0.rdb");
pub const REDIS_8: &[u8] = include_bytes!("redis-8.8.rdb");
pub const RDB: Reader = |input, _, sink| rdb::read(input, None, Whole, sink);

#[test]
fn strings_and_collections_are_read_and_every_other_key_is_rejected_with_the_reason() {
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
    let mut members: Vec<_> = (0..130).map(|number| format!("x{number}")).collect();
    members.sort();
    let large_set = serde_json::to_string(&members).unwrap();
    for (file, counts) in [(REDIS_7, (10, 1)), (REDIS_8, (8, 5))] {
        let mut found = read(RDB, file, &TextOptions::default()).unwrap();
        found.entries.sort_by_key(|entry| entry.key.clone());
        let collections: Vec<_> =
            found.entries.extract_if(.., |entry| has_mark(&entry.values[0].bytes)).collect();
        assert_eq!(found.entries, strings);
        assert_eq!(found.rejected.pop().unwrap().1, "it is in database 3, which --db 3 imports");
        assert_eq!((collections.len(), found.rejected.len()), counts);
        for Entry { key, values, .. } in collections {
            let expected = match &key[..] {
                b"list" | b"set:small" => r#"["a","b"]"#,
                b"set:integers" => r#"["1","2"]"#,
                b"set:large" => &large_set,
                b"zset:small" | b"zset:large" => r#"[["a","1.5"]]"#,
                b"hash:large-expiring" => r#"[["a","b"],["c","d"]]"#,
                _ => r#"[["a","b"]]"#,
            };
            assert!(key.starts_with(type_name(&values[0].bytes).as_bytes()));
            assert_eq!(elements(&values[0].bytes), expected);
            assert_eq!(values[0].expires_at_ms.is_some(), key == "hash:large");
        }
        for (_, reason, key) in found.rejected {
            let cause = if key.ends_with("-expiring") { "HPERSIST" } else { &key };
            assert!(reason.contains(cause), "{key}: {reason}");
        }
        let third =
            read(|input, _, sink| rdb::read(input, Some(3), Whole, sink), file, &TextOptions::default())
                .unwrap();
        assert_eq!((third.entries, third.rejected), (vec![entry("elsewhere", "there")], vec![]));
    }
}

#[test]
fn the_byte_243_is_metadata_of_a_key_in_redis_and_a_migration_in_valkey() {
    // Two classes: one with a number, and one with a string and a double.
    let metadata = &b"\xf3\x02abcd\x02\x05\x00efgh\x05\x02xy\x0412345678\x00"[..];
    let migration = &b"\xf3\x03job\x02\x00\x09\x40\x64\x7f\xff"[..];
    for (magic, item, note) in [(b"REDIS0013", metadata, "metadata"), (b"VALKEY080", migration, "migrating")]
    {
        let expiry = b"\xfc\x07\0\0\0\0\0\0\0";
        let file = [magic, &expiry[..], item, b"\0\x01a\x01x\0\x01b\x01y\xff", &[0; 8]].concat();
        let found = read(RDB, file, &TextOptions::default()).unwrap();
        assert_eq!(found.entries, [Entry::new("a", [Value::new("x", Some(7))]), entry("b", "y")]);
        assert!(found.notes[0].contains(note), "{:?}", found.notes);
    }
    let mut payload = [metadata, b"\0\x01x\x0d\0"].concat();
    payload.extend(crc::Crc::<u64>::new(&crc::CRC_64_REDIS).checksum(&payload).to_le_bytes());
    assert_eq!(rdb::from_payload(&payload, 100).unwrap(), "x");
}

/// `bytes` cut at each place, with each byte changed, and with one more.
fn damaged(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let changed = |at: usize| [&bytes[..at], &[bytes[at] ^ 1 << (at % 8)], &bytes[at + 1..]].concat();
    (0..bytes.len()).flat_map(move |at| [bytes[..at].to_vec(), changed(at)]).chain([[bytes, b"*"].concat()])
}

#[test]
fn a_snapshot_that_is_cut_or_changed_anywhere_is_refused() {
    for (index, file) in damaged(REDIS_8).enumerate() {
        assert!(
            rdb::read(&mut &file[..], None, InParts, &mut |_, _| Ok(())).is_err(),
            "at byte {}",
            index / 2
        );
    }
}

#[test]
fn a_payload_is_decoded_only_if_it_is_whole_and_within_the_limit() {
    let of_redis = b"\x00\x05hello\x0a\x00\x63\x72\xdf\x76\x65\x34\x20\x0a";
    assert_eq!(rdb::from_payload(of_redis, 5).unwrap(), "hello");
    assert!(rdb::from_payload(of_redis, 4).unwrap_err().to_string().contains("value_bytes_max"));
    assert!(damaged(of_redis).all(|payload| rdb::from_payload(&payload, 100).is_err()));
    for length in [0, 63, 64, 16_383, 16_384] {
        assert_eq!(
            rdb::from_payload(&rdb::to_payload(&vec![7; length]).unwrap(), length).unwrap(),
            vec![7; length]
        );
    }
}
