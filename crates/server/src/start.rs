//! Starts a node: creates its components one after the other and connects them.
//!
//! A node recovers its data in these steps, of which the first three are in `store/disk/recovery.rs`:
//! 1. It locks the data directory, and checks that it belongs to this node and cluster. Each start increases the node's generation.
//! 2. It opens the runs that the manifest names, and the log. It refuses a log whose id is not that in the manifest, or which ends
//!    before the replay point, because LSNs would be used twice.
//! 3. It sorts the log after the replay point by partition. The number of shards may have changed since the last start.
//! 4. It starts its clock at the stored ceiling, and begins to serve.
//! 5. It loads a few partitions at a time and replays their part of the log, first those that requests wait for
//!    (`store/loading.rs`, `node/loading.rs`).
//! 6. Meanwhile it reads the hint logs, and sets damaged ones aside. It reports that it has started only when they are read.
//!
//! If damage stops these steps and `refill` is on, the node may move its data aside and begin again (`start/refill.rs`).
//!
//! Invariant: a start that fails leaves no thread behind. In the data directory only the generation may have changed,
//! unless a refill has begun, or it fails on the hint logs: they are read while the node already serves.

mod alone;
mod differences;
mod exposure;
mod join;
mod linking;
mod older_members;
pub(crate) mod process;
mod refill;
pub(crate) mod reload;
pub(crate) mod replica;
mod retry;
mod seed;
pub(crate) mod settings;
mod setup;
pub(crate) mod shard_thread;
mod zone;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc;

use quorate_http::Frontend;
use quorate_http::NodeEvent;
use quorate_node::{AgreementStart, Shard, Topology};
use quorate_store::disk::{
    self, Catalog, Checkpoints, DiskSpace, FirstTopology, Manifest, OpenOptions, Opened, SpaceLimits,
};
use quorate_store::{Eraser, Store};
use quorate_types::limits::VALUE_BYTES_DEFAULT;
use quorate_wal::Io;
use quorate_wire::SeedReport;
use tracing::{error, info, warn};

use crate::disk::checkpoints::CheckpointThread;
use crate::disk::hints::{HintThread, HintsOpening};
use crate::disk::readers::Readers;
use crate::disk::topology;
use crate::error::StartError;
use crate::listen::admin::AdminCommands;
use crate::listen::bound::Bound;
use crate::listen::faults::NodeFaults;
use crate::listen::http::HttpThread;
use crate::listen::http_node::HttpNode;
use crate::listen::http_security::HttpSecurity;
use crate::listen::recovering;
use crate::listen::thread::ListenerThread;
use crate::shard::settings::shard_config;
use crate::shard::standby::ThreadPair;
use crate::shard::storage::StoreDriver;
use crate::start::join::Membership;
use crate::start::replica::{Replica, StartOptions, Threads};
use crate::start::retry::StartRetry;
use crate::start::setup::NodeSetup;
use crate::start::shard_thread::ShardThread;
use crate::state::clock::wall_ms;
use crate::state::data_dir::{DataDir, LOAD_FAILED};
use crate::state::node_info::NodeInfo;
use crate::state::security::Security;
use crate::state::security::audit::Audit;
use crate::state::security::policy::{OwnNode, Policy};
use crate::state::thread::runtime;
use crate::state::{NodeIdentity, NodeState};
use quorate_config::Config;
use quorate_config::Exposed;
use quorate_config::is_hidden;

/// The records and the bytes of runs up to which a node loads them before it serves, in some milliseconds.
const LOADED_AT_ONCE: (u64, u64) = (50_000, 8 << 20);

/// Listeners that are bound before the data is recovered: an address that is in use is found early, and clients that connect
/// meanwhile get a reply.
struct BoundListeners {
    /// For peers and native clients. Only checked here: it is bound again after recovery.
    native: SocketAddr,
    /// Likewise, so that its clients ask another node at once during recovery.
    sentinel: Option<SocketAddr>,
    resp: Vec<Bound>,
    http: Option<Bound>,
    admin: Option<Bound>,
}

impl BoundListeners {
    fn bind(setup: &NodeSetup) -> Result<BoundListeners, StartError> {
        let native = Bound::at(&setup.addr)?.local_addr;
        let at = |addr: &String| (!addr.is_empty()).then(|| Bound::at(addr)).transpose();
        let resp = setup
            .resp_addrs
            .iter()
            .map(|addr| Bound::among(addr, &setup.resp_addrs))
            .collect::<Result<_, _>>()?;
        let sentinel = setup.sentinel.as_deref().map(Bound::at).transpose()?.map(|bound| bound.local_addr);
        Ok(BoundListeners { native, sentinel, resp, http: at(&setup.http)?, admin: at(&setup.admin)? })
    }

