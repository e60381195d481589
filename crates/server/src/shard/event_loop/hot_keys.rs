//! Answers the requests for the busiest and the largest keys of the shard.

use std::sync::mpsc;

use quorate_types::Now;
use quorate_wire::HotKeys;

use crate::inbox::message::ShardMessage;
use crate::shard::event_loop::ShardLoop;

impl ShardLoop {
    pub(super) fn on_hot_keys(&mut self, now: Now, reply: mpsc::Sender<HotKeys>) {
        if self.largest_keys.request(now, self.shard.store(), reply) {
            self.search_largest_keys(now);
        }
    }

    /// Runs one slice of the search. The next one runs in a later tick, behind the messages that have arrived since.
    pub(super) fn search_largest_keys(&mut self, now: Now) {
        let Some((largest, requesters)) = self.largest_keys.advance(now, self.shard.store()) else {
            return self.state.inboxes[self.index].push(ShardMessage::SearchLargestKeys);
        };
        let report = HotKeys::merged([largest, self.key_sample.report(now.mono)]);
        for requester in requesters {
            // Fails only if it has stopped waiting.
            let _ = requester.send(report.clone());
        }
    }
}
