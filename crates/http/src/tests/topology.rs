//! Changes of members and keyspaces.

use axum::http::HeaderMap;
use quorate_types::{Copies, Home, Level, NodeId, NodeTiming};
use quorate_wire::{
    Admin, AdminReply, Change, ChangeRefusedKind, ChangeReport, KeyspaceEdit, Moves, NodeSettings,
    RequestBody, ResponseBody,
};

use super::{Reply, TestServer, admin, node};
use crate::{Node as _, reply};

/// The answer to `query` if the node gives `reply`, and the request that the node got.
async fn post(query: &str, reply: AdminReply) -> (Reply, Admin) {
    let (server, _) = admin::server(Err(String::new()));
    // Before it declares members lost, it asks for the topology.
    if query.contains("node=") && query.contains("lost=true") {
        server.node.respond_with(ResponseBody::Admin(Box::new(AdminReply::Undecided)));
    }
    server.node.respond_with(ResponseBody::Admin(Box::new(reply)));
    let answer = server.send(&format!("POST /api/v1/admin/{query}"), "", "").await;
    let RequestBody::Admin(admin) = server.node.last().body else { panic!("{query}") };
    (answer, *admin)
}

#[tokio::test(start_paused = true)]
async fn each_action_is_its_change_and_a_dry_run_needs_no_confirmation() {
    let (name, names) = (|| "a".to_owned(), || vec!["a".to_owned(), "b".to_owned()]);
    let in_zone = |name| NodeSettings { zone: Some("z".into()), ..NodeSettings::named(name) };
    let mut edit = KeyspaceEdit::default();
    edit.n = Some(2);
    edit.write_level = Some(Level::All);
    for (query, change) in [
        ("topology?do=add&node=a,b&zone=z", Change::add(vec![in_zone("a"), in_zone("b")], None)),
        ("topology?do=set&node=a&zone=z", Change::Set(vec![in_zone("a")])),
        ("topology?do=remove&node=a,b&lost=true", Change::Remove { names: names(), is_lost: true }),
        (
            "topology?do=replace&node=a&with=b&zone=z",
            Change::Replace { name: name(), with: in_zone("b"), is_lost: false },
        ),
        ("topology?do=force&node=a,b", Change::Force(names())),
        ("topology?do=undo", Change::Undo),
        (
            "keyspace?do=create&name=a&n=2&write=all",
            Change::CreateKeyspace { name: name(), edit: edit.clone() },
        ),
        (
            "keyspace?do=alter&name=a&n=2&write=all",
            Change::AlterKeyspace { name: name(), edit: edit.clone() },
        ),
        ("keyspace?do=drop&name=a&force=true", Change::DropKeyspace { name: name(), is_forced: true }),
    ] {
        let report = ChangeReport { epoch: 3, description: String::new(), moves: Moves::default() };
        let (answer, admin) = post(&format!("{query}&dry-run=true"), AdminReply::Planned(report)).await;
        assert_eq!((answer.status, admin), (200, Admin::dry_run(change)));
    }
}

#[tokio::test(start_paused = true)]
async fn data_centres_and_copies_have_their_parameters() {
    let (name, mut edit) = (|| "us".to_owned(), KeyspaceEdit::default());
    (edit.copies, edit.home) = (Some(Copies::only_in("us", 3)), Some(Home::named("eu")));
    for (query, change) in [
        ("topology?do=add&node=a&datacenter=us", Change::add(vec![NodeSettings::named("a")], Some("us"))),
        (
            "topology?do=rename-datacenter&datacenter=us&to=b",
            Change::RenameDatacenter { name: name(), to: "b".into() },
        ),
        (
            "topology?do=remove-datacenter&datacenter=us&lost=true&confirm=us",
            Change::RemoveDatacenter { name: name(), is_lost: true },
        ),
        ("keyspace?do=alter&name=a&copies=us=3&home=eu", Change::AlterKeyspace { name: "a".into(), edit }),
    ] {
        assert_eq!(post(query, AdminReply::Undecided).await.1.change(), Some(&change));
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_and_unconfirmed_changes_and_those_of_clients_and_pages_reach_no_node() {
    let (server, _) = admin::server(Err(String::new()));
    for (query, headers, problem) in [
        ("topology", "", "bad-parameter"),
        ("topology?do=add", "", "bad-parameter"),
        ("topology?do=add&node=a,b&addr=h:1", "", "bad-parameter"),
        ("topology?do=undo&node=a", "", "unknown-parameter"),
        ("topology?do=remove&node=a&lost=true", "", "confirmation-missing"),
        ("topology?do=force&node=a,b&confirm=a", "", "confirmation-missing"),
        ("topology?do=remove-datacenter&datacenter=us&lost=true", "", "confirmation-missing"),
        ("keyspace?do=drop&name=a", "", "confirmation-missing"),
        ("keyspace?do=alter&name=a&sloppy=yes", "", "bad-parameter"),
        ("topology?do=undo", "origin: http://h", "from-a-page"),
    ] {
        let line = format!("POST /api/v1/admin/{query}");
        assert_eq!(server.send(&line, headers, "").await.problem().0, problem, "{query}");
        assert_eq!(TestServer::new().send(&line, "", "").await.status, 404);
    }
    assert_eq!(*server.node.asked.lock().unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn the_id_of_an_undecided_change_repeats_only_that_change() {
    let (answer, first) = post("topology?do=undo", AdminReply::Undecided).await;
    assert_eq!((answer.status, answer.problem().1), (504, "unknown".to_owned()));
    let document: serde_json::Value = serde_json::from_slice(&answer.body).unwrap();
    let id = document["id"].as_str().unwrap();
    assert_eq!(post(&format!("topology?id={id}&do=undo"), AdminReply::Undecided).await.1, first);
    assert_ne!(post("topology?do=undo", AdminReply::Undecided).await.1, first);
    let refused = AdminReply::Refused(ChangeRefusedKind::NotFound.because("no a", "use b"));
    let (answer, other) = post(&format!("keyspace?do=drop&name=a&confirm=a&id={id}"), refused).await;
    assert_eq!(answer.status, 404);
    assert!(matches!((first.id(), other.id()), (Some(a), Some(b)) if a != b));
}

#[test]
fn a_stand_in_is_named_and_not_counted_as_a_replica() {
    let (mut receipt, mut headers) = (node::receipt(), HeaderMap::new());
    receipt.answered.push(NodeTiming { node: NodeId(9), elapsed_us: 500, version: None });
    reply::add_receipt(&mut headers, &node::FakeNode::default().names(), &receipt);
    assert_eq!([&headers["x-kv-replicas"], &headers["x-kv-stand-ins"]], ["1/3", "00000009"]);
}
