//! `SCAN`: iterates over the keys in this node's part of the ring, partition by partition. Any node accepts its [`Cursor`].
//!
//! Invariants:
//! - a key that exists from the first call to the last is returned, possibly twice, as in Redis;
//! - a call ends at the start of a place (the resolution of cursors), so that no key of a place is skipped;
//! - a call ends after `COUNT` keys, at the end of the ring, or after [`TIME_MAX`]. So one call returns all keys of a small store,
//!   as in Redis, and calls that find nothing are short.
//!
//! `KEYS` and `DBSIZE` are one call without a time limit, which must reach the end of the ring.

use std::time::Duration;

use bytes::Bytes;
use quorate_commands::glob;
use quorate_types::collection::type_name;
use quorate_types::{Consistency, KeyspaceId, Mono, PageStart, PartitionId, Record, Token};
use quorate_wire::{PageOutcome, RequestBody, ResponseBody};

use crate::cursor::Cursor;
use crate::effects::Counts;
use crate::encode::Writer;
use crate::outcome;
use crate::sections::RingSections;

/// Time after which a call ends.
const TIME_MAX: Duration = Duration::from_millis(500);
/// Partitions that are read concurrently; starts at one and doubles while few keys are found.
const WINDOW_MAX: usize = 64;
/// Entries of one page; `COUNT` may ask for fewer.
const PAGE_ENTRIES_MAX: u32 = 1_000;
/// The most keys that `KEYS` examines, and the bytes of found keys after which a call ends.
pub(crate) const KEYS_LISTED_MAX: usize = 100_000;
const FOUND_BYTES_MAX: usize = 64 << 20;

/// One call of `SCAN`.
#[derive(Debug)]
pub(crate) struct Scan {
    keyspace: KeyspaceId,
    level: Option<Consistency>,
    hash_seed: u64,
    wanted: ScanOptions,
    sections: RingSections,
    /// The number of sections of other nodes that this node covers.
    taken_over: usize,
    /// The start of the next page.
    at: Cursor,
    /// The last key before it, if it starts within a place.
    after: Option<Bytes>,
    pages: Vec<Option<ResponseBody>>,
    window: usize,
    /// Records that are read for a page; grows while few keys are found.
    page_entries: u32,
    /// When the call ends.
    until: Mono,
    found: Vec<Bytes>,
    found_bytes: usize,
    seen: usize,
    end: Option<Result<u64, String>>,
}

/// The arguments of the command.
#[derive(Debug)]
pub(crate) struct ScanOptions {
    /// `None`: from the start.
    pub(crate) cursor: Option<Cursor>,
    pub(crate) pattern: Option<Bytes>,
    /// The number of keys after which a call ends.
    pub(crate) count: usize,
    /// The argument of `TYPE`, in lower case.
    pub(crate) type_name: Option<String>,
    pub(crate) reply: ScanReply,
}

/// What a scan is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanReply {
    /// `SCAN`.
    Page,
    /// `KEYS`.
    Keys,
    /// `DBSIZE`, with its reply if the scan fails.
    Count { estimate: u64 },
}

impl ScanOptions {
    /// All keys of a small store.
    pub(crate) fn all(reply: ScanReply) -> ScanOptions {
        ScanOptions { cursor: None, pattern: None, count: KEYS_LISTED_MAX + 1, type_name: None, reply }
    }
}

impl Scan {
    /// A scan of this node's section; [`Scan::begin`] starts it.
    pub(crate) fn new(
        keyspace: KeyspaceId,
        hash_seed: u64,
        level: Option<Consistency>,
        wanted: ScanOptions,
        sections: RingSections,
    ) -> Scan {
        // One more than requested: the last one may be dropped, see `cut`.
        let page_entries = (wanted.count as u32).saturating_add(1).clamp(2, PAGE_ENTRIES_MAX);
        // Nodes that return long cursors cover the whole ring.
        let is_long = wanted.cursor.is_some_and(|cursor| cursor.is_long);
        Scan {
            keyspace,
            level,
            hash_seed,
            at: wanted.cursor.unwrap_or(Cursor { from: Token(0), rest: 0, is_long: false }),
            wanted,
            sections: if is_long { RingSections::WHOLE } else { sections },
            taken_over: 0,
            after: None,
            pages: Vec::new(),
            window: 1,
            page_entries,
            until: Mono::default(),
            found: Vec::new(),
            found_bytes: 0,
            seen: 0,
            end: None,
        }
    }

    /// Starts at `now`, on a node that covers `taken_over` sections of others; returns the first pages to request.
    pub(crate) fn begin(&mut self, now: Mono, taken_over: usize) -> Vec<RequestBody> {
        (self.until, self.taken_over) = (now + TIME_MAX, taken_over);
        if self.wanted.cursor.is_none() {
            self.go_to(self.sections.own, taken_over);
        }
        self.next_pages()
    }

    fn go_to(&mut self, section: usize, rest: usize) {
        let first = self.sections.partitions(section).start;
        self.at = Cursor { from: PartitionId(first as u16).first_token(), rest, ..self.at };
    }

    pub(crate) fn is_done(&self) -> bool {
        self.end.is_some()
    }

    /// The next pages to request; none if the scan is finished.
    pub(crate) fn next_pages(&mut self) -> Vec<RequestBody> {
        if self.end.is_some() {
            return Vec::new();
        }
        let first = usize::from(self.at.from.partition().0);
        let end = self.sections.partitions(self.sections.of(first)).end;
        let pages = self.window.min(end - first);
        self.pages = vec![None; pages];
        (first..first + pages).map(|partition| self.page(partition, first)).collect()
    }

