//! Draws the requests of the clients. Every value and element contains the id of its request, so a reply shows who wrote it.

use bytes::{Bytes, BytesMut};
use quorate_commands::OwnedArgs;
use quorate_resp::{Proto, Writer};
use quorate_serial::journal_key;
use quorate_types::{KeyspaceId, Level, Limit, PageStart};
use quorate_wire::{ChangeId, Command, ExpiryRequest, RequestBody, Writes};

use crate::cluster::Cluster;
use crate::interpreter::{
    FLOOD, LISTS, READ_PAIR, REQUIRE, ROUTE, ROUTE_AND_ABORT, SORTED_KEYS, SPIN, WRITE_PAIR, keys_of_script,
};
use crate::plan::{SerialExpect, SerialKind};
use crate::random::{Stream, pick};

/// The key to which each transaction appends its id.
pub(super) const ORDER: &str = "order";
/// The list for which clients wait after the faults.
pub(super) const LAST_LIST: &str = "last";
/// The first of these are used often. The others are seldom in the journal or in the cache of a runner.
pub(super) const STRINGS: [&str; 10] = ["s0", "s1", "s2", "s3", "s4", "s5", "s6", "s7", "s8", "s9"];
pub(super) const EXPIRING: [&str; 2] = ["e0", "e1"];
/// A key that is in turn a string and a list.
const MIXED: &str = "mixed";
const BURST_LIST: &str = "burst";
const SETS: [&str; 2] = ["tags0", "tags1"];
pub(super) const STREAM: &str = "events";
/// The lists through which a job passes.
pub(super) const JOB_LISTS: [&str; 4] = ["delayed", "ready", "active", "finished"];
/// The size of each string that a transaction of [`SerialKind::Bulk`] writes.
const BULK_VALUE_BYTES: usize = 700;
/// The keys of [`SerialKind::Pairs`] live long enough to leave a small cache.
pub(super) const PAIR_TTL_MS: u64 = 300;

/// How a request reaches its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::run) enum Form {
    /// Through a Redis connection.
    #[default]
    Redis,
    /// The same, after a `WATCH` of the key that it reads.
    Watch,
    /// As the request of the native protocol that does the same.
    Native,
    /// As a scan of the partition of the key that it reads.
    Page,
    /// Not at all: its replies come from the snapshots of a backup.
    Snapshots,
}

/// What a request does, as commands of the [`Model`](super::model::Model).
#[derive(Clone, Debug, Default)]
pub(in crate::run) struct Program {
    pub commands: Vec<String>,
    pub form: Form,
    /// The read of a watched key and its reply, which must still be the same when the commands run.
    pub watched: Option<(String, String)>,
    /// For a flush: the same for reads of the snapshots that were taken before it.
    pub kept: Vec<(String, String)>,
    pub is_burst: bool,
    pub expect: Option<SerialExpect>,
}

impl Program {
    pub fn of(commands: impl IntoIterator<Item = String>) -> Program {
        Program { commands: commands.into_iter().collect(), ..Program::default() }
    }

    /// A transaction that reads all keys.
    pub fn read_all() -> Program {
        let lists = LISTS.iter().chain(&EXPIRING).chain(&[MIXED, BURST_LIST, LAST_LIST]).chain(&JOB_LISTS);
        let strings = STRINGS.iter().chain(&EXPIRING).chain(&[MIXED, ORDER]).map(|key| format!("GET {key}"));
        let others = ["HGETALL hash", "ZRANGE zset 0 -1"].map(str::to_owned);
        Program::of(lists.map(|key| format!("LRANGE {key} 0 -1")).chain(strings).chain(others))
    }

    /// A transaction that reads the sets and the stream.
    pub fn read_sets_and_stream() -> Program {
        Program::of(SETS.iter().map(|key| format!("SMEMBERS {key}")).chain([format!("XRANGE {STREAM} - +")]))
    }

    /// The transaction that follows a `WATCH`, whose read has got `reply`.
    pub fn after_watch(draw: &mut Stream, id: u64, watch: &Program, reply: String) -> Program {
        Program { watched: Some((watch.commands[0].clone(), reply)), ..transaction(draw, id) }
    }

    pub fn is_flush(&self) -> bool {
        self.commands[0] == "FLUSHDB"
    }

