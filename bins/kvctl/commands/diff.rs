//! `diff`: the keys that differ between two nodes.
//!
//! Digests of whole partitions first, then the keys of those that differ, then the current copies of each such key, so that
//! writes in flight do not count as differences.

use std::collections::BTreeMap;
use std::fmt::Write;

use bytes::Bytes;
use quorate_client::{Client, ClientError, CopyOutline, Options};
use quorate_status::ClusterStatus;
use quorate_types::{AsOf, BucketId, NodeId, PartitionId, RangeCount, Refusal, Timestamp};
use quorate_wire::{CopyView, Outline, Outlined};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::cli::Diff;
use crate::cli::key::{quoted_key, remark};
use crate::cluster::cluster_status::gather;
use crate::cluster::session::{Session, rejected};
use crate::commands::explain::{copy_json, copy_text};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::text::{Names, count, counted, json_bytes};

/// Partitions that are compared at one time.
const AT_ONCE: usize = 128;
/// Most keys that are looked at.
const KEYS_MAX: usize = 100;

/// Two nodes that are asked about their own copies.
#[derive(Clone)]
struct Pair {
    client: Client,
    nodes: [NodeId; 2],
    options: Options,
}

/// A key whose copies differ.
struct Differing {
    bucket: BucketId,
    key: Bytes,
    copies: [CopyView; 2],
}

/// What was found.
struct Found {
    /// Partitions of which both nodes are replicas, and those that differ.
    compared: usize,
    partitions: usize,
    keys: Vec<Differing>,
    /// Whether some keys were not looked at.
    is_cut: bool,
}

/// Compares two nodes.
pub async fn diff(session: &Session, args: &Diff) -> Result<Answer, Answer> {
    let nodes = [session.node(&args.first)?, session.node(&args.second)?];
    if nodes[0] == nodes[1] {
        return Err(rejected("name two different nodes"));
    }
    if let Some(name) = &args.keyspace {
        session.check_keyspace(name)?;
    }
    let options = Options::default().deadline(session.timeout);
    let pair = Pair { client: session.client.clone(), nodes, options };
    let cluster = gather(session, "diff").await?;
    let common = common(&cluster, nodes, args.keyspace.as_deref());
    if common.is_empty() {
        return Err(rejected("the two nodes have no partition in common, so there is nothing to compare"));
    }
    let names = Names::of(&cluster.view);
    Ok(render(args, &names, &session.call(RequestInfo::of("diff"), pair.find(common, &names)).await?))
}

/// The buckets of which both nodes are replicas.
fn common(cluster: &ClusterStatus, nodes: [NodeId; 2], only: Option<&str>) -> Vec<BucketId> {
    let keyspaces =
        cluster.view.keyspaces.iter().filter(|keyspace| only.is_none_or(|name| name == keyspace.name));
    let buckets = keyspaces.flat_map(|keyspace| {
        let is_common = |partition: &PartitionId| {
            nodes.iter().all(|node| cluster.holders(keyspace, *partition).contains(node))
        };
        let partitions = PartitionId::all().filter(is_common);
        partitions.map(|partition| BucketId { keyspace: keyspace.id, partition }).collect::<Vec<_>>()
    });
    buckets.collect()
}

impl Pair {
    async fn find(&self, common: Vec<BucketId>, names: &Names) -> Result<Found, ClientError> {
        let compared = common.len();
        let differing = self.differing(common).await?;
        let mut found = Found { compared, partitions: differing.len(), keys: Vec::new(), is_cut: false };
        let mut looked_at = 0;
        for (bucket, purged) in differing {
            let options = self.options.clone().keyspace(&names.keyspace(bucket.keyspace));
            for key in self.keys(bucket, purged).await? {
                if looked_at == KEYS_MAX {
                    found.is_cut = true;
                    return Ok(found);
                }
                looked_at += 1;
                found.keys.extend(self.look(bucket, key, &options).await?);
            }
        }
        Ok(found)
    }

    /// The buckets whose digests differ, each with up to when one of its copies was purged.
    async fn differing(&self, buckets: Vec<BucketId>) -> Result<Vec<(BucketId, Timestamp)>, ClientError> {
        let (mut buckets, mut asking, mut differing) = (buckets.into_iter(), JoinSet::new(), Vec::new());
        loop {
            while asking.len() < AT_ONCE
                && let Some(bucket) = buckets.next()
            {
                let pair = self.clone();
                asking.spawn(async move { pair.differs(bucket).await });
            }
            let Some(answer) = asking.join_next().await else { break };
            match answer.expect("it is not aborted and does not panic") {
                // The copy has moved meanwhile.
                Err(ClientError::Rejected { reason: Refusal::NotReplica, .. }) => {}
                answer => differing.extend(answer?),
            }
        }
        differing.sort_unstable();
        Ok(differing)
    }

    async fn differs(&self, bucket: BucketId) -> Result<Option<(BucketId, Timestamp)>, ClientError> {
        let whole = || Outline::Ranges(RangeCount::WHOLE);
        let first = self.outline(0, bucket, Timestamp(0), whole()).await?;
        let second = self.outline(1, bucket, Timestamp(0), whole()).await?;
        Ok((first.outlined != second.outlined).then(|| (bucket, first.purged.max(second.purged))))
    }

    /// The outline of a node's copy, without the records that were dead by `purged`.
    async fn outline(
        &self,
        node: usize,
        bucket: BucketId,
        purged: Timestamp,
        outline: Outline,
    ) -> Result<CopyOutline, ClientError> {
        let options = self.options.clone().coordinator(self.nodes[node]);
        let as_of = AsOf::stamped(Timestamp(u64::MAX), purged);
        Ok(self.client.outline(bucket, as_of, outline, &options).await?.value)
    }

