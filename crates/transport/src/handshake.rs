//! The handshake: one small frame each way, before anything else, within a deadline.
//!
//! The dialler calls [`initiate`]. The listener calls [`receive_hello`], checks it with [`Host`](quorate_wire::Host), and
//! replies with [`welcome`] or [`refuse`].

use std::time::Duration;

use quorate_wire::{
    Encode, HandshakeRefusal, Hello, HelloReply, Message, Welcome, WireError, decode, handshake_frame,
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
    send(connection, hello)?;
    let reply = match first_message(connection, within).await? {
        Message::HelloReply(reply) => reply,
        other => return Err(unexpected(&other, "a handshake reply")),
    };
    let checked = match reply {
        HelloReply::Welcome(welcome) => hello.accept(welcome),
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
