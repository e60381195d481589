//! Passes the limits of a reloaded configuration to the parts of a shard, which keep copies so that requests need no lock.

use quorate_types::Now;

use crate::shard::admission::Admission;
use crate::shard::event_loop::ShardLoop;
use crate::shard::settings;

impl ShardLoop {
    #[cold]
    pub(super) fn follow_limits(&mut self, now: Now) {
        let (config, shards) = (&self.state.settings.current(), self.state.inboxes.len());
        let of_shard = settings::shard_config(config, &self.state.identity, self.index, shards);
        self.shard.set_limits(now, &of_shard, &mut self.effects);
        #[cfg(feature = "scripts")]
        self.shard.set_interpreter(crate::shard::scripts::interpreter(config, &self.state));
        self.admission = Admission::new(config);
        self.broadcasts.set_deadline(config.limits.request_deadline);
        self.cross_shard.set_outstanding_max(config.limits.requests_max);
        self.redis.set_limits(settings::resp_limits(config), self.shard.active_topology());
        self.start_queue.set_limits(
            (of_shard.coordinator.requests_max, config.limits.request_deadline),
            settings::value_room(config, shards),
            settings::waiting_bytes_max(config) / shards,
        );
        self.follow_large_values();
    }
}