    /// Whether it is a script that hits a limit.
    pub fn is_aborted(&self) -> bool {
        self.commands[0].starts_with(ROUTE_AND_ABORT) || self.exceeded_limit().is_some()
    }

    /// The limit of large runs that must end it.
    pub fn exceeded_limit(&self) -> Option<Limit> {
        match self.commands[0].split_once(' ')?.0 {
            FLOOD => Some(Limit::SerialWorkBytes),
            SPIN => Some(Limit::SerialTime),
            _ => None,
        }
    }

    /// Whether it may end without replies although nothing has failed.
    pub fn may_abort(&self) -> bool {
        self.is_aborted() || self.watched.is_some()
    }

    /// Whether a Redis client sends it. Such a client goes on waiting while a runner is busy, and the others keep their deadlines.
    pub fn uses_redis_connection(&self) -> bool {
        matches!(self.form, Form::Redis | Form::Watch) && !self.commands[0].starts_with("KV.SETTLE ")
    }

    /// Whether it is a script that calls `KEYS`, or a transaction that flushes.
    pub fn lists_keys(&self) -> bool {
        self.commands[0].ends_with('*') || self.is_flush() && self.is_transaction()
    }

    /// Whether it appends its id to [`ORDER`].
    pub fn is_listed(&self) -> bool {
        self.commands[0].strip_prefix("APPEND ").is_some_and(|rest| rest.starts_with(ORDER))
    }

    /// The keys on which it blocks.
    pub fn awaited_keys(&self) -> Vec<&str> {
        match self.words()[..] {
            ["BRPOP", ref keys @ .., _] => keys.to_vec(),
            ["BLMOVE", from, ..] => vec![from],
            _ => Vec::new(),
        }
    }

    /// The words of its first command.
    pub fn words(&self) -> Vec<&str> {
        self.commands[0].split(' ').collect()
    }

    pub fn may_write(&self) -> bool {
        let reads = [
            "GET ",
            "MGET ",
            "EXISTS ",
            "LRANGE ",
            "LLEN ",
            "HGETALL ",
            "ZRANGE ",
            "SMEMBERS ",
            "XRANGE ",
            "XPENDING ",
            "KV.SETTLE ",
            READ_PAIR,
            REQUIRE,
        ];
        !self.commands.iter().all(|command| reads.iter().any(|name| command.starts_with(name)))
    }

    /// The request for it, if it passes no Redis connection.
    pub fn body(&self, cluster: &Cluster) -> RequestBody {
        let (_, keyspace) = cluster.serial_keyspace();
        let words = self.words();
        match (self.form, words[0]) {
            (_, "KV.SETTLE") => {
                let pause_ms = words[1].parse().expect("a pause is a number");
                RequestBody::Settle { keyspace, journal: Some(journal_key(keyspace)), pause_ms }
            }
            (Form::Redis, _) => {
                let program = Box::new(self.for_node());
                RequestBody::Program { keyspace, key: Some(journal_key(keyspace)), program }
            }
            _ => self.native_body(cluster, keyspace, None),
        }
    }

    /// The request of the native protocol for its only command.
    pub fn native_body(&self, cluster: &Cluster, keyspace: KeyspaceId, level: Option<Level>) -> RequestBody {
        let (words, version) = (self.words(), None);
        let key = Bytes::copy_from_slice(words.get(1).map_or(&[][..], |key| key.as_bytes()));
        let value = || Bytes::copy_from_slice(words[2].as_bytes());
        match (self.form, words[0]) {
            (Form::Page, _) => {
                let (partition, start) = (cluster.partition_of(&key), PageStart::First);
                RequestBody::Page { keyspace, partition, start, limit: 1_000, level }
            }
            (_, "GET") => RequestBody::Get { keyspace, key, level },
            (_, "SET") => {
                let expiry = ExpiryRequest::Never;
                RequestBody::Put { keyspace, key, value: value(), level, expiry, version }
            }
            (_, "DELETE") => RequestBody::Delete { keyspace, key, level, version },
            (_, "APPEND") => {
                let commands = vec![Command::Append(value())];
                RequestBody::Change { keyspace, key, commands, id: ChangeId::New }
            }
            _ => RequestBody::Truncate { keyspace, level, version, force: false },
        }
    }

