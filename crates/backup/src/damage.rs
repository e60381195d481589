//! What can't be read of a backup, and whether other copies make up for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_types::{BucketId, NodeId, PartitionId};
use quorate_wire::KeyspaceSpec;

use crate::error::{Damaged, Error};
use crate::examples::Examples;
use crate::source::Source;
use crate::warning::Warning;

/// The copies that are damaged.
#[derive(Default)]
pub(crate) struct Damage {
    /// Each with its node. `None` stands for all buckets.
    copies: BTreeSet<(NodeId, Option<BucketId>)>,
    /// The first problem of each node.
    problems: BTreeMap<String, Error>,
}

impl Damage {
    /// Records that `node` has no usable copy of `bucket`, or of any bucket.
    pub(crate) fn add(&mut self, node: &str, bucket: Option<BucketId>, problem: Error) {
        self.copies.insert((NodeId::of_name(node), bucket));
        self.report(node, problem);
    }

    /// Records damage in the files of `node` that need not concern any record.
    pub(crate) fn report(&mut self, node: &str, problem: Error) {
        self.problems.entry(node.to_owned()).or_insert(problem);
    }

    /// Whether all copies that are damaged in `other` are known here.
    pub(crate) fn includes(&self, other: &Damage) -> bool {
        other.copies.is_subset(&self.copies)
    }

    /// The warnings for a command that has used the other copies.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        self.problems.clone().into_iter().map(|(node, error)| Warning::DamagedCopy { node, error }).collect()
    }

    /// An error for each of `keyspaces` in which a damaged partition has no complete and intact copy among `sources`.
    pub(crate) fn missing(&self, sources: &[Arc<Source>], keyspaces: &[KeyspaceSpec]) -> Vec<Damaged> {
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
            let buckets = PartitionId::all().map(|partition| BucketId { keyspace: spec.id, partition });
            for bucket in buckets.filter(is_missing) {
                missing.add(bucket.partition.to_string());
            }
            missing.if_any().map(|partitions| Damaged::AllCopies { keyspace: spec.name.clone(), partitions })
        };
        keyspaces.iter().filter_map(of_keyspace).collect()
    }
}
