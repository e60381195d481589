//! `SCAN`: iterates over the keys in this node's part of the ring. Any node accepts its [`Cursor`].
//!
//! Invariants:
//! - a key that exists from the first call to the last is returned, possibly twice, as in Redis;
//! - a call ends at the start of a place (the resolution of cursors), so that no key of a place is skipped;
//! - a call ends after `COUNT` keys, at the end of the ring, or after [`TIME_MAX`]. So one call returns all keys of a small store,
//!   as in Redis, and calls that find nothing are short.
//!
//! The replicas skip the keys that lack the literal prefix of the pattern, and those do not count towards `COUNT`. They read
//! values only for `TYPE`. No state is kept between calls, so a call asks for little more than the keys that it lacks.
//!
//! `KEYS` and `DBSIZE` are one call without a time limit, which must reach the end of the ring. `RANDOMKEY` is one that begins
//! at a random token, continues past the end of the ring, and chooses among the first keys that it finds.
//!
//! In an ordered keyspace, the first call for a pattern with a prefix reads that prefix as a range. If all its keys fit into the
//! reply, the scan ends there. Otherwise the call drops them and scans the ring, because no number can stand for a key.
//! `KV.SCAN` reads only a range, and returns a key as its cursor.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{
    Cursor, KEYS_REPLY_BYTES_MAX, KEYS_REPLY_TOO_LARGE, PATTERN_TOO_SLOW, glob, listed_bytes,
};
use quorate_types::collection::type_name;
use quorate_types::{KeyRange, KeyspaceId, Level, Limit, Mono, PageStart, PartitionId, Record, Token};
use quorate_wire::{
    Entries, RequestBody, ResponseBody, ScanContent, ScanQuery, ScanTicket, ScannedPage, Scanner,
};

use crate::effects::Counts;
use crate::encode::Writer;
use crate::outcome;
use crate::range::{PAGE_ENTRIES_MAX, RangeArguments, RangeScan};
use crate::sections::RingSections;

/// Time after which a call ends.
const TIME_MAX: Duration = Duration::from_millis(500);
/// The most full pages that are read in advance.
const PAGES_AHEAD_MAX: usize = 16;
/// The most keys that `DBSIZE` counts itself, and that a call reads as a range.
const SMALL_STORE_KEYS: usize = 100_000;
/// The keys that a call has found are kept in buffers of this size.
const BUFFER_BYTES: usize = 64 << 10;
/// `RANDOMKEY` chooses among this many keys or more. The first key alone would be as likely as the gap before it is long.
const RANDOM_CHOICES: usize = 16;

/// One call of `SCAN`.
#[derive(Debug)]
pub(crate) struct Scan {
    /// Reads the current section.
    scanner: Scanner<String>,
    /// While it is there, it is read instead of the ring.
    range: Option<RangeScan>,
    hash_seed: u64,
    wanted: ScanOptions,
    sections: RingSections,
    /// The number of sections of other nodes that this node covers.
    taken_over: usize,
    /// All keys before it were examined.
    at: Cursor,
    /// The records read so far of the place at `at`. They are examined when the place is complete.
    unfinished: Entries,
    /// The requests of this round; `None` once answered.
    tickets: Vec<Option<ScanTicket>>,
    /// When the call ends.
    until: Mono,
    found: Found,
    seen: usize,
    /// How many of the keys that it has seen have an expiry.
    expiring: u64,
    /// The steps that matching may still take.
    match_steps: usize,
    end: Option<Result<u64, String>>,
    /// The limit that has ended it with an error.
    exceeded: Option<Limit>,
}

/// The keys that a call has found. They share buffers, because a short key is smaller than an allocation of its own. A single
/// buffer would be copied as it grows.
#[derive(Debug, Default)]
struct Found {
    buffers: Vec<Vec<u8>>,
    lengths: Vec<u32>,
    /// Their size in a reply.
    reply_bytes: usize,
}

impl Found {
    fn push(&mut self, key: &[u8]) {
        match self.buffers.last_mut() {
            Some(last) if last.len() + key.len() <= BUFFER_BYTES => last.extend_from_slice(key),
            _ => self.buffers.push(key.to_vec()),
        }
        self.lengths.push(key.len() as u32);
        self.reply_bytes += listed_bytes(key);
    }

    fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        let (mut buffers, mut rest) = (self.buffers.iter(), &[][..]);
        self.lengths.iter().map(move |&len| {
            while rest.len() < len as usize {
                rest = buffers.next().expect("the lengths add up");
            }
            rest.split_off(..len as usize).expect("it is long enough")
        })
    }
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
    /// What is read first, in the order of keys.
    pub(crate) range: Option<RangeArguments>,
    pub(crate) reply: ScanReply,
}

/// What a scan is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanReply {
    /// `SCAN`.
    Page,
    /// `KV.SCAN`.
    Range,
    /// `KEYS`.
    Keys,
    /// `DBSIZE`, with its reply if the scan fails.
    Count { estimate: u64 },
    /// `RANDOMKEY`, with the number that chooses the key.
    Random(u32),
}

impl ScanOptions {
    /// All keys of a small store.
    pub(crate) fn all(reply: ScanReply) -> ScanOptions {
        ScanOptions {
            cursor: None,
            pattern: None,
            count: SMALL_STORE_KEYS + 1,
            type_name: None,
            range: None,
            reply,
        }
    }

    /// A few keys that follow a `random` token, in the whole ring.
    pub(crate) fn around(random: Token) -> ScanOptions {
        let cursor = Some(Cursor { from: random, rest: 0, is_long: true });
        ScanOptions { cursor, count: RANDOM_CHOICES, ..ScanOptions::all(ScanReply::Random(random.0 as u32)) }
    }

    /// The range that has all matches, if this is the first call and the pattern has a prefix.
    pub(crate) fn range_of_pattern(&self) -> Option<RangeArguments> {
        let prefix = glob::literal_prefix(self.pattern.as_ref()?);
        // `COUNT` is only a hint, and one whole page costs far less than a scan of the ring.
        let limit = self.count.clamp(PAGE_ENTRIES_MAX as usize, SMALL_STORE_KEYS);
        let range = || RangeArguments {
            keys: KeyRange::default().with_prefix(prefix),
            limit,
            content: self.content(),
        };
        (self.cursor.is_none() && !prefix.is_empty()).then(range)
    }

    fn content(&self) -> ScanContent {
        if self.type_name.is_some() { ScanContent::Records } else { ScanContent::Keys }
    }
}

impl Scan {
    /// A scan of this node's section; [`Scan::begin`] starts it.
    pub(crate) fn new(
        keyspace: KeyspaceId,
        hash_seed: u64,
        level: Option<Level>,
        mut wanted: ScanOptions,
        sections: RingSections,
    ) -> Scan {
        // One more than requested: the last one may be dropped, see `take`.
        let page_entries = (wanted.count as u32).saturating_add(1).clamp(2, PAGE_ENTRIES_MAX);
        let mut query = ScanQuery::new(keyspace, level, page_entries);
        query.prefix =
            wanted.pattern.as_ref().map(|it| it.slice_ref(glob::literal_prefix(it))).unwrap_or_default();
        query.content = wanted.content();
        query.pages_ahead = (wanted.count / page_entries as usize).clamp(1, PAGES_AHEAD_MAX);
        let is_long = wanted.cursor.is_some_and(|cursor| cursor.is_long);
        Scan {
            range: wanted.range.take().map(|range| RangeScan::new(query.clone(), range)),
            scanner: Scanner::new(query, 0..0, PageStart::First),
            hash_seed,
            at: wanted.cursor.unwrap_or(Cursor { from: Token(0), rest: 0, is_long: false }),
            wanted,
            sections: if is_long { RingSections::WHOLE } else { sections },
            taken_over: 0,
            unfinished: Vec::new(),
            tickets: Vec::new(),
            until: Mono::default(),
            found: Found::default(),
            seen: 0,
            expiring: 0,
            match_steps: glob::STEPS_MAX,
            end: None,
            exceeded: None,
        }
    }

    /// Starts at `now`, on a node that covers `taken_over` sections of others; returns the first pages to request.
    pub(crate) fn begin(&mut self, now: Mono, taken_over: usize) -> Vec<RequestBody> {
        (self.until, self.taken_over) = (now + TIME_MAX, taken_over);
        if self.wanted.cursor.is_none() {
            self.go_to(self.sections.own, taken_over);
        }
        self.open_section();
        self.next_pages()
    }

    fn go_to(&mut self, section: usize, rest: usize) {
        let first = self.sections.partitions(section).start;
        self.at = Cursor { from: PartitionId(first as u16).first_token(), rest, ..self.at };
    }

