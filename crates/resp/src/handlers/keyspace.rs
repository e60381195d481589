//! Commands that concern all keys: `SCAN`, `KV.SCAN`, `KEYS`, `DBSIZE` and `FLUSHDB`.

use quorate_commands::{Args, ScanArguments, check_flush};
use quorate_types::Token;

use crate::call::{Call, Handled};
use crate::pending::{Flush, StatusReply, Work};
use crate::range::RangeArguments;
use crate::scan::{ScanOptions, ScanReply};

pub(super) fn scan(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let ScanArguments { cursor, pattern, count, type_name } = ScanArguments::parse(args)?;
    let wanted = ScanOptions { cursor, pattern, count, type_name, range: None, reply: ScanReply::Page };
    call.start(call.context.new_scan(wanted))
}

pub(super) fn scan_in_order(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let wanted =
        ScanOptions { range: Some(RangeArguments::parse(args)?), ..ScanOptions::all(ScanReply::Range) };
    call.start(Work::Deferred(Box::new(call.context.new_scan(wanted))))
}

pub(super) fn keys(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let wanted = ScanOptions { pattern: Some(args.bytes(1)), ..ScanOptions::all(ScanReply::Keys) };
    call.start(Work::Deferred(Box::new(call.context.new_scan(wanted))))
}

pub(super) fn random_key(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    // A connection has no source of randomness, but no two commands have all of these in common.
    let call_id = [call.context.now.mono.0, call.context.peer.id, call.pipeline.next_number()];
    let random = Token::of(call_id.map(u64::to_le_bytes).as_flattened(), call.context.settings.hash_seed);
    call.start(Work::Deferred(Box::new(call.context.new_scan(ScanOptions::around(random)))))
}

pub(super) fn db_size(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    call.start(Work::Deferred(Box::new(Work::Status {
        reply: StatusReply::DbSize,
        taken_over: 0,
        answer: None,
    })))
}

pub(super) fn flush(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    check_flush(args)?;
    call.start(Work::Flush(Flush::Waiting))
}
