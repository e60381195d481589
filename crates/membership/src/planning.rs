//! Turns an operator's change into a goal, or explains why it is refused.
//!
//! Only the proposer plans. The goal contains the vnodes, so nodes of different releases need not compute the same ones.

mod copies;
mod datacenters;
mod keyspaces;
mod members;
mod single;
mod users;
mod vnodes;

use quorate_types::{NAME_BYTES_MAX, Timestamp, is_name};
use quorate_wire::ChangeRefusedKind::{Conflict, Invalid};
use quorate_wire::{Change, ChangeRefused, Decree, Goal, GoalChange, MemberState, Step, TopologyEntries};

pub(crate) use self::single::mark_copies_as_chosen;
use crate::rings::Replication;
use crate::{Topology, TopologyInvalid};

/// Most layouts: one for each combination of copies and home, and one for each keyspace whose copies or home are changing.
/// It bounds the topology's size.
const LAYOUTS_MAX: usize = 32;
/// The longest zone or address.
const TEXT_BYTES_MAX: usize = 300;

/// A goal that is being edited.
struct Planner<'a> {
    topology: &'a Topology,
    goal: Goal,
    entries: TopologyEntries,
    /// The id of the operator's request.
    request: u64,
}

impl Topology {
    /// The goal after `change`, and the topology with it. `time` must be above all versions of a dropped keyspace.
    ///
    /// Placing the vnodes of a member takes milliseconds.
    pub fn plan(
        &self,
        id: u64,
        change: &Change,
        time: Timestamp,
    ) -> Result<(GoalChange, Topology), ChangeRefused> {
        let mut planner =
            Planner { topology: self, goal: self.goal(), entries: self.entries().clone(), request: id };
        let description = planner.apply(change)?;
        let (follows, is_undo) = (self.last_change(), *change == Change::Undo);
        let planned = GoalChange { id, follows, description, goal: planner.goal, is_undo, time };
        let entries =
            Some(planner.entries).filter(|entries| change.sets_entries() || entries != self.entries());
        let next = match change {
            Change::Force(_) => self.forced(&planned),
            _ => self.after_decree(&Decree { step: Step::Change(Box::new(planned.clone())), entries }),
        };
        let next = next.map_err(|why| match why {
            TopologyInvalid::NoVoters => Conflict
                .because("no member that has been started would be left", "add a node and start it first"),
            why => Invalid.because(why.to_string(), "correct the request"),
        })?;
        if next.view().layouts.len() > LAYOUTS_MAX.max(self.view().layouts.len()) {
            let problem = format!(
                "too many keyspaces differ in their copies, or change them at once (layouts_max = {LAYOUTS_MAX})"
            );
            let advice = "wait until `kvctl topology` shows no more moves, or use the copies and home of another keyspace";
            return Err(Conflict.because(problem, advice));
        }
        copies::check_replicas_while_moving(&next)?;
        Ok((planned, next))
    }
}

impl Planner<'_> {
    /// Edits the goal. Returns the description of the change.
    fn apply(&mut self, change: &Change) -> Result<String, ChangeRefused> {
        let removed = |is_lost| if is_lost { MemberState::Lost } else { MemberState::Leaving };
        let description = match change {
            Change::Add { nodes, datacenter } => self.add(nodes, datacenter.as_deref()),
            Change::Remove { names, is_lost } => self.remove(names, removed(*is_lost)),
            Change::Replace { name, with, is_lost } => self.replace(name, with, removed(*is_lost)),
            Change::Set(nodes) => self.set(nodes),
            Change::Force(names) => self.force(names),
            Change::MarkAbsent(name) => self.mark_absent(name),
            Change::RemoveDatacenter { name, is_lost } => self.remove_datacenter(name, removed(*is_lost)),
            Change::RenameDatacenter { name, to } => return self.rename_datacenter(name, to),
            Change::Undo => return self.undo(),
            Change::CreateKeyspace { name, edit } => return self.create(name, edit),
            Change::AlterKeyspace { name, edit } => return self.alter(name, edit),
            Change::DropKeyspace { name, is_forced: true } => return self.drop_keyspace(name),
            Change::DropKeyspace { name, is_forced: false } => return self.drop_unprotected(name),
            Change::FinishUpgrade => {
                self.entries = self.topology.entries_when_finished();
                return Ok("finish the upgrade".to_owned());
            }
            Change::AcceptLoss => {
                self.entries = self.topology.entries_without_losses();
                return Ok("accept the loss of keys".to_owned());
            }
            Change::User(change) => return self.change_user(change),
            _ => Err(Invalid.because("this node does not know the change", "upgrade it")),
        }?;
        self.place_vnodes()?;
        Ok(description)
    }

    fn undo(&mut self) -> Result<String, ChangeRefused> {
        let Some((description, before)) = &self.topology.view().undo else {
            let advice =
                "only the last change of members or of an n can be undone: once, and before other changes";
            return Err(Conflict.because("there is nothing to undo", advice));
        };
        self.goal.members.clone_from(&before.members);
        for member in &mut self.goal.members {
            // The change that declared it lost is not the one that is undone.
            if member.state == MemberState::Leaving && self.topology.is_lost(member.node) {
                member.state = MemberState::Lost;
            }
            // It was added again, and may have the only copy of a write.
            let is_back = self.topology.member(member.node).is_some_and(|now| !now.state.is_lost());
            if member.state.is_lost() && is_back {
                member.state = MemberState::Leaving;
            }
        }
        for spec in &mut self.goal.keyspaces {
            if let Some(old) = before
                .keyspaces
                .iter()
                .find(|old| old.id == spec.id && Replication::of(old) != Replication::of(spec))
            {
                spec.set_copies(old.copies());
                spec.policy.read_level = old.read_level();
                spec.policy.write_level = old.write_level();
                spec.policy.home.clone_from(&old.policy.home);
            }
        }
        self.check_nodes_left()?;
        Ok(format!("undo {description}"))
    }
}

fn check_name(name: &str) -> Result<(), ChangeRefused> {
    let advice = || format!("use 1 to {NAME_BYTES_MAX} letters, digits, dots, dashes or underscores");
    let shown = || name.chars().take(NAME_BYTES_MAX).collect::<String>();
    if is_name(name) {
        Ok(())
    } else {
        Err(Invalid.because(format!("{:?} is not a valid name", shown()), advice()))
    }
}

/// Refuses a zone or address that could not be shown or typed.
fn check_text(what: &str, text: &str) -> Result<(), ChangeRefused> {
    if (1..=TEXT_BYTES_MAX).contains(&text.len()) && text.trim() == text && !text.contains(char::is_control) {
        return Ok(());
    }
    let advice = format!("use 1 to {TEXT_BYTES_MAX} bytes, without control characters or spaces around them");
    Err(Invalid.because(format!("the {what} is invalid"), advice))
}

fn listed<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    names.into_iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}
