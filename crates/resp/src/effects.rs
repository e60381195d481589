//! Effects of a connection: requests to the node and to the driver, and counters.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_auth::{Principal, Rights, Subject};
use quorate_commands::ReadCache;
use quorate_types::{KeyspaceId, Limit, NodeId, Notifications};
use quorate_wire::{Broadcast, BroadcastReply, ChannelRequest, Request};

use crate::client_info::{ClientInfo, ClientType};
use crate::command_stats::CommandStats;
use crate::subscriptions::{Confirmation, SubscriptionChange};

/// A request to the driver, for connections or peers of this node. Pass its reply to [`Connection::on_driver_reply`](crate::Connection::on_driver_reply).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriverRequest {
    /// List the matching connections.
    Clients(Box<ClientFilter>),
    /// Close the matching connections.
    Kill(Box<ClientFilter>),
    /// List the nodes that clients should not use.
    Down,
    /// Give the connection the settings and the policy of a keyspace.
    Select {
        /// Its name.
        keyspace: String,
        /// The user for whom it is created if it is missing.
        creator: Option<Principal>,
    },
    /// Alter keyspaces, one after the other.
    SetNotifications {
        /// Their names.
        keyspaces: Vec<String>,
        /// Their new flags.
        flags: Notifications,
        /// The user for whom they are altered.
        user: Principal,
    },
    /// Remove the connection's subscriptions, and select the listener's keyspace.
    Reset,
    /// Change the connection's subscriptions.
    Subscriptions(SubscriptionChange),
    /// Apply this on all nodes.
    Broadcast(Broadcast),
    /// Answer this for the subscribers of this node only.
    OwnChannels(ChannelRequest),
    /// Record a failed login, and reply when the client may learn of it.
    LoginFailed {
        /// The user, if there is one of the name. Another name may be a misplaced secret.
        user: Option<String>,
    },
}

/// An event for the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessEvent {
    /// The client has logged in.
    LoggedIn(Principal),
    /// A command was denied, or its user's commands are audited.
    Command {
        /// The user.
        user: Principal,
        /// Its name.
        name: String,
        /// The rights that it needs.
        needs: Rights,
        /// The keyspace in which it needs them.
        keyspace: Option<KeyspaceId>,
        /// Its keys or channels.
        names: Names,
    },
    /// A response will report further keys of a command. The driver must remove them with
    /// [`take_report`](quorate_commands::used_keys::take_report) before the connection gets it.
    KeysFollow {
        /// The number of the request.
        number: u64,
        /// The user.
        user: Principal,
        /// The name of the command.
        name: &'static str,
        /// Its keyspace.
        keyspace: KeyspaceId,
    },
}

/// What a command names, for the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Names {
    /// Keys.
    Keys(Vec<Bytes>),
    /// Channels, or patterns of them.
    Channels(Vec<Bytes>),
}

impl Names {
    /// The subject of each line that the command gets. There is at least one.
    pub fn subjects(&self) -> impl Iterator<Item = Subject<'_>> {
        let (Names::Keys(names) | Names::Channels(names)) = self;
        let subject = if matches!(self, Names::Keys(_)) { Subject::Key } else { Subject::Channel };
        names.iter().map(move |name| subject(name)).chain(names.is_empty().then_some(Subject::None))
    }
}

/// The filter of `CLIENT LIST` and `CLIENT KILL`: connections that match all given fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFilter {
    /// The numbers, of which the connection must have one.
    pub ids: Option<BTreeSet<u64>>,
    /// Its type.
    pub client_type: Option<ClientType>,
    /// The name of its user.
    pub user: Option<String>,
    /// The latest time at which it was accepted, in wall milliseconds.
    pub since_ms_max: Option<u64>,
    /// The client's address.
    pub addr: Option<String>,
    /// The node's address.
    pub local_addr: Option<String>,
    /// A connection that never matches.
    pub except: Option<u64>,
}

