//! The thread of a shard: its runtime, its event loop, and on shard 0 the listeners.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::Sender;

use quorate_node::{Effects, LimitsReached, Shard};
use quorate_resp::Settings;
use quorate_transport::{Transport, TransportError};
use quorate_types::Now;
use tokio::sync::Semaphore;

use crate::disk::hints::HintQueue;
use crate::disk::topology::TopologyQueue;
use crate::error::StartError;
use crate::inbox::message::ShardMessage;
use crate::inbox::request_counts::Meter;
use crate::listen::bound::Bound;
use crate::listen::native::NativeListener;
use crate::listen::redis::{RedisListener, RedisListenerShared};
use crate::release_memory::report_pace;
use crate::shard::admission::Admission;
use crate::shard::connections::ConnectionTable;
use crate::shard::cross_shard::CrossShard;
use crate::shard::event_loop::{Draining, ShardLoop};
use crate::shard::http_requests::HttpRequests;
use crate::shard::log::ShardLog;
use crate::shard::peer_links::PeerLinks;
use crate::shard::redis::connections::RedisConnections;
use crate::shard::slow_log::SlowLog;
use crate::shard::storage::StoreDriver;
use crate::start::{differences, seed, settings};
use crate::state::NodeState;
use crate::state::heartbeats::wake_regularly;
use crate::state::thread::runtime;

/// What the thread needs.
pub(crate) struct ShardThread {
    pub(crate) index: usize,
    pub(crate) state: Arc<NodeState>,
    pub(crate) shard: Shard,
    pub(crate) hints: HintQueue,
    pub(crate) topology: TopologyQueue,
    pub(crate) store_driver: StoreDriver,
}

/// The listeners for shard 0 to open.
pub(crate) struct ListenerSetup {
    pub(crate) addr: String,
    pub(crate) redis: Vec<(Bound, Settings)>,
}

/// The result of a shard's start, with the address of the native listener if it has it.
type Started = Result<Option<SocketAddr>, StartError>;

impl ShardThread {
    /// Reports whether it has started, then runs until the node stops.
    pub(crate) fn run(self, listeners: Option<ListenerSetup>, report: &Sender<Started>) {
        let runtime = match runtime() {
            Ok(runtime) => runtime,
            Err(failure) => return drop(report.send(Err(failure))),
        };
        runtime.block_on(async {
            let transport = settings::transport(&self.state.info.config);
            let started = self.listen(listeners, &*transport).await;
            let has_failed = started.is_err();
            if report.send(started).is_err() || has_failed {
                return;
            }
            let inbox = Arc::clone(&self.state.inboxes[self.index]);
            tokio::spawn(wake_regularly(Arc::clone(&inbox)));
            tokio::spawn(report_pace(move |pace| inbox.push(ShardMessage::ReleaseMemory(pace))));
            if self.index == 0 {
                tokio::spawn(differences::log_when_known(Arc::clone(&self.state)));
                if !self.state.info.config.has_member_list() {
                    tokio::spawn(seed::ask_without_majority(Arc::clone(&self.state), Arc::clone(&transport)));
                }
            }
            Box::pin(self.into_loop(&transport).run()).await;
        });
    }

    async fn listen(&self, setup: Option<ListenerSetup>, transport: &dyn Transport) -> Started {
        let Some(ListenerSetup { addr, redis }) = setup else { return Ok(None) };
        let listener = transport.listen(&addr).await.map_err(|failure| cannot_listen(&addr, failure))?;
        let local_addr = listener.local_addr().parse().map_err(|_| StartError::AddressUnknown { addr })?;
        tokio::spawn(Arc::new(NativeListener::new(Arc::clone(&self.state))).run(listener));
        let clients = Arc::new(Semaphore::new(self.state.info.config.resp.connections_max));
        let shared = RedisListenerShared { state: Arc::clone(&self.state), clients, next: Arc::default() };
        for (bound, settings) in redis {
            let listener = RedisListener::open(bound, settings, shared.clone());
            tokio::spawn(listener.map_err(StartError::Thread)?.run());
        }
        Ok(Some(local_addr))
    }

    /// Must be called on the shard's runtime, since the links begin to dial.
    fn into_loop(self, transport: &Arc<dyn Transport>) -> ShardLoop {
        let ShardThread { index, state, shard, hints, topology, store_driver } = self;
        let config = &state.info.config;
        let listeners = config.nodes.iter().flat_map(|node| &node.resp_addr.0);
        let levels: Vec<_> = listeners.map(|listener| (listener.read, listener.write)).collect();
        ShardLoop {
            index,
            log: ShardLog::new(&state, index),
            links: PeerLinks::start(&state, transport, index, shard.active_topology()),
            shard,
            hints,
            topology,
            connections: ConnectionTable::new(Arc::clone(&state.counters)),
            redis: RedisConnections::new(Arc::clone(&state), index),
            http_requests: HttpRequests::default(),
            cross_shard: CrossShard::new(index, &state.inboxes, config.limits.requests_max),
            admission: Admission::new(config),
            slow_log: SlowLog::default(),
            store_driver,
            messages: VecDeque::new(),
            effects: Effects::new(),
            refused: Vec::new(),
            draining: Draining::No,
            meter: Meter::new(&state.info.keyspaces(), &levels),
            is_disk_full: false,
            now: Now::default(),
            limits_reported: LimitsReached::default(),
            state,
        }
    }
}

fn cannot_listen(addr: &str, failure: TransportError) -> StartError {
    let addr = addr.to_owned();
    match failure {
        TransportError::AddressInUse { .. } => StartError::AddressTaken { addr },
        source => StartError::Listen { addr, source },
    }
}
