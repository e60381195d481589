//! The plan of a run: the cluster, the faults, and the requests of clients.
//!
//! Invariants:
//! - a plan is complete before the run begins, and does not depend on it;
//! - removing a step changes no other step;
//! - a plan in a file is all that is needed to repeat the run.

mod absences;
mod atomic;
mod backlogs;
mod bursts;
mod cache;
mod changes;
mod combinations;
mod conversions;
mod crash_points;
mod datacenters;
mod disks;
mod draw;
mod expect;
mod fault;
mod features;
mod inspections;
mod lasting;
mod legacy;
mod limits;
mod load;
mod ordered;
mod ordinary;
mod programs;
mod random_faults;
mod redis;
mod references;
mod relays;
mod returns;
mod reuse;
mod serial;
mod sessions;
mod splits;
mod storage;
mod transactions;
mod upgrades;
mod watches;

use std::time::Duration;

use quorate_node::Topology;
use quorate_types::Level;
use serde::{Deserialize, Serialize};

use crate::cluster::{Capacity, ClusterSpec, Datacenters, Membership, REPAIR_INTERVAL_MS, Storage, listed};
use crate::history::text;
pub use backlogs::Jobs;
pub use bursts::{Burst, BurstKind};
pub use cache::CacheClients;
pub use changes::Change;
pub use conversions::ConversionClients;
pub use draw::Shape;
pub use expect::{Condition, Expect};
pub use fault::{Fault, LinkConditions, Restart};
pub use features::Forced;
pub use limits::{RUN_MS_MAX, STEPS_MAX, VALUE_BYTES_MAX};
pub use load::{Grid, Load};
pub use ordered::RangeClients;
pub use programs::ListProgram;
pub(crate) use random_faults::cut as random_cut;
pub use redis::RedisClients;
pub use returns::ReturnKind;
pub use reuse::{ReuseClients, ReusedKind};
pub(crate) use serial::COMMAND_ROUND_TRIPS;
pub use serial::{SerialClients, SerialExpect, SerialKind};
pub use sessions::SessionRequest;
pub use transactions::{TransactionClients, TransactionKind};
pub use upgrades::OlderNodes;
pub use watches::{WatchAction, WatchSpec};

/// A put of a short value that does not expire.
const PUT: RequestKind = RequestKind::Put { ttl_ms: None, bytes: 0 };

/// Clients from this number on send a request only after the answer to their last one, or its timeout.
pub(crate) const FIRST_RELAY_CLIENT: u64 = 1_000;

/// A time to live that is longer than any run, and than any error of a clock.
pub(crate) const DISTANT_TTL_MS: u64 = 1 << 40;

/// Everything that decides a run: the seed, the cluster, and the steps in the order of their times.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// What the scenario shows, in one line. Empty for random plans.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// The source of the case.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub origin: String,
    /// The seed of all random decisions.
    pub seed: u64,
    /// How long there are faults and requests, virtual milliseconds.
    pub run_ms: u64,
    /// Whether all nodes are backed up and restored at the end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore: bool,
    /// How nodes come back at the end.
    pub returns: Option<ReturnKind>,
    /// The keys of all requests in its steps fall into the first so many partitions; `None`: into any.
    pub partitions: Option<u16>,
    /// Consistency levels that are run in all combinations.
    pub grid: Option<Grid>,
    /// The cluster.
    #[serde(default)]
    pub cluster: ClusterSpec,
    /// Its first members.
    #[serde(default, skip_serializing_if = "Membership::is_default")]
    pub membership: Membership,
    /// Its nodes of an older release.
    pub older: Option<OlderNodes>,
    /// Its data centres.
    #[serde(default, skip_serializing_if = "Datacenters::is_default")]
    pub datacenters: Datacenters,
    /// How its nodes use memory and disk.
    #[serde(default, skip_serializing_if = "Storage::is_default")]
    pub storage: Storage,
    /// How much its shards, disks and links can do.
    #[serde(default, skip_serializing_if = "Capacity::is_unlimited")]
    pub capacity: Capacity,
    /// Keys with given replicas.
    #[serde(default, rename = "key", skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<PlacedKey>,
    /// Random requests.
    #[serde(default, rename = "load", skip_serializing_if = "Vec::is_empty")]
    pub loads: Vec<Load>,
    /// The steps in the order of time.
    #[serde(default, rename = "step")]
    pub steps: Vec<Step>,
}

/// A key with given replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlacedKey {
    /// Its name in steps. The actual key may have a number appended.
    pub name: String,
    /// Its first replicas as node numbers, in the order of the ring.
    pub replicas: Vec<usize>,
}

/// A step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// Milliseconds since the cluster has started.
    pub at_ms: u64,
    /// What happens.
    #[serde(rename = "do")]
    pub act: Action,
}

