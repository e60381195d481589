//! What one watcher knows from its events, and whether that is what was promised.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Level, Mono, Record, Sibling, Siblings, Version};
use quorate_wire::{ResetReason, WatchEvent, WatchFilter};

use crate::cluster::{REPAIR_INTERVAL_MS, WATCH_BYTES_MAX, node_id};
use crate::history::Outcome;
use crate::observe::RunEvent;
use crate::pairs::Feature;
use crate::plan::{Action, Change, Fault, WatchSpec};
use crate::rules::{Excuse, Rule};
use crate::run::context::Context;
use crate::run::losses::Losses;
use crate::run::processes::FAILURE_DURING_REFILL;
use crate::run::recorder::Key;
use crate::run::sessions::circumstances;
use crate::run::timeline::{Cause, Span};

/// A new source must have listed its keys within `purge_delay`. With the small pages of a simulation, that takes so many round trips.
const ROUND_TRIPS_OF_LISTING: u64 = 25;

pub(super) struct View {
    number: u64,
    space: usize,
    filter: WatchFilter,
    /// The last event of each key since the last reset; `None` is a deletion.
    records: BTreeMap<Key, Option<Record>>,
    /// The highest version of each key since the watcher came to its data centre.
    highest: BTreeMap<Key, Version>,
    beginning: Beginning,
    pub is_synced: bool,
    /// Whether it has always asked at once, and in one data centre.
    keeps_up: bool,
    /// The node at which it was first synced while no copies were moving.
    first_synced_by: Option<usize>,
    resets: u64,
    /// When it began, or was last reset. No cursor of it is older.
    since: Mono,
    /// When it was first synced after that.
    listed_at: Option<Mono>,
}

/// From when on a watcher must know all writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Beginning {
    Listing,
    /// It has no listing, and has not been synced yet.
    Pending,
    /// It has no listing, and was synced before this operation of the history began.
    Before(usize),
}

impl View {
    pub fn new(now: Mono, number: u64, spec: &WatchSpec, filter: WatchFilter) -> View {
        View {
            number,
            space: spec.space,
            filter,
            records: BTreeMap::new(),
            highest: BTreeMap::new(),
            beginning: if spec.from_now { Beginning::Pending } else { Beginning::Listing },
            is_synced: false,
            keeps_up: spec.delay_ms == 0,
            first_synced_by: None,
            resets: 0,
            since: now,
            listed_at: None,
        }
    }

    pub fn is_synced_with(&self, keys: usize, resets: u64) -> bool {
        self.is_synced && self.keys() == keys && self.resets == resets
    }

    fn keys(&self) -> usize {
        self.records.values().flatten().count()
    }

    pub fn on_pause(&mut self) {
        self.keeps_up = false;
    }

    pub fn on_disconnect(&mut self) {
        self.is_synced = false;
    }

    pub fn on_other_datacenter(&mut self) {
        self.keeps_up = false;
        // docs/watch.md: "a watch uses the replicas in the data centre of the node that serves it"
        self.highest.clear();
    }

    /// Takes the events of one answer of node `by`.
    pub fn on_events(&mut self, cx: &mut Context<'_>, by: usize, events: Vec<WatchEvent>) {
        self.check_size(cx, &events);
        for event in events {
            cx.report(RunEvent::Text(&format!("watcher {} at n{by}: {}", self.number, describe(&event))));
            match event {
                WatchEvent::Put { key, record } => {
                    self.on_change(cx, by, &key, Some(record.version), Some(record));
                }
                WatchEvent::Delete { key, version } => self.on_change(cx, by, &key, version, None),
                WatchEvent::Reset(reason) => {
                    self.check_reset(cx, by, reason);
                    self.records.clear();
                    (self.since, self.listed_at) = (cx.now(), None);
                    (self.beginning, self.is_synced, self.resets) =
                        (Beginning::Listing, false, self.resets + 1);
                }
                WatchEvent::Synced => {
                    let must_keep_cursor =
                        self.keeps_up && cx.must_judge(Rule::W3, self.excuses_for_reset(cx, by));
                    cx.add("watcher synced that must not be reset", must_keep_cursor.into());
                    self.is_synced = true;
                    self.listed_at.get_or_insert(cx.now());
                    if cx.cluster.topology().is_balanced() {
                        self.first_synced_by.get_or_insert(by);
                    }
                    if self.beginning == Beginning::Pending {
                        self.beginning = Beginning::Before(cx.recorder.ops.len());
                    }
                }
                WatchEvent::Stalled => {
                    cx.count("watcher stalled");
                    self.is_synced = false;
                }
            }
        }
    }

