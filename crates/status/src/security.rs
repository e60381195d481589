//! TLS and the last reload, over all nodes that answer.

use std::time::Duration;

use quorate_wire::Figure;
use serde::Serialize;

use crate::ClusterStatus;
use crate::text::{age, count};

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
        let sum = |figure| self.figures(figure).sum::<u64>();
        let ends = self.answering().filter_map(|it| Some((Figure::CertificateSecondsLeft.of(it)?, &it.name)));
        let (seconds_left, node) = ends.min()?;
        Some(TlsSummary {
            links: sum(Figure::LinksPlain) + sum(Figure::LinksTls),
            links_tls: sum(Figure::LinksTls),
            clients: sum(Figure::ClientsPlain) + sum(Figure::ClientsTls),
            clients_tls: sum(Figure::ClientsTls),
            first_to_end: node.clone(),
            seconds_left,
        })
    }
}
