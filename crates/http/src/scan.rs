//! `GET /api/v1/scan`: the live records of a keyspace as JSON lines, by key if it is ordered, and otherwise by token.
//! `scan.json` returns the same as one document, which generated clients can parse.
//!
//! Invariants:
//! - an answer ends after `limit` records, after the page that exceeds [`ANSWER_BYTES_MAX`], or after [`TIME_MAX`]. Its last line
//!   has the cursor to continue with;
//! - a scan that continues from cursors, at any node, returns each record once that exists all the time.

mod direction;
mod filter;

use std::collections::VecDeque;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine as _;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use quorate_types::{Direction, KeyspaceId, Level, PARTITIONS, PartitionId, Record};
use quorate_wire::{
    ALL_PARTITIONS, KeyspaceSpec, RequestBody, ResponseBody, ScanContent, ScanOrder, ScanPosition, ScanQuery,
    ScanTicket, ScannedPage, Scanner, keys_between,
};
use serde::Serialize;
use serde_json::json;
use tokio::time::Instant;

use self::filter::Filter;
use crate::frontend::{Frontend, PendingRequest, RequestOptions, Shared};
use crate::json_line::push_line;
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
/// Keys whose siblings are read at a time.
const SIBLING_READS_MAX: usize = 32;
/// Bytes after which an answer ends.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Time after which an answer ends.
pub(crate) const TIME_MAX: Duration = Duration::from_secs(2);

/// A position between two records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) partition: PartitionId,
    pub(crate) after: Option<Bytes>,
}

/// A scan in progress.
struct Scan<'a> {
    frontend: &'a Frontend,
    scanner: Scanner<Problem>,
    filter: Filter<'a>,
    is_keys_only: bool,
    direction: Direction,
    deadline_ms: u32,
    left: u64,
    lines: Vec<u8>,
    pending: FuturesUnordered<BoxFuture<'a, (ScanTicket, Result<quorate_wire::Response, Problem>)>>,
}

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    key: KeyText<'a>,
    #[serde(flatten)]
    value: Option<Text<'a>>,
    version: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<u64>,
}

impl<'a> Line<'a> {
    fn of(key: &'a [u8], record: &'a Record) -> Line<'a> {
        Line {
            key: KeyText::of(key),
            value: Some(Text::of(record.value.as_deref().unwrap_or_default())),
            version: record.version.to_string(),
            expires_at_ms: record.expiry.at_ms,
        }
    }
}

pub(crate) async fn scan(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (mut lines, next) = records(&frontend, request).await?;
    push_line(&mut lines, &json!({ "next": next }));
    Ok(ndjson(lines))
}

