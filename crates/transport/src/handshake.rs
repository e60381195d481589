//! The handshake: one small frame each way, before anything else, within a deadline.
//!
//! The dialler calls [`initiate`]. The listener calls [`receive_hello`], checks it with [`Host`](quorate_wire::Host), and
//! replies with [`welcome`] or [`refuse`].
//!
//! The hello names the cluster, the node that was meant, and a range of protocol versions. A dialler that offers versions up to 11
//! to a node that knows 11 and 12 is welcomed with 11, which lets releases serve together. One that has reached another cluster
//! through an outdated address is refused with that reason, before it can send a write.

use std::time::Duration;

use bytes::Bytes;
use quorate_wire::{
    HandshakeRefusal, Hello, HelloReply, Lineage, Login, Message, Messages, Welcome, WireError, decode,
    handshake_frame,
};

use crate::{Connection, TransportError};

/// Sends `hello` and waits for the reply.
///
/// # Errors
/// The peer refused, is the wrong node, speaks another protocol, or did not reply `within` the time. Drop the connection.
pub async fn initiate(
    connection: &mut Connection,
    hello: &Hello,
    within: Duration,
) -> Result<Welcome, TransportError> {
    Ok(initiate_as_client(connection, hello, None, within).await?.0)
}

/// As [`initiate`] for a client that may log in, and returns the lineage of the node too. The secret of a user is sent only with TLS
/// or to loopback.
pub async fn initiate_as_client(
    connection: &mut Connection,
    hello: &Hello,
    login: Option<&Login>,
    within: Duration,
) -> Result<(Welcome, Option<Lineage>), TransportError> {
    let login = login.filter(|login| login.is_password() || connection.sink.0.is_confidential());
    send(connection, handshake_frame(hello, login.cloned().map(Message::Login))?)?;
    receive_welcome(connection, hello, within).await
}

/// As [`initiate_as_client`] for a node, which names its own `lineage` instead of logging in.
pub async fn initiate_as_peer(
    connection: &mut Connection,
    hello: &Hello,
    lineage: &Lineage,
    within: Duration,
) -> Result<(Welcome, Option<Lineage>), TransportError> {
    send(connection, handshake_frame(hello, Some(Message::Lineage(lineage.clone())))?)?;
    receive_welcome(connection, hello, within).await
}

async fn receive_welcome(
    connection: &mut Connection,
    hello: &Hello,
    within: Duration,
) -> Result<(Welcome, Option<Lineage>), TransportError> {
    let (first, mut rest) = first_frame(connection, within).await?;
    let reply = match first {
        Message::HelloReply(reply) => reply,
        other => return Err(unexpected(&other, "a handshake reply")),
    };
    let checked = match reply {
        HelloReply::Welcome(welcome) => hello.accept(welcome),
        HelloReply::Refused(refusal) => Err(refusal),
    };
    let lineage = if let Some(Ok(Message::Lineage(lineage))) = rest.next() { Some(lineage) } else { None };
    Ok((checked.map_err(|refusal| refused(connection, refusal))?, lineage))
}

/// The error of a dialler whose handshake on `connection` was refused, by the listener or by itself.
pub fn refused(connection: &Connection, refusal: HandshakeRefusal) -> TransportError {
    TransportError::HandshakeRefused { peer_addr: connection.peer_addr.clone(), refusal }
}

/// Receives the dialler's handshake.
///
/// # Errors
/// Invalid data, another message, or a timeout. Drop the connection without a reply.
pub async fn receive_hello(connection: &mut Connection, within: Duration) -> Result<Hello, TransportError> {
    Ok(receive_introduction(connection, within).await?.hello)
}

/// Everything in the handshake of a dialler.
#[derive(Debug)]
pub struct Introduction {
    /// Who it is, and whom it has dialled.
    pub hello: Hello,
    /// The user and secret of a client that logs in.
    pub login: Option<Login>,
    /// The lineage of a peer.
    pub lineage: Option<Lineage>,
}

/// As [`receive_hello`], with all that follows the hello in its frame.
pub async fn receive_introduction(
    connection: &mut Connection,
    within: Duration,
) -> Result<Introduction, TransportError> {
    let (first, mut rest) = first_frame(connection, within).await?;
    let Message::Hello(hello) = first else { return Err(unexpected(&first, "a hello")) };
    let (login, lineage) = match rest.next() {
        Some(Ok(Message::Login(login))) => (Some(login), None),
        Some(Ok(Message::Lineage(lineage))) => (None, Some(lineage)),
        // Later releases may add messages.
        _ => (None, None),
    };
    Ok(Introduction { hello, login, lineage })
}

/// Accepts the handshake.
pub fn welcome(connection: &Connection, welcome: Welcome) -> Result<(), TransportError> {
    send(connection, handshake_frame(&HelloReply::Welcome(welcome), None)?)
}

/// Accepts the handshake and names this node's `lineage`.
pub fn welcome_with_lineage(
    connection: &Connection,
    welcome: Welcome,
    lineage: &Lineage,
) -> Result<(), TransportError> {
    send(connection, handshake_frame(&HelloReply::Welcome(welcome), Some(Message::Lineage(lineage.clone())))?)
}

/// Refuses the handshake (best effort) and closes the connection.
pub fn refuse(connection: &Connection, refusal: HandshakeRefusal) -> Result<(), TransportError> {
    let sent = send(connection, handshake_frame(&HelloReply::Refused(refusal), None)?);
    connection.sink.close();
    sent
}

fn send(connection: &Connection, frame: Bytes) -> Result<(), TransportError> {
    connection.sink.try_send(frame).map_err(|_| TransportError::Closed)
}

/// The first message, and the others of its frame.
async fn first_frame(
    connection: &mut Connection,
    within: Duration,
) -> Result<(Message, Messages), TransportError> {
    let mut frames = Vec::with_capacity(1);
    let received = tokio::time::timeout(within, connection.source.recv(&mut frames)).await;
    received.map_err(|_| TransportError::HandshakeTimeout {
        peer_addr: connection.peer_addr.clone(),
        after: within,
    })??;
    let mut messages = decode(frames.pop().unwrap_or_default());
    Ok((messages.next().unwrap_or(Err(WireError::Truncated { missing: 1 }))?, messages))
}

fn unexpected(message: &Message, expected: &'static str) -> TransportError {
    WireError::Unexpected { kind: message.kind(), expected }.into()
}
