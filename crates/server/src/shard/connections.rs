//! The open native connections of a shard, and the frames that a tick sends on them.
//!
//! Invariants:
//! - all messages of one tick for one connection are one frame and one write (more only above [`FRAME_BYTES_WANTED`]);
//! - nothing here waits: a read whose values don't fit into the client's queue or the [`ReplyRoom`] is refused as overloaded, and a client that does not
//!   read is disconnected; a frame for a full link is dropped, its writes time out and become hints.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_auth::{Principal, Rights};
use quorate_http::{Permit, Quota, ReplyRoom};
use quorate_node::{LinkId, NumberHasher};
use quorate_transport::{FrameSink, SendError};
use quorate_types::limits::{FRAME_BYTES_MAX, VALUE_BYTES_DEFAULT};
use quorate_types::{Limit, NodeId, ReadOutcome, Record, Refusal};
use quorate_wire::{
    AdminReply, Encode, Entries, Executed, FrameWriter, NodeStatus, Output, PageOutcome, PeerMessage, Reply,
    Response, ResponseBody, Traffic, WireError,
};
use tokio::task::AbortHandle;
use tracing::{error, warn};

use crate::connection_id::ConnectionId;
use crate::inbox::caller::Caller;
use crate::inbox::new_connection::NativeClient;
use crate::metrics::request_labels::Outcome;
use crate::shard::in_flight::InFlightLimit;
use crate::state::client_traffic::TrackedClient;
use crate::state::counters::Counters;
use crate::state::security::policy::Policy;

/// A frame of this size is sent before the end of the tick, so that the receiver can begin.
const FRAME_BYTES_WANTED: usize = 1 << 20;
/// Values leave this much of a client's queue to the other responses, which can't be refused.
const RESERVED_BYTES: usize = 1 << 20;
/// Refusing smaller values would save little.
const REFUSABLE_BYTES_MIN: usize = 256;
/// How long the last responses may take to be sent.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(1);

/// Replaces the replies of a program that exceed `bytes_max` with one error, which says whether the program has written.
#[cold]
pub(crate) fn drop_replies(executed: &mut Executed, bytes_max: usize) {
    let too_large = format!("the reply exceeds {bytes_max} bytes");
    let remedy = "ask for fewer elements, or use a Redis client";
    executed.output = if executed.is_written {
        // An abort would mean that nothing was written.
        let error = Reply::Error(format!("NORESULT the request has written, but {too_large}; {remedy}"));
        Output::of(vec![error])
    } else {
        Output::aborted(format!("UNSUPPORTED {too_large}, and nothing was written; {remedy}"))
    };
}

/// The bytes of the keys and values in a response that has changed nothing, and may therefore be dropped.
pub(crate) fn read_bytes(body: &ResponseBody) -> Option<usize> {
    let of = |record: &Record| record.value.as_ref().map_or(0, Bytes::len);
    let of_all =
        |entries: &Entries| entries.iter().map(|(key, record)| key.len() + of(record)).sum::<usize>();
    Some(match body {
        ResponseBody::Read(ReadOutcome::Found { record }) => of(record),
        ResponseBody::Siblings(all) => all.values.iter().map(|sibling| sibling.value.len()).sum(),
        ResponseBody::Page(PageOutcome::Page { entries, .. }) => of_all(entries),
        ResponseBody::Page(PageOutcome::WithFurther { entries, further, .. }) => {
            of_all(entries) + further.iter().map(|(_, entries)| of_all(entries)).sum::<usize>()
        }
        ResponseBody::Executed(it) if !it.is_written && it.publications().is_empty() => it.bytes(),
        _ => return None,
    })
}

/// Whether a frame of this size has a value above the default limit.
fn is_large(bytes: usize) -> bool {
    bytes > FRAME_BYTES_WANTED + VALUE_BYTES_DEFAULT
}

/// Marks the keyspaces in which `user` may not write, so that `kvctl dashboard` can hide its buttons for writes.
#[cold]
fn mark_read_only_keyspaces(status: &mut NodeStatus, user: &Principal) {
    for keyspace in &mut status.keyspaces {
        keyspace.is_read_only = !user.is_node() && !user.rights(Some(keyspace.id)).contains(Rights::WRITE);
    }
}

