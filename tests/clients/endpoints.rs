//! The endpoints for the clients: real replicas on loopback addresses of their own.

use std::fmt::Write as _;

use quorate_test_support::cluster::{Cluster, Launch};

use crate::secured::Secured;

/// The password of the endpoint that needs one.
pub const PASSWORD: &str = "open, sesame";

/// The addresses, `host:port`.
#[derive(Clone, Debug)]
pub struct Endpoints {
    /// The first of three replicas that have all keys.
    pub open: String,
    /// One replica with a password.
    pub locked: String,
    /// One replica for tests that need the keyspace for themselves.
    pub own: String,
    /// Replicas that require TLS and a user.
    pub secured: Secured,
}

impl Endpoints {
    /// Without servers, for listing the names of the tests.
    pub fn none() -> Endpoints {
        Endpoints {
            open: String::new(),
            locked: String::new(),
            own: String::new(),
            secured: Secured::default(),
        }
    }
}

/// The replicas; killed when dropped.
pub struct Processes {
    _clusters: [Cluster; 4],
    _folder: tempfile::TempDir,
}

/// Starts them all.
pub fn open() -> (Endpoints, Processes) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let password = folder.path().join("password");
    std::fs::write(&password, format!("{PASSWORD}\n")).expect("the password is written");
    let locked = format!("password_file = \"{}\"", password.display());
    let (open, at_open) = start(3, "");
    let mut locked = Cluster::prepare_shipped(&config(1, &locked), 1);
    locked.credentials = quorate_client::Credentials::default().with_password(PASSWORD);
    locked.start_all();
    let at_locked = first_of(&locked);
    let (own, at_own) = start(1, "");
    let (with_tls, secured) = Secured::start_with_wrong_host();
    let endpoints = Endpoints { open: at_open, locked: at_locked, own: at_own, secured };
    (endpoints, Processes { _clusters: [open, locked, own, with_tls], _folder: folder })
}

/// A cluster of [`config`], and the address of its first node.
pub fn start(nodes: usize, resp: &str) -> (Cluster, String) {
    let cluster = Cluster::start_config(&config(nodes, resp), nodes);
    let endpoint = first_of(&cluster);
    (cluster, endpoint)
}

/// One node whose keyspace is serial and has pages of `page_bytes`, and its address.
pub fn start_serial(page_bytes: &str) -> (Cluster, String) {
    let config = config(1, "")
        .replace("[[keyspace]]\n", "[[keyspace]]\nserial = true\n")
        .replace("[limits]\n", &format!("[limits]\nserial_page_bytes = \"{page_bytes}\"\n"));
    let cluster = Cluster::start_config(&config, 1);
    let endpoint = first_of(&cluster);
    (cluster, endpoint)
}

/// A `replica --redis` with these environment variables, and its address.
pub fn start_in_place_of_redis(variables: &[(&str, &str)]) -> (Cluster, String) {
    let mut cluster = Cluster::prepare_shipped(&config(1, ""), 1);
    // The shell removes `--node n1`, which `--redis` does not allow.
    let before = ["sh", "-c", r#"shift 2; exec "$0" "$@""#].map(Into::into).to_vec();
    let environment = variables.iter().map(|(name, value)| (name.into(), value.into())).collect();
    *cluster.launch(1) = Launch { before, environment, has_no_file: true, ..Launch::default() };
    let (endpoint, http) = (first_of(&cluster), cluster.at(7601));
    cluster.launch(1).arguments =
        ["--redis", "--resp-addr", &endpoint, "--http-addr", &http].map(Into::into).into();
    cluster.spawn(1);
    (cluster, endpoint)
}

/// The address of the first node's Redis listener.
pub fn first_of(cluster: &Cluster) -> String {
    cluster.at(7501)
}

/// The URL of node `k`, counted from 1.
pub fn url_of(cluster: &Cluster, k: usize) -> String {
    format!("redis://{}", cluster.at(7500 + k as u16))
}

/// The configuration of `nodes`, each key on all of them or on three, with the lines `resp` in its section of that name.
/// Its deadline is at least the timeout of the differential test, so that a busy machine changes no reply.
pub fn config(nodes: usize, resp: &str) -> String {
    let mut config = format!(
        "[cluster]\nname = \"clients\"\n\n[[keyspace]]\nname = \"default\"\nn = {}\nread = \"quorum\"\n\
         write = \"quorum\"\n\n[wal]\nsegment_bytes = \"4MiB\"\nsync = \"os\"\n\n[limits]\n\
         request_deadline = \"1m\"\nvalue_bytes_max = \"1MiB\"\n\n[resp]\n{resp}\n\n",
        nodes.min(3)
    );
    for k in 1..=nodes {
        let _ = write!(
            config,
            "[[node]]\nid = \"n{k}\"\naddr = \"127.0.0.1:{}\"\nresp_addr = \"127.0.0.1:{}\"\ndata_dir = \"data/n{k}\"\n\n",
            7400 + k,
            7500 + k
        );
    }
    config
}
