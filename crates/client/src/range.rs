//! Reads a range of keys of an ordered keyspace, record by record.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::Stream;
use quorate_types::{Direction, KeyRange, Record};
use quorate_wire::{ALL_PARTITIONS, ScanContent, ScanOrder, keys_between};

use crate::{Client, ClientError, Cursor, Options, Scan, ScanOptions};

/// Which keys a range has, and what it returns of them. The default is all keys in ascending order, with their values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeOptions {
    prefix: Bytes,
    from: Bytes,
    to: Bytes,
    after: Option<Bytes>,
    direction: Direction,
    limit: Option<usize>,
    content: ScanContent,
}

impl RangeOptions {
    /// The keys that begin with `prefix`.
    pub fn prefix(prefix: impl Into<Bytes>) -> RangeOptions {
        RangeOptions { prefix: prefix.into(), ..RangeOptions::default() }
    }

    /// Sets the lowest key, which is included. An empty one is no bound.
    #[must_use]
    pub fn from(self, key: impl Into<Bytes>) -> RangeOptions {
        RangeOptions { from: key.into(), ..self }
    }

    /// Sets the highest key, which is included. An empty one is no bound. If it is below the lowest key, the range is empty.
    #[must_use]
    pub fn to(self, key: impl Into<Bytes>) -> RangeOptions {
        RangeOptions { to: key.into(), ..self }
    }

    /// Begins with the highest key.
    #[must_use]
    pub fn reverse(self) -> RangeOptions {
        RangeOptions { direction: Direction::Descending, ..self }
    }

    /// Continues an earlier range, whose last key was `key`. That key need not exist, and an empty one is the beginning.
    #[must_use]
    pub fn after(self, key: impl Into<Bytes>) -> RangeOptions {
        RangeOptions { after: Some(key.into()).filter(|key| !key.is_empty()), ..self }
    }

    /// Ends after so many records.
    #[must_use]
    pub fn limit(self, records: usize) -> RangeOptions {
        RangeOptions { limit: Some(records), ..self }
    }

    /// Returns empty values, so that the replicas need not read their disks.
    #[must_use]
    pub fn keys_only(self) -> RangeOptions {
        RangeOptions { content: ScanContent::Keys, ..self }
    }
}

/// A range in progress, which is also a [`Stream`] of keys with their records.
pub struct Range {
    /// `None` once the limit is reached, and after an error.
    scan: Option<Scan>,
    page: std::vec::IntoIter<(Bytes, Record)>,
    left: usize,
}

impl Client {
    /// The live records of an ordered keyspace in the order of their keys' bytes. Of siblings, only the newest.
    ///
    /// If the levels of reads and writes overlap, it returns each key once that exists all the time, and none that was deleted
    /// before it began. It is not a snapshot. Each page asks every node.
    ///
    /// ```
    /// use quorate_client::{Client, ClientError, Options, RangeOptions};
    ///
    /// async fn print_last_orders(client: &Client) -> Result<(), ClientError> {
    ///     let newest = RangeOptions::prefix("order:ann:").reverse().limit(20);
    ///     let mut orders = client.range(newest, &Options::default());
    ///     while let Some((key, record)) = orders.next().await.transpose()? {
    ///         println!("{key:?} {:?}", record.value);
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn range(&self, range: RangeOptions, options: &Options) -> Range {
        let RangeOptions { prefix, from, to, after, direction, limit, content } = range;
        let left = limit.unwrap_or(usize::MAX);
        let mut scan =
            ScanOptions { from: Some(Cursor { partition: ALL_PARTITIONS, after }), ..ScanOptions::default() };
        scan.page_limit = left.min(scan.page_limit as usize) as u32;
        let begin = |keys: KeyRange| self.scan_in(ScanOrder::Keys(keys), prefix, content, scan, options);
        let scan = keys_between(&from, &to, direction).ok().filter(|_| left > 0).map(begin);
        Range { scan, page: Vec::new().into_iter(), left }
    }
}

impl Range {
    /// The next key with its record; `None` at the end and after an error. It is safe to cancel.
    ///
    /// # Errors
    /// [`ClientError::Rejected`] if the keyspace is not ordered, and those of any read. To go on, begin another range
    /// [after](RangeOptions::after) the last key.
    pub async fn next(&mut self) -> Option<Result<(Bytes, Record), ClientError>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Range {
    type Item = Result<(Bytes, Record), ClientError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(entry) = self.page.next() {
                return Poll::Ready(Some(Ok(entry)));
            }
            let Some(scan) = &mut self.scan else { return Poll::Ready(None) };
            let Some(page) = ready!(scan.poll_page(cx)) else { return Poll::Ready(None) };
            let mut entries = page.inspect_err(|_| self.scan = None)?.entries;
            entries.truncate(self.left);
            self.left -= entries.len();
            self.page = entries.into_iter();
            if self.left == 0 {
                self.scan = None;
            }
        }
    }
}
