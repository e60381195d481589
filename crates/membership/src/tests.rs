//! The agreement under every fault, the plans of changes, and the rules of moves over chains of epochs.

mod aside;
mod conversion;
mod datacenters;
mod entries;
mod exploration;
mod heartbeats;
mod lineages;
mod losses;
mod moves;
mod planning;
mod rebalancing;
mod refill;
mod saving;
mod single;
mod steps;
mod validation;
mod world;

use std::sync::Arc;

use quorate_ring::{Member, Ring};
use quorate_types::{BucketId, DiskId, KeyspaceId, KeyspacePolicy, NodeId, PartitionId, Timestamp};
use quorate_wire::{Change, KeyspaceEdit, KeyspaceSpec, NodeSettings, Place, PlaceId};

use crate::{Step, Topology};

/// The first topology of `count` nodes, numbered from 1.
pub(crate) fn listed(count: u32) -> Arc<Topology> {
    Arc::new(listed_as(&(1..=count).map(NodeId).collect::<Vec<_>>()))
}

/// The first topology of `nodes`, named n1, n2, …, with the keyspace `default` of three replicas.
fn listed_as(nodes: &[NodeId]) -> Topology {
    let members: Vec<Member> = nodes.iter().map(|node| Member::new(*node, 1.0, None)).collect();
    let spec = KeyspaceSpec::new("default", KeyspacePolicy::default());
    let ring = Ring::build(7, &members, &[(spec.id, 3)]).unwrap();
    let number = |node| nodes.iter().position(|other| *other == node).unwrap() + 1;
    Topology::listed(Arc::new(ring), vec![spec], |node| (format!("n{}", number(node)), String::new()))
}

/// The disk with which a node is first started.
fn disk(node: NodeId) -> DiskId {
    DiskId(u128::from(node.0))
}

fn founding(first: &Topology) -> Step {
    let mut goal = first.goal();
    goal.members.iter_mut().for_each(|member| member.disk = Some(disk(member.node)));
    Step::Found(Box::new(goal))
}

fn node(number: usize) -> NodeId {
    NodeId::of_name(&format!("n{number}"))
}

/// A founded cluster of n1, n2, ….
fn cluster(count: usize) -> Topology {
    let first = listed_as(&(1..=count).map(node).collect::<Vec<_>>());
    first.after(&founding(&first)).unwrap()
}

fn bucket(partition: PartitionId) -> BucketId {
    BucketId { keyspace: KeyspaceId::of_name("default"), partition }
}

/// The change of a command such as `replace n1 n4 lost`. `join`, `rename` and `close` take a data centre first.
fn change(command: &str) -> Change {
    let is_lost = command.ends_with(" lost");
    let words: Vec<&str> = command.trim_end_matches(" lost").split(' ').collect();
    let names = || words[1..].iter().map(ToString::to_string).collect();
    let nodes = || words[1..].iter().map(|word| node_settings(word)).collect();
    let name = || words[1].to_owned();
    match words[0] {
        "join" => Change::add(words[2..].iter().map(|word| node_settings(word)).collect(), Some(words[1])),
        "accept" => Change::AcceptLoss,
        "finish" => Change::FinishUpgrade,
        "rename" => Change::RenameDatacenter { name: name(), to: words[2].to_owned() },
        "close" => Change::RemoveDatacenter { name: name(), is_lost },
        "add" => Change::add(nodes(), None),
        "set" => Change::Set(nodes()),
        "remove" => Change::Remove { names: names(), is_lost },
        "replace" => Change::Replace { name: name(), with: node_settings(words[2]), is_lost },
        "undo" => Change::Undo,
        "force" => Change::Force(names()),
        "absent" => Change::MarkAbsent(name()),
        "create" => Change::CreateKeyspace { name: name(), edit: keyspace_edit(&words[2..]) },
        "alter" => Change::AlterKeyspace { name: name(), edit: keyspace_edit(&words[2..]) },
        "drop" => Change::DropKeyspace { name: name(), is_forced: words.contains(&"force") },
        _ => panic!("{command}"),
    }
}

/// `NAME[,capacity=C][,zone=Z][,addr=A]`.
fn node_settings(word: &str) -> NodeSettings {
    let value = |key| word.split(',').find_map(|part| part.strip_prefix(key)).map(str::to_owned);
    NodeSettings {
        name: word.split(',').next().unwrap().to_owned(),
        addr: value("addr="),
        capacity: value("capacity=").map(|text| text.parse::<f64>().unwrap().into()),
        zone: value("zone="),
    }
}

fn keyspace_edit(words: &[&str]) -> KeyspaceEdit {
    let mut edit = KeyspaceEdit::default();
    for (key, value) in words.iter().filter_map(|word| word.split_once('=')) {
        edit.set(key, value).unwrap();
    }
    edit
}

impl Topology {
    /// The topology after commands that are separated by `; `. Beside changes: `start` starts new members, `step` lets
    /// each node propose one step, `settle` does both until nothing is left to do.
    fn then(&self, commands: &str) -> Topology {
        commands.split_terminator("; ").fold(self.clone(), |topology, command| match command {
            "start" => topology.after_each(|now, node| {
                now.member(node)?.disk.is_none().then(|| Step::Admit { node, disk: disk(node) })
            }),
            "step" => topology.after_each(Topology::step_of),
            "settle" => {
                let next = topology.then("start; step");
                if next == topology { next } else { next.then("settle") }
            }
            _ => topology.plan(topology.epoch(), &change(command), Timestamp(77)).expect(command).1,
        })
    }

    fn after_each(&self, step_of: impl Fn(&Topology, NodeId) -> Option<Step>) -> Topology {
        self.members().iter().fold(self.clone(), |topology, member| {
            let Some(step) = step_of(&topology, member.node) else { return topology };
            let next = topology.after_decree(&topology.noting_losses(step.into(), |_| false)).unwrap();
            // A node that missed the step must accept its result.
            next.with_view(next.view().clone()).unwrap().with_entries(next.entries().clone())
        })
    }

    /// The step of `node` if pulls take no time: it ends its exchanges and begins a thousand.
    fn step_of(&self, node: NodeId) -> Option<Step> {
        let is_own =
            |(_, place): &(PlaceId, &Place)| place.exchange.iter().any(|it| it.pulling.contains(&node));
        let pulled: Vec<PlaceId> = self.misplaced().filter(is_own).map(|(id, _)| id).collect();
        let begun =
            self.misplaced().filter_map(|(id, place)| self.next_exchange(id, place, node).map(|_| id));
        let begun: Vec<PlaceId> = begun.take(1_000).collect();
        let moving = (pulled.len() + begun.len() > 0).then_some(Step::Move { node, pulled, begun });
        moving.or_else(|| self.may_leave(node).then_some(Step::Leave(node)))
    }
}
