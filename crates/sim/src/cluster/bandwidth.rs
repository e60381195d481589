//! The frames that wait for a network with a limited rate.
//!
//! The links from one node to another share that rate fairly, as TCP connections do: they send one packet each in turn. Within a
//! link, frames keep their order, so a ping waits for all writes before it.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_node::LinkId;

use super::tasks::ShardId;

/// The most bytes that a link sends in one turn.
const PACKET_BYTES: usize = 1_500;

/// A frame of a link.
pub(super) struct Frame {
    pub link: LinkId,
    pub from: ShardId,
    pub to: ShardId,
    pub bytes: Bytes,
}

/// What one node has yet to send to another. While it has frames, a packet of the first link is being sent.
#[derive(Default)]
pub(super) struct SendQueues {
    links: VecDeque<LinkQueue>,
}

struct LinkQueue {
    /// Never empty.
    frames: VecDeque<Frame>,
    /// The bytes of the first frame that are sent.
    sent: usize,
}

impl SendQueues {
    pub fn push(&mut self, frame: Frame) {
        match self.links.iter_mut().find(|queue| queue.frames[0].link == frame.link) {
            Some(queue) => queue.frames.push_back(frame),
            None => self.links.push_back(LinkQueue { frames: [frame].into(), sent: 0 }),
        }
    }

    /// The size of the packet that is being sent.
    pub fn packet_bytes(&self) -> Option<usize> {
        self.links.front().map(|queue| PACKET_BYTES.min(queue.frames[0].bytes.len() - queue.sent))
    }

    /// That packet is sent. Returns the frame that it completes. A link that `is_closed` loses its other frames.
    pub fn end_packet(&mut self, is_closed: impl Fn(LinkId) -> bool) -> Option<Frame> {
        let (bytes, mut queue) = (self.packet_bytes()?, self.links.pop_front()?);
        queue.sent += bytes;
        let complete = queue.frames.pop_front_if(|frame| frame.bytes.len() == queue.sent);
        if complete.is_some() {
            queue.sent = 0;
        }
        if queue.frames.front().is_some_and(|frame| !is_closed(frame.link)) {
            self.links.push_back(queue);
        }
        complete
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_frame_overtakes_a_large_one_of_another_link_but_not_of_its_own() {
        let mut queues = SendQueues::default();
        for (link, bytes) in [(1, 4_000), (1, 10), (2, 20)] {
            queues.push(Frame { link: LinkId(link), from: (1, 0), to: (2, 0), bytes: vec![0; bytes].into() });
        }
        let packets = std::iter::from_fn(|| {
            Some((queues.packet_bytes()?, queues.end_packet(|_| false).map(|frame| frame.bytes.len())))
        });
        let expected = [(1_500, None), (20, Some(20)), (1_500, None), (1_000, Some(4_000)), (10, Some(10))];
        assert_eq!(packets.collect::<Vec<_>>(), expected);
    }
}
