//! TLS and the last reload, over all nodes that answer.

use std::time::Duration;

use serde::Serialize;

use crate::text::{age, count};
use crate::{ClusterStatus, counter};

/// Begins the name of a counter in a status. The rest is a changed setting that needs a restart.
pub const NEEDS_RESTART_PREFIX: &str = "needs_restart:";

/// How long before a certificate expires the warnings begin, at most. A short lifetime shortens it.
pub const CERTIFICATE_WARNING: Duration = Duration::from_hours(30 * 24);

/// The connections of a cluster in which some node has TLS on. A link counts at both of its ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TlsSummary {
    /// Links between nodes.
    pub links: u64,
    /// Those with TLS.
    pub links_tls: u64,
    /// Connections of clients.
    pub clients: u64,
    /// Those with TLS.
    pub clients_tls: u64,
    /// The node whose certificate or CA expires first.
    pub first_to_end: String,
    /// The time until then.
    pub seconds_left: u64,
}

impl TlsSummary {
    /// One line.
    pub fn text(&self) -> String {
        let [links_tls, links, clients_tls, clients] =
            [self.links_tls, self.links, self.clients_tls, self.clients].map(count);
        let (left, node) = (age(self.seconds_left * 1000), &self.first_to_end);
        format!(
            "{links_tls} of {links} links, {clients_tls} of {clients} clients; first certificate expires in {left} ({node})"
        )
    }
}

impl ClusterStatus {
    /// `None`: no node has TLS on.
    pub fn tls(&self) -> Option<TlsSummary> {
        let statuses = || self.statuses.iter().flatten();
        let sum = |name| statuses().filter_map(|status| counter(status, name)).sum::<u64>();
        let (seconds_left, node) = statuses()
            .filter_map(|status| Some((counter(status, "certificate_seconds_left")?, &status.name)))
            .min()?;
        Some(TlsSummary {
            links: sum("links_plain") + sum("links_tls"),
            links_tls: sum("links_tls"),
            clients: sum("clients_plain") + sum("clients_tls"),
            clients_tls: sum("clients_tls"),
            first_to_end: node.clone(),
            seconds_left,
        })
    }
}
