//! Plans changes of whole data centres.

use quorate_types::limits::REPLICAS_MAX;
use quorate_types::{Copies, DatacenterId, NO_HOME};
use quorate_wire::ChangeRefusedKind::{Conflict, Exists, Invalid, NotFound};
use quorate_wire::{ChangeRefused, KeyspaceSpec, MemberState};

use super::keyspaces::check_levels;
use super::members::remark;
use super::{Planner, check_name, listed};
use crate::rings::active_by_datacenter;

impl Planner<'_> {
    pub(super) fn rename_datacenter(&mut self, name: &str, to: &str) -> Result<String, ChangeRefused> {
        self.check_datacenter(name)?;
        if self.has_datacenter(to) || self.goal.keyspaces.iter().any(|spec| spec.copies().of(to) > 0) {
            return Err(Exists.because(format!("data centre {to} exists"), "choose another name"));
        }
        self.check_new_datacenter(to, Some(name))?;
        for spec in &mut self.goal.keyspaces {
            let mut copies = spec.copies();
            let count = copies.0.remove(name).unwrap_or(0);
            copies.0.insert(to.to_owned(), count);
            spec.set_copies(copies);
        }
        let homes = self.goal.keyspaces.iter_mut().filter_map(|spec| spec.policy.home.0.as_mut());
        let names = self.goal.members.iter_mut().map(|member| &mut member.datacenter).chain(homes);
        names.filter(|old| *old == name).for_each(|old| to.clone_into(old));
        Ok(format!("rename data centre {name} to {to}"))
    }

    pub(super) fn remove_datacenter(
        &mut self,
        name: &str,
        state: MemberState,
    ) -> Result<String, ChangeRefused> {
        self.check_datacenter(name)?;
        for spec in self.goal.keyspaces.iter_mut().filter(|spec| spec.copies().of(name) > 0) {
            remove_copies(spec, name);
            let keyspace = &spec.name;
            if spec.policy.n == 0 {
                let advice = format!(
                    "give it copies elsewhere with `kvctl keyspace alter {keyspace} --copies`, or drop it"
                );
                return Err(
                    Conflict.because(format!("keyspace {keyspace} has copies only in {name}"), advice)
                );
            }
            check_levels(spec).map_err(|why| {
                Conflict.because(
                    why.problem,
                    format!("change the level with `kvctl keyspace alter {keyspace}` first"),
                )
            })?;
        }
        for member in self.topology.members().iter().filter(|member| member.datacenter == name) {
            self.deactivate(&member.name, state)?;
        }
        Ok(format!("remove data centre {name}{}", remark(state)))
    }

    /// After a forced change, removes the copies in data centres that have lost all members. Such a change is the last resort
    /// and must not be refused, so a keyspace that had no other copies starts again in the largest data centre.
    pub(super) fn remove_lost_datacenters(&mut self) {
        let left = active_by_datacenter(&self.goal.members);
        let Some((largest, members)) = left.iter().max_by_key(|(_, members)| members.len()) else { return };
        for spec in &mut self.goal.keyspaces {
            let before = spec.copies();
            for (lost, _) in before.iter().filter(|(name, _)| !left.contains_key(*name)) {
                remove_copies(spec, lost);
            }
            if spec.policy.n == 0 {
                spec.set_copies(Copies::only_in(
                    largest,
                    before.total().min(members.len()).min(REPLICAS_MAX),
                ));
            }
        }
    }

    /// The data centre of a node that is added without one: the one that it had, or else the only one.
    pub(super) fn implied_datacenter(&self, node: &str) -> Result<String, ChangeRefused> {
        if let Some(member) = self.topology.members().iter().find(|member| member.name == node) {
            return Ok(member.datacenter.clone());
        }
        if let [only] = self.topology.datacenters() {
            return Ok(only.name.clone());
        }
        let problem =
            format!("the cluster has the data centres {}, and {node} names none", self.datacenter_names());
        Err(Invalid.because(problem, "add --datacenter NAME"))
    }

    pub(super) fn has_datacenter(&self, name: &str) -> bool {
        self.topology.datacenters().iter().any(|datacenter| datacenter.name == name)
    }

    pub(super) fn check_datacenter(&self, name: &str) -> Result<(), ChangeRefused> {
        check_name(name)?;
        if self.has_datacenter(name) {
            return Ok(());
        }
        let advice = format!(
            "the data centres are {}; a new one begins when a node joins with --datacenter",
            self.datacenter_names()
        );
        Err(NotFound.because(format!("there is no data centre {name}"), advice))
    }

    /// Refuses a name that could be taken for that of another data centre than the `renamed` one.
    pub(super) fn check_new_datacenter(
        &self,
        name: &str,
        renamed: Option<&str>,
    ) -> Result<(), ChangeRefused> {
        check_name(name)?;
        if name == NO_HOME {
            return Err(Invalid.because(format!("{NO_HOME} is reserved for --home"), "choose another name"));
        }
        let mut others =
            self.topology.datacenters().iter().filter(|other| Some(other.name.as_str()) != renamed);
        match others
            .find(|other| other.name.eq_ignore_ascii_case(name) || other.id == DatacenterId::of_name(name))
        {
            Some(other) => Err(Conflict.because(
                format!("{name} could be mistaken for the data centre {}", other.name),
                "use exactly that name, or a different one",
            )),
            None => Ok(()),
        }
    }

    pub(super) fn active_in(&self, datacenter: &str) -> usize {
        self.active().filter(|member| member.datacenter == datacenter).count()
    }

    fn datacenter_names(&self) -> String {
        listed(self.topology.datacenters().iter().map(|datacenter| &datacenter.name))
    }
}

/// A keyspace whose home was `datacenter` has none afterwards.
fn remove_copies(spec: &mut KeyspaceSpec, datacenter: &str) {
    let mut copies = spec.copies();
    copies.0.remove(datacenter);
    spec.set_copies(copies);
    spec.policy.home.0.take_if(|home| home == datacenter);
}