pub(crate) async fn scan_json(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (lines, next) = records(&frontend, request).await?;
    let head = format!(r#"{{"next":{},"records":"#, json!(next));
    let document = [head.as_bytes(), &array_of(lines), b"}\n"].concat();
    Ok(reply::with_type(StatusCode::OK, document.into(), "application/json"))
}

/// The lines of one answer, and the cursor to continue with.
async fn records(frontend: &Frontend, request: Request) -> Result<(Vec<u8>, Option<String>), Problem> {
    let params = Params::parse(request.uri().query(), params::SCAN)?;
    let mut scan = Scan::new(frontend, &params)?;
    let began = Instant::now();
    loop {
        let next = scan.page().await?;
        let enough = scan.left == 0 || scan.lines.len() >= ANSWER_BYTES_MAX || began.elapsed() >= TIME_MAX;
        if next.is_none() || enough {
            let next = next.map(|it| it.marked(scan.direction));
            return Ok((scan.lines, next.as_ref().map(Cursor::to_text)));
        }
    }
}

/// `linearizable` is refused: it holds for single keys, not for a scan.
fn level(params: &Params) -> Result<Option<Level>, Problem> {
    match params.level()? {
        Some(Level::Linearizable) => {
            Err(params::bad("level", "linearizable is not supported for scans; use quorum"))
        }
        level => Ok(level),
    }
}

/// The order of a scan that asks for none. It spares other keyspaces a request that they would refuse.
pub(crate) fn default_order(frontend: &Frontend, keyspace: KeyspaceId) -> ScanOrder {
    let is_ordered = frontend.node.names().specs.get(&keyspace).is_some_and(KeyspaceSpec::is_ordered);
    if is_ordered { ScanOrder::KeysIfOrdered } else { ScanOrder::Ring }
}

/// The range that `params` ask for, if they do.
fn requested_order(params: &Params) -> Result<Option<ScanOrder>, Problem> {
    let direction = if params.flag("reverse")? { Direction::Descending } else { Direction::Ascending };
    match (params.bytes("from"), params.bytes("to"), direction) {
        (None, None, Direction::Ascending) => Ok(None),
        (from, to, _) => keys_between(from.unwrap_or_default(), to.unwrap_or_default(), direction)
            .map(|keys| Some(ScanOrder::Keys(keys)))
            .map_err(|swapped| params::bad("to", &swapped.to_string())),
    }
}

/// Where the cursor in `params` continues, if there is one. It must be that of the same scan.
pub(crate) fn position(params: &Params, order: &ScanOrder) -> Result<Option<ScanPosition>, Problem> {
    let Some(text) = params.bytes("cursor") else { return Ok(None) };
    let Cursor { partition, after } = Cursor::from_text(text)?;
    let (key, direction) =
        after.as_deref().filter(|_| partition == ALL_PARTITIONS).and_then(direction::unmark).unzip();
    let position = (partition, key.map(Bytes::from).or(after));
    order
        .check_cursor(params.bytes("prefix").unwrap_or_default(), &position, direction)
        .map_err(|why| Problem::bad("bad-cursor", why.to_string()))?;
    Ok(Some(position))
}

impl<'a> Scan<'a> {
    fn new(frontend: &'a Frontend, params: &'a Params) -> Result<Scan<'a>, Problem> {
        let limit = params.number("limit")?.unwrap_or(LIMIT_DEFAULT);
        if !(1..=LIMIT_MAX).contains(&limit) {
            return Err(params::bad("limit", &format!("{limit} must be from 1 to {LIMIT_MAX}")));
        }
        let (filter, is_keys_only) = (Filter::of(params)?, params.flag("keys-only")?);
        let records = filter.records_to_read(limit);
        let mut query =
            ScanQuery::new(params.keyspace(frontend)?, level(params)?, records.min(PAGE_LIMIT) as u32);
        query.prefix = Bytes::copy_from_slice(params.bytes("prefix").unwrap_or_default());
        query.content =
            if is_keys_only && filter.type_name.is_none() { ScanContent::Keys } else { ScanContent::Records };
        query.pages_ahead = records.div_ceil(PAGE_LIMIT) as usize;
        let order = requested_order(params)?.unwrap_or_else(|| default_order(frontend, query.keyspace));
        let from = position(params, &order)?;
        Ok(Scan {
            frontend,
            filter,
            is_keys_only,
            direction: order.direction(),
            scanner: Scanner::resume(query, order, from),
            deadline_ms: params.deadline_ms()?,
            left: limit,
            lines: Vec::new(),
            pending: FuturesUnordered::new(),
        })
    }

    /// Sends the next requests, as far as `requests_max` allows. Fails only if none is in flight.
    fn send_requests(&mut self) -> Result<(), Problem> {
        self.scanner.want(self.filter.records_to_read(self.left) as usize);
        while let Some((ticket, body)) = self.scanner.next_request() {
            match self.frontend.submit(body, RequestOptions::without_receipt(self.deadline_ms)) {
                Ok(request) => self.pending.push(Box::pin(async move { (ticket, request.reply().await) })),
                Err(problem) if self.pending.is_empty() => return Err(problem),
                Err(_) => {
                    self.scanner.cancel(ticket);
                    break;
                }
            }
        }
        Ok(())
    }

    /// Adds the next page; returns where the scan continues, if it does.
    async fn page(&mut self) -> Result<Option<Cursor>, Problem> {
        loop {
            if let Some(page) = self.scanner.next_page() {
                return self.take(page?).await;
            }
            self.send_requests()?;
            match self.pending.next().await {
                Some((ticket, Ok(reply))) => {
                    self.scanner.on_response(ticket, reply.body, |other| outcome::failure(&other));
                }
                Some((ticket, Err(problem))) => self.scanner.on_error(ticket, problem),
                None => return Ok(None),
            }
        }
    }

    /// Adds the records of `page`, as far as the limit allows; returns where the scan continues, if it does.
    async fn take(&mut self, page: ScannedPage) -> Result<Option<Cursor>, Problem> {
        let has_siblings = !self.is_keys_only
            && !page.entries.is_empty()
            && self.frontend.has_siblings(self.scanner.query.keyspace);
        let mut wanted = Vec::new();
        for (taken, (key, record)) in (1..).zip(&page.entries) {
            if self.filter.accepts(self.frontend, key, record)? {
                wanted.push((taken, key, record));
            }
        }
        // A page has only the newest value of each key.
        let (mut unread, mut reads) = (wanted.iter().take(self.left as usize), VecDeque::new());
        for &(taken, key, record) in &wanted {
            if has_siblings {
                while reads.len() < SIBLING_READS_MAX
                    && let Some((_, key, _)) = unread.next()
                {
                    reads.push_back(self.read_siblings(key));
                }
                // `requests_max` may have refused a read that was sent ahead.
                let read =
                    reads.pop_front().and_then(Result::ok).map_or_else(|| self.read_siblings(key), Ok)?;
                self.push_siblings(key, read.reply().await?.body)?;
            } else if self.is_keys_only {
                self.push(&Line { value: None, ..Line::of(key, record) });
            } else {
                self.push(&Line::of(key, record));
            }
            let is_full = self.left == 0 || (has_siblings && self.lines.len() >= ANSWER_BYTES_MAX);
            if is_full && taken < page.entries.len() {
                return Ok(Some(Cursor { partition: page.partition, after: Some(key.clone()) }));
            }
        }
        Ok(self.scanner.position().map(|(partition, after)| Cursor { partition, after }))
    }

    fn read_siblings(&self, key: &Bytes) -> Result<PendingRequest<'a>, Problem> {
        let ScanQuery { keyspace, level, .. } = self.scanner.query;
        let body = RequestBody::CausalGet { keyspace, key: key.clone(), level, context: Box::default() };
        self.frontend.submit(body, RequestOptions::without_receipt(self.deadline_ms))
    }

    fn push_siblings(&mut self, key: &Bytes, body: ResponseBody) -> Result<(), Problem> {
        let ResponseBody::Siblings(all) = body else { return Err(outcome::failure(&body)) };
        if let Some(newest) = all.values.first() {
            let line = json!(Line::of(key, &newest.to_record()));
            self.push(&siblings::with_members(line, &all, &self.frontend.node.names()));
        }
        Ok(())
    }

    fn push(&mut self, line: &impl Serialize) {
        push_line(&mut self.lines, line);
        self.left -= 1;
    }
}

