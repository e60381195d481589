//! The steps of watchers, and the stages that add them to a random plan.

use quorate_types::{Key, Level};
use serde::{Deserialize, Serialize};

use super::ordinary::{HOT_KEYS, SHORT_DEADLINE_MS};
use super::{Action, Change, ClientRequest, Fault, Plan, RequestKind, Restart, Step};
use crate::cluster::{ClusterSpec, Tuning};
use crate::cuts::Cut;
use crate::random::{Stream, pick};

/// The first id of the writes that are added for watchers.
const IDS: u64 = 9_000_000;
/// A replica counts as recovered this long after its start.
const RECOVERY_MS: u64 = 3_000;

/// What a watcher does. All but `Start` have no effect on a watcher that has not started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum WatchAction {
    /// It begins to watch, unless it has begun before.
    Start(WatchSpec),
    /// It sends no more requests, but stays connected and takes the answer to its last one.
    Pause,
    /// It closes its connection, and loses the answer to its last request.
    Disconnect,
    /// It sends requests again.
    Resume {
        /// The node that receives them.
        by: usize,
    },
}

/// What a watcher follows, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct WatchSpec {
    /// The node that receives its first request.
    pub by: usize,
    /// The keyspace's index.
    pub space: usize,
    /// The only key that it follows.
    pub key: Option<String>,
    /// Without `key`, it follows all keys that begin with this.
    pub prefix: String,
    /// Whether it begins without a listing.
    pub from_now: bool,
    /// The time between an answer and the next request.
    pub delay_ms: u64,
}

impl WatchAction {
    /// The node that it names, or why it is invalid.
    pub(super) fn check(&self, cluster: &ClusterSpec) -> Result<Option<usize>, String> {
        let spec = match self {
            WatchAction::Start(spec) => spec,
            WatchAction::Resume { by } => return Ok(Some(*by)),
            WatchAction::Pause | WatchAction::Disconnect => return Ok(None),
        };
        let prefix = Some(&spec.prefix).filter(|prefix| !prefix.is_empty());
        match (spec.key.as_ref(), prefix) {
            _ if spec.space >= cluster.keyspaces.len() => Err(format!("there is no keyspace {}", spec.space)),
            (Some(_), Some(_)) => Err("a watcher has a key or a prefix, not both".to_owned()),
            (Some(name), _) | (_, Some(name)) if Key::new(name.clone().into_bytes()).is_err() => {
                Err(format!("the key or prefix has {} bytes", name.len()))
            }
            _ => Ok(Some(spec.by)),
        }
    }
}

impl Action {
    /// Whether it declares members lost.
    pub(crate) fn gives_up_members(&self) -> bool {
        let Action::Change { what, .. } = self else { return false };
        match what {
            Change::Remove { lost, .. }
            | Change::Replace { lost, .. }
            | Change::RemoveDatacenter { lost, .. } => *lost,
            _ => matches!(what, Change::Force { .. }),
        }
    }
}

impl Plan {
    /// Whether any step is that of a watcher.
    pub(crate) fn has_watchers(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.act, Action::Watch { .. }))
    }

    /// Whether a client asks to truncate the keyspace with this index.
    pub(crate) fn truncates(&self, space: usize) -> bool {
        self.first_truncation_ms(space).is_some()
    }

    /// The time of the first step that may truncate the keyspace with this index.
    pub(crate) fn first_truncation_ms(&self, space: usize) -> Option<u64> {
        let may_truncate = |action: &Action| match action {
            Action::Serial(clients) => {
                self.serial_space() == Some(space) && clients.what.contains(&super::SerialKind::Flushes)
            }
            _ => action.request().is_some_and(|ask| ask.space == space && ask.what == RequestKind::Truncate),
        };
        self.steps.iter().find(|step| may_truncate(&step.act)).map(|step| step.at_ms)
    }

    /// Whether its only faults are cuts between data centres, and restarts or lost disks of one replica at a time.
    pub(crate) fn fails_one_replica_at_a_time(&self) -> bool {
        let mut recovered_ms = 0;
        self.faults().all(|(at_ms, fault)| match fault {
            Fault::Kill { back, .. } | Fault::CutPower { back, .. } | Fault::Wipe { back, .. } => {
                std::mem::replace(&mut recovered_ms, at_ms + back.after_ms + RECOVERY_MS) <= at_ms
            }
            _ => matches!(fault, Fault::Checkpoint { .. } | Fault::Cut { ways: Cut::Datacenter(_), .. }),
        })
    }

    /// Whether a replica may fail while another one moves, or while a cut keeps another one from refilling its disk.
    pub(crate) fn may_disturb_two_replicas(&self) -> bool {
        let count = |wanted: fn(&Fault) -> bool| self.faults().filter(|(_, fault)| wanted(fault)).count();
        let wipes = count(|fault| matches!(fault, Fault::Wipe { .. }));
        let failures = wipes + count(|fault| matches!(fault, Fault::Kill { .. } | Fault::CutPower { .. }));
        let cuts = count(|fault| matches!(fault, Fault::Cut { .. }));
        (failures > 0 && self.has_changes()) || (failures > 1 && wipes > 0 && cuts > 0)
    }
}

