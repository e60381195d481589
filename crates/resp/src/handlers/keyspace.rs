//! Commands that concern all keys: `SCAN`, `KEYS`, `DBSIZE` and `FLUSHDB`.

use quorate_commands::{Args, SYNTAX_ERROR};

use crate::call::{Call, Handled};
use crate::cursor::Cursor;
use crate::pending::{Flush, StatusReply, Work};
use crate::scan::{ScanOptions, ScanReply};

/// The default of `COUNT` in `SCAN`. Redis has 10, but here each call takes a request to every shard of several nodes.
const SCAN_COUNT_DEFAULT: usize = 250;
/// The maximum of `COUNT`.
pub(crate) const SCAN_COUNT_MAX: i64 = 100_000;

pub(super) fn scan(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let cursor = std::str::from_utf8(args.at(1)).ok().and_then(|text| text.parse::<u64>().ok());
    let known = cursor.and_then(Cursor::from_number);
    if cursor != Some(0) && known.is_none() {
        return Err("invalid cursor".into());
    }
    let cursor = known.filter(|_| cursor != Some(0));
    let mut wanted = ScanOptions { cursor, count: SCAN_COUNT_DEFAULT, ..ScanOptions::all(ScanReply::Page) };
    let mut at = 2;
    while at < args.len() {
        if at + 1 == args.len() {
            return Err(SYNTAX_ERROR.into());
        }
        if args.is(at, "MATCH") {
            wanted.pattern = Some(args.bytes(at + 1)).filter(|pattern| &pattern[..] != b"*");
        } else if args.is(at, "COUNT") {
            let count @ 1.. = args.number(at + 1)? else { return Err(SYNTAX_ERROR.into()) };
            wanted.count = count.min(SCAN_COUNT_MAX) as usize;
        } else if args.is(at, "TYPE") {
            wanted.type_name = Some(args.text(at + 1).to_lowercase());
        } else {
            return Err(SYNTAX_ERROR.into());
        }
        at += 2;
    }
    call.start(call.context.new_scan(wanted))
}

pub(super) fn keys(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let wanted = ScanOptions { pattern: Some(args.bytes(1)), ..ScanOptions::all(ScanReply::Keys) };
    call.start(Work::Deferred(Box::new(call.context.new_scan(wanted))))
}

pub(super) fn db_size(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    call.start(Work::Deferred(Box::new(Work::Status {
        reply: StatusReply::DbSize,
        taken_over: 0,
        answer: None,
    })))
}

pub(super) fn flush(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let is_option = || args.is(1, "ASYNC") || args.is(1, "SYNC");
    if args.len() > 2 || args.len() == 2 && !is_option() {
        return Err(SYNTAX_ERROR.into());
    }
    call.start(Work::Flush(Flush::Waiting))
}
