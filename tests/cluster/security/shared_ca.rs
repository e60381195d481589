//! A CA that also signs for other services or clusters, and one that signs for clients only.

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::{Connection, Tls};
use quorate_types::Level;
use quorate_wire::Role;
use serde_json::json;

use super::listeners::outcome;
use super::other_tool::Draft;
use super::{AS_ADMIN, HTTP, NATIVE, REDIS, TLS, USERS, connect, secured};

const ALLOW_UNNAMED: &str = "allow_unnamed_peers = true\n";

/// Adds n2, which has no configuration file and tries once to join through n1.
fn add_joiner(cluster: &mut Cluster) {
    let k = cluster.add_node("--join @.1:7381");
    cluster.set_variable(k, "KV__CLUSTER__JOIN_TIMEOUT", "0s");
    cluster.set_variable(k, "KV__TLS__MODE", "required");
    for (key, file) in [("CA", "ca.crt"), ("CERT", "n2.crt"), ("KEY", "n2.key")] {
        cluster.set_variable(k, &format!("KV__TLS__{key}"), &format!("../certs/{file}"));
    }
}

fn assert_no_join(cluster: &Cluster, why: &str) {
    cluster.assert_refused(2, 3, why);
    assert_eq!(cluster.report(1).expect("n1 answers").topology.members.len(), 1);
}

fn hello_without_login(cluster: &Cluster, name: &str) -> String {
    connect(cluster, Some(name)).hello(Role::Client {}, None).expect("an answer")
}

#[test]
fn the_certificate_of_another_service_does_not_join_and_is_audited_with_subject_and_serial() {
    let mut cluster = secured(1, &format!("{TLS}{USERS}"));
    cluster.start_all();
    add_joiner(&mut cluster);
    Draft::server().write(&cluster, "n2", "ca");
    assert_no_join(&cluster, "the caller's certificate names no node");
    assert_eq!(cluster.attempt("status --client-cert @certs/n2.crt").code, 3);
    cluster.run(&format!("status --client-cert @certs/n2.crt {AS_ADMIN}"));
    let certificate = json!({ "subject": "CN=n2", "serial": "8A0B" });
    for event in ["refused", "login"] {
        cluster.await_that(event, || {
            cluster.audit().iter().any(|line| line["event"] == event && line["certificate"] == certificate)
        });
    }
}

#[test]
fn a_certificate_for_another_cluster_is_refused_until_it_is_renewed_for_this_one() {
    let mut cluster = secured(1, &format!("{TLS}{ALLOW_UNNAMED}{USERS}"));
    cluster.run("cert node n1 n2 --cluster staging --host 127.0.0.1");
    cluster.assert_refused(1, 2, "the certificate is for cluster staging, not for test");
    cluster.run("cert renew n1 --cluster test");
    cluster.start_all();
    assert!(hello_without_login(&cluster, "n2").contains("is for cluster staging, not for test"));
    add_joiner(&mut cluster);
    assert_no_join(&cluster, "its certificate is for cluster test, not for staging");

    // Neither its configuration nor its certificate names the cluster: it learns the name from n1.
    Draft::server().of_node("n2").write(&cluster, "n2", "ca");
    cluster.set_variable(2, "KV__CLUSTER__JOIN_TIMEOUT", "1m");
    cluster.start_all();
    cluster.run("cert renew n2 --cluster staging");
    cluster.reload(2);
    cluster.await_log(2, "the certificate is for cluster staging, not for test");
}

