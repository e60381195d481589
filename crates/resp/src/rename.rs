//! `RENAME` as three requests: it reads the old key, writes the new one, and deletes the old one. This is not atomic, but
//! the value is under at least one of the two names at all times.

use bytes::Bytes;
use quorate_types::{ReadOutcome, WriteOutcome};
use quorate_wire::{ExpiryRequest, RequestBody, ResponseBody};

use crate::outcome;
use crate::request_options::RequestOptions;

/// The old key of a `RENAME`, and how far it has come.
#[derive(Debug)]
pub(crate) struct Rename {
    from: Bytes,
    is_copied: bool,
}

impl Rename {
    pub(crate) fn new(from: Bytes) -> Rename {
        Rename { from, is_copied: false }
    }

    /// The request that follows this response, if there is one.
    pub(crate) fn on_response(
        &mut self,
        body: &ResponseBody,
        to: &Bytes,
        options: RequestOptions,
    ) -> Option<RequestBody> {
        match body {
            ResponseBody::Read(ReadOutcome::Found { record }) if self.from != *to => {
                let expiry = record.expiry.at_ms.map_or(ExpiryRequest::Never, ExpiryRequest::AtMs);
                Some(options.put(to.clone(), record.value.clone()?, expiry))
            }
            ResponseBody::Write(WriteOutcome::Written { .. }) if !self.is_copied => {
                self.is_copied = true;
                Some(options.delete(self.from.clone()))
            }
            _ => None,
        }
    }

    /// The error, given the last response.
    pub(crate) fn error(&self, body: &ResponseBody) -> Option<String> {
        match body {
            ResponseBody::Read(ReadOutcome::NotFound { .. } | ReadOutcome::Deleted { .. }) => {
                Some("ERR no such key".into())
            }
            _ if self.is_copied => outcome::error(body).map(|why| {
                format!("PARTIAL the new key was written, but the old one may still exist: {why}")
            }),
            _ => outcome::error(body),
        }
    }
}
