//! Requests, responses and messages as the releases promise them to Rust programs.
//!
//! A program may match these enums without a wildcard, so they never gain a variant. Quorate itself uses the types of the same
//! names in `internal`, which describe the fields and methods, and converts where a released signature needs it.

#![allow(missing_docs, reason = "the items of the same name in `internal` describe the fields and methods")]

mod kind;
mod request;
mod response;

use bytes::Bytes;
pub use kind::Kind;
pub use request::{Request, RequestBody};
pub use response::{Response, ResponseBody};

use crate::{Hello, HelloReply, Login, PeerMessage, StorageReply, StorageRequest, WireError, internal};

/// A frozen copy of [`internal::Message`]: any message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    Hello(Hello),
    HelloReply(HelloReply),
    Login(Login),
    Peer(PeerMessage),
    Request(Request),
    Response(Response),
    StorageRequest(StorageRequest),
    StorageReply(StorageReply),
}

/// The released form of [`internal::decode`]: the messages of `frame`, which is a whole frame with its header.
///
/// A request that [`RequestBody`] lacks is an error.
pub fn decode(frame: Bytes) -> impl Iterator<Item = Result<Message, WireError>> {
    internal::decode(frame).map(|message| {
        Ok(match message? {
            internal::Message::Hello(message) => Message::Hello(message),
            internal::Message::HelloReply(message) => Message::HelloReply(message),
            internal::Message::Login(message) => Message::Login(message),
            internal::Message::Peer(message) => Message::Peer(message),
            internal::Message::Request(request) => Message::Request(request.try_into()?),
            internal::Message::Response(response) => Message::Response(response.into()),
            internal::Message::StorageRequest(message) => Message::StorageRequest(message),
            internal::Message::StorageReply(message) => Message::StorageReply(message),
        })
    })
}
