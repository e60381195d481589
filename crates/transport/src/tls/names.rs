//! Which certificates of a CA belong to the nodes of this cluster. The CA may also sign for other services and other clusters.

use super::{NODE_URI_PREFIX, TlsPeer};

/// The names that the certificate of a node must have. The default accepts every certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequiredNames {
    /// Whether it must name a node.
    pub is_node_required: bool,
    /// If it names a cluster, it must be this one. Certificates of release 0.2.0 name none.
    pub cluster: Option<String>,
}

impl RequiredNames {
    /// Checks the names in the certificate of `peer`, but not who has signed it.
    ///
    /// # Errors
    /// What is wrong, as the rest of a sentence about the certificate.
    pub fn check(&self, peer: &TlsPeer) -> Result<(), String> {
        let fields = peer.fields().ok_or("is missing or malformed")?;
        match (&fields.cluster, &self.cluster) {
            (Some(theirs), Some(ours)) if theirs != ours => {
                Err(format!("is for cluster {theirs}, not for {ours}"))
            }
            _ if self.is_node_required && fields.node.is_none() => Err(format!(
                "names no node: a node needs the URI {NODE_URI_PREFIX}ID, unless its peers set tls.allow_unnamed_peers"
            )),
            _ => Ok(()),
        }
    }
}
