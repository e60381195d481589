//! Connection errors, distinguished by what the caller may conclude.

use std::io;
use std::time::Duration;

use quorate_wire::{HandshakeRefusal, WireError};
use thiserror::Error;

use crate::tls;

/// Why a connection failed.
///
/// Frames that were accepted by [`FrameSink::try_send`](crate::FrameSink::try_send) before it may or may not have
/// arrived; frames that were received before it are complete and valid.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The address can't be resolved.
    #[error("address {addr:?} can't be resolved{}", unresolved(source))]
    Address {
        /// The address.
        addr: String,
        /// The resolver's error.
        source: io::Error,
    },
    /// Nothing listens there: the process is down now.
    #[error("nothing listens at {addr}")]
    Refused {
        /// The address.
        addr: String,
        /// The system's error.
        source: io::Error,
    },
    /// The address is unreachable.
    #[error("{addr} can't be reached")]
    Unreachable {
        /// The address.
        addr: String,
        /// The system's error.
        source: io::Error,
    },
    /// Connecting timed out.
    #[error("{addr} did not accept the connection within {after:?}")]
    DialTimeout {
        /// The address.
        addr: String,
        /// The timeout.
        after: Duration,
    },
    /// Another process listens on the address.
    #[error("address {addr} is in use by another process; stop it or choose another address")]
    AddressInUse {
        /// The address.
        addr: String,
        /// The system's error.
        source: io::Error,
    },
    /// The address can't be listened on.
    #[error("can't listen on {addr}")]
    CannotListen {
        /// The address.
        addr: String,
        /// The system's error.
        source: io::Error,
    },
    /// No connection could be accepted, for lack of descriptors or memory: wait before the next try.
    #[error("can't accept a connection")]
    Accept {
        /// The system's error.
        source: io::Error,
    },
    /// The other side closed the connection gracefully: everything that it sent has been received.
    #[error("the peer closed the connection")]
    Closed,
    /// This side closed it.
    #[error("the connection was closed by this node")]
    ClosedHere,
    /// The connection was lost.
    #[error("the connection was lost")]
    Lost {
        /// The system's error.
        source: io::Error,
    },
    /// The peer read nothing for too long. The connection was closed, and queued frames are lost.
    #[error(
        "the peer read nothing for {after:?}, with {queued_bytes} bytes queued; the connection was closed"
    )]
    WriteStalled {
        /// The write deadline.
        after: Duration,
        /// Queued bytes.
        queued_bytes: usize,
    },
    /// The peer sent an invalid frame.
    #[error("invalid data on the connection")]
    Wire {
        /// The decoding error.
        #[from]
        source: WireError,
    },
    /// The peer did not complete the handshake in time.
    #[error("{peer_addr} did not complete the handshake within {after:?}")]
    HandshakeTimeout {
        /// The other side.
        peer_addr: String,
        /// The timeout.
        after: Duration,
    },
    /// One side refused the handshake. No other data was exchanged.
    #[error("the handshake with {peer_addr} was refused: {refusal}")]
    HandshakeRefused {
        /// The other side.
        peer_addr: String,
        /// The reason that the other side gave.
        refusal: HandshakeRefusal,
    },
    /// The TLS handshake failed, or a later record was invalid.
    #[error("TLS failed: {why}")]
    Tls {
        /// Why; "it" is the other side.
        why: String,
    },
    /// A connection in use can't change its thread.
    #[error("the connection still has senders or bytes to write and can't change its thread")]
    InUse,
}

impl TransportError {
    /// The error of a socket.
    pub(crate) fn lost(source: io::Error) -> TransportError {
        if tls::is_of_tls(&source) {
            return TransportError::Tls { why: tls::explain(&source) };
        }
        TransportError::Lost { source }
    }

    /// Whether a lookup has failed without the answer that the name does not exist.
    pub fn is_name_server_failure(&self) -> bool {
        matches!(self, TransportError::Address { source, .. } if source.kind() == io::ErrorKind::TimedOut)
    }
}

/// Why an address can't be resolved: its form, or the resolver's error.
fn unresolved(source: &io::Error) -> String {
    match source.kind() {
        io::ErrorKind::InvalidInput => "; write host:port".to_owned(),
        _ => format!(": {source}"),
    }
}

/// Why a frame was not taken. None of it will be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SendError {
    /// The queue has reached its limit: the peer reads too slowly.
    #[error("{queued_bytes} bytes are queued, the limit is link_queue_bytes_max = {queue_bytes_max}")]
    Full {
        /// Queued bytes.
        queued_bytes: usize,
        /// The limit.
        queue_bytes_max: usize,
    },
    /// The connection is closed; receiving says why.
    #[error("the connection is closed")]
    Closed,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_host_and_a_malformed_address_have_different_messages() {
        let said = |source| TransportError::Address { addr: "n2:7381".to_owned(), source }.to_string();
        let unknown = io::Error::other("Name or service not known");
        assert_eq!(said(unknown), "address \"n2:7381\" can't be resolved: Name or service not known");
        let malformed = io::ErrorKind::InvalidInput.into();
        assert_eq!(said(malformed), "address \"n2:7381\" can't be resolved; write host:port");
    }
}
