//! `DEL` or `UNLINK` of one key.
//!
//! | write level | requests |
//! |---|---|
//! | below a majority; levels of data centres; sloppy keyspaces; siblings | a read to count the key, then a delete |
//! | a majority | a change, which deletes the key if it exists |
//! | above a majority, or a majority in a session | a read at that level, the change, and a last request that brings the deletion to the level |
//!
//! A change involves only a majority, and knows no context. So the first read brings a value of fewer replicas to a majority,
//! by its repair. The last request is a read as well, because a delete could remove a value that was written after the
//! change. It is a delete only where reads do not repair before they answer, or one of the two reads has failed.
//!
//! Invariants:
//! - after a change, the count is that of the change: of several clients only one gets 1;
//! - a change that the cluster can't make, because it is not founded yet or its memory is full, is replaced by a read and a delete;
//! - once the change may have written, every failure is an unknown outcome.

use bytes::Bytes;
use quorate_types::{
    KeyspacePolicy, Level, ReadOutcome, ReadRepairPolicy, Refusal, Scope, Version, WriteOutcome,
};
use quorate_wire::{ChangeId, Command, Condition, FailedIn, Failure, RequestBody, ResponseBody};

use crate::outcome;
use crate::request_options::RequestOptions;
use crate::settings::DatacenterSettings;

/// How keys are deleted by a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AtomicPlan {
    level: Level,
    required: u8,
    majority: u8,
    /// Whether a read at `level` repairs before it answers.
    pub(crate) is_repaired: bool,
}

impl AtomicPlan {
    /// `None` if a `DEL` at `level` is a read and a delete.
    pub(crate) fn of(
        policy: &KeyspacePolicy,
        datacenters: Option<&DatacenterSettings>,
        level: Option<Level>,
    ) -> Option<AtomicPlan> {
        let (default, voters) =
            datacenters.map_or((policy.write_level, policy.n), |it| (it.write_level, it.home_replicas));
        let level = level.unwrap_or(default);
        if datacenters.is_some() && level.uses_datacenters() {
            // The majority of a change may be far away, and need not overlap with those of this level.
            return None;
        }
        let counted = if level == Level::All { policy.n } else { voters };
        let (required, majority) = (level.required(counted).ok()? as u8, voters as u8 / 2 + 1);
        let is_repaired = policy.read_repair_at(level) == ReadRepairPolicy::Blocking;
        (required >= majority && !policy.sloppy && !policy.has_siblings()).then_some(AtomicPlan {
            level,
            required,
            majority,
            is_repaired,
        })
    }

    /// Whether the change alone could miss a replica that the level needs, or a write that the session has seen.
    pub(crate) fn needs_more(self, options: RequestOptions) -> bool {
        self.required > self.majority || options.is_in_session
    }

    fn read(self, key: Bytes, options: RequestOptions) -> RequestBody {
        RequestOptions { read: Some(self.level), ..options }.exists(key)
    }
}

/// The request that is under way.
#[derive(Debug)]
enum Step {
    Counting,
    /// The read of `UNLINK`, which deletes even if that fails.
    CountingIfPossible,
    Deleting,
    Reading(AtomicPlan),
    /// With the unknown outcome of the first attempt, if this is the second.
    Changing(AtomicPlan, Option<Box<ResponseBody>>),
    /// With the version of the tombstone, if the change wrote one.
    Spreading(AtomicPlan, Option<Version>),
}

/// The progress of deleting one key, and whether the key existed.
#[derive(Debug)]
pub(crate) struct Deletion {
    step: Step,
    pub(crate) existed: bool,
}

impl Deletion {
    /// An `UNLINK` without an [`AtomicPlan`], whose first request is a plain read.
    pub(crate) const UNLINK: Deletion = Deletion { step: Step::CountingIfPossible, existed: false };

    /// Whether its read must have no influence on what is deleted.
    pub(crate) fn only_counts(&self) -> bool {
        matches!(self.step, Step::CountingIfPossible)
    }

