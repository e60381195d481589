//! What all parts of a run share: the plan, the cluster, the history, and a place to report to.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use quorate_types::{BucketId, Level, Mono, NodeId, Record, Timestamp};
use quorate_wire::{Request, RequestBody};

use super::Tally;
use super::bursts::Bursts;
use super::losses::{LossKind, Losses};
use super::pairs::{Judged, OF_PLAIN_KEYS};
use super::recorder::{Key, Recorder};
use super::report::Violation;
use super::timeline::{Cause, Span, Timeline};
use crate::check::check;
use crate::cluster::responses::ClientResponse;
use crate::cluster::{Cluster, Topologies, counted_groups, node_id};
use crate::history::{Insight, KeyInsight, KeyName, NodeEventKind};
use crate::kernel::TraceEvent;
use crate::observe::{Observer, RunEvent};
use crate::pairs::Feature;
use crate::plan::Plan;
use crate::rules::{Cases, Excuse, Rule};

pub(super) struct Context<'a> {
    pub plan: Plan,
    pub cluster: Cluster,
    pub recorder: Recorder,
    pub timeline: Timeline,
    /// The time from which the steps of the plan count.
    pub begin: Mono,
    /// Whether the faults are over.
    pub is_quiescent: bool,
    observer: Option<&'a mut dyn Observer>,
    findings: Findings,
    /// How many of the cluster's own violations are among the findings.
    reported: usize,
    requests_sent: u64,
    /// Who waits for each unanswered request, by its session and number.
    senders: BTreeMap<(u64, u64), Sender>,
    /// The keyspaces that stay ordinary.
    ordinary: BTreeSet<usize>,
    /// The actual names of the keys that the plan places.
    key_names: BTreeMap<String, String>,
}

#[derive(Default)]
pub(super) struct Findings {
    pub tally: Tally,
    pub cases: Cases,
    pub judged: Judged,
    /// The features of the keys whose requests are not steps of the plan.
    pub had: Judged,
    pub violations: Vec<Violation>,
    /// The last events before the first violation, or before the restarts at the end.
    pub last_events: Vec<TraceEvent>,
    /// The checker's report, at the end.
    pub checked: Option<crate::check::Report>,
}

/// The part of a run that has sent a request, and gets its answer.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sender {
    Requests,
    Atomic,
    Programs,
    Sessions,
    Expiries,
    Watchers,
    Operator,
    Bursts,
    Redis,
    Reuse,
    Serial,
    Transactions,
    Ranges,
    Probes,
}

/// A request as it was sent.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub by: usize,
    pub incarnation: u64,
    pub session: u64,
    pub request: Request,
}

impl Sent {
    /// Whether the process that took the request still runs.
    pub fn is_connected(&self, cx: &Context<'_>) -> bool {
        cx.cluster.is_up(self.by) && cx.cluster.incarnation(self.by) == self.incarnation
    }
}

