//! What data centres guarantee, besides the fresh reads of G1, which the checker judges:
//!
//! - G2: while only the links between data centres fail, local requests succeed without waiting for those links;
//! - G3: without faults, a local write crosses once to each other data centre with copies;
//! - G4: the lag that a node reports is never below the true one;
//! - G5: a cut between data centres makes no member absent.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_node::Topology;
use quorate_types::{Level, Mono, Version};

use super::context::Context;
use super::given_up::is_absent;
use super::recorder::Key;
use super::requests::{Intent, Op};
use super::timeline::{Cause, NEVER, Span};
use crate::cluster::node_id;
use crate::history::{DatacentersEvent, Event, NodeLocation, Outcome};
use crate::plan::{Action, RequestKind};
use crate::rules::{Excuse, Rule};

/// Longer than a request takes within one data centre, apart from its syncs and ticks.
const LOCAL_DELAY: Duration = Duration::from_millis(10);
/// The most syncs and ticks that a local request waits for.
const LOCAL_STEPS: u32 = 8;
/// The most reads from disk that it waits for.
const LOCAL_READS: u32 = 2;
/// The lag is computed from whole milliseconds.
const LAG_RESOLUTION: Duration = Duration::from_millis(2);

/// Records where each keyspace of `topology` has its copies, if the plan has data centres.
pub(super) fn record_layout(cx: &mut Context<'_>, topology: &Topology) {
    let datacenters = &cx.plan.datacenters;
    let names = || datacenters.nodes.keys().map(|name| (name.clone(), datacenters.name_in(topology, name)));
    let locate = |k| NodeLocation { node: node_id(k), datacenter: datacenters.of(k).to_owned() };
    for keyspace in topology.keyspaces().filter(|_| !datacenters.is_default()) {
        let (spec, members) = (keyspace.spec(), cx.nodes().map(locate).collect());
        let copies = names().map(|(first, now)| (first, spec.copies().of(now) as u8)).collect();
        let home = names().find(|(_, now)| spec.home() == Some(now)).map(|(first, _)| first);
        let keyspace = Some(spec.name.clone());
        cx.recorder.record(cx.now(), |at_ns| {
            Event::Datacenters(DatacentersEvent { at_ns, keyspace, members, copies, home })
        });
    }
}

/// Checks G2, G3 and G5 at the end of a run.
pub(super) fn check(cx: &mut Context<'_>) {
    if cx.plan.datacenters.is_default() {
        return;
    }
    for (id, op) in cx.recorder.ops.clone().iter().enumerate() {
        let recorded = &cx.recorder.history.ops()[id];
        let Some(answer) = recorded.answers.first().cloned() else { continue };
        let span = cx.span(recorded.begun, Some(answer.at));
        if op.retry_of.is_some() || !is_local(cx, op) {
            continue;
        }
        if op.time_left >= local_time_max(cx)
            && cx.must_judge(Rule::G2, cx.excuses_during(&[Cause::Fault, Cause::Burst], span))
        {
            check_availability(cx, id, span);
        }
        let arrived = span.to + cx.plan.datacenters.round_trip() + local_time_max(cx);
        let [limits, faults] = cx.excuses_during(Cause::OF_PLAN, Span::new(span.from, arrived));
        if let Outcome::Written { version, .. } = answer.outcome
            && cx.must_judge(Rule::G3, [limits, (Excuse::SmallLimits, may_queue(cx, op)), faults])
        {
            check_crossings(cx, op, version);
        }
    }
    check_reads_stay_local(cx);
    // Each absence was judged when it began.
    cx.must_judge(Rule::G5, [(Excuse::Faults, cx.timeline.disturbances.first(Cause::Fault) != NEVER)]);
}

/// A time of the history before which no step is `wanted`.
pub(super) fn time_of_first(cx: &Context<'_>, wanted: impl Fn(&Action) -> bool) -> Mono {
    let first = cx.plan.steps.iter().find(|step| wanted(&step.act));
    first.map_or(Mono(u64::MAX), |step| Mono(0) + Duration::from_millis(step.at_ms))
}

pub(super) fn local_time_max(cx: &Context<'_>) -> Duration {
    let tuning = &cx.plan.cluster.tuning;
    LOCAL_DELAY
        + LOCAL_STEPS * Duration::from_micros(tuning.sync_us_most + tuning.turn_us)
        + LOCAL_READS * Duration::from_micros(cx.plan.storage.read_us_most)
}

