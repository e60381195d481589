//! The read that turns a reported key into the event of a watch.
//!
//! It is a read at LOCAL_QUORUM with blocking repair, whatever the keyspace's defaults are, so the versions that a watcher sees
//! never fall. It also asks the replicas that reported the key. Suppose that only A has a deletion and reports it. A read of B
//! and C would find the old value, and A would never report the key again.

use bytes::Bytes;
use quorate_types::{Consistency, KeyspaceId, Mono, NodeId, ReadOutcome, Record, Refusal, Token, mutant};
use quorate_wire::ResponseBody;

use super::Reads;
use super::task::ReadTask;
use crate::answer::Caveats;
use crate::context::Context;
use crate::plan::{Operation, PlanRequest, plan};
use crate::replicas::ReplicaMask;
use crate::request::{ClientRead, Liveness, Origin};

/// A key to read for a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchRead {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key's token.
    pub token: Token,
    /// The key.
    pub key: Bytes,
    /// The nodes that reported it. Those that are not among its current replicas are ignored.
    pub reporters: Vec<NodeId>,
    /// The newest epoch among the reporters. An older topology may not list them as replicas yet.
    pub epoch: u64,
}

/// The end of a [`WatchRead`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchReadResult {
    /// Whether a majority of the replicas has `record`. If not, the read has failed.
    pub is_confirmed: bool,
    /// The record, which may be a tombstone or expired.
    pub record: Option<Record>,
    /// The reporters that did not answer, although a majority did.
    pub missed: Vec<NodeId>,
}

impl WatchReadResult {
    /// The result of the read that was answered with `body`.
    pub(crate) fn new(body: ResponseBody, Caveats { missed, version_min }: Caveats) -> WatchReadResult {
        let record = match body {
            // The value is copied, because a slow watcher would otherwise keep the whole frame in memory.
            ResponseBody::Read(ReadOutcome::Found { record }) => {
                Some(Record { value: record.value.as_deref().map(Bytes::copy_from_slice), ..record })
            }
            ResponseBody::Read(ReadOutcome::Deleted { version }) => Some(Record::tombstone(version)),
            ResponseBody::Read(ReadOutcome::NotFound { expired }) => expired.map(Record::tombstone),
            _ => return WatchReadResult { missed, ..WatchReadResult::default() },
        };
        WatchReadResult { is_confirmed: record.as_ref().map(Record::newest) >= version_min, record, missed }
    }
}

impl Reads {
    pub(crate) fn start_for_watch(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        (origin, deadline): (Origin, Mono),
        read: WatchRead,
    ) {
        let WatchRead { keyspace, token, key, reporters, epoch } = read;
        let (level, bytes) = (Some(Consistency::LocalQuorum), key.len() as u64);
        let (partition, operation) = (token.partition(), Operation::Watch);
        let planned =
            plan(context, live, &PlanRequest { keyspace, partition, level, operation, deadline, bytes });
        let Some(plan) = planned.ok().filter(|_| context.shared.topology.epoch() >= epoch) else {
            return context.answer(origin, ResponseBody::Refused(Refusal::Unreachable), None);
        };
        context.shared.load.enter(bytes);
        let read = ClientRead { origin, keyspace, key, token, level, deadline, want_receipt: false };
        let slot = self.insert(ReadTask::new(context, live, read, &plan));
        if let Some(task) = self.get_mut(slot) {
            let mut reporters = task.tracker.quorum.replicas.members_where(|node| reporters.contains(&node));
            mutant!(watches::ReporterNotRead => reporters = ReplicaMask::NONE);
            task.begin_for_watch(context, slot, reporters);
        }
    }
}
