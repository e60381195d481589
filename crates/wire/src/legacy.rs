//! The forms that protocol 11 (release 0.8.0) gives to messages, and their conversion from and to today's types.
//!
//! Only the codec calls this module. A message in such a form has the version byte that [`version_of`] returns, so a
//! decoder needs to know nothing about its connection. A [`FrameWriter`](crate::FrameWriter) is told its protocol.

mod admin;
mod edit;
mod keyspace;
pub(crate) mod numbers;
mod status;

pub use self::keyspace::{StoredBasics, StoredOptions};
use crate::decode::Body;
use crate::encode::BoundedBuffer;
use crate::{Kind, Message, Request, RequestBody, Response, ResponseBody, WireError};

/// The numbers of variants of [`RequestBody`] and [`ResponseBody`].
const REQUEST_ADMIN: u8 = 11;
const RESPONSE_STATUS: u8 = 4;
const RESPONSE_RING: u8 = 5;

/// The version of `kind` in protocol 11, if it has another one today.
#[inline]
pub(crate) fn version_of(kind: Kind) -> Option<u8> {
    matches!(kind, Kind::Request | Kind::Response).then_some(2)
}

pub(crate) fn write_request(request: &Request, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    let RequestBody::Admin(admin) = &request.body else { return out.put(request) };
    out.put(&(request.number, request.time_left_ms, request.want_receipt, REQUEST_ADMIN))?;
    admin::write(admin, out)
}

pub(crate) fn write_response(response: &Response, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    out.put(&response.number)?;
    match &response.body {
        ResponseBody::Status(status) => {
            out.put(&RESPONSE_STATUS)?;
            status::write(status, out)?;
        }
        ResponseBody::Ring(ring) => {
            let mut ring = ring.clone();
            for keyspace in &mut ring.keyspaces {
                keyspace.read = keyspace.read.in_one_datacenter();
                keyspace.write = keyspace.write.in_one_datacenter();
            }
            out.put(&(RESPONSE_RING, ring))?;
        }
        body => out.put(body)?,
    }
    out.put(&response.receipt)
}

/// Reads a message whose kind has a [version of protocol 11](version_of).
pub(crate) fn read(body: &mut Body<'_>) -> Result<Message, WireError> {
    if body.kind == Kind::Request
        && let Some((number, time_left_ms, want_receipt, REQUEST_ADMIN)) = body.peek()
    {
        body.check_admin_size()?;
        body.take::<(u64, u32, bool, u8)>()?;
        let body = RequestBody::Admin(Box::new(admin::read(body)?));
        return Ok(Message::Request(Request { number, time_left_ms, want_receipt, body }));
    }
    if body.kind == Kind::Response
        && let Some((number, RESPONSE_STATUS)) = body.peek()
    {
        body.take::<(u64, u8)>()?;
        let status = ResponseBody::Status(Box::new(status::read(body)?));
        return Ok(Message::Response(Response { number, body: status, receipt: body.take()? }));
    }
    body.current_message()
}
