//! The handshake: one small frame each way, before anything else, within a deadline.
//!
//! The dialler calls [`initiate`]. The listener calls [`receive_hello`], checks it with [`Host`](quorate_wire::Host), and
//! replies with [`welcome`] or [`refuse`].

use std::time::Duration;

use quorate_wire::{
    Encode, HandshakeRefusal, Hello, HelloReply, Message, PeerRing, Role, Welcome, WireError, decode,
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
    let (welcome, other_ring) = initiate_peer(connection, hello, within).await?;
    match (other_ring, &hello.role) {
        (Some(ring), Role::Peer { ring_hash, .. }) => {
            let refusal = HandshakeRefusal::RingMismatch { ours: ring.hash, theirs: *ring_hash };
            Err(TransportError::HandshakeRefused { peer_addr: connection.peer_addr.clone(), refusal })
        }
        _ => Ok(welcome),
    }
}

/// As [`initiate`], but accepts a peer with a different ring, and returns that ring.
pub async fn initiate_peer(
    connection: &mut Connection,
    hello: &Hello,
    within: Duration,
) -> Result<(Welcome, Option<PeerRing>), TransportError> {
    send(connection, hello)?;
    let reply = match first_message(connection, within).await? {
        Message::HelloReply(reply) => reply,
        other => return Err(unexpected(&other, "a handshake reply")),
    };
    let checked = match reply {
        HelloReply::Welcome(welcome) => hello.accept(welcome).map(|welcome| (welcome, None)),
        HelloReply::OtherRing(welcome, ring) => hello.accept(welcome).map(|welcome| (welcome, Some(ring))),
        HelloReply::Refused(refusal) => Err(refusal),
    };
    checked.map_err(|refusal| TransportError::HandshakeRefused {
        peer_addr: connection.peer_addr.clone(),
        refusal,
    })
}

/// Receives the dialler's handshake.
///
/// # Errors
/// Invalid data, another message, or a timeout. Drop the connection without a reply.
pub async fn receive_hello(connection: &mut Connection, within: Duration) -> Result<Hello, TransportError> {
    match first_message(connection, within).await? {
        Message::Hello(hello) => Ok(hello),
        other => Err(unexpected(&other, "a hello")),
    }
}

/// Accepts the handshake.
pub fn welcome(connection: &Connection, welcome: Welcome) -> Result<(), TransportError> {
    send(connection, &HelloReply::Welcome(welcome))
}

/// Accepts the handshake with the result of [`Host::check_peer_hello`](quorate_wire::Host::check_peer_hello).
pub fn welcome_peer(
    connection: &Connection,
    welcome: Welcome,
    ours: Option<PeerRing>,
) -> Result<(), TransportError> {
    let reply = match ours {
        None => HelloReply::Welcome(welcome),
        Some(ours) => HelloReply::OtherRing(welcome, ours),
    };
    send(connection, &reply)
}

/// Refuses the handshake (best effort) and closes the connection.
pub fn refuse(connection: &Connection, refusal: HandshakeRefusal) -> Result<(), TransportError> {
    let sent = send(connection, &HelloReply::Refused(refusal));
    connection.sink.close();
    sent
}

fn send(connection: &Connection, message: &impl Encode) -> Result<(), TransportError> {
    let frame = handshake_frame(message)?;
    connection.sink.try_send(frame).map_err(|_| TransportError::Closed)
}

async fn first_message(connection: &mut Connection, within: Duration) -> Result<Message, TransportError> {
    let mut frames = Vec::with_capacity(1);
    let received = tokio::time::timeout(within, connection.source.recv(&mut frames)).await;
    received.map_err(|_| TransportError::HandshakeTimeout {
        peer_addr: connection.peer_addr.clone(),
        after: within,
    })??;
    let frame = frames.pop().unwrap_or_default();
    Ok(decode(frame).next().unwrap_or(Err(WireError::Truncated { missing: 1 }))?)
}

fn unexpected(message: &Message, expected: &'static str) -> TransportError {
    WireError::Unexpected { kind: message.kind(), expected }.into()
}

/// The former name of [`initiate`].
#[deprecated = "renamed to `initiate`"]
pub async fn greet(
    connection: &mut Connection,
    hello: &Hello,
    within: Duration,
) -> Result<Welcome, TransportError> {
    initiate(connection, hello, within).await
}