/// What is at the other end.
pub(crate) enum ConnectionKind {
    /// A client, with its requests in flight.
    Client(Arc<InFlightLimit>, NativeClient, TrackedClient),
    /// A peer; with its caller if it has dialled.
    Link(NodeId, Option<Caller>),
}

impl ConnectionKind {
    /// Takes the rights of `policy`. Returns whether it admits the connection. Outgoing links are checked by their task.
    pub(crate) fn renew(&mut self, policy: &Policy) -> bool {
        match self {
            ConnectionKind::Client(_, client, _) => {
                policy.renew(client).map(|renewed| *client = renewed).is_some()
            }
            ConnectionKind::Link(_, caller) => caller
                .as_ref()
                .is_none_or(|caller| policy.still_admits_node(caller.tls.as_ref(), caller.generation)),
        }
    }
}

struct OpenConnection {
    sink: FrameSink,
    writer: FrameWriter,
    reader: AbortHandle,
    kind: ConnectionKind,
    /// `link_queue_bytes_max`, and the higher limit that holds while `has_large_value`.
    queue_bytes_max: [usize; 2],
    /// Whether a frame with a large value was sent since the queue was last empty.
    has_large_value: bool,
    /// Counts the next frame to a client as unsent, once that is large.
    unsent: Option<Permit>,
    /// What the queue would hold if the client had read nothing since the last check, unless it was empty then.
    queued_if_stalled: Option<usize>,
}

impl OpenConnection {
    fn count(&self, what: Traffic, amount: usize) {
        if let ConnectionKind::Client(.., tracked) = &self.kind {
            tracked.counters.add(what, amount);
        }
    }

    fn finish_request(&self) {
        if let ConnectionKind::Client(in_flight, ..) = &self.kind {
            in_flight.remove();
        }
    }

    /// Adds `message` to the next frame, and `id`, which is this connection, to `dirty`.
    fn push(
        &mut self,
        id: u64,
        message: &impl Encode,
        dirty: &mut Vec<u64>,
        counters: &Counters,
    ) -> Result<(), WireError> {
        if self.writer.bytes_len() < FRAME_BYTES_WANTED {
            let is_first = self.writer.is_empty();
            match self.writer.push(message) {
                Err(WireError::FrameFull { .. }) => {}
                pushed => {
                    if is_first && pushed.is_ok() {
                        dirty.push(id);
                    }
                    return pushed;
                }
            }
        }
        self.flush(id, counters);
        self.push(id, message, dirty, counters)
    }

    /// Whether values of so many `bytes` can be sent without filling the queue.
    fn has_room_for(&self, bytes: usize) -> bool {
        let wanted = self.sink.queued_bytes() + self.writer.bytes_len() + bytes + RESERVED_BYTES;
        wanted <= self.queue_bytes_max[usize::from(self.has_large_value || is_large(bytes))]
    }

    fn try_send(&mut self, frame: Bytes) -> Result<(), SendError> {
        let queued_bytes = self.sink.queued_bytes();
        self.has_large_value = is_large(frame.len()) || self.has_large_value && queued_bytes > 0;
        let queue_bytes_max = self.queue_bytes_max[usize::from(self.has_large_value)];
        if queued_bytes + frame.len() > queue_bytes_max {
            return Err(SendError::Full { queued_bytes, queue_bytes_max });
        }
        self.queued_if_stalled = self.queued_if_stalled.map(|bytes| bytes + frame.len());
        self.sink.try_send(frame)
    }

    fn flush(&mut self, id: u64, counters: &Counters) {
        if self.writer.is_empty() {
            return;
        }
        let mut frame = self.writer.finish();
        if let Some(unsent) = self.unsent.take() {
            frame = unsent.attach(frame);
        }
        self.count(Traffic::BytesOut, frame.len());
        match (self.try_send(frame), &self.kind) {
            (Ok(()) | Err(SendError::Closed), _) => {}
            (Err(_), ConnectionKind::Link(..)) => counters.peer_frames_dropped.increment(),
            (Err(_), ConnectionKind::Client(..)) => {
                counters.hits.add(Limit::LinkQueueBytes);
                warn!(
                    connection = id,
                    "closed: the client does not read its responses (link_queue_bytes_max)"
                );
                self.sink.close();
            }
        }
    }
}

