//! Compares the keyspace notifications of a serial keyspace with those of a real Redis.

use std::io;

use libtest_mimic::Failed;
use quorate_commands::{Access, COMMANDS};

use super::connection::{Command, Connection};
use super::peer::{NOT_INSTALLED, Peer};

/// Commands, which are separated by `; `. Each line begins without keys.
const SEQUENCES: &[&str] = &[
    "SET a 1; SET a 2 EX 100; SET a 3 KEEPTTL; SET a 4 NX; SET b 1 XX; SETNX b 1; SETEX b 100 1; GETSET b 2; MSET a 1 b 2",
    "MSETNX a 1 b 1; MSETNX a 1 c 1; MSETEX 2 a 1 c 1; DEL a b a d; UNLINK c",
    "INCR a; DECRBY a 2; INCRBYFLOAT a 1.5; APPEND a x; SETRANGE a 1 y; INCR a; GETDEL a; GETDEL a",
    "SETBIT a 9 1; BITFIELD a SET u4 0 3; BITFIELD a GET u4 0; BITOP NOT b a; BITOP AND b c d; BITOP AND b c d",
    "SET a 1; PERSIST a; EXPIRE a 100; EXPIRE a 50 GT; PEXPIREAT a 3000000000000; PERSIST a; EXPIRE a -1; EXPIRE a 1",
    "SET a 1; GETEX a; GETEX a PERSIST; GETEX a EX 100; GETEX a PERSIST; GETEX a PXAT 1",
    "SET a 1 EX 100; RENAME a a; RENAME a b; COPY b a; COPY b a; COPY b a REPLACE; RENAMENX a b; RENAME a b; RENAMENX b c",
    "LPUSHX a 1; RPUSH a 1 2 3 4 5 6; LPUSH a 0; RPUSHX a 7; LINSERT a BEFORE 1 x; LINSERT a BEFORE y x; LSET a 0 z",
    "RPUSH a 1 2 3 4 5 6; LREM a 0 1; LREM a 0 1; LPOP a; BRPOP b a 1; LMPOP 2 b a LEFT; LTRIM a 1 0",
    "RPUSH a 1 2; RPOPLPUSH a a; LMOVE a b LEFT RIGHT; BLMOVE a b RIGHT LEFT 1; SORT b STORE c; SORT a STORE c",
    "SADD a 1 2 3; SADD a 1; SREM a 1; SREM a 1; SMOVE a b 2; SUNIONSTORE c a b; SINTERSTORE c a b; SDIFFSTORE c a b; SPOP a",
    "SADD a 1; SADD b 1; SMOVE a b 1",
    "HSET a f 1; HSET a f 1; HSETNX a f 2; HSETNX a g 2; HMSET a h 1; HINCRBY a f 1; HINCRBYFLOAT a f 1; HDEL a x; HDEL a f g h",
    "ZADD a 1 x 2 y 3 z; ZADD a 1 x; ZADD a XX INCR 1 x; ZADD a inf incr; ZREM a incr; ZINCRBY a 1 x; ZUNIONSTORE b 1 a; ZRANGESTORE c a 0 0; ZINTERSTORE c 2 a d",
    "ZADD a 1 u 2 v 3 w 4 x 5 y 6 z; ZPOPMIN a; BZPOPMAX a 1; ZMPOP 1 a MAX; ZREM a v; ZREMRANGEBYRANK a 0 0; ZREMRANGEBYSCORE a 0 9",
    "XADD a 1-1 f 1; XADD a 2-1 f 1; XGROUP CREATE a g 0; XGROUP CREATECONSUMER a g c; XREADGROUP GROUP g c STREAMS a >; XACK a g 1-1",
    "XADD a 1-1 f 1; XADD a 2-1 f 1; XDEL a 1-1; XDEL a 1-1; XTRIM a MAXLEN 5; XTRIM a MAXLEN 0; XSETID a 9-1",
    "XGROUP CREATE a g 0 MKSTREAM; XGROUP CREATECONSUMER a g c; XGROUP SETID a g 5; XGROUP DELCONSUMER a g c; XGROUP DESTROY a g",
    "PFADD a x; PFADD a x; PFMERGE b a; GEOADD c 1 1 x; GEOSEARCHSTORE d c FROMMEMBER x BYRADIUS 1 m; GEORADIUS c 1 1 1 km STORE d",
    "HSET a f 1; HGETDEL a FIELDS 1 f",
    "HSETEX a FIELDS 1 f 1; HSETEX a FNX FIELDS 1 f 2",
    "SET a 1; DELEX a IFEQ 2; DELEX a IFEQ 1",
    "PSETEX a 100000 1; DECR a; INCRBY a 2; PEXPIRE a 200000; EXPIREAT a 3000000000",
    "SET a 1; EVAL redis.call('RESTORE','b',0,redis.call('DUMP','a')) 0",
    "SET a 1; EVAL redis.call('RESTORE-ASKING','b',0,redis.call('DUMP','a')) 0",
    "RPUSH a 1 2 3 4; RPOP a; BLPOP a 1; BRPOPLPUSH a b 1; BLMPOP 1 2 c a RIGHT",
    "ZADD a 0 u 0 v 0 w 0 x 0 y; ZPOPMAX a; BZPOPMIN a 1; BZMPOP 1 1 a MIN; ZDIFFSTORE b 1 a; ZREMRANGEBYLEX a - +",
    "GEOADD a 1 1 x; GEORADIUSBYMEMBER a x 1 km STORE b",
    "XADD a 1-1 f 1; XGROUP CREATE a g 0; XGROUP CREATECONSUMER a g c; XCLAIM a g c 0 1-1 FORCE; XAUTOCLAIM a g c 0 0",
    "XADD a 1-1 f 1; XADD a 2-1 f 1; XGROUP CREATE a g 0; XGROUP CREATECONSUMER a g c; XREADGROUP GROUP g c STREAMS a >; \
     XDELEX a KEEPREF IDS 1 9-1; XDELEX a KEEPREF IDS 1 1-1; XACKDEL a g KEEPREF IDS 1 2-1",
    "MULTI; SET a 1; DEL a; RPUSH a 1; EXPIRE a 100; INCR a; LPOP a; EXEC",
    "EVAL redis.call('set','a',1)redis.call('del','a') 0",
];

