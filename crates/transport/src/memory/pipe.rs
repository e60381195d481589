//! One connection over the memory network: its two halves.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_types::Mono;
use quorate_types::limits::FRAME_BYTES_MAX;
use quorate_wire::FrameReader;
use tokio::sync::Notify;

use super::Endpoint;
use super::fabric::Shared;
use crate::connection::Sink;
use crate::{Connection, Detached, FrameSink, FrameSource, SendError, TransportError};

/// Marks a graceful close. No real frame is empty.
const END: Bytes = Bytes::new();
/// Marks a reset. No real frame is so short.
pub(super) const RESET: Bytes = Bytes::from_static(b"!");

/// The local and remote endpoint of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pipe {
    pub(super) near: Endpoint,
    pub(super) far: Endpoint,
}

/// Frames that have arrived at an endpoint and were not yet read.
#[derive(Default)]
pub(super) struct Inbox {
    frames: VecDeque<Bytes>,
    bytes: usize,
    closed: Option<CloseKind>,
    /// Notified when a frame arrives or the network changes.
    pub(super) changed: Arc<Notify>,
}

#[derive(Clone, Copy, Debug)]
enum CloseKind {
    Closed,
    Reset,
}

impl Inbox {
    pub(super) fn put(&mut self, frame: Bytes) {
        if self.closed.is_some() {
            return;
        }
        match frame {
            frame if frame == END => self.closed = Some(CloseKind::Closed),
            frame if frame == RESET => {
                self.frames.clear();
                self.closed = Some(CloseKind::Reset);
            }
            frame => {
                self.bytes += frame.len();
                self.frames.push_back(frame);
            }
        }
        self.changed.notify_waiters();
    }

    fn take(&mut self, frames_max: usize, out: &mut Vec<Bytes>) {
        let before = out.len();
        out.extend(self.frames.drain(..frames_max.min(self.frames.len())));
        self.bytes -= out[before..].iter().map(Bytes::len).sum::<usize>();
    }
}

/// The half of a connection that `pipe` names.
pub(super) fn connection(shared: &Arc<Shared>, pipe: Pipe) -> Connection {
    let end = Half { shared: Arc::clone(shared), pipe };
    let sink = FrameSink(Arc::new(end.clone()));
    let changed = shared.lock().inboxes.get(&pipe.near).map(|inbox| Arc::clone(&inbox.changed));
    let source = PipeSource { end, changed: changed.unwrap_or_default(), handshake_done: false };
    let peer_addr = format!("memory:{}/{}", pipe.far.node, pipe.far.port);
    Connection { source: Box::new(source), sink, peer_addr }
}

#[derive(Clone)]
struct Half {
    shared: Arc<Shared>,
    pipe: Pipe,
}

impl Half {
    /// Closes this half and sends `last` to the other.
    fn finish(&self, last: Bytes) {
        let now = self.shared.now();
        let mut state = self.shared.lock();
        let Some(inbox) = state.inboxes.remove(&self.pipe.near) else { return };
        inbox.changed.notify_waiters();
        if inbox.closed.is_none() {
            state.network.send_in_order(now, self.pipe.near, self.pipe.far, last);
        }
        state.network.forget_flow(self.pipe.far, self.pipe.near);
        wake(&state.inboxes, self.pipe.far);
    }
}

fn wake(inboxes: &BTreeMap<Endpoint, Inbox>, endpoint: Endpoint) {
    if let Some(inbox) = inboxes.get(&endpoint) {
        inbox.changed.notify_waiters();
    }
}

struct PipeSource {
    end: Half,
    /// The inbox's notifier.
    changed: Arc<Notify>,
    handshake_done: bool,
}

impl Drop for PipeSource {
    fn drop(&mut self) {
        self.end.finish(END);
    }
}

/// The result of polling a source.
enum Polled {
    Frames,
    /// No frame yet; the network's next delivery is at that time.
    Nothing {
        next_at: Option<Mono>,
    },
}

impl PipeSource {
    fn poll(&mut self, out: &mut Vec<Bytes>) -> Result<Polled, TransportError> {
        let mut state = self.end.shared.lock();
        state.deliver(self.end.shared.now());
        let next_at = state.network.next_at();
        let Some(inbox) = state.inboxes.get_mut(&self.end.pipe.near) else {
            return Err(TransportError::ClosedHere);
        };
        if inbox.frames.is_empty() {
            return match inbox.closed {
                None => Ok(Polled::Nothing { next_at }),
                Some(CloseKind::Closed) => Err(TransportError::Closed),
                Some(CloseKind::Reset) => {
                    Err(TransportError::Lost { source: io::ErrorKind::ConnectionReset.into() })
                }
            };
        }
        inbox.take(if self.handshake_done { usize::MAX } else { 1 }, out);
        drop(state);
        if !std::mem::replace(&mut self.handshake_done, true) {
            strip_magic(out)?;
        }
        Ok(Polled::Frames)
    }
}

/// The handshake frame that came last, without its magic.
fn strip_magic(out: &mut Vec<Bytes>) -> Result<(), TransportError> {
    let mut reader = FrameReader::from_handshake(FRAME_BYTES_MAX);
    reader.buffer().extend_from_slice(&out.pop().unwrap_or_default());
    out.extend(reader.next_frame()?);
    Ok(())
}

#[async_trait]
impl FrameSource for PipeSource {
    async fn recv(&mut self, out: &mut Vec<Bytes>) -> Result<(), TransportError> {
        loop {
            let changed = Arc::clone(&self.changed).notified_owned();
            let Polled::Nothing { next_at } = self.poll(out)? else { return Ok(()) };
            match next_at {
                None => changed.await,
                Some(at) => tokio::select! {
                    biased;
                    () = changed => {}
                    () = tokio::time::sleep_until(self.end.shared.instant(at)) => {}
                },
            }
        }
    }

    fn detach(self: Box<Self>, sink: FrameSink) -> Result<Detached, TransportError> {
        if Arc::strong_count(&sink.0) > 1 {
            return Err(TransportError::InUse);
        }
        let peer_addr = format!("memory:{}/{}", self.end.pipe.far.node, self.end.pipe.far.port);
        Ok(Detached::new(move || Ok(Connection { source: self, sink, peer_addr })))
    }
}

#[async_trait]
impl Sink for Half {
    fn try_send(&self, frame: Bytes) -> Result<(), SendError> {
        let Half { shared, pipe } = self;
        let (now, queue_bytes_max) = (shared.now(), shared.options.link_queue_bytes_max);
        let mut state = shared.lock();
        if state.inboxes.get(&pipe.near).is_none_or(|inbox| inbox.closed.is_some()) {
            return Err(SendError::Closed);
        }
        let queued_bytes = state.inboxes.get(&pipe.far).map_or(0, |inbox| inbox.bytes);
        if queued_bytes > 0 && queued_bytes + frame.len() > queue_bytes_max {
            return Err(SendError::Full { queued_bytes, queue_bytes_max });
        }
        // The handshake is neither duplicated nor reordered.
        if frame.starts_with(&quorate_wire::MAGIC) {
            state.network.send_in_order(now, pipe.near, pipe.far, frame);
        } else {
            state.network.send(now, pipe.near, pipe.far, frame);
        }
        wake(&state.inboxes, pipe.far);
        Ok(())
    }

    fn queued_bytes(&self) -> usize {
        self.shared.lock().inboxes.get(&self.pipe.far).map_or(0, |inbox| inbox.bytes)
    }

    fn close(&self) {
        self.finish(END);
    }

    fn reset(&self) {
        self.finish(RESET);
    }

    async fn flushed(&self) {}
}
