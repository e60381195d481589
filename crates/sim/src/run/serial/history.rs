//! Judges what the clients of a serial keyspace have seen:
//!
//! - J1: all requests and backups have one order that agrees with their times, and in which the [`Model`] gives their replies. A
//!   refused request has no effect, and a key with an expiry may be missing at any time;
//! - J5: without faults, no client stays blocked for two seconds on a key that has elements.
//!
//! Little must be searched. Acknowledged writes must be in the order of their versions, and a read takes the first place that
//! explains it. Only a write with an unknown outcome has a choice, and it must not run after a later write through the same node.
//! Two hints narrow that choice; a wrong one could report a violation, but never hide one. Each transaction appends its id to the key
//! [`ORDER`], so later replies show where it has run. And the journals show which commits had requests of which node, and when.
//!
//! Source: Lowe, Testing for Linearizability (2017).

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::time::Duration;

use quorate_types::{Mono, Timestamp, Version};
use xxhash_rust::xxh3::Xxh3;

use super::evictions::is_on_pages;
use super::expiries::is_on_pair;
use super::model::Model;
use super::workload::{ORDER, Program};
use crate::plan::SerialExpect;

/// The limit of J5 within one data centre.
pub(super) const WAKE_WITHIN: Duration = Duration::from_secs(2);
/// The search gives up after it has tried so many writes.
const STEPS_MAX: usize = 500_000;
/// How long after its end a write with an unknown outcome is looked for in commits. Each search that fails is repeated with the
/// next time, because most such writes run at once or never, and the number of choices grows fast with this time.
const DELAYS: [Duration; 3] = [Duration::from_millis(100), Duration::from_secs(2), Duration::MAX];
/// So many of a node's last uncertain writes are looked for at any delay, because they arrive when it is no longer cut off.
const LAST_WRITES: usize = 4;
/// Longer commands and replies are cut in reports.
const TEXT_BYTES_MAX: usize = 160;

/// A time, with a number that orders the events of one instant.
pub(in crate::run) type Moment = (Mono, u64);
/// The end of a request that is never answered.
pub(in crate::run) const NEVER: Moment = (Mono(u64::MAX), 0);
const ALWAYS: Range<Mono> = Mono(0)..Mono(u64::MAX);

/// How many requests may have written and when a node first logged that, by the timestamp of their commit and their node.
pub(super) type Commits = BTreeMap<(Timestamp, usize), (usize, Mono)>;

/// A request, and what became of it.
pub(super) struct Operation {
    pub id: u64,
    pub by: usize,
    pub program: Program,
    pub sent: Moment,
    /// When it was answered, its client disconnected, or its node stopped.
    pub ended: Moment,
    pub outcome: Outcome,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Unknown,
    /// Its reply says that nothing was written.
    NotRun,
    /// Its replies, and its version if it has written.
    Ran(Vec<String>, Option<Version>),
}

impl Operation {
    /// Runs it on `model`. The error describes the first reply that differs.
    fn run(&self, model: &mut Model) -> Result<(), String> {
        let Program { commands, watched, kept, .. } = &self.program;
        let replies = if let Outcome::Ran(replies, _) = &self.outcome { &replies[..] } else { &[] };
        let watched = watched.iter().chain(kept).map(|(command, reply)| (command, Some(reply)));
        let own = commands.iter().enumerate().map(|(at, command)| (command, replies.get(at)));
        for (command, reply) in
            watched.chain(own).filter(|(command, _)| !is_on_pair(command) && !is_on_pages(command))
        {
            let (expected, if_expired) = model.run(command);
            if let Some(reply) = reply.filter(|it| **it != expected && Some(*it) != if_expired.as_ref()) {
                let same = reply.bytes().zip(expected.bytes()).take_while(|(a, b)| a == b).count();
                let from = same.saturating_sub(TEXT_BYTES_MAX / 4);
                let [command, reply, expected] = [command, &reply[from..], &expected[from..]];
                return Err(format!(
                    "`{command:.TEXT_BYTES_MAX$}` got `{reply:.TEXT_BYTES_MAX$}` instead of `{expected:.TEXT_BYTES_MAX$}`"
                ));
            }
        }
        Ok(())
    }

    /// Checks that it gets its replies in `model` without changing it.
    fn read(&self, model: &Model) -> Result<(), String> {
        let mut after = model.clone();
        self.run(&mut after)?;
        if after == *model { Ok(()) } else { Err("it would have written".to_owned()) }
    }

