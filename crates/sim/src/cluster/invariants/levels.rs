//! The replicas that a level counts. This repeats the rules of the manual, and shares no code with the coordinator.

use std::collections::BTreeSet;

use quorate_node::Topology;
use quorate_types::{BucketId, DatacenterId, Level, NodeId};

/// The groups of replicas in each of which a request must reach `level`, if `own` is the data centre of its coordinator.
pub(crate) fn counted_groups(
    topology: &Topology,
    bucket: BucketId,
    level: Level,
    own: Option<DatacenterId>,
) -> Vec<Vec<NodeId>> {
    let Some(keyspace) = topology.keyspace(bucket.keyspace) else { return Vec::new() };
    // A node that is no member does not know its data centre.
    let level = if own.is_none() && level.is_local() { Level::EachQuorum } else { level };
    let of_set = |(set, home): (&[NodeId], Option<DatacenterId>)| {
        let datacenters: BTreeSet<_> = set.iter().map(|node| topology.datacenter_of(*node)).collect();
        let within = |one| set.iter().copied().filter(|node| topology.datacenter_of(*node) == one).collect();
        match level {
            Level::EachQuorum => datacenters.into_iter().map(within).collect(),
            _ if level.is_local() && datacenters.contains(&own) => vec![within(own)],
            _ if level != Level::All && home.is_some() => vec![within(home)],
            _ => vec![set.to_vec()],
        }
    };
    let sets = keyspace.replica_sets(bucket.partition);
    sets.sets().zip(keyspace.homes(bucket.partition)).flat_map(of_set).collect()
}
