//! Errors of a start.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use quorate_node::TopologyInvalid;
use quorate_store::DiskError;
use quorate_transport::TransportError;
use quorate_transport::tls::TlsFileError;
use quorate_wire::{ChangeRefused, PROTOCOL_MIN, release_of};
use thiserror::Error;

use quorate_config::ConfigError;

/// The text of `error`, followed by those of its causes.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Why a node did not start. It does not listen, the data directory is unchanged, and its lock is released.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration has no such node.
    #[error("the configuration has no node {node:?}; it has {}", known.join(", "))]
    NoSuchNode {
        /// The node that was requested.
        node: String,
        /// The nodes of the configuration.
        known: Vec<String>,
    },
    /// Another process listens there.
    #[error("the address {addr} is in use by another process")]
    AddressTaken {
        /// The address.
        addr: String,
    },
    /// The address can't be listened on.
    #[error("can't listen on {addr}")]
    Listen {
        /// The address.
        addr: String,
        /// The error of the transport.
        source: TransportError,
    },
    /// The data directory is locked, damaged or of another node. Nothing in it was overwritten.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The file `topology` is undamaged but invalid. It was not changed.
    #[error("{} can't be used", path.display())]
    Topology {
        /// The file.
        path: PathBuf,
        /// What is wrong with the topology.
        source: TopologyInvalid,
    },
    /// It can't take part in the cluster.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The listener's address is unknown.
    #[error("can't get the address of the listener at {addr}")]
    AddressUnknown {
        /// The configured address.
        addr: String,
    },
    /// The file with the password for Redis clients can't be read or is empty.
    #[error("can't read a password from {} (resp.password_file)", path.display())]
    PasswordFile {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// It would listen beyond loopback without TLS and users.
    #[error(transparent)]
    Exposed(ConfigError),
    /// A certificate or key can't be used.
    #[error(transparent)]
    Tls(#[from] TlsFileError),
    /// The users file can't be read or is invalid.
    #[error("{} (auth.users_file): {problem}", path.display())]
    UsersFile {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        problem: String,
    },
    /// The audit log can't be opened.
    #[error("can't append to {} (audit.file)", path.display())]
    AuditFile {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A thread or its runtime could not be started.
    #[error("can't start a thread")]
    Thread(#[source] io::Error),
    /// The data directory is damaged, and `refill` is on, but one of its conditions does not hold.
    #[error("{damage}. A refill is not possible: {obstacle}")]
    #[non_exhaustive]
    NotRefilled {
        /// What is wrong with the directory.
        damage: Box<DiskError>,
        /// The condition that does not hold.
        obstacle: String,
    },
}

/// Why a node can't take part in a cluster.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum JoinError {
    /// Neither the data directory nor the configuration has the members.
    #[error("{} has no data, and there are no seeds", dir.display())]
    NoSeeds {
        /// The data directory.
        dir: PathBuf,
    },
    /// Another node runs a release with which this one can't serve.
    #[error("{member} at {addr} runs {release}, and this release serves only with {} or later", release_of(PROTOCOL_MIN.into()))]
    OlderMember {
        /// Its name, as far as that is known.
        member: String,
        /// Where it has answered.
        addr: String,
        /// Its release.
        release: &'static str,
    },
    /// The data directory is of a release that saved no members.
    #[error("{} was written by an older release and has no members", dir.display())]
    ListMissing {
        /// The data directory.
        dir: PathBuf,
    },
    /// No seed has confirmed the node in time. It may have been added.
    #[error("can't join within join_timeout = {after:?}: {why}")]
    TimedOut {
        /// How long the node has tried, which is `cluster.join_timeout`.
        after: Duration,
        /// The last failure at each seed.
        why: String,
    },
    /// A seed has another cluster name.
    #[error("{seed} belongs to cluster {theirs:?}, and this node is configured for {ours:?}")]
    OtherCluster {
        /// Its address.
        seed: String,
        /// The configured name.
        ours: String,
        /// The seed's.
        theirs: String,
    },
    /// The node was a cluster of its own.
    #[error("the data directory belongs to another cluster than {seed}, and clusters can't be merged")]
    Separate {
        /// The address of a seed.
        seed: String,
    },
    /// The data directory is a copy from before the cluster grew, and the node has taken writes on it.
    #[error(
        "the data directory {} is an old copy from the time when this node was alone, and has taken writes that the other members don't have",
        dir.display()
    )]
    #[non_exhaustive]
    WentBack {
        /// The data directory.
        dir: PathBuf,
    },
    /// The node was to found a cluster, but is a member of one.
    #[error("can't found a cluster: this node is a member of the running cluster {cluster:?}")]
    ClusterExists {
        /// Its name.
        cluster: String,
    },
    /// Another process has the node's name.
    #[error("a node {node} is running at {addr}")]
    NodeRunning {
        /// The name.
        node: String,
        /// The address of that process.
        addr: String,
    },
    /// The cluster requires a login, which a node has only by its certificate.
    #[error("can't join: the cluster has a password or users, so a node can add itself only with TLS")]
    NeedsTls,
    /// The node's settings don't fit the cluster.
    #[error("can't join: {0}")]
    Refused(ChangeRefused),
}
