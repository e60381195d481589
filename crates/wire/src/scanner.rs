//! The client's side of a scan: decides which partitions to ask for, and returns their pages in the order of the ring.
//!
//! Every front end scans with a [`Scanner`]:
//! 1. A request asks for a page of one partition, and offers up to 255 further partitions that the node may read with it.
//! 2. The node keeps those that are in the same shard as the first (`node/requests/pages.rs`). It asks the replicas of the first
//!    for the page, and for the further partitions that they hold (`coordinator/page.rs`).
//! 3. Each replica returns the page, and then whole partitions until one is incomplete, on disk or too large
//!    (`node/replica/further.rs`). It skips keys without the prefix, and omits the values if only keys are wanted.
//! 4. The response includes each further partition that enough replicas have returned (`coordinator/page/further.rs`). The scanner
//!    offers the others again.
//!
//! So a scan needs to know nothing about shards or replicas.
//!
//! In an ordered keyspace, a scan can instead read [`ALL_PARTITIONS`] as one, whose pages are those of a range. Callers name
//! a [`ScanOrder`], and only the scanner turns it into requests.
//!
//! Invariants:
//! - a scan changes its order only before it has returned a key;
//! - each partition that was not returned yet is either unread, or in one request, or read;
//! - an error is returned in the place of its page, and that page is then requested again;
//! - the next page can always be requested. Later ones are requested only while few records are waiting, and the caller
//!   is likely to want theirs.

pub(crate) mod order;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use quorate_types::limits::KEY_BYTES_MAX;
use quorate_types::{KeyRange, KeyspaceId, Level, PARTITIONS, PageStart, PartitionId, Refusal};

use self::order::{ALL_PARTITIONS, ScanOrder, ScanPosition};
use crate::{
    Entries, FURTHER_PARTITIONS_MAX, PageOutcome, RangeRequest, RequestBody, ResponseBody, ScanContent,
    ScanScope,
};

/// The most requests of one scan in flight, apart from that for its next page.
const REQUESTS_MAX: usize = 16;
/// The weight of a page that is full by its bytes or by its number of records.
const PAGE_WEIGHT: usize = 1 << 20;

/// What a scan reads.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ScanQuery {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// How many replicas must answer.
    pub level: Option<Level>,
    /// The most records of one page.
    pub limit: u32,
    /// Only keys that begin with it are returned.
    pub prefix: Bytes,
    /// What is returned of each record.
    pub content: ScanContent,
    /// About how many full pages may be read before they are needed.
    pub pages_ahead: usize,
}

impl ScanQuery {
    /// A query for all records, which reads one page ahead.
    pub fn new(keyspace: KeyspaceId, level: Option<Level>, limit: u32) -> ScanQuery {
        ScanQuery {
            keyspace,
            level,
            limit,
            prefix: Bytes::new(),
            content: ScanContent::Records,
            pages_ahead: 1,
        }
    }
}

/// Live records of one partition.
#[derive(Debug)]
#[non_exhaustive]
pub struct ScannedPage {
    /// The partition.
    pub partition: PartitionId,
    /// The records in the order of (token, key), or in that of the range for [`ALL_PARTITIONS`].
    pub entries: Entries,
    /// The key after which the partition continues; `None` if it ends here.
    pub next: Option<Bytes>,
    weight: usize,
}

/// The partitions of a request in flight. It must be given back to its [`Scanner`].
#[derive(Debug)]
#[must_use]
pub struct ScanTicket {
    first: PartitionId,
    further: Vec<PartitionId>,
}

/// A scan in progress, whose requests may fail with an `E`.
#[derive(Debug)]
pub struct Scanner<E> {
    /// The query. A change applies to later requests.
    pub query: ScanQuery,
    order: ScanOrder,
    /// The partitions that were not returned completely.
    left: Range<usize>,
    /// Where the first of them continues.
    start: PageStart,
    /// In ascending order.
    unread: VecDeque<PartitionId>,
    read: BTreeMap<PartitionId, Result<ScannedPage, E>>,
    read_weight: usize,
    in_flight: usize,
    /// The weight of the last response; `None` before the first one and after an error.
    last_weight: Option<usize>,
    /// The number of partitions in the next request, so that together they fill about one page.
    width: usize,
    /// The number of records after which the caller stops, if it has named one.
    wanted: Option<usize>,
    /// So many records are requested beyond those. It grows with each response, because replicas count deleted keys too.
    spare: usize,
}

