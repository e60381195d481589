//! Collects the first keys of a range for one reply: that of `KV.SCAN`, or of a `SCAN` or `KEYS` whose pattern has a prefix.

use bytes::Bytes;
use quorate_commands::{Args, Error, SCAN_COUNT_MAX, SYNTAX_ERROR, err};
use quorate_types::collection::has_mark;
use quorate_types::{Direction, KeyRange};
use quorate_wire::{
    Entries, ForeignCursor, RequestBody, ResponseBody, ScanContent, ScanOrder, ScanQuery, ScanTicket,
    Scanner, keys_between,
};

use crate::encode::Writer;
use crate::outcome;

/// The most entries of one page, which is also the default of `LIMIT`.
pub(crate) const PAGE_ENTRIES_MAX: u32 = 1_000;
/// No further page is read after so many bytes of keys and values.
const BYTES_MAX: usize = 8 << 20;

/// What a call reads in the order of keys.
#[derive(Debug)]
pub(crate) struct RangeArguments {
    pub(crate) keys: KeyRange,
    pub(crate) limit: usize,
    pub(crate) content: ScanContent,
}

impl RangeArguments {
    /// Parses `KV.SCAN`. An empty argument of an option is the same as leaving the option out.
    pub(crate) fn parse(args: &Args<'_>) -> Result<RangeArguments, Error> {
        let [mut from, mut to, mut after]: [&[u8]; 3] = Default::default();
        let (mut direction, mut content) = (Direction::Ascending, ScanContent::Keys);
        let (mut limit, mut rest) = (PAGE_ENTRIES_MAX as usize, 2..args.len());
        while let Some(at) = rest.next() {
            let mut value_at = || rest.next().ok_or(SYNTAX_ERROR);
            match args.at(at).to_ascii_uppercase().as_slice() {
                b"FROM" => from = args.at(value_at()?),
                b"TO" => to = args.at(value_at()?),
                b"AFTER" => after = args.at(value_at()?),
                b"REV" => direction = Direction::Descending,
                b"WITHVALUES" => content = ScanContent::Records,
                b"LIMIT" => {
                    let count @ 1.. = args.number(value_at()?)? else {
                        return Err("LIMIT must be at least 1".into());
                    };
                    limit = count.min(SCAN_COUNT_MAX) as usize;
                }
                _ => return Err(SYNTAX_ERROR.into()),
            }
        }
        let keys =
            keys_between(from, to, direction).map_err(|swapped| err!("{swapped}"))?.with_prefix(args.at(1));
        if !after.is_empty() && !keys.contains(after) {
            return Err(err!("{}", ForeignCursor::OtherRange));
        }
        Ok(RangeArguments { keys: if after.is_empty() { keys } else { keys.after(after) }, limit, content })
    }
}

/// A range that is read one page at a time.
#[derive(Debug)]
pub(crate) struct RangeScan {
    scanner: Scanner<String>,
    ticket: Option<ScanTicket>,
    limit: usize,
    entries: Entries,
    bytes: usize,
}

impl RangeScan {
    /// `query` has the keyspace and the level.
    pub(crate) fn new(mut query: ScanQuery, wanted: RangeArguments) -> RangeScan {
        query.content = wanted.content;
        let scanner = Scanner::resume(query, ScanOrder::Keys(wanted.keys), None);
        RangeScan { scanner, ticket: None, limit: wanted.limit, entries: Vec::new(), bytes: 0 }
    }

    pub(crate) fn next_request(&mut self) -> Option<RequestBody> {
        self.scanner.query.limit = ((self.limit - self.entries.len()) as u32).min(PAGE_ENTRIES_MAX);
        let (ticket, body) = self.scanner.next_request()?;
        self.ticket = Some(ticket);
        Some(body)
    }

    pub(crate) fn on_page(&mut self, body: ResponseBody) -> Result<(), String> {
        let ticket = self.ticket.take().expect("a page was requested");
        self.scanner.on_response(ticket, body, |other| outcome::of_failed_page(&other));
        for (key, record) in self.scanner.next_page().expect("its response has arrived")?.entries {
            self.bytes += key.len() + record.value.as_ref().map_or(0, Bytes::len);
            // A copy, as the key may share its buffer with many that were deleted.
            self.entries.push((Bytes::copy_from_slice(&key), record));
        }
        Ok(())
    }

    /// Whether the range has no further keys.
    pub(crate) fn is_complete(&self) -> bool {
        self.scanner.position().is_none()
    }

    /// Whether a reply has no room for further keys.
    pub(crate) fn is_full(&self) -> bool {
        self.entries.len() >= self.limit || self.bytes >= BYTES_MAX
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn into_entries(self) -> Entries {
        self.entries
    }

    /// The reply of `KV.SCAN`. As with `MGET`, a value that is not a string is null.
    pub(crate) fn reply(&self, w: &mut Writer<'_>) {
        w.array(2);
        w.bulk_or_null(self.scanner.position().and_then(|(_, after)| after).as_deref());
        if self.scanner.query.content == ScanContent::Keys {
            return w.bulks(self.entries.iter().map(|(key, _)| key));
        }
        w.array(2 * self.entries.len());
        for (key, record) in &self.entries {
            w.bulk(key);
            w.bulk_or_null(record.value.as_deref().filter(|value| !has_mark(value)));
        }
    }
}
