//! Plans a request before anything is sent: its replicas, how many must answer, and whether enough are alive.

use quorate_membership::Placement;
use quorate_types::limits::REPLICAS_MAX;
use quorate_types::{BucketId, KeyspacePolicy, Level, Mono, NodeId, ReadRepairPolicy, Refusal, mutant};
use quorate_wire::{Failure, KeyspaceSpec};

use crate::answer::PlanError;
use crate::client_change::ClientChange;
use crate::context::Context;

use crate::head::Head;
use crate::quorum::Quorum;
use crate::replicas::ReplicaMask;
use crate::request::{ClientWrite, Liveness};
use crate::shortage::shortage;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Write,
    Read,
    Page,
    /// A round of compare-and-set.
    Round,
    /// The read of a watch.
    Watch,
}

/// The properties of a request that planning needs.
pub(crate) struct PlanRequest {
    pub(crate) bucket: BucketId,
    pub(crate) level: Option<Level>,
    pub(crate) operation: Operation,
    pub(crate) deadline: Mono,
    /// Bytes of key and value.
    pub(crate) bytes: u64,
}

impl PlanRequest {
    #[inline]
    pub(crate) fn of_write(write: &ClientWrite) -> PlanRequest {
        PlanRequest { bytes: write.bytes(), ..PlanRequest::of(&write.head, Operation::Write) }
    }

    #[inline]
    pub(crate) fn of(head: &Head, operation: Operation) -> PlanRequest {
        let (bucket, bytes) = (head.bucket(), head.key.len() as u64);
        PlanRequest { bucket, level: head.level, operation, deadline: head.deadline, bytes }
    }
}

/// The setting `hinted_handoff` of a keyspace. A write keeps the one of its first plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handoff {
    pub(crate) is_on: bool,
}

impl Handoff {
    /// That of a keyspace with this `policy`.
    #[inline]
    pub fn of(policy: &KeyspacePolicy) -> Handoff {
        Handoff { is_on: policy.hinted_handoff }
    }
}

/// The plan of an accepted request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) bucket: BucketId,
    pub(crate) handoff: Handoff,
    /// How a read at this level repairs.
    pub(crate) read_repair: ReadRepairPolicy,
    pub(crate) level: Level,
    pub(crate) quorum: Quorum,
    /// The live replicas among those that count.
    pub(crate) alive: ReplicaMask,
}

#[inline]
pub(crate) fn plan(context: &Context, live: &dyn Liveness, request: &PlanRequest) -> Result<Plan, PlanError> {
    let PlanRequest { bucket, level, operation, deadline, bytes } = *request;
    let checked = check_request(context, bucket, level, operation).map_err(PlanError::rejected)?;
    admit(context, deadline, bytes).map_err(PlanError::Refused)?;
    // A plan is large, so it is made after all that can fail, and not copied from one result into the next.
    let plan = checked.plan(context, live);
    if plan.quorum.is_met_by(plan.alive) {
        return Ok(plan);
    }
    let (required, alive) = (plan.quorum.required, plan.quorum.count(plan.alive));
    let receipt = shortage(&context.shared.topology, context.shared.config.node, &plan.quorum, plan.alive);
    Err(PlanError::NotServed(Failure::Unavailable { required, alive }, receipt))
}

/// The plan by the active topology, whether enough replicas are alive or not.
pub(crate) fn choose_replicas(
    context: &Context,
    live: &dyn Liveness,
    bucket: BucketId,
    level: Option<Level>,
    operation: Operation,
) -> Result<Plan, Refusal> {
    Ok(check_request(context, bucket, level, operation)?.plan(context, live))
}

/// A request whose keyspace exists and offers its level.
struct Checked<'a> {
    keyspace: Placement<'a>,
    bucket: BucketId,
    level: Level,
    operation: Operation,
}

#[inline]
fn check_request<'a>(
    context: &'a Context,
    bucket: BucketId,
    level: Option<Level>,
    operation: Operation,
) -> Result<Checked<'a>, Refusal> {
    let Some(keyspace) = context.shared.topology.keyspace(bucket.keyspace) else {
        return Err(Refusal::UnknownKeyspace);
    };
    let (policy, spec) = (keyspace.policy(), keyspace.spec());
    let level = level.unwrap_or_else(|| match operation {
        Operation::Write | Operation::Round => spec.write_level(),
        Operation::Page if spec.read_level() == Level::Linearizable => Level::Quorum,
        Operation::Read | Operation::Page | Operation::Watch => spec.read_level(),
    });
    check_level(spec, level)?;
    let is_round = matches!(operation, Operation::Round);
    if (is_round || level == Level::Linearizable) && policy.has_siblings() {
        let what = "hashes and other collections, counters, changes of an expiry, compare-and-set and LINEARIZABLE \
                    in a keyspace with siblings; use one with conflict = lww";
        return Err(Refusal::Unsupported { what: what.to_owned() });
    }
    Ok(Checked { keyspace, bucket, level, operation })
}

