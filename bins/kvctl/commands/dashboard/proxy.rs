//! Forwards the requests of the dashboard to the cluster.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::{Client, ClientError, DataState, Options};
use quorate_http::{BoxFuture, ClusterHotKeys, Feed, Frontend, Names, Node, ServerInfo};
use quorate_status::{ClusterStatus, NodeHealth};
use quorate_types::{NodeId, Trace, WriteOutcome};
use quorate_wire::{CopyView, Explanation, FailedIn, Failure, Request, RequestBody, Response, ResponseBody};
use tokio::sync::{oneshot, watch};

use crate::cluster::cluster_status::{NODE_TIMEOUT, refresh};
use crate::cluster::hot_keys;
use crate::cluster::session::Session;
use crate::output::text::wall_ms;

/// The front end for the cluster of `session`, whose last status is `cluster`.
pub fn frontend(session: Session, cluster: ClusterStatus, feed: Arc<Feed>) -> Frontend {
    let keyspaces = || cluster.view.keyspaces.iter().map(|keyspace| &keyspace.name);
    let default = keyspaces().find(|name| *name == "default").or(keyspaces().next());
    let info = ServerInfo { keyspace: default.cloned().unwrap_or_default(), ..super::server_info() };
    let last = watch::Sender::new((Coordinators::of(&cluster, &session.client), Arc::new(cluster)));
    Frontend::for_dashboard(Arc::new(Proxy { session, last, denial: watch::Sender::default(), feed }), info)
}

struct Proxy {
    session: Session,
    /// The last status, and the nodes that are up according to it.
    last: watch::Sender<(Coordinators, Arc<ClusterStatus>)>,
    /// Why the last status was refused, if it was.
    denial: watch::Sender<Option<String>>,
    feed: Arc<Feed>,
}

/// The nodes of the client's data centre that are up.
#[derive(Clone)]
struct Coordinators {
    up: Vec<NodeId>,
    are_all_up: bool,
}

impl Coordinators {
    fn of(cluster: &ClusterStatus, client: &Client) -> Coordinators {
        let (own, mut local) = (client.datacenter(), cluster.lines());
        local.retain(|line| line.datacenter.is_none() || line.datacenter == own.as_deref());
        let up: Vec<_> =
            local.iter().filter(|line| line.health == NodeHealth::Up).map(|line| line.node.node).collect();
        Coordinators { are_all_up: up.len() == local.len(), up }
    }

    /// The node for `request`, unless any will do. The client could choose a paused node, or an isolated one, which sees no
    /// other copy. It would also send the requests of a watch to different nodes.
    fn choose(&self, request: &RequestBody) -> Option<NodeId> {
        let watch_id = match request {
            RequestBody::Watch(watch) => watch.id,
            RequestBody::Unwatch { id, .. } => *id,
            _ => return self.up.first().copied().filter(|_| !self.are_all_up),
        };
        self.up.iter().copied().max_by_key(|node| u64::from(node.0) ^ watch_id)
    }
}

impl Node for Proxy {
    fn submit(
        &self,
        request: Request,
        _: Option<Trace>,
        _: Option<quorate_http::ReplyClaim>,
    ) -> oneshot::Receiver<Response> {
        let (mut sender, receiver) = oneshot::channel();
        let deadline = match request.time_left_ms {
            0 => self.session.timeout,
            ms => Duration::from_millis(ms.into()),
        };
        let options = Options::default().deadline(deadline);
        let options = if request.want_receipt { options.with_receipt() } else { options };
        let (client, (coordinators, cluster)) = (self.session.client.clone(), self.last.borrow().clone());
        let coordinator = coordinators.choose(&request.body);
        let is_awaited = !matches!(request.body, RequestBody::Unwatch { .. });
        let forwarded = async move {
            let mut response = forward(&client, &request.body, &options, coordinator).await?;
            if let ResponseBody::Explain(explanation) = &mut response.body {
                add_isolated_copies(&client, &request.body, &cluster, explanation).await;
            }
            Some(response)
        };
        // The task ends with the HTTP request, so `requests_max` limits their number. Only closing a watch outlasts it.
        tokio::spawn(async move {
            tokio::select! {
                response = forwarded => if let Some(response) = response {
                    let _ = sender.send(response);
                },
                () = sender.closed(), if is_awaited => {}
            }
        });
        receiver
    }

