//! Plans changes of members.

use std::ops::RangeInclusive;

use quorate_ring::MEMBERS_MAX;
use quorate_types::{NodeId, PartitionId};
use quorate_wire::ChangeRefusedKind::{Conflict, Exists, Invalid, NotFound};
use quorate_wire::{Capacity, ChangeRefused, MemberState, NodeSettings, TopologyMember};

use super::{Planner, check_name, check_text, listed};

const CAPACITIES: RangeInclusive<f64> = 0.001..=1_000_000.0;
/// Most nodes in one change: placing each takes milliseconds of a shard's time.
const CHANGED_NODES_MAX: usize = 64;

impl Planner<'_> {
    pub(super) fn add(
        &mut self,
        nodes: &[NodeSettings],
        datacenter: Option<&str>,
    ) -> Result<String, ChangeRefused> {
        check_count(nodes.len())?;
        self.check_copies_chosen()?;
        let destination = match datacenter {
            None => String::new(),
            Some(name) if self.has_datacenter(name) => format!(" to data centre {name}"),
            Some(name) => {
                self.check_new_datacenter(name, None)?;
                format!(" to the new data centre {name}")
            }
        };
        for settings in nodes {
            check_name(&settings.name)?;
            let datacenter = match datacenter {
                Some(name) => name.to_owned(),
                None => self.implied_datacenter(&settings.name)?,
            };
            self.activate(settings, &datacenter, self.average_capacity(&datacenter), None)?;
        }
        Ok(format!("add {}{destination}", listed(nodes.iter().map(|node| &node.name))))
    }

    /// The average before this change; 1 in a new data centre.
    fn average_capacity(&self, datacenter: &str) -> Capacity {
        let members = self
            .topology
            .members()
            .iter()
            .filter(|member| member.state == MemberState::Active && member.datacenter == datacenter);
        let capacities: Vec<f64> = members.map(|member| member.capacity.value()).collect();
        Capacity::from(if capacities.is_empty() {
            1.0
        } else {
            capacities.iter().sum::<f64>() / capacities.len() as f64
        })
    }

    pub(super) fn remove(&mut self, names: &[String], state: MemberState) -> Result<String, ChangeRefused> {
        check_count(names.len())?;
        names.iter().try_for_each(|name| self.deactivate(name, state))?;
        self.check_nodes_left()?;
        Ok(format!("remove {}{}", listed(names), remark(state)))
    }

    pub(super) fn replace(
        &mut self,
        name: &str,
        with: &NodeSettings,
        state: MemberState,
    ) -> Result<String, ChangeRefused> {
        if name == with.name {
            let advice =
                "start the new machine under this name with an empty data directory: it catches up by itself";
            return Err(Invalid.because(format!("{name} can't replace itself"), advice));
        }
        let TopologyMember { capacity, datacenter, zone, .. } = self.member(name)?.clone();
        let new = &with.name;
        if self.active().any(|member| member.name == *new) {
            let lost = if state.is_lost() { " --lost" } else { "" };
            let advice = format!(
                "`kvctl topology remove {name}{lost}` completes the replacement; \
                 before that, `kvctl topology set {new}` can give it the capacity and zone of {name}"
            );
            return Err(Exists.because(format!("{new} is a member already"), advice));
        }
        self.deactivate(name, state)?;
        self.activate(with, &datacenter, capacity, zone)?;
        Ok(format!("replace {name}{} with {}", remark(state), with.name))
    }

    pub(super) fn set(&mut self, nodes: &[NodeSettings]) -> Result<String, ChangeRefused> {
        check_count(nodes.len())?;
        let mut described = Vec::new();
        for settings in nodes {
            let capacity = settings.capacity.map(|capacity| format!("capacity = {}", capacity.value()));
            let zone = settings.zone.as_ref().map(|zone| format!("zone = {zone:?}"));
            if capacity.is_none() && zone.is_none() {
                return Err(Invalid.because("no setting is given", "give a capacity or a zone"));
            }
            configure(self.member(&settings.name)?, settings)?;
            described.push(format!("{} to {}", settings.name, listed(capacity.iter().chain(&zone))));
        }
        Ok(format!("set {}", described.join("; ")))
    }

    /// Members that were leaving stay: they may be all that is left.
    pub(super) fn force(&mut self, names: &[String]) -> Result<String, ChangeRefused> {
        if names.is_empty() {
            return Err(Invalid.because("no member is declared lost", "name the members that are gone"));
        }
        names.iter().try_for_each(|name| self.deactivate(name, MemberState::Lost))?;
        let leaving = self.goal.members.iter_mut().filter(|member| member.state == MemberState::Leaving);
        leaving.for_each(|member| member.state = MemberState::Active);
        self.remove_lost_datacenters();
        let lost = self.goal.members.iter().map(|member| &member.name).filter(|name| names.contains(name));
        Ok(format!("force without {}", listed(lost)))
    }

    /// Never gives up the last copy of a partition: only an operator may.
    pub(super) fn mark_absent(&mut self, name: &str) -> Result<String, ChangeRefused> {
        let (topology, &mut TopologyMember { node, state, .. }) = (self.topology, self.member(name)?);
        let is_last =
            |replicas: &[NodeId]| replicas.iter().filter(|other| !topology.is_lost(**other)).eq([&node]);
        let mut keyspaces = topology.keyspaces_by_layout().into_iter().map(|keyspaces| keyspaces[0]);
        if let Some(keyspace) =
            keyspaces.find(|one| PartitionId::all().any(|partition| is_last(one.replicas(partition))))
        {
            let problem =
                format!("{name} has the only copies of a part of keyspace {}", keyspace.entry.spec.name);
            return Err(
                Conflict.because(problem, format!("start it, or run `kvctl topology remove {name} --lost`"))
            );
        }
        let state = if state == MemberState::Active { MemberState::Absent } else { MemberState::Lost };
        self.remove(&[name.to_owned()], state)
    }

    pub(super) fn active(&self) -> impl Iterator<Item = &TopologyMember> {
        self.goal.members.iter().filter(|member| member.state == MemberState::Active)
    }

    fn member(&mut self, name: &str) -> Result<&mut TopologyMember, ChangeRefused> {
        let mut names: Vec<&String> = self.topology.members().iter().map(|member| &member.name).collect();
        names.sort();
        let unknown = || {
            NotFound.because(format!("{name} is not a member"), format!("the members are {}", listed(names)))
        };
        self.goal.members.iter_mut().find(|member| member.name == name).ok_or_else(unknown)
    }

    /// Makes a node an active member; a new one has this capacity and zone by default.
    fn activate(
        &mut self,
        settings: &NodeSettings,
        datacenter: &str,
        capacity: Capacity,
        zone: Option<String>,
    ) -> Result<(), ChangeRefused> {
        let name = &settings.name;
        check_name(name)?;
        if self.active().any(|member| member.name == *name) {
            return Err(Exists.because(format!("{name} is a member already"), "give a new node another name"));
        }
        if self.member(name).is_err() {
            let (node, members) = (NodeId::of_name(name), &mut self.goal.members);
            let Err(at) = members.binary_search_by_key(&node, |member| member.node) else {
                return Err(Conflict
                    .because(format!("{name} has the same hash as another member"), "choose another name"));
            };
            if members.len() >= MEMBERS_MAX {
                return Err(
                    Conflict.because(format!("members_max = {MEMBERS_MAX} is reached"), "remove a member")
                );
            }
            let (name, addr, state, vnodes) = (name.clone(), String::new(), MemberState::Active, Vec::new());
            members.insert(
                at,
                TopologyMember {
                    node,
                    name,
                    addr,
                    state,
                    disk: None,
                    since: 0,
                    capacity,
                    datacenter: datacenter.to_owned(),
                    zone,
                    vnodes,
                },
            );
        }
        let member = self.member(name)?;
        if member.datacenter != datacenter {
            let problem = format!(
                "{name} is a member in data centre {}, and can't move to {datacenter}",
                member.datacenter
            );
            return Err(Conflict.because(problem, "wait until it is removed, or give the node another name"));
        }
        member.state = MemberState::Active;
        configure(member, settings)
    }

    pub(super) fn deactivate(&mut self, name: &str, state: MemberState) -> Result<(), ChangeRefused> {
        let member = self.member(name)?;
        member.state = if member.state.is_lost() { MemberState::Lost } else { state };
        member.vnodes.clear();
        Ok(())
    }
}

