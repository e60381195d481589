//! A row of a table of commands, from which come dispatch, the checks of arity and permissions, `COMMAND` and the docs.
//!
//! The row of a command on keys also says which members can run it, and that of a write has its [`Event`] and its [`Import`].

use std::iter::StepBy;
use std::ops::Range;

use quorate_auth::Rights;
use quorate_wire::Reply;

use crate::args::Args;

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
    Stream,
    HyperLogLog,
    Geo,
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
            Group::Stream => "stream",
            Group::HyperLogLog => "hyperloglog",
            Group::Geo => "geo",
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

/// What sets a command apart from most others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// With suitable arguments, it waits for a write of another client.
    Blocks,
    /// A script may call it. The commands that are [statements](crate::Statement) need no such flag.
    InScripts,
    /// The program of a transaction may have it. Statements need no such flag either.
    InTransactions,
    /// It changes how replies are sent, so that it can't run while the reply to `EXEC` is written.
    ChangesReplies,
    /// `kvctl` may send it over the native port. Statements need no such flag either.
    FromTools,
    /// It can be a part of a program only in a serial keyspace.
    SerialPrograms,
    /// It works when disk or memory is full, because it empties queues. It may write a few more bytes than before.
    Drains,
    /// It may use keys that it does not name, because they match a pattern.
    FindsKeys,
    /// In a keyspace without transactions, it may run as a copy and a deletion.
    Renames,
    /// It sets a string to the argument at this position.
    Sets(usize),
    /// It sends a message on the channel that is its first argument.
    Publishes,
    /// It receives messages on the channels or patterns that are its arguments.
    Subscribes,
    /// A client of RESP2 may send it while it has subscriptions.
    WhileSubscribed,
    /// Its arguments may include a password.
    Secret,
    /// Its handler checks the number of arguments, because it has an effect even if that is wrong.
    ChecksArity,
    /// It is refused without `resp.cluster`.
    NeedsCluster,
    /// It often writes nothing, but unlike a pop it replies with a number. So a pipeline may join it with other writes.
    Counts,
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
    /// The further keys, whose positions depend on the arguments.
    pub movable: Option<Movable>,
}

/// How to find keys whose positions depend on the arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Movable {
    /// Their number is at this position, and they follow it.
    Counted(usize),
    /// Their number is the first argument, and each is followed by a value.
    CountedPairs,
    /// One may follow the last `STORE` or `STOREDIST` among the options, which begin at this position.
    Store(usize),
    /// They are the first half of the arguments after `STREAMS`.
    Streams,
    /// They are the [`script_keys`].
    Script,
}

