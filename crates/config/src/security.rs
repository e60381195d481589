//! What a configuration says about TLS and users, and the rule that a node beyond loopback needs them.

use std::net::ToSocketAddrs as _;
use std::path::{Path, PathBuf};

use super::address::Address;
use super::{Config, ConfigError, NodeConfig, ProblemKind, TlsMode};

/// An address of a node that other machines can reach.
#[derive(Clone, Debug)]
pub struct Exposed {
    /// The name of its node.
    pub node: String,
    /// The setting that has its address.
    pub key: &'static str,
    /// Where it listens.
    pub addr: String,
}

/// `path` with the id of a node for `{node}`.
pub fn path_for_node(path: &Path, id: &str) -> PathBuf {
    path.to_str().map_or_else(|| path.to_owned(), |text| text.replace("{node}", id).into())
}

impl Config {
    /// Whether there is a users file.
    pub fn has_users(&self) -> bool {
        !self.auth.users_file.as_os_str().is_empty()
    }

    /// Whether the cluster keeps the users (`auth.shared`).
    #[doc(hidden)]
    pub fn shares_users(&self) -> bool {
        self.auth.shared
    }

    /// The file with the CAs that sign for clients, if they have their own.
    pub fn client_ca(&self) -> Option<&Path> {
        Some(self.tls.client_ca.as_path()).filter(|file| !file.as_os_str().is_empty())
    }

    /// The name of the cluster. `None`: the configuration leaves it open, and a node learns it when it joins.
    pub fn stated_cluster_name(&self) -> Option<&str> {
        (self.has_member_list() || self.is_set("cluster.name")).then_some(&self.cluster.name)
    }

    /// The hosts by which others reach node `id`: those of its addresses, and `http.hosts`. None if there is no such node.
    pub fn hosts_of(&self, id: &str) -> Vec<String> {
        let Some(node) = self.node(id) else { return Vec::new() };
        let hosts = node.addresses().into_iter().filter_map(|(_, addr)| Some(Address::of(addr)?.host));
        let hosts = hosts.filter(|host| !host.is_unspecified()).map(|host| host.to_string());
        // A node that listens on all addresses has at least this one.
        hosts.chain(self.http.hosts.0.iter().cloned()).chain(["localhost".to_owned()]).collect()
    }

    /// Checks that no node listens beyond loopback without TLS and users, unless `insecure` is set. Resolves host names.
    ///
    /// A start checks the same for its node. It is no condition of a [`Config`], which clients and `kvctl cert` read too.
    pub fn check_exposure(&self) -> Result<(), ConfigError> {
        let of_node = |node: &NodeConfig| {
            let exposed = |(key, addr): (&'static str, &str)| {
                let addr = if key == "admin_addr" { addr.to_owned() } else { self.listen_addr(addr) };
                (!is_loopback(&addr)).then(|| Exposed { node: node.id.clone(), key, addr })
            };
            node.addresses().into_iter().find_map(exposed)
        };
        if self.exposure_problem("addr").is_none() {
            return Ok(());
        }
        self.check_exposed(&self.nodes.iter().filter_map(of_node).collect::<Vec<_>>())
    }

    /// The same for these addresses. The error is about the first that is not allowed.
    pub fn check_exposed(&self, exposed: &[Exposed]) -> Result<(), ConfigError> {
        let problem = exposed.iter().find_map(|Exposed { node, key, addr }| {
            let wrong = ProblemKind::Exposed { key, addr: addr.clone(), advice: self.exposure_problem(key)? };
            let is_by_host = *key != "admin_addr" && !self.server.listen_host.is_empty();
            let path = if is_by_host { "server.listen_host".into() } else { format!("node.{node}.{key}") };
            Some(self.problem_at(&path, wrong))
        });
        problem.map_or(Ok(()), |problem| Err(ConfigError::Invalid { problems: vec![problem] }))
    }

    /// What an exposed address of this key lacks, and what to do.
    fn exposure_problem(&self, key: &str) -> Option<String> {
        const TLS: &str = "`kvctl cert init` and mode = \"required\" in [tls]";
        const USERS: &str = "`kvctl user add` and users_file in [auth]";
        let has_tls = self.tls.mode == TlsMode::Required;
        let (lacks, add) = match (has_tls, self.has_users(), self.auth.required) {
            (false, true, _) if key == "addr" => {
                return Some(format!(
                    "with users but without TLS, so that anyone could pass for a node; add {TLS}"
                ));
            }
            _ if self.security.insecure => return None,
            (true, true, true) => return None,
            (false, true, _) => ("TLS", TLS.to_owned()),
            (false, false, _) => ("TLS and users", format!("{TLS}, and {USERS}")),
            (true, false, _) => ("users", USERS.to_owned()),
            (true, true, false) => ("required logins", "required = true in [auth]".to_owned()),
        };
        Some(format!(
            "without {lacks}; add {add}; or, if something else guards it, insecure = true in [security]"
        ))
    }
}

fn is_loopback(addr: &str) -> bool {
    let resolved =
        || addr.to_socket_addrs().is_ok_and(|mut all| all.all(|one| one.ip().to_canonical().is_loopback()));
    Address::of(addr).is_some_and(|addr| addr.host.is_loopback()) || resolved()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(node: &str, more: &str) -> Result<(), String> {
        let text = format!("[[keyspace]]\nn = 1\n[[node]]\nid = \"n1\"\n{node}\n{more}");
        Config::parse(&text, Path::new("")).unwrap().check_exposure().map_err(|error| error.to_string())
    }

    #[test]
    fn beyond_loopback_a_node_needs_tls_and_users_or_insecure() {
        let (far, local) = ("addr = \"10.0.0.1:1\"", "addr = \"localhost:1\"");
        let (tls, users) = ("[tls]\nmode = \"required\"\n", "[auth]\nusers_file = \"u\"\n");
        let (insecure, far_http) =
            ("[security]\ninsecure = true\n", format!("{local}\nhttp_addr = \"0.0.0.0:2\""));
        for (node, more) in [
            (local, ""),
            (local, users),
            (far, insecure),
            (far, &[tls, users].concat()),
            (&far_http, &[users, insecure].concat()),
        ] {
            assert_eq!(checked(node, more), Ok(()), "{node} {more}");
        }
        for (node, more, error) in [
            (
                far,
                "",
                "cluster.toml:5:8: `addr` listens at 10.0.0.1:1, which other machines can reach, without TLS and users",
            ),
            (far, "[tls]\nmode = \"optional\"", "without TLS and users"),
            (far, tls, "without users"),
            (far, &[tls, users, "required = false"].concat(), "without required logins"),
            (far, &[users, insecure].concat(), "anyone could pass for a node"),
            (&far_http, users, "cluster.toml:6:13: `http_addr` listens at 0.0.0.0:2"),
            (local, "[server]\nlisten_host = \"::\"", "cluster.toml:7:15: `addr` listens at [::]:1"),
        ] {
            let found = checked(node, more).unwrap_err();
            assert!(found.contains(error) && found.lines().count() == 1, "{found}");
        }
    }
}
