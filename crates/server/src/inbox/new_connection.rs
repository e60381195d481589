//! New connections, on their way to the shard that will own them.

use std::sync::Arc;

use quorate_auth::Principal;
use quorate_http::Permit;
use quorate_node::{Direction, LinkPeer};
use quorate_resp::{Peer, Settings};
use quorate_transport::{Connection, Detached, DetachedSocket, TransportError};
use tokio::sync::oneshot;

use crate::connection_id::ConnectionId;
use crate::inbox::caller::Caller;

/// What is at the other end.
#[derive(Debug)]
pub(crate) enum Remote {
    /// A client, with its permit within `connections_max`.
    Client(NativeClient, Permit),
    /// A node; with its caller if it has dialled. `lineage` is the one that this node had before the handshake.
    Peer { peer: LinkPeer, direction: Direction, caller: Option<Caller>, lineage: Option<u64> },
}

/// A client of the native protocol that has logged in.
#[derive(Clone, Debug)]
pub(crate) struct NativeClient {
    pub(crate) caller: Arc<Caller>,
    pub(crate) user: Principal,
    pub(crate) protocol: u16,
    /// Whether it is a node, which may be joining.
    pub(crate) is_node: bool,
}

pub(crate) enum Socket {
    /// Registered with the runtime of its shard.
    Attached(Connection),
    /// Accepted on another thread.
    Detached(Detached),
}

impl Socket {
    /// The connection, registered with the runtime of the calling task.
    pub(crate) fn attach(self) -> Result<Connection, TransportError> {
        match self {
            Socket::Attached(connection) => Ok(connection),
            Socket::Detached(detached) => detached.attach(),
        }
    }
}

/// A connection of the native protocol, after its handshake.
pub(crate) struct NewConnection {
    pub(crate) id: ConnectionId,
    pub(crate) socket: Socket,
    pub(crate) remote: Remote,
    /// Dropped when the connection closes, so that a link is dialled again.
    pub(crate) ended: Option<oneshot::Sender<()>>,
}

impl std::fmt::Debug for NewConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewConnection")
            .field("id", &self.id)
            .field("remote", &self.remote)
            .finish_non_exhaustive()
    }
}

/// A connection of a Redis client.
#[derive(Debug)]
pub(crate) struct NewRedisClient {
    pub(crate) id: ConnectionId,
    pub(crate) peer: Peer,
    pub(crate) socket: DetachedSocket,
    pub(crate) caller: Caller,
    pub(crate) settings: Arc<Settings>,
    /// Its permit within `resp.connections_max`.
    pub(crate) permit: Permit,
}
