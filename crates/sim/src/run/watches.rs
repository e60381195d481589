//! The watchers of a run, and what is promised to them:
//!
//! - W1: after the last write, a watcher catches up and has what reads at ALL return. It is reset after a restore;
//! - W2: the versions of a key never fall, and each delivered record is on a majority;
//! - W3: each reset has a cause, and the failure of one replica at a time is none for a watcher that keeps up. Neither are
//!   purges and moves, while some replica keeps its history;
//! - W4: answers and the memory of nodes are bounded, and no write waits for a watcher.
//!
//! [`client`] sends the requests of one watcher, and [`view`] judges its events.

mod client;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_node::WatchLoad;
use quorate_types::{Level, Mono, ReadOutcome, Sibling, Siblings};
use quorate_wire::{RequestBody, ResponseBody};

use super::context::Context;
use super::datacenters::{local_time_max, may_queue};
use super::recorder::Key;
use super::requests::Intent;
use super::retry::{is_read, repeat};
use super::serial::Serial;
use super::timeline::Cause;
use crate::cluster::WATCH_BYTES_MAX;
use crate::cluster::responses::ClientResponse;
use crate::plan::{RequestKind, WatchAction};
use crate::rules::{Excuse, Rule};
use client::Client;

/// A watcher has caught up if it has received `synced`, and no event for this long.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// The watchers that have started, by number.
#[derive(Default)]
pub(super) struct Watchers(BTreeMap<u64, Client>);

impl Watchers {
    /// Carries out a step of the plan.
    pub fn act(&mut self, cx: &mut Context<'_>, number: u64, action: &WatchAction) {
        match (action, self.0.get_mut(&number)) {
            (WatchAction::Start(spec), None) => _ = self.0.insert(number, Client::new(cx, number, spec)),
            (WatchAction::Pause, Some(client)) => client.pause(cx),
            (WatchAction::Disconnect, Some(client)) => client.disconnect(cx),
            (WatchAction::Resume { by }, Some(client)) => client.resume(cx, Some(*by)),
            _ => {}
        }
        self.send_due(cx);
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.0.values().filter_map(Client::next_timer).min()
    }

    pub fn send_due(&mut self, cx: &mut Context<'_>) {
        self.0.values_mut().for_each(|client| client.send_due(cx));
    }

    /// W4: no watch takes more memory than its limit, the pages that were on their way when it reached that, and one value.
    pub fn check_memory(&self, cx: &mut Context<'_>) {
        if self.0.is_empty() || !cx.has_passed() {
            return;
        }
        let exceeds = |load: &WatchLoad, value_bytes| {
            load.bytes > (load.keys + load.prefixes) * (3 * WATCH_BYTES_MAX + value_bytes)
        };
        let excess = loads(cx).find(|(_, load)| exceeds(load, 0) && exceeds(load, largest_value(cx)));
        if let Some((k, load)) = excess {
            cx.fail(format!("the watches of n{k} take too much memory: {load:?} (W4)"));
        }
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        self.0.values_mut().for_each(|client| client.on_answer(cx, answer));
    }

    /// The state of a watcher as text, unless it has caught up with so many keys and after so many resets.
    pub fn unmet(&self, number: u64, keys: usize, resets: u64) -> Option<String> {
        let Some(client) = self.0.get(&number) else { return Some("it has not started".to_owned()) };
        (!client.view.is_synced_with(keys, resets)).then(|| client.view.to_string())
    }

    pub fn resume_all(&mut self, cx: &mut Context<'_>) {
        self.0.values_mut().for_each(|client| client.resume(cx, None));
    }

    /// The state of a watcher that has not caught up, as text.
    pub fn behind(&self, now: Mono) -> Option<String> {
        let is_behind = |client: &&Client| client.quiet_since().is_none_or(|since| now < since + QUIET_TIME);
        self.0.values().find(is_behind).map(|client| client.view.to_string())
    }

    /// Ends all watches. The watchers keep their keys and cursors.
    pub fn close_all(&mut self, cx: &mut Context<'_>) {
        self.0.values_mut().for_each(|client| client.close(cx));
    }

    /// W1: compares the keys of each watcher with reads at ALL.
    pub fn check_keys(&self, cx: &mut Context<'_>) {
        let asked = cx.plan.steps.iter().filter_map(|step| step.act.request());
        let serial = cx.plan.serial_space().into_iter().flat_map(Serial::strings);
        let mut keys: BTreeSet<Key> = asked.map(|ask| cx.key(ask.space, &ask.key)).chain(serial).collect();
        keys.extend(super::transactions::written_keys(cx));
        for key in keys {
            let views: Vec<_> =
                self.0.values().map(|it| &it.view).filter(|it| it.must_know(cx, &key)).collect();
            if views.is_empty() {
                continue;
            }
            match read(cx, &key) {
                Ok(stored) => views.iter().for_each(|view| view.check_key(cx, &key, &stored)),
                Err(why) => return cx.fail_key(&key, format!("a read at ALL {why}")),
            }
        }
    }

