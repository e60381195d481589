//! A backup as `kvctl` takes it: the nodes pause their transactions and count their intents, take their snapshots one after the other,
//! and count again.
//!
//! M8: if no node had an intent before, and none has taken one meanwhile, the snapshots have no part of a transaction. That holds
//! however short the pause was.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Mono, Record, Version};
use quorate_wire::IntentCounts;

use crate::random::{Stream, pick};
use crate::run::context::Context;
use crate::run::losses::Losses;
use crate::run::recorder::Key;

/// The newest record of each key in the snapshots.
pub(super) type Records = BTreeMap<Key, Record>;

pub(super) struct Backup {
    pub next: Mono,
    pause_until: Mono,
    between_ms: u64,
    /// The epoch and the incarnations of the nodes when it began.
    began_with: (u64, Vec<u64>),
    /// The counts that showed no intent.
    before: Option<Vec<IntentCounts>>,
    /// How many nodes have taken their snapshots.
    taken: usize,
    keys: Vec<Key>,
    records: Records,
}

impl Backup {
    pub fn begin(cx: &Context<'_>, draw: &mut Stream, keys: Vec<Key>) -> Backup {
        let (pause_until, between_ms) = (cx.after(pick(draw, &[0, 50, 300])), pick(draw, &[0, 5, 20]));
        let (began_with, records) = (identity(cx), Records::new());
        Backup { next: cx.now(), pause_until, between_ms, began_with, before: None, taken: 0, keys, records }
    }

    /// Takes the step that is due. Returns whether it goes on, and adds its records to those that are `proven` if it ends well.
    pub fn advance(&mut self, cx: &mut Context<'_>, proven: &mut Vec<Records>) -> bool {
        let is_usable = |k| cx.cluster.is_up(k) && !cx.cluster.is_paused(k) && !cx.cluster.is_loading(k);
        if !cx.nodes().all(is_usable) || identity(cx) != self.began_with || !Losses::of_cluster(cx).is_empty()
        {
            return false;
        }
        self.next = cx.after(self.between_ms);
        let Some(before) = &self.before else {
            let counts = pause(cx, self.pause_until.max(cx.now()).since(cx.now()));
            self.before = counts.iter().all(|it| it.unfinished == 0).then_some(counts);
            self.next = cx.after(5);
            return self.before.is_some() || cx.now() < self.pause_until;
        };
        if self.taken == cx.plan.cluster.nodes {
            let after = pause(cx, Duration::ZERO);
            if after.iter().zip(before).all(|(after, before)| after.applied == before.applied) {
                proven.push(std::mem::take(&mut self.records));
            }
            return false;
        }
        self.taken += 1;
        for key in self.keys.iter().filter(|key| cx.replicas_of(key).contains(&self.taken)) {
            if let Some(record) = cx.cluster.copy_in(key.space, self.taken, key.name.as_bytes()) {
                let entry = self.records.entry(key.clone());
                entry.and_modify(|known| _ = known.merge(&record)).or_insert(record);
            }
        }
        true
    }
}

fn identity(cx: &Context<'_>) -> (u64, Vec<u64>) {
    (cx.cluster.topology().epoch(), cx.nodes().map(|k| cx.cluster.incarnation(k)).collect())
}

fn pause(cx: &mut Context<'_>, time: Duration) -> Vec<IntentCounts> {
    cx.nodes().flat_map(|k| cx.cluster.pause_transactions(k, time)).collect()
}

/// M8. `written` has the keys of each committed transaction, with the versions that its answer has named.
pub(super) fn check(cx: &mut Context<'_>, records: &Records, written: &[(usize, &[(Bytes, Version)])]) {
    cx.count("backup beside transactions checked");
    if let Some((key, _)) = records.iter().find(|(_, record)| record.intent_id().is_some()) {
        cx.fail_key(key, "a backup has an intent in spite of its proof (M8)".to_owned());
    }
    for &(space, versions) in written {
        let saved = |key: &Bytes| records.get(&Key { space, name: String::from_utf8_lossy(key).into() });
        let has = |(key, version): &(Bytes, Version)| saved(key).is_some_and(|it| it.version == *version);
        // A resolution that was repeated has written its value with several versions.
        let lacks = |(key, version): &(Bytes, Version)| {
            saved(key)
                .is_some_and(|it| it.version < *version && it.value != cx.cluster.logged_value(key, *version))
        };
        if versions.iter().any(has) && versions.iter().any(lacks) {
            cx.fail(format!("a backup has only some of {versions:?} in spite of its proof (M8)"));
        }
    }
}
