//! Translates a Redis command into commands of a change, and their results into its reply.

use bytes::Bytes;
use quorate_interchange::rdb;
use quorate_wire::{Command, CommandError, CommandResult, Condition, ExpiryCondition, ExpiryRequest};

use super::{bits, restore};
use crate::Limits;
use crate::encode::Writer;
use crate::key_request::{range, time_left};
use crate::options::{self, NOT_A_NUMBER, SetOptions, wrong_arity};
use crate::parse::Args;
use crate::table::{Atomic, TimeUnit, Verb};

/// One Redis command in a change.
#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) commands: Vec<Command>,
    format: Format,
}

/// How the reply follows from the results.
#[derive(Debug)]
enum Format {
    First,
    Array,
    /// The number of commands that wrote, or found the key.
    Count,
    Length,
    Dump,
    Restore,
    Range(i64, i64),
    Type,
    Ttl(TimeUnit),
    ExpireTime(TimeUnit),
    Status(&'static str),
    Bulk(Bytes),
    Error(String),
}

type Parsed = Result<(Vec<Command>, Format), String>;

impl Statement {
    /// `None` if it can't be a part of a change. With invalid arguments it has no commands, and its reply is the error.
    pub(crate) fn parse(verb: Verb, args: &Args<'_>, wall_ms: u64, limits: &Limits) -> Option<Statement> {
        let each_key = |command| vec![command; args.len() - 1];
        let parsed = match verb {
            Verb::Atomic(atomic) => parse_atomic(atomic, args, wall_ms, limits),
            Verb::Set => {
                options::of_set(args, wall_ms).map(|SetOptions { expiry, condition, returns_old }| {
                    let set = Command::Set { value: args.bytes(2), expiry, condition };
                    (if returns_old { vec![Command::Get, set] } else { vec![set] }, Format::First)
                })
            }
            Verb::SetEx(unit) => options::ttl(args, 2, unit, wall_ms).map(|expiry| {
                (
                    vec![Command::Set { value: args.bytes(3), expiry, condition: Condition::Always }],
                    Format::First,
                )
            }),
            Verb::MSet if args.len().is_multiple_of(2) => Err(wrong_arity("mset")),
            Verb::MSet => Ok((vec![set(args, Condition::Always)], Format::First)),
            Verb::Expire(unit) => options::expire_condition(args).and_then(|condition| {
                let expiry = options::expire_time(args, unit, wall_ms)?;
                let command =
                    condition.map_or(Command::Expire(expiry), |given| Command::ExpireIf(expiry, given));
                Ok((vec![command], Format::Count))
            }),
            Verb::Persist => {
                Ok((vec![Command::ExpireIf(ExpiryRequest::Never, ExpiryCondition::Exists)], Format::Count))
            }
            Verb::Del | Verb::Unlink => Ok((vec![Command::Delete(Condition::Exists)], Format::Count)),
            Verb::Get | Verb::GetEx => options::expiry(args, 2, wall_ms).map(|expiry| {
                ([Command::Get].into_iter().chain(expiry.map(Command::Expire)).collect(), Format::First)
            }),
            Verb::GetRange => match args.integer(2).zip(args.integer(3)) {
                Some((start, end)) => Ok((vec![Command::Get], Format::Range(start, end))),
                None => Err(NOT_A_NUMBER.into()),
            },
            Verb::MGet => Ok((each_key(Command::Get), Format::Array)),
            Verb::Strlen => Ok((vec![Command::Get], Format::Length)),
            Verb::Dump => Ok((vec![Command::Get], Format::Dump)),
            Verb::Exists => Ok((each_key(Command::ExpiresAt), Format::Count)),
            Verb::Type => Ok((vec![Command::ExpiresAt], Format::Type)),
            Verb::Ttl(unit) => Ok((vec![Command::ExpiresAt], Format::Ttl(unit))),
            Verb::ExpireTime(unit) => Ok((vec![Command::ExpiresAt], Format::ExpireTime(unit))),
            Verb::Ping | Verb::Echo => match args.len() {
                1 => Ok((Vec::new(), Format::Status("PONG"))),
                2 => Ok((Vec::new(), Format::Bulk(args.bytes(1)))),
                _ => Err(wrong_arity("ping")),
            },
            Verb::Select if args.is(1, "0") => Ok((Vec::new(), Format::Status("OK"))),
            _ => return None,
        };
        let (commands, format) = parsed.unwrap_or_else(|error| (Vec::new(), Format::Error(error)));
        Some(Statement { commands, format })
    }

    pub(crate) fn is_error(&self) -> bool {
        matches!(self.format, Format::Error(_))
    }

