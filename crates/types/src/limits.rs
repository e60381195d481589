//! Limits that are part of the formats; those that an operator may change are in the server's config.

/// Longest key, bytes.
pub const KEY_BYTES_MAX: usize = 32_768;
/// In a serial keyspace, keys that begin with these bytes hold the journal and the parts of large collections.
pub const RESERVED_KEY_PREFIX: [u8; 8] = crate::collection::MARK;
/// Largest value that any configuration may allow, bytes.
pub const VALUE_BYTES_MAX: usize = 8 << 20;
/// The least that a node allows unless its `value_bytes_max` is set, bytes. A value above it is called *large*.
pub const VALUE_BYTES_DEFAULT: usize = 1 << 20;
/// While no stored value is larger, a node needs less memory for each read that it starts, bytes.
pub const SMALL_VALUE_BYTES_MAX: usize = 256 << 10;
/// Most replicas of a key in one data centre.
pub const REPLICAS_MAX: usize = 7;
/// Most replicas of a key in all data centres together.
pub const COPIES_MAX: usize = 15;
/// Most shards of a replica; the low three bits of a timestamp's counter tell them apart.
pub const SHARDS_MAX: usize = 8;
/// Largest frame on a link between nodes or from a client, bytes.
pub const FRAME_BYTES_MAX: usize = 16 << 20;
/// `siblings_max`: a put is refused if it would leave its key with more values.
pub const SIBLINGS_MAX: usize = 64;
/// From this many values of a key on, puts are counted and tools warn.
pub const SIBLINGS_WARN: usize = 10;
/// Most ranges of dots without a value that a key remembers.
pub const PAST_RANGES_MAX: usize = 128;
