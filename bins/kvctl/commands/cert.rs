//! `cert`: a private CA for a cluster; needs no cluster.
//!
//! Invariant: no key is ever replaced. So a renewal changes one file, and a node never reads a certificate with another key.

mod issuing;
mod summary;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_config::{Config, TlsConfig, TlsMode, path_for_node};
use quorate_transport::tls::CertificateFields;
use quorate_types::is_name;
use serde_json::json;

use crate::cli::Global;
use crate::cli::security::{Cert, CertVerb, NodeCertificate};
use crate::cluster::endpoints::config_file;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::files::refused;
use crate::output::table::Table;
use crate::output::text::wall_ms;
use issuing::{Authority, CHANGE_THE_CA, Holder, NODE_LIFETIME_MAX, Pair};

/// Every node is reached by these too: by operators on its machine, and through tunnels.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const DEFAULTS: NodeCertificate =
    NodeCertificate { hosts: Vec::new(), cluster: None, valid_for: NODE_LIFETIME_MAX };

/// Makes a CA, and a certificate for each node of `config`.
pub fn issue_first(config: &Config) -> Result<(), Answer> {
    Files { paths: config.tls.clone(), config: Some(config.clone()) }.init(&DEFAULTS).map(drop)
}

/// The hosts in the certificates of `config` that are not those of one machine, such as that of a load balancer.
pub fn shared_hosts(config: &Config) -> Vec<String> {
    let ids = || config.nodes.iter().map(|node| &node.id);
    let all: Vec<_> = ids().flat_map(|id| hosts_in_use(config, id)).collect();
    let own: Vec<_> = ids().flat_map(|id| config.hosts_of(id)).collect();
    let is_shared = |host| config.nodes.len() == 1 || all.iter().filter(|it| *it == host).count() > 1;
    all.iter().filter(|host| is_shared(*host) && !own.contains(host)).cloned().collect()
}

/// The hosts in the certificate that `config` names for the node `id`.
fn hosts_in_use(config: &Config, id: &str) -> Vec<String> {
    let found = summary::first(&path_for_node(&config.tls.cert, id));
    found.filter(|it| it.node.as_deref() == Some(id)).map(|it| it.hosts).unwrap_or_default()
}

/// Checks that the node `id` of `config` can get a certificate with these further `hosts`, and returns the step that writes it.
pub fn prepare_further(
    config: &Config,
    id: &str,
    hosts: Vec<String>,
) -> Result<impl FnOnce() -> Result<(), Answer>, Answer> {
    let files = Files { paths: config.tls.clone(), config: Some(config.clone()) };
    let (ca, node) =
        (Authority::open(&files.ca())?, files.node(id.to_owned(), &NodeCertificate { hosts, ..DEFAULTS })?);
    Ok(move || issue(&ca, vec![node], &DEFAULTS).map(drop))
}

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
            let ca = Authority::open(&files.ca())?;
            let ids = if nodes.is_empty() { files.all_nodes() } else { nodes.clone() };
            let (written, notes) = issue(&ca, files.nodes(ids, certificate)?, certificate)?;
            let next = "next:  copy each node's files to it; it reloads them within 30 s, or at SIGHUP\n";
            listing("cert renew", &written, &(notes + next))
        }
        CertVerb::Client { name, valid_for } => {
            let client_ca = files.config.as_ref().and_then(Config::client_ca).filter(|_| args.dir.is_none());
            let ca = client_ca.map_or_else(|| files.ca(), |file| Pair::beside(file.to_owned()));
            let cert = ca.cert.with_file_name(format!("client.{}.crt", checked_name(name)?));
            let pair = Pair::beside(cert);
            Authority::open(&ca)?.issue(&pair, &Holder::Client(name), *valid_for)?;
            let note = "next:  give it with its .key and the certificate of the nodes' CA to the client\n";
            listing("cert client", &[pair.cert], note)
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
    cluster: Option<String>,
    /// The certificate that it has now.
    old: Option<CertificateFields>,
}