fn configure(member: &mut TopologyMember, settings: &NodeSettings) -> Result<(), ChangeRefused> {
    if let Some(capacity) = settings.capacity {
        if !CAPACITIES.contains(&capacity.value()) {
            let advice = format!("use {} to {}", CAPACITIES.start(), CAPACITIES.end());
            return Err(Invalid.because(format!("capacity {} is out of range", capacity.value()), advice));
        }
        member.capacity = capacity;
    }
    if let Some(zone) = &settings.zone {
        member.zone = Some(zone.clone()).filter(|zone| !zone.is_empty());
        member.zone.iter().try_for_each(|zone| check_text("zone", zone))?;
    }
    if let Some(addr) = &settings.addr {
        check_text("address", addr)?;
        member.addr.clone_from(addr);
    }
    Ok(())
}

fn check_count(nodes: usize) -> Result<(), ChangeRefused> {
    if (1..=CHANGED_NODES_MAX).contains(&nodes) {
        return Ok(());
    }
    Err(Invalid.because(format!("the change names {nodes} nodes"), format!("name 1 to {CHANGED_NODES_MAX}")))
}

pub(super) fn remark(state: MemberState) -> &'static str {
    match state {
        MemberState::Active | MemberState::Leaving => "",
        MemberState::Lost => " (lost)",
        MemberState::Absent => " until it returns (replace_after)",
    }
}
