//! Finds the values of a keyspace that are too large to be changed once it is serial.

use quorate_backup::bulk::Capacity;
use quorate_types::KeyspaceId;
use quorate_wire::HotKeys;

use crate::cli::key::to_text;
use crate::cluster::session::Session;
use crate::cluster::{cluster_status, hot_keys};

const CONSEQUENCE: &str = "a serial keyspace can read, replace and delete a string or an element above serial_write_bytes_max, but not change or rename it";

/// A warning for each such value of `keyspace`, and one that says what follows from them.
pub(super) async fn warnings(session: &Session, keyspace: &str) -> Vec<String> {
    let unsearched = || format!("not all values could be examined, so see `kvctl hot-keys`: {CONSEQUENCE}");
    let Ok(cluster) = cluster_status::gather(session, "keyspace").await else { return vec![unsearched()] };
    // Each search continues the one before it, and keeps what that has found.
    let mut searched_percent = 0;
    let (mut keys, is_complete) = loop {
        let (keys, failures) = hot_keys::gather(session, &cluster.view, session.timeout).await;
        searched_percent += 100 - keys.unsearched_percent.min(99);
        if searched_percent >= 100 || !failures.is_empty() {
            break (keys, failures.is_empty());
        }
    };
    let (id, capacity) = (KeyspaceId::of_name(keyspace), Capacity::of(cluster));
    keys.select(Some(id), HotKeys::PER_KEYSPACE_MAX);
    let named = keys.largest.iter().filter(|key| key.elements.is_none()).filter_map(|key| {
        let why = capacity.too_large_for_serial(&key.name.start, key.bytes as usize)?;
        Some(format!("key {}: {why}", to_text(&key.name.start)))
    });
    let mut warnings: Vec<_> = named.collect();
    match warnings.len() {
        _ if !is_complete || keys.hidden.contains(&id) => warnings.push(unsearched()),
        0 => {}
        HotKeys::PER_KEYSPACE_MAX => warnings.push(format!("these are only the largest: {CONSEQUENCE}")),
        _ => warnings.push(CONSEQUENCE.to_owned()),
    }
    warnings
}
