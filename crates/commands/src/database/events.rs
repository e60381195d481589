//! Derives the events of keyspace notifications from what each command has done to its keys.
//!
//! Commands know nothing of events. The keys that a write names are compared before and after it, and one table gives the name of
//! its event. The event `expired` has no command, and comes from [`expiries`](super::expiries).

use bytes::Bytes;
use quorate_types::Timestamp;
use quorate_wire::internal::KeyEvent;
use quorate_wire::{Command, Notifications, Reply};

use super::Database;
use crate::args::Args;

/// The flag of its class, and its name.
type Event = (char, &'static str);

/// A Redis command that has run.
pub(crate) struct Called<'a> {
    /// In lower case.
    pub(crate) name: &'static str,
    pub(crate) args: &'a Args<'a>,
    /// The position of its last key in `args`.
    pub(crate) last_key: usize,
    pub(crate) reply: Option<&'a Reply>,
}

/// What a run announces.
#[derive(Clone, Copy, Debug, Default)]
pub struct Announcing {
    /// The flags of the keyspace.
    pub flags: Notifications,
    /// If expired keys are announced: the timestamp of the commit since which `due` lists them.
    pub listed_since: Option<Timestamp>,
}

/// The events of a run so far.
#[derive(Debug, Default)]
pub(super) struct Events {
    pub(super) announcing: Announcing,
    pub(super) recorded: Vec<KeyEvent>,
}

/// Whether a key exists, and until when.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Life {
    Absent,
    Lasting,
    Until(u64),
}

impl Life {
    fn new(value: Option<&Bytes>, expires_at_ms: Option<u64>) -> Life {
        value.map_or(Life::Absent, |_| expires_at_ms.map_or(Life::Lasting, Life::Until))
    }
}

/// A key before a command.
pub(crate) struct Before<'a> {
    name: &'a [u8],
    life: Life,
    was_written: bool,
}

/// A key that a command has written.
struct Change {
    name: Bytes,
    before: Life,
    after: Life,
}

impl Database {
    /// Makes the run record its events, which [`Finished::events`](super::Finished::events) then has.
    pub fn announce(&mut self, announcing: Announcing) {
        self.events.announcing = announcing;
    }

    pub(crate) fn records_events(&self) -> bool {
        self.events.announcing.flags.is_on()
    }

    /// Notes the keys `names` without loading them. They count as not written until [`Database::record_events`], which must follow.
    pub(crate) fn before_write<'a>(&mut self, names: impl Iterator<Item = &'a [u8]>) -> Vec<Before<'a>> {
        let before = |name| {
            if let Some(key) = self.keys.get_mut(name) {
                let was_written = std::mem::take(&mut key.is_written);
                return Before { name, life: Life::new(key.value.as_ref(), key.expires_at_ms), was_written };
            }
            let live = self.run.records.get(name).and_then(|stored| self.live_value(stored));
            let life = live.map_or(Life::Absent, |(value, expiry)| Life::new(Some(value), expiry));
            Before { name, life, was_written: false }
        };
        names.map(before).collect()
    }

    /// Records the events of `command`, which has run since `keys` were noted.
    pub(crate) fn record_events(&mut self, command: &Called<'_>, keys: &[Before<'_>]) {
        let args = command.args;
        // The flag is taken so that a key which is named twice has its events once.
        let mut changes = Vec::new();
        for before in keys {
            if let Some(key) = self.keys.get_mut(before.name)
                && std::mem::take(&mut key.is_written)
            {
                let after = Life::new(key.value.as_ref(), key.expires_at_ms);
                let name = Bytes::copy_from_slice(before.name);
                changes.push(Change { name, before: before.life, after });
            }
        }
        let earlier = keys.iter().filter(|before| before.was_written).map(|before| before.name);
        for name in earlier.chain(changes.iter().map(|change| &change.name[..])) {
            self.keys.get_mut(name).expect("a written key stays until the run ends").is_written = true;
        }
        if let Some([pop, push]) = ends_of_move(command.name, args).filter(|_| !changes.is_empty()) {
            self.record(('l', push), &args.bytes(2));
            self.record(('l', pop), &args.bytes(1));
            changes.retain(|change| change.after == Life::Absent);
        }
        for change in &changes {
            let own = event_of(command, &change.name);
            for event in change.events(own, command.name, args).into_iter().flatten() {
                self.record(event, &change.name);
            }
        }
    }

    fn record(&mut self, (class, name): Event, key: &Bytes) {
        if self.events.announcing.flags.has(class) {
            self.run.count(|usage| usage.other += size_of::<KeyEvent>() + key.len());
            self.events.recorded.push(KeyEvent { name, key: key.clone() });
        }
    }
}

impl Change {
    /// The event `own` of its `command`, and the event for its expiry or deletion.
    fn events(&self, own: Option<Event>, command: &str, args: &Args<'_>) -> [Option<Event>; 2] {
        let name = own.map_or("", |(_, name)| name);
        if self.after == Life::Absent {
            // A command that has nothing to store only deletes its destination.
            let own = own.filter(|_| name != "set" && !name.ends_with("store"));
            return [own, (self.before != Life::Absent && name != "rename_from").then_some(('g', "del"))];
        }
        let keeps_expiry = || self.after == self.before && (3..args.len()).any(|at| args.is(at, "KEEPTTL"));
        let sets_expiry = command.contains("expire") || matches!(command, "getex" | "persist");
        let second = match (self.before, self.after) {
            (_, Life::Until(_)) if sets_expiry || name == "set" && !keeps_expiry() => Some(('g', "expire")),
            (Life::Until(_), Life::Lasting) if sets_expiry => Some(('g', "persist")),
            _ => None,
        };
        [own, second]
    }
}