    /// Starts to read the rest of the section of `at`.
    fn open_section(&mut self) {
        let first = usize::from(self.at.from.partition().0);
        let end = self.sections.partitions(self.sections.of(first)).end;
        self.scanner = Scanner::new(self.scanner.query.clone(), first..end, PageStart::At(self.at.from));
    }

    pub(crate) fn is_done(&self) -> bool {
        self.end.is_some()
    }

    /// The next pages to request; none if the scan is finished.
    pub(crate) fn next_pages(&mut self) -> Vec<RequestBody> {
        if self.end.is_some() {
            return Vec::new();
        }
        if let Some(range) = &mut self.range {
            return range.next_request().into_iter().collect();
        }
        self.scanner.want(self.wanted.count.saturating_sub(self.listed()));
        let requests = std::iter::from_fn(|| self.scanner.next_request());
        let (tickets, bodies) = requests.map(|(ticket, body)| (Some(ticket), body)).unzip();
        self.tickets = tickets;
        bodies
    }

    /// Adds the response to request `part`; returns whether all requests are answered.
    pub(crate) fn on_page(&mut self, now: Mono, part: usize, body: ResponseBody) -> bool {
        if let Some(range) = self.range.take() {
            self.continue_range(now, range, body);
            return true;
        }
        if let Some(ticket) = self.tickets.get_mut(part).and_then(Option::take) {
            self.scanner.on_response(ticket, body, |other| outcome::of_failed_page(&other));
        }
        let complete = self.tickets.iter().all(Option::is_none);
        if complete {
            self.process_pages(now);
        }
        complete
    }

    /// Adds a page to `range`, and ends the call or keeps reading it. If the range of a pattern fails or is too long, the call drops
    /// it and goes on with the ring, which is still unread.
    fn continue_range(&mut self, now: Mono, mut range: RangeScan, body: ResponseBody) {
        let result = range.on_page(body);
        let is_late = now >= self.until && self.wanted.reply != ScanReply::Keys;
        if result.is_ok() && !range.is_complete() && !range.is_full() && !is_late {
            self.range = Some(range);
        } else if self.wanted.reply == ScanReply::Range {
            (self.range, self.end) = (Some(range), Some(result.map(|()| 0)));
        } else if range.is_complete() {
            self.take_all(range.into_entries());
        }
    }

    /// Ends the scan with the keys of a range. Cluster clients add up the nodes, so it keeps those of this node's sections.
    fn take_all(&mut self, entries: Entries) {
        let first = (self.sections.of(self.at.from.partition().0.into()), self.at.rest);
        let sections = self.sections.scanned(first, self.taken_over);
        for (key, record) in entries {
            let partition = usize::from(Token::of(&key, self.hash_seed).partition().0);
            if sections.iter().any(|section| section.contains(&partition))
                && self.add(&key, &record).is_none()
            {
                return;
            }
        }
        self.end = Some(Ok(0));
    }

    /// Processes the pages in the order of the ring, until there are enough keys.
    fn process_pages(&mut self, now: Mono) {
        while self.end.is_none() {
            if self.has_enough() {
                return self.stop();
            }
            match self.scanner.next_page() {
                Some(Ok(page)) => self.take(page),
                Some(Err(error)) => self.end = Some(Err(error)),
                None if now >= self.until && self.wanted.reply == ScanReply::Page => self.stop(),
                None => return,
            }
        }
    }

    /// The keys that count towards `COUNT`. `KEYS` examines any number of keys, a few pages at a time, and only the size of its reply ends it.
    fn listed(&self) -> usize {
        if self.wanted.reply == ScanReply::Keys { 0 } else { self.seen }
    }

    fn has_enough(&self) -> bool {
        self.listed() >= self.wanted.count || self.found.reply_bytes > KEYS_REPLY_BYTES_MAX
    }

    /// Examines the records of a page. If it ends within its partition, those of its last place wait, as the place may have more.
    fn take(&mut self, page: ScannedPage) {
        let last_place = page.next.map(|last| self.place(&last));
        for (key, record) in std::mem::take(&mut self.unfinished).into_iter().chain(page.entries) {
            if last_place.is_some_and(|last| self.place(&key) >= last) {
                self.unfinished.push((key, record));
            } else if self.add(&key, &record).is_none() {
                return;
            }
        }
        let Some(last_place) = last_place else { return self.leave(page.partition) };
        self.at.from = last_place;
        // Pages with many deleted keys have few live ones.
        self.scanner.query.limit = (self.scanner.query.limit * 4).min(PAGE_ENTRIES_MAX);
    }

