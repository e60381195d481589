//! Every order of events over a chain of topologies: a replica of a partition is exchanged, back and forth, one disk is
//! lost, and all the while one value is written and read.
//!
//! One key, four nodes, n = 3. Placement, levels and fence are this crate's code; what nodes do with them (pulling from
//! all old replicas before an exchange ends, catching up before reads are answered) is modelled here.

use std::collections::BTreeMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use hashbrown::HashSet;
use quorate_types::{DiskId, NodeId, PartitionId};

use crate::mutants::{Mutant, with};
use crate::topology::Placed;
use crate::{Fence, Step, Topology};

const PARTITION: PartitionId = PartitionId(0);
const N: usize = 3;
/// Replica sets that the partition moves between, a bit for each node.
const SETS: [u8; 3] = [0b0111, 0b1110, 0b1101];

/// Any hash of a packed state.
#[derive(Default)]
struct Mixed(u64);

impl Hasher for Mixed {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("a state is one u64");
    }

    fn write_u64(&mut self, state: u64) {
        let mixed = (state ^ (state >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = mixed ^ (mixed >> 32);
    }
}

fn nodes(set: u8) -> Vec<NodeId> {
    (0..4).filter(|bit| set >> bit & 1 == 1).map(|bit| NodeId(bit + 1)).collect()
}

/// A chain of topologies, and the results of this crate's code for it.
struct Chain {
    topologies: Vec<Arc<Topology>>,
    /// Old and new set of the last one; 0: it is settled.
    last: (u8, u8),
    /// Of each: every node that holds or gets a copy.
    replicas: Vec<u8>,
    /// Of each: the sets of nodes that meet a level, as bits, by the number that it requires.
    met: Vec<[u16; 4]>,
    /// Of each, as the topology of a replica: the tags that it serves, as bits.
    admitted: Vec<u8>,
}

impl Chain {
    fn new(topologies: Vec<Arc<Topology>>, last: (u8, u8)) -> Chain {
        let bits =
            |place: crate::ReplicaSets<'_>| place.replicas().fold(0, |set, node| set | 1 << (node.0 - 1));
        let met = |topology: &Arc<Topology>| {
            let place = topology.replica_sets(PARTITION, N);
            let is_met = |required, set: u16| place.is_met(required, |node| set >> (node.0 - 1) & 1 == 1);
            [0, 1, 2, 3].map(|required| {
                (0..16).filter(|set| is_met(required, *set)).fold(0, |sets, set| sets | 1 << set)
            })
        };
        let mut fence = Fence::new(Arc::clone(&topologies[0]), topologies[0].ring().hash());
        let admitted = topologies.iter().map(|topology| {
            fence.advance(Arc::clone(topology));
            let is_admitted = |at: &usize| fence.admits(topologies[*at].tag(), PARTITION, N);
            (0..topologies.len()).filter(is_admitted).fold(0, |tags, at| tags | 1 << at)
        });
        Chain {
            admitted: admitted.collect(),
            replicas: topologies.iter().map(|topology| bits(topology.replica_sets(PARTITION, N))).collect(),
            met: topologies.iter().map(met).collect(),
            last,
            topologies,
        }
    }

    fn newest(&self) -> u8 {
        self.topologies.len() as u8 - 1
    }
}

/// What happened to a chain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Placed(u8, u8),
    Admitted(u8),
}

/// All chains that were reached, each once.
struct Chains {
    all: Vec<Chain>,
    after: BTreeMap<(u16, Change), u16>,
}

impl Chains {
    fn new() -> Chains {
        let first = Topology::of_ring(super::ring(4));
        let disks = first.members().iter().map(|member| (member.node, DiskId(u128::from(member.node.0))));
        let founded = first.after(&Step::Found { disks: disks.collect() }).expect("all members");
        let settled = placed(&founded, SETS[0], 0);
        Chains { all: vec![Chain::new(vec![Arc::new(settled)], (SETS[0], 0))], after: BTreeMap::new() }
    }

    fn after(&mut self, chain: u16, change: Change) -> u16 {
        if let Some(known) = self.after.get(&(chain, change)) {
            return *known;
        }
        let Chain { topologies, last, .. } = &self.all[usize::from(chain)];
        let newest = &topologies[topologies.len() - 1];
        let (next, last) = match change {
            Change::Placed(old, new) => (placed(newest, old, new), (old, new)),
            Change::Admitted(node) => {
                let step = Step::Admit { node: NodeId(u32::from(node) + 1), disk: DiskId(99) };
                (newest.after(&step).expect("a new disk"), *last)
            }
        };
        let topologies = topologies.iter().cloned().chain([Arc::new(next)]).collect();
        self.all.push(Chain::new(topologies, last));
        let number = self.all.len() as u16 - 1;
        self.after.insert((chain, change), number);
        number
    }
}