/// Restarts one node at a time, so that W3 applies.
pub(super) fn rolling_restart(draw: &mut Stream, plan: &mut Plan) {
    let mut at_ms = draw.below(plan.run_ms.min(5_000));
    while at_ms < plan.run_ms {
        let (node, after_ms) = (plan.random_node(draw), 50 + draw.below(1_000));
        let back = Restart { after_ms, shards: pick(draw, &[1, 2]), ..Restart::default() };
        let fault = match draw.below(3) {
            0 => Fault::Kill { node, back },
            1 => Fault::CutPower { node, back },
            _ => Fault::Wipe { node, back },
        };
        plan.add_fault(at_ms, fault);
        at_ms += after_ms + RECOVERY_MS + draw.below(plan.run_ms.div_ceil(10));
    }
}

/// Adds checkpoints, without which no cursor advances. Half of the plans also purge within seconds, so that cursors
/// become too old.
pub(super) fn checkpoints_and_purges(draw: &mut Stream, plan: &mut Plan) {
    plan.storage.checkpoint_interval_ms.get_or_insert(pick(draw, &[100, 250]));
    let tuning = &mut plan.cluster.tuning;
    if draw.one_in(2) || tuning.clock_skew_max_ms > Tuning::default().clock_skew_max_ms {
        return;
    }
    tuning.repair_interval_ms = tuning.repair_interval_ms.min((plan.run_ms / 20).max(3_000));
    tuning.clock_skew_max_ms = 100;
    tuning.purge_delay_ms = 2 * (u64::from(SHORT_DEADLINE_MS) + tuning.clock_skew_max_ms);
    for ask in plan.all_requests_mut() {
        ask.time_left_ms = ask.time_left_ms.min(SHORT_DEADLINE_MS);
    }
}

/// Adds keys that are written once and changed once, so that no later write hides a missed event.
pub(super) fn writes(draw: &mut Stream, plan: &mut Plan) {
    let level = if plan.datacenters.is_default() { Level::Quorum } else { Level::LocalQuorum };
    for number in 0..plan.run_ms.isqrt() / 3 {
        let put = |ttl_ms| RequestKind::Put { ttl_ms, bytes: 20 };
        let change = match draw.below(6) {
            0 => RequestKind::Expire { ttl_ms: pick(draw, &[100, 3_600_000]) },
            1 => put(Some(100)),
            2 => put(None),
            _ => RequestKind::Delete,
        };
        let changed_ms = draw.below(plan.run_ms);
        let requests = [(draw.below(changed_ms / 2 + 1), put(None)), (changed_ms, change)];
        for (id, (at_ms, what)) in (IDS + 2 * number..).zip(requests) {
            let ask =
                ClientRequest::new(id, plan.random_node(draw), format!("watched-{number}"), level, what);
            plan.add_request(at_ms, ClientRequest { time_left_ms: SHORT_DEADLINE_MS, ..ask });
        }
    }
}

/// Adds three to five watchers. The first keeps up; the others may be slow, pause, disconnect and resume elsewhere.
pub(super) fn watchers(draw: &mut Stream, plan: &mut Plan) {
    for watcher in 1..=3 + draw.below(3) {
        let mut spec = random_spec(draw, plan);
        let (mut by, mut at_ms) = (spec.by, draw.below(plan.run_ms.div_ceil(2)));
        spec.delay_ms = if watcher == 1 { 0 } else { pick(draw, &[0, 0, 20, 300]) };
        let mut actions = vec![(at_ms, WatchAction::Start(spec))];
        while watcher > 1 && at_ms < plan.run_ms {
            let (present_ms, absent_ms) =
                (pick(draw, &[30, 1_000, 4_000]), pick(draw, &[5, 500, 3_000, 20_000]));
            let stays_connected = draw.one_in(3);
            at_ms += 1 + draw.below(present_ms);
            actions.push((at_ms, if stays_connected { WatchAction::Pause } else { WatchAction::Disconnect }));
            at_ms += 1 + draw.below(absent_ms);
            by = if stays_connected { by } else { plan.random_node(draw) };
            actions.push((at_ms, WatchAction::Resume { by }));
        }
        for (at_ms, what) in actions.into_iter().filter(|(at_ms, _)| *at_ms < plan.run_ms) {
            plan.steps.push(Step { at_ms, act: Action::Watch { watcher, what } });
        }
    }
}

fn random_spec(draw: &mut Stream, plan: &Plan) -> WatchSpec {
    let all = WatchSpec { by: plan.random_node(draw), from_now: draw.one_in(5), ..WatchSpec::default() };
    match draw.below(8) {
        0 => WatchSpec { key: Some(format!("hot-{}", draw.below(HOT_KEYS))), ..all },
        1 => WatchSpec { key: Some("watched-1".to_owned()), ..all },
        2..5 => WatchSpec { prefix: pick(draw, &["watched-", "watched-", "unique-1"]).to_owned(), ..all },
        _ => WatchSpec { space: plan.random_keyspace(draw), ..all },
    }
}
