//! Asks all replicas of a watch for changed keys, and judges whether their reports are complete.
//!
//! A replica that has purged a deletion can't report it, and says so: its report has a *gap* in that partition. A deletion is
//! purged only when every replica has it. So another replica closes the gap by vouching for the partition, in a pass that was
//! requested after the gap was known. If all replicas have the gap, the watch must be reset, unless they have just
//! [taken the partition over](super::handovers).
//!
//! The first pass of all sources is the *opening*. Its keys are read only below the *frontier*, up to which every source has
//! reported. So each key is read once, with all its reporters, and only a few pages are in memory at a time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_types::{Mono, NodeId, PartitionId, Token, TruncationMark, mutant};
use quorate_wire::{ChangedKeys, ChangesAsk, ChangesRequest, Position, Since, WatchQuery};

use super::context::WatchContext;
use super::handovers::Handovers;
use super::holders::Holders;
use super::moment::Moment;
use super::partitions::{Partitions, Scope};
use super::repeats::Unproven;
use super::source::Source;

/// How long a gap of a majority waits for the other replicas, if those are down.
const GAP_TIMEOUT: Duration = Duration::from_secs(5);
/// Short keys take this many times more memory while they wait than they count for in a page.
const PAGE_GROWTH: usize = 4;
const PAGE_BYTES_MIN: usize = 256;
const PAGE_BYTES_MAX: usize = 64 << 10;

/// What the first pass of a watch reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Opening {
    /// All keys.
    Listing,
    /// Nothing.
    Now,
    /// The changes after a cursor.
    Resumption,
}

/// How much room the watch has for further reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    Ample,
    /// Only for those without which it would make no progress.
    Scarce,
    None,
}

/// The state of the sources as a whole.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Health {
    /// Whether each partition has a majority of replicas that report it: during the opening at all, and later without a gap.
    pub(super) has_majority: bool,
    /// Whether such majorities have ever continued after their first pass.
    pub(super) has_followed: bool,
    /// Whether the opening has ever had to wait for a majority.
    has_waited: bool,
    /// When the watch must be reset for a gap that nobody can close.
    pub(super) reset_at: Option<Mono>,
}

/// All sources of one watch.
#[derive(Debug)]
pub(super) struct Sources {
    /// Ordered by node and shard.
    all: Vec<Source>,
    scope: Scope,
    holders: Arc<Holders>,
    handovers: Handovers,
    opening: Opening,
    /// Whether the opening still has keys to report or to read.
    is_opening: bool,
    /// `None` when all sources of the opening have ended their passes.
    frontier: Option<Token>,
    /// The number of requests so far, and what it was when the last gap was reported.
    requests: u64,
    last_gap: u64,
    /// The newest epoch among the answers.
    epoch: u64,
    health: Health,
    is_health_outdated: bool,
}

impl Sources {
    /// [`Self::follow_cluster`] must be called before anything is asked.
    pub(super) fn new(scope: Scope, opening: Opening, positions: &BTreeMap<NodeId, Position>) -> Sources {
        let source =
            |(node, position): (&NodeId, &Position)| Source::new(*node, PartitionId(0), Some(*position));
        Sources {
            all: positions.iter().map(source).collect(),
            scope,
            holders: Arc::default(),
            handovers: Handovers::default(),
            opening,
            is_opening: true,
            frontier: Some(Token(0)),
            requests: 0,
            last_gap: 0,
            epoch: 0,
            health: Health::default(),
            is_health_outdated: true,
        }
    }

    /// Begins again without positions. Request numbers are not used twice, so late answers find nothing.
    pub(super) fn restart(&mut self, cx: &mut WatchContext, opening: Opening) {
        self.close(cx);
        let holders = Arc::clone(&self.holders);
        *self = Sources { requests: self.requests, ..Sources::new(self.scope, opening, &BTreeMap::new()) };
        self.follow_cluster(cx, holders);
    }

    pub(super) fn close(&self, cx: &mut WatchContext) {
        self.all.iter().for_each(|source| source.send(cx, ChangesAsk::Close));
    }

