//! A cluster's agreement in one thread, from one seed: what arrives, what is lost and who fails is drawn.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_types::{DiskId, NodeId};
use quorate_wire::{Ballot, PeerMessage, Phase, Step, Vote};

use crate::{Agreement, Effect, Saved, Topology};

/// SplitMix64: the same numbers from the same seed, everywhere.
#[derive(Clone)]
pub(super) struct Random(pub u64);

impl Random {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }
}

#[derive(Clone)]
struct Node {
    agreement: Agreement,
    durable: Saved,
    /// Written and not yet durable: a crash keeps any number of the first.
    writing: VecDeque<(u64, Saved)>,
    /// What was durable once: a copy from which the disk may be restored.
    copy: Saved,
}

/// Which disks are lost.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Losses {
    /// One at a time, each admitted before the next: then every step must come about.
    OneByOne,
    /// Fewer than half of those that the newest topology names.
    Minority,
    /// All but one, at any moment.
    AllButOne,
}

#[derive(Clone)]
pub(super) struct World {
    random: Random,
    listed: Arc<Topology>,
    nodes: Vec<Node>,
    network: Vec<(NodeId, NodeId, PeerMessage)>,
    losses: Losses,
    /// The nodes on one side of a cut, as bits: messages between the sides wait.
    split: usize,
    /// Of the messages.
    lost_percent: usize,
    disks: u128,
    lost: BTreeSet<DiskId>,
    /// Every topology that was active on any node, by epoch.
    topologies: BTreeMap<u64, Arc<Topology>>,
    /// Steps that were proposed, by epoch and ballot, and who accepted them with which disk.
    proposals: BTreeMap<(u64, Ballot), (Step, BTreeMap<NodeId, DiskId>)>,
    /// Steps that enough members accepted.
    decided: BTreeMap<u64, Step>,
    pub(super) violation: Option<String>,
}

impl World {
    pub(super) fn new(seed: u64, listed: &Arc<Topology>, losses: Losses) -> World {
        let first = |at: usize| Saved::first(DiskId(at as u128 + 1), Arc::clone(listed));
        let nodes: Vec<Node> = (0..listed.members().len()).map(|at| new_node(at, first(at))).collect();
        let topologies = BTreeMap::from([(1, Arc::clone(nodes[0].agreement.topology()))]);
        let disks = nodes.len() as u128;
        let (mut random, listed, network) = (Random(seed), Arc::clone(listed), Vec::new());
        let lost_percent = [0, 2, 10][random.below(3)];
        let mut world = World {
            random,
            listed,
            nodes,
            network,
            losses,
            split: 0,
            lost_percent,
            disks,
            topologies,
            proposals: BTreeMap::new(),
            decided: BTreeMap::new(),
            violation: None,
            lost: BTreeSet::new(),
        };
        // Every other cluster is founded before anything fails.
        if seed.is_multiple_of(2) {
            world.settle();
        }
        world
    }

    /// A founded cluster in which a minority has lost its disks and has the topology.
    pub(super) fn with_lost_disks(listed: &Arc<Topology>) -> World {
        let mut world = World::new(0, listed, Losses::Minority);
        (0..world.nodes.len()).rev().for_each(|at| world.lose(at));
        world.deliver_all();
        world
    }

    /// From here on with the numbers of `seed`: all that is due is proposed at the same time, again and again, while nodes
    /// crash.
    pub(super) fn compete(mut self, seed: u64, events: usize) -> Option<String> {
        self.random = Random(seed);
        self.lost_percent = [5, 30, 60][self.random.below(3)];
        (0..self.nodes.len()).for_each(|at| self.act(at, Agreement::propose));
        for _ in 0..events {
            let at = self.random.below(self.nodes.len());
            match self.random.below(100) {
                0..50 => self.deliver_any(),
                50..90 => self.sync_any(),
                90..95 => self.act(at, Agreement::propose),
                95..97 => self.crash(at),
                97 => (0..self.nodes.len()).for_each(|at| self.crash(at)),
                98 => self.lose(at),
                _ => self.split = self.random.below(2) * self.random.below(64),
            }
        }
        self.settle();
        self.violation
    }

    /// One event of those that may happen at any time.
    pub(super) fn step(&mut self) {
        let at = self.random.below(self.nodes.len());
        match self.random.below(200) {
            0..104 => self.deliver_any(),
            104..181 => self.sync_any(),
            181..186 => self.act(at, Agreement::propose),
            186..189 => {
                let peer = id(self.random.below(self.nodes.len()));
                self.act(at, |agreement, out| agreement.on_peer(peer, out));
            }
            189..193 => self.crash(at),
            // The power fails everywhere.
            193 => (0..self.nodes.len()).for_each(|at| self.crash(at)),
            194..197 => self.split = self.random.below(2) * self.random.below(64),
            197 => self.nodes[at].copy = self.nodes[at].durable.clone(),
            _ => self.lose(at),
        }
    }

