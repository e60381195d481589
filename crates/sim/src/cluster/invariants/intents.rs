//! What the logs and the answers may show of the transactions of ordinary keyspaces.
//!
//! - M5: an intent is laid with the reserved expiry, and no write of a value alone inherits that. No answer shows an intent or a decision key.
//! - M6: a commit is first logged with its id as its version, and not below a seal.
//! - M7: a commit that a majority has stays until all of its intents are replaced. No intent is rolled back before its commit is, if
//!   any replica takes that.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_store::log::LogEntry;
use quorate_types::intent::{Commit, Intent, TransactionId, is_decision_key};
use quorate_types::{KeyspaceId, Level, NodeId, ReadOutcome, Record, RecordRef, Version};
use quorate_wire::{PageOutcome, ResponseBody};

use super::{Context, counted_groups};

type KeyId = (KeyspaceId, Bytes);

#[derive(Default)]
pub(crate) struct Intents {
    /// The newest record that any node has logged, of each key that has had an intent or a commit.
    newest: BTreeMap<KeyId, Record>,
    /// The intents that any node has logged.
    laid: BTreeSet<(TransactionId, Bytes)>,
    /// The transactions whose commit any node has logged.
    commits: BTreeSet<TransactionId>,
    /// The keys in which each was rolled back while its decision key had no later record.
    given_up: BTreeMap<TransactionId, BTreeSet<Bytes>>,
    /// Whether a truncation or a lost disk may have taken records, which ends M7.
    may_miss_records: bool,
}

impl Intents {
    /// The keys that have had an intent or a commit.
    pub fn keys_of(&self, keyspace: KeyspaceId) -> impl Iterator<Item = &Bytes> {
        self.newest.keys().filter(move |(of, _)| *of == keyspace).map(|(_, key)| key)
    }

    pub fn on_disk_lost(&mut self) {
        self.may_miss_records = true;
    }

    pub fn check_entry(&mut self, cx: &mut Context<'_>, k: usize, entry: &LogEntry<'_>) {
        let (keyspace, key, record, is_vote) = match *entry {
            LogEntry::Mutation { keyspace, key, record } => (keyspace, key, record, false),
            LogEntry::Vote { keyspace, key, record: Some(record), .. } => (keyspace, key, record, true),
            LogEntry::Truncation { .. } => return self.may_miss_records = true,
            _ => return,
        };
        let (intent, commit) = (record.value.and_then(Intent::id_in), record.value.and_then(Commit::id_in));
        if self.newest.is_empty() && intent.is_none() {
            return;
        }
        let (id, version) = ((keyspace, Bytes::copy_from_slice(key)), record.version);
        let before = self.newest.get(&id).cloned();
        let is_split = |it: &Record| it.intent_id().is_some() && record.expiry.version < it.version;
        let is_laid = intent.is_some_and(|intent| self.laid.insert((intent, id.1.clone())));
        if is_laid && !record.expiry.is_unfinished() {
            cx.violated(format!("n{k} gives an intent of {} another expiry (M5)", key.escape_ascii()));
        } else if before.as_ref().is_some_and(|it| it.version < version && is_split(it)) {
            cx.violated(format!("n{k} gives a value of {} the expiry of an intent (M5)", key.escape_ascii()));
        }
        if let Some(commit) = commit {
            let sealed = cx.store_of(k, key).sealed(keyspace, cx.partition_of(key));
            if self.commits.insert(commit) && (version != commit.version || version.timestamp < sealed) {
                cx.violated(format!(
                    "n{k} takes the commit of {} as {version}, with the seal {sealed:?} (M6)",
                    commit.version
                ));
            }
            self.check_verdict(cx, commit);
        }
        match before {
            Some(before) if before.version >= version => return,
            Some(before) if !self.may_miss_records => {
                self.check_resolved(cx, &id, &before, commit);
                if is_vote {
                    self.note_rollback(cx, &id, &before, record);
                }
            }
            None if intent.or(commit).is_none() => return,
            _ => {}
        }
        // A round that has missed an intent on a minority looks like a rollback. The intent is then laid again.
        if let Some(keys) = intent.and_then(|intent| self.given_up.get_mut(&intent)) {
            keys.remove(key);
        }
        self.newest.insert(id, record.to_record());
    }

    /// A decision key that had the record `before` gets a newer one, which may be the commit of `next`.
    fn check_resolved(&self, cx: &mut Context<'_>, id: &KeyId, before: &Record, next: Option<TransactionId>) {
        let commit = before.value.as_deref().and_then(Commit::decode);
        let Some(commit) = commit.filter(|commit| Some(commit.id) != next) else { return };
        let has_intent = |key: &&Bytes| {
            self.newest.get(&(id.0, (*key).clone())).and_then(Record::intent_id) == Some(commit.id)
        };
        if let Some(key) = commit.keys.iter().find(has_intent).filter(|_| is_chosen(cx, id, before.version)) {
            cx.violated(format!(
                "the commit of {} is replaced while {} has its intent (M7)",
                commit.id.version,
                key.escape_ascii()
            ));
        }
    }

    /// A round replaces the record `before` of a key.
    fn note_rollback(
        &mut self,
        cx: &mut Context<'_>,
        (keyspace, key): &KeyId,
        before: &Record,
        record: RecordRef<'_>,
    ) {
        let Some(Intent { id, old: Some(old), new, .. }) = before.value.as_deref().and_then(Intent::decode)
        else {
            return;
        };
        let decision = (*keyspace, id.decision_key());
        let is_decided =
            cx.replicas.machines().any(|it| cx.logged.newest_appended(it.id(), &decision) > Some(id.version));
        if record.value.is_some()
            && record.value == old.value.as_deref()
            && old.value != new.value
            && !is_decided
        {
            self.given_up.entry(id).or_default().insert(key.clone());
            self.check_verdict(cx, id);
        }
    }

    fn check_verdict(&self, cx: &mut Context<'_>, id: TransactionId) {
        if self.commits.contains(&id) && self.given_up.get(&id).is_some_and(|keys| !keys.is_empty()) {
            cx.violated(format!(
                "{} is rolled back without a decision, and a replica takes its commit (M7)",
                id.version
            ));
        }
    }
}

/// Whether a majority of the replicas certainly has a key with this `version` on disk.
fn is_chosen(cx: &Context<'_>, id: &KeyId, version: Version) -> bool {
    let bucket = cx.bucket_of(id.0, &id.1);
    // A future replica drops its copy if the move begins again.
    let has_kept = |node| !cx.has_dropped(cx.replicas.number_of(node), id, version);
    let has_it = |node: &&NodeId| cx.logged.newest_synced(**node, id) == Some(version) && has_kept(**node);
    let topology = cx.topologies.values().next_back().expect("a cluster begins with a topology");
    let groups = counted_groups(topology, bucket, Level::Quorum, None);
    groups.iter().all(|group| 2 * group.iter().filter(has_it).count() > group.len())
}

pub(super) fn check_answer(cx: &mut Context<'_>, k: usize, body: &ResponseBody) {
    let is_hidden = |record: &Record| record.intent_id().is_some() || record.expiry.is_unfinished();
    let shows_any = match body {
        ResponseBody::Read(ReadOutcome::Found { record }) => is_hidden(record),
        ResponseBody::Page(PageOutcome::Page { entries, .. }) => {
            entries.iter().any(|(key, record)| is_decision_key(key) || is_hidden(record))
        }
        _ => false,
    };
    if shows_any {
        cx.violated(format!("n{k} shows a record of a transaction to a client: {body:?} (M5)"));
    }
}
