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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyspaceOptions;

    #[test]
    fn the_options_of_protocol_8_have_these_bytes() {
        let (aside, bytes) =
            (Some(Aside::Returning(NodeId(3))), [0, 0, 0, 0, 4, 1, 0, 0, 0, 1, 1, 1, 1, 3, 0]);
        let options = KeyspaceOptions { purge_by_majority: true, aside, ..KeyspaceOptions::default() };
        assert_eq!(postcard::to_stdvec(&options).unwrap(), bytes);
        assert_eq!(postcard::from_bytes::<KeyspaceOptions>(&bytes).unwrap(), options);
    }
}
