//! TLS, users and the audit log on real processes.

mod audit;
mod certificates;
mod differences;
mod files;
mod hot_keys;
mod listeners;
mod nodes;
mod other_tool;
mod password;
mod refusals;
mod reloading;
mod rights;
mod setup;
mod shared_ca;
mod shared_users;

use std::process::Stdio;

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::{Connection, Tls};

use crate::transcript::replay_on;

const TLS: &str = "[tls]\nmode = \"required\"\n";
const USERS: &str = "[auth]\nusers_file = \"users.toml\"\n[audit]\nfile = \"audit-{node}.jsonl\"\n";

/// The flags by which `kvctl` logs in.
const AS_ADMIN: &str = "--user admin --secret-file @admin.secret";

/// The ports of n1.
const NATIVE: u16 = 7381;
const REDIS: u16 = 7379;
const HTTP: u16 = 7380;
const ADMIN: u16 = 7382;

/// A cluster whose n1 has all listeners; no process runs yet.
fn prepare(nodes: usize) -> Cluster {
    let cluster = Cluster::prepare(&Spec { nodes, n: nodes.min(3), ..Spec::default() });
    let listeners = [("resp_addr", REDIS), ("http_addr", HTTP), ("admin_addr", ADMIN)];
    let listeners = listeners.map(|(key, port)| format!("{key} = \"{}\"\n", cluster.at(port))).concat();
    cluster.edit_config(|text| text.replace("id = \"n1\"\n", &format!("id = \"n1\"\n{listeners}")));
    cluster
}

/// The same with these sections, certificates and the user `admin`, as which the test connects.
fn secured(nodes: usize, sections: &str) -> Cluster {
    let mut cluster = prepare(nodes);
    cluster.edit_config(|text| text + sections);
    cluster.run("cert init");
    cluster.run("cert client admin");
    cluster.add_user("admin --read * --write * --operate");
    cluster.credentials = cluster.credentials_of("admin");
    cluster
}

/// A connection to the native port of n1 that presents certs/NAME.crt.
fn connect(cluster: &Cluster, name: Option<&str>) -> Connection {
    let cert = name.map(|name| format!("certs/{name}.crt"));
    Connection::to(&cluster.at(NATIVE), Some(&Tls::of(cluster, cert.as_deref())))
}

#[all_tests::only("uses curl or redis-cli")]
#[test]
fn every_command_of_the_manual_answers_as_shown() {
    replay_on(
        Cluster::prepare_shipped(include_str!("../../cluster.toml"), 4),
        "../../docs/operations/security.md",
    );
}

/// tests/install starts such a node, in a network of its own.
#[test]
fn a_configuration_beyond_loopback_is_told_in_one_message_what_to_add_and_insecure_is_enough() {
    let cluster = prepare(1);
    cluster.edit_config(|text| text.replace("[server]\n", "[server]\nlisten_host = \"0.0.0.0\"\n"));
    let advice = "cluster.toml:5:15: `addr` listens at 0.0.0.0:PORT, which other machines can reach, without TLS and users; add \
                  `kvctl cert init` and mode = \"required\" in [tls], and `kvctl user add` and users_file in [auth]; or, if \
                  something else guards it, insecure = true in [security]\n  state: nothing was started, no data was touched\n";
    let advice = advice.replace("PORT", &cluster.addresses().at(NATIVE).port().to_string());
    let checked = cluster.attempt("config check");
    assert!(
        checked.code == 2 && checked.stderr.ends_with(&advice) && checked.stderr.lines().count() == 2,
        "{checked:?}"
    );
    cluster.run("cert init");
    cluster.edit_config(|text| text + "[security]\ninsecure = true\n");
    cluster.run("config check");
}

#[test]
fn the_check_of_a_node_reads_its_key() {
    let cluster = secured(1, TLS);
    let check = || cluster.command(1).arg("--check-config").stderr(Stdio::piped()).output().expect("it ends");
    assert!(check().status.success());
    cluster.write("certs/n1.key", &cluster.text("certs/client.admin.key"));
    let refused = check();
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.status.code() == Some(2) && text.contains("does not belong to the key"), "{text}");
}
