//! The operator: requests the changes of the plan, and records what became of members and keyspaces.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_node::Topology;
use quorate_store::LostValue;
use quorate_types::{Mono, PartitionId};
use quorate_wire::{Admin, AdminReply, ChangeRefusedKind, RequestBody, ResponseBody};

use super::Run;
use crate::cluster::{ClientResponse, node_id};
use crate::history::{Event, NodeEventKind, PlacementEvent};
use crate::observe::RunEvent;
use crate::plan::Change;

/// The operator's number as a client.
const OPERATOR: u64 = 13;
/// A request without a final answer is repeated after this time, through the next node.
const REPEAT_AFTER: Duration = Duration::from_millis(400);
const TIMEOUT_MS: u32 = 2_000;
/// Longest virtual time without faults until every copy is where it belongs.
const BALANCED_WITHIN: Duration = Duration::from_mins(5);

pub(super) struct Operator {
    /// The changes without a final answer, by id: the node that gets the next request, and when.
    open: BTreeMap<u64, (Change, usize, Mono)>,
    last_id: u64,
    /// The change of each request, by its number.
    sent: BTreeMap<u64, u64>,
    /// The last topology that is recorded.
    topology: Arc<Topology>,
    /// The copies that all changes so far would move if each waited for the one before.
    copies_to_move: u64,
    /// The lost values that the operator has given up.
    pub(super) given_up: Vec<LostValue>,
}

impl Operator {
    pub(super) fn new(topology: Arc<Topology>) -> Operator {
        Operator {
            open: BTreeMap::new(),
            last_id: 0,
            sent: BTreeMap::new(),
            topology,
            copies_to_move: 0,
            given_up: Vec::new(),
        }
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.open.values().map(|(.., at)| *at).min()
    }
}

impl Run<'_> {
    pub(super) fn change(&mut self, by: usize, change: &Change) {
        self.operator.last_id += 1;
        self.operator.open.insert(self.operator.last_id, (change.clone(), by, Mono(0)));
        self.request_changes();
    }

    /// Sends the requests that are due. After the faults the operator gives up.
    pub(super) fn request_changes(&mut self) {
        let now = self.cluster.now().mono;
        let due: Vec<_> = self.operator.open.extract_if(.., |_, (.., at)| *at <= now).collect();
        if self.is_quiescent {
            return;
        }
        for (id, (change, by, _)) in due {
            if self.cluster.is_up(by) {
                let admin = Admin::Apply { id, change: change.request(&self.plan.cluster) };
                let sent = self.next_request(OPERATOR, by, TIMEOUT_MS, RequestBody::Admin(Box::new(admin)));
                self.operator.sent.insert(sent.request.number, id);
                self.cluster.send_in(sent.session, by, sent.request);
            }
            self.operator.open.insert(id, (change, 1 + by % self.plan.cluster.nodes, now + REPEAT_AFTER));
        }
    }

    /// Handles an answer if it is for the operator. Returns whether it is.
    pub(super) fn take_operator_answer(&mut self, answer: &ClientResponse) -> bool {
        let Some(id) = self.operator.sent.remove(&answer.number) else { return false };
        let Some(ResponseBody::Admin(reply)) = answer.response.as_ref().map(|response| &response.body) else {
            return true;
        };
        let (what, text) = match &**reply {
            AdminReply::Applied(report) => {
                ("change applied", format!("epoch {}: {}", report.epoch, report.description))
            }
            AdminReply::Refused(why) if why.kind != ChangeRefusedKind::Unavailable => {
                ("change refused", why.to_string())
            }
            _ => return true,
        };
        if self.operator.open.remove(&id).is_some() {
            self.count(what);
            self.report(RunEvent::Text(&text));
        }
        true
    }

    /// Records the topologies that were decided since the last call.
    pub(super) fn record_topologies(&mut self) {
        for new in self.cluster.topologies_after(self.operator.topology.epoch()).cloned().collect::<Vec<_>>()
        {
            let old = std::mem::replace(&mut self.operator.topology, Arc::clone(&new));
            self.add("copies moved", new.view().copies_moved.saturating_sub(old.view().copies_moved));
            if new.last_change() != old.last_change() {
                self.record_change(&old, &new);
            }
        }
    }

    fn record_change(&mut self, old: &Topology, new: &Topology) {
        for (before, after) in old.keyspaces().zip(new.keyspaces()) {
            let gained = |partition| {
                after.goal(partition).iter().filter(move |node| !before.goal(partition).contains(node))
            };
            self.operator.copies_to_move += PartitionId::all().flat_map(gained).count() as u64;
            let (keyspace, n, sloppy) =
                (Some(after.entry.spec.name.clone()), after.policy().n as u8, after.policy().sloppy);
            self.recorder.record(self.cluster.now().mono, |at_ns| {
                Event::Placement(PlacementEvent { at_ns, keyspace, n, sloppy })
            });
        }
        for k in 1..=self.plan.cluster.nodes {
            let has_disk = old.member(node_id(k)).is_some_and(|member| member.disk.is_some());
            if has_disk && new.is_lost(node_id(k)) && !old.is_lost(node_id(k)) {
                self.count("member declared lost");
                self.record_node(k, NodeEventKind::Wipe);
            }
        }
        if let [earlier @ .., last] = &new.view().history[..]
            && earlier.iter().any(|change| change.id == last.id)
        {
            self.violation(None, format!("one request was applied twice: {}", last.description));
        }
    }

    /// T6: without faults every copy gets where it belongs, and few more have moved than had to.
    pub(super) fn wait_until_balanced(&mut self) {
        let until = self.cluster.now().mono + BALANCED_WITHIN;
        while let Some(why) = self.cluster.unbalanced() {
            if self.cluster.now().mono >= until {
                return self.violation(None, format!("after {BALANCED_WITHIN:?} without faults, {why}"));
            }
            self.run_for(Duration::from_millis(500));
        }
        let (moved, least) = (self.cluster.topology().view().copies_moved, self.operator.copies_to_move);
        if moved > least + least / 10 {
            self.violation(None, format!("{moved} copies have moved where {least} had to"));
        }
    }
}
