//! The ways to run one node without a configuration file. Each has a data directory of its own.

use std::path::{Path, PathBuf};

use quorate_config::Config;
use quorate_server::{OtherKind, has_keys, other_kind};

use crate::data_dir;
use crate::failure::Failure;

/// That of the Debian package, so that `kvctl` reaches either node with it.
const CONFIG: &str = include_str!("../../packaging/cluster.toml");
/// A serial keyspace runs on one thread. Further shards would only add changes of thread, and syncs for their own puts.
const ONE_SHARD: &str = "[server]\nshards = 1\n";

/// The kind of a single node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Single {
    Ordinary,
    Serial,
    Cache,
    Redis,
    RedisCache,
}

impl Single {
    /// The text of its configuration, which variables and flags override.
    pub(crate) fn config(self) -> String {
        match self {
            Single::Ordinary | Single::Cache => CONFIG.to_owned(),
            Single::Serial => [CONFIG, ONE_SHARD].concat(),
            Single::Redis | Single::RedisCache => {
                CONFIG.replace(":7379", ":6379") + ONE_SHARD + "[resp]\nall_databases = true\n"
            }
        }
    }

    fn flags_and_dir(self) -> (&'static str, &'static str) {
        match self {
            Single::Ordinary => ("--single", "quorate"),
            Single::Serial => ("--single --serial", "quorate-serial"),
            Single::Cache => ("--single --cache SIZE", "quorate-cache"),
            Single::Redis => ("--redis", "quorate-redis"),
            Single::RedisCache => ("--redis --cache SIZE", "quorate-redis-cache"),
        }
    }

    pub(crate) fn default_dir(self) -> Result<PathBuf, Failure> {
        data_dir::of_user(self.flags_and_dir().1)
    }
}

/// Refuses a directory of another kind: the node would evict jobs, take a cache for a store that keeps them, or split transactions.
pub(crate) fn check_kind(config: &Config, dir: &Path) -> Result<(), Failure> {
    let (made, remedy) = match other_kind(config, dir) {
        None => return Ok(()),
        Some(OtherKind::KeepsKeys) => (
            "without --cache, and its keys must not be evicted".to_owned(),
            "leave out --cache, or name another --data-dir",
        ),
        Some(OtherKind::Cache) => (
            "with --cache, and is a cache that is not serial".to_owned(),
            "start it with --single --cache SIZE, or name another --data-dir",
        ),
        Some(OtherKind::Evicting) => (
            "with --cache, and its databases evict keys".to_owned(),
            "start it with --redis --cache SIZE, or name another --data-dir",
        ),
        Some(OtherKind::Ordinary(names)) => (
            format!(
                "without --redis or --serial, and has keyspaces that are not serial: {}",
                names.join(", ")
            ),
            "start it with --single and run `kvctl keyspace alter NAME --serial` for each, or name another --data-dir",
        ),
    };
    Err(Failure::usage(format!("{} was made {made}", dir.display()), remedy))
}

/// If `own` has no keys, returns a line for each default directory that has some. Without it, they would seem lost after a change of flags.
pub(crate) fn notes_on_other_keys(own: &Path) -> Vec<String> {
    let note = |single: Single| {
        let dir = single.default_dir().ok().filter(|dir| dir != own && has_keys(dir))?;
        let (dir, (flags, _)) = (dir.display(), single.flags_and_dir());
        Some(format!("note:  this node is empty, but {dir} has keys; `replica {flags}` serves them"))
    };
    let all = [Single::Ordinary, Single::Serial, Single::Cache, Single::Redis, Single::RedisCache];
    let notes: Vec<_> = all.into_iter().filter_map(note).collect();
    if notes.is_empty() || has_keys(own) { Vec::new() } else { notes }
}
