//! The operator: requests the changes of the plan, and records what became of members and keyspaces.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_node::{ReplicaSets, Topology};
use quorate_types::{Mono, PartitionId};
use quorate_wire::{Admin, AdminReply, ChangeRefusedKind, PROTOCOL_MAX, RequestBody, ResponseBody};

use super::context::{Context, Sender};
use super::datacenters::{check_absences, record_layout};
use super::given_up::{counts_as_lost_disk, is_absent};
use super::losses::LossKind;
use super::timeline::{Cause, Span};
use crate::cluster::node_id;
use crate::cluster::responses::ClientResponse;
use crate::history::{Event, PlacementEvent};
use crate::observe::RunEvent;
use crate::plan::Change;

/// The operator's number as a client.
const OPERATOR: u64 = 13;
/// A request without a final answer is repeated after this time, through the next node.
const REPEAT_AFTER: Duration = Duration::from_millis(400);
const TIMEOUT_MS: u32 = 2_000;

pub(super) struct Operator {
    /// The changes without a final answer, by id: the node that gets the next request, and when.
    open: BTreeMap<u64, (Change, usize, Mono)>,
    last_id: u64,
    /// The change of each request, by its number.
    sent: BTreeMap<u64, u64>,
    /// The last topology that is recorded.
    topology: Arc<Topology>,
    /// The copies that all changes so far would move if each waited for the one before.
    pub copies_to_move: u64,
    has_asked_to_finish: bool,
}

impl Operator {
    pub fn new(topology: Arc<Topology>) -> Operator {
        let (open, sent) = Default::default();
        Operator { open, last_id: 0, sent, topology, copies_to_move: 0, has_asked_to_finish: false }
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.open.values().map(|(.., at)| *at).min()
    }

    pub fn change(&mut self, cx: &mut Context<'_>, by: usize, change: &Change) {
        cx.timeline.disturbances.begin(Cause::Change, cx.cluster.now().mono);
        self.last_id += 1;
        self.open.insert(self.last_id, (change.clone(), by, Mono(0)));
        self.request_changes(cx);
    }

    /// Sends the requests that are due. After the faults the operator gives up.
    pub fn request_changes(&mut self, cx: &mut Context<'_>) {
        let older = cx.plan.older.as_ref().filter(|older| older.finish && !self.has_asked_to_finish);
        if older.is_some_and(|older| older.nodes.iter().all(|k| cx.cluster.protocol(*k) == PROTOCOL_MAX)) {
            self.has_asked_to_finish = true;
            return self.change(cx, 1, &Change::FinishUpgrade);
        }
        let now = cx.now();
        let due: Vec<_> = self.open.extract_if(.., |_, (.., at)| *at <= now).collect();
        if cx.is_quiescent {
            return;
        }
        for (id, (change, by, _)) in due {
            // A creation that overtakes the drop before it would be refused.
            let is_in_order =
                !change.is_reuse() || !self.open.range(..id).any(|(_, (earlier, ..))| earlier.is_reuse());
            if cx.cluster.is_up(by) && is_in_order {
                let admin = Admin::apply(id, change.request(&cx.plan, cx.cluster.topology()));
                let sent =
                    cx.send(Sender::Operator, OPERATOR, by, TIMEOUT_MS, RequestBody::Admin(Box::new(admin)));
                self.sent.insert(sent.request.number, id);
            }
            self.open.insert(id, (change, 1 + by % cx.plan.cluster.nodes, now + REPEAT_AFTER));
        }
    }

