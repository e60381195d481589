//! The settings of a running node.
//!
//! The settings in force are a part of the [`Policy`], so that a reload replaces them together with certificates and users.

use std::sync::Arc;

use tokio::sync::watch;

use crate::state::security::policy::Policy;
use quorate_config::Config;

/// The configuration in force, and the one with which the node started.
pub(crate) struct NodeSettings {
    at_start: Config,
    policy: watch::Receiver<Arc<Policy>>,
}

impl NodeSettings {
    pub(crate) fn new(at_start: &Config, policy: watch::Receiver<Arc<Policy>>) -> NodeSettings {
        NodeSettings { at_start: at_start.clone(), policy }
    }

    /// The settings in force. One that needs a restart still has its value from the start. Takes a lock; do not keep the result.
    ///
    /// It lacks the name of the cluster if the node has learned that by joining, so read the name from `NodeIdentity`.
    pub(crate) fn current(&self) -> Arc<Config> {
        Arc::clone(&self.policy.borrow().config)
    }

    /// The settings with which the node started, for the reload and for a guarantee that relies on them.
    ///
    /// It takes no lock, so the path of a request also reads here the settings that need a restart. Of a setting that follows a
    /// reload, that path keeps a copy, which `start/reload.rs` renews.
    pub(crate) fn at_start(&self) -> &Config {
        &self.at_start
    }
}