    /// Adapts to the replicas, their numbers of shards, and which of them are alive.
    pub(super) fn follow_cluster(&mut self, cx: &mut WatchContext, holders: Arc<Holders>) {
        let (is_first, mut old) = (self.holders.all().is_empty(), std::mem::take(&mut self.all));
        for (node, _) in holders.nodes() {
            let known: Vec<Source> = old.extract_if(.., |source| source.node == node).collect();
            // Shard `i` has partition `i`, and the only partition of a key leads to its shard too.
            let shards = self.scope.partitions().take((cx.shards_of)(node).into());
            if !is_first && known.len() == shards.len() {
                self.all.extend(known);
                continue;
            }
            for partition in shards {
                let mut source = Source::new(node, partition, position_of(&known));
                source.is_opening = self.frontier == Some(Token(0));
                source.familiar = (!self.is_opening && known.is_empty()).then(Partitions::default);
                self.all.push(source);
            }
            old.extend(known);
        }
        for source in old {
            source.send(cx, ChangesAsk::Close);
        }
        for source in &mut self.all {
            if source.has_stream() && !cx.is_alive(source.node) {
                source.fail(cx);
            }
        }
        self.handovers.follow(cx, holders.moving(), &self.all);
        (self.holders, self.is_health_outdated) = (holders, true);
    }

    pub(super) fn on_link_lost(&mut self, cx: &mut WatchContext, node: NodeId) {
        self.all
            .iter_mut()
            .filter(|it| it.node == node && it.has_stream())
            .for_each(|source| source.fail(cx));
        self.is_health_outdated = true;
    }

    /// A key that `node` has reported was read without it, so its position must not advance.
    pub(super) fn rewind(&mut self, cx: &mut WatchContext, node: NodeId) {
        self.all.iter_mut().filter(|source| source.node == node).for_each(|source| source.rewind(cx));
        self.is_health_outdated = true;
    }

    /// The index of the source and the number of the request, if one with this stream and sequence number is in flight.
    pub(super) fn awaited(&self, stream: u32, sequence: u64) -> Option<(usize, u64)> {
        let awaited = |(index, source): (usize, &Source)| Some((index, source.awaited(stream, sequence)?));
        self.all.iter().enumerate().find_map(awaited)
    }

    /// Takes an answer, or a refusal if `page` is `None`. If the page was awaited, returns its sender, and the partitions of which
    /// it only [lists](super::repeats) the keys.
    pub(super) fn on_reply(
        &mut self,
        cx: &mut WatchContext,
        stream: u32,
        sequence: u64,
        page: Option<&ChangedKeys>,
    ) -> Option<(NodeId, Partitions)> {
        let (index, request) = self.awaited(stream, sequence)?;
        let source = &mut self.all[index];
        self.is_health_outdated |= source.passes() < 2 || page.is_none_or(|page| page.coverage.is_some());
        match page {
            None => source.fail(cx),
            Some(_) if self.is_opening && !source.is_opening => source.on_recovered(cx),
            Some(page) if source.has_changed_disk(page) => source.rewind(cx),
            Some(page) => {
                source.on_answered(page.position);
                self.handovers.note(cx.now.mono, source);
                self.record_gaps(cx, index, page);
                let listed = self.record_listed(cx, index, page);
                if self.all[index].on_page(request, page, self.scope) {
                    self.handovers.note(cx.now.mono, &self.all[index]);
                    self.close_gaps_by(index);
                    self.prove_repeats();
                }
                self.epoch = self.epoch.max(page.position.epoch);
                return Some((self.all[index].node, listed));
            }
        }
        None
    }

    fn record_gaps(&mut self, cx: &mut WatchContext, index: usize, page: &ChangedKeys) {
        let Some(coverage) = page.coverage.as_ref().filter(|coverage| !coverage.unvouched.is_empty()) else {
            return;
        };
        // A watcher without keys can't miss a deletion.
        if self.is_opening && self.opening != Opening::Resumption {
            return;
        }
        // In a partition that it has reported before, a source may also have a gap because it has lost data.
        let source = &mut self.all[index];
        let mut taken_over = source.new_among(&self.handovers.complete_for(cx, source));
        mutant!(watches::HandoverIgnored => taken_over = Partitions::default());
        let (gaps, opened) = (&mut source.gaps, self.scope.set_of(&coverage.unvouched).without(&taken_over));
        if opened.is_empty() {
            return;
        }
        gaps.partitions.add(&opened);
        gaps.reported =
            Moment { requests: self.requests, epoch: gaps.reported.epoch.max(page.position.epoch) };
        self.hurry(cx);
    }

