//! Replies as values.

use std::borrow::Cow;

use bytes::Bytes;

/// The reply to a command, independent of the protocol version that will encode it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// No value.
    Null,
    /// A short text such as `OK`.
    Status(Cow<'static, str>),
    /// An uppercase code, a blank, and a message.
    Error(String),
    /// A number.
    Integer(i64),
    /// A string of any bytes.
    Bulk(Bytes),
    /// Several replies in order.
    Array(Vec<Reply>),
}

impl Reply {
    /// The status `OK`.
    pub const OK: Reply = Reply::Status(Cow::Borrowed("OK"));

    /// A length or another unsigned number, limited to `i64::MAX`.
    pub fn count(count: impl TryInto<i64>) -> Reply {
        Reply::Integer(count.try_into().unwrap_or(i64::MAX))
    }
}

impl From<Option<Bytes>> for Reply {
    fn from(value: Option<Bytes>) -> Reply {
        value.map_or(Reply::Null, Reply::Bulk)
    }
}
