//! The arguments of `topology`, `keyspace`, `upgrade` and `gossip`.

use clap::{Args, Subcommand};

use super::keyspace_flags::KeyspaceFlags;

/// `topology`
#[derive(Args, Debug)]
pub struct Topology {
    #[command(subcommand)]
    pub verb: Option<TopologyVerb>,
    #[command(flatten)]
    pub asked: AskedNode,
}

/// `keyspace`
#[derive(Args, Debug)]
pub struct Keyspace {
    #[command(subcommand)]
    pub verb: Option<KeyspaceVerb>,
    #[command(flatten)]
    pub asked: AskedNode,
}

/// `upgrade`
#[derive(Args, Debug)]
pub struct Upgrade {
    #[command(subcommand)]
    pub verb: Option<UpgradeVerb>,
    #[command(flatten)]
    pub asked: AskedNode,
}

#[derive(Subcommand, Debug)]
pub enum UpgradeVerb {
    /// Enables what needs this release on all nodes; no node can go back to an earlier one afterwards
    Finish {
        /// Don't ask
        #[arg(long)]
        yes: bool,
    },
}

/// The node that gets the request.
#[derive(Args, Debug, Default)]
pub struct AskedNode {
    /// Send the request to this node only
    #[arg(long, global = true, value_name = "NODE")]
    pub coordinator: Option<String>,
}

/// The flags of all changes.
#[derive(Args, Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub struct ChangeArgs {
    /// Show what would move, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Wait until all copies have moved, or for --timeout if that is given
    #[arg(long)]
    pub wait: bool,
    /// Don't ask before a step that can't be undone
    #[arg(long)]
    pub yes: bool,
    /// Make the change even if its copies don't fit on a member; moves pause when it has no room
    #[arg(long)]
    pub force: bool,
}

#[derive(Subcommand, Debug)]
pub enum TopologyVerb {
    /// Adds nodes, running or not; `replica --join` does this by itself
    Add {
        /// Their names
        #[arg(required = true, value_delimiter = ',', value_name = "NEW")]
        nodes: Vec<String>,
        /// The address of each, comma-separated [default: what it reports when it starts]
        #[arg(long, value_delimiter = ',', value_name = "HOST:PORT")]
        addr: Vec<String>,
        /// Their data centre; a new name starts a new one [default: the only one]
        #[arg(long, value_name = "DATACENTER")]
        datacenter: Option<String>,
        #[command(flatten)]
        share: Share,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Moves the copies of members to the others, then removes them
    Remove {
        /// The members
        #[arg(required_unless_present = "datacenter", value_delimiter = ',', value_name = "NODE")]
        nodes: Vec<String>,
        /// Remove all members of this data centre, and the copies of all keyspaces there
        #[arg(long, conflicts_with = "nodes", value_name = "DATACENTER")]
        datacenter: Option<String>,
        /// Their data is gone: copy from the other replicas only
        #[arg(long)]
        lost: bool,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Gives the copies, capacity and zone of a member to a new node; start that node afterwards
    Replace {
        /// The member
        node: String,
        /// The name of the new node
        #[arg(long, value_name = "NEW")]
        with: String,
        /// Its address [default: what it reports when it starts]
        #[arg(long, value_name = "HOST:PORT")]
        addr: Option<String>,
        /// The member's data is gone: copy from the other replicas only
        #[arg(long)]
        lost: bool,
        #[command(flatten)]
        share: Share,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Adds and removes members named NAME-NUMBER until they are NAME-0 to NAME-(COUNT-1)
    #[command(
        after_help = "It returns when the removed members have no copies left, and does not wait for new ones. Members with other names stay."
    )]
    Scale(Scale),
    /// Changes the capacity or zone of members
    Set {
        /// The members
        #[arg(required = true, value_delimiter = ',', value_name = "NODE")]
        nodes: Vec<String>,
        #[command(flatten)]
        share: Share,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Gives a data centre another name; nothing moves
    RenameDatacenter {
        /// Its name; members that were started without one are in `default`
        #[arg(value_name = "OLD")]
        name: String,
        /// The new name
        #[arg(value_name = "NEW")]
        to: String,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Takes back the last change that moved copies, finished or not
    Undo(ChangeArgs),
    /// Accepts that the last copies of some keys are lost, so that the status is healthy again
    AcceptLoss(ChangeArgs),
    /// Goes on without a majority that is gone for good; acknowledged writes may be lost
    #[command(
        after_help = "Make sure that the lost members are stopped. If they are only cut off, there are two clusters afterwards."
    )]
    Force {
        /// All members that can't be reached, comma-separated
        #[arg(long, required_unless_present = "datacenter", num_args = 1.., value_delimiter = ',', value_name = "NODE")]
        lost: Vec<String>,
        /// Data centres whose members are all lost, comma-separated; their copies are removed too
        #[arg(long, value_delimiter = ',', value_name = "DATACENTER")]
        datacenter: Vec<String>,
        #[command(flatten)]
        how: ChangeArgs,
    },
    /// Waits until all copies have moved, or for --timeout if that is given
    Wait {
        /// Nodes that are starting, and must have joined first
        #[arg(value_name = "NODE", value_delimiter = ',')]
        nodes: Vec<String>,
    },
}

/// `topology scale`
#[derive(Args, Debug)]
pub struct Scale {
    /// The name of the nodes without their number, such as that of a StatefulSet
    pub name: String,
    /// The number of nodes
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub count: u16,
    /// Failure domain of the nodes that are added
    #[arg(long)]
    pub zone: Option<String>,
}

/// What decides the copies of a node.
#[derive(Args, Debug)]
pub struct Share {
    /// Share of the data, relative to the other members'
    #[arg(long, value_name = "NUMBER")]
    pub capacity: Option<f64>,
    /// Failure domain: one for all, or one for each, comma-separated; '' for none
    #[arg(long, value_delimiter = ',')]
    pub zone: Vec<String>,
}

#[derive(Subcommand, Debug)]
pub enum KeyspaceVerb {
    /// Lists the keyspaces with their settings and the numbers of their Redis databases
    List,
    /// Creates a keyspace
    #[command(
        after_help = "Defaults: -n 3 (or fewer nodes, if no keyspace has 3), quorum, blocking read repair, hinted handoff"
    )]
    Create(KeyspaceChange),
    /// Changes settings of a keyspace; another n or --copies moves data
    Alter(KeyspaceChange),
    /// Deletes a keyspace with all its keys
    #[command(mut_arg("force", |flag| flag.help("Drop it even if it is protected")))]
    Drop {
        /// The keyspace
        name: String,
        #[command(flatten)]
        how: ChangeArgs,
    },
}

/// `keyspace create` and `keyspace alter`
#[derive(Args, Debug)]
pub struct KeyspaceChange {
    /// The keyspace
    pub name: String,
    #[command(flatten)]
    pub settings: KeyspaceFlags,
    #[command(flatten)]
    pub how: ChangeArgs,
}
