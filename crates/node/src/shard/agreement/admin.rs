//! Operators' requests: reports, dry runs, and changes, which are proposed one after the other.
//!
//! Invariant: a change is answered as applied once it is active here, and as refused only if this request can't lead to it.

mod capacity;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_coordinator::{Liveness, Origin};
use quorate_membership::Topology;
use quorate_types::{ConflictPolicy, KeyspaceId, Mono, NodeId, Now, Refusal, Timestamp};
use quorate_wire::ChangeRefusedKind::{Conflict, Unavailable};
use quorate_wire::{
    Admin, AdminReply, Change, ChangeRefused, ChangeReport, ClusterReport, GoalChange, Moves, Response,
    ResponseBody, Step,
};

use self::capacity::Resource;
use super::{AgreementDriver, Backoff};
use crate::effects::Effects;
use crate::shard::Shard;
use crate::shard::requests::{overloaded, wrong_shard};

/// Most requests that wait for their answer.
const ADMIN_REQUESTS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Requests(Vec<Request>);

#[derive(Debug)]
struct Request {
    origin: Origin,
    admin: Admin,
    deadline: Mono,
    planned: Option<GoalChange>,
}

impl Requests {
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.0.iter().map(|request| request.deadline).min()
    }
}

impl Shard {
    pub(in crate::shard) fn on_admin(
        &mut self,
        origin: Origin,
        admin: Admin,
        deadline: Mono,
    ) -> Result<(), Refusal> {
        let agreement = self.agreement.as_mut().ok_or_else(wrong_shard)?;
        if agreement.requests.0.len() >= ADMIN_REQUESTS_MAX {
            self.counters.limit_admin_requests += 1;
            return Err(overloaded("admin_requests_max"));
        }
        if admin.applies() && agreement.backoff.attempts > 2 {
            agreement.backoff = Backoff::default();
        }
        agreement.requests.0.push(Request { origin, admin, deadline, planned: None });
        agreement.has_changed = true;
        Ok(())
    }

    /// Answers what can be answered. Returns the step of the oldest change that is left.
    pub(super) fn requested_step(
        &mut self,
        now: Now,
        agreement: &mut AgreementDriver,
        out: &mut Effects,
    ) -> Option<Step> {
        for mut request in std::mem::take(&mut agreement.requests.0) {
            let reply =
                self.reply(now, agreement, &mut request).unwrap_or_else(|why| Some(AdminReply::Refused(why)));
            let Some(reply) = reply.or((request.deadline <= now.mono).then_some(AdminReply::Undecided))
            else {
                agreement.requests.0.push(request);
                continue;
            };
            let (origin, body) = (request.origin, ResponseBody::Admin(Box::new(reply)));
            self.send_response(origin, Response { number: origin.number, body, receipt: None }, out);
        }
        let planned = agreement.requests.0.first()?.planned.as_ref()?;
        (planned.follows == agreement.machine.topology().last_change())
            .then(|| Step::Change(Box::new(planned.clone())))
    }