    pub(super) fn reply(&self, results: &[CommandResult], wall_ms: u64, w: &mut Writer<'_>) {
        if let Some(error) = error(results) {
            return w.error(&error);
        }
        let value = if let [CommandResult::Value(Some(value))] = results { &value[..] } else { &[] };
        let found = results
            .iter()
            .filter(|result| matches!(result, CommandResult::Done | CommandResult::Integer(-1..)));
        match (&self.format, results) {
            (Format::Ttl(unit), [CommandResult::Integer(at @ 0..)]) => {
                w.integer(time_left(*at as u64, *unit, wall_ms));
            }
            (Format::ExpireTime(unit), [CommandResult::Integer(at @ 0..)]) => {
                w.integer(time_left(*at as u64, *unit, 0));
            }
            (Format::Dump, [CommandResult::Value(Some(_))]) => w.bulk(&rdb::to_payload(value)),
            (Format::Restore, [CommandResult::Unmet]) => w.error("BUSYKEY Target key name already exists."),
            (Format::First | Format::Dump | Format::Restore | Format::Ttl(_) | Format::ExpireTime(_), _) => {
                write(results.first().unwrap_or(&CommandResult::Unmet), w);
            }
            (Format::Array, _) => {
                w.array(results.len());
                for result in results {
                    write(result, w);
                }
            }
            (Format::Count, _) => w.count(found.count() as u64),
            (Format::Length, _) => w.count(value.len() as u64),
            (Format::Range(start, end), _) => w.bulk(range(value, *start, *end)),
            (Format::Type, _) => w.status(if found.count() > 0 { "string" } else { "none" }),
            (Format::Status(text), _) => w.status(text),
            (Format::Bulk(bytes), _) => w.bulk(bytes),
            (Format::Error(text), _) => w.error(text),
        }
    }
}

fn parse_atomic(atomic: Atomic, args: &Args<'_>, wall_ms: u64, limits: &Limits) -> Parsed {
    let number = || if args.len() == 2 { Ok(1) } else { args.integer(2).ok_or(NOT_A_NUMBER) };
    let command = match atomic {
        Atomic::Append => Command::Append(args.bytes(2)),
        Atomic::Incr => Command::Increment(number()?),
        Atomic::Decr => Command::Increment(number()?.checked_neg().ok_or("ERR decrement would overflow")?),
        Atomic::IncrByFloat => Command::IncrementFloat(args.bytes(2)),
        Atomic::SetRange => match number()? {
            ..0 => return Err("ERR offset is out of range".into()),
            offset => Command::SetRange(offset.try_into().unwrap_or(u32::MAX), args.bytes(3)),
        },
        Atomic::Bit => bits::bit(args)?,
        Atomic::BitField => return Ok((bits::fields(args, limits.value_bytes_max)?, Format::Array)),
        Atomic::GetDel => return Ok((vec![Command::Get, Command::Delete(Condition::Exists)], Format::First)),
        Atomic::GetSet => return Ok((vec![Command::Get, set(args, Condition::Always)], Format::First)),
        Atomic::Restore => return Ok((vec![restore::parse(args, wall_ms, limits)?], Format::Restore)),
        Atomic::SetNx => return Ok((vec![set(args, Condition::Absent)], Format::Count)),
        Atomic::DelEx => {
            let condition = match args.len() {
                2 => Condition::Exists,
                4 => options::comparison(args, 2).ok_or("ERR Invalid condition. Use IFEQ or IFNE")?,
                _ => return Err(wrong_arity("delex")),
            };
            return Ok((vec![Command::Delete(condition)], Format::Count));
        }
    };
    Ok((vec![command], Format::First))
}

/// Writes the last argument.
fn set(args: &Args<'_>, condition: Condition) -> Command {
    Command::Set { value: args.bytes(args.len() - 1), expiry: ExpiryRequest::Never, condition }
}

fn write(result: &CommandResult, w: &mut Writer<'_>) {
    match result {
        CommandResult::Done => w.status("OK"),
        CommandResult::Integer(number) => w.integer(*number),
        CommandResult::Value(value) => w.bulk_or_null(value.as_deref()),
        CommandResult::Unmet | CommandResult::Failed(_) => w.null(),
    }
}

/// The reply to a statement, if one of its commands failed.
pub(super) fn error(results: &[CommandResult]) -> Option<String> {
    results.iter().find_map(|result| match result {
        CommandResult::Failed(CommandError::TooLarge(max)) => {
            Some(format!("ERR string exceeds maximum allowed size (value_bytes_max = {max})"))
        }
        CommandResult::Failed(error @ CommandError::ResultsTooLarge) => Some(format!("NORESULT {error}")),
        CommandResult::Failed(error) => Some(format!("ERR {error}")),
        _ => None,
    })
}
