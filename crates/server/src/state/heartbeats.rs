//! Detects shards that hang: their event loop makes no ticks, and requests for
//! their keys wait.
//!
//! A shard without work makes a tick every [`HEARTBEAT_EVERY`]. The times are kept here, since a hanging shard can't be asked.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_types::Mono;

use crate::inbox::Inbox;
use crate::inbox::message::ShardMessage;

const HEARTBEAT_EVERY: Duration = Duration::from_secs(1);
/// Without a tick for this long, the node is not ready.
pub(crate) const UNREADY_AFTER: Duration = Duration::from_secs(3);
/// Without a tick for this long, the node is hung. Even slow disks take less.
pub(crate) const HUNG_AFTER: Duration = Duration::from_secs(10);

/// The time of each shard's last tick, in nanoseconds of the node's clock.
#[derive(Debug)]
pub(crate) struct Heartbeats(Vec<AtomicU64>);

impl Heartbeats {
    pub(crate) fn new(shards: usize) -> Heartbeats {
        Heartbeats((0..shards).map(|_| AtomicU64::new(0)).collect())
    }

    /// Records a tick of `shard` at `now`.
    pub(crate) fn beat(&self, shard: usize, now: Mono) {
        let last = &self.0[shard];
        // Not in every tick: the shards share the cache line.
        if now.since(Mono(last.load(Ordering::Relaxed))) >= HEARTBEAT_EVERY / 2 {
            last.store(now.0, Ordering::Relaxed);
        }
    }

    /// The shards that made no tick for longer than `timeout`, each with the time since its last one.
    pub(crate) fn idle_longer_than(
        &self,
        now: Mono,
        timeout: Duration,
    ) -> impl Iterator<Item = (usize, Duration)> {
        let idle = self.0.iter().map(move |last| now.since(Mono(last.load(Ordering::Relaxed))));
        idle.enumerate().filter(move |(_, idle)| *idle > timeout)
    }

    /// A sentence for each of these shards.
    pub(crate) fn stalled(&self, now: Mono, timeout: Duration) -> Vec<String> {
        let sentence = |(shard, idle): (usize, Duration)| {
            format!("shard {shard} has done nothing for {} s: requests for its keys wait", idle.as_secs())
        };
        self.idle_longer_than(now, timeout).map(sentence).collect()
    }
}

/// Makes the shard of `inbox` do a tick every [`HEARTBEAT_EVERY`]. Runs on the shard's thread, and never returns.
pub(crate) async fn wake_regularly(inbox: Arc<Inbox>) {
    let mut interval = tokio::time::interval(HEARTBEAT_EVERY);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        inbox.push(ShardMessage::Heartbeat);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_is_stalled_when_it_made_no_tick_for_longer_than_the_timeout() {
        let heartbeats = Heartbeats::new(2);
        let second = |seconds: u64| Mono(seconds * 1_000_000_000);
        heartbeats.beat(0, second(100));
        heartbeats.beat(1, second(96));
        assert_eq!(
            heartbeats.stalled(second(100), UNREADY_AFTER),
            ["shard 1 has done nothing for 4 s: requests for its keys wait"]
        );
        assert_eq!(heartbeats.stalled(second(100), HUNG_AFTER), [""; 0]);
        heartbeats.beat(1, second(101));
        assert_eq!(heartbeats.stalled(second(101), UNREADY_AFTER), [""; 0]);
    }
}