impl<E> Scanner<E> {
    /// A scan of `partitions`, of which the first begins at `start`.
    pub fn new(query: ScanQuery, partitions: Range<usize>, start: PageStart) -> Scanner<E> {
        Scanner {
            query,
            order: ScanOrder::Ring,
            unread: partitions.clone().take(PARTITIONS).map(|number| PartitionId(number as u16)).collect(),
            left: partitions,
            start,
            read: BTreeMap::new(),
            read_weight: 0,
            in_flight: 0,
            last_weight: None,
            width: 1 + FURTHER_PARTITIONS_MAX,
            wanted: None,
            spare: 1,
        }
    }

    /// A scan of the whole keyspace in `order`, from its beginning or from the [position](Scanner::position) of an earlier one.
    ///
    /// # Panics
    /// If `order` [can't continue](ScanOrder::can_continue_in) there.
    pub fn resume(query: ScanQuery, order: ScanOrder, from: Option<ScanPosition>) -> Scanner<E> {
        let from = from.unwrap_or((ALL_PARTITIONS, None));
        let (order, (partition, after)) = (order.at(&from), from);
        let first =
            if (&order, partition) == (&ScanOrder::Ring, ALL_PARTITIONS) { 0 } else { partition.0.into() };
        // A position beyond the ring is sent too, so that the scan fails instead of being empty.
        Scanner { order, ..Scanner::new(query, first..PARTITIONS.max(first + 1), after.into()) }
    }

    /// The caller will stop after about so many more `records`. Later requests read little beyond them.
    pub fn want(&mut self, records: usize) {
        self.wanted = Some(records);
    }

    /// The partition of the next page, and the key after which it begins; `None` at the end.
    pub fn position(&self) -> Option<ScanPosition> {
        let after = if let PageStart::After(key) = &self.start { Some(key.clone()) } else { None };
        (!self.left.is_empty()).then_some((PartitionId(self.left.start as u16), after))
    }

    /// The next request to send, if one should be sent now.
    pub fn next_request(&mut self) -> Option<(ScanTicket, RequestBody)> {
        let is_next = usize::from(self.unread.front()?.0) == self.left.start;
        if !is_next && !self.may_read_ahead() {
            return None;
        }
        let first = self.unread.pop_front()?;
        let further: Vec<_> = self.unread.drain(..self.unread.len().min(self.width - 1)).collect();
        self.in_flight += 1;
        let ScanQuery { keyspace, level, limit, ref prefix, content, .. } = self.query;
        let limit =
            self.wanted.map_or(limit, |wanted| wanted.saturating_add(self.spare).min(limit as usize) as u32);
        if let Some(range) = self.rest_of_range() {
            let request = RangeRequest { keyspace, range, limit, level, content };
            return Some((ScanTicket { first, further }, RequestBody::Range(Box::new(request))));
        }
        let prefix = prefix.slice(..prefix.len().min(KEY_BYTES_MAX));
        let scope = Box::new(ScanScope { prefix, further: further.clone(), content });
        let start = if is_next { self.start.clone() } else { PageStart::First };
        let body = RequestBody::Scan { keyspace, partition: first, start, limit, level, scope };
        Some((ScanTicket { first, further }, body))
    }

    /// The keys that were not returned yet; `None` in the order of the ring.
    fn rest_of_range(&self) -> Option<KeyRange> {
        let keys = match &self.order {
            ScanOrder::Ring => return None,
            ScanOrder::KeysIfOrdered => KeyRange::default(),
            ScanOrder::Keys(keys) => keys.clone(),
        };
        let keys = keys.with_prefix(&self.query.prefix);
        Some(if let PageStart::After(key) = &self.start { keys.after(key) } else { keys })
    }

    /// Whether `response` refuses an order that the scan can do without, and so is no failure.
    pub fn falls_back_after(&self, response: &ResponseBody) -> bool {
        self.order == ScanOrder::KeysIfOrdered
            && matches!(response.refusal(), Some(Refusal::NotOrdered { .. } | Refusal::Indexing))
    }

    fn may_read_ahead(&self) -> bool {
        let Some(weight) = self.last_weight else { return false };
        let expected = self.read_weight + self.in_flight * weight;
        // The rest of a partition that has several pages may have any number of records.
        let is_within_partition = matches!(self.start, PageStart::After(_));
        let expected_records = expected.saturating_mul(self.query.limit as usize) / PAGE_WEIGHT;
        let is_wanted = self.wanted.is_none_or(|wanted| !is_within_partition && expected_records < wanted);
        is_wanted && self.in_flight < REQUESTS_MAX && expected / PAGE_WEIGHT < self.query.pages_ahead
    }