    /// W4. One value may exceed the limit, because it could not be delivered otherwise.
    fn check_size(&self, cx: &mut Context<'_>, events: &[WatchEvent]) {
        let sizes = events.iter().map(|event| match event {
            WatchEvent::Put { key, record } => key.len() + record.value.as_ref().map_or(0, Bytes::len),
            WatchEvent::Delete { key, .. } => key.len(),
            _ => 0,
        });
        let bytes: usize = sizes.clone().sum();
        if bytes > WATCH_BYTES_MAX + sizes.max().unwrap_or(0) {
            cx.fail(format!("watcher {} gets {bytes} bytes in one answer (W4)", self.number));
        }
    }

    /// Takes a put or a deletion, and checks W2.
    fn on_change(
        &mut self,
        cx: &mut Context<'_>,
        by: usize,
        name: &[u8],
        version: Option<Version>,
        record: Option<Record>,
    ) {
        let (number, key) =
            (self.number, Key { space: self.space, name: String::from_utf8_lossy(name).into() });
        if !self.filter.matches(name) || name.starts_with(&RESERVED_KEY_PREFIX) {
            cx.fail_key(&key, format!("watcher {number} gets a key that it does not follow"));
        }
        if record.as_ref().is_some_and(|it| it.intent_id().is_some() || it.expiry.is_unfinished()) {
            cx.fail_key(&key, format!("watcher {number} gets an intent (M5)"));
        }
        if let Some(version) = version {
            let highest = self.highest.entry(key.clone()).or_insert(version);
            let may_be_lost = !Losses::of_cluster(cx).is_empty() && lost_disks(cx, &key) > 0;
            if cx.must_judge(Rule::W2, [(Excuse::LostDisks, may_be_lost)]) && version < *highest {
                cx.fail_key(&key, format!("watcher {number} gets {version} after {highest} (W2)"));
            }
            *highest = version.max(*highest);
            if record.is_some() && !is_on_majority(cx, by, &key, version) {
                cx.fail_key(&key, format!("watcher {number} gets {version}, which no majority has (W2)"));
            }
        }
        cx.count(match &record {
            None => "deletion watched",
            Some(record) if record.view().siblings().is_some() => "siblings watched",
            Some(record) if record.expiry.version > record.version => "change of an expiry watched",
            Some(_) => "value watched",
        });
        self.records.insert(key, record);
    }

    /// W3.
    fn check_reset(&self, cx: &mut Context<'_>, by: usize, reason: ResetReason) {
        let (name, has_cause) = match reason {
            ResetReason::CursorTooOld => ("watcher reset by a purge", self.may_lose_cursor(cx, by)),
            ResetReason::Truncated => ("watcher reset by a truncation", cx.may_be_truncated(self.space)),
            ResetReason::OtherDatacenter => (
                "watcher reset by its data centre",
                !cx.plan.datacenters.is_default()
                    && (!self.keeps_up || (cx.plan.has_changes() && !self.must_follow_moves(cx, by))),
            ),
            ResetReason::Interrupted => ("watcher reset in its listing", true),
            _ => ("watcher reset by a change of the cluster", may_change_lineage(cx)),
        };
        cx.count(name);
        if !has_cause {
            cx.fail(format!("n{by} resets watcher {} without cause: {reason} (W3)", self.number));
        }
    }

    /// Whether purges or lost disks may make its cursor at node `by` too old.
    pub fn may_lose_cursor(&self, cx: &Context<'_>, by: usize) -> bool {
        (may_purge(cx) || !Losses::of_cluster(cx).is_empty())
            && self.excuses_for_reset(cx, by).iter().any(|(_, applies)| *applies)
    }

