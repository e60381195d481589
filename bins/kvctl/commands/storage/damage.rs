//! What can't be read of a backup, and whether other copies make up for it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use quorate_types::{BucketId, NodeId, PartitionId};
use quorate_wire::KeyspaceSpec;

use super::Problem;
use super::source::Source;
use crate::output::text::{count, counted};

/// The most keys or partitions that a message names.
const NAMED_MAX: usize = 10;

/// The copies that are damaged.
#[derive(Default)]
pub struct Damage {
    /// Each with its node. `None` stands for all buckets.
    copies: BTreeSet<(NodeId, Option<BucketId>)>,
    /// The first problem of each node.
    problems: BTreeMap<String, Problem>,
}

impl Damage {
    /// Records that `node` has no usable copy of `bucket`, or of any bucket.
    pub fn add(&mut self, node: &str, bucket: Option<BucketId>, problem: Problem) {
        self.copies.insert((NodeId::of_name(node), bucket));
        self.report(node, problem);
    }

    /// Records damage in the files of `node` that need not concern any record.
    pub fn report(&mut self, node: &str, problem: Problem) {
        self.problems.entry(node.to_owned()).or_insert(problem);
    }

    /// Whether all copies that are damaged in `other` are known here.
    pub fn includes(&self, other: &Damage) -> bool {
        other.copies.is_subset(&self.copies)
    }

    /// The warnings for a command that has used the other copies.
    pub fn notes(&self) -> String {
        let note = |(node, problem)| {
            format!(
                "kvctl: {problem}; the intact copies are used, so writes that only {node} had may be missing\n"
            )
        };
        self.problems.iter().map(note).collect()
    }

    /// An error for each of `keyspaces` in which a damaged partition has no complete and intact copy among `sources`.
    pub fn missing(&self, sources: &[Arc<Source>], keyspaces: &[KeyspaceSpec]) -> Vec<String> {
        let is_damaged =
            |node, bucket| self.copies.contains(&(node, None)) || self.copies.contains(&(node, Some(bucket)));
        let is_missing = |bucket: &BucketId| {
            let replicas = sources[0].saved.topology.replicas(*bucket);
            let has_it = |source: &Arc<Source>| {
                let node = source.snapshot.identity.node;
                replicas.contains(&node)
                    && !is_damaged(node, *bucket)
                    && !source.saved.is_behind(bucket.partition)
            };
            replicas.iter().any(|node| is_damaged(*node, *bucket)) && !sources.iter().any(has_it)
        };
        let of_keyspace = |spec: &KeyspaceSpec| {
            let mut missing = Examples::default();
            for bucket in PartitionId::all()
                .map(|partition| BucketId { keyspace: spec.id, partition })
                .filter(is_missing)
            {
                missing.add(bucket.partition.to_string());
            }
            let partitions = counted(missing.count, "partition");
            (missing.count > 0).then(|| {
                format!("all copies of {partitions} of keyspace {} are damaged: {missing}", spec.name)
            })
        };
        keyspaces.iter().filter_map(of_keyspace).collect()
    }
}

/// A count of keys or partitions, with the names of the first ones.
#[derive(Default)]
pub struct Examples {
    pub count: u64,
    first: Vec<String>,
}

impl Examples {
    pub fn add(&mut self, name: String) {
        self.count += 1;
        if self.first.len() < NAMED_MAX {
            self.first.push(name);
        }
    }
}

impl fmt::Display for Examples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.first.join(", "))?;
        match self.count - self.first.len() as u64 {
            0 => Ok(()),
            more => write!(f, " and {} more", count(more)),
        }
    }
}

/// The message for the keys whose values no node could read when the backup was made; `None` if there are none.
pub fn lost_values(keys: &Examples) -> Option<String> {
    (keys.count > 0)
        .then(|| format!("the backup lacks {} that the nodes had lost: {keys}", counted(keys.count, "value")))
}

/// The message for the large collections and streams that lack a page; `None` if there are none.
pub fn unreadable_pages(keys: &Examples) -> Option<String> {
    (keys.count > 0).then(|| format!("some elements of {} can't be read: {keys}", counted(keys.count, "key")))
}