/// The JSON array of the values in `lines`. JSON writes a line feed within a value as `\n`, so each one ends a value.
pub(crate) fn array_of(mut lines: Vec<u8>) -> Vec<u8> {
    lines.pop();
    lines.iter_mut().filter(|byte| **byte == b'\n').for_each(|byte| *byte = b',');
    lines.insert(0, b'[');
    lines.push(b']');
    lines
}

/// An answer of JSON lines.
pub(crate) fn ndjson(lines: Vec<u8>) -> Response {
    reply::with_type(StatusCode::OK, lines.into(), "application/x-ndjson")
}

impl Cursor {
    fn marked(self, direction: Direction) -> Cursor {
        let key = self.after.as_ref().filter(|_| self.partition == ALL_PARTITIONS);
        let marked = key.and_then(|key| direction::mark(key, direction));
        Cursor { after: marked.map(Bytes::from).or(self.after), ..self }
    }

    /// Opaque text: 2 bytes partition, then byte 1 and the key if there is one.
    pub(crate) fn to_text(&self) -> String {
        let mut bytes = self.partition.0.to_be_bytes().to_vec();
        if let Some(after) = &self.after {
            bytes.push(1);
            bytes.extend_from_slice(after);
        }
        BASE64URL.encode(bytes)
    }

    pub(crate) fn from_text(text: &[u8]) -> Result<Cursor, Problem> {
        let invalid = || Problem::bad("bad-cursor", "invalid cursor: use one from a scan, or start without");
        let bytes = key::decoded(text, "cursor").map_err(|_| invalid())?;
        let (partition, rest) = bytes.split_first_chunk().ok_or_else(invalid)?;
        let partition = PartitionId(u16::from_be_bytes(*partition));
        let after = match rest.split_first() {
            None => None,
            Some((1, after)) => Some(key::key(after.to_vec()).map_err(|_| invalid())?),
            Some(_) => return Err(invalid()),
        };
        let is_known = usize::from(partition.0) < PARTITIONS || partition == ALL_PARTITIONS;
        is_known.then_some(Cursor { partition, after }).ok_or_else(invalid)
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
