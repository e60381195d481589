//! Looks a command up, checks its arity and the user's permissions, and calls its handler.

mod acl;
pub(crate) mod client;
mod cluster;
mod introspection;
mod keys;
pub(crate) mod keyspace;
mod kv;
mod transaction;

use quorate_commands::{Args, wrong_arity};

use crate::call::{Call, Handled};
use crate::login::NO_AUTH;
use crate::table;
use crate::table::{Command, Verb};

/// Bytes of an unknown command that its error quotes.
const QUOTED_BYTES_MAX: usize = 128;

pub(crate) fn dispatch(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let name = args.at(0);
    let Some(command) = table::command(name) else { return unsupported(call, args) };
    let (command, of) = if command.subcommands.is_empty() || args.len() < 2 {
        (command, None)
    } else {
        let Some(sub) = table::subcommand(command, args.at(1)) else {
            return no_subcommand(call, command, args);
        };
        (sub, Some(command))
    };
    let needs_check = !call.login.unaudited().contains(command.needs);
    if needs_check && !call.login.is_authenticated() {
        return Err(NO_AUTH.into());
    }
    if !command.takes(args.len()) && !matches!(command.verb, Verb::Exec) {
        return Err(wrong_arity(&command.full_name(of)));
    }
    if needs_check {
        let keys = command.key_positions(args.len()).map(|at| args.bytes(at)).collect();
        let name = command.full_name(of);
        call.login.authorize(&name, command.needs, keys, &call.context.settings, call.effects)?;
    }
    transaction::queue(call, command, args).unwrap_or_else(|| run(call, command, args))
}

fn run(call: &mut Call<'_>, command: &Command, args: &Args<'_>) -> Handled {
    match command.verb {
        Verb::Statement(parse) => keys::start(call, parse(args, call.context.for_parsing())?, args),
        Verb::MemoryUsage => keys::memory_usage(call, args),
        Verb::Multi | Verb::Exec | Verb::Discard => transaction::transaction(call, command.verb, args),
        Verb::Keys => keyspace::keys(call, args),
        Verb::DbSize => keyspace::db_size(call),
        Verb::Scan => keyspace::scan(call, args),
        Verb::KvGet => kv::get(call, args),
        Verb::KvPut => kv::put(call, args),
        Verb::KvDel => kv::del(call, args),
        Verb::KvConsistency => kv::consistency(call, args),
        Verb::KvExplain => kv::explain(call, args),
        Verb::KvSession => kv::session(call, args),
        Verb::KvReceipt => kv::receipt(call, args),
        Verb::Command
        | Verb::CommandCount
        | Verb::CommandDocs
        | Verb::CommandGetKeys
        | Verb::CommandInfo
        | Verb::CommandList => introspection::describe_commands(call, command.verb, args),
        Verb::Info | Verb::ConfigGet | Verb::Config | Verb::Memory | Verb::Time => {
            introspection::server(call, command.verb, args)
        }
        Verb::AclCat | Verb::AclGetUser | Verb::AclList | Verb::AclUsers | Verb::AclWhoAmI => {
            acl::acl(call, command.verb, args)
        }
        Verb::Wait => keys::wait(call, args),
        Verb::Flush => keyspace::flush(call, args),
        Verb::Help => introspection::help(call, args),
        Verb::ClusterInfo
        | Verb::ClusterKeySlot
        | Verb::ClusterMyId
        | Verb::ClusterNodes
        | Verb::ClusterShards
        | Verb::ClusterSlots => cluster::cluster(call, command.verb, args),
        _ => client::connection_command(call, command.verb, args),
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
    let name = args.at(0);
    if !call.login.is_authenticated() {
        return Err(NO_AUTH.into());
    }
    if let Some(why) = table::refused(name) {
        if why == table::RefusalReason::Watch && call.context.session.transaction.is_none() {
            call.context.session.has_refused_watch = args.is(0, "WATCH");
        }
        let name = args.text(0).to_uppercase();
        return Err(format!("ERR {name} is not offered: {}.", why.text()));
    }
    let mut beginning = String::new();
    for at in 1..args.len() {
        if beginning.len() >= QUOTED_BYTES_MAX {
            break;
        }
        let left = QUOTED_BYTES_MAX - beginning.len();
        beginning.extend(["'", &clipped(args.at(at), left), "' "]);
    }
    let name = clipped(name, QUOTED_BYTES_MAX);
    Err(format!("ERR unknown command '{name}', with args beginning with: {beginning}"))
}

#[cold]
fn no_subcommand(call: &mut Call<'_>, command: &Command, args: &Args<'_>) -> Handled {
    call.effects.counts.refused += 1;
    if !call.login.is_authenticated() {
        return Err(NO_AUTH.into());
    }
    if matches!(command.verb, Verb::Cluster) && table::is_among(table::UNSUPPORTED_OF_CLUSTER, args.at(1)) {
        return cluster::refused(call, args);
    }
    if matches!(command.verb, Verb::Acl) && table::is_among(table::UNSUPPORTED_OF_ACL, args.at(1)) {
        return acl::refused(args);
    }
    let (sub, name) = (clipped(args.at(1), QUOTED_BYTES_MAX), command.name.to_uppercase());
    Err(format!("ERR unknown subcommand '{sub}'. Try {name} HELP."))
}

/// Whether it is the first line of an HTTP request with a body, or its `Host` header.
fn is_http(args: &Args<'_>) -> bool {
    args.is(0, "POST") || args.is(0, "Host:")
}

fn clipped(text: &[u8], bytes_max: usize) -> String {
    String::from_utf8_lossy(&text[..text.len().min(bytes_max)]).into_owned()
}
