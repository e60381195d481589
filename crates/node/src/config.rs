//! The settings and limits of a shard.
//!
//! Each limit has one name, one default and one message. Limits are per shard: the driver divides those that are set per node.

use std::time::Duration;

use quorate_antientropy::RepairConfig;
use quorate_coordinator::CoordinatorConfig;
use quorate_types::limits::{VALUE_BYTES_DEFAULT, VALUE_BYTES_MAX};
use quorate_types::{Generation, NodeId};
use quorate_wire::Endpoints;

/// The settings of one shard.
#[derive(Clone, Debug)]
pub struct ShardConfig {
    /// The node that the shard belongs to.
    pub node: NodeId,
    /// The incarnation of its process.
    pub generation: Generation,
    /// The shard's number, below `shards`.
    pub shard: usize,
    /// The number of shards of the node.
    pub shards: usize,
    /// Keyspaces, levels, and how requests are coordinated.
    pub coordinator: CoordinatorConfig,
    /// Settings of the clock that issues timestamps.
    pub clock: ClockConfig,
    /// Limits.
    pub limits: ShardLimits,
    /// When a peer counts as alive.
    pub liveness: LivenessConfig,
    /// How hints are delivered.
    pub handoff: HandoffConfig,
    /// How copies are compared, pulled and purged. `purge_delay` applies to keyspaces with one replica too.
    pub repair: RepairConfig,
    /// Gossip, and how copies move.
    pub membership: MembershipConfig,
    /// The limits on watches.
    pub watches: WatchLimits,
    /// Whether the log syncs a record before it reports it as durable. If not, a restart may undo writes that were read.
    pub syncs_every_write: bool,
    /// `wal.sync_atomic`: whether votes and the writes of serial keyspaces are synced under every policy, even on a single node.
    pub syncs_atomic: bool,
}

impl ShardConfig {
    /// The coordinator's settings, with those that follow from others.
    pub(crate) fn for_coordinator(&self) -> CoordinatorConfig {
        let (value_bytes_max, repeat_within) =
            (self.limits.client_value_bytes_max(), self.repair.purge_delay / 3);
        CoordinatorConfig { value_bytes_max, repeat_within, ..self.coordinator.clone() }
    }

    /// Takes the settings of `new` that may change while the shard runs.
    ///
    /// They only decide when work is refused, given up or done in the background. The others stay, because purges, retries, the
    /// clock or the peers rely on them.
    pub(crate) fn set_limits(&mut self, new: &ShardConfig) {
        self.coordinator.set_limits(&new.coordinator);
        self.limits.peer_requests_max = new.limits.peer_requests_max;
        self.limits.hints_pending_max = new.limits.hints_pending_max;
        self.limits.serial_time_max = new.limits.serial_time_max;
        self.liveness.silent_after = new.liveness.silent_after;
        self.handoff.window = new.handoff.window;
        self.handoff.page_bytes_max = new.handoff.page_bytes_max;
        self.repair.interval = new.repair.interval;
        self.repair.bytes_per_second = new.repair.bytes_per_second;
        self.membership.replace_after = new.membership.replace_after;
        self.membership.replace_from_minority = new.membership.replace_from_minority;
        self.membership.set_aside = new.membership.set_aside;
        self.watches = new.watches;
    }

    /// The settings of shard `shard` of `shards` with every default.
    pub fn new(coordinator: CoordinatorConfig, generation: Generation, shard: usize, shards: usize) -> Self {
        ShardConfig {
            node: coordinator.node,
            generation,
            shard,
            shards,
            coordinator,
            clock: ClockConfig::default(),
            limits: ShardLimits::default(),
            liveness: LivenessConfig::default(),
            handoff: HandoffConfig::default(),
            repair: RepairConfig::default(),
            membership: MembershipConfig::default(),
            watches: WatchLimits::default(),
            syncs_every_write: true,
            syncs_atomic: true,
        }
    }
}

/// Settings of the clock that issues timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockConfig {
    /// `clock_skew_max`: a new write whose timestamp is further ahead of our wall clock is refused.
    pub skew_max: Duration,
    /// `clock_skew_warn`: timestamps further ahead than this are counted.
    pub skew_warn: Duration,
    /// `clock_ahead`: how far ahead of the clock a ceiling is logged.
    pub ahead: Duration,
    /// After this long without a write no ceiling is logged, so that an idle node does not sync; the next write waits
    /// for one more sync.
    pub idle_after: Duration,
}

