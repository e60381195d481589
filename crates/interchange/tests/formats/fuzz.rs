//! Random entries and randomly damaged input. `PROPTEST_CASES=100000` makes a long run.

use std::io;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use quorate_interchange::Collections::{InParts, Whole};
use quorate_interchange::{Entry, Value, aof, csv, json, rdb, redis};
use quorate_types::collection::{self, Element, Kind};

use crate::collections::{ENCODINGS, payload};
use crate::snapshots::{RDB, REDIS_7, REDIS_8};
use crate::{Reader, columns, read};

pub const SERVER: Reader = |input, _, sink| redis::Server::new(input, io::sink(), Whole).read(|| 0, sink);

const COMMANDS: Reader = |input, _, _| {
    let mut commands = aof::Commands::new(input);
    while commands.next_command()?.is_some() {}
    Ok(())
};

const SAMPLES: [(Reader, &[u8]); 13] = [
    (COMMANDS, b"*2\r\n$3\r\nDEL\r\n$1\r\na\r\nSET \"\\x41\" 'b'\n"),
    (json::read, br#"{"header":{"cluster_id":1},"kvs":[{"key":"YQ==","value":"YQ=="}],"more":true}"#),
    (json::read, br#"{"Items":[{"key":{"S":"a"},"b":{"L":[{"M":{"c":{"NS":["1"]}}}]}}],"Count":1}"#),
    (RDB, REDIS_7),
    (RDB, REDIS_8),
    (|input, _, sink| rdb::read(input, None, InParts, sink), REDIS_8),
    (SERVER, b"*2\r\n$1\r\n0\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n+string\r\n:1\r\n+hash\r\n-WRONGTYPE\r\n:60\r\n$1\r\nv\r\n:5\r\n$-1\r\n:-2\r\n"),
    (csv::read, b"sep=,\nkey,value,expires_at,encoding\n\"'a\",\"b\"\"\",2030-01-01T00:00:00Z,utf8\nYQ==,,5,base64\n"),
    (csv::read, b"\xff\xfek\0e\0y\0;\0v\0\n\0a\0;\0b\0"),
    (json::read, br#"[{"key64":"YQ","siblings":[{"value":"YQ==","encoding":"base64","expires_at_ms":5}]},{"next":"1"}]"#),
    (json::read, br#"{"key":{"utf8":"a"},"value":{"base64":"YQ=="},"type":"sibling","keyspace":"k"}"#),
    (json::read, br#"{"key":"a","value":{"type":"zset","elements":[[{"base64":"YQ=="},"inf"],["b",1]]},"encoding":"collection"}"#),
    (json::read, b"{\n\"key\":1,\"value\":\"\\u00e4\"}\n{\n\"key\":2,\"value\":[]}"),
];

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        vec(any::<u8>(), 0..8),
        "[-=+@'\",;|\\\\ \t\r\n0aä\u{feff}]{0,8}".prop_map(String::into_bytes),
        // Lines that look like a table of their own.
        "(\n|\t|,|\"|key,value,expires_at,encoding|key\tvalue\texpires_at\tencoding){0,12}"
            .prop_map(String::into_bytes),
        ("[a\"]{0,2}[,;|\t][a=']{0,2}\r?\n", 0..200_usize)
            .prop_map(|(line, count)| line.repeat(count).into_bytes())
    ]
}

/// A string or a collection, as it is stored.
fn stored() -> impl Strategy<Value = Vec<u8>> {
    let score = prop_oneof![any::<f64>(), select(&[f64::INFINITY, f64::NEG_INFINITY, -0.0, 0.1][..])];
    let elements = prop::collection::btree_map(bytes(), (bytes(), score), 1..4);
    let collection = (select(&Kind::ALL[..]), elements).prop_map(|(kind, elements)| {
        let elements = elements.iter().rev().map(|(member, (value, score))| match kind {
            Kind::Hash => Element::field(member, value),
            Kind::SortedSet => Element::scored(member, *score),
            Kind::Set | Kind::List => Element::new(member),
        });
        collection::encode(kind, elements).unwrap().to_vec()
    });
    prop_oneof![bytes(), collection]
}

fn entries(siblings_max: usize) -> impl Strategy<Value = Vec<Entry>> {
    let expiry = prop::option::of(prop_oneof![1_u64 << 40..1 << 48, 1_u64 << 40..]);
    let value = (stored(), expiry).prop_map(|(bytes, expiry)| Value::new(bytes, expiry));
    vec((bytes(), vec(value, 1..=siblings_max)).prop_map(|(key, values)| Entry::new(key, values)), 0..6)
}

proptest! {
    #[test]
    fn a_dumped_value_is_restored_unchanged(value in stored()) {
        prop_assert_eq!(rdb::from_payload(&rdb::to_payload(&value)?, value.len()), Ok(value.into()));
    }

    #[test]
    fn a_changed_payload_with_a_right_checksum_is_refused_or_gives_a_valid_value(
        edits in vec((any::<Index>(), prop_oneof![0..30_u8, 0xf0_u8.., any::<u8>()]), 1..4),
    ) {
        for (body, ..) in ENCODINGS {
            let mut body = body.to_vec();
            for (at, byte) in &edits {
                *at.get_mut(&mut body) = *byte;
            }
            if let Ok(value) = rdb::from_payload(&payload(&body), 100) {
                prop_assert!(value.len() <= 100 && collection::check(&value).is_ok());
            }
        }
    }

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
        let found = read(csv::read, &file, &columns("", ""))?;
        prop_assert_eq!((found.entries, found.notes), (entries, vec![]));
        // A spreadsheet that splits at another delimiter may end a cell at any of these, and drop quotes.
        let text = String::from_utf8(file)?;
        let mut cells = text.split(|c| c != delimiter && ";,\t\r\n".contains(c));
        prop_assert!(!cells.any(|cell| cell.trim_start_matches(['"', ' ']).starts_with(['=', '+', '-', '@'])), "{}", text);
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