    /// Has each source end its pass, and then make one more without waiting.
    fn hurry(&mut self, cx: &mut WatchContext) {
        self.last_gap = self.requests;
        self.all.iter_mut().for_each(|source| source.hurry(cx));
    }

    /// The partitions of the keys in `page` that are new to the source at `index`, unless these keys need events.
    fn record_listed(&mut self, cx: &WatchContext, index: usize, page: &ChangedKeys) -> Partitions {
        let source = &mut self.all[index];
        let may_list = !self.is_opening && page.coverage.is_some() && self.holders.majority() > 1;
        let Some(familiar) = source.familiar.as_ref().filter(|_| may_list) else {
            return Partitions::default();
        };
        let partitions: Vec<_> =
            page.keys.iter().map(|it| cx.topology.ring().token(&it.key).partition()).collect();
        let listed = self.scope.set_of(&partitions).without(familiar);
        source.unproven.listed.add(&listed);
        listed
    }

    /// Ends the wait of the unproven partitions that a majority has reported since their keys were read.
    fn prove_repeats(&mut self) {
        for index in 0..self.all.len() {
            let Unproven { ref read, read_by, .. } = self.all[index].unproven;
            if read.is_empty() {
                continue;
            }
            let since = |it: &Source| {
                if it.last_pass.follows(read_by) { it.current() } else { Partitions::default() }
            };
            let left = read.without(&self.holders.at_majority(|node| self.union_of(node, since)));
            (self.all[index].unproven.read, self.is_health_outdated) = (left, true);
            self.all[index].close_gaps(&Partitions::default());
        }
    }

    /// Has the sources with unproven partitions list them again, with events, if the others can't be a majority.
    fn give_up_proofs(&mut self, cx: &mut WatchContext) {
        let may_prove = |node| {
            let mut partitions =
                if self.is_up(cx, node) { self.holders.all().clone() } else { Partitions::default() };
            self.of_node(node).for_each(|source| partitions = source.sound_among(&partitions));
            partitions
        };
        if self.health.has_majority || self.holders.have_majority(may_prove) {
            return;
        }
        for source in self.all.iter_mut().filter(|source| !source.unproven.all().is_empty()) {
            source.familiar = None;
            source.rewind(cx);
        }
    }

    /// The source at `index` has ended a pass, which may close the gaps of others.
    fn close_gaps_by(&mut self, index: usize) {
        if self.all.iter().all(|source| source.gaps.partitions.is_empty()) {
            return;
        }
        let (pass, vouched) = (self.all[index].last_pass, self.all[index].current());
        for source in &mut self.all {
            let mut is_later = pass.follows(source.gaps.reported);
            mutant!(watches::EarlierAnswerVouches => is_later = true);
            if is_later {
                source.close_gaps(&vouched);
            }
        }
        self.is_health_outdated = true;
    }

    /// Ends overdue requests, and returns the state of the sources.
    pub(super) fn check(&mut self, cx: &mut WatchContext) -> Health {
        for source in &mut self.all {
            if source.on_time(cx.now.mono) {
                source.fail(cx);
                self.is_health_outdated = true;
            }
        }
        if std::mem::take(&mut self.is_health_outdated) {
            self.health.reset_at = self.reset_at(cx);
            if self.is_opening {
                self.check_opening(cx);
            } else {
                let have_majority = |passes| {
                    let current = |it: &Source| {
                        if it.passes() >= passes { it.current() } else { Partitions::default() }
                    };
                    self.holders.have_majority(|node| self.union_of(node, current))
                };
                let has_followed = self.health.has_followed || have_majority(2);
                self.health = Health { has_majority: have_majority(1), has_followed, ..self.health };
                self.give_up_proofs(cx);
            }
        }
        self.health
    }

