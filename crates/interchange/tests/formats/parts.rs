//! Large collections and streams, which are read and written in parts.

use quorate_interchange::Collections::InParts;
use quorate_interchange::json::{JsonCollection, parse_collection};
use quorate_interchange::{Entry, Part, TextOptions, Value, csv, json, rdb, redis, stream};
use quorate_types::Head;
use quorate_types::collection::{Element, Kind, encode};

use crate::snapshots::{REDIS_7, REDIS_8};
use crate::{Found, Reader, read};

const IN_PARTS: Reader =
    |input, _, sink| redis::Server::new(input, std::io::sink(), InParts).read(|| 0, sink);

fn rows(entry: &Entry) -> Vec<String> {
    let row = |row| String::from_utf8(stream::decode(row).join(&b' ')).unwrap();
    stream::decode(&entry.values[0].bytes).into_iter().map(row).collect()
}

fn stream_in(snapshot: &[u8]) -> Entry {
    let found =
        read(|input, _, sink| rdb::read(input, None, InParts, sink), snapshot, &TextOptions::default());
    found.unwrap().entries.into_iter().find(|entry| entry.key == "stream").unwrap()
}

#[test]
fn a_stream_is_read_with_its_groups_consumers_and_pending_entries() {
    let starts = |snapshot, expected: &[&str]| {
        let rows = rows(&stream_in(snapshot));
        let matches = rows.len() == expected.len()
            && rows.iter().zip(expected).all(|(row, start)| row.starts_with(start));
        assert!(matches, "{rows:#?}");
    };
    let (entries, group) = (["1-1 a b", "1-2 a b"], ["group group 1-2 2", "consumer group consumer"]);
    let pending = ["pending group consumer 1-1 1", "pending group consumer 1-2 1"];
    starts(REDIS_7, &[&entries[..], &["state 1-2 2 0-0"], &group, &pending].concat());
    starts(
        REDIS_8,
        &[&entries[..], &["1", "state 1"], &group, &[pending[1], "pending group  1-1 0 1"]].concat(),
    );
}

/// What a server sends for one key, whose reply to `DUMP` is `payload`.
fn from_server(reader: Reader, payload: &[u8]) -> Found {
    let start =
        format!("*2\r\n$1\r\n0\r\n*1\r\n$1\r\nk\r\n+list\r\n-WRONGTYPE\r\n:9\r\n${}\r\n", payload.len());
    read(reader, [start.as_bytes(), payload, b"\r\n:5\r\n"].concat(), &TextOptions::default()).unwrap()
}

#[test]
fn a_large_collection_comes_in_parts_of_which_the_last_needs_a_right_checksum() {
    let members: Vec<_> = (0..600).map(|number| format!("{number:01000}")).collect();
    let list = encode(Kind::List, members.iter().map(|member| Element::new(member.as_bytes()))).unwrap();
    let mut payload = rdb::to_payload(&list).unwrap();
    assert_eq!(from_server(crate::fuzz::SERVER, &payload).entries[0].values[0].bytes, list);

    let values: Vec<_> =
        from_server(IN_PARTS, &payload).entries.into_iter().flat_map(|entry| entry.values).collect();
    let places: Vec<_> = values
        .iter()
        .map(|value| (value.part.unwrap().number, value.is_continued(), value.expires_at_ms))
        .collect();
    assert_eq!(places, [(0, true, None), (1, true, None), (2, false, Some(5))]);
    assert!(
        values.iter().flat_map(|value| stream::decode(&value.bytes)).eq(members.iter().map(String::as_bytes))
    );

    payload[100] ^= 1;
    let damaged = from_server(IN_PARTS, &payload);
    assert_eq!((damaged.entries.len(), damaged.rejected.len(), damaged.rejected[0].0), (2, 1, 1));
}

#[test]
fn parts_are_read_back_from_both_formats_but_are_no_value_for_a_put() {
    let (mut part, set) = (Part::first(Some(Kind::Set)), encode(Kind::Set, [Element::new(b"\xff")]).unwrap());
    let entries =
        [Entry::new("k", [part.fill(set.clone())]), Entry::new("k", [part.finish(set)]), stream_in(REDIS_8)];
    let (mut lines, mut table) = (Vec::new(), Vec::new());
    csv::write_header(&mut table, ',').unwrap();
    for entry in &entries {
        json::write(&mut lines, entry).unwrap();
        csv::write(&mut table, ',', entry).unwrap();
    }
    let first = r#"{"part":0,"last":false,"type":"set","elements":[{"base64":"/w=="}]}"#;
    assert!(String::from_utf8_lossy(&lines).contains(first));
    assert_eq!(read(json::read, lines, &TextOptions::default()).unwrap().entries, entries);
    assert_eq!(read(csv::read, table, &TextOptions::default()).unwrap().entries, entries);
    assert!(parse_collection(first).unwrap_err().contains("in parts"));
}

#[test]
fn a_head_is_shown_as_type_and_length_and_cannot_be_imported() {
    for (kind, expected) in
        [(Some(Kind::List), r#"{"type":"list","length":9}"#), (None, r#"{"type":"stream"}"#)]
    {
        let head = Head::new(kind, 9, None, [b"root", b""]).encode();
        assert_eq!(JsonCollection::of(&head).unwrap().to_string(), expected);
        assert!(parse_collection(expected).unwrap_err().contains("kvctl export"));
    }
}

#[test]
fn a_row_that_could_be_taken_for_the_options_of_a_command_is_refused() {
    for row in ["* a b", "MAXLEN 0 1-1 a b", "1-1", "1-1 a", "group g"] {
        assert!(stream::commands(b"k", &stream::encode(row.split(' '))).is_err(), "{row}");
    }
}

#[test]
fn a_snapshot_has_a_member_once_even_if_two_parts_repeat_it() {
    let set =
        |members: &[&str]| encode(Kind::Set, members.iter().map(|it| Element::new(it.as_bytes()))).unwrap();
    let (mut file, mut part, mut found) = (Vec::new(), Part::first(Some(Kind::Set)), Vec::new());
    let mut snapshot = rdb::Snapshot::begin(&mut file, 3, 0).unwrap();
    for value in [part.fill(set(&["a", "b"])), part.finish(set(&["b", "c"]))] {
        snapshot.write(&mut file, &Entry::new("k", [value.expiring(Some(7))])).unwrap();
    }
    let siblings = Entry::new("s", [Value::new("1", None), Value::new("2", None)]);
    assert!(snapshot.write(&mut file, &siblings).unwrap_err().to_string().contains("siblings"));
    snapshot.finish(&mut file).unwrap();
    rdb::read_items(&mut &file[..], InParts, &mut |item| {
        found.push(item);
        Ok(())
    })
    .unwrap();
    assert_eq!(found, [rdb::Item::Key(3, b"k".to_vec(), Ok(Value::new(set(&["a", "b", "c"]), Some(7))))]);
}
