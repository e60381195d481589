//! `cert`: a private CA for a cluster; needs no cluster.
//!
//! Invariant: no key is ever replaced. So a renewal changes one file, and a node never reads a certificate with another key.

mod issuing;
mod summary;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_server::config::{Config, TlsConfig, TlsMode, path_for_node};
use quorate_types::is_name;
use serde_json::json;

use crate::answer::Answer;
use crate::cli::Global;
use crate::cli::security::{Cert, CertVerb, NodeCertificate};
use crate::endpoints::config_file;
use crate::exit::Exit;
use crate::files::refused;
use crate::table::{Side, Table};
use issuing::{Authority, Holder, Pair};
use summary::Summary;

/// Every node is reached by these too: by operators on its machine, and through tunnels.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Does what `args` asks for.
pub fn run(args: &Cert, global: &Global, here: &Path) -> Result<Answer, Answer> {
    let config = config_file(global, here).map(|file| Config::load(&file)).transpose()?;
    let mut paths = config.as_ref().map_or_else(TlsConfig::default, |config| config.tls.clone());
    if let Some(dir) = &args.dir {
        (paths.ca, paths.cert, paths.key) =
            (dir.join("ca.crt"), dir.join("{node}.crt"), dir.join("{node}.key"));
    }
    let files = Files { config, paths };
    match &args.verb {
        CertVerb::Init(certificate) => files.init(certificate),
        CertVerb::Renew { nodes, certificate } => {
            let written =
                issue(&Authority::open(&files.ca())?, files.nodes(nodes, certificate)?, certificate)?;
            listing(
                "cert renew",
                &written,
                "next:  copy each node's files to it; it reloads them within 30 s, or at SIGHUP\n",
            )
        }
        CertVerb::Client { name, valid_for } => {
            let cert = files.paths.ca.with_file_name(format!("client.{}.crt", checked_name(name)?));
            let pair = Pair { key: cert.with_extension("key"), cert };
            Authority::open(&files.ca())?.issue(&pair, &Holder::Client(name), *valid_for)?;
            listing(
                "cert client",
                &[pair.cert],
                "next:  give it with its .key and the CA's certificate to the client\n",
            )
        }
        CertVerb::Show => listing("cert show", &files.existing(), ""),
    }
}

/// Where the certificates are.
struct Files {
    config: Option<Config>,
    paths: TlsConfig,
}

/// A node that gets a certificate.
struct Node {
    id: String,
    pair: Pair,
    hosts: Vec<String>,
}

impl Files {
    fn ca(&self) -> Pair {
        Pair { cert: self.paths.ca.clone(), key: self.paths.ca.with_extension("key") }
    }

    fn listed(&self) -> Vec<String> {
        self.config.iter().flat_map(|config| &config.nodes).map(|node| node.id.clone()).collect()
    }

    fn init(&self, certificate: &NodeCertificate) -> Result<Answer, Answer> {
        let ca = self.ca();
        if let Some(file) = [&ca.cert, &ca.key].into_iter().find(|file| file.symlink_metadata().is_ok()) {
            let advice = "`kvctl cert renew` for new certificates of the nodes; --dir DIR for another CA";
            return Err(refused(&format!("{} exists already", file.display()), advice));
        }
        let nodes = if self.listed().is_empty() { Vec::new() } else { self.nodes(&[], certificate)? };
        let cluster = self.config.as_ref().map_or("cluster", |config| &config.cluster.name);
        let mut written = issue(&Authority::create(&ca, cluster)?, nodes, certificate)?;
        written.insert(0, ca.cert.clone());
        let next = match (written.len(), self.paths.mode) {
            (1, _) => "`kvctl cert node ID --host HOST` for each node",
            (_, TlsMode::Off) => {
                "copy the CA's certificate, and its own .crt and .key, to each node; set mode = \"required\" in [tls], or \
                 first \"optional\" if the cluster runs"
            }
            _ => "copy the CA's certificate, and its own .crt and .key, to each node",
        };
        listing(
            "cert init",
            &written,
            &format!("note:  keep {} off the nodes\nnext:  {next}\n", ca.key.display()),
        )
    }

