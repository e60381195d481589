//! Operators' requests: reports, dry runs, and changes, which are proposed one after the other.
//!
//! Invariant: a change is answered as applied once it is active here, and as refused only if this request can't lead to it.

mod capacity;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_coordinator::Origin;
use quorate_membership::Topology;
use quorate_types::{ConflictPolicy, KeyspaceId, Limit, Mono, NodeId, Refusal, Timestamp};
use quorate_wire::ChangeRefusedKind::{Conflict, Unavailable};
use quorate_wire::{
    Admin, AdminReply, Change, ChangeRefused, ChangeReport, ClusterReport, Decree, GoalChange, Moves,
    Response, ResponseBody, Room, Step, TopologyEntries,
};

use self::capacity::Resource;
use super::conversion::{check_not_cancelled, converts};
use super::floor::check_formats;
use super::{AgreementDriver, BALLOT_SAVES, Backoff, Cluster};
use crate::checks::wrong_shard;
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::peers::Peers;
use crate::replica::LocalReplica;

/// Most requests that wait for their answer.
const ADMIN_REQUESTS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct AdminRequests(Vec<AdminRequest>);

#[derive(Debug)]
struct AdminRequest {
    origin: Origin,
    admin: Admin,
    deadline: Mono,
    /// Whether the deadline was moved for slow disks.
    is_extended: bool,
    planned: Option<GoalChange>,
    /// The entries before and after the planned change, if it sets one.
    entries: Option<[TopologyEntries; 2]>,
}

impl AdminRequest {
    /// Its plan, if that still follows `topology`. A change replaces all entries, so it would undo one that was set since.
    fn plan_after(&self, topology: &Topology) -> Option<&GoalChange> {
        let has_entries = self.entries.as_ref().is_none_or(|[before, _]| before == topology.entries());
        self.planned.as_ref().filter(|planned| has_entries && planned.follows == topology.last_change())
    }
}

impl AdminRequests {
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.0.iter().map(|request| request.deadline).min()
    }
}

impl Cluster {
    /// Answers `admin` if its change is the next one, and is refused. Returns whether it has answered.
    pub(crate) fn refuse_at_once(
        &self,
        cx: &mut Context,
        replica: &LocalReplica,
        origin: Origin,
        admin: &Admin,
    ) -> bool {
        let (Some(agreement), Some(change)) = (&self.agreement, admin.change()) else { return false };
        let topology = &agreement.active;
        let is_next = topology.is_founded()
            && agreement.requests.0.is_empty()
            && topology == agreement.machine.topology();
        if !is_next {
            return false;
        }
        let checked = agreement
            .check_reachable(cx.peers, change)
            .and_then(|()| plan(cx, replica, topology, admin.id().unwrap_or(0), change));
        let Err(why) = checked else { return false };
        respond(cx, origin, AdminReply::Refused(why));
        true
    }

    pub(crate) fn on_admin(
        &mut self,
        counters: &mut NodeCounters,
        origin: Origin,
        admin: Admin,
        deadline: Mono,
    ) -> Result<(), Refusal> {
        let agreement = self.agreement.as_mut().ok_or_else(wrong_shard)?;
        if agreement.requests.0.len() >= ADMIN_REQUESTS_MAX {
            counters.hits.add(Limit::AdminRequests);
            return Err(Refusal::overloaded(Limit::AdminRequests));
        }
        if admin.applies() && agreement.backoff.attempts > 2 {
            agreement.backoff = Backoff::default();
        }
        agreement.requests.0.push(AdminRequest {
            origin,
            admin,
            deadline,
            is_extended: false,
            planned: None,
            entries: None,
        });
        agreement.has_changed = true;
        Ok(())
    }
}