    /// Moves on from a partition that is complete.
    fn leave(&mut self, partition: PartitionId) {
        if let Some((next, _)) = self.scanner.position() {
            self.at.from = next.first_token();
            return;
        }
        let section = self.sections.of(partition.0.into());
        if let Some((section, rest)) = self.sections.next((section, self.at.rest), self.taken_over) {
            self.go_to(section, rest);
            self.open_section();
        } else if matches!(self.wanted.reply, ScanReply::Random(_)) && self.wanted.cursor.take().is_some() {
            self.go_to(0, 0);
            self.open_section();
        } else {
            self.end = Some(Ok(0));
        }
    }

    fn place(&self, key: &[u8]) -> Token {
        self.at.place(Token::of(key, self.hash_seed))
    }

    /// Returns `None` and ends the scan if the pattern has used up its steps.
    fn add(&mut self, key: &[u8], record: &Record) -> Option<()> {
        self.seen += 1;
        self.expiring += u64::from(record.expiry.at_ms.is_some());
        self.match_steps += glob::STEPS_PER_KEY_BYTE * key.len();
        let pattern = self.wanted.pattern.as_ref();
        let value = record.value.as_deref().unwrap_or_default();
        let has_type = self.wanted.type_name.as_ref().is_none_or(|wanted| wanted == type_name(value));
        let matches = match pattern {
            Some(pattern) if has_type => glob::matches_within(pattern, key, &mut self.match_steps),
            _ => Some(has_type),
        };
        if matches.is_none() {
            (self.end, self.exceeded) = (Some(Err(PATTERN_TOO_SLOW.to_string())), Some(Limit::MatchSteps));
        }
        if matches? && !matches!(self.wanted.reply, ScanReply::Count { .. }) {
            self.found.push(key);
        }
        Some(())
    }

    fn stop(&mut self) {
        self.end = Some(Ok(self.at.number()));
    }

    pub(crate) fn reply(&self, w: &mut Writer<'_>) {
        match (&self.end, self.wanted.reply) {
            (Some(Ok(0)), ScanReply::Count { .. }) => w.count(self.seen as u64),
            (_, ScanReply::Count { estimate }) => w.count(estimate),
            (Some(Ok(0)), ScanReply::Keys) => {
                w.reserve(self.found.reply_bytes);
                w.bulks(self.found.iter());
            }
            (Some(Ok(_)), ScanReply::Keys) => w.error(&KEYS_REPLY_TOO_LARGE.to_string()),
            (Some(Ok(cursor)), ScanReply::Page) => {
                w.array(2);
                w.bulk(cursor.to_string().as_bytes());
                w.bulks(self.found.iter());
            }
            (Some(Ok(_)), ScanReply::Range) => self.range.as_ref().expect("KV.SCAN keeps its range").reply(w),
            (Some(Ok(_)), ScanReply::Random(number)) => {
                // In a small store, the scan has come to some keys twice.
                let keys: BTreeSet<_> = self.found.iter().collect();
                match keys.iter().nth(number as usize % keys.len().max(1)) {
                    Some(key) => w.bulk(key),
                    None => w.null(),
                }
            }
            (Some(Err(error)), _) => w.error(error),
            (None, _) => w.error("ERR the scan is not finished"),
        }
    }

    /// The numbers of its keys and of those with an expiry, unless it has failed.
    pub(crate) fn counted(&self) -> Option<(u64, u64)> {
        matches!(self.end, Some(Ok(_))).then_some((self.seen as u64, self.expiring))
    }

    /// Bytes of the keys found.
    pub(crate) fn found_bytes(&self) -> usize {
        self.found.reply_bytes + self.range.as_ref().map_or(0, RangeScan::bytes)
    }

    pub(crate) fn count(&self, counts: &mut Counts) {
        let too_many = matches!((&self.end, self.wanted.reply), (Some(Ok(1..)), ScanReply::Keys));
        let failed = matches!(
            (&self.end, self.wanted.reply),
            (Some(Err(_)), ScanReply::Page | ScanReply::Range | ScanReply::Keys | ScanReply::Random(_))
        );
        counts.add_limit(self.exceeded);
        if too_many {
            counts.limits.push(Limit::KeysListed);
        }
        counts.errors += u64::from(too_many || failed);
    }
}
