//! `/api/v1/repair`.

use quorate_types::{KeyspaceId, PartitionId};
use quorate_wire::{
    DifferingPartition, DifferingReplica, KeyspaceRepair, RepairView, RequestBody, ResponseBody,
};
use serde_json::json;

use super::TestServer;
use super::node::N1;

fn view() -> ResponseBody {
    let keyspace = KeyspaceRepair {
        keyspace: KeyspaceId::of_name("other"),
        compared: 1_024,
        identical: 1_023,
        identical_ms: Some(9_000),
        differing: vec![DifferingReplica { node: N1, partitions: 1, since_ms: 5_000 }],
        partitions: vec![DifferingPartition { since_ms: 5_000, partition: PartitionId(7) }],
        dead: 3,
        dead_since_ms: None,
    };
    let (wall_ms, pulls, pulled_records, pulled_bytes) = (10_000, 1, 2, 300);
    ResponseBody::Repair(Box::new(RepairView {
        wall_ms,
        keyspaces: vec![keyspace],
        pulls,
        pulled_records,
        pulled_bytes,
    }))
}

#[tokio::test(start_paused = true)]
async fn get_says_which_copies_differ_and_post_begins_to_compare_them() {
    let server = TestServer::new();
    for (method, status, start) in [("GET", 200, false), ("POST", 202, true)] {
        server.node.respond_with(view());
        let reply = server.send(&format!("{method} /api/v1/repair"), "", "").await;
        assert_eq!(reply.status, status);
        assert_eq!(server.node.last().body, RequestBody::Repair { start });
        let body: serde_json::Value = serde_json::from_slice(&reply.body).unwrap();
        let keyspace = json!({
            "name": "other",
            "compared": 1_024,
            "identical": 1_023,
            "identical_ms": 9_000,
            "differing": [{ "node": "n1", "partitions": 1, "since_ms": 5_000 }],
            "partitions": [{ "partition": 7, "since_ms": 5_000 }],
            "dead": 3,
            "dead_since_ms": null,
        });
        let expected = json!({
            "node": "n1",
            "wall_ms": 10_000,
            "keyspaces": [keyspace],
            "pulls": 1,
            "pulled_records": 2,
            "pulled_bytes": 300,
        });
        assert_eq!(body, expected);
    }
}