/// What happens at a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Action {
    /// A fault.
    Fault(Fault),
    /// A client sends a request.
    Ask(ClientRequest),
    /// A client sends a request with the context of its session.
    Session(SessionRequest),
    /// An operator requests a change, and repeats that through other nodes until it is applied or refused.
    Change {
        /// The node that receives the first request.
        by: usize,
        /// The change.
        what: Change,
    },
    /// A watcher starts, pauses, disconnects or resumes.
    Watch {
        /// Its number.
        watcher: u64,
        /// What it does.
        what: WatchAction,
    },
    /// Clients send more requests than the cluster can take. It waits for the end of an earlier burst.
    Burst(Burst),
    /// Redis clients begin to send pipelines and messages.
    Redis(RedisClients),
    /// Clients begin to write more to a cache than it holds.
    Cache(CacheClients),
    /// Clients begin to use a serial keyspace.
    Serial(SerialClients),
    /// A producer begins to add jobs to the serial keyspace, and workers run them.
    Jobs(Jobs),
    /// Clients begin to use a keyspace that will become serial.
    Conversion(ConversionClients),
    /// Clients begin to send transactions to an ordinary keyspace.
    Transactions(TransactionClients),
    /// Clients begin to read ranges.
    Ranges(RangeClients),
    /// Redis clients begin to use the keyspace `reused`.
    Reuse(ReuseClients),
    /// From its next start on, the configuration of a node has an entry for the keyspace `reused`.
    Configure {
        /// The node.
        node: usize,
        /// Whether the entry calls it serial.
        serial: bool,
    },
    /// The request with this id is sent a second time.
    Again(u64),
    /// Waits until a condition holds. All later steps are delayed by that time.
    Until {
        /// The condition.
        wanted: Condition,
        /// After this long it is a violation.
        within_ms: u64,
    },
    /// A condition must hold for some time. All later steps are delayed by that time.
    Throughout {
        /// The condition.
        wanted: Condition,
        /// How long.
        for_ms: u64,
    },
    /// A text that is printed.
    Say(String),
}

impl Action {
    /// Whether it is a fault that may delay or fail requests. A checkpoint must not.
    pub(crate) fn is_disturbance(&self) -> bool {
        matches!(self, Action::Fault(fault) if !matches!(fault, Fault::Checkpoint { .. }))
    }

    /// Its request, with or without a session, to be changed.
    fn request_mut(&mut self) -> Option<&mut ClientRequest> {
        match self {
            Action::Ask(ask) | Action::Session(SessionRequest { ask, .. }) => Some(ask),
            _ => None,
        }
    }

    /// The request of a client, with or without a session.
    pub(crate) fn request(&self) -> Option<&ClientRequest> {
        match self {
            Action::Ask(ask) | Action::Session(SessionRequest { ask, .. }) => Some(ask),
            _ => None,
        }
    }
}

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClientRequest {
    /// Its unique id. The value that it writes contains it.
    pub id: u64,
    /// The client. From 1000 on, it waits for the answer to its last request before it sends this one.
    #[serde(default)]
    pub client: u64,
    /// The node that receives the request.
    pub by: usize,
    /// The keyspace's index.
    #[serde(default)]
    pub space: usize,
    /// The key.
    pub key: String,
    /// The consistency level.
    #[serde(with = "text")]
    pub level: Level,
    /// The timeout.
    #[serde(default = "default_timeout_ms")]
    pub time_left_ms: u32,
    /// The operation.
    pub what: RequestKind,
    /// The node that receives a retry, with the same version, if the outcome of a write is indeterminate.
    pub retry_by: Option<usize>,
    /// The expected answer; `None`: only the checker's invariants apply.
    pub expect: Option<Expect>,
}

impl ClientRequest {
    /// A request with defaults for everything else.
    pub(crate) fn new(id: u64, by: usize, key: String, level: Level, what: RequestKind) -> ClientRequest {
        let (client, space, time_left_ms) = (0, 0, default_timeout_ms());
        ClientRequest { id, client, by, space, key, level, time_left_ms, what, retry_by: None, expect: None }
    }
}

/// The operation of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RequestKind {
    /// Write a value.
    Put {
        /// The time to live; `None`: it does not expire.
        ttl_ms: Option<u64>,
        /// The approximate size of the value.
        #[serde(default)]
        bytes: usize,
    },
    /// Write a value, and keep the expiry of the key.
    PutKeepingExpiry {
        /// The approximate size of the value.
        #[serde(default)]
        bytes: usize,
    },
    /// Change only the expiry.
    Expire {
        /// The new time to live.
        ttl_ms: u64,
    },
    /// Delete the key.
    Delete,
    /// Read the key.
    Get,
    /// Read the first page of its partition.
    Page {
        /// The largest number of entries.
        #[serde(default = "default_page_limit")]
        limit: u32,
    },
    /// Ask for the copy of each replica.
    Explain,
    /// Truncate its keyspace.
    Truncate,
    /// Write a value if the key has none.
    Create,
    /// Write a value if the key has one.
    Update,
    /// Write a value if the key has the version that a client last saw.
    Swap,
    /// Delete the key if it has a value.
    DeleteIfExists,
    /// Add a number.
    Increment,
    /// Run a program on a list.
    Program(ListProgram),
}

