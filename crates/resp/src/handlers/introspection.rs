//! Commands that describe the server: `COMMAND`, `CONFIG GET`, `INFO` and `TIME`.

use quorate_commands::{Access, Args, SYNTAX_ERROR, wrong_arity};

use crate::call::{Call, Handled};
use crate::encode::Writer;
use crate::info::Sections;
use crate::pending::{StatusReply, Work};
use crate::table::{COMMANDS, Command, Verb};
use crate::{glob, table};

pub(super) fn describe_commands(call: &mut Call<'_>, verb: Verb, args: &Args<'_>) -> Handled {
    match verb {
        Verb::CommandCount => call.reply(|w| w.count(COMMANDS.len() as u64)),
        Verb::Command | Verb::CommandInfo if args.len() <= 2 => call.reply(|w| {
            w.array(COMMANDS.len());
            for command in COMMANDS.iter() {
                write_info(command, command.name, w);
            }
        }),
        Verb::CommandInfo => call.reply(|w| {
            w.array(args.len() - 2);
            for at in 2..args.len() {
                match named(args.at(at)) {
                    Some((command, name)) => write_info(command, &name, w),
                    None => w.null(),
                }
            }
        }),
        Verb::CommandDocs => docs(call, args),
        Verb::CommandList if args.len() == 2 => call.reply(|w| w.bulks(COMMANDS.iter().map(|c| c.name))),
        Verb::CommandGetKeys => get_keys(call, args),
        _ => Err(SYNTAX_ERROR.into()),
    }
}

/// The subcommands of a command, in the format of Redis.
pub(super) fn help(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let Some(command) = table::command(args.at(0)) else { return Ok(()) };
    if matches!(command.verb, Verb::Cluster) && call.context.settings.cluster.is_none() {
        return Err(super::cluster::DISABLED.into());
    }
    let name = command.name.to_uppercase();
    call.reply(|w| {
        w.array(1 + 2 * command.subcommands.len());
        w.status(&format!("{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
        for sub in command.subcommands {
            w.status(sub.syntax.strip_prefix(&name).unwrap_or(sub.syntax).trim_start());
            w.status(&format!("    {}", sub.summary));
        }
    })
}

fn docs(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let asked: Vec<(&Command, String)> = if args.len() == 2 {
        COMMANDS.iter().map(|command| (command, command.name.to_owned())).collect()
    } else {
        (2..args.len()).filter_map(|at| named(args.at(at))).collect()
    };
    call.reply(|w| {
        w.map(asked.len());
        for (command, name) in &asked {
            w.bulk(name.as_bytes());
            write_docs(command, w);
        }
    })
}

fn get_keys(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let Some(command) = table::command(args.at(2)) else {
        return Err("ERR Invalid command specified".into());
    };
    let (command, arguments) = match command.subcommands {
        [] => (command, args.len() - 2),
        _ => match args.len().checked_sub(4).and_then(|_| table::subcommand(command, args.at(3))) {
            Some(sub) => (sub, args.len() - 2),
            None => return Err("ERR Invalid command specified".into()),
        },
    };
    if !command.takes(arguments) {
        return Err("ERR Invalid number of arguments specified for command".into());
    }
    let keys: Vec<usize> = command.key_positions(arguments).collect();
    if keys.is_empty() {
        return Err("ERR The command has no key arguments".into());
    }
    call.reply(|w| w.bulks(keys.iter().map(|at| args.at(at + 2))))
}

pub(super) fn server(call: &mut Call<'_>, verb: Verb, args: &Args<'_>) -> Handled {
    match verb {
        Verb::Info => {
            let names = (1..args.len()).map(|at| args.text(at).to_lowercase()).collect();
            let reply = StatusReply::Info(Sections::new(names, call.login.unaudited()));
            call.start(Work::Status { reply, taken_over: 0, answer: None })
        }
        Verb::ConfigGet => config_get(call, args),
        Verb::Time => {
            let ms = call.context.now.wall_ms;
            call.reply(|w| w.bulks([ms / 1_000, ms % 1_000 * 1_000].iter().map(u64::to_string)))
        }
        Verb::Config => Err(wrong_arity("config")),
        _ => Err(wrong_arity("memory")),
    }
}

/// The settings that clients and load generators read.
fn config_get(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let (limits, about) = (&call.context.settings.limits, &call.context.settings.about);
    let settings = [
        ("appendfsync", about.appendfsync.to_owned()),
        ("appendonly", "yes".to_owned()),
        ("databases", "1".to_owned()),
        ("maxmemory", "0".to_owned()),
        ("maxmemory-policy", "noeviction".to_owned()),
        ("port", about.port.to_string()),
        ("proto-max-bulk-len", limits.argument_bytes_max.to_string()),
        ("save", String::new()),
        ("timeout", "0".to_owned()),
    ];
    let matches = |name: &str| {
        (2..args.len()).any(|at| glob::matches(&args.at(at).to_ascii_lowercase(), name.as_bytes()))
    };
    let found: Vec<_> = settings.iter().filter(|(name, _)| matches(name)).collect();
    call.reply(|w| {
        w.map(found.len());
        for (name, value) in found {
            w.field(name, value);
        }
    })
}

/// The command or subcommand of this name, and its full name.
fn named(name: &[u8]) -> Option<(&'static Command, String)> {
    let mut words = name.splitn(2, |byte| *byte == b'|');
    let command = table::command(words.next()?)?;
    match words.next() {
        None => Some((command, command.name.to_owned())),
        Some(sub) => {
            let sub = table::subcommand(command, sub)?;
            Some((sub, sub.full_name(Some(command))))
        }
    }
}

/// Writes the entry of `COMMAND INFO`.
fn write_info(command: &Command, name: &str, w: &mut Writer<'_>) {
    w.array(10);
    w.bulk(name.as_bytes());
    w.integer(i64::from(command.arity));
    let flags = table::flags(command);
    w.set(flags.len());
    for flag in flags {
        w.status(flag);
    }
    for position in [command.keys.first, command.keys.last, command.keys.step] {
        w.integer(i64::from(position));
    }
    let category = match command.access {
        Access::Read => "@read",
        Access::Write => "@write",
        Access::None => "@connection",
    };
    w.set(1);
    w.status(category);
    w.array(0);
    w.array(0);
    w.array(command.subcommands.len());
    for sub in command.subcommands {
        write_info(sub, &format!("{name}|{}", sub.name), w);
    }
}

/// Writes the entry of `COMMAND DOCS`.
fn write_docs(command: &Command, w: &mut Writer<'_>) {
    w.map(3);
    w.field("summary", command.summary);
    w.field("since", command.since);
    w.field("group", command.group.word());
}