    /// `None`: the request waits.
    fn reply(
        &self,
        now: Now,
        agreement: &mut AgreementDriver,
        request: &mut Request,
    ) -> Result<Option<AdminReply>, ChangeRefused> {
        let topology = Arc::clone(&agreement.active);
        let (id, change) = match &request.admin {
            Admin::Show => {
                return Ok(Some(AdminReply::Cluster(Box::new(self.cluster_report(now.mono, agreement)))));
            }
            Admin::DryRun(change) | Admin::ForcedDryRun(change) => (None, change),
            Admin::Apply { id, change } | Admin::ForcedApply { id, change } => (Some(*id), change),
        };
        let id = request.planned.as_ref().map(|planned| planned.id).or(id);
        if let Some(past) = topology.view().history.iter().find(|past| Some(past.id) == id) {
            let (epoch, description) = (past.epoch, past.description.clone());
            return Ok(Some(AdminReply::Applied(ChangeReport {
                epoch,
                description,
                moves: self.moves(&topology),
            })));
        }
        let is_planned =
            request.planned.as_ref().is_some_and(|planned| planned.follows == topology.last_change());
        let is_next = agreement.requests.0.is_empty() && topology == *agreement.machine.topology();
        if is_planned || (id.is_some() && !is_next) {
            return Ok(None);
        }
        self.check_reachable(agreement, change)?;
        if !topology.is_founded() {
            return Ok(None);
        }
        let (mut planned, next) = self.plan(now, &topology, id.unwrap_or(0), change)?;
        if capacity::applies_to(change) && !request.admin.is_forced() {
            self.check_capacity(now, &topology, &next)?;
        }
        if id.is_none() {
            let report = ChangeReport {
                epoch: next.epoch(),
                description: planned.description,
                moves: self.moves(&next),
            };
            return Ok(Some(AdminReply::Planned(report)));
        }
        if let (Change::Force(_), Some(forced)) = (change, next.view().history.last()) {
            planned.id = forced.id;
            agreement.machine.force(next, &mut agreement.effects);
        }
        request.planned = Some(planned);
        Ok(None)
    }

    pub(super) fn plan(
        &self,
        now: Now,
        topology: &Topology,
        id: u64,
        change: &Change,
    ) -> Result<(GoalChange, Topology), ChangeRefused> {
        if matches!(change, Change::CreateKeyspace { settings, .. } if settings.conflict == Some(ConflictPolicy::Siblings))
        {
            self.check_protocol("siblings")
                .map_err(|why| Unavailable.because(why.to_string(), "then try again"))?;
        }
        let newest = match change {
            Change::CreateKeyspace { name, .. } => self.replica.store.newest_of(KeyspaceId::of_name(name)),
            _ => Timestamp(0),
        };
        topology.plan(id, change, newest.max(Timestamp::from_parts(self.fastest_ms(now), 0)))
    }

    /// Refuses a change whose copies don't fit on a member.
    fn check_capacity(&self, now: Now, current: &Topology, next: &Topology) -> Result<(), ChangeRefused> {
        let (store, memory) = (&self.replica.store, &self.replica.memory);
        let room =
            |node| if node == self.config.node { Some(memory.own.room()) } else { memory.peers.of(node) };
        let disk = Resource {
            name: "disk space",
            bytes_per_copy: &self.per_copy(store.disk_bytes()),
            free_bytes: &|node| room(node)?.disk_bytes,
        };
        let memory = Resource {
            name: "memory",
            bytes_per_copy: &self.per_copy(store.live_index_bytes(now.wall_ms)),
            free_bytes: &|node| room(node)?.memory_bytes,
        };
        capacity::check(current, next, &[disk, memory])
    }

