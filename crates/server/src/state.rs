//! What all threads of a node share: identity, settings, clock, inboxes, counters and run state. It has no data of clients.

mod addresses;
mod client_limits;
pub(crate) mod client_memory;
pub(crate) mod client_traffic;
pub(crate) mod clock;
pub(crate) mod counters;
pub(crate) mod data_dir;
pub(crate) mod deletions;
pub(crate) mod descriptors;
pub(crate) mod disk_space;
pub(crate) mod events;
pub(crate) mod fault;
pub(crate) mod first_dials;
mod first_inbound_links;
mod gossip_watch;
pub(crate) mod heartbeats;
pub(crate) mod hot_keys;
pub(crate) mod intents;
mod large_collections;
mod lineages;
pub(crate) mod log_limiter;
pub(crate) mod memory_budget;
pub(crate) mod node_info;
pub(crate) mod outage;
pub(crate) mod partial_commands;
pub(crate) mod peer_health;
pub(crate) mod peer_protocols;
mod peer_settings;
pub(crate) mod process;
pub(crate) mod redis_clients;
mod referrals;
pub(crate) mod ring_view;
pub(crate) mod run_state;
pub(crate) mod security;
mod settings;
mod shared_users;
mod shutdown;
pub(crate) mod span_ids;
pub(crate) mod storage;
pub(crate) mod storage_queue;
pub(crate) mod thread;
pub(crate) mod topology_log;
mod unacknowledged;
mod upgrade;
pub(crate) mod value_limit;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate_auth::{Action, User};
use quorate_coordinator::Origin;
use quorate_http::{Names, NodeEvent, ReplyRoom};
use quorate_node::{ActiveTopology, Drain, Event, PeerChange};
use quorate_types::{ClusterId, Generation, Limit, NodeId, Refusal, SessionId};
use quorate_wire::{BroadcastReply, ChannelRequest};
use tokio::sync::{Semaphore, oneshot, watch};
use tracing::{info, warn};

use crate::connection_id::ConnectionId;
use crate::inbox::caller::Caller;
use crate::inbox::message::ShardMessage;
use crate::inbox::scatter_gather::{
    RepairRequester, SCRAPES_MAX, ScatterGather, ScrapeReply, ShardMetrics, StatusQueue, StatusQueueFull,
};
use crate::inbox::{Inbox, InboxLimits};
use crate::mutex::Mutex;
use crate::release_memory::ReleaseMemory;
use client_limits::ClientLimits;
use clock::Clock;
use counters::Counters;
use descriptors::Descriptors;
use events::Events;
use fault::FaultState;
use first_dials::FirstDials;
use first_inbound_links::FirstInboundLinks;
use gossip_watch::GossipWatch;
use heartbeats::{HUNG_AFTER, Heartbeats};
use node_info::NodeInfo;
use peer_health::{PeerHealth, PeerTransition};
use quorate_config::Config;
use redis_clients::RedisClients;
use referrals::Referrals;
use run_state::RunState;
use security::Security;
use settings::NodeSettings;
use shutdown::Shutdown;
use span_ids::SpanIds;
use storage::Storage;
use unacknowledged::Unacknowledged;
use value_limit::ValueLimit;

/// The names and numbers of a node.
#[derive(Clone, Debug)]
pub(crate) struct NodeIdentity {
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) cluster: ClusterId,
    pub(crate) cluster_name: String,
    pub(crate) generation: Generation,
}

/// A large run of a serial keyspace, and the inbox of its shard.
pub(crate) type QueuedRun = (quorate_node::LargeRun, Arc<Inbox>);

