//! Looks a command up, checks its arity and the user's permissions, and calls its handler.
//!
//! A command on keys runs in one of two ways, between which `selected` chooses by the keyspace: `per_key` or `serial`.
//! If it needs several keys of an ordinary keyspace, `per_key` passes it to `any_keys`, which makes the same programs as `serial`.

mod acl;
mod any_keys;
mod client;
mod cluster;
mod database;
mod follow_up;
mod help;
mod introspection;
mod keys;
pub(crate) mod keyspace;
mod kv;
mod notifications;
pub(crate) mod oversized;
mod per_key;
mod program;
pub(crate) mod pubsub;
mod script;
mod selected;
pub(crate) mod serial;
mod slowlog;
pub(crate) mod table;
mod tracking;
mod transaction;

use quorate_auth::Rights;
use quorate_commands::{Args, Flag, Group, Keys, err, wrong_arity};

use crate::call::{Call, Command, Handled, Verb};
use crate::encode::Proto;
use crate::follow_up::Run;
use crate::login::NO_AUTH;
use crate::unsupported::{UNSUPPORTED, is_among, refusal};

/// Bytes of an unknown command that its error quotes.
const QUOTED_BYTES_MAX: usize = 128;

/// Whether a node runs the command `name`, or refuses it with a reason.
pub fn is_command(name: &str) -> bool {
    table::command(name.as_bytes()).is_some()
        || UNSUPPORTED.iter().any(|row| row.parent.is_empty() && is_among(row.names, name.as_bytes()))
}

/// Starts the program of a follow-up again, on one key or on any, as it was made.
pub(crate) fn restart(call: &mut Call<'_>, run: Run) -> Handled {
    if run.one_key.is_some() { per_key::start_run(call, run) } else { any_keys::start_run(call, run) }
}

pub(crate) fn dispatch(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let name = args.at(0);
    let Some(command) = table::command(name) else { return unsupported(call, args) };
    let (command, of) = if command.subcommands.is_empty() || args.len() < 2 {
        (command, None)
    } else {
        let Some(sub) = Command::find(command.subcommands, args.at(1)) else {
            return no_subcommand(call, command, args);
        };
        (sub, Some(command))
    };
    (call.pipeline.timing.current.number, call.context.last_command) = (command.number, command.number);
    let needs_check = !call.login.unaudited().contains(command.needs);
    if needs_check && !call.login.is_authenticated() {
        return Err(NO_AUTH);
    }
    if !command.takes(args.len()) && !command.has(Flag::ChecksArity) {
        return Err(wrong_arity(&command.full_name(of)));
    }
    // An aborted transaction reads nothing, and takes any number of further commands.
    if let Some(tracking) = &mut call.context.session.tracking
        && call.context.session.transaction.as_ref().is_none_or(|open| !open.is_aborted())
    {
        tracking.note(command, args);
    }
    if command.group == Group::PubSub {
        pubsub::authorize(call, command, &command.full_name(of), args)?;
    } else if !call.context.has_database && command.needs.without(Rights::READ_WRITE) != command.needs {
        return Err(database::NO_DATABASE);
    } else if needs_check {
        // Where a script can use only one key and that is not its first, the audit log gets it once it is found.
        let takes_any_keys = selected::is_serial(call) || call.context.settings.about.has_transactions;
        let count = if command.keys == Keys::SCRIPT && !takes_any_keys { 1 } else { usize::MAX };
        let keys = command.key_positions(args).take(count).map(|at| args.bytes(at)).collect();
        let name = command.full_name(of);
        call.login.authorize(&name, command.needs, keys, &call.context.settings, call.effects)?;
    }
    if call.context.session.is_subscribed()
        && call.context.session.proto == Proto::Resp2
        && let Some(handled) = pubsub::while_subscribed(call, command, of, args)
    {
        return handled;
    }
    if call.context.settings.about.cache_bytes_max.is_some()
        && oversized::sets_large_value(call, command, args)
    {
        return oversized::refuse(call, command, args);
    }
    match command.verb {
        Verb::Unqueued(handler) => handler(call, args),
        _ if call.context.session.transaction.is_some() => transaction::queue(call, command, args),
        Verb::Statement(parse) => {
            let statement = parse(args, call.context.for_parsing())?;
            selected::command(call, statement, args, command)
        }
        Verb::Handler(handler) => handler(call, args),
        Verb::Subcommands => Err(wrong_arity(command.name)),
    }
}

#[cold]
fn unsupported(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if is_http(args) {
        // Close without a reply, as Redis does. Otherwise a web page could send commands in the body of a request.
        call.effects.counts.cross_protocol += 1;
        (call.effects.cross_protocol, call.closes) = (true, true);
        return Ok(());
    }
    call.effects.counts.refused += 1;
    if !call.login.is_authenticated() {
        return Err(NO_AUTH);
    }
    if let Some(error) = refusal("", args, 0) {
        return Err(error);
    }
    let mut beginning = String::new();
    for at in 1..args.len() {
        if beginning.len() >= QUOTED_BYTES_MAX {
            break;
        }
        let left = QUOTED_BYTES_MAX - beginning.len();
        beginning.extend(["'", &clipped(args.at(at), left), "' "]);
    }
    let name = clipped(args.at(0), QUOTED_BYTES_MAX);
    Err(err!("unknown command '{name}', with args beginning with: {beginning}"))
}

#[cold]
fn no_subcommand(call: &mut Call<'_>, command: &Command, args: &Args<'_>) -> Handled {
    call.effects.counts.refused += 1;
    if !call.login.is_authenticated() {
        return Err(NO_AUTH);
    }
    if let Some(error) = refusal(command.name, args, 1) {
        if command.has(Flag::NeedsCluster) {
            cluster::map(call)?;
        }
        return Err(error);
    }
    let (sub, name) = (clipped(args.at(1), QUOTED_BYTES_MAX), command.name.to_uppercase());
    Err(err!("unknown subcommand '{sub}'. Try {name} HELP."))
}

/// Whether it is the first line of an HTTP request with a body, or its `Host` header.
fn is_http(args: &Args<'_>) -> bool {
    args.is(0, "POST") || args.is(0, "Host:")
}

fn clipped(text: &[u8], bytes_max: usize) -> String {
    String::from_utf8_lossy(&text[..text.len().min(bytes_max)]).into_owned()
}
