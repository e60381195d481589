//! A set of rights.

use std::fmt;

/// What a user may do, or what a request needs. Reading and writing are those of one keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights(u8);

impl Rights {
    /// Those of a client that has not logged in.
    pub const NONE: Rights = Rights(0);
    /// Every user has it: to see nodes and keyspaces, which clients need for routing.
    pub const LOGIN: Rights = Rights(1);
    /// To read keys.
    pub const READ: Rights = Rights(2);
    /// To write and delete keys.
    pub const WRITE: Rights = Rights(4);
    /// To change a value and learn about the old one.
    pub const READ_WRITE: Rights = Rights::READ.with(Rights::WRITE);
    /// To see status, metrics and the dashboard.
    pub const OBSERVE: Rights = Rights(8);
    /// To change nodes, members and keyspaces.
    pub const OPERATE: Rights = Rights(16);
    /// To change users. It includes all others.
    pub const ALL: Rights = Rights::OPERATE.with(Rights::READ_WRITE);

    /// The union.
    #[must_use]
    pub const fn with(self, other: Rights) -> Rights {
        Rights(self.0 | other.0)
    }

    /// The difference.
    #[must_use]
    pub const fn without(self, other: Rights) -> Rights {
        Rights(self.0 & !other.0)
    }

    /// Whether it has all of `other`.
    pub const fn contains(self, other: Rights) -> bool {
        other.without(self).0 == 0
    }

    /// As text, with the keyspace if that matters: `write in keyspace cache`.
    pub fn in_keyspace(self, name: Option<&str>) -> String {
        let others = self.without(Rights::READ_WRITE);
        let in_keyspace = match (self.without(others), name) {
            (Rights::NONE, _) => return others.to_string(),
            (rights, Some(name)) => format!("{rights} in keyspace {name}"),
            (rights, None) => format!("{rights} in all keyspaces"),
        };
        if others == Rights::NONE { in_keyspace } else { format!("{others}, and {in_keyspace}") }
    }

    /// `self` if `condition` holds, else none.
    #[expect(clippy::fn_params_excessive_bools, reason = "a condition, never a literal")]
    pub(crate) fn only_if(self, condition: bool) -> Rights {
        if condition { self } else { Rights::NONE }
    }
}

/// With the keys of the users file: `read and write`.
impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = [
            (Rights::LOGIN, "login"),
            (Rights::READ, "read"),
            (Rights::WRITE, "write"),
            (Rights::OBSERVE, "observe"),
            (Rights::OPERATE, "operate"),
        ];
        let held: Vec<&str> =
            names.into_iter().filter(|(right, _)| self.contains(*right)).map(|(_, name)| name).collect();
        f.write_str(&held.join(" and "))
    }
}
