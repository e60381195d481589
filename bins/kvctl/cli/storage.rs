//! The arguments of `snapshot`, `backup`, `restore`, `lost`, `vacuum` and `info`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_types::{ByteSize, is_name};

use super::key::Key;

/// A verb about the files of nodes.
#[derive(Subcommand, Debug)]
pub enum StorageVerb {
    /// Shows the memory and disk of a node: index, cache, data files, checkpoints, scrub
    Info {
        /// The node
        node: String,
    },
    /// Creates, lists, verifies, prints and deletes snapshots, which stay on the nodes
    #[command(subcommand)]
    Snapshot(SnapshotVerb),
    /// Copies the data of all nodes to a directory or to S3 while they serve; only what is not there yet
    Backup(BackupVerb),
    /// Makes data directories of a backup, or writes its keys into a running cluster
    Restore(Restore),
    /// Lists the keyspaces that were flushed, truncated or dropped in the last day, or brings one back
    Undelete(Undelete),
    /// Lists the keys whose values can't be read from disk, and gives them up
    #[command(subcommand)]
    Lost(LostVerb),
    /// Erases deleted and overwritten values from the disks of the nodes; live data is unchanged
    Vacuum(Vacuum),
}

/// `undelete`
#[derive(Args, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct Undelete {
    /// The keyspace to bring back [default: list all]
    pub keyspace: Option<String>,
    /// The deletion at this time of the list; a part such as 14:05 is enough [default: the newest]
    #[arg(long, value_name = "TIME", requires = "keyspace")]
    pub at: Option<String>,
    /// Write the keys into the keyspace of this name
    #[arg(long = "as", value_name = "KEYSPACE", requires = "keyspace")]
    pub renamed: Option<String>,
    /// Only keys with this prefix
    #[arg(long, value_name = "TEXT", requires = "keyspace")]
    pub prefix: Option<Key>,
    /// Keep the keys that were written since; this is the default unless the keyspace is serial
    #[arg(long, requires = "keyspace", conflicts_with = "replace")]
    pub if_absent: bool,
    /// Overwrite the keys that were written since; keys that the deletion did not have stay
    #[arg(long, requires = "keyspace")]
    pub replace: bool,
    /// Write what the snapshots have, even if they may lack acknowledged writes
    #[arg(long, requires = "keyspace")]
    pub partial: bool,
    /// Read the snapshots and show what would be done; write nothing
    #[arg(long, requires = "keyspace")]
    pub dry_run: bool,
}

