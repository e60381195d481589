//! T4: which votes decide a step.

use std::collections::BTreeMap;

use quorate_types::{DiskId, NodeId};
use quorate_wire::{Ballot, PeerMessage, Phase, TopologyMessage, Vote};

use super::Context;
use crate::cluster::node_id;

/// The acceptances that reached their proposer, by epoch and ballot. The proposer's own is assumed.
#[derive(Default)]
pub(super) struct Votes(BTreeMap<u64, BTreeMap<Ballot, BTreeMap<NodeId, DiskId>>>);

impl Votes {
    pub fn note_vote(&mut self, from: usize, vote: &Vote) {
        if vote.phase == Phase::Accepted {
            let votes = self.0.entry(vote.epoch).or_default().entry(vote.ballot).or_default();
            votes.extend([(vote.ballot.node, vote.ballot.disk), (node_id(from), vote.disk)]);
        }
    }

    pub fn check_decision(&mut self, cx: &mut Context<'_>, k: usize, message: &PeerMessage) {
        let PeerMessage::Topology(update) = message else { return };
        let TopologyMessage::Decided { epoch, .. } = **update else { return };
        let Some(before) = cx.topologies.get(&(epoch - 1)) else { return };
        let voters = before.voters();
        let decide = |votes: &BTreeMap<NodeId, DiskId>| {
            let is_named =
                |node: &&NodeId| before.member(**node).and_then(|one| one.disk) == votes.get(node).copied();
            let voted = || voters.iter().filter(|node| votes.contains_key(node));
            voted().count() == voters.len() || 2 * voted().filter(is_named).count() > voters.len()
        };
        let mut ballots = self.0.get(&epoch).into_iter().flat_map(BTreeMap::values);
        // A single voter sends no vote; other nodes may pass its decision on.
        if voters.len() > 1 && !ballots.any(decide) {
            cx.violated(format!("n{k} decides epoch {epoch} without a majority of the registered disks"));
        }
    }
}
