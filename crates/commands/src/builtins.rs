//! The commands that a program can have besides [statements](crate::Statement). The [`Host`](crate::Host) runs them itself.
//!
//! Clients send some of them in scripts and transactions. The others get into a program only through a connection or `kvctl`.

use quorate_auth::Rights;

use crate::spec::Flag::{FindsKeys, FromTools, InScripts, SerialPrograms};
use crate::spec::{Access, Flag, Keys};

/// What the host does for a built-in command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// It is a [`Question`](crate::Question).
    Ask,
    CountKeys,
    Expect,
    Flush,
    ListKeys,
    LoadRecord,
    MemoryUsage,
    Publish,
    PublishSharded,
    RandomKey,
    ReportUsedKeys,
    Scan,
    Slice,
    StartTransaction,
    Time,
    Watch,
}

/// A row of the table of built-in commands.
#[derive(Clone, Copy, Debug)]
pub struct Builtin {
    /// The name in lower case.
    pub name: &'static str,
    /// The rights that a user needs for it.
    pub needs: Rights,
    pub(crate) access: Access,
    /// The keys that the audit log gets before it runs.
    pub(crate) keys: Keys,
    flags: &'static [Flag],
    pub(crate) action: Action,
    /// As [`Spec::protocol`](crate::Spec::protocol). It may be later than that of the command of a connection with this name.
    pub(crate) protocol: u16,
}

macro_rules! builtins {
    ($($name:literal $access:ident $needs:expr, $keys:ident $flags:expr, $action:ident, protocol $protocol:literal;)*) => {
        &[$(Builtin {
            name: $name,
            needs: $needs,
            access: Access::$access,
            keys: Keys::$keys,
            flags: &$flags,
            action: Action::$action,
            protocol: $protocol,
        }),*]
    };
}

pub(crate) const BUILTINS: &[Builtin] = builtins! {
    "cluster" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "command" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "dbsize" Read Rights::READ, NONE [InScripts, SerialPrograms], CountKeys, protocol 8;
    "flushall" Write Rights::WRITE, NONE [InScripts, SerialPrograms, FindsKeys], Flush, protocol 8;
    "flushdb" Write Rights::WRITE, NONE [InScripts, SerialPrograms, FindsKeys], Flush, protocol 8;
    "info" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "keys" Read Rights::READ, NONE [InScripts, SerialPrograms], ListKeys, protocol 7;
    "kv.expect" Read Rights::READ, ONE [FromTools], Expect, protocol 9;
    // It can write the pages of any collection.
    "kv.load" Write Rights::WRITE.with(Rights::OPERATE), ONE [FromTools, SerialPrograms], LoadRecord, protocol 7;
    "kv.slice" Read Rights::READ, ONE [FromTools, SerialPrograms], Slice, protocol 7;
    "kv.used" None Rights::LOGIN, NONE [SerialPrograms], ReportUsedKeys, protocol 7;
    "memory" Read Rights::READ, NONE [InScripts, SerialPrograms], MemoryUsage, protocol 7;
    "multi" Read Rights::READ, PAIRS [FromTools, SerialPrograms], StartTransaction, protocol 7;
    "publish" Write Rights::WRITE, NONE [InScripts], Publish, protocol 7;
    "pubsub" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "randomkey" Read Rights::READ, NONE [InScripts, SerialPrograms], RandomKey, protocol 8;
    "readonly" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "readwrite" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "scan" Read Rights::READ, NONE [InScripts, SerialPrograms], Scan, protocol 8;
    "select" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "slowlog" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "spublish" Write Rights::WRITE, NONE [InScripts], PublishSharded, protocol 8;
    "time" None Rights::LOGIN, NONE [InScripts], Time, protocol 7;
    "wait" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "waitaof" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask, protocol 7;
    "watch" Read Rights::READ, ALL [FromTools, SerialPrograms], Watch, protocol 7;
};

impl Builtin {
    /// The built-in command of this name, in any case.
    pub fn find(name: &[u8]) -> Option<&'static Builtin> {
        BUILTINS.iter().find(|builtin| name.eq_ignore_ascii_case(builtin.name.as_bytes()))
    }

    /// Whether it has `flag`.
    pub fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }
}