impl Files {
    fn ca(&self) -> Pair {
        Pair::beside(self.paths.ca.clone())
    }

    fn listed(&self) -> Vec<String> {
        self.config.iter().flat_map(|config| &config.nodes).map(|node| node.id.clone()).collect()
    }

    /// The certificates that name a node and are at its path, also of nodes that have joined and are not in the configuration.
    fn issued(&self) -> Vec<CertificateFields> {
        let template = self.paths.cert.to_string_lossy();
        let Some((before, after)) = template.split_once("{node}") else { return Vec::new() };
        let (dir, prefix) = before.split_at(before.rfind('/').map_or(0, |slash| slash + 1));
        let suffix = after.split('/').next().unwrap_or_default();
        let certificate_of = |name: &str| {
            let id = name.strip_prefix(prefix)?.strip_suffix(suffix)?;
            let found = summary::first(&path_for_node(&self.paths.cert, id))?;
            (found.has_server_auth && found.node.as_deref() == Some(id)).then_some(found)
        };
        let entries = Path::new(dir).join(".").read_dir().into_iter().flatten().flatten();
        entries.filter_map(|entry| certificate_of(entry.file_name().to_str()?)).collect()
    }

    /// The ids of the nodes that are listed or have a certificate.
    fn all_nodes(&self) -> Vec<String> {
        let issued = self.issued().into_iter().filter_map(|certificate| certificate.node);
        issued.chain(self.listed()).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The cluster of the configuration, or else the only one that the certificates of nodes name.
    fn cluster(&self) -> Option<String> {
        self.config.as_ref().and_then(Config::stated_cluster_name).map(str::to_owned).or_else(|| {
            let mut named = self.issued().into_iter().filter_map(|certificate| certificate.cluster);
            named.next().filter(|first| named.all(|other| other == *first))
        })
    }

    fn init(&self, certificate: &NodeCertificate) -> Result<Answer, Answer> {
        let ca = self.ca();
        if let Some(file) = [&ca.cert, &ca.key].into_iter().find(|file| file.symlink_metadata().is_ok()) {
            let advice = "`kvctl cert renew` for new certificates of the nodes; --dir DIR for another CA";
            return Err(refused(&format!("{} exists already", file.display()), advice));
        }
        let nodes =
            if self.listed().is_empty() { Vec::new() } else { self.nodes(self.listed(), certificate)? };
        let cluster = self.config.as_ref().map_or("cluster", |config| &config.cluster.name);
        let (mut written, notes) = issue(&Authority::create(&ca, cluster)?, nodes, certificate)?;
        written.insert(0, ca.cert.clone());
        let next = match (written.len(), self.paths.mode) {
            (1, _) => "`kvctl cert node ID --host HOST` for each node",
            (_, TlsMode::Off) => {
                "copy the CA's certificate, and its own .crt and .key, to each node; set mode = \"required\" in [tls], or \
                 first \"optional\" if the cluster runs"
            }
            _ => "copy the CA's certificate, and its own .crt and .key, to each node",
        };
        let note = format!("{notes}note:  keep {} off the nodes\nnext:  {next}\n", ca.key.display());
        listing("cert init", &written, &note)
    }

    fn nodes(&self, ids: Vec<String>, certificate: &NodeCertificate) -> Result<Vec<Node>, Answer> {
        if ids.is_empty() {
            return Err(refused(
                "no node is listed in the configuration or has a certificate here",
                "`kvctl cert node ID --host HOST`",
            ));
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
        let old = summary::first(&pair.cert);
        hosts.extend(old.iter().flat_map(|old| old.hosts.clone()));
        // The first certificate in another directory, as for a new CA, replaces the one in use.
        hosts.extend(
            self.config.iter().filter(|_| old.is_none()).flat_map(|config| hosts_in_use(config, &id)),
        );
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
        let cluster =
            certificate.cluster.clone().or_else(|| old.as_ref()?.cluster.clone()).or_else(|| self.cluster());
        cluster.as_deref().map(checked_name).transpose()?;
        Ok(Node { id, pair, hosts, cluster, old })
    }

    /// The CA, the certificates of the nodes, and all others beside the CA.
    fn existing(&self) -> Vec<PathBuf> {
        let beside = self.paths.ca.parent().map(|dir| dir.join(".")).and_then(|dir| dir.read_dir().ok());
        let beside = beside
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| self.paths.ca.with_file_name(entry.file_name()));
        let beside = beside.filter(|path| path.extension().is_some_and(|extension| extension == "crt"));
        let of_nodes = self.all_nodes().into_iter().map(|id| path_for_node(&self.paths.cert, &id));
        let others: BTreeSet<PathBuf> =
            beside.chain(of_nodes).filter(|path| *path != self.paths.ca && path.exists()).collect();
        std::iter::once(self.paths.ca.clone()).chain(others).collect()
    }
}

/// Writes the certificates of `nodes`. Returns their files, and lines about what the operator may not expect.
fn issue(
    ca: &Authority,
    nodes: Vec<Node>,
    certificate: &NodeCertificate,
) -> Result<(Vec<PathBuf>, String), Answer> {
    let (mut written, mut notes, valid_for) = (Vec::new(), BTreeSet::new(), certificate.valid_for);
    if valid_for > NODE_LIFETIME_MAX {
        notes.insert("the lifetime is cut to 825 days, because macOS and iOS refuse longer ones".to_owned());
    }
    if wall_ms() / 1000 + valid_for.min(NODE_LIFETIME_MAX).as_secs() > ca.validity.expires_at {
        notes.insert(format!(
            "the CA expires first, on {}; before that, {CHANGE_THE_CA}",
            summary::expiry(&ca.validity)
        ));
    }
    for Node { id, pair, hosts, cluster, old } in nodes {
        if cluster.is_none() {
            notes.insert(
                "the cluster is not named; if the CA signs for several, repeat this with --cluster NAME"
                    .to_owned(),
            );
        }
        if old.is_some() && !pair.key.exists() {
            notes
                .insert(format!("{} was not here, so {id} has a new key; copy that too", pair.key.display()));
        }
        if old.is_some_and(|old| old.node.is_none()) {
            notes.insert(
                "an old certificate named no node; set tls.allow_unnamed_peers until all nodes use new ones"
                    .to_owned(),
            );
        }
        ca.issue(&pair, &Holder::Node { id: &id, cluster, hosts }, valid_for)?;
        written.push(pair.cert);
    }
    Ok((written, notes.iter().flat_map(|note| ["note:  ", note, "\n"]).collect()))
}

fn checked_name(name: &str) -> Result<&str, Answer> {
    let advice = "1 to 64 letters, digits, dots, dashes or underscores";
    let invalid = || refused(&format!("{name:?} is not a valid name"), advice);
    Some(name).filter(|name| is_name(name)).ok_or_else(invalid)
}

/// The certificates in these files.
fn listing(verb: &str, files: &[PathBuf], note: &str) -> Result<Answer, Answer> {
    let mut table = Table::default().left(&["file", "for", "cluster", "expires", "hosts"]);
    let mut rows = Vec::new();
    for file in files {
        for (certificate, _) in summary::read(file)? {
            let (file, holder) = (file.display().to_string(), summary::holder(&certificate));
            let CertificateFields { cluster, validity, hosts, subject, serial, .. } = certificate;
            let cluster_text = cluster.as_deref().unwrap_or("-").escape_debug().to_string();
            let expiry = summary::expiry(&validity);
            table.row([file.clone(), holder.clone(), cluster_text, expiry, hosts.join(", ")]);
            rows.push(json!({
                "file": file, "for": holder, "cluster": cluster, "ends_at_ms": validity.expires_at * 1000, "hosts": hosts,
                "subject": subject, "serial": serial,
            }));
        }
    }
    let answer = Answer::new(Exit::Ok, table.render(), json!({ "verb": verb, "certificates": rows }));
    Ok(answer.with_rows(rows).with_note(note))
}