/// The next topology, in which the partition is on `old`, or on its way from there to `new`.
fn placed(topology: &Topology, old: u8, new: u8) -> Topology {
    let epoch = topology.epoch() + 1;
    let next = (new != 0).then(|| nodes(new));
    let places = BTreeMap::from([((PARTITION, N), Placed { since: epoch, replicas: nodes(old), next })]);
    Topology::assembled(epoch, Arc::clone(topology.ring()), topology.members().to_vec(), places)
}

/// A write or a read: not begun, under way by the topology `by`, or done.
#[derive(Clone, Copy, Default)]
struct Operation {
    phase: u8,
    by: u8,
    answered: u8,
    /// Of a read: it has seen the value.
    seen: u8,
}

#[derive(Clone, Copy, Default)]
struct State {
    chain: u16,
    /// The topology of each node.
    epochs: [u8; 4],
    /// Sets of nodes: which hold the value; from which the joining one has pulled; which lost their disk and have not
    /// caught up; from which that one has pulled.
    holders: u8,
    pulled: u8,
    behind: u8,
    caught_up: u8,
    is_disk_lost: u8,
    write: Operation,
    read: Operation,
}

impl State {
    fn packed(&self) -> u64 {
        let State { chain, epochs, holders, pulled, behind, caught_up, is_disk_lost, write, read } = self;
        let sets = [holders, pulled, behind, caught_up, &write.answered, &read.answered].map(|set| (*set, 4));
        let numbers =
            [write.by, read.by, epochs[0], epochs[1], epochs[2], epochs[3]].map(|number| (number, 3));
        let rest = [(write.phase, 2), (read.phase, 2), (read.seen, 1), (*is_disk_lost, 1)];
        let fields = sets.iter().chain(&numbers).chain(&rest);
        fields.fold(u64::from(*chain), |packed, (field, bits)| packed << bits | u64::from(*field))
    }
}

/// How many replicas reads and writes need, and how long chains get.
#[derive(Clone, Copy)]
struct Limits {
    read: usize,
    write: usize,
    changes: u8,
    losses: u8,
}

struct Search {
    limits: Limits,
    chains: Chains,
    seen: HashSet<u64, BuildHasherDefault<Mixed>>,
    open: Vec<State>,
}

/// The number of states, or `None` if a read misses an acknowledged write.
fn searched(limits: Limits, mutant: Option<Mutant>) -> Option<usize> {
    with(mutant, || {
        let mut search =
            Search { limits, chains: Chains::new(), seen: HashSet::default(), open: vec![State::default()] };
        while let Some(state) = search.open.pop() {
            search.change_places(state);
            search.lose_disk(state);
            (0..4).for_each(|node| search.follow(state, node));
            search.write(state);
            if !search.read(state) {
                return None;
            }
        }
        Some(search.seen.len())
    })
}

impl Search {
    fn push(&mut self, state: State) {
        if self.seen.insert(state.packed()) {
            self.open.push(state);
        }
    }

    fn chain(&self, state: &State) -> &Chain {
        &self.chains.all[usize::from(state.chain)]
    }

    fn change_places(&mut self, state: State) {
        let ((old, new), newest) = (self.chain(&state).last, self.chain(&state).newest());
        if newest >= self.limits.changes + state.is_disk_lost {
            return;
        }
        let exchanges = SETS.into_iter().filter(|set| (set & !old).is_power_of_two());
        let changes: Vec<Change> = match new {
            0 => exchanges.map(|set| Change::Placed(old, set)).collect(),
            // The exchange ends when all old replicas were read, and may be taken back at any time.
            _ if state.pulled & old == old => vec![Change::Placed(new, 0), Change::Placed(old, 0)],
            _ => vec![Change::Placed(old, 0)],
        };
        for change in changes {
            let chain = self.chains.after(state.chain, change);
            self.push(State { chain, pulled: 0, ..state });
        }
    }

    /// One disk is lost; its node comes back with another one, as a step that changes the places of its partitions.
    fn lose_disk(&mut self, state: State) {
        if state.is_disk_lost >= self.limits.losses {
            return;
        }
        for node in 0..4 {
            let chain = self.chain(&state);
            if chain.replicas[usize::from(state.epochs[node])] >> node & 1 == 0 {
                continue;
            }
            let (old, new) = chain.last;
            let is_joining = new & !old & 1 << node != 0;
            let is_behind = !is_joining && (old | new) & 1 << node != 0;
            let number = self.chains.after(state.chain, Change::Admitted(node as u8));
            let mut next = State { chain: number, is_disk_lost: 1, pulled: 0, caught_up: 0, ..state };
            next.holders &= !(1 << node);
            next.epochs[node] = self.chain(&next).newest();
            next.behind = u8::from(is_behind) << node;
            self.push(next);
        }
    }

