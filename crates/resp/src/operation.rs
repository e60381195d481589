//! The operations on one key, and what the pipeline must know to order them.
//!
//! Most are one request. Some are several, one after the other: at levels without rounds, `GETEX` reads and then sets the
//! expiry, and `DEL` has up to three steps. Other operations on the key wait until the last one is answered.

use bytes::Bytes;
use quorate_commands::Read;
use quorate_types::Record;
use quorate_wire::ExpiryRequest;

use crate::change::Change;
use crate::deletion::Deletion;
use crate::order::Mode;
use crate::rename::Rename;

/// The operation, and with it the format of the reply.
#[derive(Debug)]
pub(crate) enum Operation {
    Get,
    /// A get whose reply is computed from the record.
    Read(Read),
    /// A get whose reply is 1 if the key exists, and 0 otherwise.
    Exists,
    /// A write with the reply `OK`.
    Set,
    /// A deletion in place of a `SET` whose value is too large. Its reply is always an error.
    RefusedSet {
        value_bytes_max: usize,
    },
    /// A write with version and acknowledgements in the reply.
    PutMeta,
    Expire,
    Del(Box<Deletion>),
    /// A read, then a change of the expiry.
    GetEx {
        expiry: ExpiryRequest,
        found: Option<Box<Record>>,
    },
    /// A read, then, if it expires, a change of the expiry.
    Persist {
        expires: bool,
    },
    Change(Change),
    /// A program of one command or script.
    Program,
    /// A program whose reply is an array.
    Transaction,
    /// A program on any keys whose reply is small, so that many may be in progress.
    SmallReply,
    /// A command of a serial keyspace that may wait for an element.
    Blocking,
    /// A read of the state that `EXEC` will compare.
    Watch,
    /// The same for these keys, as a program.
    WatchKeys(Box<[Bytes]>),
    /// A rename to the key of the request.
    Rename(Box<Rename>),
    GetMeta,
    Explain,
    /// A read from as many replicas as should have the key, then an explanation to count those that do.
    CountReplicas {
        read: bool,
    },
}

impl Operation {
    #[expect(clippy::inline_always, reason = "the callers know the operation")]
    #[inline(always)]
    pub(crate) fn mode(&self) -> Mode {
        match self {
            Operation::Get
            | Operation::Read(_)
            | Operation::Exists
            | Operation::GetMeta
            | Operation::Watch
            | Operation::WatchKeys(_)
            | Operation::Explain
            | Operation::CountReplicas { .. } => Mode::Read,
            Operation::Set
            | Operation::RefusedSet { .. }
            | Operation::PutMeta
            | Operation::Expire
            | Operation::Del(_)
            | Operation::GetEx { .. }
            | Operation::Persist { .. }
            | Operation::Program
            | Operation::Transaction
            | Operation::SmallReply
            | Operation::Blocking
            | Operation::Rename(_)
            | Operation::Change(_) => Mode::Write,
        }
    }

    /// Whether it fetches a value, whose size is unknown.
    pub(crate) fn reads(&self) -> bool {
        match self {
            Operation::Set
            | Operation::RefusedSet { .. }
            | Operation::PutMeta
            | Operation::Expire
            | Operation::SmallReply => false,
            // A round holds the whole value, whatever it returns; that of a counter is small.
            Operation::Change(change) => !change.is_increment,
            _ => true,
        }
    }

    pub(crate) fn is_barrier(&self) -> bool {
        matches!(
            self,
            Operation::Watch | Operation::WatchKeys(_) | Operation::Blocking | Operation::Rename(_)
        )
    }

    /// Whether a second request on the key may follow.
    pub(crate) fn may_need_second_request(&self) -> bool {
        matches!(
            self,
            Operation::Del(_)
                | Operation::GetEx { .. }
                | Operation::Persist { .. }
                | Operation::CountReplicas { .. }
        )
    }
}
