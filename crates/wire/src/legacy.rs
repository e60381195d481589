//! The forms that protocol 11 (release 0.8.0) gives to messages, and their conversion from and to today's types.
//!
//! Only the codec calls this module. A message in such a form has the version byte that [`version_of`] returns, so a
//! decoder needs to know nothing about its connection. A [`FrameWriter`](crate::FrameWriter) knows its protocol.
//!
//! Journals store the results of requests in these forms too, so `refusal` outlives the protocol.

mod admin;
mod edit;
mod keyspace;
pub(crate) mod numbers;
mod parts;
mod refusal;
pub(crate) mod response;
mod status;

pub use self::keyspace::{StoredBasics, StoredOptions};
use crate::decode::Body;
use crate::encode::BoundedBuffer;
use crate::encode::sealed::Body as _;
use crate::{
    BatchReply, Decision, Kind, Message, PeerMessage, Request, RequestBody, Response, ResponseBody, WireError,
};

/// The number of the variant [`RequestBody::Admin`].
const REQUEST_ADMIN: u8 = 11;
/// How the body of a [`Decision`] begins, unless it is the result of a program.
const DECIDED_RESPONSE: u8 = 0;

/// The version of `kind` in protocol 11, if it has another one today.
#[inline]
pub(crate) fn version_of(kind: Kind) -> Option<u8> {
    match kind {
        Kind::Request | Kind::Response | Kind::Replies => Some(2),
        Kind::Acks
        | Kind::ReadReply
        | Kind::PageReply
        | Kind::Truncated
        | Kind::Compared
        | Kind::Outlined
        | Kind::ProposeReply
        | Kind::DotIssued
        | Kind::Changed
        | Kind::Decided
        | Kind::Serial => Some(1),
        _ => None,
    }
}

pub(crate) fn write_request(request: &Request, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    let RequestBody::Admin(admin) = &request.body else { return out.put(request) };
    out.put(&(request.number, request.time_left_ms, request.want_receipt, REQUEST_ADMIN))?;
    admin::write(admin, out)
}

pub(crate) fn write_response(response: &Response, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    let Response { number, mut body, mut receipt } = response.clone();
    parts::of_response(&mut body, receipt.as_deref_mut(), refusal::lower);
    if let ResponseBody::Executed(executed) = body {
        return out.put(&(number, executed));
    }
    out.put(&number)?;
    response::write(&body, out)?;
    out.put(&receipt)
}

pub(crate) fn write_peer(message: &PeerMessage, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    let mut message = message.clone();
    parts::of_peer(&mut message, refusal::lower);
    if let PeerMessage::Decided { id, decision } = &message
        && !matches!(decision.body, ResponseBody::Executed(_))
    {
        out.put(&(id, DECIDED_RESPONSE))?;
        response::write(&decision.body, out)?;
        return out.put(&(&decision.receipt, &decision.record));
    }
    out.is_legacy = false;
    message.body(out)
}

/// Reads a message whose kind has a [version of protocol 11](version_of).
#[cold]
pub(crate) fn read(body: &mut Body<'_>) -> Result<Message, WireError> {
    let mut message = match body.kind {
        Kind::Request if let Some((number, time_left_ms, want_receipt, REQUEST_ADMIN)) = body.peek() => {
            body.check_admin_size()?;
            body.take::<(u64, u32, bool, u8)>()?;
            let body = RequestBody::Admin(Box::new(admin::read(body)?));
            Message::Request(Request { number, time_left_ms, want_receipt, body })
        }
        Kind::Response => Message::Response(body.response(response::read)?),
        Kind::Replies => {
            let (number, executed) = body.take()?;
            Message::Response(Response { number, body: ResponseBody::Executed(executed), receipt: None })
        }
        Kind::Decided if let Some((id, DECIDED_RESPONSE)) = body.peek() => {
            body.take::<(u64, u8)>()?;
            let decision = Decision::new(response::read(body)?, body.take()?, body.take()?);
            Message::Peer(body.decided((id, Box::new(decision)))?)
        }
        _ => body.current_message()?,
    };
    match &mut message {
        Message::Response(it) => parts::of_response(&mut it.body, it.receipt.as_deref_mut(), refusal::raise),
        Message::Peer(message) => parts::of_peer(message, refusal::raise),
        _ => {}
    }
    Ok(message)
}

/// Converts a reply that is sent in pieces.
pub(crate) fn lower_reply(mut reply: BatchReply) -> BatchReply {
    parts::of_reply(&mut reply, refusal::lower);
    reply
}

/// Converts a reply that has arrived in pieces.
pub(crate) fn raise_reply(mut reply: BatchReply) -> BatchReply {
    parts::of_reply(&mut reply, refusal::raise);
    reply
}