impl ClientFilter {
    /// Whether `client` matches.
    pub fn matches(&self, client: &ClientInfo) -> bool {
        let peer = &client.peer;
        self.ids.as_ref().is_none_or(|ids| ids.contains(&peer.id))
            && self.client_type.is_none_or(|wanted| wanted == client.client_type)
            && self.user.as_ref().is_none_or(|user| *user == client.user)
            && self.since_ms_max.is_none_or(|max| client.since_ms <= max)
            && self.addr.as_ref().is_none_or(|addr| *addr == peer.addr)
            && self.local_addr.as_ref().is_none_or(|addr| *addr == peer.local_addr)
            && self.except != Some(peer.id)
    }
}

/// The reply to a [`DriverRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriverReply {
    /// The matching connections.
    Clients(Vec<ClientInfo>),
    /// The number of connections that were closed.
    Killed(u64),
    /// The nodes that are down or drain.
    Down(Vec<NodeId>),
    /// The connection has the settings of the keyspace.
    Selected,
    /// The keyspace of this name is missing, and may not be created.
    NoKeyspace(String),
    /// The keyspace could not be created for this reason.
    NotCreated(String),
    /// The keyspace has the new flags, or could not be altered for this reason.
    Altered(Result<(), String>),
    /// The result of [`Subscriptions::change`](crate::Subscriptions::change).
    Subscriptions(Option<Confirmation>),
    /// The merged answers of the nodes.
    Broadcast(BroadcastReply),
    /// The broadcast was sent to no node, because the queue to one is full.
    LinkFull,
    /// The failed login can be answered.
    LoginFailed,
}

/// The effects of an event.
#[derive(Debug, Default)]
pub struct Effects {
    /// Requests to the node, in order; a deadline of 0 is the default. Pass their responses to
    /// [`Connection::on_response`](crate::Connection::on_response).
    pub asks: Vec<Request>,
    /// Requests to the driver, with their numbers.
    pub driver_requests: Vec<(u64, DriverRequest)>,
    /// Requests to all nodes that can't be refused. One has a number if a command waits for its answers.
    pub broadcasts: Vec<(Option<u64>, Broadcast)>,
    /// Logins and commands for the audit log.
    pub access: Vec<AccessEvent>,
    /// Whether [`Connection::client_info`](crate::Connection::client_info) has changed.
    pub client_info_changed: bool,
    /// Whether the connection closes because the client speaks HTTP, possibly a browser controlled by a web page.
    pub cross_protocol: bool,
    /// The last command that has not covered all databases as it does in Redis, and the keyspaces that it has left out.
    pub left_out: Option<(&'static str, Vec<String>)>,
    /// Increments of the counters.
    pub counts: Counts,
    /// The calls of each command. Pass them to [`CommandTotals::take_from`](crate::CommandTotals::take_from) before a status is made.
    pub commands: CommandStats,
    /// What reads of large collections leave for the next ones. The driver [sweeps](ReadCache::sweep) it.
    pub read_cache: ReadCache,
}

impl Effects {
    pub(crate) fn leave_out(&mut self, command: &'static str, keyspaces: Vec<String>) {
        if !keyspaces.is_empty() {
            self.left_out = Some((command, keyspaces));
        }
    }

    /// Whether there are no effects except output and counters.
    pub fn is_quiet(&self) -> bool {
        self.asks.is_empty()
            && self.driver_requests.is_empty()
            && self.broadcasts.is_empty()
            && self.access.is_empty()
            && !self.client_info_changed
            && !self.cross_protocol
    }
}

/// Counters of connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Commands executed or refused.
    pub commands: u64,
    /// Unsupported and unknown commands.
    pub refused: u64,
    /// Error replies.
    pub errors: u64,
    /// Reads that found their key.
    pub hits: u64,
    /// Reads that did not.
    pub misses: u64,
    /// Transactions and renames that ran as separate steps on several keys.
    pub splits: u64,
    /// Wrong passwords.
    pub auth_failures: u64,
    /// Protocol errors.
    pub garbled: u64,
    /// Connections closed because the client spoke HTTP.
    pub cross_protocol: u64,
    /// One entry for each hit of a limit. Hits are rare, so a list costs less than a counter for each limit.
    pub limits: Vec<Limit>,
}