    /// Refuses a change that can't be decided now, or that declares a running node lost.
    fn check_reachable(&self, agreement: &AgreementDriver, change: &Change) -> Result<(), ChangeRefused> {
        let topology = &agreement.active;
        let lost = match change {
            Change::Remove { names, is_lost: true } | Change::Force(names) => &names[..],
            Change::Replace { name, is_lost: true, .. } | Change::MarkAbsent(name) => {
                std::slice::from_ref(name)
            }
            _ => &[],
        };
        if let Some(running) =
            topology.members().iter().find(|one| lost.contains(&one.name) && self.peers.is_alive(one.node))
        {
            let advice = "stop it first, or remove it without --lost, so that its data is copied";
            return Err(Conflict.because(format!("{} is running", running.name), advice));
        }
        let reachable = self.reachable_voters(agreement);
        let down = topology.voters().iter().filter(|node| !reachable.contains(node));
        let mut down: Vec<String> =
            down.filter_map(|node| Some(topology.member(*node)?.name.clone())).collect();
        down.sort();
        let (votes, required, names) =
            (self.reachable_votes(agreement), topology.votes_required(), down.join(","));
        let is_current =
            |node| agreement.linked.get(node).is_none_or(|linked| linked.topology_hash == topology.hash());
        let (kind, problem, advice) = match (change, votes >= required) {
            (_, false) if !topology.is_founded() => (
                Unavailable,
                format!(
                    "the cluster is not founded: all listed nodes must run this release together once ({names} missing)"
                ),
                "start or upgrade them".to_owned(),
            ),
            (Change::Force(_), true) => (
                Conflict,
                "a majority is reachable".to_owned(),
                "use `kvctl topology remove --lost`".to_owned(),
            ),
            (Change::Force(_), false) if down.iter().any(|name| !lost.contains(name)) => (
                Conflict,
                format!("not all unreachable members ({names}) are declared lost"),
                "start the others first".to_owned(),
            ),
            (Change::Force(_), false) if !reachable.iter().all(is_current) => (
                Unavailable,
                "the remaining members have different epochs".to_owned(),
                "try again in a few seconds".to_owned(),
            ),
            (Change::Force(_), false) | (_, true) => return Ok(()),
            (_, false) => (
                Unavailable,
                format!(
                    "a change needs {required} members that still have their disks, and this node reaches {votes}"
                ),
                format!(
                    "start the others or, if they are gone for good, run `kvctl topology force --lost {names}`"
                ),
            ),
        };
        Err(kind.because(problem, advice))
    }

    fn reachable_voters(&self, agreement: &AgreementDriver) -> Vec<NodeId> {
        agreement.linked_voters().filter(|node| self.peers.is_alive(*node)).collect()
    }

    /// A member with a new disk has no vote, unless all members are reachable.
    fn reachable_votes(&self, agreement: &AgreementDriver) -> usize {
        let (topology, reachable) = (&agreement.active, self.reachable_voters(agreement));
        let has_vote = |node: &&NodeId| {
            let registered = topology.member(**node).and_then(|member| member.disk);
            reachable.len() == topology.voters().len()
                || registered == agreement.reported_disk(**node).or(registered)
        };
        reachable.iter().filter(has_vote).count()
    }

    fn cluster_report(&self, now: Mono, agreement: &AgreementDriver) -> ClusterReport {
        ClusterReport {
            node: self.config.node,
            topology: agreement.active.view().clone(),
            moves: self.moves(&agreement.active),
            gossip: self.gossip_rows(now, agreement),
            votes_required: agreement.active.votes_required() as u32,
            votes_reachable: self.reachable_votes(agreement) as u32,
        }
    }

    /// What must move in `topology`.
    fn moves(&self, topology: &Topology) -> Moves {
        let bytes_per_copy = self.per_copy(self.replica.store.stats().map(|(id, totals)| (id, totals.bytes)));
        topology.moves(bytes_per_copy, self.config.repair.bytes_per_second * self.config.shards as u64)
    }

    /// The size of one copy of a keyspace, given the `bytes` of each in this shard; `None` if the shard has no copy. Keys are
    /// spread evenly, so the copies of one shard show the size of all.
    fn per_copy(&self, bytes: impl Iterator<Item = (KeyspaceId, u64)>) -> impl Fn(KeyspaceId) -> Option<f64> {
        let (bytes, mut sizes) = (bytes.collect::<BTreeMap<_, _>>(), BTreeMap::new());
        for keyspaces in self.topology.topology().keyspaces_by_layout() {
            let held =
                self.partitions().filter(|one| keyspaces[0].is_held_by(*one, self.config.node)).count();
            let size =
                |id| (held > 0).then(|| bytes.get(&id).map_or(0.0, |bytes| *bytes as f64 / held as f64));
            sizes.extend(keyspaces.iter().map(|keyspace| (keyspace.id(), size(keyspace.id()))));
        }
        move |id| sizes.get(&id).copied().unwrap_or(Some(0.0))
    }
}
