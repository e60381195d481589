//! P2: once a key was purged without one member, no read at any level returns an older value.
//!
//! That member still has such a value, and may serve it to its own clients for as long as it is cut off. So a read counts only if
//! its coordinator has the epoch of the purge.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_store::log::PartitionMark;
use quorate_types::{BucketId, KeyspaceId, ReadOutcome, RecordRef, Timestamp, Version};
use quorate_wire::{FailedIn, Failure, Request, RequestBody, ResponseBody};

use super::Context;
use crate::cluster::members::absent_replica;

#[derive(Default)]
pub(crate) struct Purged {
    /// The deletions and expiring values that each node has logged, each with the time from which it is dead.
    dying: BTreeMap<(usize, BucketId), BTreeMap<Bytes, (Version, Timestamp)>>,
    /// The newest version of each key that was purged without a member, and the epoch of that purge.
    gone: BTreeMap<(KeyspaceId, Bytes), (Version, u64)>,
    /// The version that a read must not fall below, by its session and number.
    reads: BTreeMap<(u64, u64), Version>,
    pub reads_checked: u64,
}

impl Purged {
    /// The number of keys that were purged without a member.
    pub fn keys(&self) -> u64 {
        self.gone.len() as u64
    }

    pub fn note_record(&mut self, k: usize, bucket: BucketId, key: &[u8], record: RecordRef<'_>) {
        if let Some(dead_from) = record.dead_from() {
            let dying = self.dying.entry((k, bucket)).or_default();
            dying.insert(Bytes::copy_from_slice(key), (record.version, dead_from));
        }
    }

    /// Node `k` is the first to purge up to `mark`. Later ones don't count: the member may drop deletions that nobody else had.
    ///
    /// docs/operations/failures.md: "Writes and deletions that only the absent node has may then be lost"
    pub fn note_purge(&mut self, cx: &Context<'_>, (k, epoch): (usize, u64), mark: PartitionMark) {
        let bucket = BucketId { keyspace: mark.keyspace, partition: mark.partition };
        let dying = self.dying.entry((k, bucket)).or_default();
        let absent = cx.topologies.get(&epoch).and_then(|topology| absent_replica(topology, bucket));
        for (key, (version, _)) in dying.extract_if(.., |_, (_, dead_from)| *dead_from <= mark.through) {
            if absent.is_some() {
                self.gone.insert((mark.keyspace, key), (version, epoch));
            }
        }
    }

    /// A request arrives at a shard that has `epoch`.
    ///
    /// docs/consistency.md: "The value may be stale until a hint or repair arrives."
    pub fn note_request(&mut self, session: u64, request: &Request, epoch: u64) {
        if let RequestBody::Get { keyspace, key, .. } = &request.body
            && let Some((version, _)) = self.gone.get(&(*keyspace, key.clone())).filter(|it| it.1 <= epoch)
        {
            self.reads.insert((session, request.number), *version);
        }
    }

    pub fn check_answer(&mut self, cx: &mut Context<'_>, request: (u64, u64), body: &ResponseBody) {
        let Some(purged) = self.reads.remove(&request) else { return };
        match body {
            ResponseBody::Read(ReadOutcome::Found { record }) if record.version < purged => {
                let version = record.version;
                cx.violated(format!(
                    "a read returns {version}, after {purged} has replaced it and was purged (P2)"
                ));
            }
            ResponseBody::Failed(FailedIn::Read, Failure::Unavailable { .. })
            | ResponseBody::Failed(FailedIn::Admission, Failure::Refused(_)) => {}
            _ => self.reads_checked += 1,
        }
    }
}
