//! Trace contexts that a coordinator sends with a request to a replica.
//!
//! They wrap the request instead of being fields of it, so an untraced request has no bytes for them.
//!
//! Invariants:
//! - the request is a `Writes`, a `Read` or a `ReadPage`;
//! - there is at least one trace; indexes increase and are within the batch (0 for a read).

use quorate_types::Trace;

use crate::PeerMessage;

/// A request to a replica, with the traces of its operations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Traced {
    /// Each with the index of its write in the batch; 0 for a read.
    pub traces: Vec<(u32, Trace)>,
    /// The request.
    pub request: PeerMessage,
}

impl Traced {
    /// `request` wrapped with `traces`; unwrapped if there are none.
    pub fn message(traces: Vec<(u32, Trace)>, request: PeerMessage) -> PeerMessage {
        if traces.is_empty() {
            return request;
        }
        PeerMessage::Traced(Box::new(Traced { traces, request }))
    }
}
