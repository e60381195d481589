//! What `kvctl undelete` can bring back after an acknowledged truncation:
//!
//! - Y2: if the snapshots cover all partitions, they have every write that was acknowledged at `QUORUM` or `ALL` before it was sent;
//! - Y3: in a serial keyspace, they have exactly the state before the flush. J1 judges that as a read in the same step as the flush;
//! - Y4: without faults, they cover all partitions, or the keyspace was empty.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_checker::history::Outcome;
use quorate_serial::is_journal_key;
use quorate_types::{BucketId, KeyspaceId, Level, Mono, PartitionId, Record, Timestamp};
use quorate_wire::JournalState;

use super::context::Context;
use super::losses::Losses;
use super::recorder::Key;
use super::requests::{Intent, Op};
use super::timeline::{Cause, Span};
use crate::cluster::{Snapshot, counted_groups};
use crate::rules::{Excuse, Rule};

/// The merged snapshots of one deletion.
#[derive(Default)]
pub(super) struct Kept {
    pub records: BTreeMap<Bytes, Record>,
    /// That of the truncation before it.
    pub mark: Timestamp,
}

impl Kept {
    /// What is kept of the deletions that `is_meant` selects, if `rule` must judge that. Their request took that `span`, and
    /// `has_waited` if it may not have had the time for snapshots.
    pub fn to_judge(
        cx: &mut Context<'_>,
        rule: Rule,
        (span, has_waited): (Span, bool),
        is_meant: impl Fn(&Snapshot) -> bool,
    ) -> Option<Kept> {
        let meant = || cx.cluster.snapshots().iter().filter(|it| is_meant(it));
        let deletions: BTreeSet<_> = meant().map(|it| &it.deletion).collect();
        let kept = deletions
            .into_iter()
            .find_map(|deletion| Kept::merge(meant().filter(|it| it.deletion == *deletion)));
        let [limits, faults] = cx.excuses_during(Cause::OF_PLAN, span);
        // docs/operations/backup.md: "If too many nodes were down or too slow, `undelete` needs `--partial`."
        let is_due = cx.must_judge(Rule::Y4, [limits, faults, (Excuse::Waiting, has_waited)]);
        // Y2 asks for the lost disks of each key.
        // docs/queues.md: "Losing the disks of a majority of a partition's replicas can lose jobs"
        let has_lost = rule == Rule::Y3 && Losses::of_cluster(cx).during(span);
        let is_judged =
            cx.must_judge(rule, [(Excuse::LostDisks, has_lost), (Excuse::Faults, kept.is_none() && !is_due)]);
        is_judged.then(|| kept.unwrap_or_default())
    }

    /// `None` if `kvctl` would warn or ask for `--partial`.
    fn merge<'a>(all: impl Iterator<Item = &'a Snapshot>) -> Option<Kept> {
        let is_in_time = |it: &&Snapshot| match it.deletion.journal {
            JournalState::Absent => true,
            JournalState::Stored => it
                .records
                .iter()
                .all(|(key, record)| is_journal_key(key) || record.version.timestamp <= it.deletion.newest),
            JournalState::Unstored => false,
        };
        let all: Vec<_> = all.filter(is_in_time).collect();
        let Snapshot { deletion, topology, .. } = all.first()?;
        let keyspace = KeyspaceId::of_name(&deletion.keyspace);
        let is_sloppy = topology.keyspace(keyspace)?.policy().sloppy;
        let members = topology.members().iter().map(|member| member.node);
        let absent: Vec<_> = members.filter(|node| all.iter().all(|it| it.node != *node)).collect();
        let groups =
            |partition| counted_groups(topology, BucketId { keyspace, partition }, Level::Quorum, None);
        let is_covered = PartitionId::all().flat_map(groups).all(|voters| {
            absent.iter().filter(|node| is_sloppy || voters.contains(node)).count() <= voters.len() / 2
        });
        let mut records = BTreeMap::<Bytes, Record>::new();
        for (key, record) in all.iter().flat_map(|it| &it.records) {
            records.entry(key.clone()).or_insert_with(|| record.clone()).merge(record);
        }
        (is_covered && all.iter().all(|it| it.topology == *topology))
            .then_some(Kept { records, mark: deletion.mark })
    }
}

