//! Sends many puts at once, without the cost of a task and of retries for each.

use std::sync::Arc;

use bytes::Bytes;
use quorate_types::WriteOutcome;
use quorate_wire::{Request, RequestBody, ResponseBody};
use tokio::time::Instant;

use crate::client::{Client, keyspace};
use crate::limits;
use crate::options::Options;

impl Client {
    /// Sends each put once, and returns for each whether it was acknowledged. One that was not may or may not have been applied.
    /// The caller repeats it with [`Client::put`], which opens connections, tries other nodes and reports the error.
    ///
    /// It sends nothing to an overloaded node, because only [`Client::put`] keeps to the window of that node. Otherwise the
    /// caller limits how much is in flight. This is for `kvctl`, and is not a stable interface.
    #[doc(hidden)]
    pub async fn try_puts(&self, puts: impl Iterator<Item = (Bytes, Bytes, Options)>) -> Vec<bool> {
        let (routing, now) = (self.inner.routing(), Instant::now());
        let usable: Vec<_> = routing.nodes().iter().filter(|node| !node.is_in_backoff(now)).collect();
        let connections: Vec<_> = usable
            .iter()
            .map(|node| node.open_connection().filter(|open| !open.window().is_limited()))
            .collect();
        let send = |(key, value, options): (Bytes, Bytes, Options)| {
            let Options { level, version, deadline, .. } = options;
            let expiry = options.expiry();
            let body = RequestBody::Put { keyspace: keyspace(&options), key, value, level, expiry, version };
            limits::check(&body).ok()?;
            let node = match options.coordinator {
                Some(number) => routing.node(number)?,
                None => routing.pick(routing.target_of(&body), 0, |node| {
                    usable.iter().any(|other| other.index == node.index)
                })?,
            };
            let connection =
                connections[usable.iter().position(|other| Arc::ptr_eq(other, node))?].as_ref()?;
            let deadline = deadline.unwrap_or(self.inner.config().deadline);
            let mut request = Request { number: 0, time_left_ms: 0, want_receipt: false, body };
            let window = connection.window();
            Some((node, window, window.generation(), connection.submit(&mut request, now + deadline).ok()?))
        };
        let sent: Vec<_> = puts.map(send).collect();
        let mut acknowledged = vec![false; sent.len()];
        for (is_acknowledged, sent) in acknowledged.iter_mut().zip(sent) {
            let Some((node, window, generation, answer)) = sent else { continue };
            match answer.await {
                Ok(response) => {
                    window.on_response(generation, &response.body);
                    *is_acknowledged =
                        matches!(response.body, ResponseBody::Write(WriteOutcome::Written { .. }));
                }
                Err(_) => node.note_failure(),
            }
        }
        acknowledged
    }
}
