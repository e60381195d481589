//! `GET` of a key with `wait`: delays the answer while the key is in the state that `If-None-Match` names.
//!
//! The key is read again after each event of a watch, of which the first says that the watch is in place. So no change is
//! missed, and the answer always comes from a new read.
//!
//! Invariant: each state of a key has an entity tag here, so a client that sends the last one back never polls in a busy loop.
//! A plain `GET` has none for siblings or a key that was never written, and an expired value keeps its tag there.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use quorate_types::{ReadOutcome, Sibling};
use quorate_wire::{ResponseBody, WatchFilter, WatchQuery, WatchStart};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

use super::OpenWatch;
use super::expiry::EXPIRY_WAIT_MIN;
use crate::claim::CLAIM;
use crate::entity_tags::{EntityTag, entity_tags};
use crate::frontend::Frontend;
use crate::problem::Problem;
use crate::read::KeyRead;
use crate::{condition, reply};

/// The entity tag of a key without a value.
const ABSENT_TAG: &str = "\"absent\"";

/// What a read says about the key.
#[derive(Default)]
struct KeyState {
    /// Whether the client has this state already.
    is_known: bool,
    /// When the state changes without an event.
    expires_at_ms: Option<u64>,
    /// The entity tag, if it differs from that of a plain `GET`.
    tag: Option<String>,
}

/// Answers `read` as soon as the result is new to the client, or after `wait`.
pub(crate) async fn answer(
    frontend: &Arc<Frontend>,
    read: &KeyRead,
    headers: &HeaderMap,
    wait: Duration,
) -> Result<Response, Problem> {
    let (began, mut open) = (Instant::now(), None);
    loop {
        let reply = read.send(frontend).await?;
        let (state, left) = (KeyState::of(&reply.body, headers)?, wait.saturating_sub(began.elapsed()));
        if !state.is_known || left.is_zero() {
            return Ok(state.add_to(read.response(frontend, reply, headers).await?));
        }
        // The value must not stay in memory during the wait.
        drop(reply);
        CLAIM.with(|claim| claim.release());
        let watch = match &mut open {
            Some(watch) => watch,
            None => open.insert(watch_key(frontend, read)?),
        };
        wait_for_event(watch, left.min(state.time_to_live(frontend.node.wall_ms()))).await?;
    }
}

fn watch_key(frontend: &Arc<Frontend>, read: &KeyRead) -> Result<OpenWatch, Problem> {
    let filter = WatchFilter::Key(read.key.clone());
    OpenWatch::new(
        frontend,
        WatchQuery { keyspace: read.keyspace, filter, wants_values: false },
        WatchStart::Now,
    )
}

async fn wait_for_event(watch: &mut OpenWatch, wait: Duration) -> Result<(), Problem> {
    let began = Instant::now();
    while began.elapsed() < wait && watch.next(wait.saturating_sub(began.elapsed())).await?.is_empty() {}
    Ok(())
}

impl KeyState {
    fn of(body: &ResponseBody, headers: &HeaderMap) -> Result<KeyState, Problem> {
        Ok(match body {
            ResponseBody::Read(ReadOutcome::Found { record }) => KeyState {
                is_known: condition::is_not_modified(headers, Some(record.version))?,
                expires_at_ms: record.expiry.at_ms,
                tag: None,
            },
            ResponseBody::Siblings(found) if !found.values.is_empty() => {
                KeyState::of_siblings(&found.values, headers)
            }
            ResponseBody::Siblings(_)
            | ResponseBody::Read(ReadOutcome::Deleted { .. } | ReadOutcome::NotFound { .. }) => {
                KeyState::absent(headers)
            }
            // The read failed, which is answered at once.
            _ => KeyState::default(),
        })
    }

    fn of_siblings(values: &[Sibling], headers: &HeaderMap) -> KeyState {
        let versions: String = values.iter().map(|sibling| sibling.version.to_string()).collect();
        let tag = format!("W/\"{:016x}\"", xxh3_64(versions.as_bytes()));
        KeyState {
            is_known: reply::has_etag(headers, &tag),
            expires_at_ms: values.iter().filter_map(|sibling| sibling.expires_at_ms).min(),
            tag: Some(tag),
        }
    }

    /// A client that sends no tag waits for a value.
    fn absent(headers: &HeaderMap) -> KeyState {
        let tags: Vec<_> = entity_tags(headers, header::IF_NONE_MATCH).collect();
        let is_known = tags.is_empty() || tags.contains(&EntityTag::parse(ABSENT_TAG.as_bytes()));
        KeyState { is_known, expires_at_ms: None, tag: Some(ABSENT_TAG.to_owned()) }
    }

    fn time_to_live(&self, wall_ms: u64) -> Duration {
        let until = |at_ms: u64| Duration::from_millis(at_ms.saturating_sub(wall_ms)).max(EXPIRY_WAIT_MIN);
        self.expires_at_ms.map_or(Duration::MAX, until)
    }

    /// Applies the tag to the `response` of a plain `GET`.
    fn add_to(self, mut response: Response) -> Response {
        let Some(tag) = self.tag else { return response };
        if self.is_known && response.status() != StatusCode::NOT_FOUND {
            response = StatusCode::NOT_MODIFIED.into_response();
        }
        reply::add(response.headers_mut(), header::ETAG, &tag);
        response
    }
}
