//! Iterates over all live records of a keyspace.
//!
//! Invariants:
//! - the order is that of (token, key) or of a range, whatever order the pages arrive in;
//! - a scan that continues from a cursor, in another process or after an error, returns each record once that exists all
//!   the time;
//! - at most `ahead` requests are in flight.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use quorate_types::{PartitionId, Record, Refusal};
use quorate_wire::{ResponseBody, ScanContent, ScanOrder, ScanQuery, ScanTicket, Scanner};
use tokio::task::JoinHandle;

use crate::client::keyspace;
use crate::{Client, ClientError, Options, Reply};

/// Options of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanOptions {
    /// Where to start; `None`: at the first record.
    pub from: Option<Cursor>,
    /// The maximum number of records of a page.
    pub page_limit: u32,
    /// The most requests in flight, and about the most full pages that are read in advance.
    pub ahead: usize,
}

impl Default for ScanOptions {
    fn default() -> Self {
        ScanOptions { from: None, page_limit: 1000, ahead: 16 }
    }
}

/// A position between two records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The partition. If the scan is in the order of keys, it is a number that no partition has.
    pub partition: PartitionId,
    /// After this key; `None`: at the start of the partition.
    pub after: Option<Bytes>,
}

/// Records of one partition or range, and the position after them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanPage {
    /// In the order of the scan.
    pub entries: Vec<(Bytes, Record)>,
    /// Where to continue; `None` at the end.
    pub next: Option<Cursor>,
}

/// A request in flight.
type PendingRequest = (ScanTicket, JoinHandle<Result<Reply<ResponseBody>, ClientError>>);

/// A scan in progress.
pub struct Scan {
    client: Client,
    options: Options,
    scanner: Scanner<ClientError>,
    pending: Vec<PendingRequest>,
    has_missed_index: bool,
}

impl Client {
    /// A scan in `order`, which must be able to continue at the cursor of `scan`.
    #[doc(hidden)]
    pub fn scan_in(
        &self,
        order: ScanOrder,
        prefix: Bytes,
        content: ScanContent,
        scan: ScanOptions,
        options: &Options,
    ) -> Scan {
        let mut query = ScanQuery::new(keyspace(options), options.level, scan.page_limit.max(1));
        (query.prefix, query.content, query.pages_ahead) = (prefix, content, scan.ahead.max(1));
        let scanner = Scanner::resume(query, order, scan.from.map(|from| (from.partition, from.after)));
        let mut scan = Scan {
            client: self.clone(),
            options: options.clone(),
            scanner,
            pending: Vec::new(),
            has_missed_index: false,
        };
        scan.send_requests();
        scan
    }
}

impl Scan {
    /// The next page, which may be empty; `None` at the end.
    ///
    /// After an error the same page is requested again. It is safe to cancel: the next call returns the same page.
    pub async fn next(&mut self) -> Option<Result<ScanPage, ClientError>> {
        poll_fn(|cx| self.poll_page(cx)).await
    }

    pub(crate) fn poll_page(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<ScanPage, ClientError>>> {
        while self.cursor().is_some() {
            self.send_requests();
            if let Some(page) = self.scanner.next_page() {
                return Poll::Ready(Some(
                    page.map(|page| ScanPage { entries: page.entries, next: self.cursor() }),
                ));
            }
            ready!(self.poll_response(cx));
        }
        Poll::Ready(None)
    }

    /// The position of the next page.
    pub fn cursor(&self) -> Option<Cursor> {
        self.scanner.position().map(|(partition, after)| Cursor { partition, after })
    }

    /// Whether its keys come in no order only because the replicas were still indexing them.
    #[doc(hidden)]
    pub fn has_missed_index(&self) -> bool {
        self.has_missed_index
    }

    fn send_requests(&mut self) {
        while self.pending.len() < self.scanner.query.pages_ahead
            && let Some((ticket, body)) = self.scanner.next_request()
        {
            let (client, options) = (self.client.clone(), self.options.clone());
            let page = |body| matches!(body, ResponseBody::Page(_)).then_some(body);
            let task = tokio::spawn(async move { client.call(body, &options, page).await });
            self.pending.push((ticket, task));
        }
    }

    /// Passes the result of one request to the scanner.
    fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        for index in 0..self.pending.len() {
            let Poll::Ready(ended) = Pin::new(&mut self.pending[index].1).poll(cx) else { continue };
            let (ticket, _) = self.pending.remove(index);
            match ended {
                Ok(Ok(reply)) => {
                    self.scanner
                        .on_response(ticket, reply.value, |_| unreachable!("a failed page is an error"));
                }
                Ok(Err(error)) => match error.refusal().cloned() {
                    Some(reason) => {
                        let is_indexing = reason == Refusal::Indexing;
                        let refusal = ResponseBody::refused(reason);
                        self.has_missed_index |= is_indexing && self.scanner.falls_back_after(&refusal);
                        self.scanner.on_response(ticket, refusal, |_| error);
                    }
                    None => self.scanner.on_error(ticket, error),
                },
                Err(task) if task.is_panic() => std::panic::resume_unwind(task.into_panic()),
                // The runtime on which the page was requested has shut down.
                Err(_) => self.scanner.on_error(ticket, ClientError::NotConnected { trail: Box::default() }),
            }
            return Poll::Ready(());
        }
        Poll::Pending
    }
}

impl Drop for Scan {
    fn drop(&mut self) {
        self.pending.iter().for_each(|(_, page)| page.abort());
    }
}