/// The state of a node that its shards, listeners and disk threads share.
pub(crate) struct NodeState {
    pub(crate) identity: NodeIdentity,
    pub(crate) settings: NodeSettings,
    pub(crate) clock: Clock,
    pub(crate) run_state: RunState,
    pub(crate) shutdown: Shutdown,
    pub(crate) faults: FaultState,
    pub(crate) counters: Arc<Counters>,
    pub(crate) inboxes: Vec<Arc<Inbox>>,
    pub(crate) info: NodeInfo,
    pub(crate) storage: Storage,
    pub(crate) value_limit: ValueLimit,
    pub(crate) large_collections: large_collections::LargeCollections,
    pub(crate) client_limits: ClientLimits,
    pub(crate) client_traffic: client_traffic::ClientTraffic,
    pub(crate) peer_health: PeerHealth,
    peer_settings: peer_settings::PeerSettings,
    pub(crate) first_dials: FirstDials,
    pub(crate) first_inbound_links: FirstInboundLinks,
    pub(crate) storage_queue: storage_queue::StorageQueue,
    pub(crate) deletions: deletions::Deletions,
    pub(crate) events: Events,
    pub(crate) descriptors: Descriptors,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) redis_clients: RedisClients,
    pub(crate) reply_room: Arc<ReplyRoom>,
    pub(crate) referrals: Referrals,
    pub(crate) unacknowledged: Unacknowledged,
    pub(crate) span_ids: SpanIds,
    pub(crate) large_runs: Mutex<Option<std::sync::mpsc::Sender<QueuedRun>>>,
    pub(crate) release_memory: Option<ReleaseMemory>,
    pub(crate) security: Arc<Security>,
    /// The names of the current members and keyspaces, which HTTP requests use.
    pub(crate) names: watch::Sender<Arc<Names>>,
    /// Whether the topology of a peer was refused since the start.
    pub(crate) has_refused_topology: AtomicBool,
    gossip: watch::Sender<GossipWatch>,
    statuses: StatusQueue,
    scrapes: Arc<Semaphore>,
    connections: AtomicU64,
}

impl NodeState {
    pub(crate) fn new(
        config: &Config,
        identity: NodeIdentity,
        shards: usize,
        info: NodeInfo,
        security: Arc<Security>,
        release_memory: Option<ReleaseMemory>,
    ) -> NodeState {
        let active = info.active.borrow().clone();
        topology_log::warn_if_no_member(&identity, &active.topology);
        let peers_count =
            active.topology.members().iter().filter(|member| member.node != identity.node).count();
        let storage = Storage::new(config, shards);
        let limits = InboxLimits {
            frame_bytes_max: storage
                .budget
                .inbox_bytes_max()
                .min(config.limits.link_queue_bytes_max.0 as usize),
            batches_max: config.limits.shard_queue_max,
        };
        let state = NodeState {
            settings: NodeSettings::new(config, security.policy.subscribe()),
            large_collections: large_collections::LargeCollections::default(),
            value_limit: ValueLimit::new(config.own_value_limit(storage.budget.bytes())),
            client_limits: ClientLimits::default(),
            storage,
            client_traffic: client_traffic::ClientTraffic::default(),
            peer_health: PeerHealth::new(shards),
            peer_settings: Mutex::default(),
            first_dials: FirstDials::new(shards * peers_count),
            first_inbound_links: FirstInboundLinks::new(shards),
            storage_queue: storage_queue::StorageQueue::default(),
            deletions: deletions::Deletions::default(),
            events: Events::new(identity.generation.0, config.http.events_kept_max),
            descriptors: Descriptors::new(shards),
            heartbeats: Heartbeats::new(shards),
            span_ids: SpanIds::new(&identity),
            referrals: Referrals::new(config, &identity),
            large_runs: Mutex::default(),
            shutdown: Shutdown::new(shards),
            identity,
            clock: Clock::start(),
            inboxes: (0..shards).map(|_| Arc::new(Inbox::new(limits))).collect(),
            info,
            run_state: RunState::default(),
            faults: FaultState::default(),
            counters: Arc::clone(&security.counters),
            redis_clients: RedisClients::default(),
            reply_room: Arc::default(),
            unacknowledged: Unacknowledged::new(shards),
            release_memory,
            security,
            names: watch::Sender::new(Arc::new(Names::of_topology(active.topology.view()))),
            has_refused_topology: AtomicBool::new(false),
            gossip: watch::Sender::default(),
            statuses: StatusQueue::default(),
            scrapes: Arc::new(Semaphore::new(SCRAPES_MAX)),
            connections: AtomicU64::new(0),
        };
        state.set_topology(&active);
        // These keep copies of settings, which a reload renews in the same way.
        state.client_limits.set(config);
        state.size_reply_room();
        state.redis_clients.set_slow_request(config.log.slow_request);
        state
    }

