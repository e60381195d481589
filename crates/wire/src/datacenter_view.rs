//! The members of all data centres, from which a client computes the ring of its own.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{DEFAULT_DATACENTER, KeyspaceId, NodeId};
use serde::{Deserialize, Serialize};

use crate::{RingKeyspace, RingView};

/// The whole cluster as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Datacenters {
    /// The members of all data centres, and the keyspaces with their total number of copies. Each data centre has a ring of
    /// its own, so use [`Datacenters::ring_of`] to compute a placement.
    pub all: RingView,
    /// The name of the data centre of the node that answered.
    pub local: String,
    /// The data centres by their names.
    pub by_name: BTreeMap<String, DatacenterView>,
}

/// One data centre.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DatacenterView {
    /// Its members.
    pub nodes: BTreeSet<NodeId>,
    /// How many copies it has of each key, for the keyspaces that have any there.
    pub copies: BTreeMap<KeyspaceId, u8>,
}

impl Datacenters {
    /// The cluster `all` as a node in the data centre `local` sees it.
    pub fn new(all: RingView, local: String, by_name: BTreeMap<String, DatacenterView>) -> Datacenters {
        Datacenters { all, local, by_name }
    }

    /// The name of the data centre of a member.
    pub fn name_of(&self, node: NodeId) -> Option<&str> {
        self.by_name
            .iter()
            .find(|(_, datacenter)| datacenter.nodes.contains(&node))
            .map(|(name, _)| name.as_str())
    }

    /// The ring of the data centre `name`, which has no nodes if there is no such data centre.
    ///
    /// It has the hash of the whole cluster. A keyspace without copies there has `n = 1`: a ring needs that, and its requests
    /// are then spread over the nodes like those of any other.
    pub fn ring_of(&self, name: &str) -> RingView {
        let (mut ring, datacenter) = (self.all.clone(), self.by_name.get(name));
        ring.nodes
            .retain(|member| datacenter.is_some_and(|datacenter| datacenter.nodes.contains(&member.node)));
        for RingKeyspace { id, n, .. } in &mut ring.keyspaces {
            *n = datacenter.and_then(|datacenter| datacenter.copies.get(id)).copied().unwrap_or(1);
        }
        ring
    }

    /// The ring of the node that answered.
    pub fn local_ring(&self) -> RingView {
        self.ring_of(&self.local)
    }
}

/// A cluster whose nodes know no data centres has one, called `default`.
impl From<RingView> for Datacenters {
    fn from(all: RingView) -> Datacenters {
        let only = DatacenterView {
            nodes: all.nodes.iter().map(|member| member.node).collect(),
            copies: all.keyspaces.iter().map(|keyspace| (keyspace.id, keyspace.n)).collect(),
        };
        let local = DEFAULT_DATACENTER.to_owned();
        Datacenters { all, by_name: [(local.clone(), only)].into(), local }
    }
}
