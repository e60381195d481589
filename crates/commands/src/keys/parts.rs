//! Builds a stream or a collection of any size from the parts of a payload or a snapshot, and divides it again.

use quorate_interchange::Value;
use quorate_interchange::rdb::{self, PayloadError};
use quorate_types::collection::encode;
use quorate_wire::ExpiryRequest;

use crate::args::needs_serial;
use crate::database::STOPPED;
use crate::err;
use crate::error::{Code, Error};
use crate::state::KeyState;
use crate::streams::rows::{self, BAD_FORMAT};
use crate::tree::{Blank, Large};

/// What only a serial keyspace restores.
pub(super) const IN_PARTS: &str = "RESTORE of a stream or of a collection above value_bytes_max";

impl From<PayloadError> for Error {
    fn from(why: PayloadError) -> Error {
        match why {
            PayloadError::Rejected(_) => Error::new(Code::Unsupported, why.to_string()),
            _ => err!("{why}"),
        }
    }
}

impl KeyState {
    /// The reply to `DUMP`, if the key has a stream.
    pub(super) fn stream_payload(&self) -> Option<Vec<u8>> {
        self.large()
            .filter(|large| large.kind.is_none())
            .map(|stream| rows::payload(&stream.elements, self.wall_ms))
    }

    /// Replaces the value by the stream or the collection in `payload`.
    pub(super) fn restore(&mut self, payload: &[u8], expiry: ExpiryRequest) -> Result<(), Error> {
        let (run, bytes_max, mut bytes) = (self.serial()?.run.clone(), self.result_bytes_max(), 0);
        if payload.len() > bytes_max {
            return Err(self.refuse_collection());
        }
        // A payload may be compressed, so its own size bounds nothing.
        let parts = rdb::parts_of_payload(payload, |part| {
            bytes += part.bytes.len();
            let is_within_limits = run.count(|usage| {
                usage.steps += part.elements().len();
                usage.add_copy(part.elements().len(), part.bytes.len());
            });
            is_within_limits && bytes <= bytes_max
        });
        if run.progress().is_stopped() {
            return Err(STOPPED);
        } else if bytes > bytes_max {
            return Err(self.refuse_collection());
        }
        self.write_parts(&parts?, expiry)
    }

    /// Replaces the value by the one of which `parts` are all parts.
    pub(crate) fn write_parts(&mut self, parts: &[Value], expiry: ExpiryRequest) -> Result<(), Error> {
        let elements = parts.iter().flat_map(Value::elements);
        if let Some(kind) = parts.first().and_then(|first| first.part).ok_or(BAD_FORMAT)?.kind {
            self.write(Some(encode(kind, elements).map_err(|_| BAD_FORMAT)?), expiry);
        } else {
            let mut stream = Large::new(self.serial()?.tree(), None);
            rows::fill(&mut stream.elements, elements.map(|row| row.member), self.wall_ms)?;
            stream.take_is_written();
            self.write_large(stream, expiry);
        }
        Ok(())
    }

    /// The value of a key of a [`Replay`](crate::Replay), or the parts of its stream.
    pub(crate) fn parts(&mut self) -> Result<Vec<Value>, Error> {
        self.end_sequence();
        let Some(payload) = self.stream_payload() else {
            return Ok(vec![Value::new(self.value.clone().unwrap_or_default(), self.expires_at_ms)]);
        };
        let mut progress = self.stream()?.run.progress();
        progress.failure().map_or(Ok(()), Err)?;
        progress.usage.end_command();
        Ok(rdb::parts_of_payload(&payload, |_| true)?
            .into_iter()
            .map(|part| part.expiring(self.expires_at_ms))
            .collect())
    }

    /// The memory of a key of a [`Replay`](crate::Replay), with all pages of its stream.
    pub(crate) fn memory_bytes_with_pages(&self) -> usize {
        let of_stream = |stream: &Large| {
            stream.elements.run.conditions.page_bytes + stream.elements.run.progress().usage.kept()
        };
        self.large().map_or_else(|| self.memory_bytes(), of_stream)
    }

    fn serial(&self) -> Result<&Blank, Error> {
        self.blank.as_ref().ok_or_else(|| needs_serial(IN_PARTS))
    }
}