    /// The current topology with the addresses of its members. Takes a lock; do not keep the result.
    pub(crate) fn active_topology(&self) -> ActiveTopology {
        self.info.active.borrow().clone()
    }

    /// Replaces the topology.
    pub(crate) fn set_topology(&self, active: &ActiveTopology) {
        // First, so that a node which reports an epoch has the users of that epoch.
        self.set_cluster_users(&active.topology);
        let members = active.topology.members().iter().map(|member| member.node);
        let peers = members.filter(|node| *node != self.identity.node);
        self.descriptors.set_peers(peers.clone().count());
        self.peer_health.set_peers(peers);
        self.peer_health.on_topology(self.clock.mono(), active);
        let old = self.info.active.send_replace(active.clone());
        topology_log::log_changes(&self.identity, &old, active);
        if active.topology.is_separated_from(&old.topology) && old.topology.has_only_voter(self.identity.node)
        {
            self.stop_after_going_back();
        }
        if old.topology != active.topology {
            self.names.send_replace(Arc::new(Names::of_topology(active.topology.view())));
            self.events.publish_topology(old.topology.view(), active.topology.view());
        }
    }

    /// Decides whether `user` may do `action`, and writes that to the audit log.
    pub(crate) fn authorize(&self, caller: &Caller, user: &User, action: &Action<'_>) -> Result<(), Refusal> {
        self.security.authorize(caller, user, action, |keyspace| self.info.keyspace_name(keyspace))
    }

    /// Answers `request` for the subscribers of this node, and wakes the shards of those that get a message.
    pub(crate) fn answer_for_channels(&self, request: &ChannelRequest) -> BroadcastReply {
        let (queue_bytes_max, mut woken) = (self.client_limits.subscriber_bytes_max(), Vec::new());
        let reply = self
            .redis_clients
            .subscriptions
            .lock()
            .answer(request, queue_bytes_max, |id| woken.push(ConnectionId(id)));
        for id in woken {
            self.inboxes[id.shard()].push(ShardMessage::RedisMessages(id));
        }
        for (id, bytes) in self.redis_clients.choose_to_close(self.clock.mono(), self.clients_bytes_max()) {
            self.inboxes[id.shard()].push(ShardMessage::RedisTooLarge(id, bytes));
        }
        reply
    }

    /// The memory that all Redis clients may hold together.
    pub(crate) fn clients_bytes_max(&self) -> usize {
        self.storage.budget.clients_bytes_max(self.settings.at_start().least_value_bytes_max())
    }

    /// Lets the memory for replies follow the budget.
    pub(crate) fn size_reply_room(&self) {
        self.reply_room.set_bytes(self.clients_bytes_max() / 2);
    }

    pub(crate) fn send_to_all(&self, message: impl Fn() -> ShardMessage) {
        self.inboxes.iter().for_each(|inbox| inbox.push(message()));
    }

    /// Requests a status from all shards, after the one in progress if there is one.
    pub(crate) fn request_status(&self, origin: Origin) -> Result<(), StatusQueueFull> {
        self.begin_status(self.statuses.request(origin)?);
        Ok(())
    }

    /// A status is complete: begins the next one if it was requested meanwhile.
    pub(crate) fn status_done(&self) {
        self.begin_status(self.statuses.done());
    }

    fn begin_status(&self, requesters: Option<Vec<Origin>>) {
        let Some(requesters) = requesters else { return };
        let request = Arc::new(ScatterGather::new(requesters, self.inboxes.len()));
        self.send_to_all(|| ShardMessage::Status(Arc::clone(&request)));
    }

    /// Requests the metrics of all shards. `None`: `scrapes_max` are in progress.
    pub(crate) fn scrape(&self) -> Option<oneshot::Receiver<Vec<ShardMetrics>>> {
        let Ok(permit) = Arc::clone(&self.scrapes).try_acquire_owned() else {
            self.counters.hits.add(Limit::Scrapes);
            return None;
        };
        let (reply, metrics) = ScrapeReply::new(permit);
        let request = Arc::new(ScatterGather::new(reply, self.inboxes.len()));
        self.send_to_all(|| ShardMessage::Scrape(Arc::clone(&request)));
        Some(metrics)
    }