impl AgreementDriver {
    /// Answers what can be answered. Returns the step of the oldest change that is left.
    pub(super) fn requested_step(&mut self, cx: &mut Context, replica: &LocalReplica) -> Option<Decree> {
        let saves = self.save_time.if_long(cx.now.mono) * BALLOT_SAVES;
        for mut request in std::mem::take(&mut self.requests.0) {
            // A ballot ends with its request, so on slow disks none would get far enough. It may have to wait for another one first.
            if request.deadline <= cx.now.mono && !std::mem::replace(&mut request.is_extended, true) {
                request.deadline = request.deadline + 2 * saves;
            }
            let reply =
                self.reply(cx, replica, &mut request).unwrap_or_else(|why| Some(AdminReply::Refused(why)));
            let Some(reply) = reply.or((request.deadline <= cx.now.mono).then_some(AdminReply::Undecided))
            else {
                self.requests.0.push(request);
                continue;
            };
            respond(cx, request.origin, reply);
        }
        let request = self.requests.0.first()?;
        let step = Step::Change(Box::new(request.plan_after(self.machine.topology())?.clone()));
        Some(Decree { step, entries: request.entries.as_ref().map(|[_, after]| after.clone()) })
    }

    /// `None`: the request waits.
    fn reply(
        &mut self,
        cx: &Context,
        replica: &LocalReplica,
        request: &mut AdminRequest,
    ) -> Result<Option<AdminReply>, ChangeRefused> {
        let topology = Arc::clone(&self.active);
        let Some(change) = request.admin.change() else {
            let report = self.cluster_report(cx, replica, cx.now.mono);
            return Ok(Some(AdminReply::Cluster(Box::new(report))));
        };
        let id = request.planned.as_ref().map(|planned| planned.id).or(request.admin.id());
        if let Some(past) = topology.view().history.iter().find(|past| Some(past.id) == id) {
            // A conversion takes further steps, and its client waits for the last.
            if converts(&topology, change) {
                return check_not_cancelled(&topology, past.id).map(|()| None);
            }
            let is_conversion = matches!(change, Change::AlterKeyspace { edit, .. } if edit.serial.is_some());
            let (epoch, description) =
                (if is_conversion { topology.epoch() } else { past.epoch }, past.description.clone());
            return Ok(Some(AdminReply::Applied(ChangeReport {
                epoch,
                description,
                moves: pending_moves(cx, replica, &topology),
            })));
        }
        let is_planned = request.plan_after(&topology).is_some();
        let is_next = self.requests.0.is_empty() && topology == *self.machine.topology();
        if is_planned || (id.is_some() && !is_next) {
            return Ok(None);
        }
        self.check_reachable(cx.peers, change)?;
        if !topology.is_founded() {
            return Ok(None);
        }
        let (mut planned, next) = plan(cx, replica, &topology, id.unwrap_or(0), change)?;
        if capacity::applies_to(change) && !request.admin.is_forced() {
            check_capacity(cx, replica, &topology, &next)?;
            check_ordered_index_fits(cx, replica, &topology, &next)?;
        }
        if id.is_none() {
            let report = ChangeReport {
                epoch: next.epoch(),
                description: planned.description,
                moves: pending_moves(cx, replica, &next),
            };
            return Ok(Some(AdminReply::Planned(report)));
        }
        request.entries = (change.sets_entries() || next.entries() != topology.entries())
            .then(|| [topology.entries().clone(), next.entries().clone()]);
        if let (Change::Force(_), Some(forced)) = (change, next.view().history.last()) {
            planned.id = forced.id;
            self.machine.force(next, &mut self.effects);
        }
        request.planned = Some(planned);
        Ok(None)
    }

