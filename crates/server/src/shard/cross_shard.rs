//! Passes requests to the other shards of the node, and returns the responses to theirs.
//!
//! A connection belongs to one shard, but its keys may belong to any. If a client of shard 0 reads a key of shard 1, shard 0 puts
//! the request into the inbox of shard 1. The response returns the same way, so that no socket or store is shared between
//! threads.
//!
//! Invariants:
//! - requests and responses travel in batches, which are sent in the tick that made them;
//! - accepting a request reserves space for its response (`outstanding`): a response is never refused, and two full queues
//!   can't block each other;
//! - a request above the limits is returned at once and answered `Overloaded`.

use std::sync::Arc;

use quorate_coordinator::Origin;
use quorate_node::Labels;
use quorate_wire::{Request, Response, Verb};

use crate::inbox::Inbox;
use crate::inbox::message::{CrossShardResponses, ShardMessage};

/// The queues from one shard to the others.
#[derive(Debug)]
pub(crate) struct CrossShard {
    me: usize,
    outstanding_max: usize,
    queues: Vec<ShardQueue>,
}

#[derive(Debug)]
struct ShardQueue {
    inbox: Arc<Inbox>,
    requests: Vec<(Origin, Request)>,
    responses: Vec<(Origin, Response)>,
    unanswered: Vec<Origin>,
    /// Requests that the other shard has not answered, those of the next batch included.
    outstanding: usize,
}

impl CrossShard {
    /// From shard `me` to those of `inboxes`, with at most `outstanding_max` unanswered requests at each.
    pub(crate) fn new(me: usize, inboxes: &[Arc<Inbox>], outstanding_max: usize) -> CrossShard {
        let queue = |inbox: &Arc<Inbox>| ShardQueue {
            inbox: Arc::clone(inbox),
            requests: Vec::new(),
            responses: Vec::new(),
            unanswered: Vec::new(),
            outstanding: 0,
        };
        CrossShard { me, outstanding_max, queues: inboxes.iter().map(queue).collect() }
    }

    pub(crate) fn set_outstanding_max(&mut self, outstanding_max: usize) {
        self.outstanding_max = outstanding_max;
    }

    /// Adds a request to the next batch for `shard`; above the limit, returns its origin.
    pub(crate) fn request(&mut self, shard: usize, origin: Origin, request: Request) -> Result<(), Origin> {
        let queue = &mut self.queues[shard];
        if queue.outstanding >= self.outstanding_max {
            return Err(origin);
        }
        queue.outstanding += usize::from(is_counted(&origin));
        queue.requests.push((origin, request));
        Ok(())
    }

    /// Adds a response to the next batch for `shard`.
    pub(crate) fn respond(&mut self, shard: usize, origin: Origin, response: Response) {
        self.queues[shard].responses.push((origin, response));
    }

    /// Reports with the next batch that a request of `shard` was a duplicate.
    pub(crate) fn unanswered(&mut self, shard: usize, origin: Origin) {
        self.queues[shard].unanswered.push(origin);
    }

    /// `shard` has finished `count` [counted](is_counted) requests of this shard.
    pub(crate) fn completed(&mut self, shard: usize, count: usize) {
        self.queues[shard].outstanding -= count;
    }

    /// Sends the batches. Adds the requests for which the queue of the other shard was full to `refused`.
    pub(crate) fn flush(&mut self, refused: &mut Vec<Origin>) {
        for queue in &mut self.queues {
            if !queue.responses.is_empty() || !queue.unanswered.is_empty() {
                let responses = take_batch(&mut queue.responses);
                let unanswered = std::mem::take(&mut queue.unanswered);
                queue.inbox.push(ShardMessage::CrossShardResponses(CrossShardResponses {
                    from: self.me,
                    responses,
                    unanswered,
                }));
            }
            if !queue.requests.is_empty() {
                let requests = take_batch(&mut queue.requests);
                if let Err(ShardMessage::CrossShardRequests(back)) =
                    queue.inbox.try_push_batch(ShardMessage::CrossShardRequests(requests))
                {
                    queue.outstanding -= back.iter().filter(|(origin, _)| is_counted(origin)).count();
                    refused.extend(back.into_iter().map(|(origin, _)| origin));
                }
            }
        }
    }

    /// Whether all requests to other shards are finished.
    pub(crate) fn is_idle(&self) -> bool {
        self.queues.iter().all(|queue| queue.outstanding == 0)
    }
}

/// Whether a request counts as outstanding. That of a watch does not: it waits for long, and watches have their own limits.
pub(crate) fn is_counted(origin: &Origin) -> bool {
    Labels::of(origin.tag).verb() != Verb::Watch as usize
}

/// Keeps the capacity: the next batch is about as large.
fn take_batch<T>(batch: &mut Vec<T>) -> Vec<T> {
    let empty = Vec::with_capacity(batch.len());
    std::mem::replace(batch, empty)
}

#[cfg(test)]
mod tests {
    use quorate_coordinator::Tag;
    use quorate_types::SessionId;
    use quorate_wire::RequestBody;

    use super::*;
    use crate::inbox::InboxLimits;

    fn two_shards(batches_max: usize, outstanding_max: usize) -> (CrossShard, Arc<Inbox>) {
        let limits = InboxLimits { frame_bytes_max: 1 << 20, batches_max };
        let inboxes: Vec<_> = (0..2).map(|_| Arc::new(Inbox::new(limits))).collect();
        (CrossShard::new(0, &inboxes, outstanding_max), Arc::clone(&inboxes[1]))
    }

    fn origin(number: u64) -> Origin {
        Origin { connection: 0, session: SessionId(1), number, tag: Tag::default() }
    }

    fn request(number: u64) -> Request {
        Request { number, time_left_ms: 1000, want_receipt: false, body: RequestBody::Status }
    }

    #[test]
    fn the_requests_of_a_tick_are_one_batch() {
        let (mut cross_shard, inbox) = two_shards(1, 10);
        cross_shard.request(1, origin(1), request(1)).unwrap();
        cross_shard.request(1, origin(2), request(2)).unwrap();
        let mut refused = Vec::new();
        cross_shard.flush(&mut refused);
        let mut items = std::collections::VecDeque::new();
        inbox.take(&mut items);
        assert_eq!(refused, []);
        assert!(
            matches!(&items.make_contiguous(), [ShardMessage::CrossShardRequests(batch)] if batch.len() == 2),
            "{items:?}"
        );
    }

    #[test]
    fn a_full_queue_returns_the_batch_and_releases_what_it_reserved() {
        let (mut cross_shard, inbox) = two_shards(1, 10);
        let mut refused = Vec::new();
        for number in 1..=2 {
            cross_shard.request(1, origin(number), request(number)).unwrap();
            cross_shard.flush(&mut refused);
        }
        assert_eq!(refused, [origin(2)]);
        cross_shard.completed(1, 1);
        assert!(cross_shard.is_idle());
        inbox.batch_handled();
        cross_shard.request(1, origin(3), request(3)).unwrap();
        cross_shard.flush(&mut refused);
        assert_eq!(refused.len(), 1);
    }

    #[test]
    fn requests_above_the_limit_of_outstanding_ones_are_returned() {
        let (mut cross_shard, _inbox) = two_shards(8, 1);
        cross_shard.request(1, origin(1), request(1)).unwrap();
        assert_eq!(cross_shard.request(1, origin(2), request(2)), Err(origin(2)));
        cross_shard.completed(1, 1);
        assert_eq!(cross_shard.request(1, origin(3), request(3)), Ok(()));
    }
}
