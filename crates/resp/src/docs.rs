//! Renders docs/redis.md from the template docs/redis.md in this folder, the table of commands, and the default limits.

use std::fmt::Write;
use std::time::Duration;

use quorate_commands::Group;

use crate::Limits;
use crate::call::Command;
use crate::handlers::client::NAME_BYTES_MAX;
use crate::handlers::keyspace::SCAN_COUNT_MAX;
use crate::handlers::table::COMMANDS;
use crate::limits::{UNAUTHENTICATED_ARGUMENT_BYTES_MAX, UNAUTHENTICATED_ARGUMENTS_MAX};
use crate::unsupported::UNSUPPORTED;

const TEMPLATE: &str = include_str!("docs/redis.md");
const HEADINGS: &[(Group, &str)] = &[
    (Group::String, "Strings"),
    (Group::Bitmap, "Bits"),
    (Group::Hash, "Hashes"),
    (Group::Set, "Sets"),
    (Group::SortedSet, "Sorted sets"),
    (Group::List, "Lists"),
    (Group::Generic, "Keys"),
    (Group::Transactions, "Transactions on one key"),
    (Group::Scripting, "Lua"),
    (Group::PubSub, "Channels"),
    (Group::Quorate, "Levels, sessions and receipts"),
    (Group::Connection, "The connection"),
    (Group::Server, "The server"),
];

fn page() -> String {
    let limits = Limits::default();
    let kib = |bytes: usize| format!("{} KiB", bytes >> 10);
    let seconds = |time: Duration| format!("{} s", time.as_secs());
    [
        ("arguments_max", limits.arguments_max.to_string()),
        ("argument_bytes_max", kib(limits.argument_bytes_max as usize)),
        ("command_bytes_max", kib(limits.command_bytes_max as usize)),
        ("inline_bytes_max", kib(limits.inline_bytes_max as usize)),
        ("unauthenticated_arguments_max", UNAUTHENTICATED_ARGUMENTS_MAX.to_string()),
        ("unauthenticated_argument_bytes_max", kib(UNAUTHENTICATED_ARGUMENT_BYTES_MAX as usize)),
        ("pipeline_max", limits.pipeline_max.to_string()),
        ("reads_max", limits.reads_max.to_string()),
        ("output_pause_bytes", kib(limits.output_pause_bytes)),
        ("pipeline_bytes_max", kib(limits.pipeline_bytes_max)),
        ("commands_bytes_max", kib(limits.commands_bytes_max)),
        ("command_timeout", seconds(limits.command_timeout)),
        ("write_timeout", seconds(limits.write_timeout)),
        ("output_bytes_max", kib(limits.output_bytes_max)),
        ("name_bytes_max", format!("{NAME_BYTES_MAX} B")),
        ("scan_count_max", SCAN_COUNT_MAX.to_string()),
        ("keys_listed_max", crate::scan::KEYS_LISTED_MAX.to_string()),
        ("change_commands_max", quorate_wire::Command::PER_CHANGE_MAX.to_string()),
        ("transaction_bytes_max", kib(crate::transaction::TRANSACTION_BYTES_MAX)),
        ("session_keys_max", crate::seen::SESSION_KEYS_MAX.to_string()),
        ("subscriptions_max", crate::subscriptions::CHANNELS_MAX.to_string()),
        ("patterns_max", crate::subscriptions::PATTERNS_MAX.to_string()),
        ("channels_listed_max", crate::subscriptions::CHANNELS_LISTED_MAX.to_string()),
        ("channel_bytes_max", kib(quorate_wire::ChannelRequest::NAME_BYTES_MAX)),
        ("script_bytes_max", kib(crate::handlers::script::SCRIPT_BYTES_MAX)),
        ("script_cache_bytes_max", kib(crate::script_cache::CACHE_BYTES_MAX)),
        ("commands", commands()),
        ("unsupported", unsupported()),
    ]
    .iter()
    .fold(TEMPLATE.to_owned(), |page, (name, text)| page.replace(&format!("{{{{{name}}}}}"), text))
}

fn commands() -> String {
    let mut text = String::new();
    for &(group, heading) in HEADINGS {
        let _ = write!(
            text,
            "\n### {heading}\n\n| command | since | needs | what it does |\n|---|---|---|---|\n"
        );
        for command in COMMANDS.iter().filter(|command| command.group == group) {
            row(command, &mut text);
            command.subcommands.iter().for_each(|sub| row(sub, &mut text));
        }
    }
    text
}

fn row(command: &Command, text: &mut String) {
    let syntax = command.syntax.replace('|', "\\|");
    let _ = writeln!(text, "| `{syntax}` | {} | {} | {} |", command.since, command.needs, command.summary);
}

fn unsupported() -> String {
    let mut text = String::new();
    for (reason, names) in UNSUPPORTED {
        let names: Vec<String> = names.split(' ').map(|name| format!("`{}`", name.to_uppercase())).collect();
        let _ = write!(text, "\n**Not offered: {}.** {}.\n", reason.text(), names.join(", "));
    }
    text
}

#[test]
fn the_page_for_redis_clients_is_up_to_date() {
    let page = page();
    assert_eq!(page, include_str!("../../../docs/redis.md"), "docs/redis.md should be:\n{page}");
}
