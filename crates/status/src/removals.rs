//! Chooses the command that lets moves go on without a member that is down.
//!
//! Each candidate is planned as a node would plan it, so the advice is never one that the topology refuses.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use quorate_membership::Topology;
use quorate_types::Timestamp;
use quorate_wire::{Change, ClusterReport, NodeSettings, TopologyMember};

/// The advice for the members of one report.
pub(crate) struct Removals<'a> {
    report: &'a ClusterReport,
    /// Building it takes milliseconds, and most reports need no advice.
    topology: OnceCell<Option<Topology>>,
    /// Whether each advice is accepted. The members of a data centre share one.
    accepted: BTreeMap<String, bool>,
}

impl<'a> Removals<'a> {
    pub(crate) fn new(report: &'a ClusterReport) -> Removals<'a> {
        Removals { report, topology: OnceCell::new(), accepted: BTreeMap::new() }
    }

    /// What to run if `member` will not return. There is nothing without a majority.
    pub(crate) fn advice(&mut self, member: &TopologyMember) -> Option<String> {
        let Removals { report, topology, accepted } = self;
        if report.votes_reachable < report.votes_required {
            return None;
        }
        let topology =
            topology.get_or_init(|| Topology::of_view(report.topology.clone(), None).ok()).as_ref()?;
        let mut candidates = candidates(report, member).into_iter();
        let found = candidates.find(|(advice, change)| {
            let is_planned = || topology.plan(0, change, Timestamp(0)).is_ok();
            *accepted.entry(advice.clone()).or_insert_with(is_planned)
        });
        found.map(|(advice, _)| advice)
    }
}

/// The changes that do without `member`, the best first.
fn candidates(report: &ClusterReport, member: &TopologyMember) -> Vec<(String, Change)> {
    let (TopologyMember { name, datacenter, .. }, is_lost) = (member, member.disk.is_some());
    let (lost, mut candidates) = (if is_lost { " --lost" } else { "" }, Vec::new());
    let mut members = report.topology.members.iter().zip(&report.gossip);
    if is_lost && members.all(|(other, gossip)| other.datacenter != *datacenter || !gossip.is_linked) {
        // If it is only cut off, it still acknowledges local writes, and as a home it still grants locks.
        let command = format!("kvctl topology remove --datacenter {datacenter} --lost");
        let advice = format!("`{command}` if all of {datacenter} is stopped for good");
        candidates.push((advice, Change::RemoveDatacenter { name: datacenter.clone(), is_lost }));
    }
    let remove = Change::Remove { names: vec![name.clone()], is_lost };
    let replace = Change::Replace { name: name.clone(), with: NodeSettings::named("NEW"), is_lost };
    candidates.push((format!("`kvctl topology remove {name}{lost}`"), remove));
    candidates.push((format!("`kvctl topology replace {name} --with NEW{lost}`"), replace));
    candidates
}

/// The commands that declare the members `names` lost. If too few members would be left, each needs a new node.
pub(crate) fn accepting_loss(topology: &Topology, names: &[String]) -> String {
    if topology.plan(0, &Change::Remove { names: names.to_vec(), is_lost: true }, Timestamp(0)).is_ok() {
        return format!("`kvctl topology remove {} --lost`", names.join(" "));
    }
    let replace = |name| format!("`kvctl topology replace {name} --with NEW --lost`");
    names.iter().map(replace).collect::<Vec<_>>().join(" and ")
}