    fn recovering(&self, name: &str, security: &Arc<Security>) -> Result<ListenerThread, StartError> {
        recovering::start(name, security, self.resp.iter(), self.http.iter().chain(&self.admin))
    }

    /// The listeners that other machines can reach.
    fn exposed(&self, node: &str) -> Vec<Exposed> {
        let all = self.resp.iter().map(|bound| ("resp_addr", bound));
        let all = all.chain(self.http.iter().map(|bound| ("http_addr", bound)));
        let all = all.chain(self.admin.iter().map(|bound| ("admin_addr", bound)));
        let all = [("addr", self.native)].into_iter().chain(all.map(|(key, bound)| (key, bound.local_addr)));
        let all = all.chain(self.sentinel.map(|addr| ("sentinel_addr", addr)));
        let exposed = all.filter(|(_, addr)| !addr.ip().to_canonical().is_loopback());
        exposed.map(|(key, addr)| Exposed { node: node.to_owned(), key, addr: addr.to_string() }).collect()
    }
}

/// Reads certificates and users, and opens the audit log.
fn security(config: &Config, setup: &NodeSetup, exposed: Vec<Exposed>) -> Result<Arc<Security>, StartError> {
    let node = OwnNode {
        name: setup.name.clone(),
        cluster: None,
        exposed,
        has_redis_listener: !setup.resp.is_empty(),
    };
    let policy = Policy::load(Arc::new(config.clone()), node, None)?;
    exposure::warn_of(&policy, &setup.data_dir);
    let counters = Arc::default();
    let audit = Audit::new(&setup.name, Arc::clone(&counters));
    audit.set_output(audit.open(config)?);
    Ok(Arc::new(Security::new(policy, audit, counters)))
}

/// What answers clients and health checks until the node serves.
struct EarlyListeners {
    /// A failure is reported later, because a problem with the data directory may explain it.
    listeners: Result<BoundListeners, StartError>,
    security: Arc<Security>,
    recovering: Option<ListenerThread>,
}

impl EarlyListeners {
    fn open(
        config: &Config,
        setup: &NodeSetup,
        attempts: &mut StartRetry,
    ) -> Result<EarlyListeners, StartError> {
        let listeners = attempts.retry(|| BoundListeners::bind(setup));
        let security =
            security(config, setup, listeners.iter().flat_map(|bound| bound.exposed(&setup.name)).collect())?;
        let recovering = listeners
            .as_ref()
            .ok()
            .map(|listeners| listeners.recovering(&setup.name, &security))
            .transpose()?;
        Ok(EarlyListeners { listeners, security, recovering })
    }
}

/// What all steps of a start need.
struct Starter<'a> {
    config: &'a Config,
    setup: NodeSetup,
    io: &'a Arc<dyn Io>,
    initial: Option<Arc<Topology>>,
    space: Arc<DiskSpace>,
}

impl Replica {
    /// [`Replica::start`] on another disk.
    pub(crate) fn start_on(
        config: &Config,
        node: &str,
        options: &StartOptions,
        io: &Arc<dyn Io>,
    ) -> Result<Replica, StartError> {
        let failure = match Replica::start_once(config, node, options, io, None) {
            Err(failure) if config.repair.refill => failure,
            result => return result,
        };
        let setup = NodeSetup::new(config, node, options)?;
        let damage = refill::damage_of(failure, &**io)?;
        let report = {
            let early = EarlyListeners::open(config, &setup, &mut StartRetry::new())?;
            let _bound = early.listeners?;
            refill::empty_directory(config, &setup, &**io, &early.security, damage)?
        };
        Replica::start_once(config, node, options, io, report)
    }

