//! Refuses a value that is too large. In a cache, an unconditional `SET` then deletes its key, as in memcached, because many
//! libraries hide the error and would go on reading the old value.

use quorate_commands::{Args, Flag, Statement};
use quorate_types::Limit;

use super::selected;
use crate::call::{Call, Command, Handled, Value, Verb};
use crate::operation::Operation;
use crate::outcome::argument_too_large;

/// Where the value is, if the command sets a string.
pub(crate) fn value_position(command: &Command, args: &Args<'_>) -> Option<usize> {
    let position =
        command.flags.iter().find_map(|flag| if let Flag::Sets(at) = flag { Some(*at) } else { None });
    position.filter(|at| *at < args.len())
}

/// Whether the command sets a string that is too large.
pub(super) fn sets_large_value(call: &Call<'_>, command: &Command, args: &Args<'_>) -> bool {
    let is_large = |at| args.at(at).len() > call.context.settings.limits.value_bytes_max;
    call.value == Value::Skipped || value_position(command, args).is_some_and(is_large)
}

/// Refuses such a command in a cache. It also aborts an open transaction.
#[cold]
pub(super) fn refuse(call: &mut Call<'_>, command: &Command, args: &Args<'_>) -> Handled {
    let value_bytes_max = call.context.settings.limits.value_bytes_max;
    call.effects.counts.limits.push(Limit::ArgumentBytes);
    let is_unconditional = matches!(command.verb, Verb::Statement(parse)
        if matches!(parse(args, call.context.for_parsing()), Ok(Statement::Put(..))));
    if !is_unconditional {
        return Err(argument_too_large(value_bytes_max));
    }
    if let Some(open) = &mut call.context.session.transaction {
        open.abort(None);
    }
    let options = call.context.request_options();
    selected::request(call, Operation::RefusedSet { value_bytes_max }, args.bytes(1), options, |key| {
        options.delete(key)
    })
}
