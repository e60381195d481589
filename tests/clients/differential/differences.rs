//! The known differences to the replies of Redis. The listed ones match the rows in docs/redis/commands.md.
//! Each reproducible one has commands that show that it still exists.

use crate::reply::Reply;

use super::alike::{
    same_client_info, same_commands, same_count, same_docs, same_long_scores, same_members, same_memory,
    same_positions, same_registers, same_scores, same_settings, same_shape, same_type,
};
use super::connection::Command;
use super::peer::Peer;
use super::streams::same_but_for_times;

/// Whether `reason` explains the difference between both replies to a command.
type Explains = fn(&Command, &Reply, &Reply) -> bool;

/// One case in which Quorate replies differently than Redis.
pub struct Difference {
    /// The commands, in capitals, with subcommands after a space; empty: all.
    pub commands: &'static [&'static str],
    /// As the manual has it.
    pub reason: &'static str,
    /// Commands whose last reply always differs; empty: the difference depends on time, chance or the version of Redis.
    pub shown_by: &'static [&'static str],
    pub explains: Explains,
    /// Whether the manual has a row for it.
    pub is_listed: bool,
}

const fn difference(
    commands: &'static [&'static str],
    reason: &'static str,
    shown_by: &'static [&'static str],
    explains: Explains,
) -> Difference {
    Difference { commands, reason, shown_by, explains, is_listed: true }
}

/// A difference that any two servers can have, so that the manual needs no row for it.
const fn unlisted(
    commands: &'static [&'static str],
    reason: &'static str,
    shown_by: &'static [&'static str],
    explains: Explains,
) -> Difference {
    Difference { commands, reason, shown_by, explains, is_listed: false }
}

/// A reason that ends with this applies only in a comparison with a Redis before 7.2.
const AS_IN_7_2: &str = "as in Redis 7.2, unlike older versions";

const SCORES_AS_IN_7_2: &str = "scores have the fewest digits, as in Redis 7.2, unlike older versions";

/// After this difference the servers have different values, so the rest of the sequence is not compared.
pub const OTHER_PRECISION: &str =
    "exact to 17 decimal places below 10^21 and a 64-bit float above, without hexadecimal numbers";

/// The same holds for this one, if the result is stored.
pub const LENIENT_NUMBERS: &str =
    "an empty string counts as 0 and blanks may precede a number, as in Redis 7";

const ARGUMENTS_FIRST: &str = "older versions look at the key before they check the arguments";

/// In `shown_by`: a name that is too long.
pub const LONG_NAME: &str = "LONG-NAME";

