//! Decides which Redis clients a node can't serve, so that they can be sent to another.

use std::sync::Arc;

use quorate_node::Topology;
use quorate_status::{Demand, Network};
use quorate_types::{KeyspaceId, Level, NodeId};

use crate::state::NodeState;

/// The levels of reads and of writes; `None`: that of the keyspace.
pub(crate) type Levels = [Option<Level>; 2];

/// Why other nodes probably serve clients better than this one.
pub(crate) enum Outage {
    /// It has lost its majority.
    CutOff(Reach),
    /// Its clock, log or disk keeps it from taking writes, and another node is ready.
    RefusesWrites,
}

/// The members that a node reaches.
pub(crate) struct Reach {
    node: NodeId,
    topology: Arc<Topology>,
    /// The members of its data centre that are not declared lost.
    pub(crate) local: Vec<NodeId>,
    /// The members that are up, with the node itself.
    pub(crate) up: Vec<NodeId>,
}

impl Outage {
    /// Whether the node still serves all keys of `keyspace` at these levels.
    pub(crate) fn serves(&self, keyspace: &str, levels: Levels) -> bool {
        let Outage::CutOff(reach) = self else { return false };
        // A keyspace that does not exist fails on all nodes.
        let Some(keyspace) = reach.topology.keyspace(KeyspaceId::of_name(keyspace)) else { return true };
        let (spec, [read, write]) = (keyspace.spec(), levels);
        let network = Network::of(&reach.topology, |node| reach.up.contains(&node));
        [Demand::Read(read.unwrap_or(spec.read_level())), Demand::Write(write.unwrap_or(spec.write_level()))]
            .into_iter()
            .all(|demand| network.serves_all(keyspace, demand, reach.node))
    }
}

impl Reach {
    pub(crate) fn of(state: &NodeState) -> Reach {
        let (topology, down) = (state.info.topology(), state.peer_health.down());
        let datacenter = state.local_datacenter(&topology);
        let members = topology.members().iter().filter(|member| !member.state.is_lost());
        let local =
            members.clone().filter(|member| member.datacenter == datacenter).map(|member| member.node);
        let up = members.map(|member| member.node).filter(|node| !down.contains(node));
        Reach { node: state.identity.node, local: local.collect(), up: up.collect(), topology }
    }

    /// Whether it has lost the majority of its data centre, whose other nodes are the only ones that its clients know.
    ///
    /// With exactly half of them, the others are no better off, unless they have the other data centres on their side.
    pub(crate) fn is_cut_off(&self) -> bool {
        let local_up = self.local.iter().filter(|node| self.up.contains(node)).count();
        let members = self.topology.members().iter().filter(|member| !member.state.is_lost()).count();
        2 * local_up < self.local.len() || 2 * local_up == self.local.len() && 2 * self.up.len() < members
    }
}
