//! The event loop of a shard. In each tick it takes the messages that are ready, passes them to the state machine, carries
//! out the effects in batches, and then waits.
//!
//! Invariants:
//! - frames for peers are sent before the own log is synced, so that the syncs of all replicas overlap;
//! - a write is applied and acknowledged only when the log is durable up to it;
//! - a tick takes at most [`TICK_MESSAGES_MAX`] messages or [`TICK_BYTES_MAX`] bytes (and the rest of the read that reached
//!   them), so that one busy socket does not delay timers and other sockets;
//! - while requests of clients wait for their turn, the messages of peers are handled before any of them starts;
//! - no task, channel or allocation for each request.
//!
//! One sync for everything that is ready makes durability cheap when clients pipeline, and passing work to another thread
//! costs more than a sync on a fast disk (docs/internals/adr/0005).

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::Origin;
use quorate_node::{Drain, Effects, Event, Shard, StartQueue};
use quorate_types::{CountedBy, Hits, Limit, Mono, Now};
use tokio::time::Sleep;
use tracing::error;

use crate::disk::hints::HintQueue;
use crate::disk::topology::TopologyQueue;
use crate::inbox::message::ShardMessage;
use crate::metrics::key_sample::KeySample;
use crate::metrics::request_counts::Meter;
use crate::shard::admission::Admission;
use crate::shard::broadcasts::Broadcasts;
use crate::shard::connections::ConnectionTable;
use crate::shard::cross_shard::CrossShard;
use crate::shard::http_requests::HttpRequests;
use crate::shard::largest_keys::LargestKeys;
use crate::shard::log::ShardLog;
use crate::shard::peer_links::PeerLinks;
use crate::shard::redis::connections::RedisConnections;
use crate::shard::slow_log::SlowLog;
use crate::shard::storage::StoreDriver;
use crate::state::NodeState;
use crate::state::deletions::LoggedRequest;
use crate::state::peer_protocols::PeerProtocols;

mod connecting;
mod deletions;
mod health;
mod hot_keys;
mod input;
mod limits;
mod output;
mod pauses;
mod seeds;
mod value_sizes;

pub(crate) use input::shard_for;

/// The tasks and replies of so many messages fit into the processor's cache, which makes GET 10 % cheaper than with 4,096.
const TICK_MESSAGES_MAX: usize = 512;
const TICK_BYTES_MAX: usize = 4 << 20;

/// Drives the state machine of one shard with its sockets, log, store and timers.
pub(crate) struct ShardLoop {
    pub(crate) index: usize,
    pub(crate) state: Arc<NodeState>,
    pub(crate) shard: Shard,
    pub(crate) log: ShardLog,
    pub(crate) links: PeerLinks,
    pub(crate) hints: HintQueue,
    pub(crate) topology: TopologyQueue,
    pub(crate) protocols: Arc<PeerProtocols>,
    pub(crate) connections: ConnectionTable,
    pub(crate) redis: RedisConnections,
    pub(crate) broadcasts: Broadcasts,
    pub(crate) http_requests: HttpRequests,
    /// By connection and number.
    pub(crate) logged_requests: std::collections::BTreeMap<(u64, u64), Arc<LoggedRequest>>,
    /// By SHA-1, so that a source is searched only once.
    pub(crate) scripts_naming_flush: std::collections::BTreeMap<[u8; 20], bool>,
    pub(crate) cross_shard: CrossShard,
    pub(crate) admission: Admission,
    pub(crate) start_queue: StartQueue,
    pub(crate) store_driver: StoreDriver,
    /// Taken from the inbox and not handled yet.
    pub(crate) messages: VecDeque<ShardMessage>,
    pub(crate) effects: Effects,
    /// Requests that another shard had no space for; kept to reuse its memory.
    pub(crate) refused: Vec<Origin>,
    pub(crate) draining: Draining,
    /// Whether large replies lacked room when this tick began.
    pub(crate) is_room_short: bool,
    pub(crate) meter: Meter,
    pub(crate) key_sample: KeySample,
    pub(crate) largest_keys: LargestKeys,
    /// The limit on values that the shard and its Redis clients were last given.
    pub(crate) value_bytes_max: u32,
    pub(crate) slow_log: SlowLog,
    /// The time of this tick.
    pub(crate) now: Now,
    /// The shard's limit hits at the time when they were last added to those of the node.
    pub(crate) limits_reported: Hits,
}

/// The progress of a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Draining {
    No,
    /// Redis and HTTP clients may send one more request; their connections close after the response.
    LastRequests(Drain),
    /// New requests are refused, some are in flight.
    Started(Drain),
    /// No request is in flight, and that was reported.
    Done,
}