pub const DIFFERENCES: &[Difference] = &[
    unlisted(&["TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME"], "time passes between the two replies", &[], near),
    difference(
        &["RESTORE", "RESTORE-ASKING"],
        "a wrong argument is reported before an existing key is",
        &["SET a 1", "RESTORE a 0 x"],
        |_, ours, theirs| matches!((ours, theirs), (Reply::Error(_), Reply::Error(theirs)) if theirs.starts_with("BUSYKEY")),
    ),
    unlisted(
        &["KEYS", "SDIFF", "SINTER", "SMEMBERS", "SPOP", "SSCAN", "SUNION"],
        "the order, which Redis does not define",
        &[],
        same_members,
    ),
    unlisted(&[], "times and the structures of a stream describe this server", &[], same_but_for_times),
    difference(&["SORT", "SORT_RO"], LENIENT_NUMBERS, &["RPUSH empty ", "SORT empty"], |_, ours, theirs| {
        !matches!(ours, Reply::Error(_)) && is_error(theirs, "can't be converted")
    }),
    unlisted(&["HRANDFIELD", "SRANDMEMBER", "ZRANDMEMBER"], "the choice is random", &[], same_count),
    unlisted(&["BITCOUNT", "BITPOS"], ARGUMENTS_FIRST, &["BITCOUNT nobody 1"], |_, ours, _| {
        is_error(ours, "syntax error") || is_error(ours, "not an integer")
    }),
    unlisted(&["WAITAOF"], AS_IN_7_2, &[], |_, _, theirs| is_error(theirs, "unknown command")),
    unlisted(&["RANDOMKEY"], "the key is random", &[], same_type),
    difference(
        &["PFCOUNT"],
        "it stores no count in the value, and works in read-only scripts",
        &[],
        |_, ours, theirs| !is_error(ours, "read-only") && is_error(theirs, "read-only scripts"),
    ),
    unlisted(
        &[],
        "only Redis has stored a count",
        &["PFADD counted x", "PFCOUNT counted", "GET counted"],
        same_registers,
    ),
    unlisted(
        &[],
        "the order and the choice that a search leaves open, and the last digits of coordinates",
        &[],
        same_positions,
    ),
    difference(
        &["GEORADIUS", "GEOSEARCH"],
        "these and their variants also find the members at longitude 180 and near the poles that Redis misses",
        &["GEOADD edge 180 0 m", "GEORADIUS edge 179.9 0 20 km"],
        |command, ours, theirs| {
            command.word(1) == "EDGE"
                && *theirs == Reply::Array(Vec::new())
                && same_type(command, ours, theirs)
        },
    ),
    difference(
        &["EVAL", "EVAL_RO"],
        "a number from 2^63 up is returned as the largest integer",
        &[],
        |_, ours, theirs| {
            ours.to_string().replace(&format!(":{}", i64::MAX), &format!(":{}", i64::MIN))
                == theirs.to_string()
        },
    ),
    difference(&["SELECT"], "a word is the name of a keyspace", &["SELECT x"], |_, ours, theirs| {
        is_error(ours, "no keyspace") && is_error(theirs, "not an integer")
    }),
    difference(
        &["DELEX"],
        "a condition on a collection gets `WRONGTYPE`",
        &["SADD set m", "DELEX set IFEQ m"],
        |_, ours, theirs| is_error(ours, "WRONGTYPE") && is_error(theirs, "should be of string type"),
    ),
    difference(&[], SCORES_AS_IN_7_2, &["ZINCRBY scores 0.1 m"], same_scores),
    unlisted(&[], "Redis sometimes prints more digits of a score than are necessary", &[], same_long_scores),
    unlisted(
        &["HELLO"],
        "the version that is emulated, no modules, and the number of the connection",
        &["HELLO 2"],
        |_, ours, theirs| stable_hello(ours) == stable_hello(theirs),
    ),
    difference(
        &["SCAN"],
        "cursors are places on the ring, below 2^53, and a call gives all keys of a place",
        &["MSET a 1 b 2 c 3 d 4 e 5 f 6 g 7 h 8", "SCAN 0 COUNT 1"],
        |_, ours, theirs| same_shape(ours, theirs),
    ),
    difference(&[], "the empty key can't have a value", &["INCR "], |_, ours, _| {
        is_error(ours, "the key has 0 bytes")
    }),
    difference(&[], "errors are worded as in Redis 7", &[], |_, ours, theirs| match theirs {
        Reply::Error(text) if text.starts_with("ERR unknown command") => is_error(ours, text),
        _ => false,
    }),
    difference(&[], "errors do not quote unprintable bytes", &["EXPIRE a 100 \x01"], repeats_no_text),
    difference(
        &["GETEX"],
        "a wrong expiry is reported even if the key does not exist or has another type",
        &["DEL a", "GETEX a EX abc"],
        |_, ours, theirs| {
            let wrong = is_error(ours, "expire time") || is_error(ours, "not an integer");
            wrong && (matches!(theirs, Reply::Null | Reply::NullBulk) || is_error(theirs, "WRONGTYPE"))
        },
    ),
    difference(
        &["SCAN"],
        "a cursor must be a number below 2^63",
        &["SCAN 9223372036854775808"],
        |_, ours, _| is_error(ours, "invalid cursor"),
    ),
    difference(
        &["READONLY", "READWRITE"],
        "accepted without effect: every node takes reads and writes",
        &["READONLY"],
        |_, ours, theirs| {
            *ours == Reply::Status("OK".to_owned()) && is_error(theirs, "cluster support disabled")
        },
    ),
    difference(
        &["COMMAND LIST"],
        "`FILTERBY` is not offered",
        &["COMMAND LIST FILTERBY PATTERN *"],
        |_, ours, _| is_error(ours, "FILTERBY is not offered"),
    ),
    unlisted(
        &["OBJECT"],
        "the reply describes how this server stores a value",
        &["SET a 1", "OBJECT ENCODING a"],
        same_type,
    ),
    difference(
        &["CLIENT SETNAME", "CLIENT SETINFO", "HELLO"],
        "a name has at most 256 bytes",
        &["CLIENT SETNAME LONG-NAME"],
        |_, ours, _| is_error(ours, "a name of more than 256 bytes"),
    ),
    unlisted(&["CLIENT NO-TOUCH", "CLIENT SETINFO"], AS_IN_7_2, &["CLIENT NO-TOUCH ON"], |_, _, theirs| {
        is_error(theirs, "unknown subcommand")
    }),
    unlisted(&["COMMAND GETKEYS"], AS_IN_7_2, &["COMMAND GETKEYS PING"], |_, ours, theirs| {
        matches!(ours, Reply::Error(_)) && is_error(theirs, "wrong number of arguments")
    }),
    difference(
        &["DBSIZE"],
        "an estimate in a large store while nodes are down or their copies differ, and expired keys do not count",
        &[],
        same_type,
    ),
    difference(
        &["APPEND", "BITFIELD", "SETBIT", "SETRANGE"],
        "the error for too large a value names `value_bytes_max`, and a wrong type is reported first",
        &["SETRANGE a 2000000 v"],
        |_, ours, theirs| {
            (is_error(ours, "value_bytes_max") || is_error(ours, "WRONGTYPE"))
                && (is_error(theirs, "maximum allowed size") || is_error(theirs, "bit offset"))
        },
    ),
    difference(
        &["INCRBYFLOAT", "HINCRBYFLOAT"],
        OTHER_PRECISION,
        &["DEL a", "INCRBYFLOAT a 0x10"],
        |command, ours, theirs| {
            let large = |reply: &Reply| reply.text()?.parse().ok().filter(|sum: &f64| sum.abs() > 9e18);
            command.word(2).starts_with("0X") && is_error(ours, "not a valid float")
                || large(ours).is_some() && large(ours) == large(theirs)
        },
    ),
    difference(
        &["SET", "DELEX"],
        "`IFDEQ` and `IFDNE` are not offered, and a wrong condition is an error even if the key does not exist",
        &["DEL a", "DELEX a IFDEQ 0123456789abcdef"],
        |_, ours, theirs| {
            (is_error(ours, "Invalid condition") || is_error(ours, "have no digest"))
                && (is_error(theirs, "Invalid condition") || *theirs == Reply::Integer(0))
        },
    ),
    unlisted(
        &["MEMORY USAGE"],
        "the estimate is for Quorate's memory layout",
        &["SET a v", "MEMORY USAGE a"],
        same_memory,
    ),
    unlisted(
        &["CLIENT ID", "CLIENT LIST", "INFO", "MODULE LIST", "ROLE", "SLOWLOG GET", "SLOWLOG LEN", "TIME"],
        "the reply describes this server",
        &["CLIENT LIST"],
        same_type,
    ),
    unlisted(&["CLIENT INFO"], "the reply describes this connection", &["CLIENT INFO"], same_client_info),
    difference(
        &["ACL CAT", "ACL GETUSER", "ACL LIST"],
        "there is one category for each permission, and hashes are not shown",
        &["ACL CAT"],
        same_type,
    ),
    unlisted(&["CONFIG GET"], "the settings differ", &["CONFIG GET *"], same_settings),
    unlisted(
        &["COMMAND", "COMMAND COUNT", "COMMAND LIST"],
        "the commands differ",
        &["COMMAND COUNT"],
        same_type,
    ),
    difference(
        &["COMMAND INFO"],
        "flags, categories, tips and key specifications are fewer",
        &["COMMAND INFO get"],
        same_commands,
    ),
    difference(&["COMMAND DOCS"], "summary, since and group only", &["COMMAND DOCS get"], same_docs),
    unlisted(
        &[
            "ACL HELP",
            "CLIENT HELP",
            "CLUSTER HELP",
            "COMMAND HELP",
            "CONFIG HELP",
            "MEMORY HELP",
            "MODULE HELP",
            "PUBSUB HELP",
            "SCRIPT HELP",
            "SLOWLOG HELP",
        ],
        "the subcommands differ",
        &["CLIENT HELP"],
        same_type,
    ),
];

