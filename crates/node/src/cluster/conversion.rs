//! Decides when a keyspace takes its next step towards being serial, and when that is cancelled.
//!
//! Each shard [measures](survey) whether it is ready. Shard 0 merges the reports of its node, and repeats the result to the first
//! member. Only that one proposes the next step, so that ballots don't compete while clients wait. Any member may cancel, which
//! is safe at any moment, because nothing is written that an ordinary keyspace could not have.
//!
//! Invariant: a step is proposed only with a report of every member that is not lost, for the epoch that the step follows.

pub(super) mod survey;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::{Placement, Topology};
use quorate_types::{Mono, NodeId, Timestamp, mutant};
use quorate_wire::ChangeRefusedKind::Conflict;
use quorate_wire::{Change, ChangeRefused, Conversion, ConversionReport, PeerMessage, Step, TopologyMember};

use super::AgreementDriver;
use crate::context::Context;
use crate::replica::seals::before;

/// How long clients wait before the first member cancels, besides some round trips to distant members.
const TIME_MAX: Duration = Duration::from_secs(5);
const ROUND_TRIPS: u32 = 20;
/// The others wait this much longer, because only the first member knows the reason.
const OTHERS_WAIT: Duration = Duration::from_secs(1);

/// What shard 0 knows of the conversion that is under way.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// When this node learnt of it.
    since: Option<Mono>,
    /// The last report of each member, which may be of another epoch.
    by_node: BTreeMap<NodeId, ConversionReport>,
}

impl Reports {
    pub(super) fn insert(&mut self, node: NodeId, report: ConversionReport) {
        self.by_node.insert(node, report);
    }

    fn of(&self, member: &TopologyMember, topology: &Topology) -> Option<ConversionReport> {
        self.by_node.get(&member.node).copied().filter(|report| report.epoch == topology.epoch())
    }

    /// If all members are ready for the next step, a timestamp that none of their records exceeds. Otherwise, why they are not.
    fn newest(&self, topology: &Topology) -> Result<Timestamp, String> {
        let report_of = |member| {
            self.of(member, topology).ok_or_else(|| format!("{} was not ready in time", member.name))
        };
        let reports: Vec<_> = reporters(topology).map(report_of).collect::<Result<_, _>>()?;
        let all = reports.into_iter().reduce(ConversionReport::merged).expect("a topology has voters");
        mutant!(conversion::ConvertedUncompared => return Ok(all.newest));
        if all.balance == 0 && all.marks.0 == all.marks.1 {
            Ok(all.newest)
        } else {
            Err("its replicas differ".to_owned())
        }
    }

    /// A reason why waiting for `member` would only hold up the clients.
    fn obstacle_of(&self, cx: &Context, member: &TopologyMember, topology: &Topology) -> Option<String> {
        let what = match self.of(member, topology) {
            Some(report) if report.has_reserved_keys => {
                "has keys that begin with the reserved bytes c1517e9b03e85ad4"
            }
            Some(report) if report.is_incomplete => {
                "has just started, or is receiving or handing over copies"
            }
            None if member.node != cx.config.node && !cx.peers.is_alive(member.node) => "is down",
            _ => return None,
        };
        Some(format!("{} {what}", member.name))
    }
}

impl AgreementDriver {
    pub(super) fn conversion_step(&mut self, cx: &mut Context) -> Option<Step> {
        let topology = &self.active;
        let Some((keyspace, state @ (Conversion::Draining { request } | Conversion::Sealed { request, .. }))) =
            topology.conversion()
        else {
            self.automatic.conversion.since = None;
            return None;
        };
        let first = topology.voters()[0];
        if let Some(own) = self.moves.conversion_report(topology.epoch(), cx.config.shards) {
            cx.out
                .sends
                .extend(self.link_to(first).map(|link| (link, PeerMessage::Conversion(Box::new(own)))));
            self.automatic.conversion.insert(cx.config.node, own);
        }
        let reports = &mut self.automatic.conversion;
        let waited = cx.now.mono.since(*reports.since.get_or_insert(cx.now.mono));
        let time_max = TIME_MAX + ROUND_TRIPS * cx.peers.detector().distance_max();
        let why = if let Some(why) = obstacle(cx, reports, topology, keyspace) {
            why
        } else if first != cx.config.node {
            (waited >= time_max + OTHERS_WAIT).then(|| "the members were not ready in time".to_owned())?
        } else {
            match reports.newest(topology) {
                Ok(newest) => {
                    return Some(topology.step_converting(keyspace.spec(), next_state(cx, state, newest)));
                }
                Err(why) => (waited >= time_max).then_some(why)?,
            }
        };
        Some(topology.step_cancelling(keyspace.spec(), request, &why))
    }
}

fn reporters(topology: &Topology) -> impl Iterator<Item = &TopologyMember> {
    topology.members().iter().filter(|member| !member.state.is_lost())
}

/// A reason to cancel at once. Other changes are not refused meanwhile, so the topology is checked again.
fn obstacle(cx: &Context, reports: &Reports, topology: &Topology, keyspace: Placement<'_>) -> Option<String> {
    let refused = topology.check_convertible(keyspace).err().map(|why| why.problem);
    refused.or_else(|| reporters(topology).find_map(|member| reports.obstacle_of(cx, member, topology)))
}

fn next_state(cx: &Context, state: Conversion, newest: Timestamp) -> Conversion {
    let mut top = newest;
    mutant!(conversion::FirstTopTooLow => top = before(cx.now, Duration::ZERO));
    match state {
        // Replicas purge at different moments, but none has purged anything that died later than this.
        Conversion::Draining { request } => {
            Conversion::Sealed { request, dead_by: before(cx.now, cx.config.repair.purge_delay) }
        }
        _ => Conversion::Done { top },
    }
}

/// Whether `change` asks for an ordinary keyspace of `topology` to become serial.
pub(super) fn converts(topology: &Topology, change: &Change) -> bool {
    let Change::AlterKeyspace { name, edit } = change else { return false };
    edit.serial == Some(true)
        && topology.keyspaces().any(|it| it.spec().name == *name && !it.spec().is_serial())
}

/// Refuses the request `id`, if the conversion that it has begun was cancelled.
pub(super) fn check_not_cancelled(topology: &Topology, id: u64) -> Result<(), ChangeRefused> {
    let advice = "its requests go on as before; see `kvctl status`, run `kvctl repair`, and try again";
    let cancelled = topology.view().history.iter().find(|past| past.id == !id);
    cancelled.map_or(Ok(()), |past| Err(Conflict.because(past.description.clone(), advice)))
}