impl Checked<'_> {
    fn plan(&self, context: &Context, live: &dyn Liveness) -> Plan {
        let Checked { keyspace, bucket, level, operation } = *self;
        let quorum_at = |level| {
            Quorum::of(
                &context.shared.topology,
                keyspace,
                bucket.partition,
                level,
                context.shared.config.node,
            )
        };
        let policy = keyspace.policy();
        let mut plan = Plan {
            bucket,
            handoff: Handoff::of(policy),
            read_repair: policy.read_repair_at(level),
            level,
            quorum: quorum_at(level),
            alive: ReplicaMask::NONE,
        };
        if matches!(operation, Operation::Round) {
            plan.quorum.require_majority();
            mutant!(datacenters::RoundAtLocalLevel => plan.quorum = quorum_at(Level::LocalQuorum));
        }
        plan.alive = context.shared.alive(live, &plan.quorum.replicas).and(plan.quorum.counted());
        if policy.is_sloppy_at(level) {
            add_stand_ins(context, live, &mut plan, operation);
        }
        plan
    }
}

/// Refuses a level that needs more replicas than the keyspace has, or than it has in its home.
#[inline]
pub(crate) fn check_level(spec: &KeyspaceSpec, level: Level) -> Result<(), Refusal> {
    let required = level.required(spec.policy.n)?;
    match (spec.home(), level) {
        (Some(home), Level::Two | Level::Three | Level::Exactly(_)) => {
            let Some(copies) =
                spec.policy.copies.0.get(home).filter(|copies| usize::from(**copies) < required)
            else {
                return Ok(());
            };
            let what = format!(
                "level {level} in a keyspace with {home} = {copies} copies, because only those in its home data centre count; \
                 use a level of at most {copies}, EACH_QUORUM or ALL"
            );
            Err(Refusal::Unsupported { what })
        }
        _ => Ok(()),
    }
}

/// The plan of a round for a request at `level`. Stand-ins never count.
pub(crate) fn plan_round(
    context: &Context,
    live: &dyn Liveness,
    bucket: BucketId,
    level: Level,
) -> Result<Plan, Refusal> {
    choose_replicas(context, live, bucket, Some(level), Operation::Round)
}

/// Replaces replicas that are down by the next live nodes on the ring of their data centre. A write keeps its copies; a read
/// asks stand-ins only if it would fail otherwise, as they have only the latest writes.
fn add_stand_ins(context: &Context, live: &dyn Liveness, plan: &mut Plan, operation: Operation) {
    let topology = &context.shared.topology;
    let is_needed = match operation {
        Operation::Write => true,
        Operation::Read => !plan.quorum.is_met_by(plan.alive),
        Operation::Page | Operation::Round | Operation::Watch => false,
    };
    if !is_needed || !topology.is_founded() {
        return;
    }
    for member in plan.quorum.counted().without(plan.alive).iter() {
        let replicas = &plan.quorum.replicas;
        let Some(ring) = topology.ring_of(replicas.node(member)) else { continue };
        let nearest = ring.replicas(plan.bucket.partition, REPLICAS_MAX);
        let is_free =
            |node: &&NodeId| replicas.member(**node).is_none() && context.shared.is_alive(live, **node);
        let Some(node) = nearest.iter().chain(ring.members().iter().map(|member| &member.id)).find(is_free)
        else {
            continue;
        };
        plan.quorum.replicas.replace(member, *node);
        plan.quorum.stand_ins.insert(member);
        plan.alive.insert(member);
    }
}

/// All replicas of an explained key. Refuses only for overload, a passed deadline or an unknown keyspace.
pub(crate) fn plan_explain(context: &Context, explain: &Head) -> Result<Quorum, Refusal> {
    let keyspace = context.shared.topology.keyspace(explain.keyspace).ok_or(Refusal::UnknownKeyspace)?;
    admit(context, explain.deadline, explain.key.len() as u64)?;
    Ok(Quorum::new(keyspace.replica_sets(explain.token.partition()), Level::All))
}

/// A step of a transaction is never refused for its size, because an attempt that has failed for it would fail again.
#[inline]
pub(crate) fn admit_change(context: &Context, change: &ClientChange) -> Result<(), Refusal> {
    admit(context, change.head.deadline, change.bytes()).or_else(|why| {
        if change.step().is_some() && why != Refusal::DeadlinePassed { Ok(()) } else { Err(why) }
    })
}

#[inline]
pub(crate) fn admit(context: &Context, deadline: Mono, bytes: u64) -> Result<(), Refusal> {
    if deadline <= context.now.mono {
        return Err(Refusal::DeadlinePassed);
    }
    context.shared.load.admits(&context.shared.config, bytes)
}
