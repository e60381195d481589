//! Changes that a node proposes without an operator: edited `[[keyspace]]` entries, `replace_after`, its own return, and the
//! steps that let purges go on or make a keyspace serial.

use quorate_types::{Mono, NodeId, mutant};
use quorate_wire::ChangeRefusedKind::Conflict;
use quorate_wire::{
    Change, ChangeRefused, GoalChange, KeyspaceEdit, KeyspaceSpec, MemberState, NodeSettings, Step,
};

use super::AgreementDriver;
use super::admin::{check_ordered_index_fits, plan};
use super::aside::Returns;
use super::conversion::{Reports, converts};
use super::stand_ins::LastStandIn;
use crate::context::Context;
use crate::replica::LocalReplica;

#[derive(Debug)]
pub(super) struct Automatic {
    edits: Vec<KeyspaceSpec>,
    /// Those that were refused with a newer option, and are tried again when the upgrade is finished.
    after_upgrade: Vec<KeyspaceSpec>,
    /// What was planned since the change of this epoch; `None`: it was refused.
    planned: (u64, Vec<(Change, Option<GoalChange>)>),
    /// The missing members that could not be given up in this epoch, because a majority would be lost with them.
    indispensable: (u64, Vec<NodeId>),
    pub(super) last_stand_in: Option<LastStandIn>,
    pub(super) conversion: Reports,
    pub(super) returns: Returns,
}

impl Automatic {
    pub(super) fn new(edits: Vec<KeyspaceSpec>) -> Automatic {
        Automatic {
            edits,
            after_upgrade: Vec::new(),
            planned: (0, Vec::new()),
            indispensable: (0, Vec::new()),
            last_stand_in: None,
            conversion: Reports::default(),
            returns: Returns::default(),
        }
    }

    pub(super) fn has_edits(&self) -> bool {
        !self.edits.is_empty()
    }
}

impl AgreementDriver {
    /// The change that applies the edits of an entry; `None`: the cluster has them. Settings that were not edited, or that
    /// were changed in the cluster too, stay: a node that restarts weeks after the edit must not undo `kvctl keyspace alter`.
    fn change_for(&self, spec: &KeyspaceSpec) -> Result<Option<Change>, ChangeRefused> {
        let name = spec.name.clone();
        if self.active.dropped().contains(&spec.id) {
            let advice = format!("remove its [[keyspace]] entry, or run `kvctl keyspace create {name}`");
            return Err(Conflict.because(format!("keyspace {name} was dropped"), advice));
        }
        let Some(keyspace) = self.active.keyspace(spec.id) else {
            return Ok(Some(Change::CreateKeyspace { name, edit: KeyspaceEdit::creating(spec) }));
        };
        let Some(before) = self.machine.configured(spec) else { return Ok(None) };
        let actual = keyspace.spec();
        let [before, edited] =
            [before, spec.clone()].map(|entry| entry.located_in(actual.copies().only_datacenter()));
        let edit = KeyspaceEdit::between(&before, &edited).except(&KeyspaceEdit::between(&before, actual));
        // Only an operator's command removes a data centre's copies. An entry may omit them by mistake (scylladb#20282).
        let edit = edit.with_copies(|_, copies| copies > 0);
        let change = (edit != KeyspaceEdit::default()).then_some(Change::AlterKeyspace { name, edit });
        // It can't be undone, so only an operator's command does it.
        if change.as_ref().is_some_and(|change| converts(&self.active, change)) {
            let problem = format!("an edited [[keyspace]] entry does not make keyspace {} serial", spec.name);
            return Err(
                Conflict.because(problem, format!("run `kvctl keyspace alter {} --serial`", spec.name))
            );
        }
        Ok(change)
    }

    /// Whether a majority of all members misses `node`, and a majority of its own data centre. Without the second, a data centre
    /// that is cut off and still acknowledges writes would be declared lost.
    fn is_missed_by_majority(&self, now: Mono, node: NodeId) -> bool {
        let (topology, table) = (&self.active, &self.gossip.table);
        let misses = |voter: &NodeId| {
            !table.is_suspected(now, *voter)
                && table.newest(*voter).is_some_and(|heartbeat| heartbeat.missing.contains(&node))
        };
        let is_majority_in = |datacenter| {
            let voters = || topology.within(datacenter, topology.voters());
            voters().filter(misses).count() > voters().count() / 2
        };
        mutant!(datacenters::AbsentByFarVotes => return is_majority_in(None));
        is_majority_in(None) && is_majority_in(topology.datacenter_of(node))
    }