    /// A node gets the next topology, or pulls the partition from another one.
    fn follow(&mut self, state: State, node: usize) {
        let chain = self.chain(&state);
        let (newest, (old, new)) = (chain.newest(), chain.last);
        let (epoch, bit) = (state.epochs[node], 1 << node);
        let replicas = chain.replicas[usize::from(epoch)];
        if epoch < newest {
            let mut next = state;
            next.epochs[node] += 1;
            let stays = chain.replicas[usize::from(epoch) + 1] & bit;
            next.holders &= !bit | stays;
            next.caught_up = if state.behind & bit == 0 { state.caught_up } else { 0 };
            next.behind &= !bit | stays;
            self.push(next);
        }
        for other in (0..4).filter(|other| *other != node && state.epochs[*other] == epoch) {
            let value = (state.holders >> other & 1) << node;
            let source = 1 << other;
            if new & !old & bit != 0 && epoch == newest && source & old & !state.pulled & !state.behind != 0 {
                self.push(State { holders: state.holders | value, pulled: state.pulled | source, ..state });
            }
            if state.behind & bit != 0 && source & replicas & !state.caught_up != 0 {
                let (holders, caught_up) = (state.holders | value, state.caught_up | source);
                let is_done = caught_up & replicas & !bit == replicas & !bit;
                let (behind, caught_up) = if is_done { (0, 0) } else { (state.behind, caught_up) };
                self.push(State { holders, behind, caught_up, ..state });
            }
        }
    }

    /// The nodes that may answer `operation`: chosen by its topology, and still so by their own.
    fn answering(&self, state: &State, operation: Operation) -> impl Iterator<Item = u8> + use<> {
        let chain = self.chain(state);
        let admits = |node: &u8| {
            chain.admitted[usize::from(state.epochs[usize::from(*node)])] >> operation.by & 1 == 1
        };
        let admitted = (0..4).filter(admits).fold(0, |set, node| set | 1 << node);
        let open = chain.replicas[usize::from(operation.by)] & !operation.answered & admitted;
        (0..4).filter(move |node| open >> node & 1 == 1)
    }

    fn is_met(&self, state: &State, operation: Operation, required: usize) -> bool {
        self.chain(state).met[usize::from(operation.by)][required] >> operation.answered & 1 == 1
    }

    fn write(&mut self, state: State) {
        let (write, newest) = (state.write, self.chain(&state).newest());
        if write.phase == 0 {
            (0..=newest).for_each(|by| {
                self.push(State { write: Operation { phase: 1, by, ..write }, ..state });
            });
        }
        if write.phase != 1 {
            return;
        }
        for node in self.answering(&state, write) {
            let write = Operation { answered: write.answered | 1 << node, ..write };
            let is_done = self.is_met(&state, write, self.limits.write);
            let write = if is_done { Operation { phase: 2, ..Operation::default() } } else { write };
            self.push(State { holders: state.holders | 1 << node, write, ..state });
        }
        if write.by < newest {
            self.push(State { write: Operation { by: write.by + 1, answered: 0, ..write }, ..state });
        }
    }

    /// Whether no read misses a write that was acknowledged before it began.
    fn read(&mut self, state: State) -> bool {
        let (read, newest) = (state.read, self.chain(&state).newest());
        // One that begins before the write is acknowledged may miss it.
        if read.phase == 0 && state.write.phase == 2 {
            (0..=newest).for_each(|by| {
                self.push(State { read: Operation { phase: 1, by, ..read }, ..state });
            });
        }
        if read.phase != 1 {
            return true;
        }
        for node in self.answering(&state, read).filter(|node| state.behind >> node & 1 == 0) {
            let seen = read.seen | (state.holders >> node & 1);
            let read = Operation { answered: read.answered | 1 << node, seen, ..read };
            let is_done = self.is_met(&state, read, self.limits.read);
            if is_done && read.seen == 0 {
                return false;
            }
            // A read that is done has no further part in it.
            if !is_done {
                self.push(State { read, ..state });
            }
        }
        if read.by < newest {
            let read = Operation { by: read.by + 1, answered: 0, seen: 0, ..read };
            self.push(State { read, ..state });
        }
        true
    }
}

fn limits((read, write): (usize, usize), changes: u8, losses: u8) -> Limits {
    Limits { read, write, changes, losses }
}

#[test]
fn no_read_misses_an_acknowledged_write_while_replicas_are_exchanged() {
    let states = [((2, 2), 3), ((1, 3), 2), ((3, 1), 2)]
        .map(|(levels, changes)| searched(limits(levels, changes, 0), None));
    assert_eq!(states, [Some(316_113), Some(17_391), Some(29_207)]);
}

#[test]
fn no_read_misses_an_acknowledged_write_while_a_replica_is_exchanged_and_a_disk_is_lost() {
    let states = [(2, 2), (1, 3)].map(|levels| searched(limits(levels, 1, 1), None));
    assert_eq!(states, [Some(280_733), Some(166_223)]);
}

#[test]
fn a_rule_of_places_that_is_dropped_shows_as_a_stale_read() {
    let bugs =
        [(Mutant::AdmittedUnnoticed, 0, 1), (Mutant::OlderServed, 2, 0), (Mutant::OneSetCounted, 2, 0)];
    for (mutant, changes, losses) in bugs {
        assert_eq!(searched(limits((2, 2), changes, losses), Some(mutant)), None, "{mutant:?}");
    }
}