    /// Refuses a change that can't be decided now, or that declares a running node lost.
    fn check_reachable(&self, peers: &Peers, change: &Change) -> Result<(), ChangeRefused> {
        let topology = &self.active;
        let lost = declared_lost(topology, change);
        if let Some(running) =
            topology.members().iter().find(|one| lost.contains(&one.name) && peers.is_alive(one.node))
        {
            let advice = "stop it first, or remove it without --lost, so that its data is copied";
            return Err(Conflict.because(format!("{} is running", running.name), advice));
        }
        let reachable = self.reachable_voters(peers);
        let down = topology.voters().iter().filter(|node| !reachable.contains(node));
        let mut down: Vec<String> =
            down.filter_map(|node| Some(topology.member(*node)?.name.clone())).collect();
        down.sort();
        let (votes, required, names) =
            (self.reachable_votes(peers), topology.votes_required(), down.join(","));
        let is_current =
            |node| self.linked.get(node).is_none_or(|linked| linked.topology_hash == topology.hash());
        let is_forced = matches!(change, Change::Force(_));
        let (kind, problem, advice) = match (is_forced, votes >= required) {
            (_, false) if !topology.is_founded() => (
                Unavailable,
                format!(
                    "the cluster is not founded: all listed nodes must run this release together once ({names} missing)"
                ),
                "start or upgrade them".to_owned(),
            ),
            (true, true) => (
                Conflict,
                "a majority is reachable".to_owned(),
                "use `kvctl topology remove --lost`".to_owned(),
            ),
            (true, false) if down.iter().any(|name| !lost.contains(name)) => (
                Conflict,
                format!("not all unreachable members ({names}) are declared lost"),
                "start the others first".to_owned(),
            ),
            (true, false) if !reachable.iter().all(is_current) => (
                Unavailable,
                "the remaining members have different epochs".to_owned(),
                "try again in a few seconds".to_owned(),
            ),
            (true, false) | (false, true) => return Ok(()),
            (false, false) => (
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

    fn reachable_voters(&self, peers: &Peers) -> Vec<NodeId> {
        self.linked_voters().filter(|node| peers.is_alive(*node)).collect()
    }

    /// A member with a new disk has no vote, unless all members are reachable.
    fn reachable_votes(&self, peers: &Peers) -> usize {
        let (topology, reachable) = (&self.active, self.reachable_voters(peers));
        let has_vote = |node: &&NodeId| {
            let registered = topology.member(**node).and_then(|member| member.disk);
            reachable.len() == topology.voters().len()
                || registered == self.machine.reported_disk(**node).or(registered)
        };
        reachable.iter().filter(has_vote).count()
    }

    fn cluster_report(&self, cx: &Context, replica: &LocalReplica, now: Mono) -> ClusterReport {
        ClusterReport {
            node: cx.config.node,
            topology: self.active.view().clone(),
            moves: pending_moves(cx, replica, &self.active),
            gossip: self.gossip_rows(cx.config, cx.peers, now),
            votes_required: self.active.votes_required() as u32,
            votes_reachable: self.reachable_votes(cx.peers) as u32,
        }
    }
}

fn respond(cx: &mut Context, origin: Origin, reply: AdminReply) {
    let body = ResponseBody::Admin(Box::new(reply));
    cx.report.send_response(origin, Response { number: origin.number, body, receipt: None }, cx.out);
}

pub(super) fn plan(
    cx: &Context,
    replica: &LocalReplica,
    topology: &Topology,
    id: u64,
    change: &Change,
) -> Result<(GoalChange, Topology), ChangeRefused> {
    if matches!(change, Change::CreateKeyspace { edit, .. } if edit.conflict == Some(ConflictPolicy::Siblings))
    {
        cx.peers
            .check_founded(cx.topology.current(), "siblings")
            .map_err(|why| Unavailable.because(why.to_string(), "then try again"))?;
    }
    if let Change::DropKeyspace { name, .. } = change
        && cx.topology.is_cache(KeyspaceId::of_name(name))
    {
        let advice = "start or remove that node; meanwhile, `kvctl truncate` frees the space of the cache";
        // A member that would not hear of it could go on evicting, and its marks would later take keys from a new keyspace of that name.
        check_all_up(cx, topology, "a cache can't be dropped", advice)?;
    }
    let newest = match change {
        Change::CreateKeyspace { name, .. } => replica.store().newest_of(KeyspaceId::of_name(name)),
        _ => Timestamp(0),
    };
    // The mark of a new keyspace tells it from the earlier ones of its name, so it must not repeat one that is ahead of the clocks.
    let time = Timestamp(newest.0.saturating_add(1))
        .max(Timestamp::from_parts(cx.clock.fastest_ms(cx.now, cx.peers), 0));
    let (planned, next) = topology.plan(id, change, time)?;
    if converts(topology, change) {
        check_all_up(cx, topology, "a keyspace can't become serial", "start or remove that node")?;
    }
    check_formats(cx, topology, &next)?;
    Ok((planned, next))
}

/// Refuses a change that needs all members, while one is down.
fn check_all_up(cx: &Context, topology: &Topology, problem: &str, advice: &str) -> Result<(), ChangeRefused> {
    let mut started = topology.members().iter().filter(|member| member.disk.is_some());
    match started.find(|member| member.node != cx.config.node && !cx.peers.is_alive(member.node)) {
        Some(member) => Err(Unavailable.because(format!("{problem} while {} is down", member.name), advice)),
        None => Ok(()),
    }
}

/// The names of the members that `change` declares lost.
fn declared_lost(topology: &Topology, change: &Change) -> Vec<String> {
    match change {
        Change::Remove { names, is_lost: true } | Change::Force(names) => names.clone(),
        Change::Replace { name, is_lost: true, .. } | Change::MarkAbsent(name) => {
            vec![name.clone()]
        }
        Change::RemoveDatacenter { name, is_lost: true } => {
            let members = topology.members().iter().filter(|member| member.datacenter == *name);
            members.map(|member| member.name.clone()).collect()
        }
        _ => Vec::new(),
    }
}

/// Refuses a change whose copies don't fit on a member.
fn check_capacity(
    cx: &Context,
    replica: &LocalReplica,
    current: &Topology,
    next: &Topology,
) -> Result<(), ChangeRefused> {
    let store = replica.store();
    let disk = Resource {
        name: "disk space",
        bytes_per_copy: &per_copy(cx, store.disk_bytes()),
        free_bytes: &|node| room(cx, replica, node)?.disk_bytes,
    };
    let memory = Resource {
        name: "memory",
        bytes_per_copy: &per_copy(cx, store.live_index_bytes(cx.now.wall_ms)),
        free_bytes: &|node| room(cx, replica, node)?.memory_bytes,
    };
    capacity::check(current, next, &[disk, memory])
}

/// Refuses a change that orders a keyspace whose index does not fit on a member.
pub(super) fn check_ordered_index_fits(
    cx: &Context,
    replica: &LocalReplica,
    current: &Topology,
    next: &Topology,
) -> Result<(), ChangeRefused> {
    let index = Resource {
        name: "memory",
        bytes_per_copy: &per_copy(cx, replica.store().ordered_index_bytes_needed()),
        free_bytes: &|node| room(cx, replica, node)?.memory_bytes,
    };
    capacity::check_ordered(current, next, &index)
}

/// The free room of a member, if it is known.
fn room(cx: &Context, replica: &LocalReplica, node: NodeId) -> Option<Room> {
    if node == cx.config.node { Some(replica.memory.headroom().room()) } else { cx.peers.rooms().of(node) }
}

/// What must move in `topology`.
fn pending_moves(cx: &Context, replica: &LocalReplica, topology: &Topology) -> Moves {
    let bytes_per_copy = per_copy(cx, replica.store().stats().map(|(id, totals)| (id, totals.bytes)));
    topology.moves(bytes_per_copy, cx.config.repair.bytes_per_second * cx.config.shards as u64)
}

/// The size of one copy of a keyspace, given the `bytes` of each in this shard; `None` if the shard has no copy. Keys are
/// spread evenly, so the copies of one shard show the size of all.
fn per_copy(
    cx: &Context,
    bytes: impl Iterator<Item = (KeyspaceId, u64)>,
) -> impl Fn(KeyspaceId) -> Option<f64> {
    let (bytes, mut sizes) = (bytes.collect::<BTreeMap<_, _>>(), BTreeMap::new());
    for keyspaces in cx.topology.current().keyspaces_by_layout() {
        let held =
            cx.topology.partitions().filter(|one| keyspaces[0].is_held_by(*one, cx.config.node)).count();
        let size = |id| (held > 0).then(|| bytes.get(&id).map_or(0.0, |bytes| *bytes as f64 / held as f64));
        sizes.extend(keyspaces.iter().map(|keyspace| (keyspace.id(), size(keyspace.id()))));
    }
    move |id| sizes.get(&id).copied().unwrap_or(Some(0.0))
}
