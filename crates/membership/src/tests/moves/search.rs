//! Visits every state of four nodes, one write and one read over a tree of [`Chains`].

use std::hash::{BuildHasherDefault, Hasher};

use hashbrown::HashSet;
use quorate_types::Level;

use super::Rule;
use super::chains::{Chain, Chains, Event, NODES};

/// A request: the epoch that it was planned by, and the nodes that have answered.
#[derive(Clone, Copy, Debug, Default)]
struct Request {
    epoch: u8,
    answered: u8,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    chain: u16,
    /// The epoch of each node, as an index into the chain.
    epochs: [u8; NODES],
    /// From which nodes each has pulled since the partition last changed.
    pulled: [u8; NODES],
    have_value: u8,
    /// The node that has lost its disk, and the same while it has not caught up.
    wiped: u8,
    behind: u8,
    is_acknowledged: bool,
    /// The write until it is acknowledged; then a read, with the nodes that answered without the value.
    request: Request,
}

impl State {
    fn packed(&self) -> u64 {
        let mut packed = u64::from(self.chain) << 1 | u64::from(self.is_acknowledged);
        for at in 0..NODES {
            packed = packed << 7 | u64::from(self.epochs[at] << 4 | self.pulled[at]);
        }
        packed = packed << 7 | u64::from(self.request.epoch << 4 | self.request.answered);
        packed << 12 | u64::from(self.have_value) << 8 | u64::from(self.wiped << 4 | self.behind)
    }
}

/// A hash of a packed state.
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

struct Search<'a> {
    chains: &'a Chains,
    omitted: Option<Rule>,
    seen: HashSet<u64, BuildHasherDefault<Mixed>>,
    open: Vec<State>,
}

/// The number of states, or a description of one in which a read misses an acknowledged write.
pub(super) fn search(
    chains: &Chains,
    [read, write]: [Level; 2],
    omitted: Option<Rule>,
) -> Result<usize, String> {
    let mut search = Search { chains, omitted, seen: HashSet::default(), open: vec![State::default()] };
    let mut is_reached = vec![false; chains.all.len()];
    while let Some(state) = search.open.pop() {
        let chain = &chains.all[usize::from(state.chain)];
        is_reached[usize::from(state.chain)] = true;
        for at in 0..NODES {
            search.decide(chain, state, at);
            search.wipe(chain, state, at);
            search.follow(chain, state, at);
            search.pull(chain, state, at);
        }
        if !state.is_acknowledged {
            search.write(chain, state, write);
        } else if search.is_read_stale(chain, state, read) {
            return Err(format!("{state:?} after {:?}", chain.events));
        }
    }
    let unreached = chains.all.iter().zip(is_reached).find(|(_, is_reached)| !is_reached);
    assert!(unreached.is_none(), "the nodes never get to {:?}", unreached.map(|(chain, _)| &chain.events));
    Ok(search.seen.len())
}

fn each(set: u8) -> impl Iterator<Item = usize> {
    (0..NODES).filter(move |at| set >> at & 1 == 1)
}

/// Whether the topology of a node names its disk.
fn is_registered(chain: &Chain, state: &State, at: usize) -> bool {
    state.wiped & !chain.epochs[usize::from(state.epochs[at])].admitted & 1 << at == 0
}

/// The nodes that a request of `epoch` is sent to and that serve it.
fn serving(chain: &Chain, state: &State, epoch: u8) -> u8 {
    let mut serving = 0;
    for at in 0..NODES {
        if state.epochs[at] >= epoch || is_registered(chain, state, at) {
            serving |= chain.serving[usize::from(state.epochs[at])][usize::from(epoch)] & 1 << at;
        }
    }
    serving & chain.epochs[usize::from(epoch)].holders()
}