    /// Without any of these, W3 promises that its cursor at node `by` outlasts all purges.
    ///
    /// docs/watch.md: "A watcher that keeps up continues"
    /// docs/watch.md: "as long as one other replica of each key stays undisturbed"
    /// docs/watch.md: "cursors advance only with checkpoints"
    fn excuses_for_reset(&self, cx: &Context<'_>, by: usize) -> [(Excuse, bool); 4] {
        let (plan, any_key) = (&cx.plan, Key { space: self.space, name: "any".to_owned() });
        let is_near = |k: &usize| plan.datacenters.of(*k) == plan.datacenters.of(by);
        // Some replica must keep its history while the others restart, catch up or move.
        let disturbed = 1 + failures_during_refills(cx).max(plan.may_disturb_two_replicas().into());
        let mut groups = cx.groups_ever_counted(&any_key, Level::LocalQuorum, by);
        let has_history = self.must_follow_moves(cx, by)
            || groups.all(|group| group.len() > disturbed && group.iter().all(is_near));
        let interval_ms = plan.storage.checkpoint_interval_ms;
        let has_checkpoints = interval_ms.is_some_and(|ms| 4 * ms <= plan.cluster.tuning.purge_delay_ms);
        let during = |causes| cx.timeline.disturbances.during(causes, Span::new(self.since, cx.now()));
        [
            (Excuse::Waiting, !self.keeps_up),
            (Excuse::Faults, !plan.fails_one_replica_at_a_time() && during(Cause::OF_PLAN)),
            (Excuse::SmallLimits, during(&[Cause::Limit, Cause::Burst]) || self.has_listed_too_long(cx)),
            (Excuse::Settings, !has_checkpoints || !has_history),
        ]
    }

    /// Whether an earlier burst has left so many keys that the small pages of a simulation could not list them within `purge_delay`.
    ///
    /// docs/watch.md: "A listing takes longer than a cursor lasts."
    fn has_listed_too_long(&self, cx: &Context<'_>) -> bool {
        let time = self.listed_at.unwrap_or(cx.now()).since(self.since);
        cx.timeline.disturbances.first(Cause::Burst) < self.since
            && time > Duration::from_millis(cx.plan.cluster.tuning.purge_delay_ms)
    }

    /// Whether W3 promises that no change of the topology resets it at node `by`, even if all its sources change.
    ///
    /// docs/watch.md: "The watcher avoids a reset only if it is synced and stays connected, and the new replicas list
    /// their keys within `purge_delay`"
    fn must_follow_moves(&self, cx: &Context<'_>, by: usize) -> bool {
        let plan = &cx.plan;
        self.first_synced_by == Some(by)
            && !plan.steps.iter().any(|step| step.act.is_disturbance() || step.act.gives_up_members())
            && ROUND_TRIPS_OF_LISTING * plan.datacenters.rtt_ms <= plan.cluster.tuning.purge_delay_ms
    }

    /// Whether W1 promises that it has the final state of a key.
    pub fn must_know(&self, cx: &mut Context<'_>, key: &Key) -> bool {
        if key.space != self.space || !self.filter.matches(key.name.as_bytes()) {
            return false;
        }
        // Without anti-entropy, a write may never reach the watcher's data centre, or stay on one replica since before
        // the watch.
        let copies: Vec<_> = cx.running_copies(key).collect();
        let has_converged = copies.windows(2).all(|pair| pair[0] == pair[1]);
        let is_final_write = |op: usize| {
            let newest = copies.iter().flatten().map(|record| record.version).max();
            cx.recorder.ops[op].retry_of.is_none()
                && matches!(cx.recorder.outcome(op), Some(Outcome::Written { version, .. }) if Some(*version) == newest)
        };
        let may_be_lost = lost_disks(cx, key) > circumstances(cx, key).replicas / 2;
        // docs/watch.md: "the promises cover only keys that are written after the first `synced`"
        let is_reported = match self.beginning {
            Beginning::Listing => has_converged || cx.plan.datacenters.is_default(),
            Beginning::Pending => false,
            Beginning::Before(first) => {
                let mut later = (first..cx.recorder.ops.len()).filter(|op| cx.recorder.ops[*op].key == *key);
                has_converged && (self.records.contains_key(key) || later.any(is_final_write))
            }
        };
        cx.must_judge(Rule::W1, [(Excuse::LostDisks, may_be_lost), (Excuse::Settings, !is_reported)])
    }

    /// W1: compares its values of a key with the `stored` ones. A node whose clock is ahead reports a value as expired too
    /// early, so values are left out that such a clock may have found expired.
    ///
    /// docs/consistency.md: "two nodes may disagree on whether a key has expired for as long as their clocks differ."
    pub fn check_key(&self, cx: &mut Context<'_>, key: &Key, stored: &[Sibling]) {
        let wall_ms = cx.cluster.now().wall_ms + cx.timeline.clocks.ahead_ms(Span::new(self.since, cx.now()));
        let live = |values: &[Sibling]| -> Vec<Record> {
            values.iter().filter(|value| !value.is_expired(wall_ms)).map(Sibling::to_record).collect()
        };
        let record = self.records.get(key).and_then(Option::as_ref);
        let visible = record.map(|it| Siblings::of(it.view()).visible(wall_ms, None).values);
        let [watched, stored] = [&visible.unwrap_or_default(), stored].map(live);
        cx.count("key of a watcher checked");
        cx.judges(key, &[Feature::Watches]);
        if watched != stored {
            let [watched, stored] =
                [watched, stored].map(|all| all.iter().map(describe_value).collect::<Vec<_>>());
            let what =
                format!("watcher {} ends with {watched:?}, but a read finds {stored:?} (W1)", self.number);
            cx.fail_key(key, what);
        }
    }
}

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let View { number, resets, .. } = self;
        let state = if self.is_synced { "synced" } else { "not synced" };
        write!(f, "watcher {number} is {state}, with {} keys after {resets} resets", self.keys())
    }
}