    /// What a Redis client sends for it.
    pub fn encode(&self) -> BytesMut {
        let mut bytes = BytesMut::new();
        let mut writer = Writer::new(&mut bytes, Proto::Resp2);
        let mut add = |command: &str| {
            writer.array(command.split(' ').count());
            command.split(' ').for_each(|word| writer.bulk(word.as_bytes()));
        };
        add("HELLO 3");
        if self.form == Form::Watch {
            add(&format!("WATCH {}", self.words()[1]));
        } else if self.is_transaction() {
            add("MULTI");
        }
        for command in &self.commands {
            let (source, rest) = command.split_once(' ').unwrap_or((command, ""));
            match keys_of_script(source, rest.split(' ').count()) {
                Some(keys) if self.may_write() => add(&format!("EVAL {source} {keys} {rest}")),
                Some(keys) => add(&format!("EVAL_RO {source} {keys} {rest}")),
                None => add(command),
            }
        }
        if self.is_transaction() {
            add("EXEC");
        }
        bytes
    }

    pub fn is_transaction(&self) -> bool {
        self.commands.len() > 1
    }

    /// Its commands as one program, for those who have no connection.
    pub fn for_node(&self) -> quorate_wire::Program {
        let instruction =
            |command: &String| command.split(' ').collect::<OwnedArgs>().args().to_instruction();
        quorate_wire::Program {
            instructions: self.commands.iter().map(instruction).collect(),
            writes: if self.may_write() { Writes::Usually } else { Writes::Never },
            may_write: self.may_write(),
            may_publish: true,
            ..quorate_wire::Program::default()
        }
    }
}

/// A request of this kind. That of a burst is one of its transactions, and that of a backup its first `KV.SETTLE`.
pub(super) fn draw_program(draw: &mut Stream, kind: SerialKind, id: u64) -> Program {
    let (list, other, string) = (pick(draw, &LISTS), pick(draw, &LISTS), string(draw));
    let in_form = |form, command: String| Program { form, ..Program::of([command]) };
    let command = match kind {
        SerialKind::Transactions => return transaction(draw, id),
        SerialKind::Expiry => return expiry(draw, id),
        SerialKind::Bulk => return bulk(id),
        SerialKind::Existence => return existence(draw, id),
        SerialKind::Reads if draw.one_in(6) => return Program::read_all(),
        SerialKind::Bursts => {
            let bytes = pick(draw, &[1, 1, 600]);
            let commands = [
                format!("APPEND {ORDER} {id},"),
                format!("RPUSH {BURST_LIST} {id:0bytes$}"),
                format!("LTRIM {BURST_LIST} -12 -1"),
            ];
            return Program { is_burst: true, ..Program::of(commands) };
        }
        SerialKind::Watches if draw.one_in(2) => return in_form(Form::Watch, format!("GET {string}")),
        SerialKind::Watches => return in_form(Form::Watch, format!("LRANGE {list} 0 -1")),
        SerialKind::Scans => return in_form(Form::Page, format!("GET {string}")),
        SerialKind::Flushes => return in_form(Form::Native, "FLUSHDB".to_owned()),
        SerialKind::FlushingTransactions => {
            return Program::of(["FLUSHDB".to_owned(), format!("SET {string} {id}.")]);
        }
        SerialKind::Native => {
            let command = match pick(draw, &["GET", "GET", "SET", "DELETE", "APPEND"]) {
                name @ ("SET" | "APPEND") => format!("{name} {string} {id}."),
                name => format!("{name} {string}"),
            };
            return in_form(Form::Native, command);
        }
        // It scans all partitions, which takes long.
        SerialKind::Scripts if draw.one_in(20) => format!("{SORTED_KEYS} s*"),
        SerialKind::Scripts => format!("{} {list}", pick(draw, &[ROUTE, ROUTE, ROUTE_AND_ABORT])),
        SerialKind::Evictable | SerialKind::Permanent => {
            unreachable!("their commands depend on the earlier ones")
        }
        SerialKind::Pairs => format!("{WRITE_PAIR} pair-{id} {PAIR_TTL_MS}"),
        SerialKind::Backups => format!("KV.SETTLE {}", pick(draw, &[0, 30, 300])),
        SerialKind::Sets => set_command(draw),
        SerialKind::Streams => stream_command(draw, id),
        SerialKind::Pushes => {
            let elements: Vec<String> = (0..=draw.below(3)).map(|at| format!("{id}.{at:04}")).collect();
            format!("RPUSH {} {}", LISTS[0], elements.join(" "))
        }
        SerialKind::Pops => format!("LPOP {}", LISTS[0]),
        SerialKind::Polls => format!("BRPOP {} 0.01", LISTS[0]),
        SerialKind::Oversized => format!("{} {list}", pick(draw, &[FLOOD, SPIN])),
        SerialKind::UnusedKeys => {
            let keys: Vec<String> = (0..12).map(|at| format!("absent-{id}-{at}")).collect();
            format!("{REQUIRE} {}", keys.join(" "))
        }
        SerialKind::Blocking => {
            let timeout = pick(draw, &["0", "0", "0.2", "3"]);
            match draw.below(3) {
                0 => format!("BLMOVE {list} {other} LEFT RIGHT {timeout}"),
                1 => format!("BRPOP {list} {other} {timeout}"),
                _ => format!("BRPOP {list} {timeout}"),
            }
        }
        _ => command(draw, kind, &id.to_string()),
    };
    Program::of([command])
}

