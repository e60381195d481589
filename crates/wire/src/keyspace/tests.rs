//! The bytes and texts of options and edits, which released nodes decode.

use quorate_types::NodeId;
use serde::Serialize;

use super::options::ROWS;
use super::*;
use crate::PROTOCOL_STORED;

const ALL: &str = "memory_compression=lz4 cache_bytes_max=5B serial=true purge_by_majority=true notify_keyspace_events=g \
                   ordered=true bytes_max=6B keys_max=300";

/// The fields in front of the options that these tests set.
const OPTIONS_START: &[u8] = &[0; 4];
const EDIT_START: &[u8] = &[0; 11];

fn edit(settings: &str) -> KeyspaceEdit {
    let mut edit = KeyspaceEdit::default();
    for (key, text) in settings.split_whitespace().filter_map(|setting| setting.split_once('=')) {
        edit.set(key, text).unwrap();
    }
    edit
}

#[track_caller]
fn assert_bytes<T>(value: &T, bytes: &[u8])
where
    T: Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug,
{
    assert_eq!(postcard::to_stdvec(value).unwrap(), bytes, "{value:?}");
    assert_eq!(&postcard::from_bytes::<T>(bytes).unwrap(), value);
}

#[test]
fn options_have_the_bytes_of_the_oldest_variant_that_holds_them() {
    for (settings, end) in [
        ("", &[0][..]),
        ("serial=false purge_by_majority=false notify_keyspace_events=none ordered=false keys_max=0", &[0]),
        ("memory_compression=lz4", &[1]),
        ("cache_bytes_max=5B", &[2, 1, 0, 5]),
        ("serial=true", &[3, 1, 0, 0, 1]),
        ("purge_by_majority=true", &[4, 1, 0, 0, 0, 1, 1, 0, 0]),
        ("notify_keyspace_events=g", &[5, 1, 0, 0, 0, 0, 0, 0, 1]),
        ("ordered=true", &[7, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1]),
        ("bytes_max=6B", &[8, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 6, 0]),
        (ALL, &[8, 1, 1, 1, 5, 1, 1, 1, 1, 0, 0, 1, 1, 0, 1, 1, 1, 6, 1, 172, 2]),
    ] {
        assert_bytes(&edit(settings).new_keyspace("k").options, &[OPTIONS_START, end].concat());
    }
}

#[test]
fn the_states_of_a_keyspace_keep_their_bytes_beside_any_options() {
    let (aside, conversion) = (Some(Aside::Away(NodeId(3))), Some(Conversion::Done { top: Timestamp(9) }));
    for (settings, end) in [
        ("notify_keyspace_events=g", &[6, 1, 0, 0, 0, 0, 1, 0, 3, 1, 1, 1, 2, 9][..]),
        ("ordered=true", &[7, 1, 0, 0, 0, 0, 1, 0, 3, 1, 0, 1, 2, 9, 1]),
        ("keys_max=7", &[8, 1, 0, 0, 0, 0, 1, 0, 3, 1, 0, 1, 2, 9, 0, 0, 1, 7]),
    ] {
        let options = edit(settings).new_keyspace("k").options;
        let options = KeyspaceOptions { aside, is_handed_over: true, conversion, ..options };
        assert_bytes(&options, &[OPTIONS_START, end].concat());
    }
    let handed_over = KeyspaceOptions { is_handed_over: true, ..KeyspaceOptions::default() };
    assert_bytes(&handed_over, &[OPTIONS_START, &[4, 1, 0, 0, 0, 0, 0, 1]].concat());
}

#[test]
fn an_edit_has_the_bytes_of_the_oldest_variant_that_holds_it() {
    for (settings, end) in [
        ("", &[0][..]),
        ("memory_compression=none", &[1, 0]),
        ("memory_compression=lz4", &[1, 1]),
        ("cache_bytes_max=5B", &[1, 2, 0, 5]),
        ("serial=false cache_bytes_max=5B", &[1, 3, 0, 1, 5, 0]),
        ("purge_by_majority=false", &[1, 4, 0, 0, 0, 1, 0, 0, 0]),
        ("notify_keyspace_events=none", &[1, 5, 0, 0, 0, 0, 0, 0, 0]),
        ("ordered=false", &[1, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0]),
        ("keys_max=0", &[1, 8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0]),
        (ALL, &[1, 8, 1, 1, 1, 5, 1, 1, 1, 1, 0, 0, 1, 1, 0, 1, 1, 1, 6, 1, 172, 2]),
    ] {
        assert_bytes(&edit(settings), &[EDIT_START, end].concat());
    }
}

