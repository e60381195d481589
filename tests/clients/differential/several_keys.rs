//! The commands that are generated only for a serial keyspace. The notation is that of [`templates`](super::templates).
//!
//! No other client writes, so each blocking command that finds nothing waits until its timeout.

use super::templates::Weighted;

/// Further families, which the sequences for a serial keyspace prefer.
pub const FAMILIES: [&[Weighted]; 8] =
    [STRINGS, SETS, SORTED_SETS, LISTS, SORTING, HYPERLOGLOGS, POSITIONS, super::streams::TEMPLATES];

/// Mixed into each of these sequences.
pub const ANY_TYPE: &[Weighted] = &[
    (3, "RENAME/RENAMENX D K"),
    (2, "RENAME/RENAMENX/COPY K D"),
    (3, "COPY D D REPLACE"),
    (1, "COPY D K REPLACE REPLACE/DB/x"),
    (2, "PEXPIREAT D 3000000000000"),
    (2, "DEL/EXISTS D K"),
];

const STRINGS: &[Weighted] = &[
    (4, "MSET D T D T"),
    (2, "SET D M"),
    (2, "MGET D D K"),
    (3, "MSETNX K T K T"),
    (2, "MSETEX 2/2/2/1/3/0/x K T K T"),
    (3, "MSETEX 2 D T K T NX/XX/KEEPTTL NX/XX/KEEPTTL/GET"),
    (3, "MSETEX 2 D T K T EX/PX/EXAT/PXAT N NX/XX/KEEPTTL"),
    (3, "BITOP AND/OR/XOR/NOT/x D D"),
    (4, "BITOP AND/OR/XOR/NOT K D D K"),
    (2, "BITOP DIFF/DIFF1/ANDOR/ONE D D"),
    (5, "BITOP DIFF/DIFF1/ANDOR/ONE K D D K D"),
    (2, "LCS D D"),
    (3, "LCS D K LEN/IDX IDX/WITHMATCHLEN"),
    (2, "LCS D D IDX MINMATCHLEN J WITHMATCHLEN"),
];

const SETS: &[Weighted] = &[
    (8, "SADD D W W W W W W W W W W W W W W W W"),
    (3, "SADD/SREM D W M"),
    (4, "SINTER/SUNION/SDIFF D D"),
    (3, "SINTER/SUNION/SDIFF D K D"),
    (1, "SINTERSTORE/SUNIONSTORE/SDIFFSTORE K D"),
    (4, "SINTERSTORE/SUNIONSTORE/SDIFFSTORE K D D"),
    (2, "SINTERCARD 2/2/2/1/0/3 D D"),
    (2, "SINTERCARD 2 D D LIMIT J"),
    (5, "SMOVE D K W"),
    (1, "SPOP D 0/1000"),
];

const SORTED_SETS: &[Weighted] = &[
    (8, "ZADD D I W I W I W I W I W I W I W I W I W I W"),
    (3, "ZADD D S W S M"),
    (1, "SADD K W W W W W W M"),
    (2, "ZUNION/ZINTER/ZDIFF/ZINTERCARD 2/2/2/1/0/3 D K"),
    (3, "ZUNION/ZINTER/ZDIFF 3 D D K WITHSCORES"),
    (5, "ZUNION/ZINTER 2 D D WEIGHTS S S AGGREGATE SUM/MIN/MAX/x WITHSCORES"),
    (2, "ZUNION/ZINTER 2 D K AGGREGATE COUNT WEIGHTS S S WITHSCORES"),
    (3, "ZUNIONSTORE/ZINTERSTORE/ZDIFFSTORE K 2/2/2/1/0 D D"),
    (3, "ZUNIONSTORE/ZINTERSTORE/ZDIFFSTORE K 2 D K WEIGHTS 1/2/.5/0 1/3/0 AGGREGATE SUM/MIN/MAX"),
    (2, "ZINTERCARD 2 D D LIMIT J"),
    (2, "ZRANGESTORE K D J J"),
    (1, "ZRANGESTORE K D J J REV/REV/WITHSCORES"),
    (2, "ZRANGESTORE K D R R BYSCORE LIMIT J J"),
    (1, "DEL/ZCARD D"),
    (1, "ZMPOP 2/2/2/3/0 K D MIN/MAX"),
    (1, "ZMPOP 2 K D MIN/MAX COUNT J"),
    (3, "BZPOPMIN/BZPOPMAX K D U"),
    (2, "BZMPOP U 2/2/2/3/0 K D MIN/MAX COUNT J"),
];

