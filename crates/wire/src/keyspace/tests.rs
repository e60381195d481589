//! What follows from the table of settings.

use serde::Serialize;

use super::*;
use crate::{PROTOCOL_MIN, PROTOCOL_STORED};

const ALL: &str = "memory_compression=lz4 cache_bytes_max=5B bytes_max=6B keys_max=300 serial=true ordered=true \
                   purge_by_majority=true notify_keyspace_events=g";

/// The key and the protocol of each option.
fn options() -> Vec<(&'static str, u16)> {
    KeyspaceSetting::ALL.iter().filter_map(|setting| Some((setting.key, setting.protocol?))).collect()
}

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
fn an_edit_shows_its_options_as_they_are_written_in_a_configuration() {
    assert_eq!(edit(ALL).to_string(), ALL.replace(' ', ", ").replace('=', " = "));
    let removed = "bytes_max = 0B, notify_keyspace_events = none";
    assert_eq!(edit("notify_keyspace_events= bytes_max=0").to_string(), removed);
}

#[test]
fn released_options_keep_their_protocols_and_a_new_one_has_a_new_protocol() {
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
    let (old, new): (Vec<_>, Vec<_>) = options().into_iter().partition(|option| released.contains(option));
    assert_eq!(old.len(), released.len());
    // Release 0.8.0 speaks protocol 11.
    assert!(new.iter().all(|(_, protocol)| *protocol > 11), "{new:?} need a later protocol");
    assert!(options().iter().all(|(_, protocol)| *protocol <= PROTOCOL_STORED), "raise PROTOCOL_STORED");
    assert_eq!(KeyspaceSetting::ALL.len() - options().len(), 10, "a new setting needs a protocol");
}

#[test]
fn an_edit_is_encoded_as_its_keys_and_values_and_an_unknown_key_is_an_error() {
    let bytes = |given: &[(&str, &str)]| postcard::to_stdvec(given).unwrap();
    assert_bytes(
        &edit("n=2 home=none bytes_max=1KiB"),
        &bytes(&[("bytes_max", "1KiB"), ("home", "none"), ("n", "2")]),
    );
    assert!(postcard::from_bytes::<KeyspaceEdit>(&bytes(&[("colour", "red")])).is_err());
}

#[test]
fn the_difference_of_two_keyspaces_does_not_end_a_cache() {
    let cache = edit("cache_bytes_max=1MiB").new_keyspace("k");
    assert_eq!(KeyspaceEdit::between(&cache, &edit("protect=true").new_keyspace("k")), edit("protect=true"));
}

#[test]
fn each_option_is_applied_found_as_a_difference_encoded_and_removed_with_its_protocol() {
    let plain = KeyspaceEdit::default().new_keyspace("k");
    for (key, protocol) in options() {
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
        assert_eq!([edit.protocol_min(), spec.protocol_min()], [protocol.max(PROTOCOL_MIN); 2]);
        spec.restrict_to(protocol - 1);
        assert_eq!(spec, plain);
    }
}
