//! Encodes message bodies directly into a frame's buffer.

use bytes::BytesMut;
use postcard::ser_flavors::Flavor;
use quorate_types::{KeyspaceId, Trace};
use serde::Serialize;

use crate::internal::{Kind, Message, Request, RequestBody, Response, ResponseBody};
use crate::request::settle;
use crate::{Hello, HelloReply, Instruction, Login, PeerMessage, StorageReply, StorageRequest, Traced};

/// A message that can be pushed into a frame.
pub trait Encode: sealed::Body {}

impl<T: sealed::Body> Encode for T {}

/// A frame's buffer with its size limit.
pub struct BoundedBuffer<'a> {
    pub(crate) buffer: &'a mut BytesMut,
    pub(crate) bytes_max: usize,
}

impl BoundedBuffer<'_> {
    fn put<T: Serialize + ?Sized>(&mut self, value: &T) -> postcard::Result<()> {
        let storage = BoundedBuffer { buffer: &mut *self.buffer, bytes_max: self.bytes_max };
        postcard::serialize_with_flavor(value, storage)
    }
}

impl Flavor for BoundedBuffer<'_> {
    type Output = ();

    #[inline]
    fn try_extend(&mut self, data: &[u8]) -> postcard::Result<()> {
        if self.buffer.len() + data.len() > self.bytes_max {
            return Err(postcard::Error::SerializeBufferFull);
        }
        self.buffer.extend_from_slice(data);
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, data: u8) -> postcard::Result<()> {
        // Unlike `put_u8`, this is inlined.
        self.try_extend(&[data])
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

pub(crate) mod sealed {
    use super::{BoundedBuffer, Kind};

    /// A message's kind and the encoder of its body.
    pub trait Body {
        fn body_kind(&self) -> Kind;
        fn body(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()>;
    }
}

macro_rules! whole {
    ($($message:ident),*) => {$(
        impl sealed::Body for $message {
            fn body_kind(&self) -> Kind {
                Kind::$message
            }

            fn body(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
                out.put(self)
            }
        }
    )*};
}

whole!(Hello, HelloReply, Login, StorageRequest, StorageReply);

impl sealed::Body for Request {
    fn body_kind(&self) -> Kind {
        self.kind()
    }

    fn body(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
        match self.body {
            RequestBody::Program { keyspace, ref program, .. } => {
                commands_body(self, keyspace, &program.instructions, out)
            }
            RequestBody::Settle { keyspace, pause_ms, .. } => {
                commands_body(self, keyspace, &[settle::command(pause_ms)], out)
            }
            _ => out.put(self),
        }
    }
}

/// Of a program, only the commands are sent, so that a client can't claim permissions.
fn commands_body(
    request: &Request,
    keyspace: KeyspaceId,
    commands: &[Instruction],
    out: &mut BoundedBuffer<'_>,
) -> postcard::Result<()> {
    out.put(&(request.number, request.time_left_ms, keyspace, commands.len()))?;
    commands.iter().try_for_each(|instruction| match instruction {
        Instruction::Command(buffer, spans) => out.put(&(buffer, spans)),
        _ => Err(postcard::Error::SerdeSerCustom),
    })
}

impl sealed::Body for Response {
    fn body_kind(&self) -> Kind {
        self.kind()
    }

    fn body(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
        match &self.body {
            ResponseBody::Executed(executed) => out.put(&(self.number, executed)),
            _ => out.put(self),
        }
    }
}

impl sealed::Body for PeerMessage {
    fn body_kind(&self) -> Kind {
        self.kind()
    }

    fn body(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
        match self {
            PeerMessage::Ping { number, wall_ms } | PeerMessage::Pong { number, wall_ms } => {
                out.put(&(number, wall_ms))
            }
            PeerMessage::Writes(batch) => out.put(batch),
            PeerMessage::Acks(acks) => out.put(acks),
            PeerMessage::Read { id, ring_hash, keyspace, key, full, time_left_ms } => {
                out.put(&(id, ring_hash, keyspace, key, full, time_left_ms))
            }
            PeerMessage::ReadReply { id, result } => out.put(&(id, result)),
            PeerMessage::ReadPage {
                id,
                ring_hash,
                keyspace,
                partition,
                start,
                limit,
                bytes_max,
                time_left_ms,
                scope,
            } => {
                out.put(&(id, ring_hash, keyspace, partition, start, limit, bytes_max, time_left_ms))?;
                scope.as_ref().map_or(Ok(()), |scope| out.put(scope))
            }
            PeerMessage::PageReply { id, result } => out.put(&(id, result)),
            PeerMessage::Traced(traced) => traced_body(traced, out),
            PeerMessage::Truncate { keyspace, mark, time_left_ms } => {
                out.put(&(keyspace, mark, time_left_ms))
            }
            PeerMessage::Truncated { keyspace, mark, refused, epoch } => {
                out.put(&(keyspace, mark, refused))?;
                epoch.map_or(Ok(()), |epoch| out.put(&epoch))
            }
            PeerMessage::AskNewest { id, keyspace } => out.put(&(id, keyspace)),
            PeerMessage::Newest { id, newest } => out.put(&(id, newest)),
            PeerMessage::Resume { id, keyspace, mark } => out.put(&(id, keyspace, mark)),
            PeerMessage::Resumed { id, arrival } => out.put(&(id, arrival)),
            PeerMessage::LatestSeal { through } => out.put(through),
            PeerMessage::Inventory(inventory) => out.put(inventory),
            PeerMessage::Room(room) => out.put(room),
            PeerMessage::Health(health) => out.put(health),
            PeerMessage::Reasons(names) => out.put(names),
            PeerMessage::ValueSizes { bytes_max, large_bytes } => out.put(&(bytes_max, large_bytes)),
            PeerMessage::Broadcast { id, request } => out.put(&(id, request)),
            PeerMessage::BroadcastReply { id, reply } => out.put(&(id, reply)),
            PeerMessage::Compare(compare) => out.put(compare),
            PeerMessage::CompareSum(compare) => out.put(compare),
            PeerMessage::Identical { as_of_ms } => out.put(as_of_ms),
            PeerMessage::Compared { id, result } => out.put(&(id, result)),
            PeerMessage::Outline(request) => out.put(request),
            PeerMessage::Outlined { id, result } => out.put(&(id, result)),
            PeerMessage::Propose { id, tag, proposal, time_left_ms } => {
                out.put(&(id, tag, proposal, time_left_ms))
            }
            PeerMessage::ProposeReply { id, result } => out.put(&(id, result)),
            PeerMessage::ProposeCombined { tag, proposals } => out.put(&(tag, proposals)),
            PeerMessage::Accepted(ids) => out.put(ids),
            PeerMessage::ConfirmReads(request) => out.put(request),
            PeerMessage::ReadsConfirmed { id, except } => out.put(&(id, except)),
            PeerMessage::Changes { stream, ask } => out.put(&(stream, ask)),
            PeerMessage::Changed(reply) => out.put(reply),
            PeerMessage::Serial { number, message } => out.put(&(number, message)),
            PeerMessage::Delegate { id, delegation } => out.put(&(id, delegation)),
            PeerMessage::Decided { id, decision } => out.put(&(id, decision)),
            PeerMessage::IssueDot { id, request } => out.put(&(id, request)),
            PeerMessage::DotIssued { id, result } => out.put(&(id, result)),
            PeerMessage::Topology(update) => out.put(update),
            PeerMessage::Vote(vote) => out.put(vote),
            PeerMessage::Gossip(gossip) => out.put(gossip),
        }
    }
}

/// The traces, then the inner request's type, version and body.
fn traced_body(traced: &Traced, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    let Traced { traces, request } = traced;
    out.put(&(traces.len() as u64))?;
    for (index, Trace { id, parent, flags }) in traces {
        out.put(&(index, id.bytes(), parent.bytes(), flags))?;
    }
    let kind = request.kind();
    out.put(&(kind as u8, kind.version()))?;
    sealed::Body::body(request, out)
}

impl sealed::Body for Message {
    fn body_kind(&self) -> Kind {
        match self {
            Message::Hello(message) => message.body_kind(),
            Message::HelloReply(message) => message.body_kind(),
            Message::Login(message) => message.body_kind(),
            Message::Peer(message) => message.body_kind(),
            Message::Request(message) => message.body_kind(),
            Message::Response(message) => message.body_kind(),
            Message::StorageRequest(message) => message.body_kind(),
            Message::StorageReply(message) => message.body_kind(),
        }
    }

    fn body(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
        match self {
            Message::Hello(message) => message.body(out),
            Message::HelloReply(message) => message.body(out),
            Message::Login(message) => message.body(out),
            Message::Peer(message) => message.body(out),
            Message::Request(message) => message.body(out),
            Message::Response(message) => message.body(out),
            Message::StorageRequest(message) => message.body(out),
            Message::StorageReply(message) => message.body(out),
        }
    }
}
