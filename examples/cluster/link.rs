//! The driver's connection to one replica. It turns writes and reads into messages, and messages into replies for the coordinator.
//!
//! This miniature sends each write in a batch and a frame of its own. The real link is `crates/node/src/peers/outbound.rs`, where
//! all writes of one tick share them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_coordinator::{ReadHandle, ReadReply, WriteHandle, WriteReply, WriteResult};
use quorate_transport::{Connection, Transport, handshake};
use quorate_types::{Generation, KeyedRecord, KeyspaceId, NodeId};
use quorate_wire::{
    FullIf, Hello, LinkEpoch, Message, PROTOCOL_MAX, PeerMessage, Purpose, ReplicaWrite, Role, WriteBatch,
    decode, frame_of,
};
use tokio::time::timeout;

use super::{CLUSTER, CLUSTER_NAME, Result, TIMEOUT, name};

/// A real link has a new epoch for each connection, so that an old acknowledgement never matches.
const EPOCH: LinkEpoch = LinkEpoch { generation: Generation(1), connection: 1 };
const TIME_LEFT_MS: u32 = TIMEOUT.as_millis() as u32;

pub(crate) enum Reply {
    Write(WriteReply),
    Read(ReadReply),
    /// The link to this replica has ended.
    Down(NodeId),
}

pub(crate) struct Link {
    replica: NodeId,
    connection: Connection,
    ring_hash: u64,
    last_batch: u64,
    /// The coordinator's writes that the replica has not acknowledged, by the number of their batch.
    unacknowledged: BTreeMap<u64, WriteHandle>,
}

impl Link {
    /// The handshake fails if another node or cluster is at `addr`.
    pub(crate) async fn dial(
        transport: &dyn Transport,
        addr: &str,
        replica: NodeId,
        ring_hash: u64,
    ) -> Result<Link> {
        let hello = Hello {
            protocol_min: PROTOCOL_MAX,
            protocol_max: PROTOCOL_MAX,
            cluster: Some(CLUSTER),
            cluster_name: CLUSTER_NAME.to_owned(),
            dialled: Some(replica),
            // Real nodes introduce themselves with `Role::Peer`, but a node does not accept that from itself.
            role: Role::Client {},
        };
        let mut connection = transport.dial(addr).await?;
        handshake::initiate(&mut connection, &hello, TIMEOUT).await?;
        Ok(Link { replica, connection, ring_hash, last_batch: 0, unacknowledged: BTreeMap::new() })
    }

    pub(crate) fn send_write(
        &mut self,
        handle: WriteHandle,
        write: KeyedRecord,
        purpose: Purpose,
    ) -> Result<()> {
        let batch = self.send_batch(write, purpose)?;
        self.unacknowledged.insert(batch, handle);
        Ok(())
    }

    /// For a write that is not the coordinator's. Nothing else may be in flight on the link.
    pub(crate) async fn write_and_wait(&mut self, write: KeyedRecord, purpose: Purpose) -> Result<()> {
        let batch = self.send_batch(write, purpose)?;
        match &timeout(TIMEOUT, receive_messages(&mut self.connection)).await??[..] {
            [PeerMessage::Acks(acks)] if acks.ranges.iter().any(|range| range.last == batch) => Ok(()),
            other => Err(format!("{} did not acknowledge a write: {other:?}", name(self.replica)).into()),
        }
    }

    pub(crate) fn send_read(
        &self,
        handle: ReadHandle,
        keyspace: KeyspaceId,
        key: Bytes,
        full: FullIf,
    ) -> Result<()> {
        let (id, ring_hash) = (handle.raw(), self.ring_hash);
        self.send(&PeerMessage::Read { id, ring_hash, keyspace, key, full, time_left_ms: TIME_LEFT_MS })
    }

    /// Waits for the next replies. Cancelling this loses none.
    pub(crate) async fn receive(&mut self) -> Vec<Reply> {
        let from = self.replica;
        let Ok(messages) = receive_messages(&mut self.connection).await else {
            // The replica may or may not have applied these writes. The coordinator treats them as missed.
            let lost = |handle: &WriteHandle| Reply::Write(WriteReply::new(from, *handle, WriteResult::Lost));
            return self.unacknowledged.values().map(lost).chain([Reply::Down(from)]).collect();
        };
        let mut replies = Vec::new();
        for message in messages {
            if let PeerMessage::ReadReply { id, result } = message {
                replies.push(Reply::Read(ReadReply { from, handle: ReadHandle::from_raw(id), result }));
            } else if let PeerMessage::Acks(acks) = message {
                for range in acks.ranges {
                    for (_, handle) in self.unacknowledged.extract_if(range.first..=range.last, |_, _| true) {
                        replies.push(Reply::Write(WriteReply::new(from, handle, WriteResult::Acked)));
                    }
                }
            }
        }
        replies
    }

    fn send_batch(&mut self, write: KeyedRecord, purpose: Purpose) -> Result<u64> {
        let mut write = ReplicaWrite::from_record(write.keyspace, write.key, write.record);
        (write.purpose, write.time_left_ms) = (purpose, TIME_LEFT_MS);
        self.last_batch += 1;
        let (batch, ring_hash) = (self.last_batch, self.ring_hash);
        self.send(&PeerMessage::Writes(WriteBatch { epoch: EPOCH, batch, ring_hash, writes: vec![write] }))?;
        Ok(batch)
    }

    fn send(&self, message: &PeerMessage) -> Result<()> {
        // Sending never waits. If it fails, `receive` reports the end of the link, or the request reaches its deadline.
        let _ = self.connection.sink.try_send(frame_of(message)?);
        Ok(())
    }
}

/// Waits for at least one frame, and decodes its messages. Both ends of a link use this.
pub(crate) async fn receive_messages(connection: &mut Connection) -> Result<Vec<PeerMessage>> {
    let mut frames = Vec::new();
    connection.source.recv(&mut frames).await?;
    let messages = frames.into_iter().flat_map(decode).map(|message| match message? {
        Message::Peer(message) => Ok(message),
        other => Err(format!("not a message between nodes: {other:?}").into()),
    });
    messages.collect()
}
