//! Iterates over all live records of a keyspace.
//!
//! Invariants:
//! - the order is that of (token, key), whatever order the pages arrive in;
//! - a scan that continues from a cursor, in another process or after an error, returns each record once that exists all
//!   the time;
//! - at most `ahead` pages are requested in advance.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_types::{PARTITIONS, PartitionId, Record};
use tokio::task::JoinHandle;

use crate::client::{Page, PageRequest};
use crate::{Client, ClientError, Options, Reply};

/// Options of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanOptions {
    /// Where to start; `None`: at the first record.
    pub from: Option<Cursor>,
    /// The maximum number of records of a page.
    pub page_limit: u32,
    /// Partitions that are requested concurrently.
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
    /// The partition.
    pub partition: PartitionId,
    /// After this key; `None`: at the start of the partition.
    pub after: Option<Bytes>,
}

/// Records, and the position after them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanPage {
    /// In the order of (token, key).
    pub entries: Vec<(Bytes, Record)>,
    /// Where to continue; `None` at the end.
    pub next: Option<Cursor>,
}

/// A requested page and its start.
type PendingPage = (Cursor, JoinHandle<Result<Reply<Page>, ClientError>>);

/// A scan in progress.
pub struct Scan {
    client: Client,
    options: Options,
    page_limit: u32,
    ahead: usize,
    /// The first partition that was not requested.
    next: usize,
    pending: VecDeque<PendingPage>,
}

impl Scan {
    pub(crate) fn new(client: Client, scan: ScanOptions, options: Options) -> Scan {
        let ScanOptions { from, page_limit, ahead } = scan;
        let from = from.unwrap_or(Cursor { partition: PartitionId(0), after: None });
        let mut this = Scan {
            client,
            options,
            page_limit: page_limit.max(1),
            ahead: ahead.max(1),
            next: usize::from(from.partition.0) + 1,
            pending: VecDeque::new(),
        };
        let first = this.request(from);
        this.pending.push_back(first);
        this
    }

    /// The next page, which may be empty; `None` at the end.
    ///
    /// After an error the same page is requested again. It is safe to cancel: the next call returns the same page.
    pub async fn next(&mut self) -> Option<Result<ScanPage, ClientError>> {
        self.request_ahead();
        let ended = (&mut self.pending.front_mut()?.1).await;
        let (cursor, _) = self.pending.pop_front()?;
        if !matches!(ended, Ok(Ok(_))) {
            let again = self.request(cursor.clone());
            self.pending.push_front(again);
        }
        let page = match ended {
            Ok(Ok(reply)) => reply.value,
            Ok(Err(error)) => return Some(Err(error)),
            Err(task) if task.is_panic() => std::panic::resume_unwind(task.into_panic()),
            // The runtime on which the page was requested has shut down.
            Err(_) => return Some(Err(ClientError::NotConnected { trail: Box::default() })),
        };
        if let Some(after) = page.next {
            let rest = self.request(Cursor { partition: cursor.partition, after: Some(after) });
            self.pending.push_front(rest);
        }
        Some(Ok(ScanPage { entries: page.entries, next: self.cursor() }))
    }

    /// The position of the next page.
    pub fn cursor(&self) -> Option<Cursor> {
        let not_asked = || {
            (self.next < PARTITIONS).then(|| Cursor { partition: PartitionId(self.next as u16), after: None })
        };
        self.pending.front().map(|(cursor, _)| cursor.clone()).or_else(not_asked)
    }

    fn request_ahead(&mut self) {
        while self.pending.len() < self.ahead && self.next < PARTITIONS {
            let next = self.request(Cursor { partition: PartitionId(self.next as u16), after: None });
            self.pending.push_back(next);
            self.next += 1;
        }
    }

    fn request(&self, cursor: Cursor) -> PendingPage {
        let page =
            PageRequest { partition: cursor.partition, after: cursor.after.clone(), limit: self.page_limit };
        let (client, options) = (self.client.clone(), self.options.clone());
        (cursor, tokio::spawn(async move { client.page(page, &options).await }))
    }
}

impl Drop for Scan {
    fn drop(&mut self) {
        self.pending.iter().for_each(|(_, page)| page.abort());
    }
}