    fn cluster(&self) -> BoxFuture<'_, Option<ClusterStatus>> {
        let last = Arc::clone(&self.last.borrow().1);
        Box::pin(async move {
            let cluster = refresh(&self.session, &last).await;
            self.denial.send_replace(cluster.as_ref().err().map(ToString::to_string));
            let cluster = cluster.ok()?;
            self.last
                .send_replace((Coordinators::of(&cluster, &self.session.client), Arc::new(cluster.clone())));
            Some(cluster)
        })
    }

    fn hot_keys(&self) -> BoxFuture<'_, ClusterHotKeys> {
        let last = Arc::clone(&self.last.borrow().1);
        Box::pin(async move {
            let (keys, failures) = hot_keys::gather(&self.session, &last.view, self.session.timeout).await;
            ClusterHotKeys::new(keys, failures.into_iter().map(|(node, _)| node).collect())
        })
    }

    fn denial(&self) -> Option<String> {
        self.denial.borrow().clone()
    }

    fn names(&self) -> Arc<Names> {
        let cluster = &self.last.borrow().1;
        Arc::new(
            cluster
                .topology
                .as_ref()
                .map_or_else(|| Names::of_ring(&cluster.view), |agreed| Names::of_topology(agreed.view())),
        )
    }

    fn wall_ms(&self) -> u64 {
        wall_ms()
    }

    fn feed(&self) -> Arc<Feed> {
        Arc::clone(&self.feed)
    }
}

/// The response of `coordinator`, or of any node if that can't take the request. `None`: there was no response.
async fn forward(
    client: &Client,
    body: &RequestBody,
    options: &Options,
    coordinator: Option<NodeId>,
) -> Option<Response> {
    let first = coordinator
        .map_or_else(|| options.clone(), |node| options.clone().coordinator(node).without_retries());
    let mut result = client.forward(body.clone(), &first).await;
    // A watch that has lost its node ends, and its client resumes it.
    if coordinator.is_some()
        && !matches!(body, RequestBody::Watch(_))
        && result.as_ref().is_err_and(|error| error.data_state() == DataState::NothingSent)
    {
        result = client.forward(body.clone(), options).await;
    }
    let (receipt, body) = match result {
        Ok(reply) => (reply.receipt, reply.value),
        Err(error) => (error.trail().and_then(|trail| trail.receipt.clone()), outcome(body, error)?),
    };
    Some(Response { number: 0, body, receipt })
}

/// Asks replicas for their copies that the coordinator sees down, but that answer this process.
async fn add_isolated_copies(
    client: &Client,
    request: &RequestBody,
    cluster: &ClusterStatus,
    explanation: &mut Explanation,
) {
    let answers = |node| cluster.statuses.iter().flatten().any(|status| status.node == node);
    let silent =
        explanation.replicas.iter_mut().filter(|replica| !replica.alive && replica.copy == CopyView::Silent);
    for replica in silent.filter(|replica| answers(replica.node)) {
        let options = Options::default().coordinator(replica.node).deadline(NODE_TIMEOUT).without_retries();
        if let Ok(ResponseBody::Explain(own)) =
            client.forward(request.clone(), &options).await.map(|reply| reply.value)
            && let Some(found) = own.replicas.iter().find(|found| found.node == replica.node)
        {
            replica.copy = found.copy.clone();
            explanation.winner = explanation.winner.max(own.winner);
        }
    }
}

/// The response with the meaning of `error`.
fn outcome(request: &RequestBody, error: ClientError) -> Option<ResponseBody> {
    let step = if request.is_write() { FailedIn::Write } else { FailedIn::Read };
    let unavailable = |required, alive| ResponseBody::Failed(step, Failure::Unavailable { required, alive });
    Some(match error {
        ClientError::NotConnected { .. } => unavailable(1, 0),
        ClientError::Unavailable { required, alive, .. } => unavailable(required, alive),
        ClientError::Overloaded { reason, .. } | ClientError::Rejected { reason, .. } => {
            ResponseBody::refused(reason)
        }
        ClientError::ReadTimedOut { answered, required, .. } => {
            ResponseBody::Failed(FailedIn::Read, Failure::TimedOut { answered, required })
        }
        ClientError::Indeterminate { acked, required, version, expires_at_ms, .. } => {
            ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, version, expires_at_ms })
        }
        _ => return None,
    })
}
