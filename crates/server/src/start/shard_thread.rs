//! The thread of a shard: its event loop and the tasks beside it.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_node::{Budget, Effects, Shard, StartQueue};
use quorate_transport::Transport;
use quorate_types::{Hits, Now};

use crate::disk::hints::HintQueue;
use crate::disk::topology::TopologyQueue;
use crate::inbox::message::ShardMessage;
use crate::metrics::key_sample::KeySample;
use crate::metrics::request_counts::Meter;
use crate::release_memory::report_pace;
use crate::shard::admission::Admission;
use crate::shard::broadcasts::Broadcasts;
use crate::shard::connections::ConnectionTable;
use crate::shard::cross_shard::CrossShard;
use crate::shard::event_loop::{Draining, ShardLoop};
use crate::shard::http_requests::HttpRequests;
use crate::shard::largest_keys::LargestKeys;
use crate::shard::log::ShardLog;
use crate::shard::peer_links::PeerLinks;
use crate::shard::redis::connections::RedisConnections;
use crate::shard::settings;
use crate::shard::slow_log::SlowLog;
use crate::shard::standby::Task;
use crate::shard::storage::StoreDriver;
use crate::start::{differences, seed, zone};
use crate::state::NodeState;
use crate::state::heartbeats::wake_regularly;
use crate::state::peer_protocols::PeerProtocols;

/// What the thread needs.
pub(crate) struct ShardThread {
    pub(crate) index: usize,
    pub(crate) state: Arc<NodeState>,
    pub(crate) shard: Shard,
    pub(crate) hints: HintQueue,
    pub(crate) topology: TopologyQueue,
    pub(crate) protocols: Arc<PeerProtocols>,
    pub(crate) store_driver: StoreDriver,
}

impl ShardThread {
    /// The task that runs until the node stops.
    pub(crate) fn into_task(self) -> Task {
        Box::pin(async {
            let transport = self.state.security.transport();
            let inbox = Arc::clone(&self.state.inboxes[self.index]);
            tokio::spawn(wake_regularly(Arc::clone(&inbox)));
            tokio::spawn(report_pace(move |pace| inbox.push(ShardMessage::ReleaseMemory(pace))));
            if self.index == 0 {
                tokio::spawn(differences::log_when_known(Arc::clone(&self.state)));
                if let Some(zone) = self.state.settings.current().kept_zone.clone() {
                    tokio::spawn(zone::keep(Arc::clone(&self.state), zone));
                }
                if !self.state.settings.current().has_member_list() {
                    tokio::spawn(seed::ask_without_majority(Arc::clone(&self.state), Arc::clone(&transport)));
                }
            }
            Box::pin(self.into_loop(&transport).run()).await;
        })
    }

    /// Must be called on the shard's runtime, since the links begin to dial.
    fn into_loop(self, transport: &Arc<dyn Transport>) -> ShardLoop {
        let ShardThread { index, state, mut shard, hints, topology, protocols, store_driver } = self;
        for (peer, known) in protocols.all() {
            shard.restore_protocol(peer, known.protocol);
        }
        let config = &state.settings.current();
        #[cfg(feature = "scripts")]
        shard.set_interpreter(crate::shard::scripts::interpreter(config, &state));
        let listeners = config.nodes.iter().flat_map(|node| &node.resp_addr.0);
        let levels: Vec<_> = listeners.map(|listener| (listener.read, listener.write)).collect();
        let (limits, shards) = (&config.limits, state.inboxes.len());
        let budget = Budget::new(limits.requests_max.div_ceil(shards), limits.request_deadline, shards);
        ShardLoop {
            index,
            log: ShardLog::new(&state, index),
            links: PeerLinks::start(&state, transport, index, shard.active_topology()),
            redis: RedisConnections::new(
                Arc::clone(&state),
                index,
                shard.active_topology(),
                settings::resp_limits(config),
            ),
            shard,
            hints,
            topology,
            protocols,
            connections: ConnectionTable::new(
                Arc::clone(&state.counters),
                limits.link_queue_bytes_max.0 as usize,
                crate::state::value_limit::large_link_queue_bytes_max(config),
                Arc::clone(&state.reply_room),
            ),
            broadcasts: Broadcasts::new(Arc::clone(&state)),
            logged_requests: std::collections::BTreeMap::new(),
            scripts_naming_flush: std::collections::BTreeMap::new(),
            http_requests: HttpRequests::default(),
            cross_shard: CrossShard::new(index, &state.inboxes, config.limits.requests_max),
            admission: Admission::new(config),
            start_queue: StartQueue::new(
                budget,
                settings::value_room(config, shards),
                settings::waiting_bytes_max(config) / shards,
            ),
            value_bytes_max: 0,
            slow_log: SlowLog::default(),
            store_driver,
            messages: VecDeque::new(),
            effects: Effects::new(),
            refused: Vec::new(),
            draining: Draining::No,
            is_room_short: false,
            meter: Meter::new(&state.info.topology().view().keyspaces, &levels),
            key_sample: KeySample::new(),
            largest_keys: LargestKeys::default(),
            now: Now::default(),
            limits_reported: Hits::default(),
            state,
        }
    }
}
