//! `repair PARTITION`: whether the copies of one partition are identical, by the digests of its replicas.

use std::fmt::Write;
use std::time::{Duration, Instant};

use quorate_client::{ClientError, CopyOutline, Options, Round};
use quorate_types::{AsOf, BucketId, NodeId, PartitionId, RangeCount, Timestamp};
use quorate_wire::Outline;
use serde_json::json;

use crate::cluster::cluster_status::gather;
use crate::cluster::session::{Session, rejected};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::{RequestInfo, is_denial};
use crate::output::text::Names;

/// Time between two comparisons of `--now`.
const COMPARE_EVERY: Duration = Duration::from_secs(1);

/// Compares the partition in each keyspace, or in `only`. Has the replicas repair it for up to `wait`.
pub(super) async fn repair(
    session: &Session,
    partition: PartitionId,
    only: Option<&str>,
    wait: Duration,
) -> Result<Answer, Answer> {
    let options = Options::default().deadline(session.timeout.min(crate::cli::TIMEOUT));
    let cluster = gather(session, "repair").await?;
    cluster.ring.as_ref().ok_or_else(|| rejected("this kvctl can't read the cluster's ring"))?;
    let view = &cluster.view;
    let (names, started) = (Names::of(view), Instant::now());
    let (mut text, mut keyspaces, mut exit) = (String::new(), Vec::new(), Exit::Ok);
    for keyspace in view.keyspaces.iter().filter(|keyspace| only.is_none_or(|name| name == keyspace.name)) {
        let bucket = BucketId { keyspace: keyspace.id, partition };
        let nodes = cluster.holders(keyspace, partition);
        let replicas = Replicas { session, options: &options, names: &names, bucket, nodes };
        let request = RequestInfo::of("repair");
        let difference =
            session.call(request, replicas.repair(wait.saturating_sub(started.elapsed()))).await?;
        let nodes: Vec<_> = nodes.iter().map(|node| names.name(*node)).collect();
        let state = match &difference {
            None => format!("identical on {}", nodes.join(", ")),
            Some(why) => {
                exit = Exit::No;
                format!("not identical: {why}")
            }
        };
        let _ = writeln!(text, "{}: partition {partition} is {state}", keyspace.name);
        keyspaces.push(json!({ "name": keyspace.name, "replicas": nodes, "why": difference }));
    }
    let result = if exit == Exit::Ok { "identical" } else { "different" };
    let fields =
        json!({ "verb": "repair", "result": result, "partition": partition.0, "keyspaces": keyspaces });
    Ok(Answer::new(exit, text, fields))
}

/// The replicas of one bucket.
struct Replicas<'a> {
    session: &'a Session,
    options: &'a Options,
    names: &'a Names,
    bucket: BucketId,
    nodes: &'a [NodeId],
}

impl Replicas<'_> {
    /// Has them repair the bucket for up to `wait`. Returns why they are not known to be identical, if they are not. Fails
    /// only if a node refuses the user.
    async fn repair(&self, wait: Duration) -> Result<Option<String>, ClientError> {
        let started = Instant::now();
        loop {
            if started.elapsed() < wait {
                self.start_round().await?;
            }
            let difference = match self.difference().await {
                Ok(difference) => difference,
                Err((_, error)) if is_denial(&error) => return Err(error),
                Err((node, error)) => Some(format!("{} can't be compared: {error}", self.names.name(node))),
            };
            if difference.is_none() || started.elapsed() >= wait {
                return Ok(difference);
            }
            tokio::time::sleep(COMPARE_EVERY).await;
        }
    }

    async fn difference(&self) -> Result<Option<String>, (NodeId, ClientError)> {
        // What one replica has purged and another has not yet is no difference.
        let purged = self.digests(Timestamp(0)).await?.iter().map(|copy| copy.purged).max();
        let copies = self.digests(purged.unwrap_or_default()).await?;
        Ok(copies.iter().position(|copy| copy.outlined != copies[0].outlined).map(|at| {
            let [first, other] = [0, at].map(|at| self.names.name(self.nodes[at]));
            format!("`kvctl diff {first} {other}` shows the keys")
        }))
    }

    async fn digests(&self, purged: Timestamp) -> Result<Vec<CopyOutline>, (NodeId, ClientError)> {
        let (as_of, mut copies) = (AsOf::stamped(Timestamp(u64::MAX), purged), Vec::new());
        for &node in self.nodes {
            let options = self.options.clone().coordinator(node);
            let reply =
                self.session.client.outline(self.bucket, as_of, Outline::Ranges(RangeCount::WHOLE), &options);
            copies.push(reply.await.map_err(|error| (node, error))?.value);
        }
        Ok(copies)
    }

    async fn start_round(&self) -> Result<(), ClientError> {
        for &node in self.nodes {
            match self.session.client.repair(Round::Now, &self.options.clone().coordinator(node)).await {
                Err(error) if is_denial(&error) => return Err(error),
                // The next comparison names a replica that does not answer.
                _ => {}
            }
        }
        Ok(())
    }
}