    /// Takes the response to a request. If it has no page, `error` is called with it.
    pub fn on_response(
        &mut self,
        ticket: ScanTicket,
        response: ResponseBody,
        error: impl FnOnce(ResponseBody) -> E,
    ) {
        let (entries, next, further, is_cut) = match response {
            ResponseBody::Page(PageOutcome::Page { entries, next }) => (entries, next, Box::default(), false),
            ResponseBody::Page(PageOutcome::WithFurther { entries, further, is_cut }) => {
                (entries, None, further, is_cut)
            }
            // An empty page ends the attempt. After it, the position is the beginning of the ring.
            refusal if self.falls_back_after(&refusal) => {
                self.order = ScanOrder::Ring;
                (Vec::new(), None, Box::default(), false)
            }
            other => return self.on_error(ticket, error(other)),
        };
        if self.order == ScanOrder::KeysIfOrdered {
            self.order = ScanOrder::Keys(KeyRange::default());
        }
        let (pages_before, weight_before) = (self.read.len(), self.read_weight);
        self.keep(ticket.first, entries, next);
        let (mut unread, mut further) = (ticket.further, further.into_iter().peekable());
        unread.retain(|offered| {
            let Some((_, entries)) = further.next_if(|(partition, _)| partition == offered) else {
                return true;
            };
            self.keep(*offered, entries, None);
            false
        });
        self.end_request(unread);

        let (pages, weight) = (self.read.len() - pages_before, self.read_weight - weight_before);
        // If one replica stops early, for example at a value on disk, the others have read the rest in vain.
        let width_max = 2 * if is_cut { pages } else { self.width };
        self.width =
            (pages * PAGE_WEIGHT / weight.max(1)).min(width_max).clamp(1, 1 + FURTHER_PARTITIONS_MAX);
        self.last_weight = Some(weight);
        self.spare = self.spare.saturating_mul(4);
    }

    fn keep(&mut self, partition: PartitionId, entries: Entries, next: Option<Bytes>) {
        let bytes =
            entries.iter().map(|(key, record)| key.len() + record.value.as_ref().map_or(0, Bytes::len));
        let weight = (entries.len() * PAGE_WEIGHT / self.query.limit.max(1) as usize).max(bytes.sum());
        self.read_weight += weight;
        self.read.insert(partition, Ok(ScannedPage { partition, entries, next, weight }));
    }

    /// Notes that a request has failed. The error concerns only its first partition.
    pub fn on_error(&mut self, ticket: ScanTicket, error: E) {
        self.read.insert(ticket.first, Err(error));
        self.last_weight = None;
        self.end_request(ticket.further);
    }

    /// Takes back a request that was not sent.
    pub fn cancel(&mut self, mut ticket: ScanTicket) {
        ticket.further.insert(0, ticket.first);
        self.end_request(ticket.further);
    }

    fn end_request(&mut self, mut unread: Vec<PartitionId>) {
        self.in_flight -= 1;
        let earlier = self.unread.partition_point(|other| Some(other) < unread.last());
        unread.extend(self.unread.drain(..earlier));
        unread.sort();
        unread.into_iter().rev().for_each(|partition| self.unread.push_front(partition));
    }

    /// The next page, which may be empty. `None` if it has not arrived, and at the end.
    pub fn next_page(&mut self) -> Option<Result<ScannedPage, E>> {
        let partition = self.position()?.0;
        let mut result = self.read.remove(&partition)?;
        if let Ok(page) = &mut result {
            // Callers delete what a page has, so they don't rely on the node for the prefix.
            page.entries.retain(|(key, _)| key.starts_with(&self.query.prefix));
            self.read_weight -= page.weight;
            self.start = page.next.clone().into();
        }
        match result {
            Ok(_) if partition == ALL_PARTITIONS && self.order == ScanOrder::Ring => {
                *self = Scanner {
                    wanted: self.wanted,
                    ..Scanner::resume(self.query.clone(), ScanOrder::Ring, None)
                };
            }
            Ok(ScannedPage { next: None, .. }) => self.left.start += 1,
            _ => self.unread.push_front(partition),
        }
        Some(result)
    }
}
