//! The commands that a program can have besides [statements](crate::Statement). The [`Host`](crate::Host) runs them itself.
//!
//! Clients send some of them in scripts and transactions. The others get into a program only through a connection, `kvctl` or a
//! [`Transaction`](quorate_wire::transaction::Transaction).

use quorate_auth::Rights;

use crate::spec::Flag::{FindsKeys, FromTools, InScripts, SerialPrograms};
use crate::spec::{Access, Flag, Keys};

/// What the host does for a built-in command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// It is a [`Question`](crate::Question).
    Ask,
    CountKeys,
    EndSteps,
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
    /// It is a [`Step`](quorate_wire::transaction::Step).
    Step,
    Time,
    Watch,
}

impl Action {
    /// Whether it needs only keys that the program names, so that a transaction in an ordinary keyspace can have it.
    pub(crate) fn names_its_keys(self) -> bool {
        matches!(
            self,
            Action::MemoryUsage | Action::ReportUsedKeys | Action::StartTransaction | Action::Watch
        )
    }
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
    ($($name:literal $access:ident $needs:expr, $keys:ident $flags:expr, $action:ident $(, protocol $protocol:literal)?;)*) => {
        &[$(Builtin {
            name: $name,
            needs: $needs,
            access: Access::$access,
            keys: Keys::$keys,
            flags: &$flags,
            action: Action::$action,
            protocol: [$($protocol,)? quorate_wire::PROTOCOL_MIN][0],
        }),*]
    };
}

pub(crate) const BUILTINS: &[Builtin] = builtins! {
    "cluster" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "command" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "dbsize" Read Rights::READ, NONE [InScripts, SerialPrograms], CountKeys;
    "flushall" Write Rights::WRITE, NONE [InScripts, SerialPrograms, FindsKeys], Flush;
    "flushdb" Write Rights::WRITE, NONE [InScripts, SerialPrograms, FindsKeys], Flush;
    "info" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "keys" Read Rights::READ, NONE [InScripts, SerialPrograms], ListKeys;
    "kv.expect" Read Rights::READ, ONE [FromTools], Expect;
    // It can write the pages of any collection.
    "kv.load" Write Rights::WRITE.with(Rights::OPERATE), ONE [FromTools, SerialPrograms], LoadRecord;
    "kv.slice" Read Rights::READ, ONE [FromTools, SerialPrograms], Slice;
    "kv.used" None Rights::LOGIN, NONE [SerialPrograms], ReportUsedKeys;
    "memory" Read Rights::READ, NONE [InScripts, SerialPrograms], MemoryUsage;
    "multi" Read Rights::READ, PAIRS [FromTools, SerialPrograms], StartTransaction;
    "publish" Write Rights::WRITE, NONE [InScripts], Publish;
    "pubsub" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "randomkey" Read Rights::READ, NONE [InScripts, SerialPrograms], RandomKey;
    "readonly" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "readwrite" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "scan" Read Rights::READ, NONE [InScripts, SerialPrograms], Scan;
    "select" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "slowlog" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "spublish" Write Rights::WRITE, NONE [InScripts], PublishSharded;
    "time" None Rights::LOGIN, NONE [InScripts], Time;
    "txn" None Rights::LOGIN, NONE [FromTools], EndSteps, protocol 12;
    "txn.check" Read Rights::READ, ONE [FromTools], Step, protocol 12;
    "txn.delete" Write Rights::WRITE, ONE [FromTools], Step, protocol 12;
    "txn.get" Read Rights::READ, ONE [FromTools], Step, protocol 12;
    "txn.increment" Write Rights::READ_WRITE, ONE [FromTools], Step, protocol 12;
    "txn.put" Write Rights::WRITE, ONE [FromTools], Step, protocol 12;
    "wait" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "waitaof" None Rights::LOGIN, NONE [InScripts, SerialPrograms], Ask;
    "watch" Read Rights::READ, ALL [FromTools, SerialPrograms], Watch;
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