impl ClockConfig {
    /// Makes the clock idle before the ceiling of a lone write is renewed, which is due after half of `ahead`. Otherwise each shard
    /// syncs that often between rare writes.
    #[must_use]
    pub fn with_early_idling(self) -> ClockConfig {
        ClockConfig { idle_after: self.ahead * 2 / 5, ..self }
    }
}

impl Default for ClockConfig {
    fn default() -> Self {
        ClockConfig {
            skew_max: Duration::from_secs(5),
            skew_warn: Duration::from_millis(500),
            ahead: Duration::from_secs(1),
            idle_after: Duration::from_secs(10),
        }
    }
}

/// Limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardLimits {
    /// `value_bytes_max`: larger values are refused.
    pub value_bytes_max: u32,
    /// The limit on the values of this shard's own clients, if another member allows less than `value_bytes_max`.
    pub members_value_bytes_max: u32,
    /// The largest value that fits into the log. `sibling_bytes_max` is this divided by `n` + 1.
    pub record_bytes_max: usize,
    /// `peer_requests_max`: peers' writes that wait for the log.
    pub peer_requests_max: usize,
    /// `peer_bytes_max`: bytes of their keys and values.
    pub peer_bytes_max: usize,
    /// `link_outstanding_bytes_max`: keys and values sent on one link and not yet acknowledged; beyond it the peer
    /// counts as overloaded.
    pub link_outstanding_bytes_max: usize,
    /// `link_outstanding_batches_max`: the same limit in batches. At most 2,048, as the receiver remembers twice as many.
    pub link_outstanding_batches_max: usize,
    /// `hints_pending_max`: hints that wait for the disk; then new writes are refused.
    pub hints_pending_max: u64,
    /// `clock_parked_max`: writes that wait for a clock ceiling; then new ones are refused.
    pub clock_parked_max: usize,
    /// `session_numbers`: how many request numbers a session remembers.
    pub session_numbers: usize,
    /// `session_slots_max`: request numbers remembered over all sessions (about 80 bytes each); above it the session
    /// that was idle longest is forgotten.
    pub session_slots_max: usize,
    /// `session_grace`: how long a session is remembered after its connection closed.
    pub session_grace: Duration,
    /// `serial_page_bytes`: the size of the pages of large collections and streams in serial keyspaces.
    pub serial_page_bytes: usize,
    /// `serial_work_bytes_max`: the memory that the node lends to one large run at a time. It also bounds a request.
    pub serial_work_bytes_max: usize,
    /// `serial_time_max`: the processor time of a large run, over all its attempts.
    pub serial_time_max: Duration,
    /// The size of the cache of each runner that has requests.
    pub serial_cache_bytes_max: usize,
    /// The size of the pieces in which a large reply travels from a runner to a sender.
    pub serial_piece_bytes: usize,
}

impl ShardLimits {
    /// The largest value that a client of this shard may write.
    pub(crate) fn client_value_bytes_max(&self) -> u32 {
        self.value_bytes_max.min(self.members_value_bytes_max)
    }
}

impl Default for ShardLimits {
    fn default() -> Self {
        ShardLimits {
            value_bytes_max: VALUE_BYTES_DEFAULT as u32,
            members_value_bytes_max: u32::MAX,
            record_bytes_max: VALUE_BYTES_MAX,
            peer_requests_max: 65_536,
            peer_bytes_max: 256 << 20,
            link_outstanding_bytes_max: 64 << 20,
            link_outstanding_batches_max: 2_048,
            hints_pending_max: 131_072,
            clock_parked_max: 4_096,
            session_numbers: 1_024,
            session_slots_max: 1 << 18,
            session_grace: Duration::from_mins(1),
            serial_page_bytes: 1_024,
            serial_work_bytes_max: 256 << 20,
            serial_time_max: Duration::from_secs(10),
            serial_cache_bytes_max: 8 << 20,
            serial_piece_bytes: 256 << 10,
        }
    }
}

/// The limits on the watches that a shard serves, and on the changed keys that it collects for the watches of all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchLimits {
    /// The most watches of a prefix that it serves.
    pub watch_prefixes_max: usize,
    /// The most watches of one key that it serves.
    pub watch_keys_max: usize,
    /// The most bytes that it buffers for one watch.
    pub watch_bytes_max: usize,
    /// The most bytes that it buffers for all watches.
    pub watches_bytes_max: usize,
    /// A watch without a request is forgotten after this time, or later if its watcher has just got many events.
    pub watch_idle: Duration,
    /// The most bytes of changed keys that it collects for one watch. Beyond that, it finds them in the store when it is asked.
    pub watch_set_bytes_max: usize,
    /// The same limit for all watches together.
    pub watch_sets_bytes_max: usize,
    /// The most memory for the filters and requests of the watches that ask it for changed keys.
    pub watch_streams_bytes_max: usize,
}

