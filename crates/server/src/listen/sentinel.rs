//! The listener for Sentinel clients. They send few commands, so each is a task of the listeners' thread.
//!
//! Invariants:
//! - at most `resp.sentinel_connections_max` clients, each with one command and one reply in memory;
//! - while the node knows no ready node, connections are closed without a reply. Libraries then ask the next Sentinel, which not
//!   all of them do after an error, or after a TLS handshake that fails;
//! - a drained node still answers.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_http::Quota;
use quorate_resp::{SentinelAccess, SentinelConnection, SentinelStep, SentinelView};
use quorate_transport::tls::Stream;
use quorate_transport::{Socket, Tcp};
use quorate_types::Limit;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tracing::warn;

use crate::inbox::caller::Caller;
use crate::listen::bound::ACCEPT_PAUSE;
use crate::listen::redis::{refuse_too_many, send_last};
use crate::metrics::request_labels::Protocol;
use crate::state::NodeState;
use crate::state::security::policy::Policy;

const READ_BYTES: usize = 1 << 10;

/// Accepts clients until the thread ends.
pub(super) async fn listen(state: Arc<NodeState>, listener: TcpListener) {
    loop {
        match listener.accept().await {
            Ok((stream, addr)) => accept(&state, stream, addr),
            Err(failure) => {
                warn!(%failure, "accept failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

fn accept(state: &Arc<NodeState>, stream: TcpStream, addr: SocketAddr) {
    if !state.run_state.may_run() {
        return;
    }
    if !state.has_descriptor_for_client() {
        return refuse_too_many(state, &stream);
    }
    let Some(permit) = Quota::take(Arc::clone(&state.client_limits.sentinel), 1) else {
        state.counters.hits.add(Limit::SentinelConnections);
        return refuse_too_many(state, &stream);
    };
    let state = Arc::clone(state);
    tokio::spawn(async move {
        serve(&state, stream, addr).await;
        drop(permit);
    });
}

/// Returns when the connection ends, for whatever reason.
async fn serve(state: &NodeState, stream: TcpStream, addr: SocketAddr) -> Option<()> {
    Tcp::for_clients().prepare(&stream).ok()?;
    let (mut stream, caller) = state.security.accept(stream, addr, Protocol::Resp).await?;
    let policy = state.security.policy();
    if !is_open(&policy)
        && let Err(why) = state.security.admit(&policy, &caller)
    {
        send_last(stream.into(), format!("-ERR {why}, unless resp.sentinel_open is set\r\n").as_bytes())
            .await;
        return None;
    }
    drop(policy);
    converse(state, &caller, &mut stream).await;
    Socket::from(stream).linger().await;
    None
}

/// Answers commands and sends events, until the connection is lost or must be closed.
async fn converse(state: &NodeState, caller: &Caller, stream: &mut Stream) -> Option<()> {
    let (mut views, mut policies) = (state.referrals.view.subscribe(), state.security.policy.subscribe());
    // A reload may have come since the client was admitted.
    policies.mark_changed();
    let id = state.new_redis_connection(0).1;
    let mut client = SentinelConnection::new(id, view_or_refuse(state)?, access(&state.security.policy()));
    let mut buffer = [0; READ_BYTES];
    loop {
        execute(state, caller, &mut client, stream).await?;
        tokio::select! {
            biased;
            _ = views.changed() => client.set_view(view_or_refuse(state)?),
            _ = policies.changed() => {
                let policy = state.security.policy();
                let is_admitted = is_open(&policy) || policy.admits(caller).is_ok();
                (is_admitted && client.set_access(access(&policy))).then_some(())?;
            }
            read = stream.read(&mut buffer) => {
                client.on_bytes(Bytes::copy_from_slice(&buffer[..read.ok().filter(|read| *read > 0)?]));
            }
        }
    }
}

/// Answers all complete commands. Returns `None` after the last reply, or if the connection is lost.
async fn execute(
    state: &NodeState,
    caller: &Caller,
    client: &mut SentinelConnection,
    stream: &mut Stream,
) -> Option<()> {
    while state.run_state.may_run() {
        let step = client.step();
        match &step {
            SentinelStep::LoggedIn(user) => state.security.logged_in(caller, user),
            SentinelStep::LoginFailed(user) => {
                tokio::time::sleep(state.security.login_failed(caller, user.as_deref())).await;
            }
            SentinelStep::Garbled => state.counters.resp_garbled.increment(),
            SentinelStep::TooLarge => state.counters.hits.add(Limit::SentinelInput),
            SentinelStep::NeedsInput | SentinelStep::Answered | SentinelStep::Quit => {}
        }
        send(state, stream, std::mem::take(client.output())).await?;
        match step {
            SentinelStep::NeedsInput => return Some(()),
            SentinelStep::Quit | SentinelStep::Garbled | SentinelStep::TooLarge => return None,
            SentinelStep::Answered | SentinelStep::LoggedIn(_) | SentinelStep::LoginFailed(_) => {}
        }
    }
    None
}

async fn send(state: &NodeState, stream: &mut Stream, output: BytesMut) -> Option<()> {
    let timeout = state.settings.current().resp.write_timeout;
    let sent =
        tokio::time::timeout(timeout, async { stream.write_all(&output).await.and(stream.flush().await) });
    sent.await.inspect_err(|_| state.counters.hits.add(Limit::RespWriteTimeout)).ok()?.ok()
}

/// The current answers. If there are none, the connection is counted as refused.
fn view_or_refuse(state: &NodeState) -> Option<Arc<SentinelView>> {
    let view = state.referrals.view.borrow().clone();
    state.counters.resp_sentinel_refused.add(view.is_none().into());
    view
}

fn is_open(policy: &Policy) -> bool {
    policy.config.resp.sentinel_open
}

fn access(policy: &Policy) -> SentinelAccess {
    if is_open(policy) { SentinelAccess::Open } else { SentinelAccess::Users(Arc::clone(&policy.users)) }
}
