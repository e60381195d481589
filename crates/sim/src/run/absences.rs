//! What a run asks and counts about a member that is set aside.

use quorate_types::{AsOf, RangeCount, Timestamp};

use super::context::Context;
use crate::cluster::{Cluster, aside_in, node_id};

/// The member that is set aside in any keyspace, or is returning.
pub(super) fn member(cx: &Context<'_>) -> Option<usize> {
    cx.cluster.topology().aside().map(|aside| cx.cluster.number_of(aside.node()))
}

/// Whether node `k` is that member, in the keyspace with the index `space`.
pub(super) fn is_set_aside(cluster: &Cluster, k: usize, space: usize) -> bool {
    let aside = aside_in(cluster.topology(), cluster.spec().keyspaces[space].id());
    aside.is_some_and(|aside| aside.node() == node_id(k))
}

/// Where another running node still has a record that has been dead for so long, although a majority may purge it.
pub(super) fn unpurged(cx: &Context<'_>, dead_for_ms: u64) -> Option<String> {
    let dead_by = Timestamp::from_parts(cx.cluster.now().wall_ms.saturating_sub(dead_for_ms), 0);
    let spaces = cx.plan.cluster.keyspaces.iter().enumerate();
    let allowed: Vec<_> =
        spaces.filter(|(at, _)| cx.plan.may_purge_by_majority(*at)).map(|(_, it)| it.id()).collect();
    cx.running().filter(|k| Some(*k) != member(cx)).find_map(|k| {
        let (process, logged) = (cx.cluster.replica(k).running(), cx.cluster.invariants().logged());
        let mut buckets =
            logged.buckets(k).map(|(bucket, _)| *bucket).filter(|it| allowed.contains(&it.keyspace));
        let due = buckets.find(|bucket| {
            let digest = |purged| {
                let as_of = AsOf::stamped(Timestamp(u64::MAX), purged);
                process.store_of(bucket.partition).recomputed_outline(*bucket, as_of, RangeCount::WHOLE)
            };
            digest(dead_by) != digest(Timestamp(0))
        })?;
        Some(format!("n{k} has such records in {due:?}"))
    })
}

/// Counts what the majorities of a run have purged.
pub(super) fn count(cx: &mut Context<'_>) {
    let purged = &cx.cluster.invariants().purged;
    let (keys, reads) = (purged.keys(), purged.reads_checked);
    cx.add("run with a purge by a majority", (keys > 0).into());
    cx.add("key purged by a majority", keys);
    cx.add("read of such a key checked", reads);
}
