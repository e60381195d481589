//! Counts the keys that clients can see. The count in a status also has expired values, and the pages and journals of serial keyspaces.

use std::collections::BTreeMap;

use quorate_wire::LabelledFigure::{KeysExpired, KeysReserved};
use quorate_wire::NodeStatus;

/// The keys that clients can see in the copies of one node, for each of `status.keyspaces`.
pub fn visible_keys(status: &NodeStatus) -> impl Iterator<Item = u64> {
    let mut hidden: BTreeMap<&str, u64> = BTreeMap::new();
    for (keyspace, records) in KeysExpired.all(status).chain(KeysReserved.all(status)) {
        *hidden.entry(keyspace).or_default() += records;
    }
    status.keyspaces.iter().map(move |it| it.keys.saturating_sub(*hidden.get(&*it.name).unwrap_or(&0)))
}