    fn page(&self, partition: usize, first: usize) -> RequestBody {
        let partition = PartitionId(partition as u16);
        let start = match &self.after {
            _ if usize::from(partition.0) != first => PageStart::First,
            Some(after) => PageStart::After(after.clone()),
            None if self.at.from == partition.first_token() => PageStart::First,
            None => PageStart::At(self.at.from),
        };
        let limit = self.page_entries;
        RequestBody::Page { keyspace: self.keyspace, partition, start, limit, level: self.level }
    }

    /// Adds the response for page `part`; returns whether all requested pages are complete.
    pub(crate) fn on_page(&mut self, now: Mono, part: usize, body: ResponseBody) -> bool {
        if let Some(page) = self.pages.get_mut(part) {
            *page = Some(body);
        }
        let complete = self.pages.iter().all(Option::is_some);
        if complete {
            self.process_pages(now);
        }
        complete
    }

    /// Processes the pages in the order of the ring, until there are enough keys.
    fn process_pages(&mut self, now: Mono) {
        for page in std::mem::take(&mut self.pages) {
            let Some(ResponseBody::Page(PageOutcome::Page { entries, next })) = page else {
                let error = page.as_ref().and_then(outcome::error);
                let error = error.unwrap_or_else(|| "ERR unexpected response type".to_owned());
                self.end = Some(Err(error));
                return;
            };
            if let Some(next) = next {
                self.cut(entries, next);
                return self.stop_in_time(now);
            }
            for (key, record) in entries {
                self.add(&key, &record);
            }
            if !self.next_partition() {
                self.end = Some(Ok(0));
                return;
            }
            if self.has_enough() {
                return self.stop();
            }
        }
        self.window = (self.window * 2).min(WINDOW_MAX);
        self.stop_in_time(now);
    }

    fn has_enough(&self) -> bool {
        self.seen >= self.wanted.count || self.found_bytes > FOUND_BYTES_MAX
    }

    fn stop_in_time(&mut self, now: Mono) {
        if now >= self.until && self.wanted.reply == ScanReply::Page {
            self.stop();
        }
    }

    /// Moves to the next partition; false at the end.
    fn next_partition(&mut self) -> bool {
        self.after = None;
        let partition = usize::from(self.at.from.partition().0);
        let section = self.sections.of(partition);
        if partition + 1 < self.sections.partitions(section).end {
            self.at.from = PartitionId(partition as u16 + 1).first_token();
            return true;
        }
        let next = self.sections.next((section, self.at.rest), self.taken_over);
        next.inspect(|(section, rest)| self.go_to(*section, *rest)).is_some()
    }

    /// Processes a page that ends within its partition, at the key `last`. The keys of the last place are read again, as the place
    /// may have more. If the page has only one place, the scan continues after `last`.
    fn cut(&mut self, entries: Vec<(Bytes, Record)>, last: Bytes) {
        let end = self.place(&last);
        if end <= self.at.from {
            for (key, record) in entries {
                self.add(&key, &record);
            }
            self.after = Some(last);
            return;
        }
        for (key, record) in entries {
            if self.place(&key) < end {
                self.add(&key, &record);
            }
        }
        (self.at.from, self.after) = (end, None);
        // Pages with many deleted keys have few live ones.
        if self.has_enough() {
            self.stop();
        } else {
            self.page_entries = (self.page_entries * 4).min(PAGE_ENTRIES_MAX);
        }
    }

    fn place(&self, key: &[u8]) -> Token {
        self.at.place(Token::of(key, self.hash_seed))
    }

    fn add(&mut self, key: &[u8], record: &Record) {
        self.seen += 1;
        let pattern = self.wanted.pattern.as_ref();
        let value = record.value.as_deref().unwrap_or_default();
        let has_type = self.wanted.type_name.as_ref().is_none_or(|wanted| wanted == type_name(value));
        if has_type && pattern.is_none_or(|pattern| glob::matches(pattern, key)) {
            self.found_bytes += key.len();
            // A copy, as the key may share its buffer with the values of its page.
            self.found.push(Bytes::copy_from_slice(key));
        }
    }

    fn stop(&mut self) {
        self.end = Some(Ok(self.at.number()));
    }

    pub(crate) fn reply(&self, w: &mut Writer<'_>) {
        match (&self.end, self.wanted.reply) {
            (Some(Ok(0)), ScanReply::Count { .. }) => w.count(self.seen as u64),
            (_, ScanReply::Count { estimate }) => w.count(estimate),
            (Some(Ok(0)), ScanReply::Keys) => w.bulks(self.found.iter()),
            (Some(Ok(_)), ScanReply::Keys) => w.error(&format!(
                "UNSUPPORTED KEYS examines at most {KEYS_LISTED_MAX} keys and returns at most {FOUND_BYTES_MAX} bytes \
                 (keys_listed_max), and there are more. Use SCAN with MATCH."
            )),
            (Some(Ok(cursor)), ScanReply::Page) => {
                w.array(2);
                w.bulk(cursor.to_string().as_bytes());
                w.bulks(self.found.iter());
            }
            (Some(Err(error)), _) => w.error(error),
            (None, _) => w.error("ERR the scan is not finished"),
        }
    }

    /// Bytes of the keys found.
    pub(crate) fn found_bytes(&self) -> usize {
        self.found_bytes
    }

    pub(crate) fn count(&self, counts: &mut Counts) {
        let too_many = matches!((&self.end, self.wanted.reply), (Some(Ok(1..)), ScanReply::Keys));
        let failed =
            matches!((&self.end, self.wanted.reply), (Some(Err(_)), ScanReply::Page | ScanReply::Keys));
        counts.too_many_keys += u64::from(too_many);
        counts.errors += u64::from(too_many || failed);
    }
}