    /// Requests a view of the repair from all shards.
    pub(crate) fn request_repair_view(&self, requester: RepairRequester) {
        let request = Arc::new(ScatterGather::new(requester, self.inboxes.len()));
        self.send_to_all(|| ShardMessage::Repair(Arc::clone(&request)));
    }

    fn next_connection(&self) -> u64 {
        self.connections.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// The id of a new native connection of `shard`, unique in this generation of the node.
    pub(crate) fn new_connection(&self, shard: usize) -> ConnectionId {
        ConnectionId::new(self.next_connection(), shard)
    }

    /// The id of a new Redis connection of `shard`, and the number that `CLIENT ID` shows.
    pub(crate) fn new_redis_connection(&self, shard: usize) -> (ConnectionId, u64) {
        let serial = self.next_connection();
        (ConnectionId::redis(serial, shard), serial)
    }

    /// Whether enough file descriptors are left for a client that was just accepted. Counts and logs it if not.
    pub(crate) fn has_descriptor_for_client(&self) -> bool {
        let has_one = self.descriptors.has_one_for_client(self.clock.mono());
        if !has_one {
            self.counters.hits.add(Limit::OpenFiles);
        }
        has_one
    }

    /// Stops every thread at its next step. Nothing is flushed, sockets are reset.
    pub(crate) fn kill(&self) {
        self.shutdown.set_killed();
        self.stop();
    }

    /// Stops every thread at its next step. Responses that are ready are still sent.
    pub(crate) fn stop(&self) {
        self.run_state.stop();
        self.wake_all();
    }

    /// Makes every shard check the run state.
    pub(crate) fn wake_all(&self) {
        self.inboxes.iter().for_each(|inbox| inbox.wake());
    }

    /// Refuses new connections and requests, of clients or also of peers.
    pub(crate) fn drain(&self, drain: Drain) {
        self.shutdown.refuse(drain);
        self.referrals.changed.notify_one();
        self.events.publish(&NodeEvent::DrainBegun);
        self.send_to_all(|| ShardMessage::Drain(drain));
    }

    /// Records that `shard` sees a peer up or down.
    pub(crate) fn peer_changed(&self, shard: usize, change: PeerChange) {
        let Some(transition) = self.peer_health.changed(self.clock.mono(), shard, change) else { return };
        let peer = self.info.name_of(change.peer);
        self.events.publish(&match transition {
            PeerTransition::Up => {
                info!(peer, "peer up");
                NodeEvent::PeerUp { peer }
            }
            PeerTransition::Back(away) => {
                let away = Duration::from_millis(away.as_millis() as u64);
                info!(peer, ?away, "peer back");
                NodeEvent::PeerUp { peer }
            }
            PeerTransition::Down(why) => {
                warn!(peer, %why, "peer down");
                self.referrals.on_peer_down(change.peer);
                NodeEvent::PeerDown { peer, why: why.to_string() }
            }
        });
        self.referrals.changed.notify_one();
    }

    /// A sentence for each shard that hangs, and for the disk if it does.
    pub(crate) fn hung(&self) -> Vec<String> {
        let mut hung = self.heartbeats.stalled(self.clock.mono(), HUNG_AFTER);
        let wait = self.storage.log_wait().oldest;
        if wait > HUNG_AFTER {
            hung.push(format!("the disk has not answered for {} s: writes are refused", wait.as_secs()));
        }
        hung
    }

    /// Notifies all shards that a client has disconnected: each may have requests of its session.
    pub(crate) fn session_closed(&self, session: SessionId) {
        self.send_to_all(|| ShardMessage::Event(Box::new(Event::SessionClosed { session })));
    }

    /// Records that the node has failed. The first reason is kept.
    pub(crate) fn fail(&self, why: &str) {
        if self.shutdown.set_failure(why) {
            self.events.publish(&NodeEvent::Failed { why: why.to_owned() });
        }
    }
}
