//! `RESTORE`, which becomes a `SET` once its payload is checked and decoded.

use quorate_interchange::rdb;
use quorate_wire::{Command, Condition, ExpiryRequest};

use crate::Limits;
use crate::options::{self, NOT_A_NUMBER, SYNTAX_ERROR};
use crate::parse::Args;
use crate::table::TimeUnit;

pub(super) fn parse(args: &Args<'_>, wall_ms: u64, limits: &Limits) -> Result<Command, String> {
    let (mut condition, mut is_absolute, mut rest) = (Condition::Absent, false, 4..args.len());
    while let Some(at) = rest.next() {
        if args.is(at, "REPLACE") {
            condition = Condition::Always;
        } else if args.is(at, "ABSTTL") {
            is_absolute = true;
        } else if args.is(at, "IDLETIME") || args.is(at, "FREQ") {
            args.integer(rest.next().ok_or(SYNTAX_ERROR)?).ok_or(NOT_A_NUMBER)?;
        } else {
            return Err(SYNTAX_ERROR.into());
        }
    }
    let expiry = match args.integer(2).ok_or(NOT_A_NUMBER)? {
        ..0 => return Err("ERR Invalid TTL value, must be >= 0".into()),
        0 => ExpiryRequest::Never,
        at_ms if is_absolute => ExpiryRequest::AtMs(at_ms.unsigned_abs()),
        _ => options::ttl(args, 2, TimeUnit::Milliseconds, wall_ms)?,
    };
    let value = rdb::from_payload(args.at(3), limits.value_bytes_max).map_err(|why| format!("ERR {why}"))?;
    Ok(Command::Set { value: value.into(), expiry, condition })
}