    /// Whether it writes a value or an element that begins with its id.
    fn writes_its_id(&self) -> bool {
        let mut words = self.program.commands.iter().flat_map(|command| command.split(' '));
        words.any(|word| leading_number(word) == Some(self.id))
    }

    fn version(&self) -> Option<Version> {
        if let Outcome::Ran(_, version) = self.outcome { version } else { None }
    }
}

/// A write with an unknown outcome.
#[derive(Clone)]
struct Uncertain<'a> {
    operation: &'a Operation,
    /// The length of [`ORDER`] before it, if a reply has shown it there.
    position: Option<usize>,
    /// It can't follow more acknowledged writes than these.
    writes_max: usize,
}

/// The beginning of an order.
#[derive(Clone, Default)]
struct Prefix {
    model: Model,
    /// How many answered requests it has placed or made `open`.
    admitted: usize,
    /// The answered requests that may come next, because all that ended before they began are placed.
    open: Vec<usize>,
    /// How many acknowledged writes it has.
    writes: usize,
    /// The uncertain writes that it has, each with its commit.
    used: BTreeMap<usize, (Timestamp, usize)>,
    /// How many ways to continue it have been tried: first each uncertain write, then the next acknowledged one.
    tried: usize,
}

struct Search<'a> {
    /// In the order in which they were sent.
    answered: Vec<&'a Operation>,
    /// The indexes of the writes among them, in the order of their versions.
    writes: Vec<usize>,
    uncertain: Vec<Uncertain<'a>>,
    /// The requests in commits that no acknowledged write accounts for.
    unexplained: Commits,
    /// One of [`DELAYS`].
    delay_max: Duration,
}

/// Checks J1, and J5 within the times that are `calm`. Returns how many writes with an unknown outcome have run.
pub(super) fn check(
    operations: &[Operation],
    commits: &Commits,
    calm: &[Range<Mono>],
    wake_within: Duration,
) -> Result<usize, String> {
    // Most unknown writes whose values nobody has read have never run, and their combinations can exhaust the search. So it first
    // does without them. An order that it finds that way is valid for all requests.
    let mut search = Search::new(operations, commits.clone());
    let (all, read) = (search.uncertain.clone(), numbers_in_replies(&search.answered));
    search.uncertain.retain(|it| !it.operation.writes_its_id() || read.contains(&it.operation.id));
    let mut order = search.find_order();
    search.uncertain = all;
    for delay_max in DELAYS {
        search.delay_max = delay_max;
        order = order.or_else(|_| search.find_order());
    }
    let order = order?;
    let end = search.answered.last().map_or(Mono(0), |last| last.sent.0);
    // A state lasts from the acknowledgement of its last write to that of the next.
    let acknowledged =
        |writes: usize| search.writes.get(writes).map_or(end, |at| search.answered[*at].ended.0);
    let states: Vec<_> = order.iter().map(|prefix| (&prefix.model, acknowledged(prefix.writes))).collect();
    operations.iter().try_for_each(|operation| check_waiting(operation, &states, calm, wake_within))?;
    Ok(order.last().map_or(0, |whole| whole.used.len()))
}

/// J5 for one request, or J8 if it expects to be served. Each state has the time of its end.
fn check_waiting(
    waiter: &Operation,
    states: &[(&Model, Mono)],
    calm: &[Range<Mono>],
    wake_within: Duration,
) -> Result<(), String> {
    let (rule, limit, calm) = match waiter.program.expect {
        Some(SerialExpect::ServedWithinMs(ms)) => {
            ("J8", Duration::from_millis(ms), std::slice::from_ref(&ALWAYS))
        }
        _ => ("J5", wake_within, calm),
    };
    for key in waiter.program.awaited_keys() {
        let mut since = waiter.sent.0;
        for &(model, until) in states {
            let is_late = |calm: &Range<Mono>| {
                until.min(calm.end).min(waiter.ended.0).since(since.max(calm.start)) > limit
            };
            if !model.has_elements(key) {
                since = since.max(until);
            } else if calm.iter().any(is_late) {
                let Operation { id, by, .. } = waiter;
                return Err(format!("#{id} stays blocked at n{by} though {key} has elements ({rule})"));
            }
        }
    }
    Ok(())
}

