//! Encodes message bodies directly into a frame's buffer.

use bytes::BytesMut;
use postcard::ser_flavors::Flavor;
use quorate_types::{KeyspaceId, Trace};
use serde::Serialize;

use crate::request::settle;
use crate::{
    Hello, HelloReply, Instruction, Kind, Lineage, Login, Message, PeerMessage, Request, RequestBody,
    Response, ResponseBody, StorageReply, StorageRequest, Traced, legacy,
};

/// A message that can be pushed into a frame.
pub trait Encode: sealed::Body {}

impl<T: sealed::Body> Encode for T {}

/// A frame's buffer with its size limit.
pub struct BoundedBuffer<'a> {
    pub(crate) buffer: &'a mut BytesMut,
    pub(crate) bytes_max: usize,
    /// Whether the message gets its form of protocol 11.
    pub(crate) is_legacy: bool,
}

impl BoundedBuffer<'_> {
    pub(crate) fn put<T: Serialize + ?Sized>(&mut self, value: &T) -> postcard::Result<()> {
        let storage = BoundedBuffer { buffer: &mut *self.buffer, ..*self };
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

whole!(Hello, HelloReply, Login, Lineage, StorageRequest, StorageReply);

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
            _ if out.is_legacy => legacy::write_request(self, out),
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
            _ if out.is_legacy => legacy::write_response(self, out),
            ResponseBody::Executed(executed) => out.put(&(self.number, executed, &executed.key_versions)),
            _ => out.put(self),
        }
    }
}

impl sealed::Body for PeerMessage {
    fn body_kind(&self) -> Kind {
        self.kind()
    }

    #[expect(clippy::too_many_lines, reason = "a table with one arm for each message")]
    fn body(&self, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
        match self {
            _ if out.is_legacy => legacy::write_peer(self, out),
            Self::Ping { number, wall_ms } | Self::Pong { number, wall_ms } => out.put(&(number, wall_ms)),
            Self::Writes(batch) => out.put(batch),
            Self::Acks(acks) => out.put(acks),
            Self::Read { id, ring_hash, keyspace, key, full, time_left_ms } => {
                out.put(&(id, ring_hash, keyspace, key, full, time_left_ms))
            }
            Self::ReadReply { id, result } => out.put(&(id, result)),
            Self::ReadPage {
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
            Self::ReadRange { id, ask } => out.put(&(id, ask)),
            Self::PageReply { id, result } => out.put(&(id, result)),
            Self::Traced(traced) => traced_body(traced, out),
            Self::Truncate { keyspace, mark, time_left_ms } => out.put(&(keyspace, mark, time_left_ms)),
            Self::Truncated { keyspace, mark, refused, epoch } => {
                out.put(&(keyspace, mark, refused))?;
                epoch.map_or(Ok(()), |epoch| out.put(&epoch))
            }
            Self::AskNewest { id, keyspace } => out.put(&(id, keyspace)),
            Self::Newest { id, newest } => out.put(&(id, newest)),
            Self::Resume { id, keyspace, mark } => out.put(&(id, keyspace, mark)),
            Self::Resumed { id, arrival } => out.put(&(id, arrival)),
            Self::LatestSeal { through } => out.put(through),
            Self::Inventory(inventory) => out.put(inventory),
            Self::Room(room) => out.put(room),
            Self::Health(health) => out.put(health),
            Self::Delays(delays) => out.put(delays),
            Self::Hold(hold) => out.put(hold),
            Self::Quotas(parts) | Self::Expiring(parts) => out.put(parts),
            Self::KeysThatFit(counts) => out.put(counts),
            Self::Conversion(report) => out.put(report),
            Self::Settings(settings) => out.put(settings),
            Self::Undelete(message) => out.put(message),
            Self::Readiness(readiness) => out.put(readiness),
            Self::Reasons(names) => out.put(names),
            Self::ValueSizes { bytes_max, large_bytes } => out.put(&(bytes_max, large_bytes)),
            Self::Broadcast { id, request } => out.put(&(id, request)),
            Self::BroadcastReply { id, reply } => out.put(&(id, reply)),
            Self::Compare(compare) => out.put(compare),
            Self::CompareSum(compare) => out.put(compare),
            Self::Identical { as_of_ms } => out.put(as_of_ms),
            Self::Compared { id, result } => out.put(&(id, result)),
            Self::Outline(request) => out.put(request),
            Self::Outlined { id, result } => out.put(&(id, result)),
            Self::Propose { id, tag, proposal, time_left_ms } => {
                out.put(&(id, tag, proposal, time_left_ms))?;
                if proposal.omits_value {
                    out.put(&true)?;
                }
                proposal.next.map_or(Ok(()), |next| out.put(&next))
            }
            Self::ProposeReply { id, result } => out.put(&(id, result)),
            Self::ProposeCombined { tag, proposals } => out.put(&(tag, proposals)),
            Self::Accepted(ids) => out.put(ids),
            Self::ConfirmReads(request) => out.put(request),
            Self::ReadsConfirmed { id, except } => out.put(&(id, except)),
            Self::Changes { stream, ask } => out.put(&(stream, ask)),
            Self::Changed(reply) => out.put(reply),
            Self::Serial { number, message } => out.put(&(number, message)),
            Self::Delegate { id, delegation } => out.put(&(id, delegation)),
            Self::Decided { id, decision } => out.put(&(id, decision)),
            Self::IssueDot { id, request } => out.put(&(id, request)),
            Self::DotIssued { id, result } => out.put(&(id, result)),
            Self::Topology(update) => out.put(update),
            Self::Vote(vote) => out.put(vote),
            Self::Gossip(gossip) => out.put(gossip),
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
            Message::Lineage(message) => message.body_kind(),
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
            Message::Lineage(message) => message.body(out),
            Message::Peer(message) => message.body(out),
            Message::Request(message) => message.body(out),
            Message::Response(message) => message.body(out),
            Message::StorageRequest(message) => message.body(out),
            Message::StorageReply(message) => message.body(out),
        }
    }
}