    /// Lets the opening go on without the sources that are down, if enough others are left. A resumption does so in any case,
    /// because the sources that are up are not asked again before it ends, and would purge changes that they have not reported.
    fn check_opening(&mut self, cx: &mut WatchContext) {
        let if_up =
            |node| if self.is_up(cx, node) { self.holders.all().clone() } else { Partitions::default() };
        self.health.has_majority = self.holders.have_majority(if_up);
        self.health.has_waited |= !self.health.has_majority;
        let mut may_go_on = self.health.has_majority || self.is_resumed();
        mutant!(watches::ResumptionAwaitsMajority => may_go_on = self.health.has_majority);
        for source in self.all.iter_mut().filter(|source| may_go_on && source.is_opening) {
            if source.is_failing() || !cx.is_alive(source.node) {
                source.rewind(cx);
            }
        }
    }

    fn reset_at(&self, cx: &WatchContext) -> Option<Mono> {
        self.all.iter().find(|source| !source.gaps.partitions.is_empty())?;
        let gaps_of = |node| self.union_of(node, |source| source.gaps.partitions.clone());
        let mut of_all = self.holders.at_majority(gaps_of);
        let mut of_those_up = of_all.clone();
        for (node, held) in self.holders.nodes() {
            let may_vouch = held.without(&gaps_of(node));
            of_all = of_all.without(&may_vouch);
            if self.is_up(cx, node) {
                of_those_up = of_those_up.without(&may_vouch);
            }
        }
        if !of_all.is_empty() {
            return Some(cx.now.mono);
        }
        (!of_those_up.is_empty()).then(|| self.health.reset_at.unwrap_or(cx.now.mono + GAP_TIMEOUT))
    }

    /// Whether all replicas that are up, and at least a majority, have answered without the truncation `mark`.
    pub(super) fn lack_truncation(&self, cx: &WatchContext, mark: Option<TruncationMark>) -> bool {
        let is_up = |source: &&Source| cx.is_alive(source.node) && !source.is_failing();
        self.health.has_majority
            && self.all.iter().filter(is_up).all(|source| source.passes() > 0 && source.mark < mark)
    }

    fn of_node(&self, node: NodeId) -> impl Iterator<Item = &Source> {
        let first = self.all.partition_point(|source| source.node < node);
        self.all[first..].iter().take_while(move |source| source.node == node)
    }

    fn is_up(&self, cx: &WatchContext, node: NodeId) -> bool {
        cx.is_alive(node) && !self.of_node(node).any(Source::is_failing)
    }

    fn union_of(&self, node: NodeId, of_source: impl Fn(&Source) -> Partitions) -> Partitions {
        let mut union = Partitions::default();
        self.of_node(node).for_each(|source| union.add(&of_source(source)));
        union
    }

    /// Moves the frontier. Returns the start and the end of the tokens that it has passed.
    pub(super) fn advance_frontier(&mut self) -> Option<(Token, Option<Token>)> {
        let start = self.frontier?;
        self.frontier = self.all.iter().filter(|source| source.is_opening).map(Source::progress).min();
        Some((start, self.frontier))
    }

    /// All keys below the frontier have been read. That ends the opening if the frontier has passed them all.
    pub(super) fn on_keys_read(&mut self) {
        if self.is_opening && self.frontier.is_none() {
            (self.is_opening, self.is_health_outdated) = (false, true);
        }
    }

