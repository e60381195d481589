//! Commands that concern all keys: `SCAN`, `KV.SCAN`, `KEYS`, `DBSIZE`, `FLUSHDB` and `FLUSHALL`.

use quorate_auth::Rights;
use quorate_commands::{Args, Error, ScanArguments, check_flush, unsupported};
use quorate_types::Token;

use crate::call::{Call, Handled};
use crate::census::{Census, ring_of};
use crate::effects::Names;
use crate::flush::Flush;
use crate::pending::{StatusReply, Work};
use crate::program::Step;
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
    // Only the runner sees one state. A cluster client combines the sections of several nodes, which can't be of one state anyway.
    if call.context.settings.about.is_serial && ring_of(&call.context.settings).count == 1 {
        return super::serial::without_key(call, Step::without_key(args).into());
    }
    let wanted = ScanOptions { pattern: Some(args.bytes(1)), ..ScanOptions::all(ScanReply::Keys) };
    call.start(Work::Deferred(Box::new(call.context.new_scan(wanted))))
}

pub(super) fn random_key(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    // A connection has no source of randomness, but no two commands have all of these in common.
    let call_id = [call.context.now.mono.0, call.context.peer.id, call.pipeline.next_number()];
    let random = Token::of(call_id.map(u64::to_le_bytes).as_flattened(), call.context.settings.hash_seed);
    call.start(Work::Deferred(Box::new(call.context.new_scan(ScanOptions::around(random)))))
}

pub(super) fn db_size(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let about = &call.context.settings.about;
    // The status lacks the writes that are only in the journal, and this runner knows both.
    if about.is_alone && about.is_serial {
        return super::serial::without_key(call, Step::without_key(args).into());
    }
    call.start(Work::Deferred(Box::new(Work::status(StatusReply::DbSize))))
}

pub(super) fn flush(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    check_flush(args)?;
    let (mut keyspaces, others) = if args.is(0, "FLUSHALL") {
        (others_to_flush(call)?, Census::before_flush_all(&call.context.settings))
    } else {
        Default::default()
    };
    // A transaction has flushed its own database already, and may have written to it since.
    if call.context.follow_up.is_none() {
        keyspaces.insert(0, call.context.settings.about.keyspace.clone());
    }
    match Flush::new(keyspaces, others) {
        Some(flush) => call.start(Work::Flush(Box::new(flush))),
        None => call.ok(),
    }
}

/// The keyspaces that `FLUSHALL` empties besides the selected one. Fails if it may not empty all of them.
pub(super) fn others_to_flush(call: &mut Call<'_>) -> Result<Vec<String>, Error> {
    let settings = &call.context.settings;
    let names = settings.about.other_databases().map(|(name, _)| name.clone()).collect();
    if !settings.limits.all_databases {
        return Ok(Vec::new());
    }
    for (name, _) in settings.about.other_databases() {
        call.login.authorize_in(name, "flushall", Rights::WRITE, Names::Keys(Vec::new()), call.effects)?;
    }
    if let Some((name, _)) = settings.about.existing.iter().find(|(_, database)| database.is_protected) {
        let why = format!("keyspace {name} is protected, and nothing was deleted. Use FLUSHDB in the others");
        return Err(unsupported("FLUSHALL", &why));
    }
    Ok(names)
}
