//! Hashes, sets, sorted sets and lists in each format.

use crc::{CRC_64_REDIS, Crc};
use quorate_interchange::json::{JsonCollection, parse_collection};
use quorate_interchange::{Entry, Value, csv, json, rdb};
use quorate_types::collection::{Element, Kind, MARK, MARK_REFUSAL, encode, type_name};

use crate::fuzz::SERVER;
use crate::{Reader, columns, entry, read};

const INTEGERS: &str = r#"["12","-100","-30000","-8000000","-2000000000","-9223372036854775808"]"#;
const FIELDS: &str = r#"[["b","1"],["a",""]]"#;
const SCORED: &str = r#"[["b","-inf"],["a","1.5"]]"#;

/// A value in each encoding of Redis and Valkey, with its type and elements.
pub const ENCODINGS: [(&[u8], &str, &str); 19] = [
    (b"\x01\x02\x01b\xc0\xff", "list", r#"["b","-1"]"#),
    (b"\x02\x02\x01b\x01a", "set", r#"["a","b"]"#),
    (b"\x03\x02\x01a\x031.5\x01b\xff", "zset", SCORED),
    (b"\x04\x02\x01b\xc0\x01\x01a\0", "hash", FIELDS),
    (b"\x05\x02\x01a\0\0\0\0\0\0\xf8\x3f\x01b\0\0\0\0\0\0\xf0\xff", "zset", SCORED),
    (b"\x09\x0d\x02\x01b\x01\x021zz\x01a\0\0\xff", "hash", FIELDS),
    (b"\x0a\x29\x29\0\0\0\x1e\0\0\0\x06\0\0\xfd\x02\xfe\x9c\x03\xc0\xd0\x8a\x04\xf0\0\xee\x85\x05\xd0\0\x6c\xca\x88\x06\xe0\0\0\0\0\0\0\0\x80\xff", "list", INTEGERS),
    (b"\x0b\x0e\x02\0\0\0\x03\0\0\0\xff\xff\x09\0\x0a\0", "set", r#"["-1","10","9"]"#),
    (b"\x0c\x1c\x1c\0\0\0\x16\0\0\0\x04\0\0\x01b\x03\x04-inf\x06\x01a\x03\x031.5\xff", "zset", SCORED),
    (b"\x0d\x15\x15\0\0\0\x12\0\0\0\x04\0\0\x01b\x03\xf2\x02\x01a\x03\0\xff", "hash", FIELDS),
    (b"\x0e\x02\x0f\x0f\0\0\0\x0a\0\0\0\x01\0\0\x40\x01b\xff\x12\x12\0\0\0\x0a\0\0\0\x01\0\0\x80\0\0\0\x01a\xff", "list", r#"["b","a"]"#),
    (b"\x10\x11\x11\0\0\0\x04\0\x81b\x02\x01\x01\x81a\x02\x80\x01\xff", "hash", FIELDS),
    (b"\x11\x18\x18\0\0\0\x04\0\x81b\x02\x84-inf\x05\x81a\x02\x831.5\x04\xff", "zset", SCORED),
    (b"\x12\x01\x02\x25\x25\0\0\0\x06\0\x0c\x01\xdf\x9c\x02\xf1\xd0\x8a\x03\xf2\0\xee\x85\x04\xf3\0\x6c\xca\x88\x05\xf4\0\0\0\0\0\0\0\x80\x09\xff", "list", INTEGERS),
    (b"\x12\x02\x01\x01b\x02\x0b\x0b\0\0\0\x01\0\xe0\x01a\x03\xff", "list", r#"["b","a"]"#),
    (b"\x14\x0d\x0d\0\0\0\x02\0\x81b\x02\x81a\x02\xff", "set", r#"["a","b"]"#),
    (b"\x16\x01\x01a\x01b\xff\xff\xff\xff\xff\xff\xff\xff", "hash", r#"[["a","b"]]"#),
    (b"\x18\0\0\0\0\0\0\0\0\x01\0\x01a\x01b", "hash", r#"[["a","b"]]"#),
    (b"\x19\0\0\0\0\0\0\0\0\x0f\x0f\0\0\0\x03\0\x81a\x02\x81b\x02\0\x01\xff", "hash", r#"[["a","b"]]"#),
];

/// `body` with a version and a checksum.
pub fn payload(body: &[u8]) -> Vec<u8> {
    const CRC: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);
    let checked = [body, &[6, 0]].concat();
    [&checked[..], &CRC.checksum(&checked).to_le_bytes()].concat()
}

pub fn elements(value: &[u8]) -> String {
    serde_json::json!(JsonCollection::of(value))["elements"].to_string()
}

fn refusal(body: &[u8], bytes_max: usize) -> String {
    rdb::from_payload(&payload(body), bytes_max).unwrap_err().to_string()
}

#[test]
fn each_encoding_is_read_only_if_it_is_whole_and_within_the_limit() {
    for (body, kind, expected) in ENCODINGS {
        let value = rdb::from_payload(&payload(body), 100).unwrap();
        assert_eq!((type_name(&value), &*elements(&value)), (kind, expected));
        assert_eq!(rdb::from_payload(&payload(body), value.len()).unwrap(), value);
        assert!((0..value.len()).all(|bytes_max| refusal(body, bytes_max).contains("value_bytes_max")));
        assert!((1..body.len()).all(|end| refusal(&body[..end], 100) == "Bad data format"));
    }
}

#[test]
fn a_listpack_item_of_16383_bytes_is_read_with_either_form_of_its_size() {
    for size in [&b"\x7f\xff"[..], b"\0\xff\xff"] {
        let rest = [b"\x02\0\xf0\xfa\x3f\0\0", &[b'x'; 16_378][..], size, b"\0\x01\xff"].concat();
        let length = rest.len() as u32 + 4;
        let body = [b"\x14\x80", &length.to_be_bytes()[..], &length.to_le_bytes(), &rest].concat();
        let value = rdb::from_payload(&payload(&body), 20_000).unwrap();
        assert_eq!(elements(&value), format!(r#"["0","{}"]"#, "x".repeat(16_378)));
    }
}

#[test]
fn a_collection_that_cannot_be_stored_is_refused_with_the_reason() {
    for (body, cause) in [
        (&b"\x01\0"[..], "no elements"),
        (b"\x02\x02\x01a\x01a", "twice"),
        (b"\x03\x01\x01a\xfd", "not a number"),
        (b"\x16\x01\x01a\x01b\x01\0\0\0\0\0\0\0", "HPERSIST"),
        (b"\x01\x81\xff\xff\xff\xff\xff\xff\xff\xff\0", "Bad data format"),
        (b"\x14\xc3\x01\x80\xff\xff\xff\xff\0", "value_bytes_max"),
    ] {
        assert!(refusal(body, 100).contains(cause), "{}", refusal(body, 100));
    }
    for (json, cause) in [
        (r#"{"type":"stream","elements":["a"]}"#, "must be hash, set"),
        (r#"{"type":"set","elements":[]}"#, "no elements"),
        (r#"{"type":"set","elements":["a",{"base64":"YQ=="}]}"#, "twice"),
        (r#"{"type":"list","elements":["a",null]}"#, "element 2"),
        (r#"{"type":"hash","elements":{"a":"b"}}"#, "array"),
        (r#"{"type":"hash","elements":[["a","b","c"]]}"#, "[field, value]"),
        (r#"{"type":"zset","elements":[["a","nan"]]}"#, "not a number"),
        (r#"{"type":"list","elements":["a"],"ttl":5}"#, "ttl"),
        (r#"{"type":"list","stored":"wVF+mwPoWtQE"}"#, "not a valid list"),
    ] {
        let reason = parse_collection(json).unwrap_err();
        assert!(reason.contains(cause), "{reason}");
    }
}

#[test]
fn a_collection_has_one_json_form_and_a_document_of_that_form_stays_a_string() {
    let value = parse_collection(r#"{"elements":[["\u009b","inf"],[1.10,-0.0]],"type":"zset"}"#).unwrap();
    let form = r#"{"type":"zset","elements":[["1.10","-0"],[{"base64":"wps="},"inf"]]}"#;
    assert_eq!(JsonCollection::of(&value).unwrap().to_string(), form);
    let file = [
        r#"{"key":"a","value":FORM,"encoding":"collection"}"#,
        r#"{"key":{"utf8":"b"},"value":FORM,"type":"value"}"#,
        r#"{"key":"c","value":FORM}"#,
    ];
    let found = read(json::read, file.join("\n").replace("FORM", form), &columns("", "")).unwrap();
    assert_eq!(found.entries, [entry("a", &value), entry("b", &value), entry("c", form)]);
}

#[all_tests::only("long")]
#[test]
fn a_collection_whose_json_would_exceed_a_record_is_still_exported_and_read_back() {
    let large = entry("a", encode(Kind::List, [Element::new(&vec![b'"'; 7 << 20])]).unwrap());
    let mut file = Vec::new();
    json::write(&mut file, &large).unwrap();
    assert!(file.starts_with(br#"{"key":"a","value":{"type":"list","stored":"wVF+"#));
    assert!(read(json::read, file, &columns("", "")).unwrap().entries == [large]);
}

/// The replies of a server that has only the key `a`: those in `before`, a bulk string, and a time to live.
fn replies(before: &str, bulk: &[u8]) -> Vec<u8> {
    let start = format!("*2\r\n$1\r\n0\r\n*1\r\n$1\r\na\r\n{before}${}\r\n", bulk.len());
    [start.as_bytes(), bulk, b"\r\n:5\r\n"].concat()
}

#[test]
fn a_collection_of_a_server_is_read_by_dump_or_rejected_with_its_error() {
    let file = replies("+set\r\n-WRONGTYPE\r\n:9\r\n", &payload(b"\x02\x01\x01b"));
    let value = Value::new(encode(Kind::Set, [Element::new(b"b")]).unwrap(), Some(5));
    assert_eq!(read(SERVER, file, &columns("", "")).unwrap().entries, [Entry::new("a", [value])]);
    let file = replies("+set\r\n-WRONGTYPE\r\n:9\r\n-NOPERM\r\n", b"9");
    assert!(read(SERVER, file, &columns("", "")).unwrap().rejected[0].1.contains("NOPERM"));
}

#[test]
fn a_string_that_has_become_a_collection_is_read_by_dump() {
    let file = replies("+string\r\n:1\r\n-WRONGTYPE\r\n:9\r\n", &payload(b"\x02\x01\x01b"));
    let value = Value::new(encode(Kind::Set, [Element::new(b"b")]).unwrap(), Some(5));
    assert_eq!(read(SERVER, file, &columns("", "")).unwrap().entries, [Entry::new("a", [value])]);
}

#[test]
fn a_value_that_is_far_too_large_is_rejected_by_its_size_alone() {
    for sizes in ["+string\r\n:8388609\r\n", "+set\r\n-WRONGTYPE\r\n:300000000\r\n"] {
        let read = read(SERVER, replies(sizes, b"v"), &columns("", "")).unwrap();
        assert!(read.entries.is_empty() && read.rejected[0].1.contains("value_bytes_max"), "{sizes}");
    }
}

#[test]
fn a_string_that_begins_with_the_mark_is_rejected_in_every_format() {
    for (reader, file) in [
        (json::read as Reader, &br#"{"key":"a","value":"wVF+mwPoWtQ=","encoding":"base64"}"#[..]),
        (json::read, br#"{"key":{"utf8":"a"},"value":{"base64":"wVF+mwPoWtQ="}}"#),
        (csv::read, b"key,value,expires_at,encoding\nYQ==,wVF+mwPoWtQ=,,base64\n"),
        (SERVER, &replies("+string\r\n:8\r\n", &MARK)),
    ] {
        assert_eq!(read(reader, file, &columns("", "")).unwrap().rejected[0].1, MARK_REFUSAL);
    }
    assert!(refusal(&[b"\0\x08", &MARK[..]].concat(), 100).ends_with(MARK_REFUSAL));
}
