//! Checks the copies and the home that a change gives a keyspace.

use std::collections::BTreeSet;

use quorate_types::limits::{COPIES_MAX, REPLICAS_MAX};
use quorate_types::{Copies, KeyspacePolicy, NO_HOME};
use quorate_wire::ChangeRefusedKind::{Conflict, Invalid};
use quorate_wire::{ChangeRefused, KeyspaceEdit, KeyspaceSpec};

use super::Planner;
use crate::Topology;

impl Planner<'_> {
    /// The data centre of a new keyspace without `copies`: the one that has the copies of all other keyspaces.
    pub(super) fn datacenter_with_all_copies(&self) -> Result<String, ChangeRefused> {
        let mut used: BTreeSet<String> =
            self.goal.keyspaces.iter().flat_map(|spec| spec.copies().0.into_keys()).collect();
        if used.len() > 1 {
            let example = used.iter().map(|name| (name.clone(), self.active_in(name).min(3) as u8));
            let advice = format!("give the copies in each, such as --copies {}", Copies(example.collect()));
            return Err(Invalid.because("the cluster has copies in several data centres", advice));
        }
        Ok(used.pop_first().unwrap_or_else(|| self.topology.datacenters()[0].name.clone()))
    }

    /// Checks `spec`, which is the result of `edit`. The `old` copies are accepted even with too few nodes, as after a forced change.
    /// A new keyspace may have those of another, so that the first node of a cluster can create the databases of Redis clients.
    /// A single node may have the usual copies, which it makes as members join.
    pub(super) fn check_copies(
        &self,
        edit: &KeyspaceEdit,
        spec: &KeyspaceSpec,
        old: &Copies,
    ) -> Result<(), ChangeRefused> {
        check_numbers(edit, spec, old)?;
        let named = edit.copies.iter().flat_map(|copies| copies.0.keys()).chain(&spec.policy.home.0);
        named.filter(|name| old.of(name) == 0).try_for_each(|name| self.check_datacenter(name))?;
        let is_in_use =
            old.0.is_empty() && self.goal.keyspaces.iter().any(|other| other.copies() == spec.copies());
        for (name, n) in spec.copies().iter() {
            let nodes = self.active_in(name);
            let is_growing = self.topology.is_single() && n <= KeyspacePolicy::default().n;
            if n > nodes.max(old.of(name)) && !is_in_use && !is_growing {
                let wanted = if edit.copies.is_none() { format!("n = {n}") } else { format!("{name}={n}") };
                let there =
                    if self.topology.has_datacenters() { format!(" in {name}") } else { String::new() };
                return Err(Conflict.because(
                    format!("{wanted} needs {n} nodes, and there are {nodes}{there}"),
                    "add nodes first",
                ));
            }
        }
        check_home(edit, spec, old)
    }

    /// Refuses a goal in which a data centre has fewer active members than before, and than a keyspace needs there.
    pub(super) fn check_nodes_left(&self) -> Result<(), ChangeRefused> {
        for datacenter in self.topology.datacenters() {
            let (name, before) =
                (&datacenter.name, datacenter.ring.as_ref().map_or(0, |ring| ring.members().len()));
            // A single node may take back members that were never started.
            let started = self.topology.members().iter().filter(|member| member.disk.is_some()).count();
            let before = if started == 1 { before.min(1) } else { before };
            let nodes = self.active_in(name);
            let mut copies = self.goal.keyspaces.iter().map(|spec| (&spec.name, spec.copies().of(name)));
            let Some((keyspace, n)) = copies.find(|(_, n)| nodes < before.min(*n)) else { continue };
            if !self.topology.has_datacenters() {
                let problem = format!("keyspace {keyspace} has n = {n}, and {nodes} nodes would be left");
                return Err(Conflict
                    .because(problem, "add or replace a node, or lower n with `kvctl keyspace alter`"));
            }
            let mut members = self.goal.members.iter().filter(|member| member.datacenter == *name);
            let lost = if members.all(|member| member.state.is_lost()) { " --lost" } else { "" };
            let advice = match nodes {
                0 => format!(
                    "`kvctl topology remove --datacenter {name}{lost}` removes the nodes together with their copies"
                ),
                _ => format!(
                    "add or replace a node, or run `kvctl keyspace alter {keyspace} --copies {name}={nodes}`"
                ),
            };
            let problem =
                format!("keyspace {keyspace} has copies {name}={n}, and {nodes} nodes would be left there");
            return Err(Conflict.because(problem, advice));
        }
        Ok(())
    }
}

