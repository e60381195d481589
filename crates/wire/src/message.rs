//! The kinds of messages and their type and version bytes.
//!
//! Invariants:
//! - a type byte is never used for something else, in any version;
//! - the version of a kind changes when a byte of its body changes its meaning; only optional fields are added, at the end,
//!   and enum variants are never reordered (postcard is not self-describing).

use std::fmt;

use crate::encode::sealed::Body;
use crate::{
    Hello, HelloReply, Lineage, Login, PeerMessage, Request, RequestBody, Response, ResponseBody,
    StorageReply, StorageRequest, WireError, handshake,
};

/// Defines [`Kind`] from one table: the messages of handshakes and clients, then the variants of [`PeerMessage`].
macro_rules! kinds {
    ($($name:ident = $byte:literal),*; $($peer:ident = $peer_byte:literal,)*) => {
        /// The type byte of a message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Kind {
            $(#[doc = concat!("`", stringify!($name), "`.")] $name = $byte,)*
            $(#[doc = concat!("[`PeerMessage::", stringify!($peer), "`].")] $peer = $peer_byte,)*
        }

        impl Kind {
            /// The kind whose type byte is `byte`, if this build knows it.
            pub fn of_byte(byte: u8) -> Option<Kind> {
                match byte {
                    $($byte => Some(Kind::$name),)*
                    $($peer_byte => Some(Kind::$peer),)*
                    _ => None,
                }
            }
        }

        impl PeerMessage {
            /// Its type.
            pub fn kind(&self) -> Kind {
                match self {
                    $(PeerMessage::$peer { .. } => Kind::$peer,)*
                }
            }
        }
    };
}

// Each request with its reply.
kinds! {
    Hello = 1, HelloReply = 2,
    Request = 32, Response = 33,
    Login = 42,
    Lineage = 43,
    StorageRequest = 44, StorageReply = 45,
    Commands = 96, Replies = 97;

    Ping = 16, Pong = 17,
    Writes = 18, Acks = 19,
    Read = 20, ReadReply = 21,
    ReadPage = 22, PageReply = 23,
    Traced = 24,
    Compare = 25, Compared = 26,
    Outline = 27, Outlined = 28,
    Gossip = 29,
    Topology = 30,
    Vote = 31,
    Propose = 36, ProposeReply = 37,
    IssueDot = 38, DotIssued = 39,
    Truncate = 40, Truncated = 41,
    AskNewest = 46, Newest = 47,
    LatestSeal = 48,
    Inventory = 49,
    Room = 50,
    Reasons = 52,
    Broadcast = 54, BroadcastReply = 55,
    CompareSum = 60,
    Identical = 61,
    ProposeCombined = 62, Accepted = 63,
    ConfirmReads = 64, ReadsConfirmed = 65,
    Changes = 66, Changed = 67,
    Resume = 80, Resumed = 81,
    Delegate = 82, Decided = 83,
    ValueSizes = 84,
    Serial = 85,
    Health = 86,
    Conversion = 87,
    Quotas = 89,
    Readiness = 90,
    Settings = 91,
    ReadRange = 92,
    Undelete = 94,
    Delays = 98,
    KeysThatFit = 99,
    // Protocol 12 begins here. A new message gets the next number, which keeps it from the previous release.
    Expiring = 100,
    Hold = 101,
}

impl Request {
    /// Its type. A program has one of its own, which has no room for permissions.
    pub(crate) fn kind(&self) -> Kind {
        match self.body {
            RequestBody::Program { .. } | RequestBody::Settle { .. } => Kind::Commands,
            _ => Kind::Request,
        }
    }
}

impl Response {
    pub(crate) fn kind(&self) -> Kind {
        if matches!(self.body, ResponseBody::Executed(_)) { Kind::Replies } else { Kind::Response }
    }
}

impl PeerMessage {
    /// The first protocol in which a node can decode it.
    #[inline]
    pub fn protocol_min(&self) -> u16 {
        if self.kind() >= Kind::Expiring { handshake::PROTOCOL_KNOWN_SIZES } else { handshake::PROTOCOL_MIN }
    }
}

impl Kind {
    /// The version of its body that this build writes and reads.
    pub fn version(self) -> u8 {
        match self {
            Kind::Commands => 2,
            // Protocol 12 has raised the version of these by one.
            _ => crate::legacy::version_of(self).map_or(1, |older| older + 1),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Any message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The caller's handshake.
    Hello(Hello),
    /// The listener's handshake.
    HelloReply(HelloReply),
    /// From a client, after its `Hello`.
    Login(Login),
    /// From a node, after its `Hello` or its `Welcome`.
    Lineage(Lineage),
    /// Between nodes.
    Peer(PeerMessage),
    /// From a client.
    Request(Request),
    /// To a client.
    Response(Response),
    /// From an operator.
    StorageRequest(StorageRequest),
    /// To an operator.
    StorageReply(StorageReply),
}

impl Message {
    /// Its type.
    pub fn kind(&self) -> Kind {
        self.body_kind()
    }
}

macro_rules! try_from_message {
    ($variant:ident, $type:ty, $expected:literal) => {
        impl TryFrom<Message> for $type {
            type Error = WireError;

            fn try_from(message: Message) -> Result<Self, WireError> {
                match message {
                    Message::$variant(message) => Ok(message),
                    other => Err(WireError::Unexpected { kind: other.kind(), expected: $expected }),
                }
            }
        }
    };
}

try_from_message!(Peer, PeerMessage, "a message between nodes");
try_from_message!(Request, Request, "a request");
try_from_message!(Response, Response, "a response");
try_from_message!(StorageRequest, StorageRequest, "a storage request");
try_from_message!(StorageReply, StorageReply, "a storage reply");
