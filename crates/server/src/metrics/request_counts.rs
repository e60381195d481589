//! Counts requests by protocol, verb, level and outcome, with their latency.
//!
//! Invariants:
//! - each shard counts the requests of its connections in plain integers: no lock, no atomic, no allocation;
//! - verb, level, keyspace and arrival time travel with the request in [`Origin::tag`], so that its response needs no lookup;
//! - all label values are in lists here: clients can't add any.
//!
//! The latency is the time from the tick that started the request to the tick that sent the response. Time in the inbox or waiting
//! for its turn is not included.

use quorate_coordinator::{Origin, Tag};
use quorate_node::{LEVELS, Labels};
use quorate_status::Requests;
use quorate_types::{KeyspaceId, Level, Mono};
use quorate_wire::{KeyspaceEntry, RequestBody, ResponseBody, Verb};

use super::keyspace_traffic::{Slots, Traffic, request_bytes, response_bytes};
use super::latency::LatencyHistogram;
use super::request_labels::{Outcome, Protocol};
use crate::connection_id::ConnectionId;

const PROTOCOLS: usize = Protocol::ALL.len();
const VERBS: usize = Verb::ALL.len();
const OUTCOMES: usize = Outcome::ALL.len();

/// The counts of one shard.
#[derive(Clone, Debug)]
pub(crate) struct RequestCounts {
    answers: Box<[u64]>,
    /// Verbs with their default levels, which are shown from the start.
    usual: Vec<Labels>,
    latencies: Box<[LatencyHistogram]>,
}

/// The number of responses with the same labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AnswerCount {
    pub(crate) protocol: &'static str,
    pub(crate) verb: &'static str,
    pub(crate) level: &'static str,
    pub(crate) outcome: &'static str,
    pub(crate) count: u64,
}

impl RequestCounts {
    pub(crate) fn new() -> RequestCounts {
        RequestCounts {
            answers: vec![0; PROTOCOLS * VERBS * LEVELS.len() * OUTCOMES].into(),
            usual: Vec::new(),
            latencies: vec![LatencyHistogram::default(); PROTOCOLS * VERBS].into(),
        }
    }

    fn count(&mut self, protocol: Protocol, labels: Labels, outcome: Outcome) {
        let at = (protocol as usize * VERBS + labels.verb()) * LEVELS.len() + labels.level();
        self.answers[at * OUTCOMES + outcome as usize] += 1;
    }

    /// Adds what another shard counted.
    pub(crate) fn add(&mut self, other: &RequestCounts) {
        self.answers.iter_mut().zip(&other.answers).for_each(|(sum, more)| *sum += more);
        let new: Vec<Labels> = other.usual.iter().filter(|one| !self.usual.contains(one)).copied().collect();
        self.usual.extend(new);
        self.latencies.iter_mut().zip(&other.latencies).for_each(|(sum, more)| sum.add(more));
    }

    /// All counts above 0, and with 0 all possible outcomes of default levels and of levels in use: `rate()` does not see the first
    /// event of a count that begins with 1.
    pub(crate) fn answers(&self) -> impl Iterator<Item = AnswerCount> {
        self.answers.chunks(OUTCOMES).enumerate().flat_map(|(at, counts)| {
            let (protocol, verb, level) =
                (at / LEVELS.len() / VERBS, at / LEVELS.len() % VERBS, at % LEVELS.len());
            let is_usual = self.usual.iter().any(|usual| (usual.verb(), usual.level()) == (verb, level));
            let is_shown = is_usual || counts.iter().any(|count| *count > 0);
            let outcomes = Outcome::ALL.iter().zip(counts).filter(move |(outcome, count)| {
                **count > 0 || is_shown && Outcome::usual_for(Verb::ALL[verb]).contains(outcome)
            });
            outcomes.map(move |(outcome, &count)| AnswerCount {
                protocol: Protocol::WORDS[protocol],
                verb: Verb::WORDS[verb],
                level: LEVELS[level],
                outcome: Outcome::WORDS[*outcome as usize],
                count,
            })
        })
    }

    /// The requests for single keys. Without those for a status, so that an idle cluster shows no load while it is watched.
    pub(crate) fn of_keys(&self) -> Requests {
        let mut requests = Requests::default();
        let rows = self.latencies.iter().zip(self.answers.chunks(LEVELS.len() * OUTCOMES));
        for ((latency, answers), verb) in rows.zip(Verb::ALL.iter().cycle()) {
            if matches!(verb, Verb::Get | Verb::Put | Verb::Delete | Verb::Expire | Verb::Change) {
                let outcomes = answers.iter().zip(Outcome::ALL.iter().cycle());
                let failed = outcomes.filter(|(_, outcome)| outcome.is_error()).map(|(count, _)| count).sum();
                requests.add(&Requests { latency: latency.buckets, failed });
            }
        }
        requests
    }