impl RequestKind {
    /// Whether it changes only the expiry, so that the value may expire within a run. A history can't express that.
    pub(crate) fn may_expire_value(&self) -> bool {
        matches!(self, Self::Expire { ttl_ms } if *ttl_ms < DISTANT_TTL_MS)
    }

    /// Whether it reads and writes in one step.
    pub fn is_atomic(&self) -> bool {
        matches!(
            self,
            Self::Create
                | Self::Update
                | Self::Swap
                | Self::DeleteIfExists
                | Self::Increment
                | Self::Program(_)
        )
    }
}

/// Why a plan is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlanInvalid {
    /// Invalid TOML or an unknown field.
    #[error("not a plan: {0}")]
    Syntax(String),
    /// An impossible cluster.
    #[error("invalid cluster: {0}")]
    Cluster(String),
    /// A number out of its bounds.
    #[error("{what} = {is} is not within {least} to {most}")]
    Limit {
        /// Its path in the plan.
        what: String,
        /// Its value.
        is: i128,
        /// The smallest allowed value.
        least: i128,
        /// The largest allowed value.
        most: i128,
    },
    /// An invalid load.
    #[error("load {place}: {what}")]
    Load {
        /// Its number, from 1.
        place: usize,
        /// What is wrong.
        what: String,
    },
    /// A step that names something unknown.
    #[error("step {place} (at {at_ms} ms): {what}")]
    Step {
        /// Its number, from 1.
        place: usize,
        /// Its time.
        at_ms: u64,
        /// What is wrong.
        what: String,
    },
}

impl Plan {
    /// Parses the text of a plan file.
    ///
    /// # Errors
    /// What is wrong, and where.
    pub fn parse(text: &str) -> Result<Plan, PlanInvalid> {
        let (mut plan, older) = legacy::parse(text).map_err(|mut error| {
            error.set_input(Some(text));
            PlanInvalid::Syntax(error.to_string())
        })?;
        older.apply(&mut plan).map_err(PlanInvalid::Cluster)?;
        plan.check_limits()?;
        plan.check()?;
        plan.check_programs()?;
        Ok(plan)
    }

    /// The plan as the text of a file.
    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("numbers, words and tables")
    }

    /// The topology that its cluster starts with.
    pub(crate) fn first_topology(&self) -> Result<Topology, PlanInvalid> {
        listed(self.seed, &self.cluster, self.membership, &self.datacenters).map_err(PlanInvalid::Cluster)
    }

    /// The faults, with their times.
    pub fn faults(&self) -> impl Iterator<Item = (u64, &Fault)> {
        self.steps.iter().filter_map(|step| match &step.act {
            Action::Fault(fault) => Some((step.at_ms, fault)),
            _ => None,
        })
    }

    /// Whether it has a fault after which a replica may lose data or refuse writes.
    pub(crate) fn may_lose_state(&self) -> bool {
        self.faults().any(|(_, fault)| fault.may_lose_state())
    }

    fn random_keyspace(&self, draw: &mut crate::random::Stream) -> usize {
        draw.below(self.cluster.keyspaces.len() as u64) as usize
    }

    fn add_request(&mut self, at_ms: u64, request: ClientRequest) {
        self.steps.push(Step { at_ms, act: Action::Ask(request) });
    }

    /// The clients' requests.
    pub fn requests(&self) -> impl Iterator<Item = &ClientRequest> {
        self.steps.iter().filter_map(|step| if let Action::Ask(ask) = &step.act { Some(ask) } else { None })
    }

    /// The requests of all steps, including those of sessions, to be changed.
    fn all_requests_mut(&mut self) -> impl Iterator<Item = &mut ClientRequest> {
        self.steps.iter_mut().filter_map(|step| step.act.request_mut())
    }

    /// Whether the keyspace with this index is an ordinary one throughout the run.
    pub(crate) fn stays_ordinary(&self, space: usize) -> bool {
        self.cluster.keyspaces[space].kind.is_ordinary() && !self.converts(space)
    }

    /// Whether anti-entropy runs within the time of a run.
    pub(crate) fn has_repair(&self) -> bool {
        self.cluster.tuning.repair_interval_ms != REPAIR_INTERVAL_MS
    }

    /// Whether hints alone must make all copies equal: no process stops, no disk fails, no copy moves and no hint expires.
    ///
    /// docs/consistency.md: "if it was away for less than `hint_window`"
    /// docs/configs/all-settings.toml: "Further hints are dropped."
    /// docs/internals/resources.md: "It deletes the remaining hints, whose writes arrive by repair."
    pub fn converges_by_hints(&self) -> bool {
        let tuning = &self.cluster.tuning;
        let expires_hints = |fault: &Fault| fault.clock_error_ms(self.run_ms) > tuning.hint_window_ms / 3;
        let may_drop_far_hints = !self.datacenters.is_default()
            && tuning.hints_pending_max < 100
            && tuning.link_outstanding_bytes_max < 100_000;
        tuning.hint_bytes_per_target_max > 100_000
            && !may_drop_far_hints
            && !self.has_changes()
            && !self.has_bursts()
            && !self.has_cache()
            && self.storage.erasure_interval_ms.is_none()
            && self.serial_space().is_none()
            && self.transaction_clients().is_none()
            && !self.requests().any(|request| request.what.is_atomic())
            && self.run_ms * 2 < tuning.hint_window_ms
            && !self.faults().any(|(_, fault)| fault.may_lose_state() || expires_hints(fault))
    }

    /// Whether it is a written scenario. Then the run sends no other requests until the end.
    pub fn is_scenario(&self) -> bool {
        !self.about.is_empty()
    }

    /// How long there are faults and requests.
    pub fn run_time(&self) -> Duration {
        Duration::from_millis(self.run_ms)
    }
}

