//! Operators' changes of members and keyspaces, and random ones for a plan.

use std::collections::BTreeMap;

use quorate_node::Topology;
use quorate_types::{Copies, Home, Level};
use quorate_wire::{Capacity, Change as Requested, KeyspaceEdit, NodeSettings};
use serde::{Deserialize, Serialize};

use super::{Action, Fault, Plan, Restart, ReusedKind, Step};
use crate::cluster::REUSED_KEYSPACE;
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
    /// Finishes the upgrade of the older nodes.
    FinishUpgrade,
    /// Declares members lost without a majority.
    Force { lost: Vec<usize> },
    /// Changes the keyspace with this index.
    Alter {
        #[serde(default)]
        space: usize,
        n: Option<usize>,
        sloppy: Option<bool>,
    },
    /// Allows a majority to purge the keyspace with this index without a member that is away.
    PurgeByMajority {
        #[serde(default)]
        space: usize,
    },
    /// Makes the ordinary keyspace with this index serial.
    Serial { space: usize },
    /// Switches the order of the keyspace with this index on or off.
    Order {
        #[serde(default)]
        space: usize,
        ordered: bool,
    },
    /// Sets the quota of keys of the keyspace with this index.
    Quota { space: usize, keys_max: u64 },
    /// Changes the copies of a keyspace in the named data centres, or its home, which may be `none`.
    Place {
        #[serde(default)]
        space: usize,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        copies: BTreeMap<String, u8>,
        home: Option<String>,
    },
    /// Creates the keyspace `reused`.
    Create { kind: ReusedKind },
    /// Drops the keyspace `reused`.
    Drop,
    /// Adds all nodes of a data centre.
    AddDatacenter { name: String },
    /// Renames a data centre. Later steps still use its first name.
    RenameDatacenter { name: String, to: String },
    /// Removes all members of a data centre.
    RemoveDatacenter {
        name: String,
        #[serde(default)]
        lost: bool,
    },
}

impl Change {
    /// Whether it creates or drops the keyspace `reused`.
    pub(crate) fn is_reuse(&self) -> bool {
        matches!(self, Change::Create { .. } | Change::Drop)
    }

    /// The nodes that it names.
    pub(super) fn nodes(&self) -> Vec<usize> {
        match self {
            Change::Add { node } | Change::Remove { node, .. } | Change::Set { node, .. } => vec![*node],
            Change::Replace { node, with, .. } => vec![*node, *with],
            Change::Force { lost } => lost.clone(),
            Change::Undo
            | Change::FinishUpgrade
            | Change::Alter { .. }
            | Change::PurgeByMajority { .. }
            | Change::Serial { .. }
            | Change::Order { .. }
            | Change::Quota { .. }
            | Change::Place { .. }
            | Change::Create { .. }
            | Change::Drop
            | Change::AddDatacenter { .. }
            | Change::RenameDatacenter { .. }
            | Change::RemoveDatacenter { .. } => Vec::new(),
        }
    }

    /// The request for it, with the names that the data centres have in `topology`.
    pub fn request(&self, plan: &Plan, topology: &Topology) -> Requested {
        let name = |node: usize| format!("n{node}");
        let named = |node| NodeSettings::named(&name(node));
        let present = |datacenter: &str| plan.datacenters.name_in(topology, datacenter).to_owned();
        let add = |datacenter, nodes: &[usize]| Requested::Add {
            datacenter: Some(present(datacenter)),
            nodes: nodes.iter().copied().map(named).collect(),
        };
        let alter = |space: usize, fill: &dyn Fn(&mut KeyspaceEdit)| {
            let mut edit = KeyspaceEdit::default();
            fill(&mut edit);
            Requested::AlterKeyspace { name: plan.cluster.keyspaces[space].name.clone(), edit }
        };
        match *self {
            Change::Add { node } if plan.datacenters.is_default() => Requested::add(vec![named(node)], None),
            Change::Add { node } => add(plan.datacenters.of(node), &[node]),
            Change::Remove { node, lost } => Requested::Remove { names: vec![name(node)], is_lost: lost },
            Change::Replace { node, with, lost } => {
                Requested::Replace { name: name(node), with: named(with), is_lost: lost }
            }
            Change::Set { node, capacity } => {
                let capacity = Some(Capacity::from(f64::from(capacity)));
                Requested::Set(vec![NodeSettings { capacity, ..named(node) }])
            }
            Change::FinishUpgrade => Requested::FinishUpgrade,
            Change::Undo => Requested::Undo,
            Change::Force { ref lost } => Requested::Force(lost.iter().copied().map(name).collect()),
            Change::Alter { space, n, sloppy } => alter(space, &|edit| {
                edit.n = n;
                edit.sloppy = sloppy;
            }),
            Change::PurgeByMajority { space } => alter(space, &|edit| edit.purge_by_majority = Some(true)),
            Change::Serial { space } => alter(space, &|edit| edit.serial = Some(true)),
            Change::Order { space, ordered } => alter(space, &|edit| edit.ordered = Some(ordered)),
            Change::Quota { space, keys_max } => alter(space, &|edit| edit.keys_max = Some(keys_max)),
            Change::Place { space, ref copies, ref home } => alter(space, &|edit| {
                let named = copies.iter().map(|(name, count)| (present(name), *count));
                edit.copies = (!copies.is_empty()).then(|| Copies(named.collect()));
                edit.home = home.as_deref().map(|name| Home::named(&present(name)));
            }),
            Change::Create { kind } => {
                Requested::CreateKeyspace { name: REUSED_KEYSPACE.to_owned(), edit: kind.edit() }
            }
            Change::Drop => Requested::DropKeyspace { name: REUSED_KEYSPACE.to_owned(), is_forced: false },
            Change::AddDatacenter { ref name } => add(name, plan.datacenters.nodes_in(name)),
            Change::RenameDatacenter { ref name, ref to } => {
                Requested::RenameDatacenter { name: present(name), to: to.clone() }
            }
            Change::RemoveDatacenter { ref name, lost } => {
                Requested::RemoveDatacenter { name: present(name), is_lost: lost }
            }
        }
    }
}

