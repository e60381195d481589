//! Encoding and decoding errors. Of an invalid frame, only the messages before the error were returned.

use std::fmt;

use thiserror::Error;

use crate::Kind;

/// An invalid frame or message, or a message that can't be encoded.
///
/// After any variant but [`FrameFull`](WireError::FrameFull) and [`MessageTooLarge`](WireError::MessageTooLarge), the
/// connection can't be trusted and must be closed. The invalid data was not applied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WireError {
    /// The connection does not begin with our magic.
    #[error("the peer does not speak the quorate protocol; its first bytes are {first}")]
    NotQuorate {
        /// The first bytes received.
        first: FirstBytes,
    },
    /// A frame's declared length exceeds the limit. Nothing was allocated for it.
    #[error("a frame of {bytes} bytes, more than the {bytes_max} allowed; nothing of it was read")]
    FrameTooLarge {
        /// The declared length, including the header.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// A frame is truncated.
    #[error("a frame ends {missing} bytes too early")]
    Truncated {
        /// How many bytes are missing at least.
        missing: u64,
    },
    /// A frame's length differs from its header.
    #[error("a frame has {bytes} bytes, but its header says {announced}")]
    FrameLength {
        /// The declared length, without length field and checksum.
        announced: u64,
        /// The actual length.
        bytes: u64,
    },
    /// The frame was corrupted in transit.
    #[error(
        "a frame of {bytes} bytes has checksum {computed:08x}, but its header says {stored:08x}; it was dropped"
    )]
    Checksum {
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the contents.
        computed: u32,
        /// The frame's size.
        bytes: u64,
    },
    /// A frame layout that this build does not know.
    #[error("frame version {found}; this build reads version {known}")]
    FrameVersion {
        /// The version received.
        found: u8,
        /// The version supported.
        known: u8,
    },
    /// A message type that this build does not know.
    #[error("unknown message type {found}; the sender is newer than this build or broken")]
    UnknownType {
        /// Its type byte.
        found: u8,
    },
    /// A version of a message that this build does not know.
    #[error("{kind} message of version {found}; this build reads version {known}")]
    UnknownVersion {
        /// The message's type.
        kind: Kind,
        /// The version received.
        found: u8,
        /// The version supported.
        known: u8,
    },
    /// A message's body is invalid.
    #[error("invalid body of a {kind} message")]
    Body {
        /// The message's type.
        kind: Kind,
        /// The error of `postcard`.
        #[source]
        source: postcard::Error,
    },
    /// A message's body has trailing bytes.
    #[error("the body of a {kind} message has {bytes} bytes too many")]
    TrailingBytes {
        /// The message's type.
        kind: Kind,
        /// How many.
        bytes: u64,
    },
    /// An empty or too long key.
    #[error("a key of {bytes} bytes in a {kind} message; a key has 1 to {bytes_max} bytes")]
    KeyLength {
        /// The message's type.
        kind: Kind,
        /// Its length.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// A value larger than any configuration allows.
    #[error("a value of {bytes} bytes in a {kind} message; a value has at most {bytes_max} bytes")]
    ValueLength {
        /// The message's type.
        kind: Kind,
        /// Its length.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// An admin request that is larger than any valid one. It was not decoded.
    #[error("an admin request of {bytes} bytes, more than the {bytes_max} allowed; nothing was changed")]
    AdminTooLarge {
        /// Its length.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// An invalid batch number or range.
    #[error("batches {first} to {last} in a {kind} message; batches count from 1, upwards")]
    BatchNumber {
        /// The message's type.
        kind: Kind,
        /// The range's first batch.
        first: u64,
        /// The range's last batch.
        last: u64,
    },
    /// A partition beyond the ring.
    #[error("partition {partition} in a {kind} message; there are {partitions}")]
    NoSuchPartition {
        /// The message's type.
        kind: Kind,
        /// Its number.
        partition: u16,
        /// How many there are.
        partitions: u16,
    },
    /// A trace or a span that is all zeros.
    #[error("the trace or span id of write {index} in a {kind} message is all zeros")]
    TraceOfZeros {
        /// The message's type.
        kind: Kind,
        /// The write's index in the batch; 0 for a read.
        index: u32,
    },
    /// Traces are missing, out of order, or have an index out of range.
    #[error("the traces in a {kind} message are missing, out of order, or beyond its {asked} operations")]
    TracesMisplaced {
        /// The message's type.
        kind: Kind,
        /// Writes or reads in the message.
        asked: u64,
    },
    /// A valid message of an unexpected type.
    #[error("a {kind} message where {expected} was expected")]
    Unexpected {
        /// The type received.
        kind: Kind,
        /// The type expected.
        expected: &'static str,
    },
    /// The message does not fit into the rest of the frame, which is unchanged: finish it and push again.
    #[error("the frame has {bytes} bytes and no room for another message")]
    FrameFull {
        /// The size of the frame as it is.
        bytes: u64,
    },
    /// The message does not fit in any frame. The frame is as before.
    #[error("a {kind} message is larger than a frame, {bytes_max} bytes; nothing was sent")]
    MessageTooLarge {
        /// The message's type.
        kind: Kind,
        /// The frame's limit.
        bytes_max: u64,
    },
}

/// Up to eight first bytes of an unknown protocol.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct FirstBytes {
    bytes: [u8; 8],
    len: u8,
}

impl FirstBytes {
    /// The beginning of `input`.
    pub fn of(input: &[u8]) -> FirstBytes {
        let mut bytes = [0; 8];
        let len = input.len().min(bytes.len());
        bytes[..len].copy_from_slice(&input[..len]);
        FirstBytes { bytes, len: len as u8 }
    }

    /// The bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

/// Printable bytes as they are, others escaped, in quotes: safe in a log line.
impl fmt::Display for FirstBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.as_slice().escape_ascii())
    }
}

impl fmt::Debug for FirstBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FirstBytes({self})")
    }
}
