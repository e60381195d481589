//! What `CLIENT LIST` shows of a connection.

use crate::command_stats::Label;

/// The addresses of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// The number of the connection.
    pub id: u64,
    /// The client's address.
    pub addr: String,
    /// The node's address.
    pub local_addr: String,
}

/// The `TYPE` of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientType {
    /// It has no subscription.
    #[default]
    Normal,
    /// It has a subscription.
    Subscriber,
    /// A link between a Redis and its replica. No connection of a node has this type.
    Replication,
}

/// A connection, for `CLIENT LIST` and `CLIENT KILL`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientInfo {
    /// Its number and addresses.
    pub peer: Peer,
    /// Its name, set by the client.
    pub name: String,
    /// Its user; empty before it has logged in.
    pub user: String,
    /// The name of the client library.
    pub lib_name: String,
    /// The version of the client library.
    pub lib_version: String,
    /// The number of its database.
    pub database: usize,
    /// Whether it is a subscriber.
    pub client_type: ClientType,
    /// The protocol version.
    pub protocol: u8,
    /// When it was accepted, wall milliseconds.
    pub since_ms: u64,
    /// The memory of its commands, replies, subscriptions and messages.
    pub memory_bytes: usize,
    /// Its commands, errors, bytes in and bytes out.
    pub traffic: [u64; 4],
    /// Its subscriptions to channels, patterns and sharded channels.
    pub subscriptions: [usize; 3],
    /// Its last command, from [`ClientCounters::activity`](quorate_wire::ClientCounters::activity).
    pub activity: u64,
}

/// The last command of a connection, as one word that other shards read without a lock.
pub(crate) struct Activity {
    pub(crate) wall_ms: u64,
    /// Its number in the table of commands.
    pub(crate) command: u16,
    /// Whether the connection then had each of the [`FLAGS`].
    pub(crate) flags: [bool; 3],
}

/// In a transaction, in a blocking command, and with tracking.
const FLAGS: [char; 3] = ['x', 'b', 't'];
const COMMAND_BITS: u32 = 16;
const TIME_SHIFT: u32 = COMMAND_BITS + FLAGS.len() as u32;

impl Activity {
    #[inline]
    pub(crate) fn word(&self) -> u64 {
        let flags = self.flags.iter().rev().fold(0, |bits, is_set| bits << 1 | u64::from(*is_set));
        self.wall_ms << TIME_SHIFT | flags << COMMAND_BITS | u64::from(self.command)
    }

    fn of(word: u64) -> Activity {
        let flags = [0, 1, 2].map(|bit| word >> (COMMAND_BITS + bit) & 1 == 1);
        Activity { wall_ms: word >> TIME_SHIFT, command: word as u16, flags }
    }
}

impl ClientInfo {
    /// Its line in `CLIENT LIST`, at `wall_ms`.
    pub(crate) fn line(&self, wall_ms: u64, labels: &[Label]) -> String {
        let ClientInfo { peer, name, user, lib_name, lib_version, database, protocol, memory_bytes, .. } =
            self;
        let ([commands, _, bytes_in, bytes_out], [sub, psub, ssub]) = (self.traffic, self.subscriptions);
        let last = Activity::of(self.activity);
        let [age, idle] =
            [self.since_ms, last.wall_ms.max(self.since_ms)].map(|ms| wall_ms.saturating_sub(ms) / 1_000);
        let set = FLAGS.into_iter().zip(last.flags).filter_map(|(flag, is_set)| is_set.then_some(flag));
        let flags: String =
            (self.client_type == ClientType::Subscriber).then_some('P').into_iter().chain(set).collect();
        let flags = if flags.is_empty() { "N" } else { &flags };
        let cmd =
            labels.get(usize::from(last.command)).filter(|_| last.command != 0).map_or("NULL", |it| &it.name);
        format!(
            "id={} addr={} laddr={} name={name} age={age} idle={idle} flags={flags} db={database} sub={sub} psub={psub} ssub={ssub} \
             tot-mem={memory_bytes} cmd={cmd} user={user} resp={protocol} lib-name={lib_name} lib-ver={lib_version} \
             tot-net-in={bytes_in} tot-net-out={bytes_out} tot-cmds={commands}\n",
            peer.id, peer.addr, peer.local_addr
        )
    }
}
