//! Commands of Redis that are not supported, by reason.

/// Why a command of Redis is not supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalReason {
    /// Atomic over several keys.
    SeveralKeys,
    /// Stored functions.
    Function,
    /// For streams, geospatial indexes and HyperLogLogs.
    OtherType,
    /// Waits for an element.
    Blocking,
    /// The commands on hashes that Redis added after 7.2.
    FieldExpiry,
    /// For all keys at once.
    AllKeys,
    /// Persistence, replication and administration of Redis.
    Administration,
    /// For data that nodes do not record.
    NotKept,
    /// The slow log.
    SlowLog,
    /// Reads parts of a value.
    PartOfValue,
}

impl RefusalReason {
    /// The error text after `NAME is not offered: `.
    pub(crate) fn text(self) -> &'static str {
        match self {
            RefusalReason::SeveralKeys => {
                "commands on several keys are not atomic, as each key has its own replicas. Use one command or MULTI per \
                 key, or a plain pipeline (redis-py: pipeline(transaction=False))"
            }
            RefusalReason::Function => "nodes do not store functions. Use EVAL",
            RefusalReason::OtherType => "the only types are strings, hashes, sets, sorted sets and lists",
            RefusalReason::Blocking => {
                "no command waits for an element. Poll with LPOP or ZPOPMIN, or use a message broker"
            }
            RefusalReason::FieldExpiry => {
                "hashes have the commands of Redis 7.2, in which fields do not expire. Use EXPIRE on the key, or one key per field"
            }
            RefusalReason::AllKeys => {
                "keys are distributed over all nodes. Use SCAN to iterate over them, and UNLINK to delete them"
            }
            RefusalReason::Administration => "nodes are administered by kvctl",
            RefusalReason::NotKept => {
                "nodes do not record this. Use KV.EXPLAIN for the versions of a key on its replicas"
            }
            RefusalReason::SlowLog => {
                "slow requests are in the node's log (log.slow_request) and in its metrics (quorate_slow_requests_total). Use \
                 KV.RECEIPT for the time that each replica took"
            }
            RefusalReason::PartOfValue => {
                "use GETRANGE for a part of a value, or GET and process it in the client"
            }
        }
    }
}

/// The names of each reason, sorted.
pub(crate) const UNSUPPORTED: [(RefusalReason, &str); 10] = [
    (
        RefusalReason::SeveralKeys,
        "bitop copy msetex msetnx renamenx sdiffstore sintercard sinterstore smove sunionstore zdiff \
         zdiffstore zinter zintercard zinterstore zrangestore zunion zunionstore",
    ),
    (RefusalReason::Function, "fcall fcall_ro function"),
    (
        RefusalReason::OtherType,
        "geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch \
         geosearchstore pfadd pfcount pfdebug pfmerge pfselftest xack xadd xautoclaim xclaim xdel xgroup xinfo \
         xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim",
    ),
    (RefusalReason::Blocking, "blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin"),
    (
        RefusalReason::FieldExpiry,
        "hexpire hexpireat hexpiretime hgetdel hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex httl",
    ),
    (RefusalReason::AllKeys, "move randomkey swapdb"),
    (
        RefusalReason::Administration,
        "asking bgrewriteaof bgsave debug failover lastsave migrate module monitor psync \
         replconf replicaof role save shutdown slaveof sync waitaof",
    ),
    (RefusalReason::NotKept, "lolwut object"),
    (RefusalReason::SlowLog, "latency slowlog"),
    (RefusalReason::PartOfValue, "digest lcs"),
];

/// Subcommands of `ACL` that change users or belong to that.
pub(crate) const UNSUPPORTED_OF_ACL: &str = "deluser dryrun genpass load log save setuser";

/// Subcommands of `CLUSTER` that manage slots.
pub(crate) const UNSUPPORTED_OF_CLUSTER: &str = "addslots addslotsrange bumpepoch count-failure-reports countkeysinslot delslots delslotsrange \
     failover flushslots forget getkeysinslot links meet myshardid replicas replicate reset \
     saveconfig set-config-epoch setslot slaves slot-stats";

/// Why the command of this name is not supported; `None` if Redis does not have it.
pub(crate) fn refused(name: &[u8]) -> Option<RefusalReason> {
    UNSUPPORTED.iter().find(|(_, names)| is_among(names, name)).map(|(reason, _)| *reason)
}

/// Whether `name` is one of `names`, which have blanks between them.
pub(crate) fn is_among(names: &str, name: &[u8]) -> bool {
    names.split(' ').any(|known| known.as_bytes().eq_ignore_ascii_case(name))
}
