//! Decides which nodes a backup copies, and finds what the snapshots of some nodes lack.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::{KeyspaceId, NodeId, PartitionId};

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
        let (topology, gaps) = (&sources[0].saved.topology, Gap::all(sources, |_| true));
        if let Some(gap) = gaps.iter().find(|_| !self.down.is_empty()) {
            let partitions = gap.missing + gap.incomplete;
            return Err(Unavailable::Quorum { keyspace: gap.keyspace.clone(), partitions }.into());
        }
        if sources.iter().any(|source| source.saved.topology != *topology) {
            return Err(Refused::DifferentTopologies.into());
        }
        let is_copied = |node: NodeId| sources.iter().any(|source| source.snapshot.identity.node == node);
        let mut members = topology.members().iter().filter(|member| has_data(topology, member.node));
        if let Some(member) = members.find(|one| !is_copied(one.node) && !self.skipped.contains(&one.name)) {
            return Err(Unavailable::NotCopied { member: member.name.clone() }.into());
        }
        let Some(gap) = gaps.into_iter().find(|gap| gap.missing > 0) else { return Ok(()) };
        Err(Unavailable::OnlySkipped { keyspace: gap.keyspace, partitions: gap.missing }.into())
    }
}

/// What some snapshots lack of a keyspace, because those of other members are not among them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Gap {
    /// The name of the keyspace.
    pub keyspace: String,
    /// The number of partitions of which they have no copy.
    pub missing: u64,
    /// The number of further partitions that may lack a write at `QUORUM`, because the absent copies could be a majority.
    pub incomplete: u64,
    /// The names of the members whose snapshots are absent.
    pub absent: Vec<String>,
}

impl Gap {
    /// One for each selected keyspace of which `sources` lack something.
    pub(crate) fn all(sources: &[impl Borrow<Source>], is_selected: impl Fn(KeyspaceId) -> bool) -> Vec<Gap> {
        let topology = &sources[0].borrow().saved.topology;
        let sources = sources.iter().map(Borrow::<Source>::borrow);
        let copied: BTreeMap<_, _> = sources.map(|one| (one.snapshot.identity.node, &one.saved)).collect();
        let (skipped, mut absent): (Vec<NodeId>, Vec<String>) = (topology.members().iter())
            .filter(|member| has_data(topology, member.node) && !copied.contains_key(&member.node))
            .map(|member| (member.node, member.name.clone()))
            .unzip();
        absent.sort();
        let mut gaps = Vec::new();
        for keyspace in topology.keyspaces().filter(|keyspace| is_selected(keyspace.spec().id)) {
            let (mut missing, mut incomplete) = (0, 0);
            for partition in PartitionId::all() {
                // During a move, a write needs a majority of the old replicas too.
                let (replicas, [home, _]) = (keyspace.replicas(partition), keyspace.homes(partition));
                let voters: Vec<NodeId> = topology.within(home, replicas).collect();
                // In a sloppy keyspace, any node may have acknowledged in place of a replica.
                let unread =
                    skipped.iter().filter(|node| keyspace.policy().sloppy || voters.contains(node)).count();
                // A node that has lost its disk lacks what it has acknowledged, until it has pulled the partition again.
                let has_forgotten = |node: &&NodeId| {
                    copied.get(*node).map_or(topology.is_lost(**node), |saved| saved.is_behind(partition))
                };
                let has_copy = replicas.iter().any(|node| copied.contains_key(node));
                if !has_copy && replicas.iter().any(|node| skipped.contains(node)) {
                    missing += 1;
                } else if unread > 0
                    && unread + voters.iter().filter(has_forgotten).count() > voters.len() / 2
                {
                    incomplete += 1;
                }
            }
            if missing + incomplete > 0 {
                let keyspace = keyspace.spec().name.clone();
                gaps.push(Gap { keyspace, missing, incomplete, absent: absent.clone() });
            }
        }
        gaps
    }
}
