//! The task that reads one connection into its shard's inbox.

use std::sync::Arc;

use bytes::Bytes;
use quorate_node::LinkLoss;
use quorate_transport::{FrameSource, TransportError};

use crate::connection_id::ConnectionId;
use crate::inbox::Inbox;
use crate::inbox::message::ShardMessage;
use crate::shard::in_flight::InFlightLimit;

/// Reads the frames of one native connection and queues them for its shard.
pub(crate) struct Reader {
    pub(crate) id: ConnectionId,
    pub(crate) inbox: Arc<Inbox>,
    /// Limits the requests in flight, if the other side is a client.
    pub(crate) in_flight: Option<Arc<InFlightLimit>>,
}

impl Reader {
    /// Reads until the connection closes, then drops `kept`.
    pub(crate) async fn run<T>(self, mut source: Box<dyn FrameSource>, kept: T) {
        let why = self.read(source.as_mut()).await;
        self.inbox.push(ShardMessage::Closed { connection: self.id, why });
        drop(kept);
    }

    async fn read(&self, source: &mut dyn FrameSource) -> LinkLoss {
        loop {
            if let Some(in_flight) = &self.in_flight {
                in_flight.has_room().await;
            }
            let mut frames = Vec::new();
            if let Err(failure) = source.recv(&mut frames).await {
                return link_loss(&failure);
            }
            let bytes = frames.iter().map(Bytes::len).sum();
            let message = ShardMessage::Frames { connection: self.id, frames, bytes };
            self.inbox.push_frames(message, bytes).await;
        }
    }
}

fn link_loss(failure: &TransportError) -> LinkLoss {
    match failure {
        TransportError::Closed => LinkLoss::Closed,
        TransportError::ClosedHere => LinkLoss::ClosedHere,
        TransportError::WriteStalled { .. } => LinkLoss::WriteTimeout,
        TransportError::Wire { .. } => LinkLoss::InvalidMessage,
        _ => LinkLoss::Reset,
    }
}