impl Default for WatchLimits {
    fn default() -> Self {
        WatchLimits {
            watch_prefixes_max: 1_024,
            watch_keys_max: 65_536,
            watch_bytes_max: 1 << 20,
            watches_bytes_max: 64 << 20,
            watch_idle: Duration::from_secs(30),
            watch_set_bytes_max: 256 << 10,
            watch_sets_bytes_max: 64 << 20,
            watch_streams_bytes_max: 256 << 20,
        }
    }
}

/// When a peer counts as alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LivenessConfig {
    /// `ping_every`: the time between two pings to a near peer.
    pub ping_every: Duration,
    /// `silent_after`: a peer that sent nothing for this long on any link is down.
    pub silent_after: Duration,
    /// `close_after`: a link that was silent for this long is closed and dialled again.
    pub close_after: Duration,
}

impl Default for LivenessConfig {
    fn default() -> Self {
        LivenessConfig {
            ping_every: Duration::from_millis(250),
            silent_after: Duration::from_secs(2),
            close_after: Duration::from_secs(10),
        }
    }
}

/// Gossip, and how copies move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MembershipConfig {
    /// The addresses that this node reports to the others.
    pub endpoints: Endpoints,
    /// `gossip_every`: the time between two heartbeats.
    pub gossip_every: Duration,
    /// `replace_after`: the copies of a member that a majority has not heard of for this long are made again elsewhere.
    pub replace_after: Option<Duration>,
    /// `replace_from_minority`: whether that also applies to members that are a majority of some replicas.
    pub replace_from_minority: bool,
    /// When the other replicas go on purging without a member.
    pub set_aside: SetAsideConfig,
    /// Moves to a member that is down for this long are cancelled: until then, ALL needs it.
    pub cancel_after: Duration,
    /// The partitions that move to this node at a time.
    pub moves_max: usize,
    /// Moves to this node pause when it can write no more than this until its disk is full.
    pub disk_margin_bytes: u64,
}

impl Default for MembershipConfig {
    fn default() -> Self {
        MembershipConfig {
            endpoints: Endpoints::default(),
            gossip_every: Duration::from_millis(500),
            replace_after: None,
            replace_from_minority: false,
            set_aside: SetAsideConfig::default(),
            cancel_after: Duration::from_secs(3),
            moves_max: 256,
            disk_margin_bytes: 0,
        }
    }
}

/// When a node proposes to set a silent member aside. The shares are of the memory for keys that live keys leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SetAsideConfig {
    /// `set_aside_after`: how long the member must have been silent. `None` forbids it.
    pub after: Option<Duration>,
    /// The share that the deleted and expired keys which wait for it must take then.
    pub dead_percent: u64,
    /// From this share on, a silence of `purge_delay` is enough.
    pub urgent_dead_percent: u64,
}

impl Default for SetAsideConfig {
    fn default() -> Self {
        SetAsideConfig { after: Some(Duration::from_mins(10)), dead_percent: 25, urgent_dead_percent: 33 }
    }
}

/// How hints are delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandoffConfig {
    /// `hint_window`: hints are stored for a target until its oldest one is this old, and delivered until they are
    /// this old themselves.
    pub window: Duration,
    /// `hint_page_bytes_max`: most bytes of a page of hints. A long link has several pages in flight.
    pub page_bytes_max: u32,
    /// `hint_page_bytes_min`: the smallest page after timeouts.
    pub page_bytes_min: u32,
    /// `hint_rate_bytes`: bytes of hints per second that one target gets from all nodes together.
    pub rate_bytes: u64,
    /// `hint_wait`: how long to wait for an acknowledgement.
    pub wait: Duration,
    /// The first delay after a page that was not acknowledged; doubled each time.
    pub backoff_min: Duration,
    /// The longest such delay.
    pub backoff_max: Duration,
    /// Each node starts this much later than the one before it on the ring, so that they don't all start at once.
    pub stagger: Duration,
}

impl Default for HandoffConfig {
    fn default() -> Self {
        HandoffConfig {
            window: Duration::from_hours(3),
            page_bytes_max: 1 << 20,
            page_bytes_min: 16 << 10,
            rate_bytes: 32 << 20,
            wait: Duration::from_secs(5),
            backoff_min: Duration::from_millis(250),
            backoff_max: Duration::from_secs(10),
            stagger: Duration::from_millis(20),
        }
    }
}
