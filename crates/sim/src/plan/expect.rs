//! What a scenario expects: answers, and conditions of the cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Fault;
use crate::cluster::counter_names;
use crate::sometimes::{
    OF_BURSTS, OF_CONVERSIONS, OF_JOBS, OF_RANGES, OF_REDIS, OF_TRANSACTIONS, OF_WATCHERS,
};

/// The expected answer to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Expect {
    /// Written.
    Written,
    /// Found, with the value of the put with this id.
    Sees(u64),
    /// Not found.
    NotFound,
    /// Deleted.
    Deleted,
    /// Unavailable: too few replicas are alive, and nothing was sent.
    Unavailable,
    /// Rejected: not applied, and never will be.
    Rejected,
    /// Indeterminate: it may be applied or not.
    Indeterminate,
    /// Nothing was written, because the condition was false.
    Unmet,
    /// Any error.
    Fails,
}

/// A condition of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Condition {
    /// All nodes together have this many hints.
    Hints(u64),
    /// A node has this many hints, for one target or for all.
    HintsAt {
        /// The node.
        node: usize,
        /// The target; `None`: all.
        #[serde(default, rename = "for")]
        target: Option<usize>,
        /// The number.
        count: u64,
    },
    /// A counter of a node since its start is within bounds.
    Counter {
        /// The node; `None`: the sum over all running nodes.
        #[serde(default)]
        node: Option<usize>,
        /// The counter, as `kvctl status` names it.
        name: String,
        /// The smallest value.
        #[serde(default)]
        least: u64,
        /// The largest value.
        #[serde(default = "unlimited")]
        most: u64,
    },
    /// A fault, or a consequence of one, happened this often so far.
    Happened {
        /// Its name in reports.
        name: String,
        /// The smallest value.
        least: u64,
    },
    /// This many running replicas of a key have the value of a put.
    Copies {
        /// The key.
        key: String,
        /// The id of the put.
        of: u64,
        /// The number.
        count: usize,
    },
    /// This many running replicas of a key have a tombstone.
    Tombstones {
        /// The key.
        key: String,
        /// The number.
        count: usize,
    },
    /// All nodes run and all copies are equal.
    Equal,
    /// A node runs.
    Up(usize),
    /// Exactly these nodes are on the ring, every copy is where it belongs, and all running nodes know that.
    Members(Vec<usize>),
    /// Nodes 1, 2… have these percentages of the copies of the first keyspace, give or take two.
    Shares(Vec<usize>),
    /// A key has these replicas.
    Replicas {
        /// The key.
        key: String,
        /// The replicas.
        nodes: Vec<usize>,
    },
    /// Every other running node suspects exactly these members.
    Suspected(Vec<usize>),
    /// Exactly these members are set aside, or have not finished their return.
    SetAside(Vec<usize>),
    /// No running node that is not set aside has a record that has been dead for so long, in the keyspaces that a majority may purge.
    Purged {
        /// The time since its deletion or expiry.
        dead_for_ms: u64,
    },
    /// A watcher has caught up.
    Synced {
        /// Its number.
        watcher: u64,
        /// How many keys it has.
        keys: usize,
        /// How often it was reset so far.
        #[serde(default)]
        resets: u64,
    },
    /// The largest lag that a running node reports for a data centre is within bounds.
    Lag {
        /// The data centre.
        datacenter: String,
        /// The smallest value.
        #[serde(default)]
        least_ms: u64,
        /// The largest value.
        #[serde(default = "unlimited")]
        most_ms: u64,
    },
}

impl Condition {
    /// The nodes that it names.
    pub(crate) fn nodes(&self) -> Vec<usize> {
        match self {
            Condition::Up(node) => vec![*node],
            Condition::HintsAt { node, target, .. } => [*node].into_iter().chain(*target).collect(),
            Condition::Counter { node, .. } => node.iter().copied().collect(),
            Condition::Members(nodes)
            | Condition::Replicas { nodes, .. }
            | Condition::Suspected(nodes)
            | Condition::SetAside(nodes) => nodes.clone(),
            Condition::Shares(shares) => vec![shares.len()],
            Condition::Hints(_)
            | Condition::Happened { .. }
            | Condition::Copies { .. }
            | Condition::Tombstones { .. }
            | Condition::Lag { .. }
            | Condition::Purged { .. }
            | Condition::Synced { .. }
            | Condition::Equal => Vec::new(),
        }
    }

    /// An error text if it has an unknown name, with similar known names.
    pub(super) fn unknown_name(&self) -> Option<String> {
        match self {
            Condition::Counter { name, .. } => unknown("counter", name, &counter_names().collect::<Vec<_>>()),
            Condition::Happened { name, .. } => {
                let of_clients =
                    [OF_WATCHERS, OF_BURSTS, OF_REDIS, OF_JOBS, OF_CONVERSIONS, OF_RANGES, OF_TRANSACTIONS];
                unknown("event", name, &[Fault::NAMES, CONSEQUENCES, &of_clients.concat()].concat())
            }
            _ => None,
        }
    }
}

