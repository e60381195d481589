//! Names the collections that have outgrown their ordinary keyspaces.
//!
//! A status has only their sizes, because its users need no permission to read. The keys take a request of their own.

use std::time::Duration;

use quorate_status::ClusterStatus;
use quorate_wire::{NodeStatus, RingKeyspace, StorageRequest};
use serde_json::{Value, json};

use crate::cli::key::to_text;
use crate::cluster::hot_keys::gather_for;
use crate::cluster::session::Session;
use crate::output::text::{bytes, json_bytes};

/// A line and an object for each keyspace that has such a collection.
pub(super) async fn notes(session: &Session, cluster: &ClusterStatus) -> Vec<(String, Value)> {
    let has_one = |status: &&NodeStatus| status.keyspaces.iter().any(|it| it.large_collection_bytes > 0);
    let reporting: Vec<_> = cluster.answering().filter(has_one).collect();
    let mut view = cluster.view.clone();
    view.nodes.retain(|member| reporting.iter().any(|status| status.node == member.node));
    let (keys, _) =
        gather_for(session, &view, &StorageRequest::LargeCollections, Duration::from_secs(2)).await;
    let note = |RingKeyspace { id, name, .. }: &RingKeyspace| {
        let size =
            cluster.reports_of(*id).map(|it| it.large_collection_bytes).max().filter(|size| *size > 0)?;
        let found = keys.largest.iter().find(|key| key.name.keyspace == *id);
        let (key, size) = found.map_or((None, size), |key| (Some(&key.name.start[..]), key.bytes));
        let line = format!(
            "NOTE  keyspace {name}: {} has grown to {}, and each write stores all of it again. Split it, or use a serial keyspace   -> kvctl keyspace alter --help\n",
            key.map_or_else(|| "a collection".to_owned(), |key| format!("the collection {}", to_text(key))),
            bytes(size)
        );
        Some((line, json!({ "keyspace": name, "key": key.map(json_bytes), "bytes": size })))
    };
    view.keyspaces.iter().filter_map(note).collect()
}