/// The read of the pair that the request `id` has written.
pub(super) fn read_of_pair(draw: &mut Stream, id: u64) -> Program {
    let pattern = if draw.one_in(6) { format!(" pair-{id}-*") } else { String::new() };
    Program::of([format!("{READ_PAIR} pair-{id}{pattern}")])
}

fn transaction(draw: &mut Stream, id: u64) -> Program {
    use SerialKind::{Large, Lists, Reads, Strings};
    let message = draw.one_in(4).then(|| format!("PUBLISH channel {id}"));
    let own = (0..=draw.below(3)).map(|at| {
        let kind = pick(draw, &[Strings, Strings, Lists, Lists, Large, Reads]);
        command(draw, kind, &format!("{id}-{at}"))
    });
    Program::of(
        [format!("APPEND {ORDER} {id},"), format!("GET {ORDER}")].into_iter().chain(own).chain(message),
    )
}

/// Its id in [`ORDER`] shows whether it has run twice, and the strings whether it has run in part.
fn bulk(id: u64) -> Program {
    let pairs = STRINGS.map(|key| format!("{key} {id:0BULK_VALUE_BYTES$}"));
    Program::of([format!("APPEND {ORDER} {id},"), format!("MSET {}", pairs.join(" "))])
}

/// Its strings are larger than a small page, so a runner drops them if it needs only their summaries.
fn existence(draw: &mut Stream, id: u64) -> Program {
    let string = string(draw);
    let other = pick(draw, &[LISTS[0], ORDER, MIXED, "hash", "zset"]);
    match draw.below(4) {
        0 => Program::of([format!("SET {string} {id:0300}")]),
        1 => Program::of([format!("EXISTS {string}"), format!("GET {string}")]),
        _ => Program::of([format!("EXISTS {string} {other}")]),
    }
}

/// These keys get only writes that replace them, because the model does not know whether they have expired.
fn expiry(draw: &mut Stream, id: u64) -> Program {
    let key = pick(draw, &EXPIRING);
    match draw.below(4) {
        0 => Program::of([format!("SET {key} {id}")]),
        1 => Program::of([format!("LRANGE {key} 0 -1")]),
        _ => Program::of([
            format!("DEL {key}"),
            format!("RPUSH {key} {}", many(draw, |_, at| format!("{id}.{at:04}"))),
            format!("PEXPIRE {key} {}", pick(draw, &[5, 50, 400, 1_500])),
        ]),
    }
}

