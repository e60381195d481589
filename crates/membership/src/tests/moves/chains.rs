//! Chains of real topologies, and tables of what they say about one partition. A set of nodes is a bit for each of n1 to n4.

use std::collections::BTreeMap;
use std::rc::Rc;

use quorate_types::{DiskId, NodeId, PartitionId};
use quorate_wire::PlaceId;

use crate::tests::{bucket, cluster, node};
use crate::{PartitionSet, Step, Topology};

pub(super) const NODES: usize = 4;
const PLACE: PlaceId = PlaceId { layout: 0, partition: PartitionId(0) };
const NEW_DISK: DiskId = DiskId(0);

fn nodes_where(holds: impl Fn(NodeId) -> bool) -> u8 {
    (0..NODES).filter(|at| holds(node(at + 1))).fold(0, |set, at| set | 1 << at)
}

/// The partition in one topology.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Epoch {
    /// The old and the new replicas; the same twice if it is settled.
    pub sets: [u8; 2],
    pub changed: u64,
    /// The old replicas that are not lost.
    pub sources: u8,
    pub pulling: u8,
    /// The nodes that would be behind with an empty disk.
    pub lacking: u8,
    /// The node whose second disk is registered.
    pub admitted: u8,
}

impl Epoch {
    fn of(topology: &Topology) -> Epoch {
        let (keyspace, partition) = (topology.keyspaces().next().unwrap(), PLACE.partition);
        let sets = keyspace.replica_sets(partition).sets();
        let sets: Vec<u8> = sets.map(|set| nodes_where(|node| set.contains(&node))).collect();
        Epoch {
            sets: [sets[0], sets[sets.len() - 1]],
            changed: keyspace.changed(partition),
            sources: sets[0] & nodes_where(|node| !topology.is_lost(node)),
            pulling: nodes_where(|node| keyspace.exchanges().any(|(_, one)| one.pulling.contains(&node))),
            lacking: nodes_where(|node| PartitionSet::held_by(node, topology).contains(partition)),
            admitted: nodes_where(|node| topology.member(node).is_some_and(|one| one.disk == Some(NEW_DISK))),
        }
    }

    pub fn holders(self) -> u8 {
        self.sets[0] | self.sets[1]
    }
}

/// What leads to the next topology: the operator's next command, or a step for a node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Command,
    Begin,
    Finish,
    Cancel,
    Admit,
}

#[derive(Clone, Default)]
pub(super) struct Chain {
    topologies: Vec<Rc<Topology>>,
    pub epochs: Vec<Epoch>,
    /// By the epoch of a replica and that of a request: the nodes that would serve it.
    pub serving: Vec<Vec<u8>>,
    /// How many commands were given.
    commands: usize,
    pub events: Vec<(Event, usize)>,
}

impl Chain {
    /// Appends `topology`, with all other partitions at their goal. It replaces the last one if requests and pulls can't
    /// tell the two apart.
    fn push(&mut self, topology: &Topology) {
        let mut view = topology.view().clone();
        view.layouts[0].places.retain(|partition, _| *partition == PLACE.partition);
        let topology = Topology::of_view(view, Some(topology.ring())).unwrap().then("start");
        let epoch = Epoch::of(&topology);
        if self.epochs.pop_if(|last| Epoch { pulling: epoch.pulling, ..*last } == epoch).is_some() {
            self.topologies.pop();
        }
        self.epochs.push(epoch);
        self.topologies.push(Rc::new(topology));
        let serving = |own: &Rc<Topology>| {
            let tags = self.topologies.iter().map(|sender| sender.tag());
            tags.map(|tag| nodes_where(|node| own.admits(tag, bucket(PLACE.partition), node).is_ok()))
                .collect()
        };
        self.serving = self.topologies.iter().map(serving).collect();
    }
}

/// The chains that a cluster of three can go through. The first is that of the founding.
pub(super) struct Chains {
    pub all: Vec<Rc<Chain>>,
    /// By chain, event and node: the next chain, if the event applies.
    pub next: Vec<[[Option<u16>; NODES]; 5]>,
}

impl Chains {
    /// All chains with these commands in their order, at most `depth` changes of the partition, and `disks` new disks.
    pub fn new(commands: &[&str], depth: usize, disks: u8) -> Chains {
        let mut first = Chain::default();
        first.push(&cluster(3));
        let mut chains = Chains { all: vec![Rc::new(first)], next: Vec::new() };
        let mut numbers = BTreeMap::new();
        while let Some(chain) = chains.all.get(chains.next.len()).cloned() {
            let mut number_after = |event, at| {
                let next = after(&chain, commands, event, at, disks)
                    .filter(|next| next.epochs.len() <= depth + 1)?;
                Some(*numbers.entry(signature(&next)).or_insert_with(|| {
                    chains.all.push(Rc::new(next));
                    u16::try_from(chains.all.len() - 1).unwrap()
                }))
            };
            let events = [Event::Command, Event::Begin, Event::Finish, Event::Cancel, Event::Admit];
            let next = events.map(|event| std::array::from_fn(|at| number_after(event, at)));
            chains.next.push(next);
        }
        chains
    }
}

/// The same for chains that differ only in the order of steps that did not change the partition.
fn signature(chain: &Chain) -> (usize, Vec<Vec<u8>>, Vec<[u8; 5]>) {
    let sets = |one: &Epoch| [one.sets[0], one.sets[1], one.sources, one.pulling, one.admitted];
    (chain.commands, chain.serving.clone(), chain.epochs.iter().map(sets).collect())
}

fn after(chain: &Chain, commands: &[&str], event: Event, at: usize, disks: u8) -> Option<Chain> {
    let (last, node, mut next) = (chain.topologies.last()?, node(at + 1), chain.clone());
    let topology = match event {
        Event::Command if at == 0 => {
            next.commands += 1;
            Ok(last.then(commands.get(chain.commands)?))
        }
        Event::Begin => last.after(&Step::Move { node, pulled: Vec::new(), begun: vec![PLACE] }),
        Event::Finish => last.after(&Step::Move { node, pulled: vec![PLACE], begun: Vec::new() }),
        Event::Cancel => last.after(&Step::Cancel(node)),
        Event::Admit if disks > 0 && chain.epochs.last()?.admitted == 0 => {
            last.after(&Step::Admit { node, disk: NEW_DISK })
        }
        Event::Command | Event::Admit => return None,
    };
    next.push(&topology.ok()?);
    next.events.push((event, at + 1));
    Some(next)
}