/// The event that a command has for `key` itself.
fn event_of(&Called { name, args, last_key, reply }: &Called<'_>, key: &[u8]) -> Option<Event> {
    const XGROUP: [&str; 5] =
        ["xgroup-create", "xgroup-createconsumer", "xgroup-delconsumer", "xgroup-destroy", "xgroup-setid"];
    let is_first = key == args.at(1);
    let follows_keys = |word| args.is(last_key + 1, word);
    let has_deleted = || matches!(reply, Some(Reply::Array(results)) if results.contains(&Reply::Integer(1)));
    let options = || (2..args.len()).take_while(|at| args.at(*at).iter().all(u8::is_ascii_alphabetic));
    Some(match name {
        "copy" => ('g', "copy_to"),
        "rename" | "renamenx" => ('g', if is_first { "rename_from" } else { "rename_to" }),
        "restore" | "restore-asking" => ('g', "restore"),
        "bitop" | "getset" | "mset" | "msetex" | "msetnx" | "psetex" | "set" | "setex" | "setnx" => {
            ('$', "set")
        }
        "append" | "incrbyfloat" | "setrange" => ('$', name),
        "decr" | "decrby" | "incr" | "incrby" => ('$', "incrby"),
        "bitfield" | "setbit" => ('$', "setbit"),
        "pfadd" | "pfmerge" => ('$', "pfadd"),
        "linsert" | "lrem" | "lset" | "ltrim" => ('l', name),
        "lpush" | "lpushx" => ('l', "lpush"),
        "rpush" | "rpushx" => ('l', "rpush"),
        "blpop" | "lpop" => ('l', "lpop"),
        "brpop" | "rpop" => ('l', "rpop"),
        "blmpop" | "lmpop" => ('l', if follows_keys("LEFT") { "lpop" } else { "rpop" }),
        "sort" => ('l', "sortstore"),
        "sadd" | "sdiffstore" | "sinterstore" | "spop" | "srem" | "sunionstore" => ('s', name),
        "smove" => ('s', if is_first { "srem" } else { "sadd" }),
        "hincrby" | "hincrbyfloat" => ('h', name),
        "hmset" | "hset" | "hsetex" | "hsetnx" => ('h', "hset"),
        "hdel" | "hgetdel" => ('h', "hdel"),
        "zadd" if options().any(|at| args.is(at, "INCR")) => ('z', "zincr"),
        "zincrby" => ('z', "zincr"),
        "geoadd" | "zadd" => ('z', "zadd"),
        "bzpopmin" | "zpopmin" => ('z', "zpopmin"),
        "bzpopmax" | "zpopmax" => ('z', "zpopmax"),
        "bzmpop" | "zmpop" => ('z', if follows_keys("MIN") { "zpopmin" } else { "zpopmax" }),
        "georadius" | "georadiusbymember" => ('z', "georadiusstore"),
        "geosearchstore" | "zdiffstore" | "zinterstore" | "zrangestore" | "zunionstore" | "zrem"
        | "zremrangebylex" | "zremrangebyrank" | "zremrangebyscore" => ('z', name),
        "xadd" | "xdel" | "xsetid" | "xtrim" => ('t', name),
        "xackdel" | "xdelex" if has_deleted() => ('t', "xdel"),
        "xgroup" => ('t', XGROUP.into_iter().find(|event| args.is(1, &event["xgroup-".len()..]))?),
        _ => return None,
    })
}

/// The events of the source and of the destination, if `command` moves an element between lists.
fn ends_of_move(command: &str, args: &Args<'_>) -> Option<[&'static str; 2]> {
    match command {
        "brpoplpush" | "rpoplpush" => Some(["rpop", "lpush"]),
        "blmove" | "lmove" => Some([
            if args.is(3, "LEFT") { "lpop" } else { "rpop" },
            if args.is(4, "LEFT") { "lpush" } else { "rpush" },
        ]),
        _ => None,
    }
}

/// The words of a Redis command that has the same events as the native `command`, if that may write.
pub(super) fn redis_words(command: &Command) -> Option<&'static [&'static str]> {
    Some(match command {
        Command::Get | Command::GetBits(_) | Command::ExpiresAt => return None,
        Command::Set { expiry: quorate_wire::ExpiryRequest::Keep, .. } => &["set", "", "", "keepttl"],
        Command::Set { .. } => &["set", ""],
        Command::Delete(_) => &["del", ""],
        Command::Expire(_) | Command::ExpireIf(..) => &["expire", ""],
        Command::Increment(_) => &["incrby", ""],
        Command::IncrementFloat(_) => &["incrbyfloat", ""],
        Command::Append(_) => &["append", ""],
        Command::SetRange(..) => &["setrange", ""],
        Command::SetBits(..) | Command::IncrementBits(..) => &["setbit", ""],
    })
}
