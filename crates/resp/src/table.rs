//! The table of supported and unsupported commands. Dispatch, the check of arguments, `COMMAND` and docs/redis.md use it.
//!
//! Invariant: names are lower case, sorted within a list, and no name is in two lists.

mod commands;
mod unsupported;

use quorate_auth::Rights;

pub(crate) use commands::COMMANDS;
pub(crate) use unsupported::{UNSUPPORTED, UNSUPPORTED_OF_ACL, UNSUPPORTED_OF_CLUSTER};

/// The group of a command in the docs and in `COMMAND DOCS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    Connection,
    Server,
    Generic,
    String,
    Bitmap,
    Transactions,
    Quorate,
}

impl Group {
    #[cfg(test)]
    pub(crate) const ALL: [Group; 7] = [
        Group::String,
        Group::Bitmap,
        Group::Generic,
        Group::Transactions,
        Group::Quorate,
        Group::Connection,
        Group::Server,
    ];

    /// The name in `COMMAND DOCS`.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Group::Connection => "connection",
            Group::Server => "server",
            Group::Generic => "generic",
            Group::String => "string",
            Group::Bitmap => "bitmap",
            Group::Transactions => "transactions",
            Group::Quorate => "quorate",
        }
    }
}

/// Whether a command reads or writes keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// No keys.
    None,
    /// Reads.
    Read,
    /// Writes.
    Write,
}

/// Which arguments are keys: from `first` to `last` (from the end, if negative) every `step`; `first` 0: none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Keys {
    pub(crate) first: i8,
    pub(crate) last: i8,
    pub(crate) step: i8,
}

/// No keys.
pub(crate) const NONE: Keys = Keys { first: 0, last: 0, step: 0 };
/// The first argument.
pub(crate) const ONE: Keys = Keys { first: 1, last: 1, step: 1 };
/// The second argument, after a subcommand.
pub(crate) const SECOND: Keys = Keys { first: 2, last: 2, step: 1 };
/// All arguments.
pub(crate) const ALL: Keys = Keys { first: 1, last: -1, step: 1 };
/// Every second argument: key, value, key, value.
pub(crate) const PAIRS: Keys = Keys { first: 1, last: -1, step: 2 };

/// A supported command or subcommand.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Command {
    pub(crate) name: &'static str,
    /// The number of arguments with the name; the minimum if negative.
    pub(crate) arity: i8,
    pub(crate) access: Access,
    /// The rights that a user needs for it.
    pub(crate) needs: Rights,
    pub(crate) keys: Keys,
    pub(crate) group: Group,
    /// The first version of Redis with this command; of Quorate for `KV.` commands.
    pub(crate) since: &'static str,
    /// The syntax.
    pub(crate) syntax: &'static str,
    /// One line for the docs.
    pub(crate) summary: &'static str,
    pub(crate) verb: Verb,
    pub(crate) subcommands: &'static [Command],
}

/// The implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Acl,
    AclCat,
    AclGetUser,
    AclList,
    AclUsers,
    AclWhoAmI,
    Atomic(Atomic),
    Auth,
    Client,
    ClientGetName,
    ClientId,
    ClientInfo,
    ClientKill,
    ClientList,
    ClientNoOp,
    ClientReply,
    ClientSetInfo,
    ClientSetName,
    Cluster,
    ClusterInfo,
    ClusterKeySlot,
    ClusterMyId,
    ClusterNodes,
    ClusterShards,
    ClusterSlots,
    Command,
    CommandCount,
    CommandDocs,
    CommandGetKeys,
    CommandInfo,
    CommandList,
    Config,
    ConfigGet,
    DbSize,
    Flush,
    Del,
    Discard,
    Echo,
    Exec,
    Exists,
    Expire(ExpireUnit),
    ExpireTime(TimeUnit),
    Get,
    GetEx,
    GetRange,
    Hello,
    Help,
    Info,
    Keys,
    KvConsistency,
    KvDel,
    KvExplain,
    KvGet,
    KvPut,
    KvReceipt,
    KvSession,
    Memory,
    MemoryUsage,
    MGet,
    MSet,
    Multi,
    NoOp,
    Persist,
    Ping,
    Quit,
    Reset,
    Scan,
    Select,
    Set,
    SetEx(TimeUnit),
    Strlen,
    Dump,
    Time,
    Ttl(TimeUnit),
    Type,
    Unlink,
    Wait,
}

/// A command that always runs as a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Atomic {
    Append,
    Bit,
    BitField,
    Decr,
    DelEx,
    GetDel,
    GetSet,
    Incr,
    IncrByFloat,
    Restore,
    SetNx,
    SetRange,
}

/// The unit of a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeUnit {
    Seconds,
    Milliseconds,
}

/// The unit of an expiry, relative (`In`) or absolute (`At`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpireUnit {
    InSeconds,
    InMilliseconds,
    AtSeconds,
    AtMilliseconds,
}

/// Why a command of Redis is not supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalReason {
    /// Atomic over several keys.
    SeveralKeys,
    /// Optimistic locking.
    Watch,
    /// Scripts.
    Script,
    /// Publish and subscribe.
    PubSub,
    /// For types other than strings.
    OtherType,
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
            RefusalReason::Watch => {
                "a node does not see the writes that other nodes take. Use GET, then SET key new IFEQ old, and repeat \
                 both if the reply is nil"
            }
            RefusalReason::Script => {
                "scripts can't run atomically, as each key has its own replicas. Use DELEX key IFEQ token to release a \
                 lock, SET key token IFEQ token PX ms to extend it, and MULTI for several commands on one key"
            }
            RefusalReason::PubSub => "there is no publish/subscribe. Use a message broker",
            RefusalReason::OtherType => {
                "all values are strings. Store a serialised value, or use one key per element"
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

/// The supported command of this name, in any case.
pub(crate) fn command(name: &[u8]) -> Option<&'static Command> {
    const FREQUENT: [&Command; 2] = [named("get"), named("set")];
    let frequent = FREQUENT.into_iter().find(|command| command.name.as_bytes().eq_ignore_ascii_case(name));
    frequent.or_else(|| find(COMMANDS, name))
}