    /// A deletion and its first request.
    pub(crate) fn begin(
        plan: Option<AtomicPlan>,
        key: Bytes,
        options: RequestOptions,
    ) -> (Deletion, RequestBody) {
        let (step, request) = match plan {
            None => (Step::Counting, options.exists(key)),
            Some(plan) if plan.needs_more(options) => (Step::Reading(plan), plan.read(key, options)),
            Some(plan) => (Step::Changing(plan, None), change(key, options, None)),
        };
        (Deletion { step, existed: false }, request)
    }

    /// Returns the next request, or else makes `body` the final response.
    pub(crate) fn on_response(
        &mut self,
        body: &mut ResponseBody,
        key: Bytes,
        options: RequestOptions,
    ) -> Option<RequestBody> {
        let is_found = matches!(body, ResponseBody::Read(ReadOutcome::Found { .. }));
        let has_failed = outcome::error(body).is_some();
        match std::mem::replace(&mut self.step, Step::Deleting) {
            Step::Counting if !has_failed => {
                self.existed = is_found;
                Some(options.delete(key))
            }
            Step::CountingIfPossible => {
                self.existed = is_found || has_failed;
                Some(options.delete(key))
            }
            Step::Reading(mut plan) => {
                // A replica with full memory refuses the repair, but takes a delete.
                let lacks_replicas = matches!(
                    body,
                    ResponseBody::Failed(
                        FailedIn::Read,
                        Failure::Refused(Refusal::NeededReplica(_)) | Failure::TimedOut { .. }
                    )
                );
                plan.is_repaired &= !lacks_replicas;
                self.step = Step::Changing(plan, None);
                (is_found || lacks_replicas || !(has_failed || plan.is_repaired))
                    .then(|| change(key, options, None))
            }
            Step::Changing(_, Some(unknown)) if has_failed => {
                *body = *unknown;
                None
            }
            Step::Changing(plan, _) => self.on_change(plan, body, key, options),
            Step::Spreading(plan, version) if has_failed && plan.is_repaired => {
                self.step = Step::Spreading(AtomicPlan { is_repaired: false, ..plan }, version);
                Some(options.delete(key))
            }
            Step::Spreading(AtomicPlan { required, majority, .. }, Some(version)) => {
                *body = ResponseBody::Write(if has_failed {
                    let version = Some(version);
                    WriteOutcome::Indeterminate { acked: majority, required, version, expires_at_ms: None }
                } else {
                    WriteOutcome::Written { version, expires_at_ms: None, acked: required, required }
                });
                None
            }
            Step::Counting | Step::Deleting | Step::Spreading(_, None) => None,
        }
    }

    fn on_change(
        &mut self,
        plan: AtomicPlan,
        body: &ResponseBody,
        key: Bytes,
        options: RequestOptions,
    ) -> Option<RequestBody> {
        match body {
            ResponseBody::Changed(changed) => {
                self.existed = changed.is_written;
                self.step = Step::Spreading(plan, changed.version.filter(|_| changed.is_written));
                if plan.is_repaired {
                    (plan.required > plan.majority).then(|| plan.read(key, options))
                } else {
                    plan.needs_more(options).then(|| options.delete(key))
                }
            }
            ResponseBody::Write(WriteOutcome::Indeterminate { version: id @ Some(_), .. }) => {
                self.step = Step::Changing(plan, Some(Box::new(body.clone())));
                Some(change(key, options, *id))
            }
            ResponseBody::Failed(_, Failure::Refused(reason))
                if *reason == Refusal::MemoryFull || reason.scope() == Scope::Request =>
            {
                self.step = Step::Counting;
                Some(options.exists(key))
            }
            _ => None,
        }
    }
}

fn change(key: Bytes, options: RequestOptions, id: Option<Version>) -> RequestBody {
    let commands = vec![Command::Delete(Condition::Exists)];
    RequestBody::Change { keyspace: options.keyspace, key, commands, id: ChangeId::after(id) }
}
