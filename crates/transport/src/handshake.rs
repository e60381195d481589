//! The handshake: one small frame each way, before anything else, within a deadline.
//!
//! The dialler calls [`initiate`]. The listener calls [`receive_hello`], checks it with [`Host`](quorate_wire::Host), and
//! replies with [`welcome`] or [`refuse`].
//!
//! The hello names the cluster, the node that was meant, and a range of protocol versions. A dialler that offers versions 1 to 5
//! to a node that knows 1 to 6 is welcomed with 5, which lets releases serve together. One that has reached another cluster
//! through an outdated address is refused with that reason, before it can send a write.

use std::time::Duration;

use bytes::Bytes;
use quorate_wire::internal::{Message, Messages, decode};
use quorate_wire::{
    HandshakeRefusal, Hello, HelloReply, Lineage, Login, Welcome, WireError, handshake_frame,
    handshake_frame_with_lineage, hello_frame,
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
    initiate_as(connection, hello, None, within).await
}

/// The same for a client that may log in. The secret of a user is sent only with TLS or to loopback.
pub async fn initiate_as(
    connection: &mut Connection,
    hello: &Hello,
    login: Option<&Login>,
    within: Duration,
) -> Result<Welcome, TransportError> {
    Ok(initiate_as_client(connection, hello, login, within).await?.0)
}

/// As [`initiate_as`], and returns the lineage of the node too, unless it runs a release that names none.
pub async fn initiate_as_client(
    connection: &mut Connection,
    hello: &Hello,
    login: Option<&Login>,
    within: Duration,
) -> Result<(Welcome, Option<Lineage>), TransportError> {
    let login = login.filter(|login| login.is_password() || connection.sink.0.is_confidential());
    send(connection, hello_frame(hello, login)?)?;
    receive_welcome(connection, hello, within).await
}

/// As [`initiate_as_client`] for a node, which names its own `lineage` instead of logging in.
pub async fn initiate_as_peer(
    connection: &mut Connection,
    hello: &Hello,
    lineage: &Lineage,
    within: Duration,
) -> Result<(Welcome, Option<Lineage>), TransportError> {
    send(connection, handshake_frame_with_lineage(hello, lineage)?)?;
    receive_welcome(connection, hello, within).await
}

async fn receive_welcome(
    connection: &mut Connection,
    hello: &Hello,
    within: Duration,
) -> Result<(Welcome, Option<Lineage>), TransportError> {
    let (first, rest) = first_frame(connection, within).await?;
    let reply = match first {
        Message::HelloReply(reply) => reply,
        other => return Err(unexpected(&other, "a handshake reply")),
    };
    let checked = match reply {
        HelloReply::Welcome(welcome) => hello.accept(welcome),
        HelloReply::Refused(refusal) => Err(refusal),
    };
    Ok((checked.map_err(|refusal| refused(connection, refusal))?, rest.lineage()))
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
    Ok(receive_hello_and_login(connection, within).await?.0)
}

/// The same with the dialler's login, if it has one.
pub async fn receive_hello_and_login(
    connection: &mut Connection,
    within: Duration,
) -> Result<(Hello, Option<Login>), TransportError> {
    receive_introduction(connection, within).await.map(|Introduction { hello, login, .. }| (hello, login))
}

/// Everything in the handshake of a dialler.
#[derive(Debug)]
#[non_exhaustive]
pub struct Introduction {
    /// Who it is, and whom it has dialled.
    pub hello: Hello,
    /// The user and secret of a client that logs in.
    pub login: Option<Login>,
    /// The lineage of a peer, unless it runs a release that names none.
    pub lineage: Option<Lineage>,
}

/// As [`receive_hello`], with all that follows the hello in its frame.
pub async fn receive_introduction(
    connection: &mut Connection,
    within: Duration,
) -> Result<Introduction, TransportError> {
    let (first, mut rest) = first_frame(connection, within).await?;
    let Message::Hello(hello) = first else { return Err(unexpected(&first, "a hello")) };
    let lineage = rest.lineage();
    // Later releases may add messages.
    let login = if let Some(Ok(Message::Login(login))) = rest.next() { Some(login) } else { None };
    Ok(Introduction { hello, login, lineage })
}

/// Accepts the handshake.
pub fn welcome(connection: &Connection, welcome: Welcome) -> Result<(), TransportError> {
    send(connection, handshake_frame(&HelloReply::Welcome(welcome))?)
}

/// Accepts the handshake and names this node's `lineage`.
pub fn welcome_with_lineage(
    connection: &Connection,
    welcome: Welcome,
    lineage: &Lineage,
) -> Result<(), TransportError> {
    send(connection, handshake_frame_with_lineage(&HelloReply::Welcome(welcome), lineage)?)
}

/// Refuses the handshake (best effort) and closes the connection.
pub fn refuse(connection: &Connection, refusal: HandshakeRefusal) -> Result<(), TransportError> {
    let sent = send(connection, handshake_frame(&HelloReply::Refused(refusal))?);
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
