//! The reads that this shard makes for the watches of its node.
//!
//! Watches that want the same key share a read if it has not begun yet, so a thousand watchers of one key cause only a few.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_coordinator::{WatchRead, WatchReadResult};
use quorate_store::record_digest;
use quorate_types::{KeyspaceId, Record, Token};

use crate::context::Context;
use crate::cross_shard::{ReadTicket, WatchMessage};
use crate::replica::LocalReplica;
use crate::requests::Requests;

/// The most reads in flight. They also take at most a quarter of `requests_max`, which they share with clients.
const IN_FLIGHT_MAX: usize = 512;

/// The watches that wait for a read, each with its shard.
type Readers = Vec<(usize, ReadTicket)>;

#[derive(Debug, Default)]
pub(super) struct Reads {
    queued: BTreeMap<(Token, KeyspaceId, Bytes), (WatchRead, Readers)>,
    /// The keys of `queued`, oldest first.
    order: VecDeque<(Token, KeyspaceId, Bytes)>,
    in_flight: BTreeMap<u64, ((Token, Bytes), Readers)>,
    last_number: u64,
    is_saturated: bool,
}

impl Reads {
    pub(super) fn queue(&mut self, shard: usize, ticket: ReadTicket, read: WatchRead) {
        match self.queued.entry((read.token, read.keyspace, read.key.clone())) {
            Entry::Vacant(entry) => {
                self.order.push_back(entry.key().clone());
                entry.insert((read, vec![(shard, ticket)]));
            }
            Entry::Occupied(entry) => {
                let (shared, readers) = entry.into_mut();
                shared.epoch = shared.epoch.max(read.epoch);
                shared.reporters.retain(|node| !read.reporters.contains(node));
                shared.reporters.extend(read.reporters);
                readers.push((shard, ticket));
            }
        }
    }

    pub(super) fn can_start(&self) -> bool {
        !self.order.is_empty() && !self.is_saturated
    }

    /// Starts as many reads as it may. `send` gets the results of those that fail at once.
    pub(super) fn start(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        requests: &mut Requests,
        mut send: impl FnMut(usize, WatchMessage),
    ) {
        let in_flight_max = (cx.config.coordinator.requests_max / 4).clamp(1, IN_FLIGHT_MAX);
        while self.in_flight.len() < in_flight_max
            && let Some((read, readers)) = self.order.pop_front().and_then(|key| self.queued.remove(&key))
        {
            let key = (read.token, read.key.clone());
            if replica.draining().is_none() && replica.storage.load_partition(read.token.partition()) {
                cx.counters.watch_reads += 1;
                self.last_number += 1;
                self.in_flight.insert(self.last_number, (key, readers));
                requests.start_watch_read(cx, self.last_number, read);
            } else {
                distribute(&key, readers, &WatchReadResult::default(), &mut send);
            }
        }
        self.is_saturated = self.in_flight.len() >= in_flight_max;
    }

    /// Gives `send` the result of read `number` for each watch that waits for it.
    pub(super) fn finish(
        &mut self,
        number: u64,
        result: &WatchReadResult,
        send: impl FnMut(usize, WatchMessage),
    ) {
        if let Some((key, readers)) = self.in_flight.remove(&number) {
            self.is_saturated = false;
            distribute(&key, readers, result, send);
        }
    }
}

fn distribute(
    key: &(Token, Bytes),
    readers: Readers,
    result: &WatchReadResult,
    mut send: impl FnMut(usize, WatchMessage),
) {
    // The resolution of an intent is a change of its own. If the watch waited for it, a key that is always in some transaction would
    // get no event.
    let result =
        WatchReadResult { record: result.record.clone().and_then(Record::without_intent), ..result.clone() };
    let digest = result.record.as_ref().map_or(0, |record| record_digest(&key.1, record.view()) as u64);
    for (shard, ticket) in readers {
        send(shard, WatchMessage::Result { ticket, key: key.clone(), result: result.clone(), digest });
    }
}