    /// The keys of a bucket whose records differ.
    async fn keys(&self, bucket: BucketId, purged: Timestamp) -> Result<Vec<Bytes>, ClientError> {
        let (mut first, second) = (self.held(0, bucket, purged).await?, self.held(1, bucket, purged).await?);
        for (key, digest) in second {
            if first.get(&key) == Some(&digest) {
                first.remove(&key);
            } else {
                first.insert(key, digest);
            }
        }
        Ok(first.into_keys().collect())
    }

    /// The keys that a node holds, each with the digest of its record, but for those that were dead by `purged`.
    async fn held(
        &self,
        node: usize,
        bucket: BucketId,
        purged: Timestamp,
    ) -> Result<BTreeMap<Bytes, u64>, ClientError> {
        let (mut held, mut after) = (BTreeMap::new(), None);
        loop {
            let outline = Outline::Keys { cut: RangeCount::WHOLE, range: 0, after: after.take() };
            let CopyOutline { outlined, .. } = self.outline(node, bucket, purged, outline).await?;
            let Outlined::Keys { entries, done, .. } = outlined else { return Ok(held) };
            after = entries.last().filter(|_| !done).map(|listed| listed.key.clone());
            held.extend(entries.into_iter().map(|listed| (listed.key, listed.digest)));
            if after.is_none() {
                return Ok(held);
            }
        }
    }

    /// What both hold of a key now, if that differs still.
    async fn look(
        &self,
        bucket: BucketId,
        key: Bytes,
        options: &Options,
    ) -> Result<Option<Differing>, ClientError> {
        let explanation = self.client.explain(key.clone(), options).await?.value;
        let copy = |node: NodeId| {
            let replica = explanation.replicas.iter().find(|replica| replica.node == node);
            replica.map_or(CopyView::Silent, |replica| replica.copy.clone())
        };
        let copies = self.nodes.map(copy);
        Ok((copies[0] != copies[1]).then_some(Differing { bucket, key, copies }))
    }
}

fn render(args: &Diff, names: &Names, found: &Found) -> Answer {
    let nodes = [&args.first, &args.second];
    let is_same = found.keys.is_empty() && !found.is_cut;
    let key = |differing: &Differing| {
        let copies = nodes.iter().zip(&differing.copies).map(|(node, copy)| {
            let mut shown = copy_json(copy, names);
            shown["node"] = json!(node);
            shown
        });
        json!({
            "keyspace": names.keyspace(differing.bucket.keyspace),
            "partition": differing.bucket.partition.0,
            "key": json_bytes(&differing.key),
            "copies": copies.collect::<Vec<Value>>(),
        })
    };
    let fields = json!({
        "verb": "diff",
        "result": if is_same { "identical" } else { "different" },
        "nodes": nodes,
        "partitions": found.compared,
        "partitions_differing": found.partitions,
        "keys": found.keys.iter().map(key).collect::<Vec<_>>(),
        "more": found.is_cut,
    });
    Answer::new(if is_same { Exit::Ok } else { Exit::No }, text(nodes, names, found), fields)
}

fn text([first, second]: [&String; 2], names: &Names, found: &Found) -> String {
    let compared = counted(found.compared as u64, "partition");
    if found.keys.is_empty() && !found.is_cut {
        return format!("{first} and {second} hold the same in {compared}\n");
    }
    let mut text = format!(
        "{first} and {second} differ in {} of {compared}; {}{}\n",
        count(found.partitions as u64),
        counted(found.keys.len() as u64, "key"),
        if found.is_cut { ", and more that are not shown" } else { "" }
    );
    let width = first.chars().count().max(second.chars().count());
    for Differing { bucket, key, copies } in &found.keys {
        let keyspace = names.keyspace(bucket.keyspace);
        let _ = writeln!(text, "{keyspace} {}  {}{}", bucket.partition, quoted_key(key), remark(key));
        for (node, copy) in [first, second].into_iter().zip(copies) {
            let _ = writeln!(text, "  {node:width$}  {}", copy_text(copy, names));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use quorate_types::{Expiry, KeyspaceId, Version};

    use super::*;

    #[test]
    fn a_key_that_differs_is_shown_with_both_copies() {
        let version = Version::new(Timestamp::from_parts(1_795_160_463_112, 3), NodeId::of_name("n2"));
        let expiry = Expiry { version, at_ms: None };
        let differing = Differing {
            bucket: BucketId { keyspace: KeyspaceId::of_name("default"), partition: PartitionId(1203) },
            key: "user:17".into(),
            copies: [CopyView::Present { version, expiry, value_bytes: 12 }, CopyView::Absent],
        };
        let view = quorate_status::sample::cluster(4, &[]).view;
        let mut found = Found { compared: 2048, partitions: 1, keys: vec![differing], is_cut: false };
        let args = Diff { first: "n2".to_owned(), second: "node-4".to_owned(), keyspace: None };
        let answer = render(&args, &Names::of(&view), &found);
        assert_eq!(answer.exit, Exit::No);
        assert_eq!(
            answer.text,
            "n2 and node-4 differ in 1 of 2,048 partitions; 1 key\n\
             default 1203  \"user:17\"\n\
             \x20 n2      present  2026-11-20T07:41:03.112Z/3 n2  12 B\n\
             \x20 node-4  absent\n"
        );
        assert_eq!(answer.json["keys"][0]["copies"][1], json!({ "node": "node-4", "copy": "absent" }));
        found.keys.clear();
        let answer = render(&args, &Names::of(&view), &found);
        assert_eq!(
            (answer.exit, &*answer.text),
            (Exit::Ok, "n2 and node-4 hold the same in 2,048 partitions\n")
        );
    }
}
