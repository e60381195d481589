//! The replies to Redis commands as trees, because RESP2, RESP3 and Lua each represent them differently.

mod encoding;

use std::borrow::Cow;

use bytes::Bytes;

/// The reply to a command, independent of the protocol version that will encode it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// No value.
    Null,
    /// No array. RESP2 distinguishes this from `Null`.
    NullArray,
    /// True or false; 1 or 0 in RESP2.
    Boolean(bool),
    /// A floating-point number, as Redis prints it.
    Double(Bytes),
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
    /// Several replies whose order has no meaning.
    Set(Vec<Reply>),
    /// Names and their values; one flat array in RESP2.
    Map(Vec<(Reply, Reply)>),
    /// An array of arrays with two elements each; one flat array in RESP2. If the second elements are arrays, as in the reply of
    /// `XREAD`, it has the nested form in RESP2, and is a map in RESP3.
    Pairs(Vec<(Reply, Reply)>),
    /// The digits of an integer of any size; a string in RESP2.
    BigNumber(Bytes),
    /// A format of three bytes, a colon, and a text; only the text in RESP2.
    Verbatim(Bytes),
}

impl Reply {
    /// The status `OK`.
    pub const OK: Reply = Reply::Status(Cow::Borrowed("OK"));

    /// A length or another unsigned number, limited to `i64::MAX`.
    pub fn count(count: impl TryInto<i64>) -> Reply {
        Reply::Integer(count.try_into().unwrap_or(i64::MAX))
    }

    /// The text in the bytes of a [`Reply::Verbatim`].
    pub fn verbatim_text(bytes: &[u8]) -> &[u8] {
        bytes.get("txt:".len()..).unwrap_or_default()
    }

    /// The memory that its strings and elements take.
    pub fn bytes(&self) -> usize {
        let element = |reply: &Reply| size_of::<Reply>() + reply.bytes();
        match self {
            Reply::Null | Reply::NullArray | Reply::Boolean(_) | Reply::Integer(_) => 0,
            Reply::Status(text) => text.len(),
            Reply::Error(text) => text.len(),
            Reply::Double(bytes) | Reply::Bulk(bytes) | Reply::BigNumber(bytes) | Reply::Verbatim(bytes) => {
                bytes.len()
            }
            Reply::Array(items) | Reply::Set(items) => items.iter().map(element).sum(),
            Reply::Map(pairs) | Reply::Pairs(pairs) => {
                pairs.iter().map(|(a, b)| element(a) + element(b)).sum()
            }
        }
    }
}

impl From<Option<Bytes>> for Reply {
    fn from(value: Option<Bytes>) -> Reply {
        value.map_or(Reply::Null, Reply::Bulk)
    }
}