impl<'a> Search<'a> {
    fn new(operations: &'a [Operation], mut unexplained: Commits) -> Search<'a> {
        let mut answered: Vec<_> =
            operations.iter().filter(|it| matches!(it.outcome, Outcome::Ran(..))).collect();
        answered.sort_by_key(|operation| operation.sent);
        let mut writes: Vec<usize> =
            (0..answered.len()).filter(|at| answered[*at].version().is_some()).collect();
        writes.sort_by_key(|at| answered[*at].version());
        for commit in answered.iter().filter_map(|it| Some((it.version()?.timestamp, it.by))) {
            unexplained.entry(commit).and_modify(|(count, _)| *count = count.saturating_sub(1));
        }
        unexplained.retain(|_, (count, _)| *count > 0);
        let positions = positions_in_order(&answered);
        let may_flush = operations.iter().any(|it| it.program.is_flush() && it.outcome != Outcome::NotRun);
        let uncertain = operations
            .iter()
            .filter(|it| it.outcome == Outcome::Unknown && it.program.may_write() && !it.program.is_aborted())
            .filter_map(|operation| {
                let position = positions.get(&operation.id).copied();
                // The last read lists all transactions since the last flush, and only transactions use the key of bursts.
                let is_irrelevant =
                    operation.program.is_burst || (operation.program.is_listed() && !may_flush);
                let is_later =
                    |at: &usize| answered[*at].by == operation.by && answered[*at].sent > operation.ended;
                let writes_max = writes.iter().position(is_later).unwrap_or(writes.len());
                let uncertain = Uncertain { operation, position, writes_max };
                (position.is_some() || !is_irrelevant).then_some(uncertain)
            });
        Search { uncertain: uncertain.collect(), answered, writes, unexplained, delay_max: Duration::MAX }
    }

    /// All prefixes of a valid order, or why the longest prefix can't be continued.
    fn find_order(&self) -> Result<Vec<Prefix>, String> {
        let first = self.with_reads(Prefix::default());
        let (mut longest, mut path, mut seen) = (first.clone(), vec![first], BTreeSet::new());
        while let Some(prefix) = path.last_mut() {
            if prefix.open.is_empty() {
                return Ok(path);
            }
            if seen.len() > STEPS_MAX {
                return Err(format!("no order was found in {STEPS_MAX} steps; {}", self.explain(&longest)));
            }
            prefix.tried += 1;
            let next = match prefix.tried - 1 {
                choice if choice < self.uncertain.len() => self.with_uncertain(prefix, choice),
                choice if choice == self.uncertain.len() => self.with_next_write(prefix),
                _ => {
                    path.pop();
                    continue;
                }
            };
            let Some(next) = next.map(|next| self.with_reads(next)) else { continue };
            if next.placed() > longest.placed() {
                longest = next.clone();
            }
            if seen.insert(self.fingerprint(&next)) {
                path.push(next);
            }
        }
        Err(self.explain(&longest))
    }

    /// Identifies all that the continuations of `prefix` depend on.
    fn fingerprint(&self, prefix: &Prefix) -> u64 {
        let mut hasher = Xxh3::new();
        (&prefix.model, prefix.admitted, &prefix.open).hash(&mut hasher);
        let still_possible = prefix.used.keys().filter(|at| prefix.writes <= self.uncertain[**at].writes_max);
        still_possible.for_each(|at| at.hash(&mut hasher));
        let last = self.commit_time(prefix.writes.checked_sub(1));
        let mut commits: Vec<_> = prefix.used.values().filter(|(time, _)| Some(*time) >= last).collect();
        commits.sort_unstable();
        commits.hash(&mut hasher);
        hasher.finish()
    }

    /// Whether `operation` was sent before all requests that are not placed yet have ended.
    fn may_follow(&self, prefix: &Prefix, operation: &Operation) -> bool {
        prefix.open.iter().all(|at| operation.sent < self.answered[*at].ended)
    }

    /// Places each read that the present state explains. It changes nothing, so no other place could be better.
    fn with_reads(&self, mut prefix: Prefix) -> Prefix {
        let is_explained = |at: usize, model: &Model| {
            self.answered[at].version().is_none() && self.answered[at].read(model).is_ok()
        };
        prefix.open.retain(|at| !is_explained(*at, &prefix.model));
        while self.answered.get(prefix.admitted).is_some_and(|next| self.may_follow(&prefix, next)) {
            if !is_explained(prefix.admitted, &prefix.model) {
                prefix.open.push(prefix.admitted);
            }
            prefix.admitted += 1;
        }
        Prefix { tried: 0, ..prefix }
    }

    fn with_next_write(&self, prefix: &Prefix) -> Option<Prefix> {
        let write = self.writes.get(prefix.writes)?;
        let place = prefix.open.iter().position(|at| at == write)?;
        let mut next = Prefix { writes: prefix.writes + 1, ..prefix.clone() };
        next.open.remove(place);
        self.answered[*write].run(&mut next.model).ok().map(|()| next)
    }

    fn with_uncertain(&self, prefix: &Prefix, index: usize) -> Option<Prefix> {
        let Uncertain { operation, position, writes_max } = self.uncertain[index];
        if prefix.writes > writes_max
            || prefix.used.contains_key(&index)
            || position.is_some_and(|position| position != prefix.model.text_len(ORDER))
            || !self.may_follow(prefix, operation)
        {
            return None;
        }
        let commit = self.next_commit(prefix, index)?;
        let mut next = prefix.clone();
        next.used.insert(index, commit);
        (operation.run(&mut next.model).is_ok() && next.model != prefix.model).then_some(next)
    }

    /// The timestamp of the acknowledged write at this place, if there is one.
    fn commit_time(&self, place: Option<usize>) -> Option<Timestamp> {
        Some(self.answered[*self.writes.get(place?)?].version()?.timestamp)
    }

    /// The first commit between `prefix` and the next acknowledged write that has a further request which may be the uncertain
    /// write at `index`.
    fn next_commit(&self, prefix: &Prefix, index: usize) -> Option<(Timestamp, usize)> {
        let operation = self.uncertain[index].operation;
        let uncertain = prefix.used.values().map(|(time, _)| *time).max();
        let from = self.commit_time(prefix.writes.checked_sub(1)).max(uncertain).unwrap_or_default();
        let until = self.commit_time(Some(prefix.writes)).unwrap_or(Timestamp(u64::MAX));
        let mut between = self.unexplained.range((from, 0)..=(until, usize::MAX));
        let taken = |commit| prefix.used.values().filter(|it| *it == commit).count();
        let is_among_last = |logged: Mono| {
            let since = self.uncertain[index..].iter().take_while(|it| it.operation.sent.0 <= logged);
            since.filter(|it| it.operation.by == operation.by).nth(LAST_WRITES).is_none()
        };
        let is_in_time = |logged: Mono| {
            operation.sent.0 <= logged
                && (logged.since(operation.ended.0) <= self.delay_max || is_among_last(logged))
        };
        between.find_map(|(commit, (count, logged))| {
            (commit.1 == operation.by && taken(commit) < *count && is_in_time(*logged)).then_some(*commit)
        })
    }

    /// Describes the request that ends first among those that can't follow `prefix`, and the next write.
    fn explain(&self, prefix: &Prefix) -> String {
        let first = prefix.open.iter().min_by_key(|at| self.answered[**at].ended);
        let stuck: BTreeSet<_> = first.into_iter().chain(self.writes.get(prefix.writes)).collect();
        let reasons = stuck.into_iter().map(|at| {
            let operation @ Operation { id, by, sent, ended, .. } = self.answered[*at];
            let why = match operation.version() {
                _ if !prefix.open.contains(at) => Err("it has the next version, but began later".to_owned()),
                Some(_) => operation.run(&mut prefix.model.clone()),
                None => operation.read(&prefix.model),
            };
            let why = why.err().unwrap_or_else(|| "it is not wrong by itself".to_owned());
            format!("#{id} through n{by} ({} to {} ms): {why}", sent.0.0 / 1_000_000, ended.0.0 / 1_000_000)
        });
        format!("the requests are not linearizable (J1): {}", reasons.collect::<Vec<_>>().join("; "))
    }
}

impl Prefix {
    fn placed(&self) -> usize {
        self.admitted - self.open.len()
    }
}

fn leading_number(word: &str) -> Option<u64> {
    word.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// The numbers with which the values and elements in all replies begin.
fn numbers_in_replies(answered: &[&Operation]) -> BTreeSet<u64> {
    let replies = answered.iter().flat_map(|it| match &it.outcome {
        Outcome::Ran(replies, _) => &replies[..],
        _ => &[],
    });
    replies.flat_map(|reply| reply.split([' ', '[', ','])).filter_map(leading_number).collect()
}

/// Where replies or the snapshots before a flush have shown each transaction in [`ORDER`], by its id.
fn positions_in_order(answered: &[&Operation]) -> BTreeMap<u64, usize> {
    let (read, mut positions) = (format!("GET {ORDER}"), BTreeMap::new());
    for operation in answered {
        let Outcome::Ran(replies, _) = &operation.outcome else { continue };
        let Program { commands, kept, .. } = &operation.program;
        let mut reads = commands.iter().zip(replies).chain(kept.iter().map(|(it, reply)| (it, reply)));
        let Some((_, order)) = reads.find(|(it, _)| **it == read) else { continue };
        // An earlier reply has shown all before a known id.
        let mut position = order.len();
        for id in order.rsplit_terminator(',') {
            position = position.saturating_sub(id.len() + 1);
            if id.parse().is_ok_and(|id| positions.insert(id, position).is_some()) {
                break;
            }
        }
    }
    positions
}

#[cfg(test)]
mod tests {
    use quorate_types::NodeId;

    use super::*;

    fn check(operations: &[Operation], calm: &[Range<Mono>]) -> Result<usize, String> {
        super::check(operations, &[((Timestamp(9), 1), (1, Mono(3_500_000_000)))].into(), calm, WAKE_WITHIN)
    }

    fn operation(by: usize, seconds: Range<u64>, command: &str, outcome: Outcome) -> Operation {
        let [sent, ended] = [seconds.start, seconds.end].map(|at| (Mono(at * 1_000_000_000), 0));
        Operation { id: seconds.start, by, program: Program::of([command.to_owned()]), sent, ended, outcome }
    }

    fn wrote(reply: &str, timestamp: u64) -> Outcome {
        Outcome::Ran(
            vec![reply.to_owned()],
            Some(Version { timestamp: Timestamp(timestamp), node: NodeId(1) }),
        )
    }

    fn read(reply: &str) -> Outcome {
        Outcome::Ran(vec![reply.to_owned()], None)
    }

    #[test]
    fn a_read_may_miss_only_a_write_that_it_overlaps() {
        let history = |sent| {
            [operation(1, 0..2, "SET s a", wrote("OK", 1)), operation(2, sent..4, "GET s", read("nil"))]
        };
        assert_eq!(check(&history(1), &[]), Ok(0));
        assert!(check(&history(3), &[]).unwrap_err().contains("`GET s` got `nil` instead of `a`"));
    }

    #[test]
    fn an_unknown_write_may_run_late_but_not_after_a_later_write_through_its_node() {
        let history = |by, outcome| {
            [
                operation(1, 0..1, "SET s a", outcome),
                operation(by, 2..3, "SET s b", wrote("OK", 1)),
                operation(3, 4..5, "GET s", read("a")),
            ]
        };
        assert_eq!(check(&history(2, Outcome::Unknown), &[]), Ok(1));
        assert!(check(&history(1, Outcome::Unknown), &[]).is_err());
        assert!(check(&history(2, Outcome::NotRun), &[]).is_err());
    }

    #[test]
    fn an_unknown_write_of_a_burst_may_be_seen_only_by_the_snapshots_before_a_flush() {
        let mut burst = operation(1, 1..2, &format!("APPEND {ORDER} 1,"), Outcome::Unknown);
        let mut flush = operation(2, 4..5, "FLUSHDB", wrote("OK", 10));
        burst.program.is_burst = true;
        flush.program.kept = vec![(format!("GET {ORDER}"), "1,".to_owned())];
        assert_eq!(check(&[burst, flush], &[]), Ok(1));
    }

    #[test]
    fn a_client_must_be_woken_within_two_seconds_unless_there_are_faults() {
        let history = |ended| {
            [
                operation(1, 0..ended, "BRPOP l 0", wrote("[l a ]", 2)),
                operation(2, 3..4, "RPUSH l a", wrote("1", 1)),
            ]
        };
        assert_eq!(check(&history(5), &[ALWAYS]), Ok(0));
        assert_eq!(check(&history(7), &[]), Ok(0));
        assert!(check(&history(7), &[ALWAYS]).unwrap_err().ends_with("(J5)"));
    }
}
