//! Commands of Redis that are not supported, by reason.

use super::RefusalReason;

/// The names of each reason, sorted.
pub(crate) const UNSUPPORTED: [(RefusalReason, &str); 10] = [
    (RefusalReason::SeveralKeys, "bitop copy msetex msetnx rename renamenx"),
    (RefusalReason::Watch, "unwatch watch"),
    (RefusalReason::Script, "eval eval_ro evalsha evalsha_ro fcall fcall_ro function script"),
    (
        RefusalReason::PubSub,
        "psubscribe publish pubsub punsubscribe spublish ssubscribe subscribe sunsubscribe unsubscribe",
    ),
    (
        RefusalReason::OtherType,
        "blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin geoadd geodist geohash geopos \
         georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch geosearchstore hdel \
         hexists hexpire hexpireat hexpiretime hget hgetall hgetdel hgetex hincrby hincrbyfloat hkeys \
         hlen hmget hmset hpersist hpexpire hpexpireat hpexpiretime hpttl hrandmember hscan hset hsetex \
         hsetnx hstrlen httl hvals lindex linsert llen lmove lmpop lpop lpos lpush lpushx lrange lrem \
         lset ltrim pfadd pfcount pfdebug pfmerge pfselftest rpop rpoplpush rpush rpushx sadd scard sdiff \
         sdiffstore sinter sintercard sinterstore sismember smembers smismember smove sort sort_ro spop \
         srandmember srem sscan sunion sunionstore xack xadd xautoclaim xclaim xdel xgroup xinfo xlen \
         xpending xrange xread xreadgroup xrevrange xsetid xtrim zadd zcard zcount zdiff zdiffstore \
         zincrby zinter zintercard zinterstore zlexcount zmpop zmscore zpopmax zpopmin zrandmember zrange \
         zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank zremrangebyscore \
         zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion zunionstore",
    ),
    (RefusalReason::AllKeys, "move randomkey swapdb"),
    (
        RefusalReason::Administration,
        "asking bgrewriteaof bgsave debug failover lastsave migrate module monitor psync \
         replconf replicaof role save shutdown slaveof sync waitaof",
    ),
    (RefusalReason::NotKept, "lolwut object"),
    (RefusalReason::SlowLog, "latency slowlog"),
    (RefusalReason::PartOfValue, "bitcount bitpos digest lcs"),
];

/// Subcommands of `ACL` that change users or belong to that.
pub(crate) const UNSUPPORTED_OF_ACL: &str = "deluser dryrun genpass load log save setuser";

/// Subcommands of `CLUSTER` that manage slots.
pub(crate) const UNSUPPORTED_OF_CLUSTER: &str = "addslots addslotsrange bumpepoch count-failure-reports countkeysinslot delslots delslotsrange \
     failover flushslots forget getkeysinslot links meet myshardid replicas replicate reset \
     saveconfig set-config-epoch setslot slaves slot-stats";
