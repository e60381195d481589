//! `GET /api/v1/scan`: the live records of a keyspace as JSON lines, ordered by token and key.
//!
//! Invariants:
//! - an answer ends after `limit` records, after the page that exceeds [`ANSWER_BYTES_MAX`], or after [`TIME_MAX`]. Its last line
//!   has the cursor to continue with;
//! - a scan that continues from cursors, at any node, returns each record once that exists all the time.

use std::collections::VecDeque;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine as _;
use bytes::Bytes;
use quorate_types::{Consistency, KeyspaceId, PARTITIONS, PageStart, PartitionId, Record};
use quorate_wire::{PageOutcome, RequestBody, ResponseBody};
use serde::Serialize;
use tokio::time::Instant;

use crate::frontend::{Frontend, PendingRequest, RequestOptions, Shared};
use crate::key::{self, BASE64URL};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply::{self, KeyText, Text};
use crate::{outcome, siblings};

/// Records of an answer by default.
const LIMIT_DEFAULT: u64 = 1_000;
/// Most records of an answer.
const LIMIT_MAX: u64 = 10_000;
/// Records of one page.
const PAGE_LIMIT: u64 = 1_000;
/// Pages that are requested concurrently, as most partitions of a small store are empty.
const CONCURRENT_PAGES: usize = 16;
/// Bytes after which an answer ends.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Time after which an answer ends.
const TIME_MAX: Duration = Duration::from_secs(2);

/// A position between two records.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Cursor {
    partition: PartitionId,
    after: Option<Bytes>,
}

/// The records to return.
struct Selection {
    keyspace: KeyspaceId,
    level: Option<Consistency>,
    deadline_ms: u32,
    prefix: Vec<u8>,
}

/// A scan in progress.
struct Scan<'a> {
    frontend: &'a Frontend,
    selection: Selection,
    left: u64,
    lines: Vec<u8>,
    /// Requested pages, in the order of the ring.
    pending: VecDeque<(Cursor, PendingRequest<'a>)>,
    /// The first partition that was not requested.
    next: usize,
}

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    key: KeyText<'a>,
    #[serde(flatten)]
    value: Text<'a>,
    version: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
}

impl<'a> Line<'a> {
    fn of(key: &'a [u8], record: &'a Record) -> Line<'a> {
        Line {
            key: KeyText::of(key),
            value: Text::of(record.value.as_deref().unwrap_or_default()),
            version: record.version.to_string(),
            expires_at_ms: record.expiry.at_ms,
        }
    }
}

pub(crate) async fn scan(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::SCAN)?;
    let mut scan = Scan::new(&frontend, &params)?;
    let began = Instant::now();
    loop {
        let next = scan.page().await?;
        let enough = scan.left == 0 || scan.lines.len() >= ANSWER_BYTES_MAX || began.elapsed() >= TIME_MAX;
        if next.is_none() || enough {
            push_line(&mut scan.lines, &serde_json::json!({ "next": next.as_ref().map(Cursor::to_text) }));
            return Ok(ndjson(scan.lines));
        }
    }
}

/// `linearizable` is refused: it holds for single keys, not for a scan.
fn level(params: &Params) -> Result<Option<Consistency>, Problem> {
    match params.level()? {
        Some(Consistency::Linearizable) => {
            Err(params::bad("level", "linearizable is not supported for scans; use quorum"))
        }
        level => Ok(level),
    }
}

impl<'a> Scan<'a> {
    /// A scan whose first page is requested.
    fn new(frontend: &'a Frontend, params: &Params) -> Result<Scan<'a>, Problem> {
        let limit = params.number("limit")?.unwrap_or(LIMIT_DEFAULT);
        if !(1..=LIMIT_MAX).contains(&limit) {
            return Err(params::bad("limit", &format!("{limit} must be from 1 to {LIMIT_MAX}")));
        }
        let first = params.bytes("cursor").map_or(Ok(Cursor::before(0)), Cursor::from_text)?;
        let selection = Selection {
            keyspace: params.keyspace(frontend)?,
            level: level(params)?,
            deadline_ms: params.deadline_ms()?,
            prefix: params.bytes("prefix").unwrap_or_default().to_vec(),
        };
        let next = usize::from(first.partition.0) + 1;
        let mut scan =
            Scan { frontend, selection, left: limit, lines: Vec::new(), pending: VecDeque::new(), next };
        let page = scan.request(&first)?;
        scan.pending.push_back((first, page));
        Ok(scan)
    }

    fn request(&self, at: &Cursor) -> Result<PendingRequest<'a>, Problem> {
        let body = RequestBody::Page {
            keyspace: self.selection.keyspace,
            partition: at.partition,
            start: PageStart::from(at.after.clone()),
            limit: self.left.min(PAGE_LIMIT) as u32,
            level: self.selection.level,
        };
        self.frontend.submit(body, RequestOptions::without_receipt(self.selection.deadline_ms))
    }

    /// Requests the next partitions, as far as `requests_max` allows.
    fn request_ahead(&mut self) {
        while self.pending.len() < CONCURRENT_PAGES && self.next < PARTITIONS {
            let at = Cursor::before(self.next);
            let Ok(page) = self.request(&at) else { return };
            self.pending.push_back((at, page));
            self.next += 1;
        }
    }

