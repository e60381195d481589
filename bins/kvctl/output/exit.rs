//! The exit codes.

use std::process::ExitCode;

/// How a command ended. [`TABLE`] has the code and the meaning of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    Ok,
    No,
    Usage,
    NotConnected,
    Unavailable,
    Unknown,
    Siblings,
    Partial,
    Unhealthy,
    Deleted,
    Files,
    Corrupt,
    Violated,
    Undecided,
    Bug,
    Interrupted,
}

const TABLE: [(Exit, u8, &str); 16] = [
    (Exit::Ok, 0, "done; get: the key has a value, which may be empty"),
    (
        Exit::No,
        1,
        "key not found; create, update, del, txn: the condition is false; repair, diff: copies differ",
    ),
    (
        Exit::Usage,
        2,
        "usage or configuration error, or the request was rejected or denied; nothing was applied",
    ),
    (Exit::NotConnected, 3, "no node could be reached, or TLS or the login failed; nothing was sent"),
    (Exit::Unavailable, 4, "too few replicas or members alive, or overloaded; nothing was written"),
    (Exit::Unknown, 5, "no sufficient answer in time; a write may survive, a change may go on"),
    (Exit::Siblings, 6, "get: the key has several concurrent values"),
    (Exit::Partial, 8, "some keys of the command failed"),
    (Exit::Unhealthy, 9, "status --exit-code: the cluster is not healthy"),
    (Exit::Deleted, 10, "get: the key was deleted"),
    (
        Exit::Files,
        11,
        "import, export, backup, restore, setup, cert, user, watch: a directory or file here is locked, full or unusable",
    ),
    (Exit::Corrupt, 12, "wal: the log is corrupt or not a log; snapshot, backup, restore: a file is damaged"),
    (Exit::Violated, 13, "check, sim: a promise was broken, or a scenario did not end as it says"),
    (
        Exit::Undecided,
        14,
        "check, sim: no promise is broken as far as it was judged, but not everything could be decided",
    ),
    (Exit::Bug, 70, "a bug in kvctl; please report it"),
    (Exit::Interrupted, 130, "interrupted by Ctrl-C"),
];

impl Exit {
    /// The number for the shell.
    pub fn code(self) -> u8 {
        TABLE.iter().find(|(exit, ..)| *exit == self).map_or(70, |(_, code, _)| *code)
    }

    /// The exit with this number.
    pub fn of_code(code: i32) -> Exit {
        TABLE.iter().find(|(_, own, _)| i32::from(*own) == code).map_or(Exit::Bug, |(exit, ..)| *exit)
    }

    /// The table as text, for the help of the root command.
    pub fn table() -> String {
        let lines: Vec<String> = TABLE.iter().map(|(_, code, what)| format!("  {code:>3}  {what}")).collect();
        format!("Exit codes:\n{}", lines.join("\n"))
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit.code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_exit_has_one_code_and_no_two_share_one() {
        let codes: std::collections::BTreeSet<u8> = TABLE.iter().map(|(_, code, _)| *code).collect();
        assert_eq!(codes.len(), TABLE.len());
        assert_eq!(
            (Exit::Ok.code(), Exit::No.code(), Exit::Deleted.code(), Exit::Unavailable.code()),
            (0, 1, 10, 4)
        );
        assert!(Exit::table().contains("   10  get: the key was deleted"));
    }
}