/// Y2 and Y4 in ordinary keyspaces.
pub(super) fn check(cx: &mut Context<'_>) {
    for id in 0..cx.recorder.ops.len() {
        let op = &cx.recorder.ops[id];
        if op.intent == Intent::Truncate
            && op.retry_of.is_none()
            && cx.stays_ordinary(op.key.space)
            && cx.recorder.succeeded(id)
        {
            check_truncation(cx, id);
        }
    }
}

fn check_truncation(cx: &mut Context<'_>, id: usize) {
    let (Op { key, time_left, .. }, recorded) = (cx.recorder.ops[id].clone(), &cx.recorder.history.ops()[id]);
    let (space, name) = (key.space, cx.plan.cluster.keyspaces[key.space].name.clone());
    let since_start = recorded.begun;
    let [sent, ended] = [since_start, recorded.answers[0].at].map(|at| Mono(cx.begin.0 + at.0));
    let mut others = cx.recorder.truncations(space, &[Level::Quorum, Level::All]);
    others.retain(|other| other.begun <= ended);
    let own = others.iter().position(|other| other.begun == sent).expect("it was not refused");
    others.remove(own);
    let span = Span::new(sent, ended);
    let Outcome::Written { version: truncated, .. } = recorded.answers[0].outcome else { return };
    // A deletion that already knows the mark of this one is a later one, even if this one is not answered yet.
    let is_meant = |Snapshot { deletion, asked, .. }: &Snapshot| {
        deletion.keyspace == name && (sent..=ended).contains(asked) && deletion.mark < truncated.timestamp
    };
    let Some(kept) = Kept::to_judge(cx, Rule::Y2, (span, 2 * ended.since(sent) >= time_left), is_meant)
    else {
        return;
    };
    let ops =
        || cx.recorder.ops.iter().zip(cx.recorder.history.ops()).filter(|(op, _)| op.key.space == space);
    // A tombstone or an expired value that is at least as new may be purged.
    let may_vanish = |key: &Key, written| {
        ops().any(|(op, it)| {
            let outcome = it.answers.first().map(|answer| &answer.outcome);
            op.key == *key
                && cx.begin.0 + it.begun.0 <= ended.0
                && matches!(op.intent, Intent::Delete | Intent::Put { expires: true, .. })
                && !matches!(outcome, Some(Outcome::Written { version, .. }) if *version < written)
        })
    };
    let may_be_lost = |key, write| {
        let losses = cx.losses_of(key);
        losses.during(span) || losses.missing_copies(write, 2, span) > 0
    };
    let missing = ops().find_map(|(op, recorded)| {
        let answer = recorded.answers.first().filter(|answer| answer.at < since_start)?;
        let Outcome::Written { version, .. } = answer.outcome else { return None };
        // docs/operations/backup.md: "every write that was acknowledged at `QUORUM` before the deletion was sent"
        let is_promised = op.intent != Intent::Truncate && matches!(op.level, Level::Quorum | Level::All);
        let first_attempt = op.retry_of.map_or(recorded, |first| &cx.recorder.history.ops()[first]);
        let may_be_truncated = version.timestamp <= kept.mark && !others.is_empty()
            || kept.records.is_empty()
                && others.iter().any(|other| other.may_follow(Mono(cx.begin.0 + first_attempt.begun.0)));
        let record = kept.records.get(op.key.name.as_bytes());
        let is_kept =
            record.map_or_else(|| may_vanish(&op.key, version), |record| record.newest() >= version);
        (is_promised
            && !may_be_truncated
            && !is_kept
            && !may_be_lost(&op.key, cx.span(first_attempt.begun, Some(answer.at))))
        .then(|| (op.key.clone(), version))
    });
    if let Some((key, version)) = missing {
        let what =
            format!("the snapshots before truncation #{id} lack the acknowledged write {version} (Y2)");
        cx.fail_key(&key, what);
    }
}