    /// Sends the next request to each source that has none in flight, as far as there is room for the answers.
    pub(super) fn ask(&mut self, cx: &mut WatchContext, query: &WatchQuery, room: Room) {
        let [first_page, later_page] = [cx.bytes_max.min(cx.bytes_assured), cx.bytes_max].map(|bytes| {
            (bytes / 2 / PAGE_GROWTH / self.all.len().max(1)).clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX) as u32
        });
        for source in self
            .all
            .iter_mut()
            .filter(|it| it.is_idle() && (it.is_opening == self.is_opening || it.is_failing()))
        {
            let is_needed = self.frontier.is_none_or(|frontier| source.progress() <= frontier);
            if !(room == Room::Ample || (room == Room::Scarce && is_needed)) || !cx.is_alive(source.node) {
                continue;
            }
            let mut since = match source.positions.reported {
                Some(position) => Since::Position(position),
                None if source.is_opening && self.opening == Opening::Now => Since::Now,
                None => Since::Beginning,
            };
            let is_listing = self.is_opening && self.opening == Opening::Listing;
            mutant!(watches::UnknownNodeFromNow if since == Since::Beginning && !is_listing => since = Since::Now);
            let wait = match source.passes() {
                _ if source.last_pass.requests <= self.last_gap => Duration::ZERO,
                // A node that has just started vouches only for positions after its first checkpoint.
                ..=3 => cx.wait / 8,
                _ => cx.wait,
            };
            let (keyspace, filter, wait_ms) = (query.keyspace, query.filter.clone(), wait.as_millis() as u32);
            let bytes_max = if source.is_within_pass() { later_page } else { first_page };
            self.requests += 1;
            let message =
                ChangesRequest { sequence: 0, keyspace, filter, since, page: None, bytes_max, wait_ms };
            source.ask(cx, self.requests, message);
        }
    }

    /// A batch of keys ends, so the positions so far hold once it is delivered.
    pub(super) fn end_batch(&mut self) {
        for source in &mut self.all {
            source.positions.of_batch = source.positions.vouched;
            source.unproven.end_batch();
        }
    }

    /// The keys of that batch have their events. Returns whether a position has changed.
    pub(super) fn on_batch_delivered(&mut self, cx: &mut WatchContext) -> bool {
        let (mut has_changed, mut needs_proof) = (false, false);
        for Source { positions, unproven, .. } in &mut self.all {
            needs_proof |= unproven.on_batch_read(Moment { requests: self.requests, epoch: self.epoch });
            has_changed |=
                std::mem::replace(&mut positions.delivered, positions.of_batch) != positions.of_batch;
        }
        if needs_proof {
            self.hurry(cx);
        }
        has_changed
    }

    /// The positions for a cursor.
    pub(super) fn positions(&self) -> BTreeMap<NodeId, Position> {
        let by_node = self.all.chunk_by(|a, b| a.node == b.node);
        by_node.filter_map(|shards| Some((shards[0].node, position_of(shards)?))).collect()
    }

    /// The memory that is reserved for the pages in flight.
    pub(super) fn reserved_bytes(&self) -> usize {
        PAGE_GROWTH * self.all.iter().map(Source::reserved_bytes).sum::<usize>()
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.all.iter().filter_map(Source::next_timer).chain(self.health.reset_at).min()
    }

    /// The opening, while it lasts.
    pub(super) fn opening(&self) -> Option<Opening> {
        self.is_opening.then_some(self.opening)
    }

    /// Whether the watcher can't have a key or a cursor yet.
    pub(super) fn is_at_start(&self) -> bool {
        self.frontier == Some(Token(0)) && !self.is_resumed()
    }

    /// The opening, if it has waited for a majority from its start until now. The first pages may be outdated by then.
    pub(super) fn delayed_opening(&self) -> Option<Opening> {
        self.opening().filter(|_| self.is_at_start() && self.health.has_waited && self.health.has_majority)
    }

    /// Whether the watch began with a cursor, and has not been reset.
    pub(super) fn is_resumed(&self) -> bool {
        self.opening == Opening::Resumption
    }

    /// Whether the watch began with a listing, and has not got beyond it.
    pub(super) fn has_only_listed(&self) -> bool {
        self.opening == Opening::Listing && !self.health.has_followed
    }

    pub(super) fn scope(&self) -> Scope {
        self.scope
    }

    pub(super) fn majority(&self) -> usize {
        self.holders.majority()
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }
}

/// The position that holds for all `shards` of a node.
fn position_of(shards: &[Source]) -> Option<Position> {
    shards.iter().try_fold(shards.first()?.positions.delivered?, |lowest, source| {
        let other = source.positions.delivered.filter(|it| it.has_disk_of(lowest))?;
        // The checkpoint must stay with the start that has published it.
        let earlier = std::cmp::min_by_key(lowest, other, |position| position.checkpoint);
        Some(Position { epoch: other.epoch.min(lowest.epoch), ..earlier })
    })
}