    /// Adds the next page; returns the start of the one after it, if there is one.
    async fn page(&mut self) -> Result<Option<Cursor>, Problem> {
        self.request_ahead();
        let Some((at, page)) = self.pending.pop_front() else { return Ok(None) };
        let (entries, after) = match page.reply().await?.body {
            ResponseBody::Page(PageOutcome::Page { entries, next }) => (entries, next),
            other => return Err(outcome::failure(&other)),
        };
        let Some(next) = self.take(&at, &entries, after).await? else { return self.following() };
        if self.left > 0 {
            let page = self.request(&next)?;
            self.pending.push_front((next.clone(), page));
        }
        Ok(Some(next))
    }

    /// The start of the next partition; it is requested if no other page is.
    fn following(&mut self) -> Result<Option<Cursor>, Problem> {
        if let Some((next, _)) = self.pending.front() {
            return Ok(Some(next.clone()));
        }
        if self.next == PARTITIONS {
            return Ok(None);
        }
        let next = Cursor::before(self.next);
        if self.left > 0 {
            let page = self.request(&next)?;
            self.pending.push_back((next.clone(), page));
            self.next += 1;
        }
        Ok(Some(next))
    }

    /// Adds `entries`, as far as the limit allows. Returns where the partition continues, if it does.
    async fn take(
        &mut self,
        at: &Cursor,
        entries: &[(Bytes, Record)],
        after: Option<Bytes>,
    ) -> Result<Option<Cursor>, Problem> {
        let within = |after| Cursor { partition: at.partition, after };
        let has_siblings = self.frontend.has_siblings(self.selection.keyspace);
        let mut last = at.after.clone();
        for (key, record) in entries {
            if self.left == 0 || (has_siblings && self.lines.len() >= ANSWER_BYTES_MAX) {
                return Ok(Some(within(last)));
            }
            last = Some(key.clone());
            if record.value.is_none() || !key.starts_with(&self.selection.prefix) {
                continue;
            }
            if has_siblings {
                self.push_siblings(key).await?;
            } else {
                self.push(&Line::of(key, record));
            }
        }
        Ok(after.map(|after| within(Some(after))))
    }

    /// Reads the key, as a page has only its newest value.
    async fn push_siblings(&mut self, key: &Bytes) -> Result<(), Problem> {
        let Selection { keyspace, level, deadline_ms, .. } = self.selection;
        let body = RequestBody::CausalGet { keyspace, key: key.clone(), level, context: Box::default() };
        let reply = self.frontend.call(body, RequestOptions::without_receipt(deadline_ms)).await?;
        let ResponseBody::Siblings(all) = reply.body else { return Err(outcome::failure(&reply.body)) };
        if let Some(newest) = all.values.first() {
            let line = serde_json::json!(Line::of(key, &newest.to_record()));
            self.push(&siblings::with_members(line, &all, &self.frontend.node.names()));
        }
        Ok(())
    }

    fn push(&mut self, line: &impl Serialize) {
        push_line(&mut self.lines, line);
        self.left -= 1;
    }
}

/// Appends `line` with a newline.
pub(crate) fn push_line(lines: &mut Vec<u8>, line: &impl Serialize) {
    let text = serde_json::to_vec(line).expect("texts, numbers and maps with text keys are JSON");
    lines.extend(text);
    lines.push(b'\n');
}

/// An answer of JSON lines.
pub(crate) fn ndjson(lines: Vec<u8>) -> Response {
    reply::with_type(StatusCode::OK, lines.into(), "application/x-ndjson")
}

impl Cursor {
    /// The start of a partition.
    fn before(partition: usize) -> Cursor {
        Cursor { partition: PartitionId(partition as u16), after: None }
    }

    /// Opaque text: 2 bytes partition, then byte 1 and the key if there is one.
    fn to_text(&self) -> String {
        let mut bytes = self.partition.0.to_be_bytes().to_vec();
        if let Some(after) = &self.after {
            bytes.push(1);
            bytes.extend_from_slice(after);
        }
        BASE64URL.encode(bytes)
    }

    fn from_text(text: &[u8]) -> Result<Cursor, Problem> {
        let invalid = || Problem::bad("bad-cursor", "invalid cursor: use one from a scan, or start without");
        let bytes = key::decoded(text, "cursor").map_err(|_| invalid())?;
        let (partition, rest) = bytes.split_first_chunk().ok_or_else(invalid)?;
        let partition = PartitionId(u16::from_be_bytes(*partition));
        let after = match rest.split_first() {
            None => None,
            Some((1, after)) => Some(key::key(after.to_vec()).map_err(|_| invalid())?),
            Some(_) => return Err(invalid()),
        };
        (usize::from(partition.0) < PARTITIONS).then_some(Cursor { partition, after }).ok_or_else(invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_survives_a_round_trip_and_anything_else_is_refused() {
        for after in [None, Some(Bytes::from("k")), Some(Bytes::from_static(b"\0\xff"))] {
            let cursor = Cursor { partition: PartitionId(4_095), after };
            assert_eq!(Cursor::from_text(cursor.to_text().as_bytes()).unwrap(), cursor);
        }
        for bad in ["", "AA", "EAA", "AAAB", "AAAC", "*"] {
            assert!(Cursor::from_text(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
