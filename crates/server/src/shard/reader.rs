//! The task that reads one connection into its shard's inbox.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_node::LinkLoss;
use quorate_transport::{FrameSource, TransportError};
use quorate_types::NodeId;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::connection_id::ConnectionId;
use crate::inbox::Inbox;
use crate::inbox::message::ShardMessage;
use crate::shard::in_flight::InFlightLimit;
use crate::state::NodeState;

/// Reads that wait for an injected delay. When there are this many, the connection is not read.
const DELAYED_READS_MAX: usize = 1024;

/// Reads the frames of one native connection and queues them for its shard.
pub(crate) struct Reader {
    pub(crate) id: ConnectionId,
    pub(crate) inbox: Arc<Inbox>,
    /// Limits the requests in flight, if the other side is a client.
    pub(crate) in_flight: Option<Arc<InFlightLimit>>,
    /// If the other side is a peer: its number, and the state that has the injected delay for it.
    pub(crate) peer: Option<(NodeId, Arc<NodeState>)>,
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
            if self.delay().is_some() {
                return Box::pin(self.read_with_delay(source, frames)).await;
            }
            self.deliver(frames).await;
        }
    }

    /// Imitates a long link for demos and tests: it goes on reading while earlier `frames` wait.
    async fn read_with_delay(&self, source: &mut dyn FrameSource, mut frames: Vec<Bytes>) -> LinkLoss {
        let (sender, mut waiting) = mpsc::channel(DELAYED_READS_MAX);
        let receive = async move {
            loop {
                let due = Instant::now() + self.delay().unwrap_or_default();
                sender.send((due, std::mem::take(&mut frames))).await.expect("the receiver ends last");
                if let Err(failure) = source.recv(&mut frames).await {
                    return link_loss(&failure);
                }
            }
        };
        let deliver = async {
            while let Some((due, frames)) = waiting.recv().await {
                sleep_until(due).await;
                self.deliver(frames).await;
            }
        };
        tokio::join!(receive, deliver).0
    }

    fn delay(&self) -> Option<Duration> {
        self.peer.as_ref().and_then(|(peer, state)| state.injected_delay(*peer))
    }

    async fn deliver(&self, frames: Vec<Bytes>) {
        let bytes = frames.iter().map(Bytes::len).sum();
        let message = ShardMessage::Frames { connection: self.id, frames, bytes };
        self.inbox.push_frames(message, bytes).await;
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
