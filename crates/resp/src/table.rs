//! The table of supported and unsupported commands. Dispatch, the check of arguments, `COMMAND` and docs/redis.md use it.
//!
//! Invariant: names are lower case, sorted within a list, and no name is in two lists.

mod commands;
mod unsupported;

use std::sync::LazyLock;

use quorate_auth::Rights;
use quorate_commands::{Access, Keys, Parse, Spec};

pub(crate) use unsupported::{UNSUPPORTED, UNSUPPORTED_OF_ACL, UNSUPPORTED_OF_CLUSTER};

pub(crate) type Command = Spec<Verb>;

/// The commands of this crate and of `quorate-commands`, sorted by name.
pub(crate) static COMMANDS: LazyLock<Vec<Command>> = LazyLock::new(|| {
    let mut all = commands::COMMANDS.to_vec();
    for row in quorate_commands::COMMANDS.iter() {
        let Spec { name, arity, access, needs, keys, group, since, syntax, summary, .. } = *row;
        let (verb, subcommands) = (Verb::Statement(row.verb), &[]);
        all.push(Spec { name, arity, access, needs, keys, group, since, syntax, summary, verb, subcommands });
    }
    all.sort_unstable_by_key(|command| command.name);
    all
});

/// The implementation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Verb {
    /// A command of `quorate-commands`.
    Statement(Parse),
    Acl,
    AclCat,
    AclGetUser,
    AclList,
    AclUsers,
    AclWhoAmI,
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
    Discard,
    Exec,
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
    Multi,
    NoOp,
    Quit,
    Reset,
    Scan,
    Select,
    Time,
    Wait,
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
    static GET: LazyLock<Option<&Command>> = LazyLock::new(|| Spec::find(&COMMANDS, b"get"));
    static SET: LazyLock<Option<&Command>> = LazyLock::new(|| Spec::find(&COMMANDS, b"set"));
    match name {
        b"GET" | b"get" => *GET,
        b"SET" | b"set" => *SET,
        _ => Spec::find(&COMMANDS, name),
    }
}

/// The subcommand of this name.
pub(crate) fn subcommand(command: &'static Command, name: &[u8]) -> Option<&'static Command> {
    Spec::find(command.subcommands, name)
}

/// Why the command of this name is not supported; `None` if Redis does not have it.
pub(crate) fn refused(name: &[u8]) -> Option<RefusalReason> {
    UNSUPPORTED.iter().find(|(_, names)| is_among(names, name)).map(|(reason, _)| *reason)
}

/// Whether `name` is one of `names`, which have blanks between them.
pub(crate) fn is_among(names: &str, name: &[u8]) -> bool {
    names.split(' ').any(|known| known.as_bytes().eq_ignore_ascii_case(name))
}

/// The flags of a command in `COMMAND`.
pub(crate) fn flags(command: &Command) -> Vec<&'static str> {
    let mut flags = match command.access {
        Access::Read => vec!["readonly"],
        Access::Write => vec!["write"],
        Access::None => vec!["loading", "stale"],
    };
    if command.needs == Rights::NONE {
        flags.push("no_auth");
    }
    if command.keys == Keys::ONE || command.keys == Keys::NONE && !matches!(command.verb, Verb::Keys) {
        flags.push("fast");
    }
    flags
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
        for command in COMMANDS.iter() {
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
        for command in COMMANDS.iter() {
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
