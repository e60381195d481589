//! Plans a request before anything is sent: its replicas, how many must answer, and whether enough are alive.

use quorate_types::{KeyspaceId, Level, Mono, PartitionId, Refusal};

use crate::config::KeyspacePolicy;
use crate::context::Context;
use crate::quorum::Quorum;
use crate::replicas::{Members, Replicas};
use crate::request::{ClientExplain, Liveness};

/// The properties of a request that planning needs.
pub(crate) struct PlanRequest {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) partition: PartitionId,
    pub(crate) level: Option<Level>,
    pub(crate) default_level: fn(&KeyspacePolicy) -> Level,
    pub(crate) deadline: Mono,
    /// Bytes of key and value.
    pub(crate) bytes: u64,
}

/// The plan of an accepted request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) policy: KeyspacePolicy,
    pub(crate) level: Level,
    pub(crate) quorum: Quorum,
    pub(crate) alive: Members,
}

/// Why a request was not accepted. Nothing was sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PlanError {
    /// Overload, or the deadline has passed.
    Refused(Refusal),
    /// Answered in the form that fits the request.
    NotServed(NotServed),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NotServed {
    /// Invalid: unknown keyspace, or a level above `n`.
    Rejected(Refusal),
    /// Too few replicas are alive.
    Unavailable { required: u8, alive: u8 },
}

impl PlanError {
    fn rejected(reason: Refusal) -> PlanError {
        PlanError::NotServed(NotServed::Rejected(reason))
    }

    pub(crate) fn unsupported(what: &str) -> PlanError {
        PlanError::rejected(Refusal::Unsupported { what: what.to_owned() })
    }
}

pub(crate) fn plan(context: &Context, live: &dyn Liveness, request: &PlanRequest) -> Result<Plan, PlanError> {
    let config = &context.shared.config;
    let policy = config.keyspaces.get(&request.keyspace);
    let policy = *policy.ok_or_else(|| PlanError::rejected(Refusal::UnknownKeyspace))?;
    let level = request.level.unwrap_or_else(|| (request.default_level)(&policy));
    let required = level.required(policy.n).map_err(|e| PlanError::rejected(e.into()))? as u8;
    admit(context, request.deadline, request.bytes).map_err(PlanError::Refused)?;
    let quorum = Quorum::new(context.shared.topology.replica_sets(request.partition, policy.n), required);
    let alive = context.shared.serving(live, &quorum.replicas, request.keyspace, request.partition);
    if quorum.is_met_by(alive) {
        return Ok(Plan { policy, level, quorum, alive });
    }
    let alive = quorum.replicas.members_where(|node| context.shared.is_alive(live, node));
    if quorum.is_met_by(alive) {
        return Err(PlanError::rejected(other_rings(context, live, &quorum.replicas)));
    }
    Err(PlanError::NotServed(NotServed::Unavailable { required, alive: quorum.count(alive) }))
}

/// The refusal if too few of `replicas` have the same configuration of the keyspace.
fn other_rings(context: &Context, live: &dyn Liveness, replicas: &Replicas) -> Refusal {
    let other = replicas.as_slice().iter().find_map(|&node| live.other_ring(node));
    let ours = context.shared.topology.ring().hash();
    Refusal::RingMismatch { theirs: other.map_or(ours, |ring| ring.hash), ours }
}

/// The `n` replicas of an explained key. Refuses only for overload, a passed deadline or an unknown keyspace.
pub(crate) fn plan_explain(context: &Context, explain: &ClientExplain) -> Result<Quorum, Refusal> {
    let n = context.shared.config.keyspaces.get(&explain.keyspace).ok_or(Refusal::UnknownKeyspace)?.n;
    admit(context, explain.deadline, explain.key.len() as u64)?;
    Ok(Quorum::new(context.shared.topology.replica_sets(explain.token.partition(), n), n as u8))
}

fn admit(context: &Context, deadline: Mono, bytes: u64) -> Result<(), Refusal> {
    if deadline <= context.now.mono {
        return Err(Refusal::DeadlinePassed);
    }
    context.shared.load.admits(&context.shared.config, bytes)
}