/// Whether a majority of the replicas that node `by` has ever counted has logged this version, or a newer record or truncation.
fn is_on_majority(cx: &Context<'_>, by: usize, key: &Key, version: Version) -> bool {
    let logged_key = (cx.plan.cluster.keyspaces[key.space].id(), Bytes::from(key.name.clone()));
    let has_it = |k: &&usize| {
        let (invariants, node) = (cx.cluster.invariants(), node_id(**k));
        // docs/watch.md: "it is safe from a power loss only with `sync = "always"`"
        let newest = if cx.plan.storage.syncs_every_write {
            invariants.logged().newest_durable(node, &logged_key)
        } else {
            invariants.logged().newest_appended(node, &logged_key)
        };
        newest.max(invariants.truncation(logged_key.0, node)) >= Some(version)
    };
    let mut groups = cx.groups_ever_counted(key, Level::LocalQuorum, by);
    groups.any(|group| group.iter().filter(has_it).count() > group.len() / 2)
}

/// How many disks of the replicas of a key were lost. One that is refilled before the next fault does not count.
///
/// docs/watch.md: "These promises tolerate as many lost disks as reads at `QUORUM` do."
fn lost_disks(cx: &Context<'_>, key: &Key) -> usize {
    let loses_member = cx.findings().tally.contains_key("member declared lost");
    let is_one_at_a_time = cx.plan.fails_one_replica_at_a_time() && failures_during_refills(cx) == 0;
    if is_one_at_a_time && !loses_member && circumstances(cx, key).replicas > 1 {
        return 0;
    }
    Losses::of_replicas(cx, cx.bucket_of(key)).lasting()
}

/// On a slow node, a refill takes longer than the plan leaves between its faults.
fn failures_during_refills(cx: &Context<'_>) -> usize {
    cx.findings().tally.get(FAILURE_DURING_REFILL).map_or(0, |count| *count as usize)
}

fn may_purge(cx: &Context<'_>) -> bool {
    cx.plan.cluster.tuning.repair_interval_ms != REPAIR_INTERVAL_MS
}

/// Whether the topology is forced, all voters have lost their disks, or a disk has gone back or forgotten its starts, which no peer need
/// have noticed.
///
/// docs/watch.md: "The cluster was restored, lost all its disks or had its topology forced"
/// docs/operations/storage.md: "Without `starts`, watchers read their keys again."
fn may_change_lineage(cx: &Context<'_>) -> bool {
    let losses = Losses::of_cluster(cx);
    let revives_old_data = |fault: &Fault| matches!(fault, Fault::OldDisk { .. } | Fault::StaleReads { .. });
    let is_forced = |act: &Action| matches!(act, Action::Change { what: Change::Force { .. }, .. });
    cx.topologies().after(0).any(|topology| topology.voters().iter().all(|node| losses.includes(*node)))
        || (1..=cx.plan.cluster.nodes).any(|k| cx.cluster.has_lost_starts(k))
        || cx.plan.faults().any(|(_, fault)| revives_old_data(fault))
        || cx.plan.steps.iter().any(|step| is_forced(&step.act))
}

fn describe(event: &WatchEvent) -> String {
    match event {
        WatchEvent::Put { key, record } => format!("put {} {}", key.escape_ascii(), describe_value(record)),
        WatchEvent::Delete { key, version: Some(version) } => {
            format!("delete {} {version}", key.escape_ascii())
        }
        WatchEvent::Delete { key, version: None } => format!("delete {}", key.escape_ascii()),
        WatchEvent::Reset(reason) => format!("reset, {reason}"),
        WatchEvent::Synced => "synced".to_owned(),
        WatchEvent::Stalled => "stalled".to_owned(),
    }
}

fn describe_value(record: &Record) -> String {
    let expiry = record.expiry.at_ms.map(|ms| format!(" until {ms}")).unwrap_or_default();
    format!("{}{expiry}", record.version)
}