impl ShardLoop {
    /// Runs until the node stops. Requests in flight are then dropped.
    pub(crate) async fn run(mut self) {
        let mut timer = Box::pin(tokio::time::sleep(Duration::ZERO));
        while self.state.run_state.may_run() {
            let now = self.update_clock();
            self.shard.set_disk_room(self.state.info.disk_room());
            if self.store_driver.measure(now.mono, &self.state, self.index, &mut self.shard) {
                self.follow_large_values();
            }
            self.follow_value_limit();
            let has_more = self.take_messages(now);
            // Other shards work on their part of these requests while this one works on its own.
            self.flush_cross_shard();
            self.finish_tick(now).await;
            self.state.counters.turns.increment();
            if has_more {
                self.state.counters.turns_over_budget.increment();
            }
            // All parts of the shard are asked for this, so it is computed once.
            let shard_due = if has_more { Some(now.mono) } else { self.shard.next_timer() };
            if self.is_due(shard_due) {
                // Lets the readers and timers of this thread run; a busy shard would starve them.
                tokio::task::yield_now().await;
            } else {
                self.wait(shard_due, timer.as_mut()).await;
            }
        }
        if self.state.shutdown.is_killed() {
            self.connections.reset_all();
            self.redis.reset_all();
        } else {
            self.redis.close_all().await;
            self.connections.close_all().await;
        }
    }

    /// Appends, sends and commits; repeats that for the effects of the commit. Each round reads the clock, so that receipts
    /// show the time that the disk took.
    async fn finish_tick(&mut self, mut now: Now) {
        loop {
            self.report_durable(now);
            self.shard.on_log_durable(self.log.durable_lsn().get());
            self.shard.end_tick(now, &mut self.effects);
            self.append(now);
            self.carry_out();
            let may_be_durable = if self.shard.is_sync_deferred() {
                self.log.defer_commit()
            } else {
                self.log.commit(self.messages.len()).await
            };
            if !may_be_durable {
                break;
            }
            now = self.update_clock();
        }
        self.state.peer_health.set_clock_ahead(self.index, self.shard.clock_ahead_ms(now));
        for write in self.shard.take_large_writes() {
            self.admission.on_large_write(now.mono, write, &self.state);
        }
        self.report_limit_hits();
        self.report_drained();
    }

    fn update_clock(&mut self) -> Now {
        let before = std::mem::replace(&mut self.now, self.state.clock.now());
        self.state.heartbeats.beat(self.index, self.now.mono);
        // `TTL` and `TIME` must agree with the clock by which the shard judges expiries.
        let corrected = self.shard.corrected_time(self.now);
        self.redis.set_time(corrected);
        if self.index == 0 {
            self.state
                .peer_health
                .set_clock_correction(corrected.wall_ms.cast_signed() - self.now.wall_ms.cast_signed());
        }
        self.start_queue.set_time(self.now.mono);
        let pause = self.now.mono.since(before.mono);
        if pause > pauses::PAUSE_MIN {
            self.on_pause(pause);
        }
        self.start_queue.set_converting(self.shard.converting());
        self.now
    }

    fn report_durable(&mut self, now: Now) {
        match self.log.newly_durable(self.shard.applied_through()) {
            Ok(None) => {}
            Ok(Some(through)) => self.shard.on_event(now, Event::Logged { through }, &mut self.effects),
            Err(failure) => self.log_failed(now, &failure),
        }
    }

    fn append(&mut self, now: Now) {
        let appended = self.log.append(&self.effects.log);
        self.effects.log.clear();
        self.shard.set_log_overflow(self.log.overflow());
        if let Err(failure) = appended {
            self.log_failed(now, &failure);
        }
    }

    fn log_failed(&mut self, now: Now, failure: &quorate_wal::Error) {
        if self.log.set_failed() {
            error!(%failure, "the log failed: this node refuses writes until it is restarted");
            self.state.fail(&failure.to_string());
            self.shard.on_event(now, Event::LogFailed, &mut self.effects);
        }
    }

    fn report_limit_hits(&mut self) {
        if self.shard.limit_hits_with_event() == self.limits_reported.with_event() {
            return;
        }
        let hits = self.shard.limit_hits();
        for &limit in Limit::ALL {
            let new = hits[limit] - self.limits_reported[limit];
            if new > 0 && limit.counted_by() == CountedBy::Shard {
                self.state.counters.hits.add_many(limit, new);
            }
        }
        self.limits_reported = hits;
    }

    fn report_drained(&mut self) {
        let Draining::Started(drain) = self.draining else { return };
        let clients_idle = || {
            self.messages.is_empty()
                && self.start_queue.is_empty()
                && !self.redis.has_work()
                && self.cross_shard.is_idle()
                && self.broadcasts.is_idle()
        };
        let log_idle = || drain == Drain::Clients || self.log.is_idle();
        if self.shard.quiescent() && clients_idle() && log_idle() {
            self.draining = Draining::Done;
            self.state.shutdown.drained(self.index, drain);
        }
    }

    fn is_due(&self, shard_due: Option<Mono>) -> bool {
        self.redis.has_work()
            || self.start_queue.is_due()
            || !self.state.inboxes[self.index].is_empty()
            || shard_due.is_some_and(|due| due <= self.state.clock.mono())
    }

    /// Waits for a message or the next timer.
    async fn wait(&mut self, shard_due: Option<Mono>, mut timer: Pin<&mut Sleep>) {
        let inbox = &self.state.inboxes[self.index];
        let timers = [
            shard_due,
            self.redis.next_timer(),
            self.start_queue.next_timer(),
            self.broadcasts.next_timer(self.now.mono),
        ];
        let Some(due) = timers.into_iter().flatten().min() else {
            return inbox.ready().await;
        };
        let due = self.state.clock.instant(due).into();
        if timer.deadline() != due {
            timer.as_mut().reset(due);
        }
        tokio::select! {
            biased;
            () = inbox.ready() => {}
            () = timer => {}
        }
    }
}
