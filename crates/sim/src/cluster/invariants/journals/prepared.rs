//! C5: a commit skips its first phase only if a majority has logged the promise of its ballot.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::identity;

use quorate_serial::{Journal, journal_key};
use quorate_store::log::LogEntry;
use quorate_types::{BucketId, KeyVote, KeyspaceId, Level, NodeId, Timestamp, Version};
use quorate_wire::Proposal;

use super::{Context, counted_groups, majorities};
use crate::cluster::{aside_in, node_id};

/// The ballots that commits have prepared for their successors.
#[derive(Default)]
pub(super) struct PreparedBallots {
    /// The nodes that have logged the promise of each.
    promised_by: BTreeMap<Version, BTreeSet<NodeId>>,
    /// The nodes that have committed.
    runners: BTreeSet<NodeId>,
    are_votes_purged: bool,
}

impl PreparedBallots {
    /// Checks a proposal for the journal that node `k` sends.
    pub fn check_sent(&mut self, cx: &mut Context<'_>, k: usize, proposal: &Proposal) {
        let &Proposal { keyspace, ref key, ballot, next, .. } = proposal;
        if let Some(nodes) = self.promised_by.get(&ballot)
            && !majorities(cx, (keyspace, key), |node| nodes.contains(&node)).any(identity)
        {
            cx.violated(format!("n{k} commits with {ballot}, whose promise no majority has logged (C5)"));
        }
        if let Some(next) = next {
            self.promised_by.entry(next).or_default();
        }
    }

    /// Notes an entry that node `k` logs.
    pub fn on_entry(
        &mut self,
        cx: &Context<'_>,
        k: usize,
        journal: (KeyspaceId, &[u8]),
        entry: &LogEntry<'_>,
    ) {
        match *entry {
            LogEntry::Vote { keyspace, key, vote, .. } if (keyspace, key) == journal => {
                if let Some(nodes) = self.promised_by.get_mut(&KeyVote(vote).promise()) {
                    nodes.insert(node_id(k));
                }
            }
            LogEntry::Purge(mark) => {
                self.are_votes_purged |=
                    mark.keyspace == journal.0.for_votes() && mark.partition == cx.partition_of(journal.1);
            }
            _ => {}
        }
    }

    /// The names under which a commit with `ballot` is counted, which has replaced the journal `before`.
    pub fn on_commit(
        &mut self,
        cx: &Context<'_>,
        (keyspace, ballot): (KeyspaceId, Version),
        before: &Journal,
        journal: &Journal,
    ) -> impl Iterator<Item = &'static str> + use<> {
        self.runners.insert(ballot.node);
        let topology = cx.topologies.values().next_back().expect("there is a first topology");
        let bucket = BucketId { keyspace, partition: cx.partition_of(&journal_key(keyspace)) };
        let replica_sets = counted_groups(topology, bucket, Level::Quorum, None);
        let repeats_a_write = journal.writes.iter().any(|(key, write)| before.writes.get(key) == Some(write));
        let events = [
            (journal.parts != before.parts, "prepared commit of a part"),
            (repeats_a_write, "prepared commit with delayed puts"),
            (replica_sets.len() > 1, "prepared commit during a move"),
            (self.runners.len() > 1, "prepared commit after a takeover"),
            (journal.times.flushed > Timestamp(0), "prepared commit after a flush"),
            (self.are_votes_purged, "prepared commit after a purge of votes"),
            (aside_in(topology, keyspace).is_some(), "prepared commit without a member"),
        ];
        let is_prepared = self.promised_by.contains_key(&ballot);
        events.into_iter().filter(move |(applies, _)| is_prepared && *applies).map(|(_, name)| name)
    }
}
