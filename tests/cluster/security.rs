//! TLS, users and the audit log on real processes.

mod audit;
mod listeners;
mod nodes;
mod reloading;
mod rights;
mod wire;

use std::path::PathBuf;
use std::process::Stdio;

use quorate_client::Credentials;
use serde_json::Value;

use crate::harness::{Cluster, Ran, Spec};
use crate::transcript::replay_on;

const TLS: &str = "[tls]\nmode = \"required\"\n";
const USERS: &str = "[auth]\nusers_file = \"users.toml\"\n[audit]\nfile = \"audit-{node}.jsonl\"\n";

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

impl Cluster {
    /// An address of n1.
    fn at(&self, port: u16) -> String {
        format!("{}.1:{port}", self.subnet())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder().join(name)
    }

    fn text(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap_or_default()
    }

    /// Replaces a file in one step.
    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.file("new-file"), text).expect("written");
        std::fs::rename(self.file("new-file"), self.file(name)).expect("renamed");
    }

    /// Runs `kvctl` with these words; `@` stands for the folder.
    fn attempt(&self, line: &str) -> Ran {
        let folder = format!("{}/", self.folder().display());
        self.kvctl(&line.replace('@', &folder).split(' ').collect::<Vec<_>>())
    }

    /// The same; it must succeed.
    fn run(&self, line: &str) -> Ran {
        let ran = self.attempt(line);
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
        ran
    }

    /// Adds the user of `words`, and keeps its secret in NAME.secret.
    fn add_user(&self, words: &str) {
        let name = words.split(' ').next().expect("a name");
        self.write(&format!("{name}.secret"), &self.run(&format!("user add {words} -o raw")).stdout);
    }

    fn secret(&self, user: &str) -> String {
        self.text(&format!("{user}.secret"))
    }

    /// With the client certificate of `admin`.
    fn credentials_of(&self, user: &str) -> Credentials {
        let tls =
            Credentials::default().with_optional_tls().with_ca(self.file("certs/ca.crt")).expect("a CA");
        let (cert, key) = (self.file("certs/client.admin.crt"), self.file("certs/client.admin.key"));
        tls.with_certificate(cert, key).expect("a certificate").with_user(user, self.secret(user))
    }

    /// Sends SIGHUP to replica `k`, and waits until it has reloaded or refused to.
    fn reload(&self, k: usize) {
        let reloads = || {
            let log = self.text(&format!("n{k}.log"));
            log.matches("SIGHUP: reloaded").count() + log.matches("reload failed").count()
        };
        let before = reloads();
        self.signal(k, "HUP");
        self.await_that("the reload", || reloads() > before);
    }

    /// The lines of n1's audit log that are complete.
    fn audit(&self) -> Vec<Value> {
        let text = self.text("audit-n1.jsonl");
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        lines.map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }
}

#[test]
fn every_command_of_the_manual_answers_as_shown() {
    replay_on(prepare(3), "../../docs/operations/security.md");
}

/// tests/install starts such a node, in a network of its own.
#[test]
fn a_configuration_beyond_loopback_is_told_in_one_message_what_to_add_and_insecure_is_enough() {
    let cluster = prepare(1);
    cluster.edit_config(|text| text.replace("[server]\n", "[server]\nlisten_host = \"0.0.0.0\"\n"));
    let advice = "cluster.toml:5:15: `addr` listens at 0.0.0.0:7381, which other machines can reach, without TLS and users; add \
                  `kvctl cert init` and mode = \"required\" in [tls], and `kvctl user add` and users_file in [auth]; or, if \
                  something else guards it, insecure = true in [security]\n  state: nothing was started, no data was touched\n";
    let checked = cluster.attempt("config check");
    assert!(
        checked.code == 2 && checked.stderr.ends_with(advice) && checked.stderr.lines().count() == 2,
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
