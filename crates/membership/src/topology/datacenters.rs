//! The data centres of a topology. One exists as long as it has a member.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_ring::Ring;
use quorate_types::{DatacenterId, NodeId};
use quorate_wire::TopologyMember;

use super::Topology;
use crate::rings::Rings;

/// A data centre.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Datacenter {
    /// The hash of its name.
    pub id: DatacenterId,
    /// Its name.
    pub name: String,
    /// The ring of its active members, if it has any. It lists the keyspaces with copies here, with those copies as their `n`.
    pub ring: Option<Arc<Ring>>,
}

/// The data centres, indexed for requests.
#[derive(Clone, Debug)]
pub(super) struct Datacenters {
    all: Vec<Datacenter>,
    /// Sorted by node.
    of_members: Vec<(NodeId, DatacenterId)>,
}

impl Datacenters {
    pub(super) fn new(members: &[TopologyMember], rings: &Rings) -> Datacenters {
        let names: BTreeSet<&String> = members.iter().map(|member| &member.datacenter).collect();
        let datacenter = |name: &String| Datacenter {
            id: DatacenterId::of_name(name),
            name: name.clone(),
            ring: rings.by_name.get(name).cloned(),
        };
        let of_members =
            members.iter().map(|member| (member.node, DatacenterId::of_name(&member.datacenter)));
        Datacenters { all: names.into_iter().map(datacenter).collect(), of_members: of_members.collect() }
    }
}

impl Topology {
    /// Whether the members are in more than one data centre. If not, no replica set has a home.
    #[inline]
    pub fn has_datacenters(&self) -> bool {
        self.datacenters.all.len() > 1
    }

    /// The data centres, ordered by name.
    pub fn datacenters(&self) -> &[Datacenter] {
        &self.datacenters.all
    }

    /// The data centre `id`, if it exists.
    pub fn datacenter(&self, id: DatacenterId) -> Option<&Datacenter> {
        self.datacenters().iter().find(|datacenter| datacenter.id == id)
    }

    /// The data centre of `node`, if it is a member.
    #[inline]
    pub fn datacenter_of(&self, node: NodeId) -> Option<DatacenterId> {
        let members = &self.datacenters.of_members;
        members.binary_search_by_key(&node, |(member, _)| *member).ok().map(|at| members[at].1)
    }

    /// The ring of the data centre of `node`. `None` if that is no member, or if its data centre has no active member.
    pub fn ring_of(&self, node: NodeId) -> Option<&Arc<Ring>> {
        self.datacenter(self.datacenter_of(node)?)?.ring.as_ref()
    }

    /// Those of `nodes` that are in `datacenter`; all of them for `None`.
    pub fn within(&self, datacenter: Option<DatacenterId>, nodes: &[NodeId]) -> impl Iterator<Item = NodeId> {
        nodes
            .iter()
            .copied()
            .filter(move |node| datacenter.is_none() || self.datacenter_of(*node) == datacenter)
    }

    /// Whether some of `nodes` are in `datacenter`, and some are not.
    pub(super) fn is_partly_in(&self, datacenter: DatacenterId, nodes: &[NodeId]) -> bool {
        (1..nodes.len()).contains(&self.within(Some(datacenter), nodes).count())
    }
}