const LISTS: &[Weighted] = &[
    (6, "LPUSH/RPUSH D W x W W x W W W x W W W x W W W x W x"),
    (3, "LPUSH/RPUSH D M"),
    (4, "LMOVE D K LEFT/RIGHT LEFT/RIGHT/RIGHT/x"),
    (2, "RPOPLPUSH K D"),
    (1, "LMPOP 2/2/2/3/0 K D LEFT/RIGHT"),
    (2, "LMPOP 2 K D LEFT/RIGHT COUNT J"),
    (4, "BLPOP/BRPOP K D U"),
    (3, "BLMOVE D K LEFT/RIGHT LEFT/RIGHT/RIGHT/x U"),
    (2, "BRPOPLPUSH K D U"),
    (2, "BLMPOP U 2/2/2/3/0 K D LEFT/RIGHT COUNT J"),
    (2, "LREM D J W"),
    (2, "LREM D 0/1/-1/-3/17/-17 x/X"),
    (2, "LPOS D x/X RANK I COUNT 0/1/5 MAXLEN 0/17/70"),
    (1, "LINSERT D BEFORE/AFTER W M"),
];

pub const HYPERLOGLOGS: &[Weighted] = &[
    (3, "PFADD D M W"),
    (3, "PFADD D ..."),
    (2, "PFCOUNT D"),
    (4, "PFCOUNT/PFMERGE D D"),
    (3, "PFCOUNT/PFMERGE K D K"),
    (2, "GET/STRLEN D"),
];

const POSITIONS: &[Weighted] = &[
    (8, "GEOADD D X Y W X Y W X Y W X Y W X Y W X Y W X Y W X Y W X Y E X Y E"),
    (3, "GEOSEARCH D FROMLONLAT X Y BYRADIUS Z km COUNT 1/3/20 WITHDIST"),
    (2, "GEOSEARCH D FROMMEMBER E BYBOX Z Z km COUNT 1/3/20 ASC/DESC"),
    (2, "GEOSEARCHSTORE K D FROMLONLAT X Y BYBOX Z Z km COUNT 2/50"),
    (2, "GEORADIUS/GEORADIUS_RO D X Y Z km STORE K"),
    (1, "GEORADIUSBYMEMBER D E Z km STORE K DESC/WITHHASH"),
];

/// `BY` is not combined with `ALPHA`, for which Redis does not define the order of equal weights.
const SORTING: &[Weighted] = &[
    (6, "RPUSH a 1/2 1/2/3 1/2/3/4"),
    (2, "SADD/ZADD/RPUSH b 1/2/3 1/2/3 4 1/2"),
    (4, "SET key:1/key:2/KEY:1 3/-1/2.5/10/x"),
    (2, "HSET key:1/key:2/KEY:1 f I"),
    (4, "SORT/SORT_RO a/b BY key:*/KEY:*/key:*->f/key:*->/* ASC/DESC"),
    (4, "SORT/SORT_RO a/b GET key:*/key:*->f/key:*->g/key GET #/KEY:* LIMIT J J"),
    (2, "SORT/SORT_RO a BY nosort ASC/DESC GET key:* LIMIT J J"),
    (3, "SORT/SORT_RO a/b BY key:*/nosort GET #/key:*/key:*->f ASC/DESC STORE KEY:1/KEY:1/b"),
    (1, "SORT a/b ALPHA LIMIT J J STORE K"),
];

/// Scripts that get two keys, a member and a small number.
pub const SCRIPTS: &[&str] = &[
    "return {KEYS, ARGV, redis.call('TYPE', KEYS[1]), redis.call('EXISTS', KEYS[2], 'b')}",
    "local job = redis.call('RPOPLPUSH', KEYS[1], KEYS[2]) \
     if job then redis.call('HINCRBY', 'key:2', ARGV[1], ARGV[2]) end return job",
    "redis.call('RPUSH', KEYS[1], ARGV[1]) redis.call('RENAME', KEYS[1], KEYS[2]) return redis.call('INCR', KEYS[2])",
    "return {redis.pcall('BLPOP', KEYS[1], KEYS[2], 0), redis.pcall('BZPOPMIN', KEYS[2], 0)}",
];
