//! `/api/v1/hot-keys`: the busiest and the largest keys of the cluster.
//!
//! Invariant: all viewers share one report, from which each gets the keyspaces that it may read.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use quorate_types::KeyspaceId;
use quorate_wire::{BusyKey, HotKeys, KeyName, LargeKey};
use serde_json::{Value, json};

use crate::frontend::Shared;
use crate::node::ClusterHotKeys;
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply::KeyText;
use crate::{access, reply};

const LIMIT_DEFAULT: u64 = 10;

/// `GET /api/v1/hot-keys?keyspace=NAME&limit=N`.
pub(crate) async fn hot_keys(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::HOT_KEYS)?;
    let only = params.text("keyspace")?.map(|_| params.keyspace(&frontend)).transpose()?;
    let (limit, limit_max) =
        (params.number("limit")?.unwrap_or(LIMIT_DEFAULT), HotKeys::PER_KEYSPACE_MAX as u64);
    if !(1..=limit_max).contains(&limit) {
        return Err(params::bad("limit", &format!("must be from 1 to {limit_max}")));
    }
    let ClusterHotKeys { mut keys, unanswered } = frontend.hot_keys.current(&*frontend.node).await;
    keys.hide_unreadable(|keyspace| {
        only.is_none_or(|only| only == keyspace) && access::may_read("hot-keys", keyspace)
    });
    keys.select(only, limit as usize);
    let names = frontend.node.names();
    let name = |id: &KeyspaceId| {
        let known = names.keyspaces.iter().find(|name| KeyspaceId::of_name(name) == *id);
        known.cloned().unwrap_or_else(|| id.to_string())
    };
    let row = |key: &KeyName, mut row: Value| {
        row["keyspace"] = name(&key.keyspace).into();
        row["key_truncated"] = key.hash.is_some().into();
        match KeyText::of(&key.start) {
            KeyText::Plain { key } => row["key"] = key.into(),
            KeyText::Base64 { key64 } => row["key64"] = key64.into(),
        }
        row
    };
    let busy = |key: &BusyKey| row(&key.name, json!({ "reads": key.reads, "writes": key.writes }));
    let size = |key: &LargeKey| match key.elements {
        Some(elements) => json!({ "elements": elements }),
        None => json!({ "bytes": key.bytes }),
    };
    let large = |key: &LargeKey| row(&key.name, size(key));
    let body = json!({
        "window_ms": HotKeys::WINDOW_MS,
        "requests": keys.requests,
        "busiest": keys.busiest.iter().map(busy).collect::<Vec<_>>(),
        "largest": keys.largest.iter().map(large).collect::<Vec<_>>(),
        "unsearched_percent": keys.unsearched_percent,
        "hidden_keyspaces": keys.hidden.iter().map(name).collect::<Vec<_>>(),
        "unanswered_nodes": unanswered,
    });
    Ok(reply::json(StatusCode::OK, &body))
}
