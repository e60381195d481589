//! Replaces an outgoing link when TLS was turned on or off, or a certificate has changed.
//!
//! Invariants:
//! - the new link is up before the old one is closed, so the peer is never down for it. The state machine closes the old one;
//! - a node replaces one link at a time: requests in flight on it lose one replica at most;
//! - a link that can't be replaced stays, unless the policy does not admit it.

use std::sync::Arc;
use std::time::Duration;

use quorate_node::LinkLoss;
use quorate_transport::tls::{TlsPeer, TlsTransport};
use quorate_transport::{Transport as _, TransportError};
use tokio::sync::oneshot;
use tracing::info;

use super::{LocalShard, Peer, describe};
use crate::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;
use crate::state::security::LINK_RENEWAL_PAUSE;
use crate::state::security::policy::Policy;

/// The time between two attempts, unless the policy changes or a peer dials with TLS.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// An outgoing link that is up.
pub(super) struct OpenLink {
    pub(super) dialled: Dialled,
    /// Nothing is ever sent: the sender is dropped when the link closes.
    pub(super) closed: oneshot::Receiver<()>,
}

/// How a link was made.
pub(super) struct Dialled {
    pub(super) id: ConnectionId,
    pub(super) addr: String,
    pub(super) tls: Option<TlsPeer>,
    pub(super) policy: Arc<Policy>,
}

impl Dialled {
    fn is_admitted(&self, policy: &Policy) -> bool {
        policy.still_admits_node(self.tls.as_ref(), self.policy.generation)
    }

    /// Whether a new link would be the same. The peer would close one with an old certificate when that expires.
    fn is_current(&self, policy: &Policy) -> bool {
        let presented = self.tls.as_ref().and(self.policy.tls.as_ref()).map(|own| &own.identity);
        presented == policy.tls.as_ref().map(|own| &own.identity) && self.is_admitted(policy)
    }
}

impl LocalShard {
    /// Returns when `link`, or the last that has replaced it, is closed.
    pub(super) async fn keep_current(&self, mut link: OpenLink, peer: &Peer, to_shard: u16) {
        loop {
            link = tokio::select! {
                _ = link.closed => return,
                renewed = self.renewed(&link.dialled, peer, to_shard) => renewed,
            };
        }
    }

    /// Waits until `old` is outdated and a new link is up.
    async fn renewed(&self, old: &Dialled, peer: &Peer, to_shard: u16) -> OpenLink {
        let (mut changes, mut logged) = (self.state.security.policy.subscribe(), String::new());
        loop {
            if old.is_current(&self.state.security.policy()) {
                // Can't fail: the node has the sender.
                let _ = changes.changed().await;
                continue;
            }
            let why = match self.renew(old, peer, to_shard).await {
                Ok(link) => return link,
                Err(failure) => describe(&failure),
            };
            if why != logged {
                info!(
                    peer = self.state.info.name_of(peer.node),
                    why, "can't replace a link after the reload yet"
                );
                logged = why;
            }
            if !old.is_admitted(&self.state.security.policy()) {
                self.state.inboxes[self.shard]
                    .push(ShardMessage::Closed { connection: old.id, why: LinkLoss::ClosedHere });
            }
            let _ = tokio::time::timeout(RETRY_AFTER, changes.changed()).await;
        }
    }

    async fn renew(&self, old: &Dialled, peer: &Peer, to_shard: u16) -> Result<OpenLink, TransportError> {
        let security = &self.state.security;
        let _only_one = security.link_renewal.acquire().await;
        tokio::time::sleep(LINK_RENEWAL_PAUSE).await;
        let policy = security.policy();
        // Without the fallback of "optional", which would replace a link by the same.
        let transport = TlsTransport::new(security.tcp, || policy.tls.as_ref().map(|own| own.client.clone()));
        self.open(transport.dial(&old.addr).await?, Arc::clone(&policy), peer, to_shard).await
    }
}
