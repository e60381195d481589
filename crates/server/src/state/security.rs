//! TLS, logins and permissions for all listeners of a node, by the policy in force.
//!
//! Invariants:
//! - a reload replaces certificates and users together, or nothing;
//! - every connection is checked again after a reload;
//! - clients that have not logged in cause a bounded number of lines a minute in the log and the audit log.

pub(crate) mod audit;
pub(crate) mod policy;
mod tls;
mod user_sources;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use quorate_auth::{
    Action, DEFAULT_USER, Decision, FAILED_LOGINS_MAX, FailedLogins, LOGIN_DELAY, Principal, User,
};
use quorate_http::LoginRefused;
use quorate_transport::tls::{ClientCertificate, Stream, TlsPeer, TlsTransport, begins_with_tls, explain};
use quorate_transport::{Tcp, TcpOptions, Transport};
use quorate_types::{KeyspaceId, Limit, Refusal};
use quorate_wire::{HandshakeRefusal, Login};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tracing::info;

use crate::error::StartError;
use crate::inbox::caller::{Caller, OpenConnections};
use crate::metrics::request_labels::Protocol;
use crate::mutex::Mutex;
use crate::state::clock::Clock;
use crate::state::counters::Counters;
use crate::state::value_limit::large_link_queue_bytes_max;
use audit::{Audit, Entry};
use policy::{OwnNode, Policy};

/// The limit `tls_handshake_timeout`, from the first byte on.
const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The least time between two links that a node or shard replaces after a reload, so that a quorum stays.
pub(crate) const LINK_RENEWAL_PAUSE: Duration = Duration::from_millis(50);

/// What keeps the policy in force from being that of the files.
#[derive(Default)]
pub(crate) struct ReloadFailures {
    /// The error of the last attempt to read certificates and users.
    pub(crate) of_files: Option<String>,
    /// Whether the last SIGHUP has left settings unapplied. Only another one applies them.
    pub(crate) of_settings: bool,
}

/// Decides who may connect and what they may do, and records that in the audit log.
pub(crate) struct Security {
    /// Also changes when a peer has begun to use TLS.
    pub(crate) policy: watch::Sender<Arc<Policy>>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) audit: Audit,
    pub(crate) tcp: Tcp,
    pub(crate) clients: OpenConnections,
    pub(crate) links: OpenConnections,
    /// Held while an outgoing link is replaced.
    pub(crate) link_renewal: Semaphore,
    /// Held during a reload.
    pub(crate) reload: Mutex<ReloadFailures>,
    pub(crate) is_reload_failing: AtomicBool,
    /// The changed settings that the last SIGHUP could not apply.
    pub(crate) needs_restart: Mutex<Vec<String>>,
    clock: Clock,
    failed_logins: Mutex<FailedLogins>,
    refusals: Mutex<FailedLogins>,
}

impl Security {
    pub(crate) fn new(policy: Policy, audit: Audit, counters: Arc<Counters>) -> Security {
        let link_queue_bytes_max = large_link_queue_bytes_max(&policy.config);
        Security {
            policy: watch::Sender::new(Arc::new(policy)),
            counters,
            audit,
            tcp: Tcp::new(TcpOptions { link_queue_bytes_max, ..TcpOptions::default() }),
            clients: OpenConnections::default(),
            links: OpenConnections::default(),
            link_renewal: Semaphore::new(1),
            reload: Mutex::default(),
            is_reload_failing: AtomicBool::new(false),
            needs_restart: Mutex::default(),
            clock: Clock::start(),
            failed_logins: Mutex::default(),
            refusals: Mutex::default(),
        }
    }

    /// The policy in force. Takes a lock; do not keep the result.
    pub(crate) fn policy(&self) -> Arc<Policy> {
        Arc::clone(&self.policy.borrow())
    }

    /// Checks certificates against this name from now on. The configuration of a node that joins need not have it.
    pub(crate) fn set_cluster(&self, name: &str) -> Result<(), StartError> {
        let old = self.policy();
        if old.config.stated_cluster_name().is_none() {
            let node = OwnNode { cluster: Some(name.to_owned()), ..old.node.clone() };
            self.policy.send_replace(Arc::new(Policy::load(Arc::clone(&old.config), node, Some(&old))?));
        }
        Ok(())
    }

    /// Dials other nodes as the policy in force says.
    pub(crate) fn transport(&self) -> Arc<dyn Transport> {
        let policy = self.policy.subscribe();
        Arc::new(TlsTransport::new(self.tcp, move || policy.borrow().client_tls()))
    }

