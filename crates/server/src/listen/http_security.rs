//! TLS and users for the HTTP listeners.

use std::net::SocketAddr;
use std::sync::Arc;

use quorate_auth::{Action, Principal, Rights};
use quorate_http::{BoxFuture, LoginRefused};
use quorate_transport::tls::Stream;
use quorate_types::Refusal;
use quorate_wire::{ClientCounters, Login};
use tokio::net::TcpStream;

use crate::inbox::caller::{Caller, Counted};
use crate::metrics::request_labels::Protocol;
use crate::mutex::Mutex;
use crate::state::NodeState;
use crate::state::client_traffic::TrackedClient;
use crate::state::security::policy::Policy;

/// Applies the node's TLS settings and users to HTTP connections.
pub(crate) struct HttpSecurity(pub(crate) Arc<NodeState>);

impl quorate_http::Security for HttpSecurity {
    fn accept(
        &self,
        stream: TcpStream,
        addr: SocketAddr,
    ) -> BoxFuture<'_, Option<(Stream, Arc<dyn quorate_http::Caller>)>> {
        Box::pin(async move {
            let (stream, caller) = self.0.security.accept(stream, addr, Protocol::Http).await?;
            let counted = self.0.security.clients.add(caller.tls.as_ref());
            let tracked = TrackedClient::new(&self.0, &caller, "", Arc::default());
            let client = HttpClient {
                state: Arc::clone(&self.0),
                caller,
                user: Mutex::default(),
                tracked,
                _counted: counted,
            };
            Some((stream, Arc::new(client) as _))
        })
    }

    fn requires_tls(&self) -> bool {
        self.0.security.policy().requires_tls()
    }

    fn requires_login(&self) -> bool {
        self.0.security.policy().users.anonymous().is_none()
    }
}

struct HttpClient {
    state: Arc<NodeState>,
    caller: Caller,
    /// The user of the last request that had one.
    user: Mutex<Option<Principal>>,
    tracked: TrackedClient,
    _counted: Counted,
}

impl HttpClient {
    /// The stream of the node's events outlasts its request, and needs `observe`. A watch checks its own permission.
    fn is_revoked(&self, policy: &Policy) -> bool {
        let observes = |user: &Principal| user.rights(None).contains(Rights::OBSERVE);
        self.user.lock().as_ref().is_some_and(|user| {
            let renewed = policy.users.renew(user).filter(|_| policy.admits(&self.caller).is_ok());
            renewed.is_none_or(|renewed| observes(user) && !observes(&renewed))
        })
    }
}

impl quorate_http::Caller for HttpClient {
    fn addr(&self) -> SocketAddr {
        self.caller.addr
    }

    fn log_in(&self, login: Option<&Login>) -> Result<Principal, LoginRefused> {
        let user = self.state.security.log_in(&self.caller, login)?;
        if self.user.lock().replace(user.clone()).is_none_or(|last| last.name() != user.name()) {
            self.state.security.logged_in(&self.caller, &user);
            self.tracked.rename(user.name(), "");
        }
        Ok(user)
    }

    fn authorize(&self, user: &Principal, action: &Action<'_>) -> Result<(), Refusal> {
        // The body of a request may arrive long after its login.
        let removed =
            || Refusal::Denied { user: user.name().to_owned(), missing: "a valid login".to_owned() };
        let user = self.state.security.policy().users.renew(user).ok_or_else(removed)?;
        self.state.authorize(&self.caller, &user, action)
    }

    fn counters(&self) -> Arc<ClientCounters> {
        Arc::clone(&self.tracked.counters)
    }

    fn revoked(&self) -> BoxFuture<'_, ()> {
        // Can't fail: the node has the sender.
        Box::pin(async {
            drop(self.state.security.policy.subscribe().wait_for(|policy| self.is_revoked(policy)).await);
        })
    }
}
