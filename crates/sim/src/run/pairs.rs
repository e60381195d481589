//! Counts the [pairs of features](crate::pairs) that a run has judged.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::Timestamp;

use super::context::Context;
use super::recorder::Key;
use crate::pairs::{self, Feature};
use crate::plan::{Action, Fault, RequestKind};

/// What the history and the sessions are judged with. These features have no check of their own.
pub(super) const OF_PLAIN_KEYS: &[Feature] = &[
    Feature::Expiry,
    Feature::Truncation,
    Feature::Eviction,
    Feature::Purges,
    Feature::Sloppy,
    Feature::Datacenters,
    Feature::Moves,
    Feature::Bursts,
    Feature::FullDisks,
];

/// For each judged key, the features whose checks have judged it.
pub(super) type Judged = BTreeMap<Key, BTreeSet<Feature>>;

/// Counts each pair once that any key had while a check of one of the two judged it.
pub(super) fn count(cx: &mut Context<'_>) {
    let (mut of_requests, mut names) = (features_of_requests(cx), BTreeSet::new());
    let truncated: Vec<bool> =
        (0..cx.plan.cluster.keyspaces.len()).map(|space| cx.plan.truncates(space)).collect();
    let has_full_disk = cx.plan.faults().any(|(_, fault)| matches!(fault, Fault::Full { .. }));
    let of_plan: Vec<_> =
        present([(Feature::Bursts, cx.plan.has_bursts()), (Feature::FullDisks, has_full_disk)]).collect();
    for (key, checked) in &cx.findings().judged {
        let mut had = of_requests.remove(key).unwrap_or_default();
        had.extend(features_of_bucket(cx, key).chain(truncated[key.space].then_some(Feature::Truncation)));
        had.extend(&of_plan);
        had.extend(checked.iter().filter(|feature| !OF_PLAIN_KEYS.contains(feature)));
        let is_judged = |pair: &[Feature; 2]| {
            pair.iter().all(|it| had.contains(it)) && pair.iter().any(|it| checked.contains(it))
        };
        names.extend(pairs::all().filter(|(pair, _)| is_judged(pair)).map(|(_, name)| name));
    }
    for name in names {
        cx.count(name);
    }
}

fn features_of_requests(cx: &Context<'_>) -> BTreeMap<Key, BTreeSet<Feature>> {
    let mut features = cx.findings().had.clone();
    for step in &cx.plan.steps {
        let Some(ask) = step.act.request() else { continue };
        let expires =
            matches!(ask.what, RequestKind::Put { ttl_ms: Some(_), .. } | RequestKind::Expire { .. });
        let had = [
            (Feature::Rounds, ask.what.is_atomic()),
            (Feature::Programs, matches!(ask.what, RequestKind::Program(_))),
            (Feature::Expiry, expires),
            (Feature::Sessions, matches!(step.act, Action::Session(_))),
        ];
        features.entry(cx.key(ask.space, &ask.key)).or_default().extend(present(had));
    }
    features
}

fn features_of_bucket(cx: &Context<'_>, key: &Key) -> impl Iterator<Item = Feature> + use<> {
    let (bucket, topology) = (cx.bucket_of(key), cx.cluster.topology());
    let replicas = topology.replicas(bucket);
    let first = cx.topologies().after(0).next().map_or(replicas, |first| first.replicas(bucket));
    let is_purged = |k: usize| {
        let shards = cx.cluster.replica(k).shards();
        let store = shards[bucket.partition.shard(shards.len())].store();
        store.is_loaded(bucket.partition) && store.purged(bucket.keyspace, bucket.partition) > Timestamp(0)
    };
    present([
        (Feature::Purges, cx.running().any(is_purged)),
        (Feature::Eviction, cx.plan.is_cache(key.space)),
        (Feature::Siblings, cx.plan.cluster.keyspaces[key.space].has_siblings()),
        (Feature::Sloppy, topology.keyspace(bucket.keyspace).is_some_and(|it| it.entry.was_sloppy)),
        (Feature::Datacenters, topology.has_datacenters()),
        (Feature::Moves, replicas.len() != first.len() || replicas.iter().any(|node| !first.contains(node))),
    ])
}

fn present<const N: usize>(features: [(Feature, bool); N]) -> impl Iterator<Item = Feature> {
    features.into_iter().filter_map(|(feature, is_present)| is_present.then_some(feature))
}
