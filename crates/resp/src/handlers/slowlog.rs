//! `SLOWLOG`, and its settings in `CONFIG SET`.

use std::time::Duration;

use quorate_auth::Rights;
use quorate_commands::{Args, commands, err, wrong_arity};

use super::help::help;
use crate::call::Verb::Handler;
use crate::call::{Call, Command, Handled};
use crate::login::NO_AUTH;
use crate::pending::Work;
use crate::slow_commands::{ENTRIES_MAX, SlowQuery};

pub(super) const THRESHOLD: &str = "slowlog-log-slower-than";
pub(super) const LEN_MAX: &str = "slowlog-max-len";
const COUNT_DEFAULT: i64 = 10;

pub(super) const SUBCOMMANDS: &[Command] = commands! {
    "get" -2 None OBSERVE NONE Server "2.2.12" Handler(get);
        "SLOWLOG GET [count]"
        "Returns the newest slow commands of this node: 10 by default, all with -1. Arguments are shown only for keyspaces that the user may read.";
    "help" 2 None LOGIN NONE Server "6.2.0" Handler(help);
        "SLOWLOG HELP"
        "Lists the subcommands.";
    "len" 2 None OBSERVE NONE Server "2.2.12" Handler(|call, _| start(call, SlowQuery::Len));
        "SLOWLOG LEN"
        "Returns the number of entries.";
    "reset" 2 None OPERATE NONE Server "2.2.12" Handler(|call, _| start(call, SlowQuery::Reset));
        "SLOWLOG RESET"
        "Removes all entries.";
};

fn get(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let count = match args.len() {
        2 => COUNT_DEFAULT,
        3 => args
            .integer(2)
            .filter(|count| *count >= -1)
            .ok_or("count should be greater than or equal to -1")?,
        _ => return Err(wrong_arity("slowlog|get")),
    };
    let user = call.login.user().ok_or(NO_AUTH)?.clone();
    start(call, SlowQuery::Get { count: count.try_into().unwrap_or(usize::MAX), user })
}

fn start(call: &mut Call<'_>, query: SlowQuery) -> Handled {
    call.start(Work::SlowLog(Box::new(query)))
}

/// Applies the settings of the log among the pairs of `CONFIG SET`, or none if one of them is invalid.
pub(super) fn configure(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let value =
        |name| (2..args.len()).step_by(2).rfind(|at| args.is(*at, name)).map(|at| args.integer(at + 1));
    let (threshold, len_max) = (value(THRESHOLD), value(LEN_MAX));
    if threshold.is_none() && len_max.is_none() {
        return Ok(());
    }
    call.login.authorize("config|set", Rights::OPERATE, Vec::new(), &call.context.settings, call.effects)?;
    let invalid = |name, what| err!("CONFIG SET failed (possibly related to argument '{name}') - {what}");
    let threshold =
        threshold.map(|us| us.ok_or_else(|| invalid(THRESHOLD, "it must be an integer".to_owned())));
    let len_max = len_max.map(|len| {
        let len = len.and_then(|len| usize::try_from(len).ok()).filter(|len| *len <= ENTRIES_MAX);
        len.ok_or_else(|| invalid(LEN_MAX, format!("it must be between 0 and {ENTRIES_MAX}")))
    });
    let (threshold, len_max) = (threshold.transpose()?, len_max.transpose()?);
    if let Some(micros) = threshold {
        call.context.slow_commands.set_threshold(micros.try_into().ok().map(Duration::from_micros));
    }
    if let Some(len_max) = len_max {
        call.context.slow_commands.set_len_max(len_max);
    }
    Ok(())
}
