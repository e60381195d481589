//! The versions that one coordinator assigns to a key increase, over restarts and whatever its wall clock does.
//!
//! If a node answered a write with its version before another write of the key began that the same node versioned, the
//! second write has the larger version. Only writes of one key are compared, because each shard has a clock of its own;
//! over a restart, all keys are.
//!
//! Not checked:
//! - a node after it has lost its disk, because the durable ceiling of its clock was on it;
//! - versions above one from the future, which do not come from a clock. Replicas that hold the future version order
//!   them;
//! - truncations, whose versions name no node;
//! - serial keyspaces, whose versions follow their journal.
//!
//! Source: Kulkarni et al. 2014; Garage c82d91c6, where a clock that ran backwards made a delete older than its put.

use std::collections::BTreeMap;

use quorate_types::{FutureStamps, Mono, NodeId, Version};

use super::register::Register;
use super::verdict::Findings;
use crate::history::{History, NodeEventKind};

/// The versions that each node assigned, of all keys.
#[derive(Default)]
pub(super) struct Stamps(BTreeMap<Disk, Vec<Stamp>>);

/// A node, and how many disks it has lost before this one.
type Disk = (NodeId, usize);

#[derive(Clone, Copy)]
struct Stamp {
    begun: Mono,
    answered: Mono,
    version: Version,
    op: usize,
}

impl Stamps {
    /// Checks one key.
    pub(super) fn check(&mut self, findings: &mut Findings, register: &Register<'_>) {
        let mut by_disk: BTreeMap<Disk, Vec<Stamp>> = BTreeMap::new();
        for write in register.writes.iter().filter(|write| !write.truncates) {
            let Some((version, answered)) = write.version else { continue };
            // docs/consistency.md: "A write through a node that has just lost its disk can get the version of an earlier
            // write through that node"
            // docs/consistency.md: "A new write of a key gets a version above the one from the future"
            if register.all_losses.of_node(version.node, write.begun, answered) {
                findings.note("versions of a node are not compared across the loss of its disk");
            } else if !FutureStamps::issued(version.timestamp) && !register.is_serial_at(answered) {
                let stamp = Stamp { begun: write.begun, answered, version, op: write.op };
                let lost = register.all_losses.of_nodes(|node| node == version.node).count_before(answered);
                by_disk.entry((version.node, lost)).or_default().push(stamp);
            }
        }
        for (disk, stamps) in by_disk {
            check_key(findings, register, &stamps);
            self.0.entry(disk).or_default().extend(stamps);
        }
    }

    /// Checks all keys over the restarts of each node.
    pub(super) fn check_restarts(self, findings: &mut Findings, history: &History) {
        for ((node, _), mut stamps) in self.0 {
            stamps.sort_by_key(|stamp| stamp.answered);
            for restart in restarts(history, node) {
                let before = stamps.iter().take_while(|stamp| stamp.answered < restart);
                let Some(newest) = before.max_by_key(|stamp| stamp.version) else { continue };
                let is_behind = |stamp: &&Stamp| stamp.begun > restart && stamp.version <= newest.version;
                if let Some(Stamp { version, op, .. }) = stamps.iter().find(is_behind) {
                    findings.violation(None, &[newest.op, *op], || {
                        let newest = newest.version;
                        format!(
                            "{node} assigned {version} after a restart, but had answered {newest} before it"
                        )
                    });
                }
            }
        }
    }
}

/// A moment between each two runs of `node`: when the first ended, if that is known. A start is recorded once the node
/// serves, and by then its shards may have answered in any order.
fn restarts(history: &History, node: NodeId) -> Vec<Mono> {
    let (mut ended, mut restarts) = (None, Vec::new());
    for event in history.observed().nodes.iter().filter(|event| event.node == node) {
        if event.what == NodeEventKind::Start {
            restarts.push(Mono(ended.take().unwrap_or(event.at_ns)));
        } else if event.what.loses_requests() {
            ended = Some(event.at_ns);
        }
    }
    restarts
}

fn check_key(findings: &mut Findings, register: &Register<'_>, stamps: &[Stamp]) {
    findings.checked(stamps.len());
    let mut answered = stamps.to_vec();
    answered.sort_by_key(|stamp| stamp.answered);
    let mut answered = answered.into_iter().peekable();
    let mut newest: Option<(Version, usize)> = None;
    for Stamp { begun, version, op, .. } in stamps {
        while let Some(stamp) = answered.next_if(|stamp| stamp.answered < *begun) {
            newest = newest.max(Some((stamp.version, stamp.op)));
        }
        if let Some((before, other)) = newest.filter(|(before, _)| before >= version) {
            findings.violation(Some(register.key), &[other, *op], || {
                let (a, b) = (register.id(other), register.id(*op));
                format!("#{b} got {version} after the same node had answered #{a} with {before}")
            });
        }
    }
}
