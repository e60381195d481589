//! Errors of a cluster for tests.

use quorate_config::ConfigError;
use quorate_server::StartError;

/// Why a cluster or a node did not start, or did not settle.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Nothing was started.
    #[error("can't get a temporary directory and loopback addresses; check TMPDIR and `ulimit -n`")]
    Resources(#[from] std::io::Error),
    /// The configuration is invalid. Nothing was started.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node is down, and its data is unchanged.
    #[error("{node} does not start")]
    Start {
        /// Its name.
        node: String,
        /// Why.
        source: Box<StartError>,
    },
    /// [`Cluster::settle`](crate::Cluster::settle) timed out. The cluster still runs.
    #[error(
        "{node} has not settled within a minute; the cluster still runs, and a `tracing` subscriber shows its log"
    )]
    Unsettled {
        /// A node that is not ready, or is wrong about which peers are up.
        node: String,
    },
}
