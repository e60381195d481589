//! The data directories of 0.1.0, with full images, logs and hints.

use quorate_test_support::cluster::Cluster;

use super::{Keys, assert_keys, text, unpack};

/// The first moment of 2100, in milliseconds.
const EXPIRY_MS: u64 = 4_102_444_800_000;

/// How many writes n2 keeps for n3.
const HINTS: u64 = 115;

/// What `tests/released/make` stored, after all its writes.
fn stored() -> Keys {
    let mut keys = Keys::new();
    for i in 0..500 {
        let value = match i % 10 {
            // Deleted; those with 2 while n3 was down.
            0 | 2 => None,
            // Written again while n3 was down.
            1 => Some(text(format!("new{i}"))),
            _ => Some(text(format!("v{i}"))),
        };
        keys.insert(format!("k{i}").into_bytes(), value);
    }
    for i in 0..50 {
        keys.insert(format!("late{i}").into_bytes(), Some(text(format!("l{i}"))));
    }
    for i in 0..20 {
        keys.insert(format!("ttl{i}").into_bytes(), Some((format!("t{i}").into_bytes(), Some(EXPIRY_MS))));
        keys.insert(format!("expired{i}").into_bytes(), None);
    }
    for i in 0..5 {
        keys.insert(format!("empty{i}").into_bytes(), Some(text(String::new())));
        let key = [b"\0bin\xff\n", i.to_string().as_bytes()].concat();
        keys.insert(key, Some(((0..=255).collect::<Vec<u8>>().repeat(4), None)));
    }
    for i in 0..3 {
        keys.insert(format!("big{i}").into_bytes(), Some(text(format!("x{i}").repeat(20_000))));
    }
    keys
}

#[test]
fn what_release_0_1_0_stored_opens_whole() {
    let config = include_str!("../../released/0.1.0/cluster.toml");
    let mut cluster = Cluster::prepare_shipped(config, 4);
    unpack(include_bytes!("../../released/0.1.0/data.tar.gz"), &cluster);
    for k in [1, 2, 4] {
        cluster.spawn(k);
    }
    assert_eq!(cluster.hints_at(2), Some(HINTS));
    cluster.start_all();
    cluster.await_that("the hints for n3 are done with", || cluster.hints_at(2) == Some(0));
    assert_keys(&cluster, "default", &stored());
    cluster.kill_all();
    cluster.start_all();
    assert_keys(&cluster, "default", &stored());
}
