//! The id of a connection within a node.

/// Unique in one generation of the node. The low bits are the shard that owns the connection; high bits mark Redis and HTTP
/// clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ConnectionId(pub(crate) u64);

const SHARD_BITS: u32 = quorate_types::limits::SHARDS_MAX.trailing_zeros();

/// Serial numbers never get so large.
const REDIS: u64 = 1 << 62;
const HTTP: u64 = quorate_coordinator::Origin::SHARED;

impl ConnectionId {
    /// A connection of the native protocol.
    pub(crate) fn new(serial: u64, shard: usize) -> ConnectionId {
        ConnectionId(serial << SHARD_BITS | shard as u64)
    }

    pub(crate) fn redis(serial: u64, shard: usize) -> ConnectionId {
        ConnectionId(REDIS | ConnectionId::new(serial, shard).0)
    }

    /// One id for all requests of HTTP clients to `shard`; their connections belong to the HTTP thread.
    pub(crate) fn http(shard: usize) -> ConnectionId {
        ConnectionId(HTTP | shard as u64)
    }

    pub(crate) fn is_http(self) -> bool {
        self.0 & HTTP != 0
    }

    pub(crate) fn is_redis(self) -> bool {
        self.0 & REDIS != 0
    }

    /// The shard that owns the connection.
    pub(crate) fn shard(self) -> usize {
        (self.0 & ((1 << SHARD_BITS) - 1)) as usize
    }
}
