//! The error of a command. Code decides by its fields, and only the reply makes a sentence of it.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use quorate_types::{Limit, Refusal};
use quorate_wire::{Output, Reply};

macro_rules! codes {
    ($($(#[$doc:meta])+ $Code:ident $word:literal;)+) => {
        /// The first word of an error, by which clients decide what to do.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code { $($(#[$doc])+ $Code,)+ }

        impl Code {
            pub(crate) const ALL: &[Code] = &[$(Code::$Code),+];

            /// The word in a reply.
            pub const fn word(self) -> &'static str {
                match self { $(Code::$Code => $word,)+ }
            }
        }
    };
}

codes! {
    /// Most errors of Redis.
    Err "ERR";
    /// Too few or too many arguments. Clients can't tell it from [`Code::Err`], but statistics count the call as rejected.
    WrongArity "ERR";
    /// The key holds another type.
    WrongType "WRONGTYPE";
    /// The HyperLogLog is damaged.
    InvalidObject "INVALIDOBJ";
    /// Redis would do it, and Quorate does not. Nothing was written.
    Unsupported "UNSUPPORTED";
    /// Nothing was written, and the same command may succeed later.
    TryAgain "TRYAGAIN";
    /// The command was applied, but its result is not returned.
    NoResult "NORESULT";
    /// The client has not logged in.
    NoAuth "NOAUTH";
    /// The user lacks a permission.
    NoPerm "NOPERM";
    /// The transaction was discarded.
    ExecAbort "EXECABORT";
    /// The target of `RESTORE` exists.
    BusyKey "BUSYKEY";
    /// The consumer group exists.
    BusyGroup "BUSYGROUP";
    /// The consumer group does not exist.
    NoGroup "NOGROUP";
    /// The node does not have the script.
    NoScript "NOSCRIPT";
    /// No script is running.
    NotBusy "NOTBUSY";
    /// The version of the protocol is unknown.
    NoProto "NOPROTO";
}

/// What an error says after its code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A sentence that is meant only for people.
    Sentence(Cow<'static, str>),
    /// A sentence about a value that can be read only in ranges.
    NeedsRanges(String),
    /// A script has used another key than that of its program.
    SecondKey,
    /// A script in a program without a key has used this one.
    NeedsKey(Box<[u8]>),
    /// A script has asked a [`Question`](crate::Question) with these words, and its program lacks the answer.
    NeedsReply(Box<[Bytes]>),
}

impl Reason {
    /// How the text of [`Reason::SecondKey`] begins. The rest differs between releases.
    pub(crate) const SECOND_KEY: &str = "a script can use only one key";
    /// The text of [`Reason::NeedsKey`] before the key, in which a character stands for each byte.
    pub(crate) const NEEDS_KEY: &str = "the script must run on the key ";
    /// The same for [`Reason::NeedsReply`]. A client gets it only if its connection has not expected a question.
    pub(crate) const NEEDS_REPLY: &str =
        "this command needs a node newer than 0.4.0, and the script must call it by a literal name: ";
    /// Separates its words. It stands for no byte.
    pub(crate) const BLANK: &str = "\u{2423}";
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |bytes: &[u8]| bytes.iter().copied().map(char::from).collect::<String>();
        match self {
            Reason::Sentence(sentence) => f.write_str(sentence),
            Reason::NeedsRanges(sentence) => f.write_str(sentence),
            Reason::SecondKey => write!(
                f,
                "{} in a cache, in a keyspace with siblings, and before `kvctl upgrade finish`; nothing was written. \
                 Use one script for each key, and in a transaction the key of the other commands",
                Reason::SECOND_KEY
            ),
            Reason::NeedsKey(key) => write!(f, "{}{}", Reason::NEEDS_KEY, text(key)),
            Reason::NeedsReply(words) => {
                let words: Vec<_> = words.iter().map(|word| text(word)).collect();
                write!(f, "{}{}", Reason::NEEDS_REPLY, words.join(Reason::BLANK))
            }
        }
    }
}

/// Why a command has failed. It is displayed as the text of its reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// Its first word.
    pub code: Code,
    /// The limit that was exceeded.
    pub limit: Option<Limit>,
    /// Whether it ends its program, which then writes nothing, publishes nothing, and is not run again. A script can't catch
    /// such an error.
    pub aborts: bool,
    /// The rest of its text.
    pub reason: Reason,
}

impl Error {
    /// An error that fails only its own command.
    pub fn new(code: Code, sentence: String) -> Error {
        Error { code, limit: None, aborts: false, reason: Reason::Sentence(Cow::Owned(sentence)) }
    }

    /// The same with a sentence that never varies.
    pub const fn fixed(code: Code, sentence: &'static str) -> Error {
        Error { code, limit: None, aborts: false, reason: Reason::Sentence(Cow::Borrowed(sentence)) }
    }

    /// The refusal of a command that exceeds `limit`.
    pub fn exceeds(limit: Limit, sentence: String) -> Error {
        Error::new(Code::Unsupported, sentence).with_limit(limit)
    }

    /// The refusal of a script that needs a key or a reply which its program does not have.
    pub const fn of_key(reason: Reason) -> Error {
        Error { code: Code::Unsupported, limit: None, aborts: true, reason }
    }

    /// The same error for a hit of `limit`.
    #[must_use]
    pub const fn with_limit(mut self, limit: Limit) -> Error {
        self.limit = Some(limit);
        self
    }

    /// The same error, which aborts its program.
    #[must_use]
    pub const fn aborting(mut self) -> Error {
        self.aborts = true;
        self
    }

    /// Makes it the reply to its command, unless it aborts the program.
    pub fn catch(self) -> Result<Reply, Error> {
        if self.aborts { Err(self) } else { Ok(self.into()) }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.code.word(), self.reason)
    }
}

impl std::error::Error for Error {}

/// A bare sentence has the code `ERR`.
impl From<&'static str> for Error {
    fn from(sentence: &'static str) -> Error {
        Error::fixed(Code::Err, sentence)
    }
}

impl From<Error> for Reply {
    #[cold]
    fn from(error: Error) -> Reply {
        Reply::Error(error.to_string())
    }
}

impl From<Error> for Output {
    #[cold]
    fn from(error: Error) -> Output {
        Output::Aborted { error: error.to_string(), limit: error.limit }
    }
}

/// The same error for a client of the native protocol, whose refusal stands for the code `UNSUPPORTED`.
impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        let what = if error.code == Code::Unsupported { error.reason.to_string() } else { error.to_string() };
        match (error.reason, error.limit) {
            (Reason::NeedsRanges(_), _) => Refusal::NeedsRanges { what },
            (_, Some(limit)) => Refusal::Exceeds { limit, what },
            (_, None) => Refusal::Unsupported { what },
        }
    }
}

/// An [`Error`] with the code `ERR`, from the arguments of `format!`.
#[macro_export]
macro_rules! err {
    ($($arguments:tt)+) => { $crate::Error::new($crate::Code::Err, format!($($arguments)+)) };
}