/// `Ok(Some)`: there is no Redis here, and why.
pub fn events_are_those_of_redis() -> Result<Option<String>, Failed> {
    if let Some(name) = write_without_sequence() {
        return Err(format!("{name} writes, but no sequence compares its events").into());
    }
    let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    let (_cluster, endpoint) = crate::endpoints::start_serial("1KiB");
    let (mut ours, mut theirs) = (Server::new(&endpoint)?, Server::new(&peer.addr)?);
    for sequence in SEQUENCES.iter().filter(|sequence| sequence.split("; ").all(|line| peer.knows(line))) {
        let (ours, theirs) = (ours.events(sequence)?, theirs.events(sequence)?);
        if ours != theirs {
            return Err(format!("{sequence}\n  ours   {ours:?}\n  theirs {theirs:?}").into());
        }
    }
    Ok(None)
}

/// A command that writes, and that no sequence sends or calls in a script.
fn write_without_sequence() -> Option<String> {
    let lines = || SEQUENCES.iter().flat_map(|sequence| sequence.split("; "));
    let writes = COMMANDS.iter().filter(|command| command.access == Access::Write);
    writes.map(|command| command.name.to_uppercase()).find(|name| {
        !lines().any(|line| line.starts_with(&format!("{name} ")) || line.contains(&format!("call('{name}'")))
    })
}

struct Server {
    client: Connection,
    subscriber: Connection,
}

impl Server {
    fn new(addr: &str) -> io::Result<Server> {
        let (mut client, mut subscriber) = (Connection::new(addr)?, Connection::new(addr)?);
        client.ask(&Command::of(&["CONFIG", "SET", "notify-keyspace-events", "KEA"]))?;
        subscriber.ask(&Command::of(&["PSUBSCRIBE", "__key*"]))?;
        Ok(Server { client, subscriber })
    }

    /// The messages of `sequence`, and those of a key that then expires.
    fn events(&mut self, sequence: &str) -> io::Result<Vec<String>> {
        for line in sequence.split("; ").chain(["FLUSHDB", "SET end 1 PX 5"]) {
            self.client.ask(&Command::of(&line.split(' ').collect::<Vec<_>>()))?;
        }
        let mut events: Vec<String> = Vec::new();
        while !events.last().is_some_and(|last| last.contains(":expired")) {
            events.push(self.subscriber.receive()?.to_string());
        }
        Ok(events)
    }
}
