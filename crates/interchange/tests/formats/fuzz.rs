//! Random entries and randomly damaged input. `PROPTEST_CASES=100000` makes a long run.

use std::io;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use quorate_interchange::{Entry, Value, csv, json, redis};

use crate::snapshots::{RDB, REDIS_7, REDIS_8};
use crate::{Reader, columns, read};

const SERVER: Reader = |input, _, sink| redis::Server::new(input, io::sink()).read(|| 0, sink);

const SAMPLES: [(Reader, &[u8]); 8] = [
    (RDB, REDIS_7),
    (RDB, REDIS_8),
    (SERVER, b"*2\r\n$1\r\n0\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n+string\r\n$1\r\nv\r\n:5\r\n+hash\r\n-WRONGTYPE\r\n:-1\r\n"),
    (csv::read, b"sep=,\nkey,value,expires_at,encoding\n\"'a\",\"b\"\"\",2030-01-01T00:00:00Z,utf8\nYQ==,,5,base64\n"),
    (csv::read, b"\xff\xfek\0e\0y\0;\0v\0\n\0a\0;\0b\0"),
    (json::read, br#"[{"key64":"YQ","siblings":[{"value":"YQ==","encoding":"base64","expires_at_ms":5}]},{"next":"1"}]"#),
    (json::read, br#"{"key":{"utf8":"a"},"value":{"base64":"YQ=="},"type":"sibling","keyspace":"k"}"#),
    (json::read, b"{\n\"key\":1,\"value\":\"\\u00e4\"}\n{\n\"key\":2,\"value\":[]}"),
];

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        vec(any::<u8>(), 0..8),
        "[-=+@'\",;|\\\\ \t\r\n0aä\u{feff}]{0,8}".prop_map(String::into_bytes)
    ]
}

fn entries(siblings_max: usize) -> impl Strategy<Value = Vec<Entry>> {
    let expiry = prop::option::of(prop_oneof![0..1_u64 << 48, any::<u64>()]);
    let value = (bytes(), expiry).prop_map(|(bytes, expiry)| Value::new(bytes, expiry));
    vec((bytes(), vec(value, 1..=siblings_max)).prop_map(|(key, values)| Entry::new(key, values)), 0..6)
}

proptest! {
    #[test]
    fn an_export_as_json_lines_is_read_back_unchanged(entries in entries(3)) {
        let mut file = Vec::new();
        entries.iter().try_for_each(|entry| json::write(&mut file, entry))?;
        prop_assert_eq!(read(json::read, file, &columns("", ""))?.entries, entries);
    }

    #[test]
    fn an_export_as_a_table_is_read_back_unchanged(entries in entries(1), delimiter in prop_oneof![Just(','), Just('\t')]) {
        let mut file = Vec::new();
        csv::write_header(&mut file, delimiter)?;
        entries.iter().try_for_each(|entry| csv::write(&mut file, delimiter, entry))?;
        prop_assert_eq!(read(csv::read, file, &columns("", ""))?.entries, entries);
    }

    #[test]
    fn damaged_input_ends_with_a_result_or_an_error_about_the_data(
        edits in vec((any::<Index>(), 0..4_usize, bytes()), 1..4),
        key in "(key)?",
    ) {
        for (reader, sample) in SAMPLES {
            let mut file = sample.to_vec();
            for (at, removed, inserted) in &edits {
                let at = at.index(file.len());
                file.splice(at..file.len().min(at + removed), inserted.iter().copied());
            }
            if let Err(error) = read(reader, file, &columns(&key, "")) {
                prop_assert!(matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof), "{}", error);
            }
        }
    }
}
