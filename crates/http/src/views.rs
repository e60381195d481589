//! The cluster as this node sees it. Hashes and tokens are hexadecimal text, as JSON numbers can't hold 64 bits.

use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use quorate_types::{Expiry, Version};
use quorate_wire::{
    CopyView, Explanation, KeyspaceSpec, NodeStatus, RequestBody, ResponseBody, RingNode, RingView,
};
use serde_json::{Value, json};

use crate::frontend::{Frontend, RequestOptions, Shared};
use crate::names::Names;
use crate::node::TopologyStatus;
use crate::outcome;
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::{reply, siblings};

/// `GET /api/v1/cluster`.
pub(crate) async fn cluster(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let ring = ring_of(&frontend, request.uri()).await?;
    let alive = ring.nodes.iter().filter(|node| node.alive).count();
    Ok(ok(&json!({
        "cluster": ring.cluster_name,
        "id": ring.cluster.to_string(),
        "seen_by": frontend.info.node,
        "ring_hash": hex(ring.ring_hash),
        "nodes": ring.nodes.len(),
        "alive": alive,
        "keyspaces": keyspaces_of(&ring, &frontend.node.names()),
    })))
}

/// `GET /api/v1/keyspaces`.
pub(crate) async fn keyspaces(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let ring = ring_of(&frontend, request.uri()).await?;
    Ok(ok(&json!({ "keyspaces": keyspaces_of(&ring, &frontend.node.names()) })))
}

/// `GET /api/v1/nodes`.
pub(crate) async fn nodes(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let ring = ring_of(&frontend, request.uri()).await?;
    let names = frontend.node.names();
    let nodes: Vec<Value> = ring.nodes.iter().map(|member| node(member, &names)).collect();
    let TopologyStatus { epoch, partitions_behind, catch_up_seconds_left } = frontend.node.topology();
    Ok(ok(&json!({
        "seen_by": frontend.info.node,
        "topology_epoch": epoch,
        "partitions_behind": partitions_behind,
        "catch_up_seconds_left": catch_up_seconds_left,
        "nodes": nodes,
    })))
}

/// `GET /api/v1/ring`: the nodes with their vnodes.
pub(crate) async fn ring(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let ring = ring_of(&frontend, request.uri()).await?;
    let names = frontend.node.names();
    let with_vnodes = |member: &RingNode| {
        let mut value = node(member, &names);
        value["vnodes"] = member.vnodes.iter().map(|partition| partition.0).collect();
        value
    };
    let nodes: Vec<Value> = ring.nodes.iter().map(with_vnodes).collect();
    Ok(ok(&json!({ "ring_hash": hex(ring.ring_hash), "hash_seed": hex(ring.hash_seed), "nodes": nodes })))
}

/// `GET /api/v1/hints`: the hints that this node keeps for others.
pub(crate) async fn hints(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let status = status_of(&frontend, request.uri()).await?;
    let hint = |hint: &quorate_wire::HintStatus| {
        json!({
            "target": frontend.node.names().name(hint.target),
            "durable": hint.durable,
            "bytes": hint.bytes,
            "oldest_wall_ms": hint.oldest_wall_ms,
        })
    };
    let hints: Vec<Value> = status.hints.iter().map(hint).collect();
    Ok(ok(&json!({ "node": status.name, "hints": hints })))
}

/// `GET /api/v1/explain?key=`: the copy of each replica.
pub(crate) async fn explain(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::EXPLAIN)?;
    let key = params.required_key()?;
    let body = RequestBody::Explain { keyspace: params.keyspace(&frontend)?, key };
    match frontend.call(body, RequestOptions::without_receipt(params.deadline_ms()?)).await?.body {
        ResponseBody::Explain(explanation) => Ok(ok(&explained(&explanation, &frontend.node.names()))),
        other => Err(outcome::failure(&other)),
    }
}

/// Sends a request whose only parameter is the deadline.
pub(crate) async fn view(frontend: &Frontend, uri: &Uri, body: RequestBody) -> Result<ResponseBody, Problem> {
    let deadline_ms = Params::parse(uri.query(), params::VIEW)?.deadline_ms()?;
    Ok(frontend.call(body, RequestOptions::without_receipt(deadline_ms)).await?.body)
}

