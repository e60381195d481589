//! Operators' changes of members and keyspaces, and random ones for a plan.

use quorate_types::Consistency;
use quorate_wire::{Capacity, KeyspaceSettings, NodeSettings};
use serde::{Deserialize, Serialize};

use super::{Action, Fault, Plan, Restart, Step};
use crate::cluster::ClusterSpec;
use crate::random::{Stream, pick};

/// A change, as by `kvctl topology` or `kvctl keyspace`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the fields are the arguments of the verbs")]
pub enum Change {
    /// Adds a node.
    Add { node: usize },
    /// Removes a member.
    Remove {
        node: usize,
        #[serde(default)]
        lost: bool,
    },
    /// Gives the copies of a member to another node.
    Replace {
        node: usize,
        with: usize,
        #[serde(default)]
        lost: bool,
    },
    /// Changes the capacity of a member.
    Set { node: usize, capacity: u32 },
    /// Undoes the last change.
    Undo,
    /// Declares members lost without a majority.
    Force { lost: Vec<usize> },
    /// Changes the keyspace with this index.
    Alter {
        #[serde(default)]
        space: usize,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        n: Option<usize>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sloppy: Option<bool>,
    },
}

impl Change {
    /// The nodes that it names.
    pub(super) fn nodes(&self) -> Vec<usize> {
        match self {
            Change::Add { node } | Change::Remove { node, .. } | Change::Set { node, .. } => vec![*node],
            Change::Replace { node, with, .. } => vec![*node, *with],
            Change::Force { lost } => lost.clone(),
            Change::Undo | Change::Alter { .. } => Vec::new(),
        }
    }

    /// The request for it.
    pub fn request(&self, cluster: &ClusterSpec) -> quorate_wire::Change {
        use quorate_wire::Change as Request;
        let name = |node: usize| format!("n{node}");
        let named = |node| NodeSettings::named(&name(node));
        match *self {
            Change::Add { node } => Request::Add(vec![named(node)]),
            Change::Remove { node, lost } => Request::Remove { names: vec![name(node)], is_lost: lost },
            Change::Replace { node, with, lost } => {
                Request::Replace { name: name(node), with: named(with), is_lost: lost }
            }
            Change::Set { node, capacity } => Request::Set(vec![NodeSettings {
                capacity: Some(Capacity::from(f64::from(capacity))),
                ..named(node)
            }]),
            Change::Undo => Request::Undo,
            Change::Force { ref lost } => Request::Force(lost.iter().copied().map(name).collect()),
            Change::Alter { space, n, sloppy } => Request::AlterKeyspace {
                name: cluster.keyspaces[space].name.clone(),
                settings: KeyspaceSettings { n, sloppy, ..KeyspaceSettings::default() },
            },
        }
    }
}

/// In a third of the seeds members and keyspaces change, without waiting for each other. Some changes are refused.
pub(super) fn changes(draw: &mut Stream, plan: &mut Plan) {
    let nodes = plan.cluster.nodes;
    if !draw.one_in(3) || nodes < 3 {
        return;
    }
    let founders = (nodes - pick(draw, &[0, 1, 1, 1, 2])).max(2);
    plan.membership.spares = nodes - founders;
    plan.membership.moves_max = pick(draw, &[None, Some(1_024), Some(4_096)]);
    let (alters_n, is_sloppy, mut loses) = (draw.one_in(3), draw.one_in(4), draw.one_in(4));
    let n_min = if loses { 2 } else { 1 };
    plan.cluster
        .keyspaces
        .iter_mut()
        .for_each(|space| space.n = space.n.clamp(n_min, founders.min(nodes - 1)));
    let (mut members, mut others): (Vec<usize>, Vec<usize>) = (1..=nodes).partition(|node| *node <= founders);
    if is_sloppy {
        plan.add_change(draw, 0, Change::Alter { space: 0, n: None, sloppy: Some(true) });
    }
    let mut at_ms = draw.below(plan.run_ms.div_ceil(8));
    while at_ms < plan.run_ms {
        let (node, space) = (pick(draw, &members), plan.random_keyspace(draw));
        let can_shrink = plan.cluster.keyspaces.iter().all(|space| space.n < members.len());
        let change = match (draw.below(9), others.first().copied()) {
            (0..3, _) if alters_n => Change::Alter {
                space,
                n: Some(n_min.max(1 + draw.below(members.len() as u64) as usize)),
                sloppy: None,
            },
            (3, _) => Change::Set { node, capacity: pick(draw, &[1, 2, 3]) },
            (0 | 4 | 5, Some(with)) => Change::Replace { node, with, lost: loses },
            (1 | 6, _) | (_, None) if can_shrink => Change::Remove { node, lost: loses },
            (_, other) => Change::Add { node: other.unwrap_or(node) },
        };
        if matches!(change, Change::Remove { lost: true, .. } | Change::Replace { lost: true, .. }) {
            lose(draw, plan, at_ms.saturating_sub(100), node);
            loses = false;
        }
        if draw.one_in(4) {
            let within_ms = pick(draw, &[50, 500, 2_000]);
            let undo_ms = at_ms + 1 + draw.below(within_ms);
            plan.add_change(draw, undo_ms, Change::Undo);
        } else if !matches!(change, Change::Set { .. }) {
            (members, others) =
                (1..=nodes).partition(|node| members.contains(node) != change.nodes().contains(node));
        }
        plan.add_change(draw, at_ms, change);
        at_ms += if draw.one_in(5) { 0 } else { 1 + draw.below(plan.run_ms.div_ceil(2)) };
    }
}

/// Stops a node that will be declared lost. It may come back with its data and its old topology, and then answers at ONE by
/// itself: so clients ask for majorities, of at least two replicas.
fn lose(draw: &mut Stream, plan: &mut Plan, at_ms: u64, node: usize) {
    let back = Restart { after_ms: 500 + draw.below(6_000), ..Restart::default() };
    plan.add_fault(
        at_ms,
        if draw.one_in(2) { Fault::Kill { node, back } } else { Fault::Wipe { node, back } },
    );
    for step in &mut plan.steps {
        if let Action::Ask(ask) = &mut step.act
            && matches!(ask.level, Consistency::One | Consistency::Exactly(_))
        {
            ask.level = Consistency::Quorum;
        }
    }
}

impl Plan {
    fn add_change(&mut self, draw: &mut Stream, at_ms: u64, what: Change) {
        self.steps.push(Step { at_ms, act: Action::Change { by: self.random_node(draw), what } });
    }

    /// Whether the keyspace with this index may have stand-ins.
    pub(crate) fn may_be_sloppy(&self, index: usize) -> bool {
        self.steps.iter().any(|step| {
            matches!(step.act, Action::Change { what: Change::Alter { space, sloppy: Some(true), .. }, .. } if space == index)
        })
    }

    /// Whether members or keyspaces may change.
    pub fn has_changes(&self) -> bool {
        self.membership.replace_after_ms.is_some()
            || self.steps.iter().any(|step| matches!(step.act, Action::Change { .. }))
    }
}