    /// This node's return, or the replacement of a member that it and a majority miss.
    fn member_step(&mut self, cx: &mut Context, replica: &LocalReplica) -> Option<Step> {
        let (topology, table, now) = (&self.active, &self.gossip.table, cx.now.mono);
        if let Some(own) = topology.member(self.machine.node()).filter(|own| own.state == MemberState::Absent)
        {
            return self.step_for(cx, replica, Change::add(vec![NodeSettings::named(&own.name)], None));
        }
        let missing = table
            .own()
            .missing
            .iter()
            .filter(|node| table.is_suspected(now, **node) && !topology.is_lost(**node));
        let missing = missing
            .filter(|node| self.is_missed_by_majority(now, **node))
            .filter_map(|node| topology.member(*node));
        let missing: Vec<_> = missing.map(|member| (member.node, member.name.clone())).collect();
        missing.into_iter().find_map(|(node, name)| {
            let step = self.step_for(cx, replica, Change::MarkAbsent(name))?;
            (cx.config.membership.replace_from_minority || !self.is_indispensable(node)).then_some(step)
        })
    }

    /// Whether a majority would be lost with `node`. Unlike a plan, the answer holds for only one epoch, because each move
    /// changes replica sets. A step is decided for the epoch in which it was proposed, or not at all.
    fn is_indispensable(&mut self, node: NodeId) -> bool {
        mutant!(majorities::MajorityGivenUp => return false);
        let (epoch, known) = &mut self.automatic.indispensable;
        if std::mem::replace(epoch, self.active.epoch()) != self.active.epoch() {
            known.clear();
        }
        if !known.contains(&node) && self.active.majority_lost_with(&[node]).is_some() {
            known.push(node);
        }
        known.contains(&node)
    }

    pub(super) fn automatic_step(&mut self, cx: &mut Context, replica: &LocalReplica) -> Option<Step> {
        if !self.disk.is_verified() || !self.active.is_founded() || self.active != *self.machine.topology() {
            return None;
        }
        if let Some(step) = self.conversion_step(cx) {
            return Some(step);
        }
        let floor = self.active.protocol_min();
        let must_wait = |spec: &KeyspaceSpec| spec.protocol_min() > floor;
        self.automatic.edits.extend(self.automatic.after_upgrade.extract_if(.., |spec| !must_wait(spec)));
        while let Some(spec) = self.automatic.edits.last().cloned() {
            match self.change_for(&spec) {
                Ok(None) => self.machine.on_configured(&spec, &mut self.effects),
                Ok(Some(change)) => {
                    if let Some(step) = self.step_for(cx, replica, change) {
                        return Some(step);
                    }
                    self.automatic.after_upgrade.extend(Some(spec).filter(must_wait));
                }
                Err(why) => cx.out.changes_refused.push(why),
            }
            self.automatic.edits.pop();
        }
        self.member_step(cx, replica)
            .or_else(|| self.aside_step(cx, replica))
            .or_else(|| self.stand_ins_step(cx))
    }

    /// Plans a change once for each goal.
    fn step_for(&mut self, cx: &mut Context, replica: &LocalReplica, change: Change) -> Option<Step> {
        let (topology, (follows, planned)) = (&self.active, &mut self.automatic.planned);
        if std::mem::replace(follows, topology.last_change()) != topology.last_change() {
            planned.clear();
        }
        let at = planned.iter().position(|(known, _)| *known == change).unwrap_or(planned.len());
        if at == planned.len() {
            let goal = plan(cx, replica, topology, topology.hash(), &change).and_then(|(goal, next)| {
                check_ordered_index_fits(cx, replica, topology, &next).map(|()| goal)
            });
            planned.push((change, goal.map_err(|why| cx.out.changes_refused.push(why)).ok()));
        }
        planned[at].1.clone().map(|goal| Step::Change(Box::new(goal)))
    }
}