    /// Nothing fails any more: everything arrives, one node after the other proposes what is due.
    pub(super) fn settle(&mut self) {
        self.split = 0;
        for round in 0..8 * self.nodes.len() {
            let at = round % self.nodes.len();
            for peer in (0..self.nodes.len()).map(id) {
                self.act(at, |agreement, out| agreement.on_peer(peer, out));
            }
            self.act(at, Agreement::propose);
            self.deliver_all();
        }
    }

    fn deliver_all(&mut self) {
        while !self.network.is_empty() || self.nodes.iter().any(|node| !node.writing.is_empty()) {
            (0..self.nodes.len()).for_each(|at| self.sync(at));
            if !self.network.is_empty() {
                let (from, to, message) = self.network.remove(0);
                self.deliver(from, to, message);
            }
        }
    }

    /// The epoch that all nodes have, if it is founded, one, and names all their disks.
    pub(super) fn agreed(&self) -> Option<u64> {
        let first = self.nodes[0].durable.topology.epoch();
        let is_whole = |node: &Node| {
            let Saved { disk, topology, .. } = &node.durable;
            let recorded = topology.member(node.agreement.node()).and_then(|member| member.disk);
            topology.epoch() == first && recorded == Some(*disk) && node.agreement.disk() == *disk
        };
        self.nodes.iter().all(is_whole).then_some(first)
    }

    fn deliver_any(&mut self) {
        if self.network.is_empty() {
            return;
        }
        let at = self.random.below(self.network.len());
        let (from, to, _) = &self.network[at];
        if (self.split >> from.0 ^ self.split >> to.0) & 1 == 1 {
            return;
        }
        match self.random.below(100) {
            lot if lot < self.lost_percent => drop(self.network.swap_remove(at)),
            90.. => {
                let (from, to, message) = self.network[at].clone();
                self.deliver(from, to, message);
            }
            _ => {
                let (from, to, message) = self.network.swap_remove(at);
                self.deliver(from, to, message);
            }
        }
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, message: PeerMessage) {
        self.act(to.0 as usize - 1, |agreement, out| agreement.on_message(from, message, out));
    }

    fn sync_any(&mut self) {
        let waits = |at: &usize| !self.nodes[*at].writing.is_empty();
        let waiting: Vec<usize> = (0..self.nodes.len()).filter(waits).collect();
        if !waiting.is_empty() {
            let at = waiting[self.random.below(waiting.len())];
            self.sync(at);
        }
    }

    /// The oldest write of this node's file is durable.
    fn sync(&mut self, at: usize) {
        if let Some((number, state)) = self.nodes[at].writing.pop_front() {
            self.nodes[at].durable = state;
            self.act(at, |agreement, out| agreement.on_persisted(number, out));
        }
    }

    fn crash(&mut self, at: usize) {
        let kept = self.random.below(self.nodes[at].writing.len() + 1);
        let node = &mut self.nodes[at];
        if let Some((_, state)) = node.writing.drain(..kept).next_back() {
            node.durable = state;
        }
        self.start(at);
    }

    /// The node loses its disk: an empty one takes its place, or an older copy of it.
    fn lose(&mut self, at: usize) {
        if self.may_lose(at) {
            self.replace_disk(at);
        }
    }

    /// Empty disks take the place of all but that of the first node.
    pub(super) fn lose_all_but_the_first(&mut self) {
        (1..self.nodes.len()).for_each(|at| self.replace_disk(at));
    }

    fn replace_disk(&mut self, at: usize) {
        let lost = self.nodes[at].durable.disk;
        self.lost.insert(lost);
        let fresh = self.fresh_disk();
        let empty = Saved::first(fresh, Arc::clone(&self.listed));
        let node = &mut self.nodes[at];
        node.durable = if self.random.below(2) == 0 { empty } else { node.copy.clone() };
        self.start(at);
    }

    fn fresh_disk(&mut self) -> DiskId {
        self.disks += 1;
        DiskId(self.disks)
    }

    /// The node starts with what is on its disk. It listens until it is known whether that is an older copy.
    fn start(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.writing.clear();
        node.agreement = Agreement::new(id(at), node.durable.clone());
        let is_lost = self.lost.contains(&node.durable.disk);
        self.act(at, Agreement::propose);
        if is_lost {
            let fresh = self.fresh_disk();
            self.act(at, |agreement, out| agreement.on_disk_lost(fresh, out));
        } else {
            self.nodes[at].agreement.on_disk_verified();
        }
        for peer in (0..self.nodes.len()).map(id) {
            self.act(at, |agreement, out| agreement.on_peer(peer, out));
        }
    }