/// One command that writes `value`, or elements that begin with it, if it writes.
fn command(draw: &mut Stream, kind: SerialKind, value: &str) -> String {
    use SerialKind::{Errors, Large, Lists, Strings};
    let (list, other, string, second) = (pick(draw, &LISTS), pick(draw, &LISTS), string(draw), string(draw));
    let field = |draw: &mut Stream| format!("field-{:02}", draw.below(80));
    match (kind, draw.below(10)) {
        (Strings, 0..=3) => format!("SET {string} {value}"),
        (Strings, 4 | 5) => format!("MSET {string} {value} {second} {value}+"),
        (Strings, 6) => format!("APPEND {string} {value}."),
        (Strings, _) => format!("DEL {string}"),
        (Lists, 0..=3) => format!("RPUSH {list} {value}"),
        (Lists, 4..=7) => format!("LPOP {list}"),
        (Lists, _) => format!("LMOVE {list} {other} LEFT RIGHT"),
        (Large, 0 | 1) => format!("RPUSH {list} {}", many(draw, |_, at| format!("{value}.{at:04}"))),
        (Large, 2) => {
            format!("HSET hash {}", many(draw, |draw, _| format!("{} {}", field(draw), draw.below(999))))
        }
        (Large, 3) => {
            format!("ZADD zset {}", many(draw, |draw, _| format!("{} {}", draw.below(999), field(draw))))
        }
        (Large, 4) => {
            format!("{} {}", pick(draw, &["HDEL hash", "ZREM zset"]), many(draw, |draw, _| field(draw)))
        }
        (Large, 5) => format!("LTRIM {list} -{} -1", 1 + draw.below(30)),
        (Large, 6) => format!("RENAME {list} {other}"),
        (Large, 7) => format!("DEL {}", pick(draw, &["hash", "zset"])),
        (Large, _) => format!("DEL {list}"),
        (Errors, 0 | 1) => format!("SET {MIXED} {value}"),
        (Errors, 2 | 3) => format!("DEL {MIXED}"),
        (Errors, 4 | 5) => format!("APPEND {MIXED} {value}."),
        (Errors, 6) => format!("RPUSH {MIXED} {}", many(draw, |_, at| format!("{value}.{at:04}"))),
        (Errors, 7) => format!("GET {MIXED}"),
        (Errors, _) => format!("RPUSH {MIXED} {value}"),
        (_, 0..=3) => format!("GET {string}"),
        (_, 4 | 5) => format!("MGET {string} {second}"),
        (_, 6) => format!("LLEN {list}"),
        (_, 7) => format!("LRANGE {list} 0 -1"),
        (_, 8) => "HGETALL hash".to_owned(),
        _ => "ZRANGE zset 0 -1".to_owned(),
    }
}

fn set_command(draw: &mut Stream) -> String {
    let (set, other) = (pick(draw, &SETS), pick(draw, &SETS));
    let member = |draw: &mut Stream, _: u64| format!("member-{:02}", draw.below(80));
    match draw.below(10) {
        0..=2 => format!("SADD {set} {}", many(draw, member)),
        3 => format!("SREM {set} {}", many(draw, member)),
        4 | 5 => format!("SMOVE {set} {other} {}", member(draw, 0)),
        6 => format!("SINTERSTORE {set} {}", SETS.join(" ")),
        _ => format!("SMEMBERS {set}"),
    }
}

/// The ids of entries count from `0-1` on, so that they do not depend on a clock.
fn stream_command(draw: &mut Stream, id: u64) -> String {
    match draw.below(16) {
        0..=5 => format!("XADD {STREAM} 0-* job {id:020}"),
        6 => format!("XGROUP CREATE {STREAM} workers 0 MKSTREAM"),
        7..=9 => format!("XREADGROUP GROUP workers worker COUNT {} STREAMS {STREAM} >", pick(draw, &[1, 3])),
        10 | 11 => {
            format!("XACK {STREAM} workers {}", many(draw, |draw, _| format!("0-{}", 1 + draw.below(60))))
        }
        12 => format!("XTRIM {STREAM} MAXLEN {}", draw.below(30)),
        13 => format!("XPENDING {STREAM} workers"),
        _ => format!("XRANGE {STREAM} - +"),
    }
}

fn string(draw: &mut Stream) -> &'static str {
    let keys = 1 + draw.below(STRINGS.len() as u64) as usize;
    pick(draw, &STRINGS[..keys])
}

/// Often enough arguments to make a collection large, if pages are tiny.
fn many(draw: &mut Stream, one: impl Fn(&mut Stream, u64) -> String) -> String {
    let count = pick(draw, &[2, 10, 40]);
    (0..count).map(|at| one(draw, at)).collect::<Vec<_>>().join(" ")
}
