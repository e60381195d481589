//! The data directories that nobody has named: the user's for a single node, and the service's.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_config::{Config, NodeConfig, Origin, SYSTEM_DATA_DIR};

use crate::failure::Failure;

/// Whether neither the file nor a variable names the data directory of `node`.
pub(crate) fn is_default(config: &Config, node: &NodeConfig) -> bool {
    config.origin(&format!("node.{}.data_dir", node.id)) == Origin::Default
}

/// `$XDG_DATA_HOME/NAME`, else `~/.local/share/NAME`. Relative paths are ignored, as the XDG specification says.
pub(crate) fn of_user(name: &str) -> Result<PathBuf, Failure> {
    let named = std::env::var_os("XDG_DATA_HOME").map(PathBuf::from);
    let home = std::env::home_dir().map(|home| home.join(".local/share"));
    let parent = named.into_iter().chain(home).find(|dir| dir.is_absolute());
    parent.map(|dir| dir.join(name)).ok_or_else(|| {
        Failure::usage(
            "this user has no home directory for the data".to_owned(),
            "name a directory with --data-dir DIR, or set XDG_DATA_HOME",
        )
    })
}

/// Refuses `sudo replica` in the directory of the service, which could not open the files that root creates.
pub(crate) fn check_user(dir: &Path) -> Result<(), Failure> {
    let is_root = rustix::process::geteuid().is_root();
    let is_of_service = std::fs::metadata(SYSTEM_DATA_DIR).is_ok_and(|parent| parent.uid() != 0);
    if is_root && is_of_service && dir.starts_with(SYSTEM_DATA_DIR) {
        return Err(Failure::usage(
            format!(
                "{SYSTEM_DATA_DIR} belongs to another user, who could not open the files that root creates"
            ),
            "`systemctl start quorate` or `sudo -u quorate replica`; to run as root, name a directory with --data-dir",
        ));
    }
    Ok(())
}
