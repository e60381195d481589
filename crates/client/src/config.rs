//! Configuration of a client.

use std::time::Duration;

use quorate_types::ClusterId;

/// The endpoints of the cluster, limits and timeouts.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Nodes to connect to first, `host:port`. One that responds is enough, as it names the others. The client uses the
    /// data centre of the first, unless [`Client::connect_in`](crate::Client::connect_in) names one.
    pub endpoints: Vec<String>,
    /// The expected cluster; `None`: any.
    pub cluster: Option<(ClusterId, String)>,
    /// Connections per node.
    pub connections_per_node: usize,
    /// Concurrent requests on one connection; above, they wait. An overloaded node gets fewer.
    pub in_flight_max: usize,
    /// Bytes of concurrent large requests (64 KiB and more) on one connection; above, they wait.
    pub in_flight_bytes_max: usize,
    /// The default deadline of a request.
    pub deadline: Duration,
    /// The timeout for each step of connecting: TCP with TLS, the handshake, and fetching the ring. The first lookup
    /// of an endpoint's host name may take 15 s more.
    pub connect_timeout: Duration,
    /// The first wait before a retry; it doubles, with jitter, up to `backoff_max`.
    pub backoff: Duration,
    /// The longest wait before a retry.
    pub backoff_max: Duration,
    /// The maximum number of attempts for a request.
    pub attempts_max: u32,
    /// Seed of the jitter; `None`: drawn from the system.
    pub seed: Option<u64>,
}

impl ClientConfig {
    /// The defaults, with these `endpoints`.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> ClientConfig {
        ClientConfig {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            cluster: None,
            connections_per_node: 1,
            in_flight_max: 1024,
            in_flight_bytes_max: 64 << 20,
            deadline: Duration::from_secs(2),
            connect_timeout: Duration::from_secs(1),
            backoff: Duration::from_millis(10),
            backoff_max: Duration::from_millis(500),
            attempts_max: 8,
            seed: None,
        }
    }
}
