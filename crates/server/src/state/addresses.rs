//! Where members are reached: by the `[[node]]` list, by gossip, or at the address with which they were added.
//!
//! A listed address may be that of a proxy or tunnel. So it is the only one that is dialled, until its member moves.

use quorate_node::ActiveTopology;
use quorate_wire::{Endpoints, TopologyMember};

use crate::state::NodeState;
use quorate_config::NodeConfig;

impl NodeState {
    /// The addresses at which to dial `member`, the most likely first.
    pub(crate) fn addresses(&self, active: &ActiveTopology, member: &TopologyMember) -> Vec<String> {
        let config = self.settings.current();
        let listed = config.node(&member.name).map(|node| &node.addr);
        let known = [self.reported(active, member).map(|at| &at.addr), listed.or(Some(&member.addr))];
        let mut addresses: Vec<String> =
            known.into_iter().flatten().filter(|addr| !addr.is_empty()).cloned().collect();
        addresses.dedup();
        addresses
    }

    /// The listeners of `member` for clients. `None`: it is not listed, and has reported none yet.
    pub(crate) fn endpoints(&self, active: &ActiveTopology, member: &TopologyMember) -> Option<Endpoints> {
        let reported = active.contacts.get(&member.node).map(|known| known.contact.endpoints.clone());
        reported.or_else(|| self.settings.current().node(&member.name).map(NodeConfig::endpoints))
    }

    /// What `member` has reported, unless the list has priority.
    fn reported<'a>(&self, active: &'a ActiveTopology, member: &TopologyMember) -> Option<&'a Endpoints> {
        let (config, known) = (self.settings.current(), active.contacts.get(&member.node)?);
        let is_listed = config.has_member_list() && config.node(&member.name).is_some();
        // The entry may be that of a removed node of the same name.
        let has_joined = member.since != 1 && member.addr == known.contact.endpoints.addr;
        (!is_listed || known.has_moved || has_joined).then_some(&known.contact.endpoints)
    }
}