    fn may_lose(&mut self, at: usize) -> bool {
        match self.losses {
            Losses::OneByOne => self.agreed().is_some(),
            Losses::Minority => {
                let lost = (0..self.nodes.len()).filter(|other| *other != at && self.is_unrecorded(*other));
                lost.count() + 1 < self.nodes.len().div_ceil(2)
            }
            // The first node keeps its disk.
            Losses::AllButOne => at > 0 && self.random.below(4) == 0,
        }
    }

    /// Whether this node has another disk than the newest topology names, as all have before the founding.
    fn is_unrecorded(&self, at: usize) -> bool {
        let newest = self.topologies.last_key_value().map(|(_, topology)| topology);
        newest.and_then(|topology| topology.member(id(at))?.disk) != Some(self.nodes[at].agreement.disk())
    }

    fn act(&mut self, at: usize, event: impl FnOnce(&mut Agreement, &mut Vec<Effect>)) {
        let mut effects = Vec::new();
        event(&mut self.nodes[at].agreement, &mut effects);
        for effect in effects {
            match effect {
                Effect::Persist { number, state } => self.nodes[at].writing.push_back((number, state)),
                Effect::Send { to, message } => {
                    self.check_vote(id(at), &message);
                    self.network.push((id(at), to, message));
                }
                Effect::Decided(topology) => self.check_topology(id(at), &topology),
                Effect::Refused { peer, why } => {
                    self.violated(format!("T1: {} refuses {peer}: {why}", id(at)));
                }
            }
        }
    }

    /// T1: no two nodes ever hold different topologies of one epoch.
    fn check_topology(&mut self, node: NodeId, topology: &Arc<Topology>) {
        if !self.topologies.contains_key(&topology.epoch()) {
            self.check_votes(topology.epoch());
        }
        let known = self.topologies.entry(topology.epoch()).or_insert_with(|| Arc::clone(topology));
        if known != topology {
            let what = format!("T1: {node} holds {:?}, another {:?}", topology.members(), known.members());
            self.violated(what);
        }
    }

    /// T4: a majority of the recorded disks has accepted a step to `epoch`, or every member has.
    fn check_votes(&mut self, epoch: u64) {
        let Some(before) = self.topologies.get(&(epoch - 1)) else { return };
        let is_enough = |by: &BTreeMap<NodeId, DiskId>| {
            let recorded =
                before.members().iter().filter(|member| by.get(&member.node) == member.disk.as_ref());
            by.len() == self.nodes.len() || (before.is_founded() && recorded.count() > self.nodes.len() / 2)
        };
        // What a proposer votes stays inside it.
        let votes =
            self.proposals.iter().filter(|((of, _), _)| *of == epoch).map(|((_, ballot), (_, by))| {
                by.iter().map(|(node, disk)| (*node, *disk)).chain([(ballot.node, ballot.disk)]).collect()
            });
        if !votes.into_iter().any(|by| is_enough(&by)) {
            self.violated(format!("T4: epoch {epoch} was decided without a majority of the recorded disks"));
        }
    }

    fn check_vote(&mut self, node: NodeId, message: &PeerMessage) {
        let PeerMessage::Vote(vote) = message else { return };
        let Vote { epoch, ballot, disk, ref phase, .. } = **vote;
        match phase {
            Phase::Accept { step } => {
                drop(self.proposals.insert((epoch, ballot), (step.step.clone(), BTreeMap::new())));
            }
            Phase::Accepted => self.check_accepted((node, disk), (epoch, ballot)),
            Phase::Promise { .. } | Phase::Prepare | Phase::Nack { .. } => {}
        }
    }

    /// T1 before any node has the decision: a majority of recorded disks that accepted one ballot has decided.
    fn check_accepted(&mut self, (node, disk): (NodeId, DiskId), (epoch, ballot): (u64, Ballot)) {
        let Some((step, by)) = self.proposals.get_mut(&(epoch, ballot)) else { return };
        by.insert(node, disk);
        let Some(before) = self.topologies.get(&(epoch - 1)).filter(|before| before.is_founded()) else {
            return;
        };
        let recorded = before.members().iter().filter(|member| by.get(&member.node) == member.disk.as_ref());
        if recorded.count() <= self.nodes.len() / 2 {
            return;
        }
        let (step, known) = (step.clone(), self.decided.entry(epoch).or_insert_with(|| step.clone()).clone());
        if step != known {
            self.violated(format!("T1: {known:?} and {step:?} were both decided for epoch {epoch}"));
        }
    }

    fn violated(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }
}

fn id(at: usize) -> NodeId {
    NodeId(at as u32 + 1)
}

fn new_node(at: usize, durable: Saved) -> Node {
    let mut agreement = Agreement::new(id(at), durable.clone());
    agreement.on_disk_verified();
    Node { agreement, copy: durable.clone(), durable, writing: VecDeque::new() }
}
