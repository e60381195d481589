//! The read that turns a reported key into the event of a watch.
//!
//! It is a read at LOCAL_QUORUM with blocking repair, whatever the keyspace's defaults are, so the versions that a watcher sees
//! never fall. It also asks the replicas that reported the key. Suppose that only A has a deletion and reports it. A read of B
//! and C would find the old value, and A would never report the key again.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, NodeId, Refusal, Token, mutant};

use super::Reads;
use super::task::ReadTask;
use crate::answer::ReadEnd;
use crate::context::Context;
use crate::head::{Head, Owner};
use crate::plan::{Operation, PlanRequest, plan};
use crate::replicas::ReplicaMask;
use crate::request::Liveness;

/// A watch repeats a read that has taken this long.
const TIMEOUT: Duration = Duration::from_secs(2);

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

impl Reads {
    pub(crate) fn start_for_watch(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        number: u64,
        read: WatchRead,
    ) {
        let WatchRead { keyspace, token, key, reporters, epoch } = read;
        let (owner, level, deadline) =
            (Owner::Watch(number), Some(Level::LocalQuorum), context.now.mono + TIMEOUT);
        let read =
            Head { owner, keyspace, key, token, level, deadline, want_receipt: false, needs_value: true };
        let planned = plan(context, live, &PlanRequest::of(&read, Operation::Watch));
        let Some(plan) = planned.ok().filter(|_| context.shared.topology.epoch() >= epoch) else {
            return context.end_read(owner, ReadEnd::refused(Refusal::Unreachable), None, None);
        };
        let slot = self.insert(ReadTask::new(context, live, read, &plan));
        if let Some(task) = self.get_mut(slot) {
            let mut reporters = task.tracker.quorum.replicas.members_where(|node| reporters.contains(&node));
            mutant!(watches::ReporterNotRead => reporters = ReplicaMask::NONE);
            task.begin_for_watch(context, slot, reporters);
        }
    }
}
