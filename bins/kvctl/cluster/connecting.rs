//! Connects to the endpoints. The first connection waits for a node that is starting.

use std::time::{Duration, Instant};

use quorate_client::{Client, ClientConfig, ClientError, Failure, Options};
use quorate_transport::TransportError;
use quorate_wire::HandshakeRefusal;

use crate::cluster::endpoints::Endpoints;
use crate::output::answer::Answer;
use crate::output::failure::{self, RequestInfo};
use crate::output::text::Names;

/// The pause between two attempts at nodes that may be starting.
const PAUSE: Duration = Duration::from_millis(50);
/// The same after the usual time of a start, or if the nodes can't be reached at all.
const LONG_PAUSE: Duration = Duration::from_millis(500);
/// The longest wait for such nodes. A longer timeout is meant for the work of a command.
const START_WAIT_MAX: Duration = Duration::from_secs(30);
/// The longest wait for the peers of such a node, of which some may be down for good.
const PEERS_WAIT_MAX: Duration = Duration::from_secs(2);

/// Tries for `timeout` while no node is ready, or for `wait` while none answers at all, because its machine or its name may not exist
/// yet. If `endpoints` are those of the sample and a single node answers instead, they are changed to that node.
pub async fn connect_first(
    endpoints: &mut Endpoints,
    datacenter: Option<&str>,
    timeout: Duration,
    wait: Option<Duration>,
) -> Result<Client, Answer> {
    let (began, mut patience, mut has_waited) = (Instant::now(), timeout, false);
    loop {
        let error = match connect(endpoints, datacenter, timeout, |_| {}).await {
            Ok(client) if has_waited => {
                // If the time runs out, the command shows whether the nodes that are up are enough.
                let _ = tokio::time::timeout(timeout.min(PEERS_WAIT_MAX), await_peers(&client)).await;
                return Ok(client);
            }
            Ok(client) => return Ok(client),
            Err(error) => error,
        };
        if causes(&error).filter_map(other_cluster).any(|name| endpoints.turn_to_single_node(name)) {
            continue;
        }
        // A node that founds a cluster first listens for members of an existing one, and closes all other connections.
        if causes(&error).any(is_closed) {
            patience = timeout.saturating_mul(2);
        }
        let is_starting = may_be_starting(&error) && began.elapsed() + PAUSE < patience.min(START_WAIT_MAX);
        if !is_starting && (has_refused(&error) || wait.is_none_or(|wait| began.elapsed() >= wait)) {
            return Err(not_connected(&error, endpoints));
        }
        tokio::time::sleep(if is_starting { PAUSE } else { LONG_PAUSE }).await;
        has_waited = true;
    }
}

/// Waits until a node that has just started sees all its peers, which were probably started with it.
async fn await_peers(client: &Client) {
    let options = Options::default();
    while client.ring(&options).await.is_ok_and(|ring| ring.value.nodes.iter().any(|node| !node.alive)) {
        tokio::time::sleep(PAUSE).await;
    }
}

/// Tries each endpoint once, with the settings that `configure` changes.
pub async fn connect(
    endpoints: &Endpoints,
    datacenter: Option<&str>,
    timeout: Duration,
    configure: impl FnOnce(&mut ClientConfig),
) -> Result<Client, ClientError> {
    let mut config = ClientConfig::new(&endpoints.addrs);
    config.cluster.clone_from(&endpoints.cluster);
    config.deadline = timeout;
    config.connect_timeout = config.connect_timeout.min(timeout);
    configure(&mut config);
    match datacenter {
        Some(name) => Client::connect_in(name, config, &endpoints.credentials).await,
        None => Client::connect_with(config, &endpoints.credentials).await,
    }
}

/// The answer for an `error` of [`connect`].
pub fn not_connected(error: &ClientError, endpoints: &Endpoints) -> Answer {
    let mut answer = failure::answer(RequestInfo::of("connect"), error, &Names::default(), &Vec::new());
    answer.note.extend(["  endpoints from ", &endpoints.source, "\n"]);
    answer
}

/// Why each endpoint was not reached.
fn causes(error: &ClientError) -> impl Iterator<Item = &TransportError> {
    let attempts = if let ClientError::NotConnected { trail } = error { &trail.attempts[..] } else { &[] };
    attempts.iter().filter_map(|attempt| match &attempt.fate {
        Failure::NotReached(cause) => Some(&**cause),
        _ => None,
    })
}

/// Whether a node or the name server may be starting.
fn may_be_starting(error: &ClientError) -> bool {
    let is_refused = |cause| matches!(cause, &TransportError::Refused { .. });
    causes(error).any(|cause| is_refused(cause) || is_closed(cause) || cause.is_name_server_failure())
        && !has_refused(error)
}

/// Whether a node has answered, and refused the client. Then waiting does not help.
fn has_refused(error: &ClientError) -> bool {
    let is_refusal =
        |cause| matches!(cause, &TransportError::HandshakeRefused { .. } | &TransportError::Tls { .. });
    !matches!(error, ClientError::NotConnected { .. }) || causes(error).any(is_refusal)
}

fn is_closed(cause: &TransportError) -> bool {
    matches!(cause, TransportError::Closed | TransportError::Lost { .. })
}

/// The name of the cluster to which a node belongs, if that is why it has refused.
fn other_cluster(cause: &TransportError) -> Option<&str> {
    match cause {
        TransportError::HandshakeRefused {
            refusal: HandshakeRefusal::ClusterMismatch { ours_name, .. },
            ..
        } => Some(ours_name),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::sync::Arc;

    use quorate_client::{Attempt, Trail};

    use super::*;

    #[test]
    fn a_node_without_a_common_protocol_is_not_awaited_and_needs_another_kvctl() {
        let refusal =
            HandshakeRefusal::ProtocolMismatch { ours_min: 1, ours_max: 10, theirs_min: 11, theirs_max: 12 };
        let fate = Failure::NotReached(Arc::new(TransportError::HandshakeRefused {
            peer_addr: "h:1".into(),
            refusal,
        }));
        let trail = Trail { attempts: vec![Attempt { addr: "h:1".into(), node: None, fate }], receipt: None };
        let error = ClientError::NotConnected { trail: Box::new(trail) };
        assert!(!may_be_starting(&error));
        let request = RequestInfo::of("connect");
        let note = failure::answer(request, &error, &Names::default(), &Vec::new()).note;
        assert!(
            note.contains("it speaks 1 to 10") && note.contains("the `kvctl` of the node's release"),
            "{note}"
        );
    }

    #[test]
    fn a_failing_name_server_is_awaited_and_named_but_an_unknown_name_is_not() {
        for (kind, is_failure) in [(ErrorKind::TimedOut, true), (ErrorKind::NotFound, false)] {
            let (addr, source) = ("db1:7381".to_owned(), std::io::Error::new(kind, "the cause"));
            let fate = Failure::NotReached(Arc::new(TransportError::Address { addr: addr.clone(), source }));
            let trail = Trail { attempts: vec![Attempt { addr, node: None, fate }], receipt: None };
            let error = ClientError::NotConnected { trail: Box::new(trail) };
            assert_eq!(may_be_starting(&error), is_failure);
            let request = RequestInfo::of("connect");
            let note = failure::answer(request, &error, &Names::default(), &Vec::new()).note;
            assert_eq!(
                (note.contains("name server"), note.matches("the cause").count()),
                (is_failure, 1),
                "{note}"
            );
        }
    }
}
