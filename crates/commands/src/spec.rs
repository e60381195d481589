//! A row of a table of commands, from which come dispatch, the checks of arity and permissions, `COMMAND` and the docs.

use quorate_auth::Rights;

/// The group of a command in the docs and in `COMMAND DOCS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of Redis")]
pub enum Group {
    Connection,
    Server,
    Generic,
    String,
    Bitmap,
    Hash,
    Set,
    SortedSet,
    List,
    Transactions,
    PubSub,
    Scripting,
    Quorate,
}

impl Group {
    /// The name in `COMMAND DOCS`.
    pub fn word(self) -> &'static str {
        match self {
            Group::Connection => "connection",
            Group::Server => "server",
            Group::Generic => "generic",
            Group::String => "string",
            Group::Bitmap => "bitmap",
            Group::Hash => "hash",
            Group::Set => "set",
            Group::SortedSet => "sorted-set",
            Group::List => "list",
            Group::Transactions => "transactions",
            Group::PubSub => "pubsub",
            Group::Scripting => "scripting",
            Group::Quorate => "quorate",
        }
    }
}

/// Whether a command reads or writes keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// No keys.
    None,
    /// Reads.
    Read,
    /// Writes.
    Write,
}

/// Which arguments are keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keys {
    /// The position of the first key, or 0 if there is none.
    pub first: i8,
    /// The position of the last key, counted from the end if it is negative.
    pub last: i8,
    /// The distance between two keys.
    pub step: i8,
}

impl Keys {
    /// No keys.
    pub const NONE: Keys = Keys { first: 0, last: 0, step: 0 };
    /// The first argument.
    pub const ONE: Keys = Keys { first: 1, last: 1, step: 1 };
    /// The first two arguments.
    pub const TWO: Keys = Keys { first: 1, last: 2, step: 1 };
    /// The second argument, after a subcommand or the number of keys.
    pub const SECOND: Keys = Keys { first: 2, last: 2, step: 1 };
    /// All arguments.
    pub const ALL: Keys = Keys { first: 1, last: -1, step: 1 };
    /// Every second argument: key, value, key, value.
    pub const PAIRS: Keys = Keys { first: 1, last: -1, step: 2 };
}

/// A supported command or subcommand.
#[derive(Clone, Copy, Debug)]
pub struct Spec<Verb: 'static> {
    /// The name in lower case.
    pub name: &'static str,
    /// The number of arguments with the name; the minimum if negative.
    pub arity: i8,
    /// Whether it reads or writes keys.
    pub access: Access,
    /// The rights that a user needs for it.
    pub needs: Rights,
    /// Which arguments are keys.
    pub keys: Keys,
    /// Its section in the docs.
    pub group: Group,
    /// The first version of Redis with this command; of Quorate for `KV.` commands.
    pub since: &'static str,
    /// The syntax.
    pub syntax: &'static str,
    /// One line for the docs.
    pub summary: &'static str,
    /// The implementation.
    pub verb: Verb,
    /// Its subcommands, sorted by name.
    pub subcommands: &'static [Spec<Verb>],
}

impl<Verb> Spec<Verb> {
    /// Finds `name`, in any case, among `rows` that are sorted by name.
    pub fn find<'a>(rows: &'a [Self], name: &[u8]) -> Option<&'a Self> {
        let at = rows.binary_search_by(|row| row.name.bytes().cmp(name.iter().map(u8::to_ascii_lowercase)));
        Some(&rows[at.ok()?])
    }

    /// Its name; `client|kill` if it is a subcommand `of` another.
    pub fn full_name(&self, of: Option<&Self>) -> String {
        of.map_or_else(|| self.name.to_owned(), |of| format!("{}|{}", of.name, self.name))
    }

    /// Whether it can have `arguments` arguments, including its name.
    pub fn takes(&self, arguments: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 { arguments >= wanted } else { arguments == wanted }
    }

    /// The positions of its keys among `arguments` arguments.
    pub fn key_positions(&self, arguments: usize) -> impl Iterator<Item = usize> {
        let Keys { first, last, step } = self.keys;
        let end = match last {
            ..0 => arguments.saturating_sub(usize::from(last.unsigned_abs()) - 1),
            last => arguments.min(last as usize + 1),
        };
        let from = if first == 0 { end } else { first as usize };
        (from..end).step_by(usize::from(step.unsigned_abs()).max(1))
    }
}

/// Rows of: name, arity, access, rights, keys, group, version of Redis, verb, subcommands if any; then syntax and summary.
#[macro_export]
macro_rules! commands {
    ($($name:literal $arity:literal $access:ident $needs:ident $keys:ident $group:ident $since:literal $verb:expr $(, $subcommands:expr)?;
        $syntax:literal $summary:literal;)*) => {
        &[$($crate::Spec {
            name: $name,
            arity: $arity,
            access: $crate::Access::$access,
            needs: quorate_auth::Rights::$needs,
            keys: $crate::Keys::$keys,
            group: $crate::Group::$group,
            since: $since,
            syntax: $syntax,
            summary: $summary,
            verb: $verb,
            subcommands: [$($subcommands,)? &[]][0],
        }),*]
    };
}