/// The native connections that a shard owns, by their numbers.
pub(crate) struct ConnectionTable {
    open: HashMap<u64, OpenConnection, BuildHasherDefault<NumberHasher>>,
    /// Connections with a frame to send.
    dirty: Vec<u64>,
    queue_bytes_max: [usize; 2],
    room: Arc<ReplyRoom>,
    counters: Arc<Counters>,
}

impl ConnectionTable {
    pub(crate) fn new(
        counters: Arc<Counters>,
        queue_bytes_max: usize,
        large_queue_bytes_max: usize,
        room: Arc<ReplyRoom>,
    ) -> ConnectionTable {
        let queue_bytes_max = [queue_bytes_max, large_queue_bytes_max];
        ConnectionTable { open: HashMap::default(), dirty: Vec::new(), queue_bytes_max, room, counters }
    }

    pub(crate) fn add(
        &mut self,
        id: ConnectionId,
        sink: FrameSink,
        kind: ConnectionKind,
        protocol: u16,
        reader: AbortHandle,
    ) {
        self.open.insert(
            id.0,
            OpenConnection {
                sink,
                writer: FrameWriter::for_protocol(protocol),
                reader,
                kind,
                queue_bytes_max: self.queue_bytes_max,
                has_large_value: false,
                unsent: None,
                queued_if_stalled: None,
            },
        );
    }

    /// Closes the clients that hold room which others need, and have read nothing since the last call. Call it once a second.
    pub(crate) fn close_stalled(&mut self) {
        for (id, open) in self.open.iter_mut().filter(|(_, it)| matches!(it.kind, ConnectionKind::Client(..)))
        {
            let queued = Some(open.sink.queued_bytes()).filter(|bytes| *bytes > ReplyRoom::SMALL_BYTES);
            let before = std::mem::replace(&mut open.queued_if_stalled, queued);
            if queued.is_some() && queued == before && self.room.is_blocked() {
                self.counters.hits.add(Limit::LinkQueueBytes);
                warn!(
                    connection = id,
                    "closed: the client does not read its responses, and others need their memory"
                );
                open.sink.reset();
            }
        }
    }

    /// Releases memory that is not needed any more.
    pub(crate) fn shrink(&mut self) {
        // Keep room for as many new connections as are open.
        self.open.shrink_to(self.open.len() * 2);
        self.dirty.shrink_to(self.open.len());
    }

    /// `None`: the connection is closed.
    pub(crate) fn kind(&self, id: ConnectionId) -> Option<&ConnectionKind> {
        self.open.get(&id.0).map(|open| &open.kind)
    }

    /// The bytes that wait to be sent on a connection.
    pub(crate) fn queued_bytes(&self, id: ConnectionId) -> usize {
        self.open.get(&id.0).map_or(0, |open| open.sink.queued_bytes())
    }

    /// The number of clients.
    pub(crate) fn clients(&self) -> u64 {
        self.open.values().filter(|open| matches!(open.kind, ConnectionKind::Client(..))).count() as u64
    }

    /// The ids of the links to some peers.
    pub(crate) fn link_ids(&self, is_wanted: impl Fn(NodeId) -> bool) -> Vec<ConnectionId> {
        let links = self
            .open
            .iter()
            .filter(|(_, open)| matches!(open.kind, ConnectionKind::Link(peer, _) if is_wanted(peer)));
        links.map(|(id, _)| ConnectionId(*id)).collect()
    }

    /// Gives all clients their rights under `policy`. Returns the clients that it does not admit, and one such incoming link.
    pub(crate) fn follow_policy(&mut self, policy: &Policy) -> (Vec<ConnectionId>, Option<ConnectionId>) {
        let (mut clients, mut link) = (Vec::new(), None);
        for (id, open) in &mut self.open {
            if !open.kind.renew(policy) {
                match open.kind {
                    ConnectionKind::Client(..) => clients.push(ConnectionId(*id)),
                    ConnectionKind::Link(..) => link = Some(ConnectionId(*id)),
                }
            }
        }
        (clients, link)
    }

