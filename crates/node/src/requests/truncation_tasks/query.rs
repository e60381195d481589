//! The first phase of a truncation: asks every shard for the newest timestamp of the keyspace.
//!
//! Once each partition has answered at the level, the mark can be chosen above every write that was acknowledged earlier
//! at an overlapping level, whatever the clocks show. Unlike a put, a truncation can't be judged when it arrives: under
//! load, some key is always newer.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{KeyspaceId, Mono, NodeId, Refusal, Timestamp};
use quorate_wire::PeerMessage;

use super::Unstamped;
use crate::event::LinkPeer;

/// A truncation that waits for the newest timestamps.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) started: Mono,
    pub(crate) unstamped: Unstamped,
    /// The newest timestamp that was reported.
    pub(crate) newest: Timestamp,
    /// The shards that have answered, by node and its number of shards.
    shards: BTreeMap<(NodeId, u16), BTreeSet<u16>>,
    /// The nodes of which all shards have answered.
    nodes: BTreeSet<NodeId>,
    /// Whether the shards were asked. Until then it waits for snapshots.
    is_asked: bool,
}

impl Query {
    fn request(&self) -> PeerMessage {
        PeerMessage::AskNewest { id: self.unstamped.id, keyspace: self.unstamped.keyspace }
    }

    pub(crate) fn answered(&self) -> Vec<NodeId> {
        self.nodes.iter().copied().collect()
    }

    /// `Err` if too few nodes have answered. Nothing is deleted then.
    pub(crate) fn result(&self) -> Result<(), Refusal> {
        let replicas = &self.unstamped.replicas;
        let (answered, required) =
            (replicas.min_replicas_where(|node| self.nodes.contains(&node)), replicas.required());
        if answered >= required { Ok(()) } else { Err(Refusal::NewestUnknown { answered, required }) }
    }
}

/// The queries of a shard.
#[derive(Debug, Default)]
pub(crate) struct Queries {
    open: Vec<Query>,
}

impl Queries {
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn add(&mut self, now: Mono, unstamped: Unstamped) {
        let (newest, shards, nodes) = (Timestamp(0), BTreeMap::new(), BTreeSet::new());
        self.open.push(Query { started: now, unstamped, newest, shards, nodes, is_asked: false });
    }

    /// Begins the query `id`, unless it has ended. Returns its keyspace and its request.
    pub(crate) fn begin(&mut self, id: u64) -> Option<(KeyspaceId, PeerMessage)> {
        let query = self.open.iter_mut().find(|query| query.unstamped.id == id)?;
        query.is_asked = true;
        Some((query.unstamped.keyspace, query.request()))
    }

    /// The requests of all queries, for a node that links later.
    pub(crate) fn requests(&self) -> impl Iterator<Item = PeerMessage> {
        self.open.iter().filter(|query| query.is_asked).map(Query::request)
    }

    pub(crate) fn on_answer(&mut self, from: LinkPeer, id: u64, newest: Timestamp) {
        let Some(query) = self.open.iter_mut().find(|query| query.unstamped.id == id) else { return };
        query.newest = query.newest.max(newest);
        let shards = query.shards.entry((from.node, from.shards)).or_default();
        shards.insert(from.shard);
        query.nodes.extend((shards.len() == usize::from(from.shards)).then_some(from.node));
    }

    /// The queries that have enough answers, or whose deadline has passed.
    pub(crate) fn take_ended(&mut self, now: Mono) -> Vec<Query> {
        self.open
            .extract_if(.., |query| {
                query.unstamped.deadline <= now || query.is_asked && query.result().is_ok()
            })
            .collect()
    }

    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.open.iter().map(|query| query.unstamped.deadline).min()
    }
}
