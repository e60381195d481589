//! The commands that are generated.
//!
//! In a template, `a/b` is one of these words, `¤` is a blank within a word, and a single capital is a random argument:
//!
//! | letter | argument | letter | argument |
//! |---|---|---|---|
//! | `K` | a key | `C` | the key of a collection, mostly the same one |
//! | `V` | a value | `M` | a field or member |
//! | `P` | the payload of a value | `G` | a pattern for members |
//! | `N` | a number | `S` | a score |
//! | `I` | a small number | `J` | an index or count |
//! | `B` | the type of a bit field | `R` | a bound of scores |
//! | `O` | the offset of a bit field | `L` | a bound of members |
//! | `D` | one of three keys | `W` | one of 60 members, which fill several small pages |
//! | `T` | a short text | `U` | a timeout of about a millisecond, or an invalid one |
//! | `X`, `Y` | a longitude and a latitude in a few regions | `E` | a member with a position |
//! | `Z` | a distance | `...` | at the end: 20, 200 or 4,000 consecutive numbers |
//!
//! Increments of `INCRBYFLOAT` are binary fractions, because the rounding of others by Redis depends on the processor.

/// A template, and how often it is chosen.
pub type Weighted = (u32, &'static str);

/// A sequence takes most of its commands from one of these, so that they build on each other.
pub const FAMILIES: [&[Weighted]; 9] =
    [STRINGS, STRINGS, HASHES, SETS, SORTED_SETS, EQUAL_SCORES, LISTS, HYPERLOGLOGS, POSITIONS];

/// Commands whose arguments are not data, each as it is.
pub const FIXED: &str = "PING|PING x|PING a b|ECHO x|ECHO|ECHO a b|SELECT 0|\
    HELLO|HELLO 2|HELLO 3|HELLO 3 SETNAME me|HELLO 3 SETNAME a¤b|HELLO 2 SETNAME a¤b AUTH default x|CLIENT SETNAME a¤b|HELLO 3 SETNAME|HELLO 4|HELLO x|HELLO 3 BOGUS|\
    HELLO 2 AUTH default x|HELLO 2 AUTH nobody x|HELLO 3 AUTH default|AUTH x|AUTH default x|AUTH nobody x|AUTH|AUTH a b c|\
    RESET|RESET x|READONLY|READWRITE|READONLY x|ROLE|ROLE x|TIME|TIME x|DBSIZE|DBSIZE x|DUMP|DUMP missing|\
    EXEC|EXEC x|DISCARD|DISCARD x|MULTI x|KEYS|KEYS *|KEYS key:?|BITFIELD a|BITFIELD a OVERFLOW x|BITFIELD a GET u8|\
    GETBIT a -1|GETBIT a #1|SETBIT a 4294967296 1|SETBIT a 4294967295 1|BITFIELD a SET u8 0 1 SET u8 #2000000 1|\
    COMMAND INFO append bitfield bitfield_ro decr decrby getbit getdel getset incr incrby incrbyfloat setbit setnx setrange|\
    COMMAND DOCS append bitfield decr getdel incrbyfloat setbit keys multi exec discard|COMMAND INFO keys multi exec discard|\
    FLUSHALL|FLUSHALL async|FLUSHALL x|FLUSHDB|FLUSHDB SYNC|FLUSHDB SYNC ASYNC|\
    ACL|ACL BOGUS|ACL WHOAMI|ACL WHOAMI x|ACL USERS|ACL LIST|ACL GETUSER|ACL GETUSER default|ACL GETUSER nobody|\
    ACL CAT|ACL CAT read|ACL CAT bogus|ACL HELP|\
    CLIENT|CLIENT BOGUS|CLIENT ID|CLIENT ID x|CLIENT GETNAME|CLIENT SETNAME me|CLIENT SETNAME|CLIENT SETNAME <me>|\
    CLIENT INFO|CLIENT INFO x|CLIENT LIST|CLIENT LIST BOGUS|CLIENT LIST TYPE normal|CLIENT LIST TYPE bogus|\
    CLIENT LIST ID 1|CLIENT LIST ID x|CLIENT LIST ID|CLIENT NO-EVICT ON|CLIENT NO-EVICT off|CLIENT NO-EVICT x|\
    CLIENT NO-TOUCH ON|CLIENT NO-TOUCH x|CLIENT SETINFO LIB-NAME x|CLIENT SETINFO LIB-VER 1|CLIENT SETINFO BOGUS x|\
    CLIENT SETINFO LIB-NAME|CLIENT REPLY|CLIENT REPLY x|CLIENT REPLY ON|CLIENT KILL|CLIENT KILL 1.2.3.4:5|\
    CLIENT TRACKING|CLIENT TRACKING OFF|CLIENT TRACKING x|CLIENT TRACKING ON x|CLIENT TRACKINGINFO|CLIENT GETREDIR|CLIENT CACHING YES|\
    CLIENT KILL ID 999999999|CLIENT KILL ID 0|CLIENT KILL ID x|CLIENT KILL ID|CLIENT KILL BOGUS x|\
    CLIENT KILL ADDR 1.2.3.4:5|CLIENT KILL LADDR 1.2.3.4:5 SKIPME no|CLIENT KILL ADDR 1.2.3.4:5 SKIPME x|\
    CLIENT KILL ID 999999999 ID|CLIENT HELP|CLUSTER|CLUSTER SLOTS|CLUSTER SHARDS|CLUSTER INFO|CLUSTER NODES|\
    CLUSTER MYID|CLUSTER KEYSLOT a|CLUSTER KEYSLOT|CLUSTER FOO|CLUSTER COUNTKEYSINSLOT 1|CLUSTER HELP|CLUSTER HELP x|\
    COMMAND COUNT|COMMAND COUNT x|COMMAND BOGUS|COMMAND LIST|COMMAND LIST x|COMMAND LIST FILTERBY PATTERN ge*|\
    COMMAND INFO get|COMMAND INFO nope|COMMAND INFO mset nope del getrange memory¦usage|COMMAND HELP|COMMAND INFO client¦id|COMMAND DOCS nope|COMMAND DOCS get|COMMAND GETKEYS|\
    COMMAND GETKEYS GET k|COMMAND GETKEYS MSET a 1 b 2|COMMAND GETKEYS GET|COMMAND GETKEYS PING|COMMAND GETKEYS nope x|\
    COMMAND GETKEYS LMPOP 2 a b LEFT|COMMAND GETKEYS BZMPOP 0 2 a b MIN|COMMAND GETKEYS ZUNIONSTORE a 2 b c WEIGHTS 1 2|\
    COMMAND GETKEYS ZINTER 3 a b|COMMAND GETKEYS SORT a GET store STORE b|COMMAND GETKEYS BLPOP a b 0|COMMAND GETKEYS BITOP OR a b|\
    COMMAND GETKEYS XREADGROUP GROUP streams c COUNT 1 STREAMS a b 0 0|COMMAND GETKEYS XREAD STREAMS a 0|\
    COMMAND INFO bitop blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin copy lcs lmove lmpop msetnx rename renamenx|\
    COMMAND INFO sdiffstore sintercard smove sort zdiff zdiffstore zintercard zinterstore zmpop zrangestore zunion xadd xread|\
    COMMAND INFO pfadd pfcount pfmerge randomkey geoadd geodist geohash geopos georadius georadius_ro|RANDOMKEY|RANDOMKEY x|\
    COMMAND INFO georadiusbymember georadiusbymember_ro geosearch geosearchstore|COMMAND DOCS pfadd georadius_ro randomkey|\
    COMMAND GETKEYS GEORADIUS a 1 1 1 m STOREDIST b|COMMAND GETKEYS GEORADIUSBYMEMBER a store 1 m STORE b ASC|\
    COMMAND GETKEYS MEMORY USAGE k|COMMAND GETKEYS SET k v EX 10|COMMAND GETKEYS DEL a b c|\
    CONFIG|CONFIG BOGUS|CONFIG GET|CONFIG GET nope|CONFIG GET nope*|CONFIG GET databases|CONFIG GET save appendonly|CONFIG HELP|\
    CONFIG SET list-max-listpack-size 5|CONFIG SET list-compress-depth 0 x|RENAME nobody b|WATCH|UNWATCH|UNWATCH x|\
    SCRIPT|SCRIPT HELP|SCRIPT BOGUS|SCRIPT FLUSH|SCRIPT FLUSH async|SCRIPT FLUSH x|SCRIPT KILL|SCRIPT LOAD|SCRIPT EXISTS x|\
    EVAL return|EVAL return -1|EVAL return 2 a|EVAL return x|EVALSHA x 0|\
    PUBLISH c m|PUBLISH c|SUBSCRIBE|UNSUBSCRIBE|PUNSUBSCRIBE c|PUBSUB|PUBSUB HELP|PUBSUB NUMSUB|PUBSUB BOGUS|\
    SLOWLOG|SLOWLOG BOGUS|SLOWLOG HELP|SLOWLOG GET|SLOWLOG GET -2|SLOWLOG GET x|SLOWLOG LEN|SLOWLOG LEN x|SLOWLOG RESET|\
    INFO|INFO replication|INFO REPLICATION cluster|INFO nope|INFO cluster|\
    MEMORY|MEMORY BOGUS|MEMORY HELP|MEMORY USAGE|MEMORY USAGE nobody|MEMORY USAGE a SAMPLES 5|MEMORY USAGE a SAMPLES x|\
    MEMORY USAGE a SAMPLES -1|MEMORY USAGE a BOGUS 5|MEMORY USAGE a SAMPLES|\
    MODULE|MODULE BOGUS|MODULE HELP|MODULE LIST|OBJECT|OBJECT BOGUS a|OBJECT ENCODING|OBJECT FREQ a b|OBJECT HELP|OBJECT HELP x|\
    CLIENT KILL TYPE pubsub|CLIENT KILL TYPE master|CLIENT KILL TYPE x|CLIENT KILL USER nobody|CLIENT LIST TYPE replica|\
    WAIT|WAIT 0|WAIT 0 0|WAIT 0 10|WAIT 1 1|WAIT x 0|WAIT 0 x|WAIT 0 -1|WAIT -1 1|WAITAOF 0 0|WAITAOF 2 0 0|WAITAOF 0 0 x|\
    SCAN|SCAN x|SCAN -1|SCAN 0|SCAN 0 COUNT 0|SCAN 0 COUNT x|SCAN 0 COUNT -1|SCAN 0 BOGUS|SCAN 0 BOGUS x|SCAN 0 MATCH|\
    SCAN 0 TYPE list|SCAN 0 TYPE bogus|SCAN 0 MATCH nope*|SCAN 18446744073709551616|SCAN 00|SCAN 0x|SCAN  0|\
    NOSUCH|nosuch a b|NOSUCH ''|GET|get|MSET a|MSET a 1 b|mget|del|SUBSTR a 0|EXPIRE a|EXPIRE a 1000000 BOGUS|\
    EXPIRE nobody x|GETEX|GETEX a EX|TTL|TTL a b|PERSIST|TYPE|STRLEN a b|SETEX a  v|EXPIRE a |GET |SETEX a 1000000|PSETEX a";

pub const STRINGS: &[Weighted] = &[
    (12, "SET K V"),
    (2, "SET K V EX N"),
    (2, "SET K V PX N"),
    (2, "SET K V EXAT N"),
    (2, "SET K V PXAT N"),
    (2, "SET K V KEEPTTL"),
    (1, "SET K V NX"),
    (1, "SET K V GET"),
    (1, "SET K V EX N PX N"),
    (1, "SET K V EX N EX N"),
    (1, "SET K V NX EX N"),
    (1, "SET K V XX NX"),
    (1, "SET K V KEEPTTL EX N"),
    (2, "SETEX K N V"),
    (2, "PSETEX K N V"),
    (8, "GET K"),
    (2, "GETEX K"),
    (2, "GETEX K EX N"),
    (2, "GETEX K PX N"),
    (1, "GETEX K EXAT N"),
    (1, "GETEX K PXAT N"),
    (2, "GETEX K PERSIST"),
    (1, "GETEX K KEEPTTL"),
    (1, "GETEX K PX N PX N"),
    (3, "GETRANGE K I I"),
    (1, "GETRANGE K N N"),
    (1, "SUBSTR K I I"),
    (3, "MGET K K K"),
    (3, "MSET K V K V"),
    (1, "MSET K V K V K V"),
    (2, "STRLEN K"),
    (2, "TYPE K"),
    (3, "DEL K"),
    (2, "DEL K K K"),
    (2, "UNLINK K K"),
    (2, "EXISTS K K"),
    (1, "TOUCH K K"),
    (3, "EXPIRE K N"),
    (2, "PEXPIRE K N"),
    (2, "EXPIREAT K N"),
    (2, "PEXPIREAT K N"),
    (1, "EXPIRE K N NX"),
    (1, "EXPIRE K N NX GT"),
    (1, "PEXPIRE K N LT GT"),
    (2, "PERSIST K"),
    (3, "TTL K"),
    (2, "PTTL K"),
    (2, "EXPIRETIME K"),
    (2, "PEXPIRETIME K"),
    (1, "MEMORY USAGE K"),
    (4, "SET K I"),
    (2, "SET K N"),
    (3, "SET K I NX/XX GET/KEEPTTL"),
    (2, "SET K V PXAT N NX/XX GET"),
    (4, "SET K 1/2 IFEQ/IFNE 1/2"),
    (2, "SET K 1/2 GET/KEEPTTL/NX IFEQ/IFNE 1/2"),
    (1, "DELEX K"),
    (4, "DELEX K IFEQ/IFNE 1/2"),
    (2, "SETNX K V"),
    (2, "RESTORE K 0/3000000000000 P ABSTTL"),
    (1, "RESTORE K 0/5000000/-1/x P REPLACE ABSTTL/x"),
    (1, "RESTORE K 0 V REPLACE"),
    (1, "RESTORE-ASKING K 0 P"),
    (2, "GETSET K 1/2"),
    (2, "GETDEL K"),
    (4, "INCR K"),
    (2, "DECR K"),
    (2, "INCRBY K N"),
    (2, "DECRBY K N"),
    (4, "INCRBYFLOAT K 0.5/-1.5/5e2/+.5/-0/inf/nan/x/"),
    (3, "APPEND K V"),
    (3, "SETRANGE K I V"),
    (1, "SETRANGE K N V"),
    (3, "SETBIT K O 0/1/1/2"),
    (2, "GETBIT K O"),
    (4, "BITFIELD K SET/INCRBY B O N GET B O"),
    (6, "BITFIELD K OVERFLOW WRAP/SAT/FAIL SET/INCRBY B O I INCRBY B O N"),
    (1, "BITFIELD_RO K GET B O"),
    (1, "BITFIELD_RO K SET B O I"),
    (4, "PEXPIREAT K 5/3000000000000/3000009000000 NX/XX/GT/LT"),
    (2, "EXPIREAT K N XX GT/LT"),
    (2, "EXPIRE K N NX/XX"),
    (1, "BITCOUNT K"),
    (2, "BITCOUNT K I I"),
    (3, "BITCOUNT K I I BIT/BIT/byte"),
    (1, "BITPOS K 0/1/2"),
    (2, "BITPOS K 0/1 I"),
    (4, "BITPOS K 0/1 I I BIT/BIT/byte"),
];

/// Mixed into every sequence.
pub const ANY_TYPE: &[Weighted] = &[
    (3, "DEL C"),
    (1, "HSET K M M"),
    (1, "SADD K M"),
    (1, "ZADD K 0 M"),
    (1, "RPUSH K M"),
    (2, "PEXPIREAT C 3000000000000"),
    (1, "TYPE C"),
    (1, "OBJECT ENCODING/REFCOUNT C"),
];

const HASHES: &[Weighted] = &[
    (6, "HSET C M M"),
    (4, "HSET C M I M M M I"),
    (1, "HMSET C M N M M"),
    (2, "HSETNX C M M"),
    (2, "HGET C M"),
    (1, "HMGET C M M M"),
    (3, "HDEL C M M"),
    (2, "HSETEX C KEEPTTL/FNX/FXX FIELDS 2 M M M M"),
    (2, "HGETDEL C FIELDS 2 M M"),
    (1, "HGETDEL C FIELDS/FIELDS/x 1/1/0/2/x M"),
    (1, "HEXISTS/HSTRLEN C M"),
    (3, "HGETALL/HKEYS/HVALS/HLEN C"),
    (2, "HINCRBY C M I"),
    (1, "HINCRBY C M N"),
    (2, "HINCRBYFLOAT C M 0.5/-1.5/5e2/inf/x"),
    (1, "HRANDFIELD C"),
    (1, "HRANDFIELD C I"),
    (1, "HRANDFIELD C I WITHVALUES/WITHVALUES/x"),
    (1, "HSCAN C 0/0/x"),
    (1, "HSCAN C 0 NOVALUES MATCH G"),
    (1, "HSCAN C 0 MATCH G COUNT 1000/1000/0"),
];

const SETS: &[Weighted] = &[
    (4, "SADD C M"),
    (5, "SADD C M M M M"),
    (3, "SREM C M M"),
    (2, "SISMEMBER C M"),
    (1, "SMISMEMBER C M M M"),
    (3, "SMEMBERS/SCARD C"),
    (1, "SUNION/SINTER/SDIFF C"),
    (1, "SUNION/SINTER/SDIFF a a"),
    (1, "SPOP C 0/1000/-1/x"),
    (1, "SRANDMEMBER C"),
    (2, "SRANDMEMBER C I"),
    (2, "SSCAN C 0 MATCH G COUNT 1000"),
];

const SORTED_SETS: &[Weighted] = &[
    (8, "ZADD C S M S M S M"),
    (4, "ZADD C NX/XX/GT/LT/CH CH/CH/XX/GT S M S M"),
    (3, "ZADD C NX/XX/GT/LT/CH INCR S M"),
    (2, "ZINCRBY C S M"),
    (2, "ZREM C M M"),
    (1, "ZCARD C"),
    (2, "ZSCORE/ZRANK/ZREVRANK C M"),
    (1, "ZRANK/ZREVRANK C M WITHSCORE"),
    (1, "ZMSCORE C M M M"),
    (2, "ZRANGE/ZREVRANGE/ZREMRANGEBYRANK C J J"),
    (2, "ZRANGE/ZREVRANGE C J J REV/WITHSCORES WITHSCORES"),
    (1, "ZRANGE C J J LIMIT J J"),
    (3, "ZCOUNT/ZRANGEBYSCORE/ZREMRANGEBYSCORE C R R"),
    (3, "ZRANGE C R R BYSCORE REV/WITHSCORES LIMIT J J"),
    (3, "ZRANGEBYSCORE/ZREVRANGEBYSCORE C R R LIMIT J J WITHSCORES"),
    (1, "ZPOPMIN/ZPOPMAX C"),
    (1, "ZPOPMIN/ZPOPMAX C J"),
    (1, "ZMPOP 1/1/0/5 C MIN/MAX/x"),
    (1, "ZMPOP 1 C MIN/MAX COUNT J"),
    (1, "ZRANDMEMBER C"),
    (1, "ZRANDMEMBER C I WITHSCORES"),
    (1, "ZSCAN C 0 MATCH G"),
];

/// Redis defines ranges of members only if all scores are equal.
const EQUAL_SCORES: &[Weighted] = &[
    (4, "ZADD C 0 M 0 M 0 M"),
    (4, "ZLEXCOUNT/ZRANGEBYLEX/ZREVRANGEBYLEX/ZREMRANGEBYLEX C L L"),
    (2, "ZRANGEBYLEX/ZREVRANGEBYLEX C L L LIMIT J J"),
    (2, "ZRANGE C L L BYLEX LIMIT J J"),
    (2, "ZRANGE C L L BYLEX REV/REV/WITHSCORES"),
];

const LISTS: &[Weighted] = &[
    (6, "LPUSH/RPUSH C M x/1 M x/1"),
    (3, "LPUSH/RPUSH/LPUSHX/RPUSHX C I"),
    (1, "RPUSH C V"),
    (3, "LPOP/RPOP/LLEN C"),
    (3, "LPOP/RPOP/LINDEX C J"),
    (3, "LRANGE/LRANGE/LTRIM C J J"),
    (2, "LSET C I M"),
    (2, "LREM C J x/1"),
    (2, "LINSERT C BEFORE/AFTER M M"),
    (1, "LPOS C M"),
    (2, "LPOS C x/1 RANK/COUNT/MAXLEN J"),
    (2, "LPOS C x/1 RANK J COUNT 0/1/2 MAXLEN 0/3/9"),
    (2, "LMOVE a a LEFT/RIGHT/x LEFT/RIGHT"),
    (1, "RPOPLPUSH a a"),
    (1, "LMPOP 1 C LEFT/RIGHT"),
    (1, "LMPOP 1 C LEFT/RIGHT COUNT J"),
    (1, "SORT/SORT_RO C ALPHA ASC/DESC GET #"),
];

pub const HYPERLOGLOGS: &[Weighted] = &[
    (1, "PFADD C"),
    (4, "PFADD C M V W"),
    (3, "PFADD C ..."),
    (4, "PFCOUNT C"),
    (1, "PFCOUNT/PFMERGE a a"),
    (1, "PFMERGE C"),
    (2, "GET/STRLEN C"),
];

/// No member is near a pole, where Redis misses some.
const POSITIONS: &[Weighted] = &[
    (12, "GEOADD C X Y E X Y E X Y E X Y E"),
    (2, "GEOADD C NX/XX/CH CH/CH/XX X Y E X Y E"),
    (1, "GEOADD C 1/181/x/inf 1/-86/nan E"),
    (2, "GEODIST C E E"),
    (2, "GEODIST C E E m/KM/ft/mi/x"),
    (3, "GEOPOS/GEOHASH C E E"),
    (1, "ZREM/ZSCORE C E"),
    (2, "GEORADIUS/GEORADIUS_RO C X Y Z km/mi"),
    (3, "GEORADIUS/GEORADIUS_RO C X Y Z km/mi/m ASC/DESC WITHDIST/WITHHASH/WITHCOORD"),
    (3, "GEORADIUSBYMEMBER/GEORADIUSBYMEMBER_RO C E Z km/ft COUNT 1/2/5/0 WITHDIST/DESC"),
    (1, "GEORADIUSBYMEMBER/GEORADIUSBYMEMBER_RO a E Z km STORE a"),
    (3, "GEOSEARCH C FROMLONLAT X Y BYRADIUS Z km WITHCOORD WITHDIST/ASC/ANY"),
    (3, "GEOSEARCH C FROMMEMBER E BYBOX Z Z km/mi ASC/DESC WITHDIST"),
    (3, "GEOSEARCH C BYBOX Z Z km FROMLONLAT X Y COUNT 1/3 ASC/DESC/ANY/WITHHASH"),
    (1, "GEOSEARCH C FROMMEMBER/COUNT 1 FROMLONLAT/BYRADIUS 1 1/m ASC"),
    (1, "GEOSEARCHSTORE a a FROMLONLAT X Y BYRADIUS Z km ASC/ASC/WITHDIST"),
];

/// Templates that are sent together, and leave the connection as they found it. Each command has one reply.
pub const SERIES: &[&str] = &[
    "MULTI; SET K V; SETEX K 1000000 V; MSET K V K V; EXPIRE K 1000000; DEL/UNLINK K K; EXEC",
    "MULTI; WATCH a; MULTI; UNWATCH; PUBLISH c V; INCR a; EXEC",
    "DEL b; SADD b M; SRANDMEMBER b -2; SPOP b; SPOP b",
    "DEL b; RPUSH/ZADD b I I I I; SORT b BY nosort ASC/DESC LIMIT J J; DEL b",
    "DEL b; RPUSH/SADD/ZADD/HSET b I I I 1/-2.5/1e3/x; SORT b ASC/DESC LIMIT J J; DEL b",
    "SELECT 1; GET K; RPUSH b M; KEYS *; FLUSHDB; SELECT 0",
    "DEL b; PFADD b M W; APPEND b hello/!/~; PFCOUNT b; PFMERGE b; DEL b",
    "DEL b; PFADD b ...; SETRANGE b 0/3/4 x; PFCOUNT b; PFADD b M; DEL b",
    "DEL b; GEOADD b X Y p X Y q X Y r; GEORADIUS b X Y Z km STOREDIST b; ZRANGE b 0 -1 WITHSCORES; DEL b",
    "SELECT -1/16/x; SELECT 0",
    "SUBSCRIBE c; SUBSCRIBE c; PING; PING V; GET K; PUBSUB NUMSUB c d; PUBSUB CHANNELS; UNSUBSCRIBE d; UNSUBSCRIBE",
    "PSUBSCRIBE c*; SUBSCRIBE d; PUBSUB NUMPAT; PUBSUB CHANNELS c*/?; PUNSUBSCRIBE; UNSUBSCRIBE d",
    "SPUBLISH c V; SSUBSCRIBE c; PUBSUB SHARDNUMSUB c d; PUBSUB SHARDCHANNELS; SUNSUBSCRIBE",
    "SCRIPT LOAD return¤1; SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db x; \
     EVALSHA/EVALSHA_RO E0E1F9FABFC9D4800C877A703B823AC0578FF8DB 0/1 K; \
     SCRIPT FLUSH; EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0",
    "EVAL/EVAL_RO return¤1 0; EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0",
];

/// Scripts that run their arguments as a command.
pub const FORWARDERS: [&str; 2] = ["return redis.call(unpack(ARGV))", "return redis.pcall(unpack(ARGV))"];

/// Scripts that get a key, a member and a small number.
pub const SCRIPTS: &[&str] = &[
    "return {KEYS[1], ARGV[1], ARGV[2] / 4, #KEYS, #ARGV, true, false, {{}}, nil, 1}",
    "return tonumber(ARGV[2]) > 0",
    "return {tostring(ARGV[2] / 7), tostring(ARGV[2] * 1e15), string.format('%d %5.2f', ARGV[2], ARGV[2] / 3)}",
    "return {redis.status_reply('FINE'), redis.error_reply('MINE ' .. ARGV[2]), {double = ARGV[2] / 2}}",
    "return {{map = {a = 1}}, {set = {a = true}}}",
    "return redis.error_reply(ARGV[2])",
    "redis.replicate_commands() return {redis.sha1hex(ARGV[1]), #redis.call('TIME')}",
    "return cjson.encode({ARGV[2], ARGV[2] / 3, {a = cjson.null}, {}, true, 'a/b\\n'})",
    "return cjson.decode('[' .. ARGV[2] .. ', \"\\\\u00e9\", [true]]')",
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end \
     return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', 1e9)",
    "local sum = redis.call('HINCRBY', KEYS[1], ARGV[1], ARGV[2] * 2) \
     if sum < 0 then redis.call('HDEL', KEYS[1], ARGV[1]) end return redis.call('HGETALL', KEYS[1])",
    "redis.call('RPUSH', KEYS[1], ARGV[2] / 4) redis.call('INCR', KEYS[1])",
    "local reply = redis.pcall('LPOP', KEYS[1], ARGV[2]) return {type(reply), reply and reply.err}",
    "return {pcall(redis.call, 'SADD', KEYS[1], ARGV[1])}",
    "return {redis.call('TYPE', KEYS[1]).ok, redis.call('PUBLISH', 'c', ARGV[1]) >= 0}",
    "return {redis.pcall('GET'), redis.pcall('GET', {}), redis.pcall()}",
];
