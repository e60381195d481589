//! The files beside a cluster's configuration: certificates, users and the audit log.

use std::path::PathBuf;

use quorate_client::Credentials;
use serde_json::Value;

use super::{Cluster, Ran};

impl Cluster {
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder().join(name)
    }

    pub fn text(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap_or_default()
    }

    /// Replaces a file in one step.
    pub fn write(&self, name: &str, text: &str) {
        std::fs::write(self.file("new-file"), text).expect("written");
        std::fs::rename(self.file("new-file"), self.file(name)).expect("renamed");
    }

    /// Runs `kvctl` with these words; `@` stands for the folder.
    pub fn attempt(&self, line: &str) -> Ran {
        let folder = format!("{}/", self.folder().display());
        self.kvctl(&line.replace('@', &folder).split(' ').collect::<Vec<_>>())
    }

    /// The same; it must succeed.
    pub fn run(&self, line: &str) -> Ran {
        let ran = self.attempt(line);
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
        ran
    }

    /// Adds the user of `words`, and keeps its secret in NAME.secret.
    pub fn add_user(&self, words: &str) {
        let name = words.split(' ').next().expect("a name");
        self.write(&format!("{name}.secret"), &self.run(&format!("user add {words} -o raw")).stdout);
    }

    pub fn secret(&self, user: &str) -> String {
        self.text(&format!("{user}.secret"))
    }

    /// With the client certificate of `admin`.
    pub fn credentials_of(&self, user: &str) -> Credentials {
        let tls =
            Credentials::default().with_optional_tls().with_ca(self.file("certs/ca.crt")).expect("a CA");
        let (cert, key) = (self.file("certs/client.admin.crt"), self.file("certs/client.admin.key"));
        tls.with_certificate(cert, key).expect("a certificate").with_user(user, self.secret(user))
    }

    /// Sends SIGHUP to replica `k`, and waits until it has reloaded or refused to.
    pub fn reload(&self, k: usize) {
        let reloads = || {
            let log = self.text(&format!("n{k}.log"));
            log.matches("SIGHUP: reloaded").count() + log.matches("reload failed").count()
        };
        let before = reloads();
        self.signal(k, "HUP");
        self.await_that("the reload", || reloads() > before);
    }

    /// The lines of n1's audit log that are complete.
    pub fn audit(&self) -> Vec<Value> {
        let text = self.text("audit-n1.jsonl");
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        lines.map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }
}