    /// The latencies by protocol and verb.
    pub(crate) fn latencies(&self) -> impl Iterator<Item = (&'static str, &'static str, &LatencyHistogram)> {
        let all = self.latencies.iter().enumerate();
        all.map(|(at, latency)| (Protocol::WORDS[at / VERBS], Verb::WORDS[at % VERBS], latency))
    }
}

/// Counts the requests of one shard and measures their latency.
#[derive(Debug)]
pub(crate) struct Meter {
    keyspaces: Slots,
    counts: RequestCounts,
}

impl Meter {
    /// For these keyspaces, and listeners with levels of their own.
    pub(crate) fn new(keyspaces: &[KeyspaceEntry], listeners: &[(Option<Level>, Option<Level>)]) -> Meter {
        let mut meter = Meter { keyspaces: Slots::new(), counts: RequestCounts::new() };
        meter.counts.usual = [Verb::Change, Verb::Explain, Verb::Status, Verb::Ring]
            .map(|verb| Labels::new(verb, None))
            .into();
        meter.show_levels(listeners.iter().copied());
        meter.set_keyspaces(keyspaces);
        meter
    }

    /// Replaces the keyspaces. The counts stay.
    pub(crate) fn set_keyspaces(&mut self, keyspaces: &[KeyspaceEntry]) {
        let specs = keyspaces.iter().map(|keyspace| &keyspace.spec);
        self.keyspaces.set_keyspaces(keyspaces);
        self.show_levels(specs.map(|spec| (Some(spec.read_level()), Some(spec.write_level()))));
    }

    /// Shows the counts of these read and write levels before their first request.
    fn show_levels(&mut self, levels: impl Iterator<Item = (Option<Level>, Option<Level>)>) {
        let verbs = [Verb::Get, Verb::Page, Verb::Put, Verb::Delete, Verb::Expire];
        for (verb, level) in
            levels.flat_map(|(read, write)| verbs.into_iter().zip([read, read, write, write, write]))
        {
            let labels = Labels::new(verb, level);
            if level.is_some() && !self.counts.usual.contains(&labels) {
                self.counts.usual.push(labels);
            }
        }
    }

    /// Counts a request that arrived at `now` for its keyspace, and returns its tag.
    #[inline]
    pub(crate) fn tag(&mut self, now: Mono, body: &RequestBody) -> Tag {
        // The usual requests are named here, so that the body is matched once instead of four times.
        let (keyspace, bytes) = match body {
            RequestBody::Get { keyspace, key, .. } => (Some(*keyspace), key.len()),
            RequestBody::Put { keyspace, key, value, .. } => (Some(*keyspace), key.len() + value.len()),
            _ => (body.keyspace(), request_bytes(body)),
        };
        let number = self.keyspaces.find(keyspace);
        let slot = self.keyspaces.at(number);
        slot.traffic.requests += 1;
        slot.traffic.request_bytes += bytes as u64;
        let labels = match body {
            RequestBody::Get { level: None, .. } => slot.get,
            RequestBody::Put { level: None, .. } => slot.put,
            _ => slot.labels_of(body),
        };
        Tag::new(now, labels.0).with_slot(number)
    }

    /// Counts a response, and returns its latency in nanoseconds.
    pub(crate) fn answered(&mut self, now: Mono, origin: &Origin, body: &ResponseBody) -> u64 {
        let (protocol, labels) = (Protocol::of(ConnectionId(origin.connection)), Labels::of(origin.tag));
        let elapsed_ns = origin.tag.elapsed_ns(now);
        let (outcome, traffic) = (Outcome::of(body), &mut self.keyspaces.at(origin.tag.slot()).traffic);
        traffic.errors += u64::from(outcome.is_error());
        traffic.response_bytes += response_bytes(body) as u64;
        self.counts.count(protocol, labels, outcome);
        // The request of a watch waits on purpose.
        if labels.verb() != Verb::Watch as usize {
            self.counts.latencies[protocol as usize * VERBS + labels.verb()].record(elapsed_ns);
        }
        elapsed_ns
    }

    /// Counts a duplicate, which gets no response.
    pub(crate) fn unanswered(&mut self, origin: &Origin) {
        self.counts.count(
            Protocol::of(ConnectionId(origin.connection)),
            Labels::of(origin.tag),
            Outcome::Duplicate,
        );
    }

    /// The counts of each keyspace.
    pub(crate) fn traffic(&self) -> Vec<(KeyspaceId, Traffic)> {
        self.keyspaces.traffic()
    }

