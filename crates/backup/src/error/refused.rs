//! Requests that would fail again if they were repeated as they are.

use std::path::PathBuf;

use quorate_status::text::counted;
use quorate_store::DiskError;
use quorate_store::disk::snapshot;

use crate::examples::Examples;

/// The request is not carried out as it is.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refused {
    // The place of the backups.
    #[error("{0}:// is not supported")]
    Scheme(String),
    #[error("this kvctl was built without S3")]
    WithoutS3,
    /// The address of a bucket or an environment variable is invalid. `advice` says what it may be.
    #[error("{why}")]
    S3Settings { why: String, advice: String },
    #[error("{dir} is a data directory, not a backup")]
    DataDirectory { dir: PathBuf },
    #[error("{dir} has no complete backup: backup.json is missing")]
    NoBackup { dir: PathBuf },
    #[error("{dir} has no backup {number}")]
    NoSuchBackup { dir: PathBuf, number: u64 },
    #[error("{path} has format {format}, this release reads {known}")]
    NewerIndex { path: PathBuf, format: u64, known: u32 },
    #[error("{}", snapshot::problem(.0))]
    NewerFile(DiskError),
    #[error("no keyspace {name:?}")]
    NoSuchKeyspace { name: String, known: Vec<String> },
    /// The selected nodes are none, or not all among these.
    #[error("the nodes in it are {}", .known.join(", "))]
    Selection { known: Vec<String> },

    // A new backup or snapshot, and the nodes.
    #[error("{dir} has other files, such as {example}, and no backup")]
    OtherFiles { dir: PathBuf, example: String },
    #[error("{dir} has a backup of cluster {cluster}")]
    OtherCluster { dir: PathBuf, cluster: String },
    #[error("{dir} has a backup of an earlier cluster named {cluster}")]
    EarlierCluster { dir: PathBuf, cluster: String },
    #[error(
        "{dir} has backups of another copy of cluster {cluster}: one of the two was restored, and both have run since"
    )]
    OtherCopy { dir: PathBuf, cluster: String },
    #[error("the snapshots are of different topologies")]
    DifferentTopologies,
    #[error("can't pause {what}: {why}")]
    PauseDenied { what: String, why: String },

    // A restore of data directories.
    #[error("the backup is of cluster {backup}, the configuration of cluster {configured}")]
    OtherConfiguration { backup: String, configured: String },
    #[error("{dir} has no node {node}, only {}", .known.join(", "))]
    NoSuchNode { dir: PathBuf, node: String, known: Vec<String> },
    #[error("no data directory is configured for {node}")]
    NoDataDirectory { node: String },
    #[error("a node is running on {dir}")]
    Running { dir: PathBuf },
    #[error("{dir} belongs to node {node} of cluster {cluster}")]
    OtherOwner { dir: PathBuf, node: String, cluster: String },
    #[error("{dir} is a backup or snapshot")]
    IsBackup { dir: PathBuf },
    #[error("{path} is a symbolic link or a mount point, and a restore would replace it")]
    LinkOrMount { path: PathBuf },
    #[error("{dir} has data")]
    HasData { dir: PathBuf },

    // A restore into a running cluster.
    #[error("the nodes are of cluster {found}, not {wanted}")]
    OtherNodes { found: String, wanted: String },
    #[error("keyspace {keyspace} has siblings in the backup, but not in the cluster")]
    WithoutSiblings { keyspace: String },
    #[error("keyspace {keyspace} is a cache in the cluster, but not in the backup")]
    IsCache { keyspace: String },
    #[error("keyspace {keyspace} has keys{}", if *.has_prefix { " with that prefix" } else { "" })]
    HasKeys { keyspace: String, has_prefix: bool },
    #[error("the cluster has newer values of {}: {keys}", counted(.keys.count, "key"))]
    NewerValues { keys: Examples },
    #[error("the keyspace was flushed while its keys were being written")]
    FlushedMeanwhile,
    #[error("the cluster would refuse {}: {keys}", counted(.keys.count, "key"))]
    UnfitKeys { keys: Examples },
    #[error("the cluster refused {}: {keys}", counted(.keys.count, "key"))]
    Keys { keys: Examples },
    #[error("can't write {name}: {why}")]
    Key { name: String, why: String },
    /// The reply of a serial keyspace to a transaction that copies records into it.
    #[error("{0}")]
    Transaction(String),
}
