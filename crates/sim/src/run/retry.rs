//! Requests that must succeed in the end. They are repeated until they do, and are not in the history.

use std::time::Duration;

use quorate_types::WriteOutcome;
use quorate_wire::{AdminReply, RequestBody, ResponseBody};

use crate::cluster::Cluster;

const REPEAT_FOR: Duration = Duration::from_mins(1);

/// Repeats a request through node `by`, with a `pause` in between, until its response `is_success`. The error says what
/// the last response was.
pub(super) fn repeat(
    cluster: &mut Cluster,
    by: usize,
    body: &RequestBody,
    pause: Duration,
    is_success: fn(&ResponseBody) -> bool,
) -> Result<ResponseBody, String> {
    let mut last = None;
    for _ in 0..REPEAT_FOR.as_millis() / pause.as_millis() {
        match cluster.call(by, body.clone()) {
            response if is_success(&response) => return Ok(response),
            response => last = Some(response),
        }
        cluster.run_for(pause);
    }
    Err(format!("keeps failing through n{by}: {last:?}"))
}

pub(super) fn is_written(body: &ResponseBody) -> bool {
    matches!(body, ResponseBody::Write(WriteOutcome::Written { .. }))
}

pub(super) fn is_read(body: &ResponseBody) -> bool {
    matches!(body, ResponseBody::Read(_))
}

pub(super) fn is_applied(body: &ResponseBody) -> bool {
    matches!(body, ResponseBody::Admin(reply) if matches!(**reply, AdminReply::Applied(_)))
}
