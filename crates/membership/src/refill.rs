//! Decides whether a node with damaged files may start empty, and copy its data from the other replicas.
//!
//! Invariants:
//! - the other replicas have every write that the node's keyspaces promise to keep;
//! - of two damaged nodes that share a partition at most one goes on, because each finds the other silent or incomplete;
//! - the node starts with a founded topology, so its empty disk counts for nothing until it has caught up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_types::{NodeId, PartitionId};
use thiserror::Error;

use crate::Topology;
use crate::mutants::mutant;

/// What a running member says about its own copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CopyState {
    /// Its disk is verified, and it has loaded all its partitions and lacks nothing.
    Complete,
    /// It is still starting or catching up, or has damage of its own.
    Incomplete,
    /// Its release does not say.
    Unknown,
}

/// The answer of a running member.
#[derive(Clone, Debug)]
pub struct RefillSource {
    topology: Arc<Topology>,
    copies: CopyState,
}

impl RefillSource {
    /// That of a member whose active topology is `topology`.
    pub fn new(topology: Arc<Topology>, copies: CopyState) -> RefillSource {
        RefillSource { topology, copies }
    }
}

/// Why the other members can't replace the data of a node.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe them")]
pub enum RefillObstacle {
    #[error(
        "no other member answers at the addresses of the [[node]] list, the seeds or the stored topology"
    )]
    NoAnswer,
    #[error("the cluster is not founded")]
    NotFounded,
    #[error("the data of this node is of another lineage than that of the running members")]
    OtherLineage,
    #[error("this node is not a member")]
    NotAMember,
    #[error("the topology is changing, or partitions still have to move")]
    Changing,
    #[error("{node} is lost or set aside")]
    Absent { node: String },
    #[error("keyspace {keyspace} may have acknowledged writes that only this node has")]
    OnlyCopy { keyspace: String },
    #[error("{node} does not answer")]
    Silent { node: String },
    #[error("{node} is still starting or catching up, or has damage of its own")]
    Incomplete { node: String },
    #[error("{node} runs an older release, which does not say whether its copies are complete")]
    Older { node: String },
}

/// The topology with which `node` may start empty. `lineage` is that of its data, if it can still be read.
/// O(keyspaces × partitions).
pub fn decide_refill(
    node: NodeId,
    lineage: Option<u64>,
    sources: &BTreeMap<NodeId, RefillSource>,
) -> Result<&Arc<Topology>, RefillObstacle> {
    let topology = &sources.values().next().ok_or(RefillObstacle::NoAnswer)?.topology;
    if sources.values().any(|source| source.topology.hash() != topology.hash()) {
        return Err(RefillObstacle::Changing);
    }
    check_settled(topology, node, lineage)?;
    let mut replicas = BTreeSet::<NodeId>::new();
    for keyspace in topology.keyspaces() {
        for partition in PartitionId::all().filter(|partition| keyspace.is_held_by(*partition, node)) {
            replicas.extend(keyspace.replicas(partition));
            mutant!(RefillOfOnlyCopy => continue);
            if !topology.do_others_suffice(keyspace, partition, node) {
                return Err(RefillObstacle::OnlyCopy { keyspace: keyspace.spec().name.clone() });
            }
        }
    }
    replicas.remove(&node);
    let mut peers: Vec<_> = topology.members().iter().filter(|peer| replicas.contains(&peer.node)).collect();
    // A silent peer is named first, because it may be the reason why another one is incomplete.
    peers.sort_by_key(|peer| sources.contains_key(&peer.node));
    for peer in peers {
        let (copies, node) = (sources.get(&peer.node).map(|source| source.copies), peer.name.clone());
        mutant!(RefillBesideIncompletePeer if copies.is_some() => continue);
        match copies {
            Some(CopyState::Complete) => {}
            Some(CopyState::Incomplete) => return Err(RefillObstacle::Incomplete { node }),
            Some(CopyState::Unknown) => return Err(RefillObstacle::Older { node }),
            None => return Err(RefillObstacle::Silent { node }),
        }
    }
    Ok(topology)
}

fn check_settled(topology: &Topology, node: NodeId, lineage: Option<u64>) -> Result<(), RefillObstacle> {
    let is_absent = |one| topology.is_lost(one) || topology.aside().is_some_and(|aside| aside.node() == one);
    if !topology.is_founded() {
        mutant!(RefillFounds => return Ok(()));
        Err(RefillObstacle::NotFounded)
    } else if lineage.is_some() && lineage != topology.lineage() {
        Err(RefillObstacle::OtherLineage)
    } else if topology.member(node).is_none() {
        Err(RefillObstacle::NotAMember)
    } else if let Some(absent) = topology.members().iter().find(|member| is_absent(member.node)) {
        Err(RefillObstacle::Absent { node: absent.name.clone() })
    } else if !topology.is_balanced() {
        Err(RefillObstacle::Changing)
    } else {
        Ok(())
    }
}
