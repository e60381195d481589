//! Where the cluster is: `--endpoints`, else `KV_ENDPOINTS`, else `--config FILE` or `KV_CONFIG`, else `./cluster.toml`, else
//! `/etc/quorate/cluster.toml`, else the first node of a cluster on this machine.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use quorate_client::{Credentials, TlsFileError};
use quorate_config::{Config, RespListeners, TlsMode, default_file};
use quorate_server::read_secret;
use quorate_types::{ClusterId, NodeId, host_and_port};

use crate::cli::Global;
use crate::cli::security::CredentialArgs;
use crate::output::answer::Answer;
use crate::output::files::refused;
use crate::output::text::without_password;

const DEFAULT_ENDPOINT: &str = "127.0.0.1:7381";
/// The cluster in the `cluster.toml` of a clone, and that of `replica --single` and the package.
const SAMPLE_CLUSTER: &str = "demo";
const SINGLE_CLUSTER: &str = "quorate";

/// Nodes to begin with, and how they were found.
#[derive(Clone, Debug)]
pub struct Endpoints {
    /// The addresses of the nodes, each as `host:port`.
    pub addrs: Vec<String>,
    /// The cluster that must answer, where the configuration names it.
    pub cluster: Option<(ClusterId, String)>,
    /// Where the addresses came from, such as `--endpoints` or `cluster.toml`. Error texts name it.
    pub source: String,
    pub credentials: Credentials,
    /// The listeners for Redis clients that the configuration names.
    pub redis: Vec<(NodeId, RespListeners)>,
    /// Whether they come from the sample configuration, which was only found in the working directory.
    is_sample: bool,
}

impl Endpoints {
    /// Replaces those of the sample by the single node, if the node that has answered belongs to `cluster` and is that one.
    /// Returns whether it has. In a clone, commands then work as they do in any other directory.
    pub fn turn_to_single_node(&mut self, cluster: &str) -> bool {
        let is_single = self.is_sample && cluster == SINGLE_CLUSTER;
        if is_single {
            (self.addrs, self.cluster, self.is_sample) = (vec![DEFAULT_ENDPOINT.to_owned()], None, false);
            "the default, as the nodes of cluster.toml don't run".clone_into(&mut self.source);
        }
        is_single
    }
}

/// The endpoints that `global` and the folder `here` say.
pub fn find(global: &Global, here: &Path) -> Result<Endpoints, Answer> {
    // KV_ENDPOINTS="" is as good as none; files of variables leave quotes around the whole list.
    let quotes = |c: char| c.is_whitespace() || matches!(c, '"' | '\'' | '\u{feff}');
    let named =
        || global.endpoints.iter().map(|addr| addr.trim_matches(quotes)).filter(|addr| !addr.is_empty());
    let without_file = |addrs, source: &str| {
        let (source, credentials) = (source.to_owned(), credentials(global, None)?);
        Ok(Endpoints { addrs, cluster: None, source, credentials, redis: vec![], is_sample: false })
    };
    if named().next().is_some() {
        // A URL is no endpoint, and the error repeats it.
        let addrs = named().map(|addr| with_port(&without_password(addr))).collect();
        return without_file(addrs, "--endpoints or KV_ENDPOINTS");
    }
    let Some(file) = config_file(global, here) else {
        return without_file(vec![DEFAULT_ENDPOINT.to_owned()], "the default, as there is no ./cluster.toml");
    };
    let config = Config::load(&file)?;
    // With seeds, a node learns the name from its cluster.
    let listed = config.nodes.iter().map(|node| &node.addr);
    Ok(Endpoints {
        addrs: listed.chain(config.seeds()).cloned().collect(),
        cluster: config.stated_cluster_name().map(|name| (config.cluster_id(), name.to_owned())),
        source: file.display().to_string(),
        credentials: credentials(global, Some(&config))?,
        redis: config.nodes.iter().map(|node| (node.number(), node.resp_addr.clone())).collect(),
        is_sample: global.config.is_none()
            && config.cluster.name == SAMPLE_CLUSTER
            && config.nodes.first().is_some_and(|node| node.addr == DEFAULT_ENDPOINT),
    })
}

