//! Decodes a request with its traces.

use quorate_types::{SpanId, Trace, TraceId};

use super::body::Body;
use crate::{Kind, PeerMessage, Traced, WireError};

/// Index, trace, span, flags.
const TRACE_BYTES_MIN: usize = 26;

impl Body<'_> {
    pub(super) fn traced(&mut self) -> Result<PeerMessage, WireError> {
        let traces = self.traces()?;
        let request = self.traced_request()?;
        let asked = match &request {
            PeerMessage::Writes(batch) => batch.writes.len() as u64,
            _ => 1,
        };
        let rising = traces.is_sorted_by(|(before, _), (after, _)| before < after);
        match traces.last() {
            Some((last, _)) if rising && u64::from(*last) < asked => {
                Ok(PeerMessage::Traced(Box::new(Traced { traces, request })))
            }
            _ => Err(WireError::TracesMisplaced { kind: Kind::Traced, asked }),
        }
    }

    fn traces(&mut self) -> Result<Vec<(u32, Trace)>, WireError> {
        let count: usize = self.take()?;
        let mut traces = Vec::with_capacity(count.min(self.rest.len() / TRACE_BYTES_MIN));
        for _ in 0..count {
            let (index, id, parent, flags): (u32, [u8; 16], [u8; 8], u8) = self.take()?;
            let (Some(id), Some(parent)) = (TraceId::new(id), SpanId::new(parent)) else {
                return Err(WireError::TraceOfZeros { kind: self.kind, index });
            };
            traces.push((index, Trace { id, parent, flags }));
        }
        Ok(traces)
    }

    /// The inner request, which must not be `Traced` itself.
    fn traced_request(&mut self) -> Result<PeerMessage, WireError> {
        let (byte, version): (u8, u8) = self.take()?;
        let kind = super::known_kind(byte, version)?;
        if !matches!(kind, Kind::Writes | Kind::Read | Kind::ReadPage) {
            return Err(WireError::Unexpected { kind, expected: "a traceable request" });
        }
        self.kind = kind;
        self.peer_message()
    }
}