fn check_numbers(edit: &KeyspaceEdit, spec: &KeyspaceSpec, old: &Copies) -> Result<(), ChangeRefused> {
    let (name, total) = (&spec.name, spec.policy.n);
    let (problem, advice) = match edit.n {
        Some(_) if edit.copies.is_some() => {
            ("both n and copies are given".to_owned(), "give only the copies; n is their sum".to_owned())
        }
        Some(_) if old.0.len() > 1 => (
            format!("keyspace {name} has copies in several data centres ({old}), so n is ambiguous"),
            "use --copies DATACENTER=NUMBER".to_owned(),
        ),
        Some(n) if !(1..=REPLICAS_MAX).contains(&n) => {
            (format!("n = {n} is out of range"), format!("use 1 to {REPLICAS_MAX}"))
        }
        _ if total == 0 => (
            format!("keyspace {name} would have no copies"),
            "give it copies in at least one data centre".to_owned(),
        ),
        _ if total > COPIES_MAX
            || edit.copies.iter().flat_map(Copies::iter).any(|(_, n)| n > REPLICAS_MAX) =>
        {
            (
                format!("keyspace {name} would have {total} copies"),
                format!(
                    "use at most {REPLICAS_MAX} in one data centre, and copies_max = {COPIES_MAX} in all together"
                ),
            )
        }
        _ => return Ok(()),
    };
    Err(Invalid.because(problem, advice))
}

fn check_home(edit: &KeyspaceEdit, spec: &KeyspaceSpec, old: &Copies) -> Result<(), ChangeRefused> {
    let name = &spec.name;
    match (spec.home(), old.only_datacenter()) {
        (Some(home), _) if spec.counted_copies() == 0 => Err(Conflict.because(
            format!("keyspace {name} would have no copies in its home, {home}"),
            format!("give --home a data centre with copies, or use --home {NO_HOME}"),
        )),
        (None, Some(_)) if edit.home.is_none() && spec.copies().0.len() > 1 && spec.is_serial() => {
            Err(Conflict.because(
                format!("the serial keyspace {name} gets copies in a second data centre"),
                format!("add --home {NO_HOME}, so that each request waits for a majority of all copies"),
            ))
        }
        (None, Some(first)) if edit.home.is_none() && spec.copies().0.len() > 1 => Err(Conflict.because(
            format!("keyspace {name} gets copies in a second data centre, and has no home"),
            format!(
                "add --home {first} to keep QUORUM and compare-and-set within {first}, \
                 or --home {NO_HOME} to make them wait for a majority of all copies"
            ),
        )),
        _ => Ok(()),
    }
}

/// A partition gets all its new replicas before it drops those in other data centres. Refuses `next` if that would be too many.
pub(super) fn check_replicas_while_moving(next: &Topology) -> Result<(), ChangeRefused> {
    if !next.has_datacenters() {
        return Ok(());
    }
    for keyspace in next.keyspaces_by_layout().into_iter().map(|keyspaces| keyspaces[0]) {
        for (partition, place) in keyspace.misplaced() {
            let count = |id, nodes| next.within(Some(id), nodes).filter(|node| !next.is_lost(*node)).count();
            let most = |id| count(id, &place.replicas).max(count(id, keyspace.goal(partition)));
            if next.datacenters().iter().map(|datacenter| most(datacenter.id)).sum::<usize>() > COPIES_MAX {
                let name = &keyspace.spec().name;
                let problem =
                    format!("keyspace {name} would exceed copies_max = {COPIES_MAX} while its copies move");
                return Err(
                    Conflict.because(problem, "remove copies first, with --wait, and then add the others")
                );
            }
        }
    }
    Ok(())
}
