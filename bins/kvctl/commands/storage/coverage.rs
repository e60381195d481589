//! Decides which nodes a backup copies, and whether their snapshots are enough.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::{NodeId, PartitionId};

use super::problem::partition;
use super::source::{Source, has_data};
use super::{Link, Problem, each};
use crate::cli::storage::Backup;
use crate::output::exit::Exit;
use crate::output::text::counted;

/// The nodes that a backup copies, and those that it leaves out.
pub struct Coverage {
    /// At least one.
    pub links: Vec<Arc<Link>>,
    /// The names of all others: those of `--skip`, and those that are down.
    pub skipped: Vec<String>,
    /// Why each node that is down was not reached.
    down: Vec<String>,
}

impl Coverage {
    /// Connects to all nodes. Fails if one is down, unless `args` allow that.
    pub fn connect(links: &[Arc<Link>], args: &Backup) -> Result<Coverage, Problem> {
        let opened = each(links, |link| link.open());
        let is_down = |problem: &Problem| problem.exit == Exit::Unavailable;
        let may_skip = args.skip_down && opened.iter().any(Result::is_ok);
        let (mut skipped, mut down, mut others) = (args.skip.clone(), Vec::new(), Vec::new());
        for (link, opened) in links.iter().zip(opened) {
            match opened {
                Err(problem) if may_skip && is_down(&problem) => {
                    skipped.push(link.node.clone());
                    down.extend(problem.errors);
                }
                opened => others.push(opened.map(|()| Arc::clone(link))),
            }
        }
        match partition(others) {
            (links, None) => Ok(Coverage { links, skipped, down }),
            (_, Some(problem)) if is_down(&problem) && !args.skip_down => Err(Problem {
                advice: format!("{}, or all such nodes with --skip-down", problem.advice),
                ..problem
            }),
            (_, Some(problem)) => Err(problem),
        }
    }

    /// Refuses snapshots that lack more than the operator has accepted.
    pub fn check(&self, sources: &[Source]) -> Result<(), Problem> {
        if !self.down.is_empty() {
            check_quorums(sources)?;
        }
        check_complete(sources, &self.skipped)
    }

    /// `problem`, with the nodes that are down if they may be its cause.
    pub fn explain(&self, mut problem: Problem) -> Problem {
        if problem.exit == Exit::Unavailable {
            problem.errors.extend(self.down.iter().cloned());
        }
        problem
    }

    /// What a backup that has passed [`Coverage::check`] says about the nodes that are down.
    pub fn warning(&self) -> Option<String> {
        let (nodes, why) = (counted(self.down.len() as u64, "node"), self.down.join("; "));
        (!self.down.is_empty()).then(|| {
            format!("left out {nodes} that can't be reached ({why}); the backup has every write that was acknowledged at QUORUM")
        })
    }
}

/// Refuses snapshots that may lack a write at QUORUM, because the copies that are missing from them could be a majority.
fn check_quorums(sources: &[Source]) -> Result<(), Problem> {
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
            let (partitions, name) = (counted(lacking, "partition"), &keyspace.spec().name);
            let error =
                format!("the nodes that are up may lack writes at QUORUM in {partitions} of keyspace {name}");
            let advice =
                "start the nodes that are down; to do without their writes, name them with --skip NODE";
            return Err(Problem::new(Exit::Unavailable, error, advice));
        }
    }
    Ok(())
}

/// Refuses snapshots that together may lack a partition.
fn check_complete(sources: &[Source], skipped: &[String]) -> Result<(), Problem> {
    let topology = &sources[0].saved.topology;
    if sources.iter().any(|source| source.saved.topology != *topology) {
        return Err(Problem::refused(
            "the snapshots are of different topologies",
            "a new snapshot of all nodes",
        ));
    }
    let is_copied = |node: &NodeId| sources.iter().any(|source| source.snapshot.identity.node == *node);
    let mut members = topology.members().iter().filter(|member| has_data(topology, member.node));
    if let Some(member) = members.find(|member| !is_copied(&member.node) && !skipped.contains(&member.name)) {
        let error = format!("{} is a member in the snapshots, but has none", member.name);
        return Err(Problem::new(Exit::Unavailable, error, "again, with a new snapshot"));
    }
    for keyspace in topology.view().keyspaces.iter().map(|entry| &entry.spec) {
        let replicas =
            |partition| topology.replicas(quorate_types::BucketId { keyspace: keyspace.id, partition });
        let is_missing = |replicas: &&[NodeId]| {
            !replicas.iter().any(is_copied) && replicas.iter().any(|node| has_data(topology, *node))
        };
        let missing = PartitionId::all().map(replicas).filter(is_missing).count() as u64;
        if missing > 0 {
            let error = format!(
                "only skipped nodes have {} of keyspace {}",
                counted(missing, "partition"),
                keyspace.name
            );
            return Err(Problem::new(Exit::Unavailable, error, "skip fewer nodes"));
        }
    }
    Ok(())
}
