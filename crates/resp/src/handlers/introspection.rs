//! Commands that describe the server: `COMMAND`, `CONFIG`, `INFO` and `TIME`.

use quorate_auth::Rights;
use quorate_commands::{
    Access, Args, Error, Flag, Keys, Movable, PATTERN_TOO_SLOW, Reply, SYNTAX_ERROR, check_reply_size, glob,
    script_keys, unsupported,
};
use quorate_types::number_with_unit;

use super::{notifications, slowlog};
use crate::call::{Call, Command, Handled};
use crate::encode::Writer;
use crate::info::Sections;
use crate::pending::{ReplyFormat, StatusReply, Work};
use crate::unsupported::{is_among, refusal};

/// About the size of the description of one command or subcommand.
const DESCRIPTION_BYTES: usize = 256;

pub(super) fn count(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    let count = call.commands.len();
    call.reply(|w| w.count(count as u64))
}

pub(super) fn list(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let names = call.commands.iter().map(|command| command.name);
    match args.len() {
        2 => call.reply(|w| w.bulks(names)),
        5 if args.is(2, "FILTERBY") && is_among("aclcat module pattern", args.at(3)) => {
            Err(unsupported("COMMAND LIST FILTERBY", "filter the names in the client"))
        }
        _ => Err(SYNTAX_ERROR.into()),
    }
}

/// `COMMAND` and `COMMAND INFO`.
pub(super) fn describe(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let asked = asked(call, args)?;
    call.reply(|w| {
        w.array(asked.len());
        for found in asked {
            match found {
                Some((command, name)) => write_info(command, &name, w),
                None => w.null(),
            }
        }
    })
}

pub(super) fn docs(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let asked: Vec<_> = asked(call, args)?.into_iter().flatten().collect();
    call.reply(|w| {
        w.map(asked.len());
        for (command, name) in &asked {
            w.bulk(name.as_bytes());
            write_docs(command, w);
        }
    })
}

pub(super) fn get_keys(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if let Some(error) = refusal("", args, 2) {
        return Err(error);
    }
    let command = Command::find(call.commands, args.at(2)).and_then(|command| match command.subcommands {
        [] => Some(command),
        _ if args.len() < 4 => None,
        subcommands => Command::find(subcommands, args.at(3)),
    });
    let (command, arguments) = (command.ok_or("Invalid command specified")?, args.len() - 2);
    if !command.takes(arguments) {
        return Err("Invalid number of arguments specified for command".into());
    }
    match command.keys.movable {
        Some(Movable::Script) => _ = script_keys(&args.skip(2))?,
        Some(movable) if movable.positions(&args.skip(2)).is_none() => {
            return Err("Invalid arguments specified for command".into());
        }
        _ => {}
    }
    let keys: Vec<usize> = command.key_positions(&args.skip(2)).collect();
    if keys.is_empty() {
        return Err("The command has no key arguments".into());
    }
    call.reply(|w| w.bulks(keys.iter().map(|at| args.at(at + 2))))
}

pub(super) fn info(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let sections = Sections::new(args.skip(1).owned(), call.login, &call.context.settings.about);
    let reply = StatusReply::Info(Box::new(sections), Box::default());
    call.start(Work::status(reply))
}

pub(super) fn time(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    // The node may have corrected its clock by those of its peers, so only the fraction is taken from it.
    let first_us = call.context.now.wall_ms * 1_000;
    let us = (call.context.wall_us)().clamp(first_us, first_us + 999);
    call.reply(|w| w.bulks([us / 1_000_000, us % 1_000_000].iter().map(u64::to_string)))
}

/// Applies the settings of the slow log and of notifications, and accepts those that only tune how Redis encodes collections in memory.
/// It accepts any other one only with the value that is in force.
pub(super) fn config_set(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    const ENCODING_LIMITS: &str = "hash-max-listpack-entries hash-max-listpack-value hash-max-ziplist-entries \
        hash-max-ziplist-value list-compress-depth list-max-listpack-size list-max-ziplist-size set-max-intset-entries \
        set-max-listpack-entries set-max-listpack-value zset-max-listpack-entries zset-max-listpack-value \
        zset-max-ziplist-entries zset-max-ziplist-value";
    const SIZE_UNITS: [(&str, u64); 7] = [
        ("b", 1),
        ("k", 1_000),
        ("kb", 1 << 10),
        ("m", 1_000_000),
        ("mb", 1 << 20),
        ("g", 1_000_000_000),
        ("gb", 1 << 30),
    ];
    if !args.len().is_multiple_of(2) {
        return Err(SYNTAX_ERROR.into());
    }
    let is_known = |name| {
        [ENCODING_LIMITS, notifications::SETTING, slowlog::THRESHOLD, slowlog::LEN_MAX]
            .iter()
            .any(|names| is_among(names, name))
    };
    let in_force = settings(call);
    let is_in_force = |at: usize| {
        let given = args.text(at + 1).to_lowercase();
        let given = number_with_unit(&given, &SIZE_UNITS).map_or(given, |bytes| bytes.to_string());
        in_force.iter().any(|(name, value)| args.is(at, name) && *value == given)
    };
    let Some(other) = (2..args.len()).step_by(2).find(|at| !is_known(args.at(*at)) && !is_in_force(*at))
    else {
        let request = notifications::request(call, args)?;
        slowlog::configure(call, args)?;
        return match request {
            Some(request) => call.request_in_order(request, ReplyFormat::Fixed(Reply::OK)),
            None => call.ok(),
        };
    };
    call.effects.counts.refused += 1;
    let advice = match &*args.text(other).to_lowercase() {
        "maxmemory" | "maxmemory-policy" if call.context.settings.about.is_serial => {
            "set both with `kvctl keyspace alter NAME --bytes-max SIZE --evict all`, or start `replica --redis --cache SIZE`"
        }
        "maxmemory" | "maxmemory-policy" => {
            "only a cache evicts keys. Create one with `kvctl keyspace create NAME --cache-bytes-max SIZE`"
        }
        "requirepass" => "set password_file in [resp] of the config file, and send the node SIGHUP",
        _ => "a node takes its settings from its config file. `kvctl config print-default` describes them",
    };
    Err(unsupported(&format!("CONFIG SET {:.64}", args.text(other)), advice))
}