    /// Ends a change if the answer is final.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let Some(id) = self.sent.remove(&answer.number) else { return };
        let Some(ResponseBody::Admin(reply)) = answer.response.as_ref().map(|response| &response.body) else {
            return;
        };
        let (what, text) = match &**reply {
            AdminReply::Applied(report) => {
                ("change applied", format!("epoch {}: {}", report.epoch, report.description))
            }
            AdminReply::Refused(why) if why.kind != ChangeRefusedKind::Unavailable => {
                ("change refused", why.to_string())
            }
            _ => return,
        };
        if self.open.remove(&id).is_some() {
            cx.count(what);
            cx.report(RunEvent::Text(&text));
        }
    }

    /// Records the topologies that were decided since the last call.
    pub fn record_topologies(&mut self, cx: &mut Context<'_>) {
        for new in cx.topologies().after(self.topology.epoch()).cloned().collect::<Vec<_>>() {
            let old = std::mem::replace(&mut self.topology, Arc::clone(&new));
            let decided = Span::new(cx.timeline.observed, cx.now());
            cx.timeline.keyspaces.on_topology(&new, decided);
            check_absences(cx, &old, &new);
            cx.add("copies moved", new.view().copies_moved.saturating_sub(old.view().copies_moved));
            cx.add("upgrade finished", (old.is_founded() && new.stored_floor() > old.stored_floor()).into());
            cx.add("member set aside", (old.aside().is_none() && new.aside().is_some()).into());
            if let Some((keyspace, _)) = old.conversion().filter(|_| new.conversion().is_none()) {
                let is_serial = new.keyspace(keyspace.id()).is_some_and(|it| it.spec().is_serial());
                let what = if is_serial { "keyspace converted under load" } else { "conversion cancelled" };
                cx.add(what, (!cx.is_quiescent).into());
                if is_serial {
                    let keyspace = keyspace.spec().name.clone();
                    cx.recorder.record(cx.now(), |at_ns| Event::Serial { at_ns, keyspace });
                }
            }
            if new.last_change() != old.last_change() {
                self.record_change(cx, &old, &new);
            }
        }
    }

    fn record_change(&mut self, cx: &mut Context<'_>, old: &Topology, new: &Topology) {
        for (before, after) in old.keyspaces().filter_map(|before| Some((before, new.keyspace(before.id())?)))
        {
            let gained = |partition| {
                after.goal(partition).iter().filter(move |node| !before.goal(partition).contains(node))
            };
            self.copies_to_move += PartitionId::all().flat_map(gained).count() as u64;
            // The history has only the keyspaces that the cluster starts with.
            if cx.plan.cluster.keyspaces.iter().all(|space| space.id() != after.id()) {
                continue;
            }
            let (keyspace, n, sloppy) =
                (Some(after.entry.spec.name.clone()), after.policy().n as u8, after.policy().sloppy);
            cx.recorder
                .record(cx.now(), |at_ns| Event::Placement(PlacementEvent { at_ns, keyspace, n, sloppy }));
        }
        // A new keyspace shares the places of another that is like it, and so takes part in the moves that this one has left.
        for created in new.keyspaces().filter(|it| old.keyspace(it.id()).is_none()) {
            for partition in PartitionId::all() {
                let missing =
                    created.goal(partition).iter().filter(|node| !created.replicas(partition).contains(node));
                let is_moving = !matches!(created.replica_sets(partition), ReplicaSets::Settled(_));
                self.copies_to_move += missing.count() as u64 + u64::from(is_moving);
            }
        }
        record_layout(cx, new);
        for k in cx.nodes() {
            let node = node_id(k);
            let has_disk = old.member(node).is_some_and(|member| member.disk.is_some());
            cx.add(
                "member given up by replace_after",
                (is_absent(new, node) && !is_absent(old, node)).into(),
            );
            if has_disk && counts_as_lost_disk(cx, new, node) && !counts_as_lost_disk(cx, old, node) {
                cx.count("member declared lost");
                cx.record_loss(k, LossKind::GivenUp);
            }
        }
        if let [earlier @ .., last] = &new.view().history[..]
            && earlier.iter().any(|change| change.id == last.id)
        {
            cx.fail(format!("one request was applied twice: {}", last.description));
        }
    }
}
