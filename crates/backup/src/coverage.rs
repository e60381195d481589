//! Decides which nodes a backup copies, and whether their snapshots are enough.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::{NodeId, PartitionId};

use crate::error::{Error, Refused, Unavailable};
use crate::link::Link;
use crate::parallel::each;
use crate::source::{Source, has_data};

/// The nodes that a backup copies, and those that it leaves out.
pub struct Coverage {
    /// Those that it copies; at least one.
    pub links: Vec<Arc<Link>>,
    /// The names of all others: those that the operator has left out, and those that are down.
    pub skipped: Vec<String>,
    /// Why each node that is down was not reached.
    pub down: Vec<Error>,
}

/// What a backup does if some nodes can't be reached.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfDown {
    /// It fails.
    Fail,
    /// It leaves them out, provided that the others have every write that was acknowledged at `QUORUM`.
    Skip,
}

impl Coverage {
    /// Connects to all `links`, of which there is at least one. `skipped` names the members that the operator has left out.
    pub fn connect(
        links: &[Arc<Link>],
        mut skipped: Vec<String>,
        if_down: IfDown,
    ) -> Result<Coverage, Error> {
        let opened = each(links, |link| link.open());
        let may_skip = if_down == IfDown::Skip && opened.iter().any(Result::is_ok);
        let (mut up, mut down, mut errors) = (Vec::new(), Vec::new(), Vec::new());
        for (link, opened) in links.iter().zip(opened) {
            match opened {
                Ok(()) => up.push(Arc::clone(link)),
                Err(error @ Error::Unavailable(_)) if may_skip => {
                    skipped.push(link.node.clone());
                    down.push(error);
                }
                Err(error) => errors.push(error),
            }
        }
        Error::merge(errors).map_or(Ok(Coverage { links: up, skipped, down }), Err)
    }

    /// Refuses snapshots that lack more than the operator has accepted.
    pub(crate) fn check(&self, sources: &[Source]) -> Result<(), Error> {
        if !self.down.is_empty() {
            check_quorums(sources)?;
        }
        check_complete(sources, &self.skipped)
    }
}

/// Refuses snapshots that may lack a write at QUORUM, because the copies that are missing from them could be a majority.
fn check_quorums(sources: &[Source]) -> Result<(), Error> {
    let topology = &sources[0].saved.topology;
    let copied: BTreeMap<_, _> =
        sources.iter().map(|source| (source.snapshot.identity.node, &source.saved)).collect();
    let members = topology.members().iter().map(|member| member.node);
    let skipped: Vec<NodeId> =
        members.filter(|node| has_data(topology, *node) && !copied.contains_key(node)).collect();
    for keyspace in topology.keyspaces() {
        let may_lack_writes = |partition: &PartitionId| {
            // During a move, a write needs a majority of the old replicas too.
            let (replicas, [home, _]) = (keyspace.replicas(*partition), keyspace.homes(*partition));
            let voters: Vec<NodeId> = topology.within(home, replicas).collect();
            // In a sloppy keyspace, any node may have acknowledged in place of a replica.
            let absent =
                skipped.iter().filter(|node| keyspace.policy().sloppy || voters.contains(node)).count();
            // A node that has lost its disk lacks what it has acknowledged, until it has pulled the partition again.
            let has_forgotten = |node: &&NodeId| {
                copied.get(*node).map_or(topology.is_lost(**node), |saved| saved.is_behind(*partition))
            };
            absent > 0 && absent + voters.iter().filter(has_forgotten).count() > voters.len() / 2
        };
        let lacking = PartitionId::all().filter(may_lack_writes).count() as u64;
        if lacking > 0 {
            let keyspace = keyspace.spec().name.clone();
            return Err(Unavailable::Quorum { keyspace, partitions: lacking }.into());
        }
    }
    Ok(())
}

/// Refuses snapshots that together may lack a partition.
fn check_complete(sources: &[Source], skipped: &[String]) -> Result<(), Error> {
    let topology = &sources[0].saved.topology;
    if sources.iter().any(|source| source.saved.topology != *topology) {
        return Err(Refused::DifferentTopologies.into());
    }
    let is_copied = |node: &NodeId| sources.iter().any(|source| source.snapshot.identity.node == *node);
    let mut members = topology.members().iter().filter(|member| has_data(topology, member.node));
    if let Some(member) = members.find(|member| !is_copied(&member.node) && !skipped.contains(&member.name)) {
        return Err(Unavailable::NotCopied { member: member.name.clone() }.into());
    }
    for keyspace in topology.view().keyspaces.iter().map(|entry| &entry.spec) {
        let replicas =
            |partition| topology.replicas(quorate_types::BucketId { keyspace: keyspace.id, partition });
        let is_missing = |replicas: &&[NodeId]| {
            !replicas.iter().any(is_copied) && replicas.iter().any(|node| has_data(topology, *node))
        };
        let missing = PartitionId::all().map(replicas).filter(is_missing).count() as u64;
        if missing > 0 {
            return Err(
                Unavailable::OnlySkipped { keyspace: keyspace.name.clone(), partitions: missing }.into()
            );
        }
    }
    Ok(())
}