/// A command, looked up at compile time.
const fn named(name: &str) -> &'static Command {
    let mut at = 0;
    while !COMMANDS[at].name.eq_ignore_ascii_case(name) {
        at += 1;
    }
    &COMMANDS[at]
}

/// The subcommand of this name.
pub(crate) fn subcommand(command: &'static Command, name: &[u8]) -> Option<&'static Command> {
    find(command.subcommands, name)
}

/// Why the command of this name is not supported; `None` if Redis does not have it.
pub(crate) fn refused(name: &[u8]) -> Option<RefusalReason> {
    UNSUPPORTED.iter().find(|(_, names)| is_among(names, name)).map(|(reason, _)| *reason)
}

/// Whether `name` is one of `names`, which have blanks between them.
pub(crate) fn is_among(names: &str, name: &[u8]) -> bool {
    names.split(' ').any(|known| known.as_bytes().eq_ignore_ascii_case(name))
}

fn find(commands: &'static [Command], name: &[u8]) -> Option<&'static Command> {
    let at = commands.binary_search_by(|command| by_name(command.name, name)).ok()?;
    Some(&commands[at])
}

fn by_name(known: &str, name: &[u8]) -> std::cmp::Ordering {
    known.bytes().cmp(name.iter().map(u8::to_ascii_lowercase))
}

impl Command {
    /// Its name; `client|kill` if it is a subcommand `of` another.
    pub(crate) fn full_name(&self, of: Option<&Command>) -> String {
        of.map_or_else(|| self.name.to_owned(), |of| format!("{}|{}", of.name, self.name))
    }

    /// Whether it can have `arguments` arguments, including its name.
    pub(crate) fn takes(&self, arguments: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 { arguments >= wanted } else { arguments == wanted }
    }

    /// The positions of its keys among `arguments` arguments.
    pub(crate) fn key_positions(&self, arguments: usize) -> impl Iterator<Item = usize> {
        let Keys { first, last, step } = self.keys;
        let end = match last {
            ..0 => arguments.saturating_sub(usize::from(last.unsigned_abs()) - 1),
            last => arguments.min(last as usize + 1),
        };
        let from = if first == 0 { end } else { first as usize };
        (from..end).step_by(usize::from(step.unsigned_abs()).max(1))
    }

    /// Its flags in `COMMAND`.
    pub(crate) fn flags(&self) -> Vec<&'static str> {
        let mut flags = match self.access {
            Access::Read => vec!["readonly"],
            Access::Write => vec!["write"],
            Access::None => vec!["loading", "stale"],
        };
        if self.needs == Rights::NONE {
            flags.push("no_auth");
        }
        if self.keys == ONE || self.keys == NONE && self.verb != Verb::Keys {
            flags.push("fast");
        }
        flags
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_lower_case_sorted_and_unique() {
        let mut all = BTreeSet::new();
        let mut unsupported: Vec<_> = UNSUPPORTED.iter().flat_map(|(_, names)| names.split(' ')).collect();
        unsupported.sort_unstable();
        let lists = [COMMANDS.iter().map(|command| command.name).collect::<Vec<_>>(), unsupported];
        for names in lists {
            assert!(names.is_sorted_by(|a, b| a < b), "{names:?}");
            for name in names {
                assert_eq!(name, name.to_ascii_lowercase());
                assert!(all.insert(name), "{name} is listed twice");
            }
        }
        for command in COMMANDS {
            let names: Vec<_> = command.subcommands.iter().map(|sub| sub.name).collect();
            assert!(names.is_sorted_by(|a, b| a < b), "{names:?}");
        }
        for names in
            UNSUPPORTED.iter().map(|(_, names)| *names).chain([UNSUPPORTED_OF_ACL, UNSUPPORTED_OF_CLUSTER])
        {
            assert!(names.split(' ').is_sorted_by(|a, b| a < b), "{names}");
        }
    }

    #[test]
    fn every_command_is_found_in_any_case_and_has_a_syntax() {
        for command in COMMANDS {
            assert_eq!(
                super::command(command.name.to_uppercase().as_bytes()).map(|c| c.name),
                Some(command.name)
            );
            assert!(command.syntax.starts_with(&command.name.to_uppercase()), "{}", command.name);
            assert!(command.summary.ends_with('.'), "{}", command.name);
        }
        assert_eq!(refused(b"MSetNX"), Some(RefusalReason::SeveralKeys));
        assert!(command(b"nope").is_none() && refused(b"get").is_none());
    }

    #[test]
    fn keys_are_where_the_table_says() {
        let positions =
            |name: &str, len| command(name.as_bytes()).unwrap().key_positions(len).collect::<Vec<_>>();
        assert_eq!(positions("get", 2), [1]);
        assert_eq!(positions("set", 5), [1]);
        assert_eq!(positions("mset", 5), [1, 3]);
        assert_eq!(positions("del", 4), [1, 2, 3]);
        assert_eq!(positions("ping", 2), [0; 0]);
    }
}