/// `vacuum`
#[derive(Args, Debug)]
pub struct Vacuum {
    /// Do not first wait 35 s, or a longer purge_delay; values that were deleted within that time may stay
    #[arg(long)]
    pub now: bool,
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `lost`
#[derive(Subcommand, Debug)]
pub enum LostVerb {
    /// Lists the keys whose values a node can't read from its disk
    #[command(alias = "ls")]
    List(Nodes),
    /// Deletes those of them that have no other replica, so that scans and moves work again
    GiveUp(GiveUp),
}

/// `lost give-up`
#[derive(Args, Debug)]
pub struct GiveUp {
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `snapshot`
#[derive(Subcommand, Debug)]
pub enum SnapshotVerb {
    /// Keeps the current data of each node under a name; nothing is copied
    Create(Create),
    /// Lists the snapshots
    #[command(alias = "ls")]
    List(Nodes),
    /// Checks every byte of a snapshot
    Verify(Named),
    /// Prints each key of a snapshot or backup once, as JSON lines
    Dump(Dump),
    /// Deletes a snapshot
    Delete(Named),
}

/// The nodes that a verb asks.
#[derive(Args, Debug, Default)]
pub struct Nodes {
    /// Only these nodes, comma-separated
    #[arg(long = "node", value_delimiter = ',', value_name = "NODE")]
    pub only: Vec<String>,
    /// All nodes but these, comma-separated
    #[arg(long, value_delimiter = ',', value_name = "NODE", conflicts_with = "only")]
    pub skip: Vec<String>,
}

/// A snapshot on some nodes.
#[derive(Args, Debug)]
pub struct Named {
    /// Name of the snapshot
    #[arg(value_parser = snapshot_name)]
    pub name: String,
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `snapshot create`
#[derive(Args, Debug)]
pub struct Create {
    #[command(flatten)]
    pub named: Named,
    #[command(flatten)]
    pub pause: PauseArgs,
}

/// How snapshots treat transactions and serial keyspaces.
#[derive(Args, Debug)]
pub struct PauseArgs {
    /// Do not hold back transactions and the writes of serial keyspaces; the copies may then have parts of transactions and collections
    #[arg(long)]
    pub no_pause: bool,
}

/// `snapshot dump`
#[derive(Args, Debug)]
pub struct Dump {
    /// Name of the snapshot
    #[arg(value_parser = snapshot_name, required_unless_present = "from")]
    pub name: Option<String>,
    /// Read this backup or snapshot directory, or s3://BUCKET/PATH, instead; needs no cluster
    #[arg(long, value_name = "DIR", conflicts_with = "name")]
    pub from: Option<PathBuf>,
    /// With --from: the backup with this number [default: the newest]
    #[arg(long, value_name = "NUMBER", conflicts_with = "name")]
    pub backup: Option<u64>,
    /// Only this keyspace
    #[arg(short, long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// Only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub prefix: Key,
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `backup`, with its own flags or with a further verb
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupVerb {
    #[command(subcommand)]
    pub verb: Option<BackupsVerb>,
    /// A directory on this machine, or s3://BUCKET/PATH with the AWS_* variables
    #[arg(long, value_name = "DIR", required = true)]
    pub to: Option<PathBuf>,
    #[command(flatten)]
    pub backup: Backup,
}

/// The verbs below `backup`.
#[derive(Subcommand, Debug)]
pub enum BackupsVerb {
    /// Lists the backups in a directory or in S3; needs no cluster
    #[command(alias = "ls")]
    List {
        /// A directory, or s3://BUCKET/PATH
        #[arg(long, alias = "to", value_name = "DIR")]
        from: PathBuf,
    },
}

/// How a backup is made.
#[derive(Args, Debug)]
pub struct Backup {
    /// Keep the newest N backups there, up to 1000, and remove the others once the new one is complete [default: as last time, else 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub keep: Option<u16>,
    /// In S3, read all data files back, and upload damaged ones again; a directory is always verified
    #[arg(long)]
    pub verify: bool,
    /// Continue the backups of another cluster of this name; the last one of an earlier installation is set aside
    #[arg(long)]
    pub take_over: bool,
    /// Copy this snapshot instead of the current data
    #[arg(long, value_parser = snapshot_name, value_name = "NAME")]
    pub snapshot: Option<String>,
    /// Leave out these nodes, comma-separated; each partition needs one replica that is not left out
    #[arg(long, value_delimiter = ',', value_name = "NODE")]
    pub skip: Vec<String>,
    /// Leave out the nodes that can't be reached, if the others have every write that was acknowledged at QUORUM
    #[arg(long)]
    pub skip_down: bool,
    /// Copy at most this much each second from all nodes together, such as 20MiB
    #[arg(long, value_parser = rate, value_name = "RATE")]
    pub limit: Option<u64>,
    #[command(flatten)]
    pub pause: PauseArgs,
}

/// `restore`
#[derive(Args, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct Restore {
    /// A directory or s3://BUCKET/PATH with backups, or a snapshot in a data directory
    #[arg(long, value_name = "DIR", required_unless_present = "snapshot")]
    pub from: Option<PathBuf>,
    /// With --into: read the snapshot of this name from all nodes of that cluster
    #[arg(long, value_name = "NAME", value_parser = snapshot_name, requires = "into", conflicts_with_all = ["from", "backup", "nodes", "data_dir"])]
    pub snapshot: Option<String>,
    /// The backup with this number in `kvctl backup list` [default: the newest]
    #[arg(long, value_name = "NUMBER")]
    pub backup: Option<u64>,
    /// Verify all files and show what would be done; write nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Only these nodes, comma-separated [default: the node that `replica` would run here, else all]
    #[arg(long = "node", value_delimiter = ',', value_name = "NODE")]
    pub nodes: Vec<String>,
    /// Data directory of the one node, instead of the configured one
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Give these users their secrets in the configuration's users file, not those in the backup; the same on all nodes
    #[arg(long, value_delimiter = ',', value_name = "USER", conflicts_with = "into")]
    pub keep_secrets: Option<Vec<String>>,
    /// Move existing data aside; with --into, overwrite existing keys
    #[arg(long)]
    pub replace: bool,
    /// Write the keys into the running cluster of this name, which may have other nodes
    #[arg(long, value_name = "CLUSTER", conflicts_with_all = ["nodes", "data_dir"])]
    pub into: Option<String>,
    /// With --into: only this keyspace
    #[arg(short, long, value_name = "NAME", requires = "into")]
    pub keyspace: Option<String>,
    /// With --into: only keys with this prefix
    #[arg(long, value_name = "TEXT", requires = "into")]
    pub prefix: Option<Key>,
    /// With --into: write only the keys that the cluster does not have
    #[arg(long, requires = "into", conflicts_with = "replace")]
    pub if_absent: bool,
    /// With --into: write one keyspace under this name
    #[arg(long = "as", value_name = "KEYSPACE", requires = "into")]
    pub renamed: Option<String>,
    /// With --into: leave out missing or damaged partitions and keys that the cluster can't take, instead of stopping
    #[arg(long, requires = "into")]
    pub partial: bool,
}

impl Restore {
    /// The directory of a restore without `--snapshot`.
    pub fn directory(&self) -> &Path {
        self.from.as_deref().expect("the grammar requires it without --snapshot")
    }
}

pub(super) fn rate(text: &str) -> Result<u64, &'static str> {
    let rate = ByteSize::from_text(text.strip_suffix("/s").unwrap_or(text)).map(|size| size.0);
    rate.filter(|rate| *rate >= 16 << 10).ok_or("use bytes per second with KiB, MiB or GiB, at least 16KiB")
}

fn snapshot_name(text: &str) -> Result<String, &'static str> {
    let is_valid = is_name(text) && !text.starts_with('.');
    is_valid
        .then(|| text.to_owned())
        .ok_or("use 1 to 64 letters, digits, dots, dashes or underscores, and no dot first")
}