async fn ring_of(frontend: &Frontend, uri: &Uri) -> Result<RingView, Problem> {
    match view(frontend, uri, RequestBody::Datacenters).await? {
        ResponseBody::Datacenters(view) => Ok(view.all),
        other => Err(outcome::failure(&other)),
    }
}

async fn status_of(frontend: &Frontend, uri: &Uri) -> Result<NodeStatus, Problem> {
    match view(frontend, uri, RequestBody::Status).await? {
        ResponseBody::Status(status) => Ok(*status),
        other => Err(outcome::failure(&other)),
    }
}

fn ok(value: &Value) -> Response {
    reply::json(StatusCode::OK, value)
}

fn hex(number: u64) -> String {
    format!("{number:016x}")
}

fn node(member: &RingNode, names: &Names) -> Value {
    let fields = json!({
        "id": member.name,
        "number": member.node.to_string(),
        "addr": member.addr,
        "capacity": member.capacity.value(),
        "zone": member.zone,
        "alive": member.alive,
        "vnodes_count": member.vnodes.len(),
        "owned_partitions": member.owned_partitions,
    });
    names.with_datacenter(member.node, fields)
}

fn keyspaces_of(ring: &RingView, names: &Names) -> Vec<Value> {
    let keyspace = |keyspace: &quorate_wire::RingKeyspace| {
        // The ring has only the levels that released clients know.
        let spec = names.specs.get(&keyspace.id);
        let default_ttl = spec.map(|spec| spec.policy.default_ttl).filter(|ttl| ttl.ms().is_some());
        json!({
            "name": keyspace.name,
            "n": keyspace.n,
            "read": spec.map_or(keyspace.read, KeyspaceSpec::read_level).to_string(),
            "write": spec.map_or(keyspace.write, KeyspaceSpec::write_level).to_string(),
            "evict": spec.map(|spec| spec.policy.evict).unwrap_or_default().to_string(),
            "default_ttl": default_ttl.map(|ttl| ttl.to_string()),
        })
    };
    ring.keyspaces.iter().map(keyspace).collect()
}

fn explained(explanation: &Explanation, names: &Names) -> Value {
    let replica = |view: &quorate_wire::ReplicaView| {
        let fields = json!({
            "node": names.name(view.node),
            "alive": view.alive,
            "elapsed_us": view.elapsed_us,
            "hints_here": view.hints_here,
            "copy": copy(&view.copy, names),
        });
        names.with_datacenter(view.node, fields)
    };
    json!({
        "token": hex(explanation.token.0),
        "partition": explanation.partition.0,
        "n": explanation.n,
        "winner": explanation.winner.map(|version| version.to_string()),
        "replicas": explanation.replicas.iter().map(replica).collect::<Vec<_>>(),
    })
}

fn copy(copy: &CopyView, names: &Names) -> Value {
    match copy {
        CopyView::Present { version, .. } if copy.is_in_transaction() => {
            json!({ "state": "in_transaction", "version": version.to_string() })
        }
        CopyView::Present { version, expiry: Expiry { at_ms, .. }, value_bytes } => json!({
            "state": "present",
            "version": version.to_string(),
            "expires_at_ms": at_ms,
            "value_bytes": value_bytes,
        }),
        CopyView::Tombstone { version } => json!({ "state": "tombstone", "version": version.to_string() }),
        CopyView::Siblings { version, values, clock } => {
            let value = |(version, bytes): &(Version, u32)| json!({ "version": version.to_string(), "value_bytes": bytes });
            json!({
                "state": "siblings",
                "version": version.to_string(),
                "siblings": values.iter().map(value).collect::<Value>(),
                "clock": siblings::clock(clock, names),
            })
        }
        CopyView::Absent => json!({ "state": "absent" }),
        CopyView::Refused(refusal) => json!({ "state": "refused", "reason": refusal.to_string() }),
        CopyView::Silent => json!({ "state": "silent" }),
    }
}
