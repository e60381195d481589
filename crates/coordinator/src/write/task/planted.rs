//! The [planted bugs](quorate_types::mutants) that make a write send the wrong effects or miscount its answers.
//!
//! Without the feature `mutants` nothing here has an effect, so a reader of the write path can skip these calls. A bug that only
//! undoes one line stays beside that line.

use quorate_types::{NodeId, Refusal, mutant};

use super::{Context, Effect, Purpose, ReplicaMask, Slot, Stamp, WriteHandle, WriteResult, WriteTask};

/// The write in `slot` has just been sent to the replicas `alive`, and to its stand-ins.
#[inline]
pub(super) fn after_send(task: &mut WriteTask, context: &mut Context, slot: Slot, alive: ReplicaMask) {
    let (quorum, to, handle) = (&task.tracker.quorum, context.shared.config.node, WriteHandle::from(slot));
    mutant!(NoHintForDown => task.missed = ReplicaMask::NONE);
    mutant!(ForeignAckCounts if quorum.replicas.member(to).is_none() => {
        let (write, time_left_ms) = (task.keyed(), context.time_left_ms(task.head.deadline));
        context.out.push(Effect::Write { to, handle, write, purpose: Purpose::Write, time_left_ms });
    });
    mutant!(serial::PutAsRepair if task.chosen == Stamp::Committed => send_as_hints(context, handle));
    mutant!(datacenters::ForwardCounts if quorum.counted() != quorum.replicas.all() && alive.len() > 1 => miscount(task));
    mutant!(datacenters::ForwardBeforeMayExist => task.forward(context));
}

/// The tracker has received `result`, and awaited it if it names a `member`. Returns whether a bug has counted it already.
#[inline]
pub(super) fn on_result(
    task: &mut WriteTask,
    context: &Context,
    from: NodeId,
    member: Option<u8>,
    result: &mut WriteResult,
) -> bool {
    let is_surplus = || member.is_none() && *result == WriteResult::Acked;
    mutant!(ForeignAckCounts if is_surplus() && from == context.shared.config.node => return miscount(task));
    mutant!(DuplicateAckCounts if is_surplus() => return miscount(task));
    mutant!(LostIsRefused if *result == WriteResult::Lost => *result = WriteResult::Refused(Refusal::Unreachable));
    false
}

/// Counts an acknowledgement for a replica that has not sent it. Returns whether there was such a replica.
pub(super) fn miscount(task: &mut WriteTask) -> bool {
    let Some(other) = task.tracker.waiting.first() else { return false };
    task.tracker.answered.insert(other);
    task.tracker.waiting.remove(other)
}

fn send_as_hints(context: &mut Context, sent: WriteHandle) {
    for effect in context.out.iter_mut() {
        if let Effect::Write { handle, purpose: purpose @ Purpose::Write, .. } = effect
            && *handle == sent
        {
            *purpose = Purpose::Hint;
        }
    }
}