/// The positions of the keys of `EVAL` or one of its variants. They follow the script and their number, which may be 0.
pub fn script_keys(args: &Args<'_>) -> Result<Range<usize>, &'static str> {
    const FIRST: usize = 3;
    let count = usize::try_from(args.number(2)?).map_err(|_| "Number of keys can't be negative")?;
    if count > args.len() - FIRST {
        return Err("Number of keys can't be greater than number of args");
    }
    Ok(FIRST..FIRST + count)
}

impl Movable {
    /// The positions of the keys, or `None` if the arguments are invalid.
    pub fn positions(self, args: &Args<'_>) -> Option<StepBy<Range<usize>>> {
        let counted = |at: usize, step: usize| {
            let count = usize::try_from((at < args.len()).then(|| args.integer(at))??).ok()?;
            (1..=(args.len() - at - 1) / step)
                .contains(&count)
                .then(|| (at + 1..at + 1 + count * step).step_by(step))
        };
        // The positions of the options from `first` on. Their operands are skipped, as those may look like options.
        let options = |first: usize| {
            let next = |at: &usize| {
                let operands = [("BY", 1), ("GET", 1), ("STORE", 1), ("STOREDIST", 1), ("GROUP", 2)];
                let found = operands.into_iter().find(|(word, _)| *at < args.len() && args.is(*at, word));
                Some(at + 1 + found.map_or(0, |(_, count)| count))
            };
            std::iter::successors(Some(first), next).take_while(|at| at + 1 < args.len())
        };
        match self {
            Movable::Counted(at) => counted(at, 1),
            Movable::CountedPairs => counted(1, 2),
            Movable::Store(first) => {
                let last =
                    options(first).filter(|at| args.is(*at, "STORE") || args.is(*at, "STOREDIST")).last();
                Some(last.map_or(0..0, |at| at + 1..at + 2).step_by(1))
            }
            Movable::Streams => {
                let first = options(1).find(|at| args.is(*at, "STREAMS"))? + 1;
                Some((first..first.midpoint(args.len())).step_by(1))
            }
            Movable::Script => Some(script_keys(args).ok()?.step_by(1)),
        }
    }
}

impl Keys {
    /// No keys.
    pub const NONE: Keys = Keys::fixed(0, 0, 0);
    /// The first argument.
    pub const ONE: Keys = Keys::fixed(1, 1, 1);
    /// The first two arguments.
    pub const TWO: Keys = Keys::fixed(1, 2, 1);
    /// The second argument, after a subcommand.
    pub const SECOND: Keys = Keys::fixed(2, 2, 1);
    /// All arguments.
    pub const ALL: Keys = Keys::fixed(1, -1, 1);
    /// Every second argument: key, value, key, value.
    pub const PAIRS: Keys = Keys::fixed(1, -1, 2);
    /// All arguments after an operator.
    pub const ALL_BUT_FIRST: Keys = Keys::fixed(2, -1, 1);
    /// All arguments before a timeout.
    pub const ALL_BUT_LAST: Keys = Keys::fixed(1, -2, 1);
    /// As many as the first argument says.
    pub const COUNTED: Keys = Keys::NONE.and(Movable::Counted(1));
    /// As many as the second argument says.
    pub const COUNTED_BY_SECOND: Keys = Keys::NONE.and(Movable::Counted(2));
    /// As many pairs of key and value as the first argument says.
    pub const COUNTED_PAIRS: Keys = Keys::NONE.and(Movable::CountedPairs);
    /// The first argument, and as many as the second says.
    pub const ONE_AND_COUNTED: Keys = Keys::ONE.and(Movable::Counted(2));
    /// The first argument, and the one after `STORE`.
    pub const ONE_AND_STORE: Keys = Keys::ONE.and(Movable::Store(2));
    /// The same if a member and a radius precede the options.
    pub const ONE_AND_STORE_AFTER_MEMBER: Keys = Keys::ONE.and(Movable::Store(5));
    /// The same if a position and a radius precede the options.
    pub const ONE_AND_STORE_AFTER_POSITION: Keys = Keys::ONE.and(Movable::Store(6));
    /// The keys after `STREAMS`.
    pub const STREAMS: Keys = Keys::NONE.and(Movable::Streams);
    /// The keys that the call of a script declares.
    pub const SCRIPT: Keys = Keys::NONE.and(Movable::Script);

    const fn fixed(first: i8, last: i8, step: i8) -> Keys {
        Keys { first, last, step, movable: None }
    }

    const fn and(self, movable: Movable) -> Keys {
        Keys { movable: Some(movable), ..self }
    }

    /// The positions of the keys among `args`.
    pub(crate) fn positions(self, args: &Args<'_>) -> impl Iterator<Item = usize> + use<> {
        let (Keys { first, last, step, movable }, arguments) = (self, args.len());
        let further = movable.and_then(|movable| movable.positions(args));
        let end = match last {
            ..0 => arguments.saturating_sub(usize::from(last.unsigned_abs()) - 1),
            last => arguments.min(last as usize + 1),
        };
        let from = if first == 0 { end } else { first as usize };
        (from..end).step_by(usize::from(step.unsigned_abs()).max(1)).chain(further.into_iter().flatten())
    }
}

/// The keyspace notification that a command has for each key that it writes. The `char` is the flag of its class in `notify-keyspace-events`.
///
/// No row needs to name `del`, which follows whenever a key is gone, or the `expire` that follows a `set`.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// It has no event of its own.
    None,
    /// It always has this name.
    Named(char, &'static str),
    /// The first key has the first name, and the other key has the second.
    FromTo(char, &'static str, &'static str),
    /// This function gives the name, if there is an event.
    Chosen(char, fn(&Called<'_>) -> Option<&'static str>),
    /// It is `expire` or `persist`, depending on the expiry that the command leaves.
    Expiry,
    /// The destination has a push, and then the source has a pop, as for `LMOVE`.
    ListMove,
}

/// A Redis command that has run.
pub struct Called<'a> {
    pub(crate) event: Event,
    pub(crate) args: &'a Args<'a>,
    /// The position of its last key in `args`.
    pub(crate) last_key: usize,
    pub(crate) reply: Option<&'a Reply>,
}

/// What a [`Replay`](crate::Replay) must know to run a write.
///
/// The *target* of a command is the key that gets its result: the one after `STORE` if there is one, and otherwise the first.
#[derive(Clone, Copy, Debug)]
pub struct Import {
    /// Whether it moves an element from its first key to its last, which is then the target.
    pub(crate) moves: bool,
    /// Whether the new value of the target is independent of the old one, so that an unknown value becomes known again.
    pub(crate) replaces: fn(&Args<'_>) -> bool,
    /// Whether it needs the current time. All others run at the time 0, so that no key expires while the log is replayed.
    pub(crate) uses_time: fn(&Args<'_>) -> bool,
}

impl Import {
    /// The new value or expiry of its target depends on the old one.
    pub(crate) const EDITS: Import = Import { moves: false, replaces: |_| false, uses_time: |_| false };
    /// The same if it has a time to live, or works on a stream. Streams need the time for new ids and deliveries, and their
    /// commands never let a key expire.
    pub(crate) const EDITS_WITH_TIME: Import = Import { uses_time: |_| true, ..Import::EDITS };
    /// It replaces or deletes its target.
    pub(crate) const REPLACES: Import = Import { replaces: |_| true, ..Import::EDITS };
    /// The same if it has a time to live.
    pub(crate) const REPLACES_WITH_TIME: Import = Import { uses_time: |_| true, ..Import::REPLACES };
    /// It moves an element.
    pub(crate) const MOVES: Import = Import { moves: true, ..Import::EDITS };
    /// It has an arm of its own in `Replay::on_command`, because it sets, moves or deletes several whole keys.
    pub(crate) const WHOLE_KEYS: Import = Import::EDITS;

    /// It edits its key, and has a time to live after `EX` or `PX`.
    pub(crate) const LIKE_GETEX: Import =
        Import { uses_time: |args| has_any(args, 2, &["EX", "PX"]), ..Import::EDITS };
    /// It has such a time to live too, and replaces its key unless it has a condition or keeps the expiry.
    pub(crate) const LIKE_SET: Import = Import {
        replaces: |args| !has_any(args, 3, &["NX", "XX", "IFEQ", "IFNE", "KEEPTTL"]),
        uses_time: |args| has_any(args, 3, &["EX", "PX"]),
        moves: false,
    };
    /// It replaces its key with `REPLACE`, and has a time to live without `ABSTTL`.
    pub(crate) const LIKE_RESTORE: Import = Import {
        moves: false,
        replaces: |args| has_any(args, 4, &["REPLACE"]),
        uses_time: |args| !has_any(args, 4, &["ABSTTL"]),
    };
}

/// Whether one of the options, which begin at the argument `first`, is one of `words`.
fn has_any(args: &Args<'_>, first: usize, words: &[&str]) -> bool {
    (first..args.len()).any(|at| words.iter().any(|word| args.is(at, word)))
}

/// A supported command or subcommand.
#[derive(Clone, Copy, Debug)]
pub struct Spec<Verb: 'static> {
    /// The name in lower case.
    pub name: &'static str,
    /// Its index in the statistics of commands, which the table of a listener assigns. Elsewhere it is 0.
    pub number: u16,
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
    /// What sets it apart from most others.
    pub flags: &'static [Flag],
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
    /// The first protocol in which a program can have it. It is refused while an older member might have to run it.
    pub protocol: u16,
    /// Its keyspace notification, if it is a [statement](crate::Statement) that writes.
    pub event: Option<Event>,
    /// How an import replays it, if it is such a statement.
    pub import: Option<Import>,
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

    /// Whether it has `flag`.
    pub fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Whether it can have `arguments` arguments, including its name.
    pub fn takes(&self, arguments: usize) -> bool {
        let wanted = usize::from(self.arity.unsigned_abs());
        if self.arity < 0 { arguments >= wanted } else { arguments == wanted }
    }

    /// The positions of its keys among `args`.
    pub fn key_positions(&self, args: &Args<'_>) -> impl Iterator<Item = usize> + use<Verb> {
        self.keys.positions(args)
    }
}

/// Rows of: name, arity, access, rights, keys, group, flags if any, version of Redis, verb, subcommands if any; then syntax and
/// summary.
///
/// After its verb, a statement that the previous release lacks has its protocol, as in `protocol 12;`. One that writes then has its
/// [`Event`] and a constant of [`Import`].
///
/// ```text
/// "hsetex" -6 Write READ_WRITE ONE Hash "8.0.0" |args, _| set_with_options(args); event Named('h', "hset"), import EDITS;
///     "HSETEX key [FNX | FXX] [KEEPTTL] FIELDS numfields field value [field value ...]"
///     "Sets fields of a hash.";
/// ```
#[macro_export]
macro_rules! commands {
    ($($name:literal $arity:literal $access:ident $needs:ident $keys:ident $group:ident $([$($flag:ident $(($at:literal))?),*])?
        $since:literal $verb:expr $(, $subcommands:expr)?;
        $(protocol $protocol:literal;)? $(event $event:ident $(($($detail:expr),*))?, import $import:ident;)?
        $syntax:literal $summary:literal;)*) => {
        &[$($crate::Spec {
            name: $name,
            number: 0,
            arity: $arity,
            access: $crate::Access::$access,
            needs: quorate_auth::Rights::$needs,
            keys: $crate::Keys::$keys,
            group: $crate::Group::$group,
            flags: &[$($($crate::Flag::$flag $(($at))?),*)?],
            since: $since,
            syntax: $syntax,
            summary: $summary,
            verb: $verb,
            subcommands: [$($subcommands,)? &[]][0],
            protocol: [$($protocol,)? quorate_wire::PROTOCOL_MIN][0],
            event: [$(Some($crate::Event::$event $(($($detail),*))?),)? None][0],
            import: [$(Some($crate::Import::$import),)? None][0],
        }),*]
    };
}