    pub(crate) fn counts(&self) -> &RequestCounts {
        &self.counts
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_types::Limit;
    use quorate_types::{KeyspacePolicy, Level, Refusal, SessionId};

    use super::*;

    fn meter() -> Meter {
        let policy = KeyspacePolicy { read_level: Level::One, ..KeyspacePolicy::default() };
        let mut spec = quorate_wire::KeyspaceSpec::new("default", policy);
        spec.id = KeyspaceId(1);
        let keyspace = KeyspaceEntry { spec, layout: 0, cleared: None, was_sloppy: false };
        Meter::new(&[keyspace], &[(None, None), (Some(Level::Two), None)])
    }

    fn get(level: Option<Level>) -> RequestBody {
        RequestBody::Get { keyspace: KeyspaceId(1), key: Bytes::from_static(b"k"), level }
    }

    fn origin(connection: ConnectionId, tag: Tag) -> Origin {
        Origin { connection: connection.0, session: SessionId::NONE, number: 1, tag }
    }

    #[test]
    fn verb_and_level_survive_the_tag() {
        let mut meter = meter();
        let mut word = |level| LEVELS[Labels::of(meter.tag(Mono(u64::MAX), &get(level))).level()];
        let named = [Level::One, Level::Two, Level::Three, Level::Quorum, Level::All, Level::Linearizable];
        for level in named.into_iter().chain((1..=7).map(Level::Exactly)) {
            assert_eq!(word(Some(level)), level.to_string());
        }
        assert_eq!((word(Some(Level::Exactly(200))), word(None)), ("other", "ONE"));
        for &verb in Verb::ALL {
            let labels = Labels::new(verb, Some(Level::Exactly(200)));
            let tag = Tag::new(Mono(77), labels.0);
            assert_eq!((Labels::of(tag), labels.verb()), (labels, verb as usize));
        }
        assert_eq!(Labels::of(meter.tag(Mono(0), &RequestBody::Status)).level(), 0);
    }

    #[test]
    fn the_counts_of_shards_add_up() {
        let mut shards = [meter(), meter()];
        let refused = ResponseBody::refused(Refusal::overloaded(Limit::Requests));
        let connections = [ConnectionId::new(1, 0), ConnectionId::redis(2, 0), ConnectionId::http(0)];
        for (at, protocol) in connections.into_iter().enumerate() {
            for shard in &mut shards {
                let tag = shard.tag(Mono(4_097), &get(Some(Level::All)));
                let took = shard.answered(Mono(34_097), &origin(protocol, tag), &refused);
                assert_eq!(took, 30_000);
                (0..at).for_each(|_| shard.unanswered(&origin(protocol, tag)));
            }
        }
        let mut sum = shards[0].counts().clone();
        sum.add(shards[1].counts());
        let counted = || sum.answers().filter(|row| row.count > 0);
        let rows: Vec<_> = counted().map(|row| (row.protocol, row.outcome, row.count)).collect();
        let overloaded = |protocol| (protocol, "overloaded", 2);
        let duplicates = |protocol, count| (protocol, "duplicate", count);
        let expected = [
            overloaded("tcp"),
            overloaded("resp"),
            duplicates("resp", 2),
            overloaded("http"),
            duplicates("http", 4),
        ];
        assert_eq!(rows, expected);
        assert!(counted().all(|row| (row.verb, row.level) == ("get", "ALL")));
        let counts = sum
            .latencies()
            .map(|(.., latency)| latency.buckets.iter().sum::<u64>())
            .filter(|count| *count > 0);
        let counts: Vec<_> = counts.collect();
        assert_eq!(counts, [2, 2, 2]);
    }

    #[test]
    fn a_response_counts_for_its_keyspace_although_another_was_dropped_since_its_request() {
        let entry = |name| KeyspaceEntry {
            spec: quorate_wire::KeyspaceSpec::new(name, KeyspacePolicy::default()),
            layout: 0,
            cleared: None,
            was_sloppy: false,
        };
        let (mut meter, keyspace) = (Meter::new(&[entry("a"), entry("b")], &[]), KeyspaceId::of_name("b"));
        let tag = meter.tag(Mono(77), &RequestBody::Get { keyspace, key: "key".into(), level: None });
        meter.tag(Mono(77), &RequestBody::Status);
        meter.set_keyspaces(&[entry("b"), entry("c")]);
        let refused = ResponseBody::refused(Refusal::ShuttingDown);
        meter.answered(Mono(99), &origin(ConnectionId::http(0), tag), &refused);
        let of_b = Traffic { requests: 1, errors: 1, request_bytes: 3, response_bytes: 0 };
        assert_eq!(meter.traffic(), [(KeyspaceId::of_name("c"), Traffic::default()), (keyspace, of_b)]);
    }

    #[test]
    fn every_outcome_of_a_default_level_is_shown_from_the_start() {
        let counts = meter().counts().clone();
        let unavailable: Vec<_> = counts
            .answers()
            .filter(|row| row.outcome == "unavailable" && row.protocol == "http")
            .map(|row| (row.verb, row.level, row.count))
            .collect();
        let expected = [
            ("get", "ONE", 0),
            ("get", "TWO", 0),
            ("put", "QUORUM", 0),
            ("delete", "QUORUM", 0),
            ("expire", "QUORUM", 0),
            ("page", "ONE", 0),
            ("page", "TWO", 0),
            ("change", "none", 0),
        ];
        assert_eq!(unavailable, expected);
        assert_eq!(counts.latencies().count(), PROTOCOLS * VERBS);
    }
}
