//! The state of a member without which the other replicas of a keyspace purge deleted keys.

use quorate_types::NodeId;
use serde::{Deserialize, Serialize};

/// A member that is set aside in a keyspace. Its copies may have keys whose deletions the others have purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Aside {
    /// The other replicas purge without it.
    Away(NodeId),
    /// It is catching up, and purges need it again.
    Returning(NodeId),
}

impl Aside {
    /// The member.
    pub fn node(self) -> NodeId {
        let (Aside::Away(node) | Aside::Returning(node)) = self;
        node
    }

    /// Whether the other replicas purge without it.
    pub fn is_away(self) -> bool {
        matches!(self, Aside::Away(_))
    }
}
