//! Only a node's own certificate makes a caller that node.

use quorate_test_support::cluster::node_id;
use quorate_test_support::connection::Connection;
use quorate_types::Generation;
use quorate_wire::{
    Admin, Change, FailedIn, Failure, Message, NodeSettings, Request, RequestBody, ResponseBody, Role,
};
use rcgen::ExtendedKeyUsagePurpose::ClientAuth;

use super::other_tool::Draft;
use super::{NATIVE, TLS, USERS, connect, secured};

#[test]
fn the_certificate_of_a_client_or_of_n3_is_not_that_of_n2() {
    let mut cluster = secured(3, &format!("{TLS}{USERS}"));
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    cluster.kill(2);
    cluster.await_peers_up(1, 1);
    for (name, draft) in [
        ("client-at-2", Draft::server().of_node("n2").used_for(&[ClientAuth])),
        ("any-purpose", Draft::server().of_node("n2").used_for(&[])),
        ("n3-at-2", Draft::server().of_node("n3")),
        ("no-cluster", Draft::server().of_node("n2")),
        ("host-3", Draft::server_at("db3.example")),
        ("host-2", Draft::server()),
    ] {
        draft.write(&cluster, name, "ca");
    }
    let n2 = Role::Peer {
        node: node_id(2),
        generation: Generation(99),
        connection: 1,
        from_shard: 0,
        to_shard: 0,
        shards: 1,
        ring_hash: 0,
    };
    let unnamed = connect(&cluster, Some("host-2")).hello(n2.clone(), None).expect("an answer");
    assert!(unnamed.contains("names no node"), "{unnamed}");
    cluster.edit_config(|text| text.replace(TLS, &format!("{TLS}allow_unnamed_peers = true\n")));
    cluster.reload(1);
    for (cert, answer) in [
        (None, "the caller's certificate is missing"),
        (Some("client.admin"), "has the wrong extendedKeyUsage"),
        (Some("client-at-2"), "has the wrong extendedKeyUsage"),
        (Some("any-purpose"), "has the wrong extendedKeyUsage"),
        (Some("n3"), "the caller's certificate is that of node n3"),
        (Some("n3-at-2"), "the caller's certificate is that of node n3"),
        (Some("host-3"), "is not valid for 127.0.0.1"),
        (Some("host-2"), "welcome"),
        (Some("no-cluster"), "welcome"),
        (Some("n2"), "welcome"),
    ] {
        let found = connect(&cluster, cert).hello(n2.clone(), None).expect("an answer");
        assert!(found.contains(answer), "{cert:?}: {found}");
    }
    let plain = Connection::to(&cluster.at(NATIVE), None).hello(n2, None).expect("an answer");
    assert_eq!(plain, "the node requires TLS");

    for (name, why) in [
        ("n3", "n2.crt: the certificate is that of node n3, and this is n2"),
        ("host-3", "n2.crt: the certificate is not valid for 127.0.0.1"),
        ("client.admin", "n2.crt: the certificate has the wrong extendedKeyUsage"),
    ] {
        for kind in ["crt", "key"] {
            cluster.write(&format!("certs/n2.{kind}"), &cluster.text(&format!("certs/{name}.{kind}")));
        }
        cluster.assert_refused(2, 2, why);
    }
}

#[test]
fn the_certificate_of_a_node_lets_it_add_itself_and_nothing_else() {
    let mut cluster = secured(1, &format!("{TLS}{USERS}"));
    cluster.run("cert node n2 --host 127.0.0.1");
    cluster.start_all();
    let mut n2 = connect(&cluster, Some("n2"));
    assert_eq!(n2.hello(Role::Client {}, None).expect("an answer"), "welcome");
    let apply = |change| RequestBody::Admin(Box::new(Admin::apply(7, change)));
    let own = NodeSettings { addr: Some(cluster.listener(2, 7381)), ..NodeSettings::named("n2") };
    for (number, (body, is_denied)) in (1..).zip([
        (
            RequestBody::Explain { keyspace: quorate_types::KeyspaceId::of_name("default"), key: "k".into() },
            true,
        ),
        (apply(Change::Remove { names: vec!["n1".to_owned()], is_lost: false }), true),
        (apply(Change::add(vec![NodeSettings { name: "n3".to_owned(), ..own.clone() }], None)), true),
        (apply(Change::add(vec![own.clone(), NodeSettings::named("n3")], None)), true),
        (apply(Change::add(vec![own], None)), false),
    ]) {
        let request = Request { number, time_left_ms: 0, want_receipt: false, body };
        let Message::Response(response) = n2.call(&request).expect("an answer") else {
            panic!("no response")
        };
        assert_eq!(
            matches!(response.body, ResponseBody::Failed(FailedIn::Admission, Failure::Refused(_))),
            is_denied,
            "{request:?}: {response:?}"
        );
    }
    let client = connect(&cluster, Some("client.admin")).hello(Role::Client {}, None).expect("an answer");
    assert_eq!(client, "the node requires a user and a secret");
}