#[test]
fn a_mixed_cluster_runs_with_the_setting_and_a_warning_until_all_certificates_name_their_node() {
    let mut cluster = secured(2, &format!("{TLS}{ALLOW_UNNAMED}{USERS}"));
    Draft::server().write(&cluster, "n2", "ca");
    cluster.start_all();
    cluster.put(1, "k", "v", Level::All).expect("written");
    let status = || cluster.run(&format!("status {AS_ADMIN}")).stdout;
    assert!(status().contains("n1 lets every server certificate of its CA join"), "{}", status());
    let mut without_login = connect(&cluster, Some("n2"));
    assert_eq!(without_login.hello(Role::Client {}, None).expect("an answer"), "welcome");

    cluster.edit_config(|text| text.replace(ALLOW_UNNAMED, ""));
    cluster.reload(1);
    assert_eq!(without_login.rest(), b"");
    cluster
        .await_that("the links of both directions are closed", || cluster.counter(1, "links_tls") == Some(0));
    cluster.await_log(1, "its certificate names no node");
    cluster.await_log(2, "the caller's certificate names no node");

    cluster.run("cert renew n2");
    cluster.reload(2);
    cluster.await_whole();
    assert_eq!(cluster.get(2, "k", Level::All).expect("read").as_deref(), Some("v"));
    assert!(!status().contains("every server certificate"), "{}", status());
}

#[test]
fn nodes_whose_certificates_all_name_no_node_need_no_setting() {
    let mut cluster = secured(2, TLS);
    for k in [1, 2] {
        Draft::server().write(&cluster, &format!("n{k}"), "ca");
    }
    cluster.start_all();
    cluster.put(1, "k", "v", Level::All).expect("written");
    cluster.await_log(1, "every server certificate of the CA can join the cluster");
}

#[test]
fn the_ca_of_clients_makes_no_node_and_that_of_nodes_no_client() {
    let mut cluster = secured(2, &format!("{TLS}client_certs = true\n{USERS}"));
    cluster.run("cert client former");
    Draft::ca().write(&cluster, "company", "company");
    Draft::server().of_node("n2").write(&cluster, "claims-n2", "company");
    cluster.edit_config(|text| text.replace(TLS, &format!("{TLS}client_ca = \"certs/company.crt\"\n")));
    cluster.run("cert client admin");
    cluster.credentials = cluster.credentials_of("admin");
    cluster.start_all();
    let [admin, former] =
        ["admin", "former"].map(|name| Tls::of(&cluster, Some(&format!("certs/client.{name}.crt"))));
    for port in [NATIVE, REDIS, HTTP] {
        assert_eq!(outcome(&cluster, port, Some(&admin)), "served");
        let refusal = outcome(&cluster, port, Some(&former));
        assert!(refusal.contains("is not signed by a CA in tls.client_ca"), "{refusal}");
    }
    assert!(hello_without_login(&cluster, "claims-n2").contains("is not signed by a trusted CA"));
    assert_eq!(hello_without_login(&cluster, "n2"), "welcome");

    let (mut open, log_in) =
        (Connection::to(&cluster.at(REDIS), Some(&admin)), format!("AUTH admin {}", cluster.secret("admin")));
    assert_eq!(open.redis(&log_in).expect("a reply"), "+OK");
    cluster.reload(1);
    assert_eq!(open.redis("SET k v").expect("a reply"), "+OK");
    cluster.write("certs/company.crt", &cluster.text("certs/ca.crt"));
    cluster.reload(1);
    assert_eq!(open.rest(), b"");
}

#[test]
#[ignore = "REPLICA_0_8 must name the `replica` of release 0.8.0: .ci/nightly builds one"]
fn a_secured_cluster_is_upgraded_and_renewed_node_by_node() {
    let previous = std::env::var_os("REPLICA_0_8").expect("REPLICA_0_8 names a `replica`");
    let mut cluster = secured(3, &format!("{TLS}client_certs = true\n{USERS}"));
    for k in 1..=3 {
        let id = format!("n{k}");
        Draft::server().of_node(&id).write(&cluster, &id, "ca");
        cluster.launch(k).program = Some(previous.clone().into());
    }
    cluster.start_all();
    for k in 1..=3 {
        cluster.put(k, "k", &k.to_string(), Level::All).expect("written");
        assert_eq!(cluster.terminate(k), Some(0));
        cluster.run(&format!("cert renew n{k}"));
        cluster.launch(k).program = None;
        cluster.start_all();
        assert_eq!(cluster.get(k, "k", Level::All).expect("read"), Some(k.to_string()));
    }
}