/// TLS by `--ca`, else as in `config`; and the user.
pub fn credentials(global: &Global, config: Option<&Config>) -> Result<Credentials, Answer> {
    let CredentialArgs { ca, client_cert, client_key, user, secret_file, password_file } =
        &global.credentials;
    let unusable = |why: TlsFileError| {
        refused(&why.to_string(), "the right file with --ca, --client-cert or --client-key")
    };
    let credentials = Credentials::default();
    let mut credentials = match (ca, config.map(|config| &config.tls).filter(|tls| tls.mode != TlsMode::Off))
    {
        (Some(ca), _) => credentials.with_ca(ca),
        (None, Some(tls)) if tls.mode == TlsMode::Optional => {
            credentials.with_optional_tls().with_ca(&tls.ca)
        }
        (None, Some(tls)) => credentials.with_ca(&tls.ca),
        (None, None) => Ok(credentials),
    }
    .map_err(unusable)?;
    if let Some(cert) = client_cert {
        let key = client_key.clone().unwrap_or_else(|| cert.with_extension("key"));
        credentials = credentials.with_certificate(cert, key).map_err(unusable)?;
    }
    let read = |file: &Path, advice| {
        read_secret(file)
            .map_err(|why| refused(&format!("can't read a secret from {}: {why}", file.display()), advice))
    };
    match (user, secret_file, password_file) {
        (None, None, None) => Ok(credentials),
        (None, None, Some(file)) => Ok(credentials.with_password(read(file, "another --password-file")?)),
        (Some(user), Some(file), _) => Ok(credentials.with_user(user, read(file, "another --secret-file")?)),
        _ => Err(refused(
            "a login needs a user and a secret",
            "both --user (KV_USER) and --secret-file (KV_SECRET_FILE), or only --password-file",
        )),
    }
}

/// The configuration that is named, else the one in `here`, else the system's.
pub fn config_file(global: &Global, here: &Path) -> Option<PathBuf> {
    global.config.clone().or_else(|| default_file(here))
}

fn with_port(addr: &str) -> String {
    let split = host_and_port(addr);
    // A last group of four digits is taken as the port: `::1:7391`.
    let ends_with_port = split.is_some_and(|(host, port)| port >= 1_000 && host.parse::<Ipv6Addr>().is_ok());
    if !ends_with_port && addr.parse::<Ipv6Addr>().is_ok() {
        return format!("[{addr}]:7381");
    }
    if split.is_some() { addr.to_owned() } else { format!("{addr}:7381") }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cli::Format;

    fn global(endpoints: &[&str], config: Option<&Path>) -> Global {
        Global {
            endpoints: endpoints.iter().map(|text| (*text).to_owned()).collect(),
            config: config.map(Path::to_owned),
            local_datacenter: None,
            output: Format::Table,
            timeout: Duration::from_secs(2),
            credentials: CredentialArgs::default(),
        }
    }

    #[test]
    fn endpoints_win_over_a_configuration_and_that_over_the_one_in_the_working_directory() {
        let dir = tempfile::tempdir().unwrap();
        let text = |name: &str, addr: &str| {
            format!(
                "[cluster]\nname = \"{name}\"\n[[node]]\nid = \"n1\"\naddr = \"{addr}\"\n[[keyspace]]\nn = 1\n"
            )
        };
        std::fs::write(dir.path().join("cluster.toml"), text("here", "127.0.0.1:1")).unwrap();
        let other = dir.path().join("other.toml");
        std::fs::write(&other, text("other", "127.0.0.1:2")).unwrap();

        let here = find(&global(&[""], None), dir.path()).unwrap();
        assert_eq!(here.addrs, ["127.0.0.1:1"]);
        assert_eq!(here.cluster, Some((ClusterId::of_name("here"), "here".to_owned())));
        assert_eq!(find(&global(&[], Some(&other)), dir.path()).unwrap().addrs, ["127.0.0.1:2"]);
        let named = find(&global(&["\"h", "h:9\"\r"], Some(&other)), dir.path()).unwrap();
        assert_eq!((named.addrs, named.cluster), (vec!["h:7381".to_owned(), "h:9".to_owned()], None));
    }

    #[test]
    fn only_the_sample_that_was_not_named_gives_way_to_the_single_node() {
        let (dir, sample) = (tempfile::tempdir().unwrap(), include_str!("../../../cluster.toml"));
        let file = dir.path().join("cluster.toml");
        let single = Config::parse(include_str!("../../../packaging/cluster.toml"), Path::new("")).unwrap();
        let turned = |text: &str, named, cluster| {
            std::fs::write(&file, text).unwrap();
            let mut found = find(&global(&[], named), dir.path()).unwrap();
            found.turn_to_single_node(cluster).then_some(found.addrs)
        };
        assert_eq!(turned(sample, None, &single.cluster.name), Some(vec![single.nodes[0].addr.clone()]));
        assert_eq!(turned(sample, None, "prod"), None);
        assert_eq!(turned(sample, Some(&file), &single.cluster.name), None);
        assert_eq!(turned(&sample.replace("\"demo\"", "\"prod\""), None, &single.cluster.name), None);
    }

    #[test]
    fn an_ipv6_address_without_a_port_gets_the_default_one() {
        for bare in ["::1", "fd00::1:2", "fd00::1234", "fd00::1:abcd", "fd00:0:0:0:0:0:1:8001"] {
            assert_eq!(with_port(bare), format!("[{bare}]:7381"));
        }
        assert_eq!(["[::1]", "[::1]:9", "::1:7391"].map(with_port), ["[::1]:7381", "[::1]:9", "::1:7391"]);
    }

    #[test]
    fn a_configuration_that_is_named_and_missing_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("nope.toml");
        let refused = find(&global(&[], Some(&missing)), dir.path()).unwrap_err();
        assert!(refused.note.starts_with("error: can't read the configuration"), "{refused:?}");
    }
}
