//! What a node saves with the topology, though nobody votes on it: addresses, and its configured keyspaces.

use std::sync::Arc;

use quorate_wire::{Contact, KeyspaceSpec};

use super::{Agreement, Effect};
use crate::{Contacts, KnownContact};

impl Agreement {
    /// The addresses of the other members.
    pub fn contacts(&self) -> &Arc<Contacts> {
        &self.state.contacts
    }

    /// Addresses arrived. Returns whether they replace others, or are the first of their member.
    pub fn on_contact(&mut self, contact: Contact, out: &mut Vec<Effect>) -> bool {
        let known = self.state.contacts.get(&contact.node);
        let is_outdated = known.is_some_and(|known| known.contact.incarnation >= contact.incarnation);
        if is_outdated || contact.node == self.node || self.topology().member(contact.node).is_none() {
            return false;
        }
        let is_new = known.is_none_or(|known| known.contact.endpoints != contact.endpoints);
        let has_moved = known
            .is_some_and(|known| known.has_moved || known.contact.endpoints.addr != contact.endpoints.addr);
        Arc::make_mut(&mut self.state.contacts).insert(contact.node, KnownContact { contact, has_moved });
        if is_new {
            self.save(out);
        }
        is_new
    }

    /// What the `[[keyspace]]` entry `spec` of this node's configuration was when it was last applied.
    pub fn configured(&self, spec: &KeyspaceSpec) -> Option<KeyspaceSpec> {
        let policy = self.state.configured.get(&spec.id)?.clone();
        Some(KeyspaceSpec { policy, ..spec.clone() })
    }

    /// A new or edited `[[keyspace]]` entry is applied.
    pub fn on_configured(&mut self, spec: &KeyspaceSpec, out: &mut Vec<Effect>) {
        self.state.configured.insert(spec.id, spec.policy.clone());
        self.save(out);
    }
}