fn default_page_limit() -> u32 {
    8
}

fn default_timeout_ms() -> u32 {
    2_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[all_tests::only("long")]
    #[test]
    fn a_plan_is_the_same_after_it_was_written_to_a_file_and_read() {
        for seed in 0..60 {
            let plan = Plan::draw(seed, Shape::default());
            assert_eq!(Plan::parse(&plan.to_toml()).unwrap(), plan, "seed {seed}");
        }
    }

    #[test]
    fn a_seed_gives_one_plan_and_the_kinds_of_fault_differ_between_seeds() {
        let kinds = |seed| -> std::collections::BTreeSet<&str> {
            Plan::draw(seed, Shape::default()).faults().map(|(_, fault)| fault.name()).collect()
        };
        assert_eq!(Plan::draw(7, Shape::default()), Plan::draw(7, Shape::default()));
        let all: std::collections::BTreeSet<_> =
            (0..).map(kinds).filter(|it| !it.is_empty()).take(40).collect();
        assert!(all.len() > 30, "swarm: {} different sets of kinds", all.len());
    }

    #[test]
    fn a_name_that_nothing_is_counted_under_is_refused_with_those_that_are_like_it() {
        let refused = |wanted: &str| {
            let step =
                format!("at_ms = 5\ndo = {{ until = {{ wanted = {{ {wanted} }}, within_ms = 0 }} }}\n");
            Plan::parse(&format!("seed = 1\nrun_ms = 100\n[[step]]\n{step}"))
                .map_err(|error| error.to_string())
        };
        assert_eq!(
            refused("counter = { name = \"repair_writez\", most = 0 }").unwrap_err(),
            "step 1 (at 5 ms): no counter is called \"repair_writez\"; near it: repair_writes, repair_acks, repairs_blocking"
        );
        assert_eq!(
            refused("happened = { name = \"xyz\", least = 1 }").unwrap_err(),
            "step 1 (at 5 ms): no event is called \"xyz\"; `kvctl sim run` lists those that are not 0 \
             as \"happened\""
        );
        assert!(refused("counter = { name = \"messages of a former life\" }").is_ok());
        assert!(refused("happened = { name = \"torn tail cut\", least = 1 }").is_ok());
    }

    #[test]
    fn what_is_no_toml_or_no_plan_is_refused_with_its_place() {
        for (text, place, wrong) in [
            ("seed = 1\nrun_ms = 10 s\n", "line 2, column 10", "must be quoted"),
            ("seed: 1\n", "line 1, column 7", "expected `=`"),
            ("seed = 1\n[step]\nat_ms = 1\n[step]\n", "line 4, column 2", "duplicate key"),
            ("seed = 1\nrun_ms = 1\n[cluster]\nnodse = 3\n", "line 4, column 1", "unknown field `nodse`"),
        ] {
            let error = Plan::parse(text).unwrap_err().to_string();
            assert!(
                error.starts_with("not a plan: ") && error.contains(place) && error.contains(wrong),
                "{error}"
            );
        }
    }

    #[test]
    fn a_plan_with_a_node_that_is_not_there_is_refused_with_its_step() {
        let text =
            "seed = 1\nrun_ms = 100\n[[step]]\nat_ms = 5\ndo = { fault = { checkpoint = { node = 9 } } }\n";
        let error = Plan::parse(text).unwrap_err();
        assert_eq!(error.to_string(), "step 1 (at 5 ms): there is no node 9");
    }
}