impl<'a> Context<'a> {
    pub fn new(plan: Plan, observer: Option<&'a mut dyn Observer>) -> Context<'a> {
        let mut cluster = Cluster::start_planned(&plan);
        let begin = cluster.now().mono;
        let mut recorder = Recorder::new(&plan, begin);
        if observer.is_some() {
            cluster.record_events();
            recorder.events = Some(Vec::new());
        }
        if observer.as_ref().is_some_and(|observer| observer.wants_changes()) {
            cluster.record_changes();
        }
        let (key_names, is_quiescent) = (key_names(&plan, &cluster), false);
        let ordinary =
            (0..plan.cluster.keyspaces.len()).filter(|space| plan.stays_ordinary(*space)).collect();
        Context {
            plan,
            cluster,
            recorder,
            timeline: Timeline::default(),
            begin,
            is_quiescent,
            observer,
            findings: Findings::default(),
            reported: 0,
            requests_sent: 0,
            senders: BTreeMap::new(),
            ordinary,
            key_names,
        }
    }

    pub fn now(&self) -> Mono {
        self.cluster.now().mono
    }

    pub fn after(&self, ms: u64) -> Mono {
        self.now() + Duration::from_millis(ms)
    }

    pub fn nodes(&self) -> RangeInclusive<usize> {
        1..=self.plan.cluster.nodes
    }

    /// The indexes of the plan's keyspaces.
    pub fn spaces(&self) -> Range<usize> {
        0..self.plan.cluster.keyspaces.len()
    }

    /// Whether the keyspace with this index is an ordinary one throughout the run.
    pub fn stays_ordinary(&self, space: usize) -> bool {
        self.ordinary.contains(&space)
    }

    pub fn running(&self) -> impl Iterator<Item = usize> {
        self.nodes().filter(|k| self.cluster.is_up(*k))
    }

    /// Whether clients use a node. They leave a data centre that was removed as lost: if its nodes start again, they
    /// acknowledge local writes until they hear of their removal.
    ///
    /// docs/operations/datacenters.md: "Make sure that its nodes are stopped and will not start again"
    pub fn takes_requests(&self, k: usize) -> bool {
        let is_removed = self.cluster.topology().is_lost(node_id(k));
        self.cluster.is_up(k) && !(is_removed && self.plan.loses_datacenter_of(k))
    }

    /// From a time of the history until another, or until now.
    pub fn span(&self, from: Mono, to: Option<Mono>) -> Span {
        let of_cluster = |at: Mono| Mono(self.begin.0.saturating_add(at.0));
        Span::new(of_cluster(from), to.map_or(self.now(), of_cluster))
    }

    /// When the keyspace with this index may have had stand-ins.
    pub fn stand_ins(&self, space: usize) -> Option<Span> {
        self.timeline.keyspaces.stand_ins(self.plan.cluster.keyspaces[space].id())
    }

    pub fn has_stand_ins(&self, space: usize, span: Span) -> bool {
        self.stand_ins(space).is_some_and(|stand_ins| stand_ins.overlaps(span))
    }

    /// Whether a client may have asked to truncate the keyspace with this index by now. Unless all replicas acknowledge that, it can take
    /// effect at any later time.
    ///
    /// docs/consistency.md: "A truncation counts as a delete of every key."
    pub fn may_be_truncated(&self, space: usize) -> bool {
        self.plan
            .first_truncation_ms(space)
            .is_some_and(|ms| self.begin + Duration::from_millis(ms) <= self.now())
    }

    /// Why requests may fail or be slow during `span`, if the rule allows for these `causes`.
    pub fn excuses_during(&self, causes: &[Cause], span: Span) -> [(Excuse, bool); 2] {
        let during = |causes| self.timeline.disturbances.during(causes, span);
        [(Excuse::SmallLimits, during(&[Cause::Limit])), (Excuse::Faults, during(causes))]
    }

    /// The lost disks that may have had a copy of `key`. In a sloppy keyspace, any node may have stood in.
    ///
    /// docs/operations/failures.md: "An acknowledged write is lost if every disk that had it is emptied or replaced by an older copy."
    pub fn losses_of(&self, key: &Key) -> Losses {
        match self.stand_ins(key.space) {
            Some(_) => Losses::of_cluster(self),
            None => Losses::of_replicas(self, self.bucket_of(key)),
        }
    }

    /// The nodes that were replicas of `bucket` in any topology of the run.
    pub fn replicas_ever(&self, bucket: BucketId) -> BTreeSet<NodeId> {
        let topologies = self.topologies().after(0).filter(|it| it.keyspace(bucket.keyspace).is_some());
        topologies.flat_map(|it| counted_groups(it, bucket, Level::All, None)).flatten().collect()
    }

    pub fn are_all_up(&self) -> bool {
        self.running().eq(self.nodes())
    }

    pub fn topologies(&self) -> &Topologies {
        self.cluster.invariants().topologies()
    }

    /// The key for a name in the plan.
    pub fn key(&self, space: usize, name: &str) -> Key {
        let name = self.key_names.get(name).cloned().unwrap_or_else(|| name.to_owned());
        Key { space, name }
    }

    pub fn bucket_of(&self, key: &Key) -> BucketId {
        self.cluster.bucket_of(key.space, key.name.as_bytes())
    }

    pub fn replicas_of(&self, key: &Key) -> Vec<usize> {
        self.cluster.replicas_in(key.space, key.name.as_bytes())
    }

    /// The groups of replicas that a request through node `by` counts, in one topology of the run after the other.
    pub fn groups_ever_counted(
        &self,
        key: &Key,
        level: Level,
        by: usize,
    ) -> impl Iterator<Item = Vec<usize>> {
        let bucket = self.bucket_of(key);
        let topologies = self.topologies().after(0);
        let groups =
            topologies.flat_map(move |it| counted_groups(it, bucket, level, it.datacenter_of(node_id(by))));
        groups.map(|group| group.into_iter().map(|node| self.cluster.number_of(node)).collect())
    }

    /// The replicas of a key that QUORUM counts at the end.
    pub fn voters_of(&self, key: &Key) -> Vec<usize> {
        self.groups_ever_counted(key, Level::Quorum, 1).last().unwrap_or_default()
    }

    /// What each running replica of a key holds.
    pub fn running_copies(&self, key: &Key) -> impl Iterator<Item = Option<Record>> {
        let running = self.replicas_of(key).into_iter().filter(|k| self.cluster.is_up(*k));
        running.map(|k| self.cluster.copy_in(key.space, k, key.name.as_bytes()))
    }

    pub fn ballots(&self, key: &Key) -> Option<&BTreeSet<Timestamp>> {
        let keyspace = self.plan.cluster.keyspaces[key.space].id();
        self.cluster.invariants().promises.ballots(keyspace, key.name.as_bytes())
    }

    /// The number of undelivered hints on all running nodes.
    pub fn hints(&self) -> u64 {
        self.running().map(|k| self.cluster.hints_at(k) + self.cluster.hints_pending(k)).sum()
    }

    /// Sends a request in the session that `client` has with this incarnation of node `by`.
    pub fn send(
        &mut self,
        sender: Sender,
        client: u64,
        by: usize,
        time_left_ms: u32,
        body: RequestBody,
    ) -> Sent {
        self.requests_sent += 1;
        let request = Request { number: self.requests_sent, time_left_ms, want_receipt: false, body };
        let incarnation = self.cluster.incarnation(by);
        let session = client << 32 | (by as u64) << 24 | incarnation;
        self.senders.insert((session, request.number), sender);
        self.cluster.send_in(session, by, request.clone());
        Sent { by, incarnation, session, request }
    }

    /// Who gets `answer`. A further answer to one request goes into the history, where only a duplicate excuses it.
    pub fn take_sender(&mut self, answer: &ClientResponse) -> Sender {
        // Bursts number their requests themselves.
        let other = if Bursts::owns(answer.session) { Sender::Bursts } else { Sender::Requests };
        self.senders.remove(&(answer.session, answer.number)).unwrap_or(other)
    }

    pub fn requests_sent(&self) -> u64 {
        self.requests_sent
    }

    pub fn record_node(&mut self, k: usize, what: NodeEventKind) {
        self.timeline.disturbances.begin(Cause::Fault, self.timeline.observed);
        self.recorder.record_node(self.now(), k, what);
    }

    pub fn record_loss(&mut self, k: usize, kind: LossKind) {
        let is_whole = matches!(kind, LossKind::Emptied | LossKind::GivenUp);
        self.record_node(k, if is_whole { NodeEventKind::Wipe } else { NodeEventKind::OldDisk });
        self.timeline.disks.on_loss(self.cluster.now().mono, k, kind);
    }

    pub fn findings(&self) -> &Findings {
        &self.findings
    }

    pub fn count(&mut self, what: &'static str) {
        self.add(what, 1);
    }

    pub fn add(&mut self, what: &'static str, times: u64) {
        *self.findings.tally.entry(what).or_default() += times;
    }

    /// Counts a case of `rule`, and returns whether it must be judged. It is not if the condition of an excuse is true.
    pub fn must_judge<const N: usize>(&mut self, rule: Rule, excuses: [(Excuse, bool); N]) -> bool {
        let excuse = excuses.into_iter().find_map(|(excuse, applies)| applies.then_some(excuse));
        self.findings.cases.add(rule, excuse);
        excuse.is_none()
    }

    /// Notes that the checks of `features` apply to a key. Call it only after all conditions that turn them off.
    pub fn judges(&mut self, key: &Key, features: &[Feature]) {
        self.findings.judged.entry(key.clone()).or_default().extend(features);
    }

    /// Notes that a key whose requests are not steps of the plan had `features`.
    pub fn had(&mut self, key: &Key, features: &[Feature]) {
        self.findings.had.entry(key.clone()).or_default().extend(features);
    }

    /// Adds the counters of this incarnation of a replica to the tally.
    pub fn add_counters(&mut self, k: usize) {
        for (name, count) in self.cluster.counters(k) {
            self.add(name, count);
        }
    }

    /// Whether no violation was found so far.
    pub fn has_passed(&self) -> bool {
        self.findings.violations.is_empty()
    }

    /// Reports a violation that concerns the whole cluster.
    pub fn fail(&mut self, what: String) {
        self.violation(None, what);
    }

    pub fn fail_key(&mut self, key: &Key, what: String) {
        self.violation(Some(key), what);
    }

    fn violation(&mut self, key: Option<&Key>, what: String) {
        self.report(RunEvent::Violation(&what));
        self.keep_last_events();
        self.findings.violations.push(Violation { about: "the run", key: key.map(Key::to_string), what });
    }

    /// Keeps the last events, unless earlier ones are kept.
    pub fn keep_last_events(&mut self) {
        if self.findings.last_events.is_empty() {
            self.findings.last_events = self.cluster.trace().last().copied().collect();
        }
    }

    /// Reports what the cluster's own checks have found since the last call.
    pub fn report_cluster_violations(&mut self) {
        while let Some(what) = self.cluster.violations().get(self.reported).cloned() {
            self.reported += 1;
            self.fail(what);
        }
    }

    /// Completes the history, and runs the checker on it.
    pub fn check_history(&mut self) {
        self.recorder.record_tally(self.now(), &self.findings.tally);
        self.report_events();
        let ballots = self.recorder.keys.iter().filter_map(|key| {
            let ballots = self.ballots(key)?;
            Some((KeyName { keyspace: key.space, key: key.bytes() }, ballots.clone()))
        });
        self.recorder.history.set_ballots(ballots.collect());
        let caches = self.spaces().filter(|space| self.plan.is_cache(*space)).collect();
        self.recorder.history.set_caches(caches);
        self.recorder.history.set_insight(self.insight());
        let history = &self.recorder.history;
        let report = check(history);
        let name = |key: u32| {
            let key = &history.keys()[key as usize];
            Key { space: key.keyspace, name: key.key.to_string() }.to_string()
        };
        self.findings.violations.extend(report.violations().map(|(verdict, violation)| Violation {
            about: verdict.invariant.name(),
            key: violation.key.map(name),
            what: violation.what.clone(),
        }));
        self.findings.checked = Some(report);
        self.recorder.keys.clone().iter().for_each(|key| self.judges(key, OF_PLAIN_KEYS));
    }

    /// What the checker can't learn from the history.
    fn insight(&self) -> Insight {
        let of_history = |at: Mono| Mono(at.0.saturating_sub(self.begin.0));
        let mut insight = Insight::default();
        for key in &self.recorder.keys {
            let (bucket, mut known) = (self.bucket_of(key), KeyInsight::default());
            known.stand_ins =
                self.stand_ins(key.space).map(|span| of_history(span.from)..=of_history(span.to));
            known.holders = self.replicas_ever(bucket);
            let returns =
                known.holders.iter().map(|node| self.timeline.keyspaces.away_until(bucket.keyspace, *node));
            known.away_until = returns.flatten().max().map(of_history);
            known.holders.extend(self.nodes().map(node_id).filter(|_| known.stand_ins.is_some()));
            insight.keys.insert(KeyName { keyspace: key.space, key: key.bytes() }, known);
        }
        let ended = self.timeline.disks.ended();
        insight.caught_up =
            ended.map(|(node, span)| ((node, of_history(span.from)), of_history(span.to))).collect();
        insight
    }

    /// Reports an event of now to the observer.
    pub fn report(&mut self, event: RunEvent<'_>) {
        let at_ns = self.now().0.saturating_sub(self.begin.0);
        if let Some(observer) = &mut self.observer {
            observer.on_event(at_ns, event);
        }
    }

    /// Reports everything that the cluster and the recorder have kept since the last call, in the order of time.
    pub fn report_events(&mut self) {
        let Some(observer) = &mut self.observer else { return };
        let at_ns = |at: Mono| at.0.saturating_sub(self.begin.0);
        let (events, messages) = self.cluster.take_events();
        for event in &events {
            observer.on_event(at_ns(event.at), RunEvent::Trace(event));
        }
        for message in &messages {
            observer.on_event(at_ns(message.at), RunEvent::Message(message));
        }
        for (at, change) in &self.cluster.take_changes() {
            observer.on_event(at_ns(*at), RunEvent::Change(change));
        }
        for event in &self.recorder.take_events() {
            observer.on_event(event.at_ns(), RunEvent::History(event));
        }
    }
}

/// For each placed key of the plan, a name whose replicas are the wanted ones. If the plan has few partitions, each other key gets a
/// name in one of these.
fn key_names(plan: &Plan, cluster: &Cluster) -> BTreeMap<String, String> {
    /// Far more than needed: there are at most a few hundred orders of replicas.
    const TRIES: u64 = 100_000;
    let placed = |name: &str, replicas: &[usize]| {
        let mut names = (0..TRIES).map(|i| if i == 0 { name.to_owned() } else { format!("{name}-{i}") });
        let found = names.find(|key| cluster.replicas_in(0, key.as_bytes()).starts_with(replicas));
        found.expect("a ring of vnodes has every order of replicas")
    };
    let in_few = |name: &String| {
        let partitions = plan.partitions?;
        let mut names = (0_u64..).map(|i| format!("{name}-{i}"));
        Some((name.clone(), names.find(|key| cluster.partition_of(key.as_bytes()).0 < partitions)?))
    };
    let asked: BTreeSet<_> = plan.steps.iter().filter_map(|step| Some(&step.act.request()?.key)).collect();
    let placed = plan.keys.iter().map(|key| (key.name.clone(), placed(&key.name, &key.replicas)));
    asked.into_iter().filter_map(in_few).chain(placed).collect()
}