    /// `refill_report` has the addresses of the members, which a directory that was just emptied lacks.
    fn start_once(
        config: &Config,
        node: &str,
        options: &StartOptions,
        io: &Arc<dyn Io>,
        refill_report: Option<Box<SeedReport>>,
    ) -> Result<Replica, StartError> {
        let setup = NodeSetup::new(config, node, options)?;
        let mut attempts = StartRetry::new();
        let EarlyListeners { listeners, security, recovering } =
            EarlyListeners::open(config, &setup, &mut attempts)?;
        if config.cluster.protocol_max < config.protocol_max() {
            warn!(
                "protocol_max counts as {}, the oldest protocol of this release; remove it",
                config.protocol_max()
            );
        }
        older_members::check(config, &setup, &**io, &security)?;
        // A start that can't listen must not fill a new directory: the next one may have another name or cluster.
        let is_new = || matches!(disk::Identity::read(&**io, &setup.data_dir), Ok(None));
        let (Membership { cluster_name, initial, report }, listeners) =
            match join::known(config, &setup, &**io)? {
                Some(known) if listeners.is_ok() || !is_new() => (known, listeners),
                _ => listeners
                    .and_then(|bound| Ok((join::join(config, &setup, &**io, &security)?, Ok(bound))))?,
            };
        security.set_cluster(&cluster_name)?;
        let config = &mut config.clone();
        config.cluster.name = cluster_name;
        // The room for a larger value is checked when it is written.
        let limits = SpaceLimits::new(config.wal.segment_bytes.0, VALUE_BYTES_DEFAULT as u64);
        let space = Arc::new(DiskSpace::new(Arc::clone(io), &setup.data_dir, limits));
        let starter = Starter { config, setup, io, initial, space };
        let (mut opened, mut agreement) = attempts.retry(|| starter.open())?;
        // Checked only now: if this node runs already, "data directory locked" explains more than "address in use".
        let BoundListeners { native, resp, http, admin, .. } = listeners?;
        starter.warn_if_hidden(native);
        // A node that has just joined, or founds a cluster, has asked its seeds already.
        if starter.initial.is_none() || config.has_member_list() {
            let seed =
                alone::ask_others(config, (starter.setup.node, native), agreement.topology(), &security)?;
            agreement = agreement.with_seed(seed);
        }
        let (state, shards) = starter.state_and_shards(&mut opened, agreement, security, options);
        drop(recovering);
        let resp_addrs = resp.iter().map(|bound| bound.local_addr).collect();
        // If a later step fails, dropping `replica` ends its threads, which hold the lock of the data directory.
        let mut replica = Replica {
            state: Arc::clone(&state),
            addr: native,
            resp_addrs,
            options: options.clone(),
            threads: Threads::default(),
        };
        state.events.publish(&NodeEvent::Started);
        state.first_dials.more(1);
        let clients = state.first_dials.pending();
        if let Some(report) = report.or(refill_report) {
            seed::deliver(&state, report);
        }
        starter.listen(&mut replica, resp)?;
        let (commands, hints) = starter.start_threads(&mut replica, shards, opened.checkpoints)?;
        replica.serve_http(http, admin, commands)?;
        linking::wait(&state, clients)?;
        hints.wait()?;
        Ok(replica)
    }

    fn serve_http(
        &mut self,
        http: Option<Bound>,
        admin: Option<Bound>,
        commands: AdminCommands,
    ) -> Result<(), StartError> {
        let Replica { state, threads, .. } = self;
        let config = &state.settings.current();
        let node = |pauses| {
            let (peers, outbox) = Default::default();
            Arc::new(HttpNode { state: Arc::clone(state), pauses, peers, outbox })
        };
        let security = Arc::new(HttpSecurity(Arc::clone(state)));
        if let Some(bound) = http {
            let (info, limits) =
                (settings::http_info(config, &state.identity, &bound), settings::http_limits(config));
            let frontend = Frontend::new(node(true), info, &limits).with_security(security.clone());
            threads.http = Some(HttpThread::start("http", state, bound, frontend)?);
        }
        if let Some(bound) = admin {
            let (info, limits) =
                (settings::http_info(config, &state.identity, &bound), settings::admin_limits(config));
            let faults = config.admin.faults.then(|| Arc::new(NodeFaults::new(Arc::clone(state))) as _);
            let frontend = Frontend::for_admin(node(faults.is_none()), Arc::new(commands), info, &limits)
                .with_faults(faults)
                .with_security(security);
            threads.admin = Some(HttpThread::start("admin", state, bound, frontend)?);
        }
        Ok(())
    }
}