/// Whether the plan lets `op` wait for a processor, a link or a checkpoint, for which [`local_time_max`] leaves no time.
///
/// docs/operations/overload.md: "The excess requests wait before they start."
pub(super) fn may_queue(cx: &Context<'_>, op: &Op) -> bool {
    !cx.plan.capacity.is_unlimited() || op.writes() && cx.plan.storage.delays_writes()
}

/// Whether an operation needs only replicas in the data centre of its coordinator, in every topology of the run.
///
/// docs/consistency.md: "In these cases a local request needs more than its level"
fn is_local(cx: &Context<'_>, op: &Op) -> bool {
    let near = cx.plan.datacenters.nodes_in(cx.plan.datacenters.of(op.by));
    (op.level.is_local() || matches!(op.level, Level::One | Level::Quorum))
        && !matches!(op.intent, Intent::Truncate | Intent::Page { .. })
        && cx.stays_ordinary(op.key.space)
        && cx.ballots(&op.key).is_none()
        && cx.topologies().after(0).all(|topology| topology.is_active(node_id(op.by)))
        && cx.groups_ever_counted(&op.key, op.level, op.by).flatten().all(|k| near.contains(&k))
}

/// G2. During a change, a request may wait for a new topology.
///
/// docs/operations/topology.md: "Moves share the processor and the disk with requests"
fn check_availability(cx: &mut Context<'_>, id: usize, span: Span) {
    let (op, took) = (cx.recorder.ops[id].clone(), span.to.since(span.from));
    cx.count("local request checked");
    let is_slow = took > local_time_max(cx)
        && !may_queue(cx, &op)
        && !cx.timeline.disturbances.during(&[Cause::Change], span);
    if !cx.recorder.succeeded(id) || is_slow {
        let (Op { level, by, .. }, outcome) = (&op, cx.recorder.outcome(id));
        let what = format!(
            "#{id} at {level} needs only the data centre of n{by}, but ends after {took:?} as {outcome:?} (G2)"
        );
        cx.fail_key(&op.key, what);
    }
}

/// G2: a key with only local requests is never read from another data centre, even if a local replica is slow. That
/// needs a plan in which nothing else reads it: no repair, move, watcher or `explain`.
fn check_reads_stay_local(cx: &mut Context<'_>) {
    let plan = &cx.plan;
    if plan.has_changes()
        || plan.may_lose_state()
        || plan.has_watchers()
        || plan.has_repair()
        || plan.requests().any(|request| request.what == RequestKind::Explain)
    {
        return;
    }
    let is_wrong = |key: &&Key| {
        cx.cluster.invariants().was_read_from_far(key.name.as_bytes())
            && cx.recorder.ops.iter().filter(|op| op.key.name == key.name).all(|op| is_local(cx, op))
    };
    if let Some(key) = cx.recorder.keys.iter().find(is_wrong).cloned() {
        cx.fail_key(&key, "a local read has asked another data centre (G2)".to_owned());
    }
}

/// G3. Reads that ask other data centres may repair their copies too, which does not count.
fn check_crossings(cx: &mut Context<'_>, op: &Op, version: Version) {
    let datacenters = &cx.plan.datacenters;
    let others = datacenters.copies.keys().filter(|name| *name != datacenters.of(op.by));
    let receivers = cx.cluster.invariants().far_receivers(op.key.name.as_bytes(), version);
    let mut reached: Vec<&str> = receivers.iter().map(|k| datacenters.of(*k)).collect();
    reached.sort_unstable();
    if !others.eq(&reached) {
        let what = format!("the local write {version} through n{} was sent to {reached:?} (G3)", op.by);
        cx.fail_key(&op.key, what);
    }
    cx.count("crossings of a write checked");
}

/// G5, for a topology that was decided just now.
///
/// docs/operations/topology.md: "The copies of a member that is silent for that long are rebuilt on the others."
pub(super) fn check_absences(cx: &mut Context<'_>, old: &Topology, new: &Topology) {
    let absent = new.members().iter().find(|it| is_absent(new, it.node) && !is_absent(old, it.node));
    if let Some(member) = absent.filter(|_| !cx.plan.datacenters.is_default())
        && !cx.timeline.disturbances.during(&[Cause::Fault], Span::new(cx.timeline.observed, cx.now()))
    {
        cx.fail(format!("a cut between data centres has made {} absent (G5)", member.name));
    }
}

