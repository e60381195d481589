//! The topology that a configuration gives, before the members have agreed on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_ring::{Member, Ring};
use quorate_types::{DEFAULT_DATACENTER, KeyspaceId, KeyspacePolicy, NodeId};
use quorate_wire::{KeyspaceSpec, MemberState, Tags, TopologyMember, TopologyView};

use super::{EPOCH_FIRST, Topology, goal};
use crate::TopologyInvalid;
use crate::rings::{Rings, assign_vnodes};

/// One of the first members of a cluster.
#[derive(Clone, Debug)]
pub struct Founder {
    /// Its number, capacity and zone.
    pub member: Member,
    /// Its name.
    pub name: String,
    /// Its address.
    pub addr: String,
    /// The name of its data centre.
    pub datacenter: String,
}

impl Founder {
    fn into_member(self) -> TopologyMember {
        let Founder { member: Member { id: node, capacity, zone, tokens: vnodes }, name, addr, datacenter } =
            self;
        let (state, since, capacity) = (MemberState::Active, EPOCH_FIRST, capacity.into());
        TopologyMember { node, name, addr, state, disk: None, since, capacity, datacenter, zone, vnodes }
    }
}

impl Topology {
    /// The first topology of `founders`, whose keys are hashed with `seed`. The order of both lists does not matter.
    ///
    /// # Errors
    /// The members of a data centre make no ring, or a keyspace has no valid copies in any of the data centres.
    pub fn founding_of(
        seed: u64,
        founders: &[Founder],
        mut keyspaces: Vec<KeyspaceSpec>,
    ) -> Result<Topology, TopologyInvalid> {
        let mut members: Vec<TopologyMember> = founders.iter().cloned().map(Founder::into_member).collect();
        members.sort_by_key(|member| member.node);
        keyspaces.sort_by_key(|spec| spec.id);
        let rings = Rings::build(seed, &members, &keyspaces, &[])?;
        for ring in rings.all() {
            assign_vnodes(&mut members, ring);
        }
        Ok(Topology::first(members, keyspaces, rings))
    }

    /// The first topology of one ring, in the data centre `default`. `describe` returns the name and address of a member.
    ///
    /// # Panics
    /// If a keyspace has no valid number of copies there.
    pub fn listed(
        ring: Arc<Ring>,
        mut keyspaces: Vec<KeyspaceSpec>,
        describe: impl Fn(NodeId) -> (String, String),
    ) -> Topology {
        let member = |member: &Member| {
            let (name, addr) = describe(member.id);
            Founder { member: member.clone(), name, addr, datacenter: DEFAULT_DATACENTER.to_owned() }
                .into_member()
        };
        let members = ring.members().iter().map(member).collect();
        keyspaces.sort_by_key(|spec| spec.id);
        let rings = Rings::new([(DEFAULT_DATACENTER.to_owned(), ring)].into(), &keyspaces);
        Topology::first(members, keyspaces, rings.expect("the keyspaces are those of the ring"))
    }

    /// As [`Topology::listed`], with numbers as names and without addresses.
    pub fn unnamed(ring: Arc<Ring>, keyspaces: &BTreeMap<KeyspaceId, KeyspacePolicy>) -> Topology {
        let specs = keyspaces
            .iter()
            .map(|(&id, policy)| KeyspaceSpec { id, ..KeyspaceSpec::new(&id.to_string(), policy.clone()) });
        Topology::listed(ring, specs.collect(), |node| (node.to_string(), String::new()))
    }

    fn first(members: Vec<TopologyMember>, keyspaces: Vec<KeyspaceSpec>, rings: Rings) -> Topology {
        let mut view = TopologyView {
            epoch: EPOCH_FIRST,
            hash_seed: rings.all()[0].seed(),
            tags: Tags { first: Some(rings.hash), base: 0 },
            members,
            ..TopologyView::default()
        };
        goal::set_first_keyspaces(&mut view, keyspaces);
        Topology::assembled(view, Arc::new(rings))
    }
}