/// Members and keyspaces change, without waiting for each other. Some changes are refused.
pub(super) fn changes(draw: &mut Stream, plan: &mut Plan) {
    let nodes = plan.cluster.nodes;
    if nodes < 3 {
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

/// In half of the plans, a keyspace that a later stage has added gets other replicas too. One that will become serial may have stand-ins first.
pub(super) fn of_added_keyspace(draw: &mut Stream, plan: &mut Plan) {
    let (space, at_ms) = (plan.added_keyspace(), draw.below(plan.run_ms));
    if draw.one_in(2) {
        let n_min = 1 + usize::from(plan.steps.iter().any(|step| step.act.gives_up_members()));
        let n = pick(draw, &[n_min, 2, 3, 4, 5]).min(plan.cluster.nodes - plan.membership.spares);
        plan.add_change(draw, at_ms, Change::Alter { space, n: Some(n), sloppy: None });
    }
    if plan.converts(space) && draw.one_in(3) {
        for (at_ms, sloppy) in [(0, true), (plan.run_ms / 4, false)] {
            plan.add_change(draw, at_ms, Change::Alter { space, n: None, sloppy: Some(sloppy) });
        }
    }
}

/// Stops a node that will be declared lost. It may come back with its data and its old topology.
fn lose(draw: &mut Stream, plan: &mut Plan, at_ms: u64, node: usize) {
    let back = Restart::after(500 + draw.below(6_000));
    let fault = if draw.one_in(2) { Fault::Kill { node, back } } else { Fault::Wipe { node, back } };
    plan.add_fault(at_ms, fault);
    ask_for_majorities(plan);
}

/// A node that does not know that it was declared lost answers at ONE by itself. So clients ask for majorities, of at least two replicas.
///
/// docs/operations/topology.md: "Keep a member stopped once you have declared it lost."
fn ask_for_majorities(plan: &mut Plan) {
    for step in &mut plan.steps {
        if let Action::Ask(ask) = &mut step.act
            && matches!(ask.level, Level::One | Level::Exactly(_))
        {
            ask.level = Level::Quorum;
        }
    }
}

impl Plan {
    pub(super) fn add_change(&mut self, draw: &mut Stream, at_ms: u64, what: Change) {
        self.steps.push(Step { at_ms, act: Action::Change { by: self.random_node(draw), what } });
    }

    /// Whether the keyspace with this index may have stand-ins.
    pub(crate) fn may_be_sloppy(&self, index: usize) -> bool {
        self.steps.iter().any(|step| {
            matches!(step.act, Action::Change { what: Change::Alter { space, sloppy: Some(true), .. }, .. } if space == index)
        })
    }

    /// Whether the operator asks to remove the data centre of this node as lost.
    pub(crate) fn loses_datacenter_of(&self, node: usize) -> bool {
        self.steps.iter().any(|step| match &step.act {
            Action::Change { what: Change::RemoveDatacenter { name, lost: true }, .. } => {
                self.datacenters.nodes_in(name).contains(&node)
            }
            _ => false,
        })
    }

    /// Whether members or keyspaces may change.
    pub fn has_changes(&self) -> bool {
        self.membership.replace_after_ms.or(self.storage.set_aside_after_ms).is_some()
            || self.steps.iter().any(|step| matches!(step.act, Action::Change { .. }))
    }
}