impl Starter<'_> {
    /// Recovers the data directory.
    fn open(&self) -> Result<(Opened, AgreementStart), StartError> {
        let Starter { config, setup, io, initial, space } = self;
        let reserve = Arc::clone(space);
        let (disk_id, spare_id) = (disk::new_disk_id(&***io)?, disk::new_disk_id(&***io)?);
        let wal = settings::wal(config, disk::wal_dir(&setup.data_dir));
        let options = OpenOptions {
            identity: settings::identity(config, setup.node, &setup.name),
            shards: config.shards(),
            hash_seed: config.cluster_id().0,
            wal: wal.shrink_segments().make_room(Arc::new(move || reserve.spend_reserve())),
        };
        let configured = config.configured_keyspaces();
        let first = match initial {
            Some(initial) => AgreementStart::first(setup.node, disk_id, initial, &configured),
            // Not used: the directory has a topology.
            None => FirstTopology { in_empty: Vec::new(), beside_data: Vec::new() },
        };
        let open = || {
            disk::open_lazily(
                Arc::clone(io),
                &setup.data_dir,
                options.clone(),
                Some(first.clone()),
                wall_ms(),
            )
        };
        let has_image = Manifest::read(&***io, &setup.data_dir).is_ok_and(|found| found.is_some())
            && Catalog::read(&***io, &setup.data_dir).is_ok_and(|found| found.is_none());
        let mut opened = space.with_reserve(open)?;
        if has_image {
            warn!(
                node = setup.name,
                "the data directory was converted to sorted data files, which older releases refuse: the only way \
                 back is a copy from before this start"
            );
        }
        opened.checkpoints.set_options(settings::runs(config));
        self.load_early(&mut opened)?;
        let report = &opened.report;
        info!(
            node = setup.name,
            generation = opened.generation.0,
            checkpoint = report.checkpoint,
            checkpoint_records = report.checkpoint_records,
            log_records = report.log_records,
            tail = ?report.tail,
            "recovered"
        );
        if has_no_keys(&opened.stores) && config.has_member_list() {
            let data_dir = std::path::absolute(&setup.data_dir).unwrap_or_default();
            info!(node = setup.name, data_dir = %data_dir.display(), "started without data");
        }
        let saved = opened.topology.as_deref().expect("the options have a default");
        let agreement = AgreementStart::new(
            saved,
            opened.checkpoints.log_ends().clone(),
            spare_id,
            initial.as_ref(),
            &configured,
        )
        .map_err(|source| StartError::Topology { path: disk::topology_path(&setup.data_dir), source })?;
        crate::state::topology_log::warn_if_log_is_short(&agreement);
        let agreement = agreement.keeping_copies(|spec| config.leaves_copies_open(&spec.name));
        Ok((opened, if config.has_keyspace_entries() { agreement } else { agreement.without_edits() }))
    }

    /// Loads all partitions before the node serves, if they are small, or if the last start could not load one of them.
    fn load_early(&self, opened: &mut Opened) -> Result<(), StartError> {
        let (catalog, note) = (opened.checkpoints.catalog(), self.setup.data_dir.join(LOAD_FAILED));
        let has_failed = self.io.read(&note, 0).is_ok();
        if has_failed || (catalog.records() <= LOADED_AT_ONCE.0 && catalog.bytes() <= LOADED_AT_ONCE.1) {
            opened.stores.iter_mut().try_for_each(Store::finish_fetches)?;
        }
        if has_failed {
            // If the note stays, the next start is only slower.
            let _ = self.io.remove(&note);
        }
        Ok(())
    }

    /// Such a node starts, but the others never reach it.
    fn warn_if_hidden(&self, local_addr: SocketAddr) {
        let addr = &self.setup.addr;
        if self.config.has_peers() && is_hidden(addr, local_addr.ip()) {
            warn!(
                addr,
                %local_addr,
                "this name resolves to loopback here, which other machines can't reach: set listen_host = \"0.0.0.0\" in \
                 [server], or correct /etc/hosts"
            );
        }
    }

    fn state_and_shards(
        &self,
        opened: &mut Opened,
        mut agreement: AgreementStart,
        security: Arc<Security>,
        options: &StartOptions,
    ) -> (Arc<NodeState>, Vec<Shard>) {
        let Starter { config, setup, space, .. } = self;
        let identity = NodeIdentity {
            node: setup.node,
            name: setup.name.clone(),
            cluster: config.cluster_id(),
            cluster_name: config.cluster.name.clone(),
            generation: opened.generation,
        };
        space.measure(&opened.wal, None);
        let (count, started_empty) = (opened.stores.len(), has_no_keys(&opened.stores));
        let owner = settings::identity(config, setup.node, &setup.name);
        let saved = opened.topology.clone().expect("the options have a default");
        let dir = DataDir::new(Arc::clone(self.io), &setup.data_dir, owner, saved, agreement.topology());
        agreement.protocol_max = config.protocol_max();
        let shard = |(index, store)| {
            let config = shard_config(config, &identity, index, count);
            Shard::with_agreement(config, &agreement, store, opened.clock_start)
        };
        let shards: Vec<Shard> = opened.stores.drain(..).enumerate().map(shard).collect();
        let guard = agreement.lineage_guard(identity.node, &identity.name);
        let active = shards[0].active_topology().clone();
        let mut info = NodeInfo::new(active, opened.wal.clone(), Arc::clone(space), guard, dir);
        info.started_empty = started_empty;
        info.checkpointed(opened.checkpoints.manifest());
        let state = NodeState::new(config, identity, count, info, security, options.give_back);
        state.descriptors.warn_if_fewer_than(config.resp.connections_max);
        for damage in opened.checkpoints.skipped_damage() {
            state.storage.on_damage();
            error!(%damage, "the start has skipped damaged bytes that it does not need, and no data is lost. Check the disk");
        }
        (Arc::new(state), shards)
    }

    /// Binds the native listener again, and serves it with those for Redis clients.
    fn listen(&self, replica: &mut Replica, resp: Vec<Bound>) -> Result<(), StartError> {
        let (state, native) = (&replica.state, Bound::at(&self.setup.addr)?);
        replica.addr = native.local_addr;
        let redis = self.setup.resp.iter().zip(resp).map(|(listener, bound)| {
            let settings = settings::resp(state, listener, bound.local_addr.port());
            (bound, settings)
        });
        let watch_files = reload::watch_files(Arc::clone(state));
        let sentinel = self.setup.sentinel.as_deref().map(Bound::at).transpose()?;
        replica.threads.listener =
            Some(ListenerThread::start(state, native, redis.collect(), sentinel, watch_files)?);
        Ok(())
    }

    /// Starts the threads of the disk and of the shards.
    fn start_threads(
        &self,
        replica: &mut Replica,
        shards: Vec<Shard>,
        checkpoints: Checkpoints,
    ) -> Result<(AdminCommands, HintsOpening), StartError> {
        let Replica { state, threads, .. } = replica;
        // The shards own the queues: when the last shard ends, so do these two threads.
        let (thread, hints, opening) = HintThread::start(state, self.io, &self.setup.data_dir)?;
        threads.others.push(("the hint thread", thread));
        let (topology, states) = mpsc::channel();
        let node = Arc::clone(state);
        let save = move |memory| topology::save_all(&node, &states, memory);
        threads.others.push(("the topology thread", state.spawn("topology", save)?));
        let (io, dir, erasures) = (Arc::clone(self.io), &self.setup.data_dir, &state.storage.erasures);
        let eraser = Eraser::open(io, dir, state.identity.node, state.clock.now(), erasures);
        let checkpoints =
            threads.checkpoints.insert(CheckpointThread::start(state, checkpoints, eraser)?).requests.clone();
        let driver =
            StoreDriver::new(Readers::start(state, &mut threads.others)?, checkpoints.clone(), state);
        let protocols = Arc::clone(&state.info.data_dir.protocols);
        state.follow_value_limits(&protocols);
        for (index, shard) in shards.into_iter().enumerate() {
            let (hints, topology) = (hints.clone(), topology.clone());
            let thread = ShardThread {
                index,
                state: Arc::clone(state),
                shard,
                hints,
                topology,
                protocols: Arc::clone(&protocols),
                store_driver: driver.clone(),
            };
            let pair = Arc::new(ThreadPair::new(Arc::clone(state), runtime()?));
            for (name, task) in [("shard", Some(thread.into_task())), ("standby", None)] {
                let pair = Arc::clone(&pair);
                threads.others.push((
                    "a shard",
                    state.spawn(&format!("{name}-{index}"), move |memory| pair.run(task, memory))?,
                ));
            }
        }
        Ok((AdminCommands { state: Arc::clone(state), checkpoints }, opening))
    }
}

/// Whether there is not one record: the data directory is new, emptied, or the wrong one.
fn has_no_keys(stores: &[Store]) -> bool {
    stores.iter().flat_map(Store::stats).all(|(_, totals)| totals.keys + totals.tombstones == 0)
}
