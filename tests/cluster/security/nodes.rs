//! Only a node's own certificate makes a caller that node.

use quorate_test_support::cluster::{Cluster, node_id};
use quorate_test_support::connection::{Connection, Tls};
use quorate_transport::tls::NODE_URI_PREFIX;
use quorate_types::Generation;
use quorate_wire::{Admin, Change, Message, NodeSettings, Request, RequestBody, ResponseBody, Role};
use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use rcgen::{CertificateParams, Issuer, KeyPair, SanType};

use super::{NATIVE, TLS, USERS, secured};

/// Writes certs/NAME.crt as another tool would, signed by the cluster's CA.
fn issue(cluster: &Cluster, name: &str, host: &str, usages: &[ExtendedKeyUsagePurpose], node: Option<&str>) {
    let ca_key = KeyPair::from_pem(&cluster.text("certs/ca.key")).expect("a key");
    let issuer = Issuer::from_ca_cert_pem(&cluster.text("certs/ca.crt"), ca_key).expect("a CA");
    let (mut params, key) =
        (CertificateParams::new([host.to_owned()]).expect("a host"), KeyPair::generate().expect("a key"));
    params.extended_key_usages = usages.to_vec();
    params
        .subject_alt_names
        .extend(node.map(|id| SanType::URI(format!("{NODE_URI_PREFIX}{id}").try_into().expect("ASCII"))));
    cluster.write(&format!("certs/{name}.key"), &key.serialize_pem());
    cluster.write(&format!("certs/{name}.crt"), &params.signed_by(&key, &issuer).expect("signed").pem());
}

fn connect(cluster: &Cluster, cert: Option<&str>) -> Connection {
    let cert = cert.map(|name| format!("certs/{name}.crt"));
    Connection::to(&cluster.at(NATIVE), Some(&Tls::of(cluster, cert.as_deref())))
}

#[test]
fn the_certificate_of_a_client_or_of_n3_is_not_that_of_n2() {
    let mut cluster = secured(3, &format!("{TLS}{USERS}"));
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    cluster.kill(2);
    cluster.await_peers_up(1, 1);
    let (host_2, host_3) = (format!("{}.2", cluster.subnet()), format!("{}.3", cluster.subnet()));
    issue(&cluster, "client-at-2", &host_2, &[ClientAuth], Some("n2"));
    issue(&cluster, "any-purpose", &host_2, &[], Some("n2"));
    issue(&cluster, "n3-at-2", &host_2, &[ClientAuth, ServerAuth], Some("n3"));
    issue(&cluster, "host-3", &host_3, &[ClientAuth, ServerAuth], None);
    issue(&cluster, "host-2", &host_2, &[ClientAuth, ServerAuth], None);
    let n2 = Role::Peer {
        node: node_id(2),
        generation: Generation(99),
        connection: 1,
        from_shard: 0,
        to_shard: 0,
        shards: 1,
        ring_hash: 0,
    };
    for (cert, answer) in [
        (None, "the caller's certificate is missing"),
        (Some("client.admin"), "has the wrong extendedKeyUsage"),
        (Some("client-at-2"), "has the wrong extendedKeyUsage"),
        (Some("any-purpose"), "has the wrong extendedKeyUsage"),
        (Some("n3"), "the caller's certificate is that of node n3"),
        (Some("n3-at-2"), "the caller's certificate is that of node n3"),
        (Some("host-3"), &format!("is not valid for {host_2}")),
        (Some("host-2"), "welcome"),
        (Some("n2"), "welcome"),
    ] {
        let found = connect(&cluster, cert).hello(n2.clone(), None).expect("an answer");
        assert!(found.contains(answer), "{cert:?}: {found}");
    }
    let plain = Connection::to(&cluster.at(NATIVE), None).hello(n2, None).expect("an answer");
    assert_eq!(plain, "the node requires TLS");

    for (name, why) in [
        ("n3", "n2.crt: the certificate is that of node n3, and this is n2"),
        ("host-3", &format!("n2.crt: the certificate is not valid for {host_2}")),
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
    cluster.run(&format!("cert node n2 --host {}.2", cluster.subnet()));
    cluster.start_all();
    let mut n2 = connect(&cluster, Some("n2"));
    assert_eq!(n2.hello(Role::Client {}, None).expect("an answer"), "welcome");
    let apply = |change| RequestBody::Admin(Box::new(Admin::Apply { id: 7, change }));
    let own =
        NodeSettings { addr: Some(format!("{}.2:7381", cluster.subnet())), ..NodeSettings::named("n2") };
    for (number, (body, is_denied)) in (1..).zip([
        (
            RequestBody::Explain { keyspace: quorate_types::KeyspaceId::of_name("default"), key: "k".into() },
            true,
        ),
        (apply(Change::Remove { names: vec!["n1".to_owned()], is_lost: false }), true),
        (apply(Change::Add(vec![NodeSettings { name: "n3".to_owned(), ..own.clone() }])), true),
        (apply(Change::Add(vec![own.clone(), NodeSettings::named("n3")])), true),
        (apply(Change::Add(vec![own])), false),
    ]) {
        let request = Request { number, time_left_ms: 0, want_receipt: false, body };
        let Message::Response(response) = n2.call(&request).expect("an answer") else {
            panic!("no response")
        };
        assert_eq!(matches!(response.body, ResponseBody::Refused(_)), is_denied, "{request:?}: {response:?}");
    }
    let client = connect(&cluster, Some("client.admin")).hello(Role::Client {}, None).expect("an answer");
    assert_eq!(client, "the node requires a user and a secret");
}