/// Whether the difference with this `reason` exists in the version of `peer`.
pub fn applies_to(peer: &Peer, reason: &str) -> bool {
    if reason == LENIENT_NUMBERS {
        return !peer.is_before(8, 0);
    } else if reason == ARGUMENTS_FIRST {
        return peer.is_before(8, 0);
    }
    !reason.ends_with(AS_IN_7_2) || peer.is_before(7, 2)
}

/// Whether the command of this name is one of ours that Redis does not have.
pub fn is_our_own(name: &str) -> bool {
    name.starts_with("KV.")
}

/// Why both replies may differ as they do.
pub fn reason(peer: &Peer, command: &Command, ours: &Reply, theirs: &Reply) -> Option<&'static str> {
    let name = command.name();
    let of_command = |difference: &&Difference| {
        difference.commands.is_empty() || difference.commands.contains(&name.as_str())
    };
    let found = DIFFERENCES
        .iter()
        .filter(of_command)
        .filter(|it| applies_to(peer, it.reason))
        .find(|it| (it.explains)(command, ours, theirs));
    found.map(|difference| difference.reason)
}

fn is_error(reply: &Reply, words: &str) -> bool {
    matches!(reply, Reply::Error(text) if text.contains(words))
}

/// Whether both are the same error, except for a quoted argument with unprintable bytes.
fn repeats_no_text(command: &Command, ours: &Reply, theirs: &Reply) -> bool {
    const COMMON_MIN: usize = "NOGROUP No such key 'k".len();
    let (Reply::Error(ours), Reply::Error(theirs)) = (ours, theirs) else { return false };
    let is_text = |word: &Vec<u8>| word.iter().all(|byte| (b' '..=b'~').contains(byte));
    let common = ours.chars().zip(theirs.chars()).take_while(|(ours, theirs)| ours == theirs).count();
    common >= COMMON_MIN && !command.0.iter().all(is_text)
}

/// Two times that the same command set on both servers.
fn near(_: &Command, ours: &Reply, theirs: &Reply) -> bool {
    const FAR: u64 = 400_000;
    let (Reply::Integer(ours), Reply::Integer(theirs)) = (ours, theirs) else { return false };
    *ours > 0 && *theirs > 0 && ours.abs_diff(*theirs) < FAR
}

fn stable_hello(reply: &Reply) -> Reply {
    let mut greeting = reply.clone();
    for varying in ["version", "id", "modules"] {
        if let Some(value) = greeting.value_of(varying) {
            *value = Reply::Null;
        }
    }
    greeting
}