/// G4: follows each acknowledged write until every data centre with copies has logged it.
#[derive(Default)]
pub(super) struct Lags {
    has_failed: bool,
    missing: Vec<MissingWrite>,
}

/// A write that a data centre has not received yet.
struct MissingWrite {
    datacenter: String,
    key: Key,
    version: Version,
    begun: Mono,
    acknowledged: Mono,
    coordinator: usize,
    incarnation: u64,
}

impl Lags {
    /// The operation `id` was answered just now.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, id: usize) {
        let Some(&Outcome::Written { version, .. }) = cx.recorder.outcome(id) else { return };
        let (key, begun) =
            (&cx.recorder.ops[id].key, cx.span(cx.recorder.history.ops()[id].begun, None).from);
        if cx.plan.datacenters.is_default()
            || !cx.stays_ordinary(key.space)
            || !cx.must_judge(Rule::G4, lag_excuses(cx, key, begun))
        {
            return;
        }
        let (Op { key, by, .. }, datacenters) = (&cx.recorder.ops[id], &cx.plan.datacenters);
        let others = datacenters.copies.keys().filter(|name| *name != datacenters.of(*by));
        self.missing.extend(others.map(|name| MissingWrite {
            datacenter: name.clone(),
            key: key.clone(),
            version,
            begun,
            // The age of a hint is that of its version, which is ahead of the clock after a restart.
            acknowledged: cx.after(version.timestamp.wall_ms().saturating_sub(cx.cluster.now().wall_ms)),
            coordinator: *by,
            incarnation: cx.cluster.incarnation(*by),
        }));
    }

    /// Compares the lag that each coordinator reports with the age of its oldest missing write.
    pub fn check(&mut self, cx: &mut Context<'_>) {
        self.missing.retain(|write| write.is_missing(cx));
        let mut checked = BTreeSet::new();
        for write in self.missing.iter().filter(|it| checked.insert((it.coordinator, &it.datacenter))) {
            let MissingWrite { datacenter, version, coordinator, .. } = write;
            let (lag, age) =
                (cx.cluster.lag(*coordinator, datacenter), cx.now().since(write.acknowledged.min(cx.now())));
            cx.count("lag checked");
            if lag + LAG_RESOLUTION < age
                && lag_excuses(cx, &write.key, write.begun).iter().all(|(_, applies)| !applies)
                && !std::mem::replace(&mut self.has_failed, true)
            {
                let what = format!(
                    "n{coordinator} reports a lag of {lag:?}, though {datacenter} lacks {version} since {age:?} (G4)"
                );
                cx.fail_key(&write.key, what);
            }
        }
    }
}

/// Wrong clocks make the lag wrong. After the loss of a disk, a write may be gone everywhere, and then no data centre is behind.
///
/// docs/consistency.md: "it survives the loss of `W - 1` disks"
fn lag_excuses(cx: &Context<'_>, key: &Key, begun: Mono) -> [(Excuse, bool); 2] {
    let span = Span::new(begun, cx.now());
    [
        (Excuse::WrongClocks, cx.timeline.clocks.error_ms(span) > 0),
        (Excuse::LostDisks, cx.losses_of(key).during(span)),
    ]
}

impl MissingWrite {
    /// Whether its coordinator must still report it: that has not stopped, no member or keyspace has changed, and no truncation has
    /// deleted it.
    ///
    /// docs/metrics.md: "After a restart or a dropped hint, the time since all copies were identical"
    fn is_missing(&self, cx: &Context<'_>) -> bool {
        let key = (cx.plan.cluster.keyspaces[self.key.space].id(), self.key.name.clone().into());
        let lacks_it = |k: &usize| {
            cx.cluster.invariants().logged().newest_appended(node_id(*k), &key) < Some(self.version)
        };
        cx.cluster.is_up(self.coordinator)
            && cx.cluster.incarnation(self.coordinator) == self.incarnation
            && cx.cluster.topology().is_active(node_id(self.coordinator))
            && cx.recorder.history.observed().placements.is_empty()
            && cx.plan.datacenters.nodes_in(&self.datacenter).iter().all(lacks_it)
            && cx.nodes().all(|k| cx.cluster.invariants().truncation(key.0, node_id(k)) < Some(self.version))
    }
}