/// The settings that clients and load generators read.
fn settings(call: &Call<'_>) -> [(&'static str, String); 13] {
    let (limits, about) = (&call.context.settings.limits, &call.context.settings.about);
    let (maxmemory, policy) = about.eviction();
    [
        ("appendfsync", about.appendfsync.to_owned()),
        ("appendonly", "yes".to_owned()),
        ("databases", about.databases.len().max(1).to_string()),
        ("maxclients", limits.connections_max.to_string()),
        ("maxmemory", maxmemory),
        ("maxmemory-policy", policy),
        (notifications::SETTING, about.notifications.to_string()),
        ("port", about.port.to_string()),
        ("proto-max-bulk-len", call.context.settings.string_bytes_max().to_string()),
        ("save", String::new()),
        (slowlog::THRESHOLD, call.context.slow_commands.threshold_us().to_string()),
        (slowlog::LEN_MAX, call.context.slow_commands.len_max().to_string()),
        ("timeout", "0".to_owned()),
    ]
}

pub(super) fn config_get(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let settings = settings(call);
    let (mut is_asked, mut steps) = (settings.each_ref().map(|_| false), glob::STEPS_MAX);
    for pattern in (2..args.len()).map(|at| args.at(at).to_ascii_lowercase()) {
        for ((name, _), is_asked) in settings.iter().zip(&mut is_asked) {
            let matches = glob::matches_within(&pattern, name.as_bytes(), &mut steps);
            *is_asked |= matches.ok_or_else(|| refuse(call, PATTERN_TOO_SLOW))?;
        }
    }
    let found: Vec<_> =
        settings.iter().zip(is_asked).filter_map(|(it, is_asked)| is_asked.then_some(it)).collect();
    call.reply(|w| {
        w.map(found.len());
        for (name, value) in found {
            w.field(name, value);
        }
    })
}

/// Counts the hit of a limit, and returns its error.
fn refuse(call: &mut Call<'_>, error: Error) -> Error {
    call.effects.counts.add_limit(error.limit);
    error
}

/// The commands and subcommands that the arguments name, or else all commands, with their full names.
fn asked(call: &mut Call<'_>, args: &Args<'_>) -> Result<Vec<Option<(&'static Command, String)>>, Error> {
    let commands = call.commands;
    if args.len() <= 2 {
        return Ok(commands.iter().map(|command| Some((command, command.full_name(None)))).collect());
    }
    let named = |at| {
        let mut words = args.at(at).splitn(2, |byte| *byte == b'|');
        let command = Command::find(commands, words.next()?)?;
        let Some(sub) = words.next() else { return Some((command, command.full_name(None))) };
        Command::find(command.subcommands, sub).map(|sub| (sub, sub.full_name(Some(command))))
    };
    // A name can be repeated, and its description is a hundred times as long.
    let described = (2..args.len()).filter_map(named).map(|(command, _)| 1 + command.subcommands.len());
    check_reply_size(described.map(|count| count * DESCRIPTION_BYTES))
        .map_err(|error| refuse(call, error))?;
    Ok((2..args.len()).map(named).collect())
}

/// The flags of a command in `COMMAND`.
fn flags(command: &Command) -> Vec<&'static str> {
    let mut flags = match command.access {
        Access::Read => vec!["readonly"],
        Access::Write => vec!["write"],
        Access::None => vec!["loading", "stale"],
    };
    if command.needs == Rights::NONE {
        flags.push("no_auth");
    }
    if command.keys.movable.is_some() {
        flags.push("movablekeys");
    } else if command.keys == Keys::ONE || command.keys == Keys::NONE && !command.has(Flag::FindsKeys) {
        flags.push("fast");
    }
    flags
}

/// Writes the entry of `COMMAND INFO`.
fn write_info(command: &Command, name: &str, w: &mut Writer<'_>) {
    w.array(10);
    w.bulk(name.as_bytes());
    w.integer(i64::from(command.arity));
    let flags = flags(command);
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