/// Consequences of faults that a run counts.
const CONSEQUENCES: &[&str] = &[
    "value lost",
    "partition not loaded",
    "answer of a member that was given up",
    "member given up by replace_after",
    "change applied",
    "change refused",
    "checkpoint recovered",
    "copies moved",
    "crashed at a point",
    "last disk of an epoch spared",
    "second incomplete disk spared",
    "number of shards changed",
    "recovery interrupted",
    "request sent twice",
    "restarted",
    "rot refused, disk wiped",
    "sent again with its version",
    "tail lost with a bad disk",
    "torn hint log cut",
    "torn tail cut",
];

fn unknown(kind: &str, name: &str, known: &[&str]) -> Option<String> {
    /// Names below this similarity are not suggested.
    const SIMILARITY_MIN: f64 = 0.8;
    if known.contains(&name) {
        return None;
    }
    let mut near: Vec<_> = known.iter().map(|known| (strsim::jaro_winkler(name, known), *known)).collect();
    near.retain(|(similarity, _)| *similarity >= SIMILARITY_MIN);
    near.sort_by(|a, b| b.0.total_cmp(&a.0));
    let near: Vec<&str> = near.iter().map(|(_, known)| *known).take(4).collect();
    let near = match near.as_slice() {
        [] => "; `kvctl sim run` lists those that are not 0 as \"happened\"".to_owned(),
        near => format!("; near it: {}", near.join(", ")),
    };
    Some(format!("no {kind} is called {name:?}{near}"))
}

fn unlimited() -> u64 {
    u64::MAX
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expect::Written => f.write_str("written"),
            Expect::Sees(id) => write!(f, "the value of #{id}"),
            Expect::NotFound => f.write_str("not found"),
            Expect::Deleted => f.write_str("deleted"),
            Expect::Unavailable => f.write_str("unavailable, with nothing sent"),
            Expect::Rejected => f.write_str("rejected"),
            Expect::Indeterminate => f.write_str("indeterminate"),
            Expect::Unmet => f.write_str("a false condition"),
            Expect::Fails => f.write_str("a typed failure"),
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Condition::Hints(count) => write!(f, "{count} hints are kept"),
            Condition::HintsAt { node, target: None, count } => write!(f, "n{node} keeps {count} hints"),
            Condition::HintsAt { node, target: Some(target), count } => {
                write!(f, "n{node} keeps {count} hints for n{target}")
            }
            Condition::Counter { node, name, least, most } => {
                let whose = node.map_or_else(|| "the nodes".to_owned(), |node| format!("n{node}"));
                match (*least, *most) {
                    (least, u64::MAX) => write!(f, "{whose} counted {name} at least {least} times"),
                    (0, most) => write!(f, "{whose} counted {name} at most {most} times"),
                    (least, most) => write!(f, "{whose} counted {name} {least} to {most} times"),
                }
            }
            Condition::Happened { name, least } => write!(f, "{name}: {least} at least"),
            Condition::Copies { key, of, count } => {
                write!(f, "{count} replicas of {key} hold the value of #{of}")
            }
            Condition::Tombstones { key, count } => write!(f, "{count} replicas of {key} hold a tombstone"),
            Condition::Lag { datacenter, least_ms, most_ms: u64::MAX } => {
                write!(f, "the lag of {datacenter} is at least {least_ms} ms")
            }
            Condition::Lag { datacenter, least_ms, most_ms } => {
                write!(f, "the lag of {datacenter} is {least_ms} to {most_ms} ms")
            }
            Condition::Synced { watcher, keys, resets } => {
                write!(f, "watcher {watcher} is synced, with {keys} keys after {resets} resets")
            }
            Condition::SetAside(nodes) => write!(f, "the members {nodes:?} are set aside"),
            Condition::Purged { dead_for_ms } => {
                write!(f, "all that has been dead for {dead_for_ms} ms is purged")
            }
            Condition::Equal => f.write_str("all copies are equal"),
            Condition::Up(node) => write!(f, "n{node} is up"),
            Condition::Members(nodes) => write!(f, "the members are {nodes:?}, and nothing moves"),
            Condition::Shares(shares) => write!(f, "the nodes have {shares:?} percent of the copies"),
            Condition::Replicas { key, nodes } => write!(f, "the replicas of {key} are {nodes:?}"),
            Condition::Suspected(nodes) => write!(f, "all other nodes suspect {nodes:?}"),
        }
    }
}
