//! Warns at the start if others than the cluster's nodes and users can get at its data.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use quorate_store::disk;
use tracing::warn;

use crate::state::security::policy::Policy;
use quorate_config::Exposed;

/// The permission bit that lets all users of the machine enter a directory.
const OTHERS_MAY_ENTER: u32 = 0o001;

/// Logs one warning for each way in.
pub(super) fn warn_of(policy: &Policy, data_dir: &Path) {
    let is_protected = policy.requires_tls() && policy.users.anonymous().is_none();
    if let Some(Exposed { addr, .. }) = policy.node.exposed.first().filter(|_| !is_protected) {
        warn!(addr, "insecure = true: everyone who reaches this node can read and change everything");
    }
    if let Some(tls) = &policy.tls
        && tls.accepts_unnamed_peers()
    {
        warn!(
            "every server certificate of the CA can join the cluster; to prevent that, give all nodes certificates with the URI \
             urn:quorate:node:ID, and leave tls.allow_unnamed_peers off"
        );
    }
    // Releases up to 0.2.0 followed the umask. A refusal would stop their upgrade (etcd#12144), and a change could lock out a backup
    // job. An open mount point alone does no harm: what this release creates in it is closed.
    let is_open = |dir: &Path| dir.metadata().is_ok_and(|dir| dir.mode() & OTHERS_MAY_ENTER != 0);
    if is_open(data_dir) && is_open(&disk::wal_dir(data_dir)) {
        warn!(dir = %data_dir.display(), "the data directory is open to other users of this machine; close it with `chmod 700`");
    }
}