impl Search<'_> {
    fn push(&mut self, state: State) {
        if self.seen.insert(state.packed()) {
            self.open.push(state);
        }
    }

    fn omits(&self, rule: Rule) -> bool {
        self.omitted == Some(rule)
    }

    /// A step is decided. A node proposes only with the newest topology.
    fn decide(&mut self, chain: &Chain, state: State, at: usize) {
        let newest = chain.epochs.len() - 1;
        let is_current = usize::from(state.epochs[at]) == newest;
        let may_move = is_current && is_registered(chain, &state, at);
        let epoch = chain.epochs[newest];
        let missing = (epoch.sources & !state.pulled[at] & !(1 << at)).count_ones();
        let has_pulled = missing <= u32::from(self.omits(Rule::PullFromAll))
            || self.omits(Rule::PullBeforeFinish)
            || (self.omits(Rule::PullWhenShrinking) && epoch.sets[0] >> at & 1 == 1);
        let events = [
            (Event::Command, true),
            (Event::Cancel, true),
            (Event::Begin, may_move),
            (Event::Finish, may_move && has_pulled),
            (Event::Admit, is_current && !may_move),
        ];
        for (event, is_possible) in events {
            if is_possible && let Some(chain) = self.chains.next[usize::from(state.chain)][event as usize][at]
            {
                self.push(State { chain, ..state });
            }
        }
    }

    /// A node loses its disk, and starts with any of the topologies so far.
    fn wipe(&mut self, chain: &Chain, mut state: State, at: usize) {
        let has_spare_disk = self.chains.next[0][Event::Admit as usize][0].is_some();
        if state.wiped != 0 || !has_spare_disk {
            return;
        }
        (state.wiped, state.pulled[at]) = (1 << at, 0);
        state.have_value &= !state.wiped;
        for (number, epoch) in (0..).zip(&chain.epochs) {
            let lacking = if self.omits(Rule::BehindWhileGaining) { epoch.sets[0] } else { epoch.lacking };
            (state.epochs[at], state.behind) = (number, lacking & state.wiped);
            self.push(state);
        }
    }

    /// A node gets the next topology, and at once drops a copy that it should not have.
    fn follow(&mut self, chain: &Chain, mut state: State, at: usize) {
        let [old, new, ..] = chain.epochs[usize::from(state.epochs[at])..] else { return };
        let others = !(1 << at);
        if !is_registered(chain, &state, at) {
            state.behind = state.wiped;
        }
        if old.changed != new.changed {
            state.pulled[at] = 0;
        }
        state.epochs[at] += 1;
        state.behind &= others | new.lacking;
        state.have_value &= others | new.holders();
        self.push(state);
    }

    /// A node pulls from one replica, for an exchange or to catch up.
    fn pull(&mut self, chain: &Chain, state: State, at: usize) {
        let (own, epoch) = (1 << at, chain.epochs[usize::from(state.epochs[at])]);
        if (epoch.pulling | state.behind) & own == 0 || !is_registered(chain, &state, at) {
            return;
        }
        let missing = epoch.sources & !state.pulled[at] & !own;
        for source in each(missing & !state.behind & serving(chain, &state, state.epochs[at])) {
            if state.epochs[source] < state.epochs[at] && !self.omits(Rule::PullWaitsForEpoch) {
                continue;
            }
            let mut next = state;
            next.have_value |= (state.have_value >> source & 1) << at;
            next.pulled[at] |= 1 << source;
            if missing == 1 << source || self.omits(Rule::CatchUpFromAll) {
                next.behind &= !own;
            }
            self.push(next);
        }
    }

    fn is_met(&self, chain: &Chain, request: Request, level: Level) -> bool {
        let is_met = |set: u8| {
            let size = if self.omits(Rule::LevelBySetSize) { 3 } else { set.count_ones() as usize };
            (set & request.answered).count_ones() as usize >= level.required(size).unwrap()
        };
        let [old, new] = chain.epochs[usize::from(request.epoch)].sets;
        (is_met(old) || (old != new && self.omits(Rule::OldSetCounts)))
            && (is_met(new) || (old != new && self.omits(Rule::NewSetCounts)))
    }

    /// A replica acknowledges the write, or it is planned again.
    fn write(&mut self, chain: &Chain, state: State, level: Level) {
        let Request { epoch, answered } = state.request;
        for at in each(serving(chain, &state, epoch) & !answered) {
            let request = Request { epoch, answered: answered | 1 << at };
            let is_acknowledged = self.is_met(chain, request, level);
            let request = if is_acknowledged { Request::default() } else { request };
            self.push(State { have_value: state.have_value | 1 << at, is_acknowledged, request, ..state });
        }
        if usize::from(epoch) + 1 < chain.epochs.len() {
            let answered = if self.omits(Rule::ReplanningForgetsAcks) { answered } else { 0 };
            self.push(State { request: Request { epoch: epoch + 1, answered }, ..state });
        }
    }

    /// All replicas without the value answer the read, or it is planned again. An answer with the value can't make it stale.
    fn is_read_stale(&mut self, chain: &Chain, state: State, level: Level) -> bool {
        let Request { epoch, answered } = state.request;
        let refusing = if self.omits(Rule::BehindRefusesReads) { 0 } else { state.behind };
        let answered = answered | serving(chain, &state, epoch) & !state.have_value & !refusing;
        self.push(State { request: Request { epoch, answered }, ..state });
        if usize::from(epoch) + 1 < chain.epochs.len() {
            self.push(State { request: Request { epoch: epoch + 1, answered: 0 }, ..state });
        }
        self.is_met(chain, Request { epoch, answered }, level)
    }
}
