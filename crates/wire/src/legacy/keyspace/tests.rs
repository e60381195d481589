//! The bytes of keyspaces and of edits, which released nodes decode and hash.

use quorate_types::{NodeId, Timestamp};
use serde::de::DeserializeOwned;

use super::*;

const ALL: &str = "memory_compression=lz4 cache_bytes_max=5B serial=true purge_by_majority=true \
                   notify_keyspace_events=g ordered=true bytes_max=6B keys_max=300";

/// The fields in front of the options that these tests set.
const SPEC_START: &[u8] = &[0, 0, 0, 3, 3, 3, 0, 1, 0, 0, 0, 0, 0, 0];
const EDIT_START: &[u8] = &[0; 11];

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Edit11(#[serde(with = "crate::legacy::edit")] KeyspaceEdit);

fn edit(settings: &str) -> KeyspaceEdit {
    let mut edit = KeyspaceEdit::default();
    for (key, text) in settings.split_whitespace().filter_map(|setting| setting.split_once('=')) {
        edit.set(key, text).unwrap();
    }
    edit
}

/// A keyspace without a name, which is written with its options even if it has none.
fn spec(settings: &str) -> KeyspaceSpec {
    KeyspaceSpec { id: quorate_types::KeyspaceId(0), ..edit(settings).new_keyspace("") }
}

#[track_caller]
fn assert_bytes<T: Serialize + DeserializeOwned + PartialEq + fmt::Debug>(value: &T, bytes: &[u8]) {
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
        ("ordered=true serial=true", &[7, 1, 0, 0, 1, 1, 0, 0, 0, 0, 0, 1]),
        ("ordered=true keys_max=5", &[8, 1, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1, 0, 1, 5]),
        ("bytes_max=6B", &[8, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 6, 0]),
        (ALL, &[8, 1, 1, 1, 5, 1, 1, 1, 1, 0, 0, 1, 1, 0, 1, 1, 1, 6, 1, 172, 2]),
    ] {
        assert_bytes(&spec(settings), &[SPEC_START, end].concat());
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
        let spec = KeyspaceSpec { aside, is_handed_over: true, conversion, ..spec(settings) };
        assert_bytes(&spec, &[SPEC_START, end].concat());
    }
    let handed_over = KeyspaceSpec { is_handed_over: true, ..spec("") };
    assert_bytes(&handed_over, &[SPEC_START, &[4, 1, 0, 0, 0, 0, 0, 1]].concat());
    let returning =
        KeyspaceSpec { aside: Some(Aside::Returning(NodeId(3))), ..spec("purge_by_majority=true") };
    assert_bytes(&returning, &[SPEC_START, &[4, 1, 0, 0, 0, 1, 1, 1, 1, 3, 0]].concat());
}

#[test]
fn the_states_of_a_conversion_have_these_bytes() {
    for (conversion, state) in [
        (Conversion::Draining { request: 7 }, &[0, 7][..]),
        (Conversion::Sealed { request: 7, dead_by: Timestamp(8) }, &[1, 7, 8]),
        (Conversion::Done { top: Timestamp(9) }, &[2, 9]),
    ] {
        let spec = KeyspaceSpec { conversion: Some(conversion), ..spec("") };
        assert_bytes(&spec, &[SPEC_START, &[6, 1, 0, 0, 0, 0, 0, 0, 0], state].concat());
    }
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
        ("bytes_max=0", &[1, 8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0]),
        ("keys_max=0", &[1, 8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0]),
        (ALL, &[1, 8, 1, 1, 1, 5, 1, 1, 1, 1, 0, 0, 1, 1, 0, 1, 1, 1, 6, 1, 172, 2]),
    ] {
        assert_bytes(&Edit11(edit(settings)), &[EDIT_START, end].concat());
    }
}

#[test]
fn options_can_come_by_name_and_an_unknown_name_is_an_error() {
    let decoded = |named: &[(&str, &str)]| {
        let bytes = [SPEC_START, &[9], &[0; 7], &postcard::to_stdvec(named).unwrap()].concat();
        postcard::from_bytes::<KeyspaceSpec>(&bytes).ok()
    };
    assert_eq!(
        decoded(&[("ordered", "true"), ("bytes_max", "2KiB")]),
        Some(spec("ordered=true bytes_max=2048B"))
    );
    assert_eq!(decoded(&[("ordered", "true"), ("colour", "red")]), None);
}

#[test]
fn named_options_keep_their_order_and_their_texts() {
    let settings = format!("{ALL} evict=all default_ttl=1h");
    let named: Vec<_> = settings.split_whitespace().filter_map(|setting| setting.split_once('=')).collect();
    let common = [9, 1, 1, 1, 5, 1, 1, 1, 1, 0, 0, 0];
    assert_bytes(&spec(&settings), &[SPEC_START, &common, &postcard::to_stdvec(&named).unwrap()].concat());
}

#[test]
fn a_level_of_data_centres_is_an_option_beside_the_nearest_basic_level() {
    let bytes = [0, 0, 0, 3, 0, 3, 0, 1, 0, 0, 0, 0, 1, 7, 1, 9, 0];
    assert_bytes(&spec("read=local_one write=each_quorum"), &bytes);
}

#[test]
fn an_edit_of_protocol_11_keeps_each_setting() {
    let basics = "n=2 copies=eu=1 home=none read=one write=local_quorum read_repair=off hinted_handoff=false \
                  sloppy=true protect=true conflict=siblings evict=none default_ttl=0 notify_keyspace_events=none";
    for settings in basics.split_whitespace().chain([basics]) {
        let edit = Edit11(edit(settings));
        assert_bytes(&edit, &postcard::to_stdvec(&edit).unwrap());
    }
}