#[test]
fn an_edit_shows_its_options_as_they_are_written_in_a_configuration() {
    assert_eq!(edit(ALL).to_string(), ALL.replace(' ', ", ").replace('=', " = "));
    let removed = "notify_keyspace_events = none, bytes_max = 0B";
    assert_eq!(edit("notify_keyspace_events= bytes_max=0").to_string(), removed);
}

#[test]
fn released_rows_keep_their_places_and_a_new_one_follows_with_a_new_protocol() {
    let released = [
        ("memory_compression", 6),
        ("cache_bytes_max", 7),
        ("serial", 7),
        ("purge_by_majority", 8),
        ("notify_keyspace_events", 8),
        ("ordered", 8),
        ("bytes_max", 9),
        ("keys_max", 9),
        ("evict", 11),
        ("default_ttl", 11),
    ];
    let (old, new) = ROWS.split_at(released.len());
    assert_eq!(old, released);
    // Release 0.8.0 speaks protocol 11.
    assert!(new.iter().all(|(_, protocol)| *protocol > 11), "{new:?} need a later protocol");
    assert!(ROWS.iter().all(|(_, protocol)| *protocol <= PROTOCOL_STORED), "raise PROTOCOL_STORED");
    assert!(new.is_sorted_by_key(|(_, protocol)| protocol));
}

#[test]
fn a_program_that_writes_an_edit_as_json_gets_the_released_names() {
    let edit = edit("home=east cache_bytes_max=5B");
    let json = serde_json::to_value(&edit).unwrap();
    let cache = serde_json::json!({"Cache": {"memory_compression": null, "cache_bytes_max": 5}});
    assert_eq!((json["home"].as_str(), &json["memory_compression"]), (Some("east"), &cache));
    assert_eq!(serde_json::from_value::<KeyspaceEdit>(json).unwrap(), edit);
}

#[test]
fn options_can_come_by_name_and_an_unknown_name_is_an_error() {
    let options = |named: &[(&str, &str)]| {
        let bytes = [OPTIONS_START, &[9], &[0; 7], &postcard::to_stdvec(named).unwrap()].concat();
        postcard::from_bytes::<KeyspaceOptions>(&bytes).ok()
    };
    let expected = KeyspaceOptions { ordered: true, bytes_max: 2048, ..KeyspaceOptions::default() };
    assert_eq!(options(&[("ordered", "true"), ("bytes_max", "2KiB")]), Some(expected));
    assert_eq!(options(&[("ordered", "true"), ("colour", "red")]), None);
}

#[test]
fn each_option_is_applied_found_as_a_difference_encoded_and_removed_with_its_protocol() {
    let plain = KeyspaceEdit::default().new_keyspace("k");
    for &(key, protocol) in ROWS {
        let mut edit = KeyspaceEdit::default();
        let is_set = ["true", "lz4", "g", "1", "1MiB", "all", "1h"]
            .into_iter()
            .any(|text| edit.set(key, text).is_ok());
        assert!(is_set, "add a value for {key}");
        let mut spec = edit.applied_to(&plain);
        assert_eq!(KeyspaceEdit::between(&plain, &spec), edit);
        assert_eq!(edit.clone().except(&edit), KeyspaceEdit::default());
        assert_bytes(&edit, &postcard::to_stdvec(&edit).unwrap());
        assert_bytes(&spec, &postcard::to_stdvec(&spec).unwrap());
        assert_eq!(
            (edit.options_protocol(), spec.options.protocol_min()),
            (Some(protocol), protocol.max(crate::PROTOCOL_MIN))
        );
        spec.options.remove_all_of(protocol);
        assert_eq!(spec, plain);
    }
}
