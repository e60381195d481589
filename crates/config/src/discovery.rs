//! Finds the configuration file, this machine's node and its data directory, so that all machines can have the same file
//! and the same command.

use std::path::{Path, PathBuf};

use quorate_types::bare_value;

use super::{Config, NodeConfig, Origin, Overlay};

const SYSTEM_FILE: &str = "/etc/quorate/cluster.toml";
/// The parent of the default data directories of `/etc/quorate/cluster.toml`.
pub const SYSTEM_DATA_DIR: &str = "/var/lib/quorate";
/// Set by systemd: directories, separated by colons.
const STATE_DIRECTORY: &str = "STATE_DIRECTORY";

/// The configuration to use if none is named: `cluster.toml` in `here`, else `/etc/quorate/cluster.toml`.
///
/// A broken link counts as a file: skipping it would select another cluster.
pub fn default_file(here: &Path) -> Option<PathBuf> {
    [here.join("cluster.toml"), SYSTEM_FILE.into()].into_iter().find(|file| file.symlink_metadata().is_ok())
}

/// Why it is unknown which node runs on this machine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NodeUnknown {
    /// `KV_NODE` has this value, which is the id of no node.
    #[error("no node has the id {0:?} of KV_NODE")]
    Variable(String),
    /// There are several nodes, and none has this host name as its id.
    #[error("no node has the host name {0:?} as its id")]
    HostName(String),
}

impl Config {
    /// The node of this machine, and what selected it: `KV_NODE`, else the only node, else the one whose id is the host
    /// name, in any letter case, with or without its domain.
    pub fn local_node(&self) -> Result<(&NodeConfig, &'static str), NodeUnknown> {
        let variable = std::env::var_os("KV_NODE").unwrap_or_default();
        let host = nix::unistd::gethostname().unwrap_or_default();
        self.select_node(bare_value(&variable.to_string_lossy()), &host.to_string_lossy())
    }

    fn select_node(&self, variable: &str, host: &str) -> Result<(&NodeConfig, &'static str), NodeUnknown> {
        if !variable.is_empty() {
            let node = self.node(variable).ok_or_else(|| NodeUnknown::Variable(variable.to_owned()))?;
            return Ok((node, "env KV_NODE"));
        }
        if let [only] = &self.nodes[..] {
            return Ok((only, "only node"));
        }
        let named =
            |id| self.node(id).or_else(|| self.nodes.iter().find(|node| node.id.eq_ignore_ascii_case(id)));
        let node = named(host).or_else(|| named(host.split_once('.')?.0));
        node.map(|node| (node, "host name")).ok_or_else(|| NodeUnknown::HostName(host.to_owned()))
    }
}

/// The data directory of node `id` if a service has a place for it, and its origin. `None`: it is `data/ID` beside the file.
pub(super) fn service_data_dir(id: &str, base_dir: &Path, overlay: &Overlay) -> Option<(PathBuf, Origin)> {
    let state = overlay.env.iter().find(|(name, _)| name == STATE_DIRECTORY);
    let state = state.and_then(|(_, dirs)| dirs.split(':').next()).filter(|dir| dir.starts_with('/'));
    let (parent, origin) = match state {
        Some(dir) => (dir, Origin::Env(STATE_DIRECTORY.to_owned())),
        None if is_system_dir(base_dir) => (SYSTEM_DATA_DIR, Origin::Default),
        None => return None,
    };
    let dir = Path::new(parent).join(id);
    // A node that has its data beside the file keeps it, also if it is unreadable: it would start empty in the other directory.
    let is_beside = base_dir.join("data").join(id).try_exists().unwrap_or(true);
    (dir.exists() || !is_beside).then_some((dir, origin))
}

fn is_system_dir(dir: &Path) -> bool {
    let resolved = |dir: &Path| dir.join(".").canonicalize().ok();
    Path::new(SYSTEM_FILE).parent().and_then(resolved).is_some_and(|system| resolved(dir) == Some(system))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_name_selects_a_node_in_any_letter_case_and_its_full_form_comes_first() {
        let node = |id| format!("[[node]]\nid = \"{id}\"\naddr = \"{id}:1\"\n");
        let config = Config::parse(&["db1", "db1.east", "db10"].map(node).concat(), Path::new("")).unwrap();
        let id = |host| config.select_node("", host).map(|(node, _)| node.id.as_str());
        assert_eq!(
            ["DB1", "db1.west", "db1.east", "db10"].map(id),
            ["db1", "db1", "db1.east", "db10"].map(Ok)
        );
        assert_eq!(id("db"), Err(NodeUnknown::HostName("db".to_owned())));
        assert_eq!(config.select_node("db2", "db1"), Err(NodeUnknown::Variable("db2".to_owned())));
    }
}