    /// Makes the TLS handshake if the caller begins one. Waits for its first byte without a deadline, unless TLS is off.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
        addr: SocketAddr,
        protocol: Protocol,
    ) -> Option<(Stream, Caller)> {
        let has_tls = self.policy().tls.is_some() && begins_with_tls(&stream).await.ok()?;
        let policy = self.policy();
        let mut caller = Caller {
            addr,
            protocol,
            tls: None,
            certificate: None,
            generation: policy.generation,
            was_trusted: false,
        };
        let Some(own) = policy.tls.as_ref().filter(|_| has_tls) else {
            return Some((Stream::Plain(stream), caller));
        };
        let needs_certificate = protocol == Protocol::Tcp || policy.config.tls.client_certs;
        let certificate =
            if needs_certificate { ClientCertificate::Requested } else { ClientCertificate::NotRequested };
        let accepted =
            tokio::time::timeout(TLS_HANDSHAKE_TIMEOUT, own.server.accept(stream, certificate)).await;
        let accepted = accepted.unwrap_or_else(|_| {
            self.counters.hits.add(Limit::TlsHandshakeTimeout);
            Err(io::ErrorKind::TimedOut.into())
        });
        match accepted {
            Ok(stream) => {
                self.counters.tls_handshakes.increment();
                caller.tls = stream.tls();
                caller.certificate = caller.tls.as_ref().and_then(TlsPeer::fields).map(Box::new);
                caller.was_trusted = caller.tls.as_ref().is_some_and(|peer| own.trusts_new(peer));
                Some((stream, caller))
            }
            Err(failure) => {
                self.counters.tls_handshakes_failed.increment();
                self.report_refusal(&caller, &format!("TLS failed: {}", explain(&failure)));
                None
            }
        }
    }

    /// Checks the TLS of a client or peer, and reports a refusal.
    pub(crate) fn admit(&self, policy: &Policy, caller: &Caller) -> Result<(), HandshakeRefusal> {
        policy.admits(caller).inspect_err(|why| self.refuse(caller, why))
    }

    /// Reports that `caller` lacks TLS or the right certificate.
    pub(crate) fn refuse(&self, caller: &Caller, why: &HandshakeRefusal) {
        self.counters.tls_refused.increment();
        self.report_refusal(caller, &why.to_string());
    }

    fn report_refusal(&self, caller: &Caller, why: &str) {
        if self.add(&self.refusals, caller) <= FAILED_LOGINS_MAX {
            info!(peer_addr = %caller.addr, protocol = caller.protocol.word(), why, "connection refused");
            self.audit.add(&Entry { why: Some(why), ..Entry::of("refused", caller, None) });
        }
    }

    /// The user of a native or HTTP client. Without a users file and a password, its login is ignored.
    pub(crate) fn log_in(&self, caller: &Caller, login: Option<&Login>) -> Result<Principal, LoginRefused> {
        let policy = self.policy();
        self.admit(&policy, caller)?;
        let has_secrets = policy.config.has_users() || policy.users.password().is_some();
        let Some(login) = login.filter(|_| has_secrets) else {
            return Ok(policy.users.anonymous().ok_or(HandshakeRefusal::LoginRequired)?);
        };
        let user = if login.is_password() { DEFAULT_USER } else { &login.user };
        policy.users.log_in(user.as_bytes(), &login.secret).ok_or_else(|| {
            let known = policy.users.named(user.as_bytes()).map(|known| known.name());
            LoginRefused { why: HandshakeRefusal::LoginFailed, delay: self.login_failed(caller, known) }
        })
    }

    /// Accepts a native client that has no login if its certificate is that of a node.
    pub(crate) fn log_in_as_node(&self, caller: &Caller) -> Result<Principal, HandshakeRefusal> {
        let policy = self.policy();
        let is_server = caller.certificate.as_ref().is_some_and(|fields| fields.has_server_auth);
        let (Some(own), Some(peer), true) = (&policy.tls, &caller.tls, is_server) else {
            return Err(HandshakeRefusal::LoginRequired);
        };
        let Err(problem) = own.check_node(peer) else { return Ok(Principal::of_node()) };
        let why = HandshakeRefusal::Certificate {
            problem: format!("{problem}; a client needs a user and a secret"),
        };
        self.refuse(caller, &why);
        Err(why)
    }

    pub(crate) fn logged_in(&self, caller: &Caller, user: &Principal) {
        if !user.is_anonymous() {
            self.counters.logins.increment();
            self.audit.add(&Entry::of("login", caller, Some(user.name())));
        }
    }

    /// Reports a wrong secret for `user`, or an unknown user. Returns how long the answer waits.
    pub(crate) fn login_failed(&self, caller: &Caller, user: Option<&str>) -> Duration {
        self.counters.logins_failed.increment();
        let failures = self.add(&self.failed_logins, caller);
        if failures <= FAILED_LOGINS_MAX {
            let why = if user.is_some() { "wrong secret" } else { "unknown user" };
            self.audit.add(&Entry { why: Some(why), ..Entry::of("login-failed", caller, user) });
            return Duration::ZERO;
        }
        if failures == FAILED_LOGINS_MAX + 1 {
            let why = "failed_logins_max: further failures of this address in this minute are answered late, and only counted";
            self.audit.add(&Entry { why: Some(why), ..Entry::of("login-failed", caller, user) });
        }
        self.counters.hits.add(Limit::FailedLogins);
        LOGIN_DELAY
    }

    /// Decides whether `user` may do `action`, and writes that to the audit log. `name` is that of a keyspace.
    pub(crate) fn authorize(
        &self,
        caller: &Caller,
        user: &User,
        action: &Action<'_>,
        name: impl FnOnce(KeyspaceId) -> String,
    ) -> Result<(), Refusal> {
        let missing = match user.decide(action) {
            Decision::Allow => return Ok(()),
            Decision::AllowAndAudit => None,
            Decision::Deny { missing } => Some(missing),
        };
        let keyspace = action.keyspace.map(name);
        let missing = missing.map(|missing| missing.in_keyspace(keyspace.as_deref()));
        let entry =
            Entry::of(if missing.is_some() { "denied" } else { "allowed" }, caller, Some(user.name()));
        self.audit.add(&Entry { keyspace, missing: missing.as_deref(), ..entry.with_action(action) });
        let Some(mut missing) = missing else { return Ok(()) };
        if self.policy().awaits_users() {
            missing.push_str(", as all users do until this node has reached its cluster (auth.shared)");
        }
        self.counters.requests_denied.increment();
        Err(Refusal::Denied { user: user.name().to_owned(), missing })
    }

    fn add(&self, counts: &Mutex<FailedLogins>, caller: &Caller) -> u32 {
        counts.lock().add(self.clock.mono(), caller.addr.ip())
    }
}
