//! A cluster that requires TLS and users, set up with `kvctl` as docs/operations/security.md says.

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;

use quorate_client::Credentials;
use quorate_test_support::cluster::Cluster;

use crate::endpoints;

const SECTIONS: &str = "[tls]\nmode = \"required\"\n\n[auth]\nusers_file = \"users.toml\"\n";

/// What a client needs to connect. Neither of its users has the right `observe`.
#[derive(Clone, Debug, Default)]
pub struct Secured {
    /// The first node, `host:port`.
    pub endpoint: String,
    /// A node whose certificate is of the same CA, but not valid for this host. Empty after [`Secured::start`].
    wrong_host: String,
    pub ca_file: PathBuf,
    /// Of the user `writer`, which may read and write.
    writer_secret: String,
    /// Of the user `reader`, which may only read.
    reader_secret: String,
}

impl Secured {
    /// Starts a cluster like [`endpoints::start`].
    pub fn start(nodes: usize, resp: &str) -> (Cluster, Secured) {
        let (mut cluster, secured) = Secured::prepare(nodes, resp);
        cluster.start_all();
        (cluster, secured)
    }

    /// Starts two nodes. The Redis listener of the second moves to another host after its certificate is made.
    ///
    /// On a system with only one loopback address, such as macOS, it stays. Only the tests that connect to the other host then fail.
    pub fn start_with_wrong_host() -> (Cluster, Secured) {
        let (mut cluster, secured) = Secured::prepare(2, "");
        let certified = cluster.at(7502);
        let wrong_host = certified.replace("127.0.0.1", "127.0.0.2");
        if TcpListener::bind("127.0.0.2:0").is_ok() {
            cluster.edit_config(|text| text.replace(&certified, &wrong_host));
        } else {
            println!("this system lacks 127.0.0.2, which the cases tls_verification of real clients need");
        }
        cluster.start_all();
        (cluster, Secured { wrong_host, ..secured })
    }

    fn prepare(nodes: usize, resp: &str) -> (Cluster, Secured) {
        let mut cluster = Cluster::prepare_shipped(&(endpoints::config(nodes, resp) + SECTIONS), nodes);
        kvctl(&cluster, "cert init");
        let secured = Secured {
            endpoint: endpoints::first_of(&cluster),
            wrong_host: String::new(),
            ca_file: cluster.folder().join("certs/ca.crt"),
            writer_secret: kvctl(&cluster, "user add writer --read default --write default -o raw"),
            reader_secret: kvctl(&cluster, "user add reader --read default -o raw"),
        };
        let secret = kvctl(&cluster, "user add monitor --observe -o raw");
        let tls = Credentials::default().with_ca(&secured.ca_file).expect("a CA");
        cluster.credentials = tls.with_user("monitor", secret);
        (cluster, secured)
    }

    /// Puts it into the environment of a test program.
    pub fn pass_to(&self, command: &mut Command) {
        command
            .env("SECURED", &self.endpoint)
            .env("WRONG_HOST", &self.wrong_host)
            .env("CA_FILE", &self.ca_file);
        command.env("WRITER_SECRET", &self.writer_secret).env("READER_SECRET", &self.reader_secret);
    }
}

/// The output of `kvctl` with these words; it must succeed.
fn kvctl(cluster: &Cluster, line: &str) -> String {
    let ran = cluster.kvctl(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
    ran.stdout
}