    /// W1: a restore repeats checkpoint numbers, so node `by` must reset each watcher.
    pub fn check_after_restore(&mut self, cx: &mut Context<'_>, by: usize) {
        self.0.values_mut().for_each(|client| client.check_after_restore(cx, by));
    }
}

/// The values of a key at ALL.
pub(super) fn read(cx: &mut Context<'_>, key: &Key) -> Result<Vec<Sibling>, String> {
    read_by(cx, cx.replicas_of(key)[0], key, Duration::from_millis(200))
}

/// The same through node `by`, with this `pause` between two attempts.
pub(super) fn read_by(
    cx: &mut Context<'_>,
    by: usize,
    key: &Key,
    pause: Duration,
) -> Result<Vec<Sibling>, String> {
    let space = &cx.plan.cluster.keyspaces[key.space];
    let (keyspace, key, level) = (space.id(), key.name.clone().into(), Some(Level::All));
    let get = if space.kind.is_serial() {
        RequestBody::Get { keyspace, key, level }
    } else {
        RequestBody::CausalGet { keyspace, key, level, context: Box::default() }
    };
    let is_success = |body: &ResponseBody| is_read(body) || matches!(body, ResponseBody::Siblings(_));
    Ok(match repeat(&mut cx.cluster, by, &get, pause, is_success)? {
        ResponseBody::Siblings(siblings) => siblings.values,
        ResponseBody::Read(ReadOutcome::Found { record }) => Siblings::of(record.view()).values,
        _ => Vec::new(),
    })
}

/// W4: a node that still keeps anything for a watch, as text.
pub(super) fn leftover(cx: &Context<'_>) -> Option<String> {
    cx.running().find_map(|k| {
        let statuses = cx.cluster.replica(k).shards().iter().map(|shard| shard.status(cx.cluster.now()));
        let mut kept = statuses.map(|status| (status.watches, status.watch_streams_bytes));
        let (load, bytes) = kept.find(|kept| *kept != Default::default())?;
        Some(format!("n{k} keeps {load:?} and {bytes} bytes of streams after all watchers have left (W4)"))
    })
}

/// The watches of each running shard, with its node.
fn loads(cx: &Context<'_>) -> impl Iterator<Item = (usize, WatchLoad)> {
    cx.running().flat_map(|k| cx.cluster.replica(k).shards().iter().map(move |shard| (k, shard.watch_load())))
}

fn largest_value(cx: &Context<'_>) -> usize {
    let requests = cx.plan.steps.iter().filter_map(|step| step.act.request());
    let bytes = |what: &RequestKind| if let RequestKind::Put { bytes, .. } = what { *bytes } else { 0 };
    requests.filter(|ask| !cx.plan.is_cache(ask.space)).map(|ask| bytes(&ask.what)).max().unwrap_or(0)
}

/// W4: without a fault or change, a write takes no longer than its syncs and ticks. With data centres, G2 says so.
pub(super) fn check_write_times(cx: &mut Context<'_>) {
    if !cx.plan.datacenters.is_default() {
        return;
    }
    let transactions_wait = Duration::from_millis(cx.plan.transaction_clients().map_or(0, |_| 200));
    for (id, op) in cx.recorder.ops.clone().iter().enumerate() {
        let recorded = &cx.recorder.history.ops()[id];
        // docs/operations/backup.md: "A deletion waits for the snapshots"
        let phases = 1 + u32::from(matches!(op.intent, Intent::Truncate));
        // Before those, it waits for the transactions that have begun.
        let time_max = phases * local_time_max(cx) + (phases - 1) * transactions_wait;
        let due = recorded.begun + time_max;
        let is_late = recorded.answers.first().is_none_or(|answer| answer.at > due);
        let [limits, faults] = cx.excuses_during(Cause::OF_PLAN, cx.span(recorded.begun, Some(due)));
        if op.writes()
            && cx.stays_ordinary(op.key.space)
            && cx.ballots(&op.key).is_none()
            && cx.must_judge(Rule::W4, [limits, (Excuse::SmallLimits, may_queue(cx, op)), faults])
        {
            if is_late {
                cx.fail_key(&op.key, format!("#{id} takes more than {time_max:?} beside watchers (W4)"));
            }
            cx.count("time of a write checked beside watchers");
        }
    }
}