    /// The queued bytes of each link, with its peer.
    pub(crate) fn links(&self) -> Vec<(NodeId, u64)> {
        let link = |open: &OpenConnection| match open.kind {
            ConnectionKind::Link(peer, _) => Some((peer, open.sink.queued_bytes() as u64)),
            ConnectionKind::Client(..) => None,
        };
        self.open.values().filter_map(link).collect()
    }

    /// Adds `response` to the connection's next frame; drops it if the connection is closed.
    pub(crate) fn respond(&mut self, id: ConnectionId, mut response: Response) {
        let Some(open) = self.open.get_mut(&id.0) else { return };
        open.finish_request();
        if let Some(bytes @ REFUSABLE_BYTES_MIN..) = read_bytes(&response.body)
            && !(open.has_room_for(bytes) && self.room.admits(bytes + open.sink.queued_bytes()))
        {
            // Its client then sends fewer requests at a time, and repeats this one.
            self.counters.hits.add(Limit::LinkQueueBytes);
            response.body = ResponseBody::refused(Refusal::overloaded(Limit::LinkQueueBytes));
        }
        open.count(Traffic::Requests, 1);
        open.count(Traffic::Errors, Outcome::of(&response.body).is_error().into());
        if let (ResponseBody::Admin(reply), ConnectionKind::Client(_, client, _)) =
            (&mut response.body, &open.kind)
            && let AdminReply::Cluster(report) = &mut **reply
        {
            report.topology.restrict_to(client.protocol);
        }
        if let (ResponseBody::Status(status), ConnectionKind::Client(_, client, _)) =
            (&mut response.body, &open.kind)
        {
            mark_read_only_keyspaces(status, &client.user);
        }
        if let Err(WireError::MessageTooLarge { .. }) =
            open.push(id.0, &response, &mut self.dirty, &self.counters)
        {
            match &mut response.body {
                ResponseBody::Executed(executed) => drop_replies(executed, FRAME_BYTES_MAX),
                // Impossible with the limits of pages and values. If it happens all the same, the client must not wait for ever.
                body => *body = ResponseBody::refused(Refusal::Exhausted { what: "frame_bytes_max".into() }),
            }
            let _ = open.push(id.0, &response, &mut self.dirty, &self.counters);
        }
        if open.writer.bytes_len() > ReplyRoom::SMALL_BYTES {
            let unsent = open.unsent.get_or_insert_with(|| Quota::force(Arc::clone(&self.room.unsent), 0));
            unsent.resize(open.writer.bytes_len());
        }
    }

    /// Ends a request of the connection that gets no response.
    pub(crate) fn finish_request(&self, id: ConnectionId) {
        self.open.get(&id.0).inspect(|open| open.finish_request());
    }

    /// Adds `message` to the link's next frame; drops it if the link is closed.
    pub(crate) fn send(&mut self, link: LinkId, message: &PeerMessage) {
        let Some(open) = self.open.get_mut(&link.0) else { return };
        if let Err(too_large) = open.push(link.0, message, &mut self.dirty, &self.counters) {
            error!(%too_large, "message to a peer dropped; its writes time out and become hints");
        }
    }

    /// Sends the frames of this tick.
    pub(crate) fn flush(&mut self) {
        for id in self.dirty.drain(..) {
            if let Some(open) = self.open.get_mut(&id) {
                open.flush(id, &self.counters);
            }
        }
    }

    /// Closes the connection. Queued frames are still sent, nothing more is read.
    pub(crate) fn close(&mut self, id: ConnectionId) {
        if let Some(open) = self.open.remove(&id.0) {
            open.reader.abort();
            open.sink.close();
        }
    }

    /// Resets every connection; queued frames are lost.
    pub(crate) fn reset_all(&mut self) {
        for (_, open) in self.open.drain() {
            open.sink.reset();
            open.reader.abort();
        }
    }

    /// Closes every connection once its queued frames are sent, within [`CLOSING_TIMEOUT`].
    pub(crate) async fn close_all(&mut self) {
        self.flush();
        let open: Vec<_> = self.open.drain().map(|(_, open)| open).collect();
        let flushed = async {
            for open in &open {
                open.sink.flushed().await;
            }
        };
        // After the timeout, clients that do not read lose their last responses.
        let _ = tokio::time::timeout(CLOSING_TIMEOUT, flushed).await;
        for open in open {
            open.sink.close();
            open.reader.abort();
        }
    }
}