    /// The nodes of these ids, or else all of the configuration.
    fn nodes(&self, ids: &[String], certificate: &NodeCertificate) -> Result<Vec<Node>, Answer> {
        let ids = if ids.is_empty() { self.listed() } else { ids.to_vec() };
        if ids.is_empty() {
            return Err(refused("no configuration lists nodes", "`kvctl cert node ID --host HOST`"));
        }
        let nodes: Vec<Node> =
            ids.into_iter().map(|id| self.node(id, certificate)).collect::<Result<_, _>>()?;
        if let [first, second, ..] = &nodes[..]
            && first.pair.cert == second.pair.cert
        {
            return Err(refused(
                "all nodes have the same path in tls.cert",
                "--dir DIR, and copy each node's files to its path",
            ));
        }
        Ok(nodes)
    }

    fn node(&self, id: String, certificate: &NodeCertificate) -> Result<Node, Answer> {
        checked_name(&id)?;
        let path = |path| path_for_node(path, &id);
        let pair = Pair { cert: path(&self.paths.cert), key: path(&self.paths.key) };
        if pair.cert == self.paths.ca || pair.cert == pair.key {
            let why = format!("{} is the path of two files", pair.cert.display());
            return Err(refused(&why, "other paths in [tls]"));
        }
        let mut hosts = self.config.as_ref().map_or_else(Vec::new, |config| config.hosts_of(&id));
        hosts.extend(Summary::read(&pair.cert).into_iter().flatten().take(1).flat_map(|old| old.hosts));
        for host in &certificate.hosts {
            hosts.push(issuing::host(host)?);
        }
        if hosts.is_empty() {
            let why = format!("the configuration has no node {id}, and it has no certificate yet");
            return Err(refused(&why, "add --host with the host of its addr"));
        }
        hosts.extend(LOCAL_HOSTS.map(str::to_owned));
        let mut seen = BTreeSet::new();
        hosts.retain(|host| seen.insert(host.clone()));
        Ok(Node { id, pair, hosts })
    }

    /// The CA, the certificates of the listed nodes, and all others beside the CA.
    fn existing(&self) -> Vec<PathBuf> {
        let beside = self.paths.ca.parent().map(|dir| dir.join(".")).and_then(|dir| dir.read_dir().ok());
        let beside = beside
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| self.paths.ca.with_file_name(entry.file_name()));
        let beside = beside.filter(|path| path.extension().is_some_and(|extension| extension == "crt"));
        let listed = self.listed().into_iter().map(|id| path_for_node(&self.paths.cert, &id));
        let others: BTreeSet<PathBuf> =
            beside.chain(listed).filter(|path| *path != self.paths.ca && path.exists()).collect();
        std::iter::once(self.paths.ca.clone()).chain(others).collect()
    }
}

/// Writes the certificates of `nodes`, and returns their files.
fn issue(ca: &Authority, nodes: Vec<Node>, certificate: &NodeCertificate) -> Result<Vec<PathBuf>, Answer> {
    let issue = |Node { id, pair, hosts }| {
        ca.issue(&pair, &Holder::Node { id: &id, hosts }, certificate.valid_for).map(|()| pair.cert)
    };
    nodes.into_iter().map(issue).collect()
}

fn checked_name(name: &str) -> Result<&str, Answer> {
    let invalid = || {
        refused(
            &format!("{name:?} is not a valid name"),
            "1 to 64 letters, digits, dots, dashes or underscores",
        )
    };
    Some(name).filter(|name| is_name(name)).ok_or_else(invalid)
}

/// The certificates in these files.
fn listing(verb: &str, files: &[PathBuf], note: &str) -> Result<Answer, Answer> {
    let mut table = Table::new(&["file", "for", "until", "hosts"].map(|name| (name, Side::Left)));
    let mut rows = Vec::new();
    for file in files {
        for summary in Summary::read(file)? {
            let (file, hosts) = (file.display().to_string(), summary.hosts.join(", "));
            table.row([file.clone(), summary.holder.clone(), summary.until_text(), hosts]);
            rows.push(json!({ "file": file, "for": summary.holder, "ends_at_ms": summary.ends_at_ms, "hosts": summary.hosts }));
        }
    }
    let answer = Answer::new(Exit::Ok, table.render(), json!({ "verb": verb, "certificates": rows }));
    Ok(answer.with_rows(rows).with_note(note))
}
