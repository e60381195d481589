//! The part of a status from which problems are detected that concern a node, a setting or a user.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// What may need attention, as one node sees it. Nodes are given by name, because some of them are no members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Conditions {
    /// The peers that are up, and have not connected to it since its start.
    pub awaited_peers: BTreeSet<String>,
    /// The nodes that are slow whenever they have the clients.
    pub overloaded_nodes: BTreeSet<String>,
    /// The nodes that are avoided because they answer pings late, each with that time.
    pub slow_ping_ms: BTreeMap<String, u64>,
    /// The nodes that are avoided because writes wait for their disks, each with that time.
    pub slow_sync_ms: BTreeMap<String, u64>,
    /// The nodes that it refuses because they are of another lineage.
    pub other_lineages: BTreeSet<String>,
    /// Those of them that have gone back to older disks.
    pub peers_gone_back: BTreeSet<String>,
    /// Those of them that have kept the newer disks, while its own side has gone back.
    pub peers_kept_newer: BTreeSet<String>,
    /// The voter because of which it refuses a topology after a restore, and the peer that has named that voter.
    pub unconfirmed_voter: Option<(String, String)>,
    /// The members that `replace_after` waits for.
    pub not_replaced: BTreeSet<String>,
    /// For each member, the keyspaces of which it has lost a last copy.
    pub lost_copies: BTreeMap<String, BTreeSet<String>>,
    /// The protocol with which it has last seen each peer.
    pub peer_protocols: BTreeMap<String, u64>,
    /// The nodes that it refuses because their protocol is below the floor, each with that protocol.
    pub refused_protocols: BTreeMap<String, u64>,
    /// The peer that allows only smaller values than it does.
    pub value_limit_peer: Option<String>,
    /// Its own setting from which its limit for values comes, if that could be higher.
    pub value_limit_setting: Option<String>,
    /// The settings that a reload could not apply.
    pub needs_restart: BTreeSet<String>,
    /// The settings in which a peer differs from it, with an entry for every node that has the setting.
    pub differing_settings: Vec<DifferingSetting>,
    /// The keyspaces that the clients of its listeners get if they name none, and that don't exist.
    pub missing_keyspaces: BTreeSet<String>,
    /// The users whose edit in its file is ignored.
    pub ignored_user_edits: BTreeSet<String>,
    /// The users that it takes from its file, although the cluster has removed or changed them.
    pub outdated_users: BTreeSet<String>,
    /// The shards that hang, each with the time since its last tick.
    pub shard_stalled_seconds: BTreeMap<usize, u64>,
    /// The directories in which it keeps its data from before a refill or a restore.
    pub replaced_data: BTreeSet<String>,
}

/// One node's value of a setting in which the nodes differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DifferingSetting {
    /// The name of the setting.
    pub setting: String,
    /// The name of the node.
    pub node: String,
    /// The value that the node has.
    pub value: ShownValue,
    /// The time since the node has loaded it.
    pub age_seconds: u64,
}

/// The value of a setting, as a client may see it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ShownValue {
    /// The value as TOML.
    Text(String),
    /// A secret. Within one status, equal secrets have the same number.
    Secret(usize),
}
