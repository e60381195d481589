//! Renders docs/redis.md from the template docs/redis.md in this folder, the table of commands, and the default limits.

use std::collections::BTreeMap;
use std::fmt::Write;

use quorate_commands::Group;

use crate::Limits;
use crate::call::Command;
use crate::handlers::table::COMMANDS;
use crate::limits::{UNAUTHENTICATED_ARGUMENT_BYTES_MAX, UNAUTHENTICATED_ARGUMENTS_MAX};
use crate::unsupported::{Refused, UNSUPPORTED};

const TEMPLATE: &str = include_str!("docs/redis.md");
const HEADINGS: &[(Group, &str)] = &[
    (Group::String, "Strings"),
    (Group::Bitmap, "Bits"),
    (Group::Hash, "Hashes"),
    (Group::Set, "Sets"),
    (Group::SortedSet, "Sorted sets"),
    (Group::List, "Lists"),
    (Group::Stream, "Streams"),
    (Group::HyperLogLog, "HyperLogLogs"),
    (Group::Geo, "Positions"),
    (Group::Generic, "Keys"),
    (Group::Transactions, "Transactions"),
    (Group::Scripting, "Scripts"),
    (Group::PubSub, "Channels"),
    (Group::Quorate, "Quorate"),
    (Group::Connection, "Connection"),
    (Group::Server, "Server"),
];
/// The commands whose syntax or summary differs from Redis in a way that the template does not describe.
const DIFFERENT: [&str; 20] = [
    "BITFIELD_RO",
    "CLIENT NO-EVICT",
    "CLIENT NO-TOUCH",
    "CONFIG GET",
    "CONFIG SET",
    "DBSIZE",
    "DUMP",
    "GETBIT",
    "GETEX",
    "INFO",
    "MGET",
    "MSET",
    "OBJECT",
    "RESTORE",
    "SCAN",
    "SCRIPT KILL",
    "SORT",
    "TOUCH",
    "WAIT",
    "WAITAOF",
];

fn page() -> String {
    let limits = Limits::default();
    [
        ("inline_bytes_max", size(limits.inline_bytes_max as usize)),
        ("unauthenticated_arguments_max", count(&UNAUTHENTICATED_ARGUMENTS_MAX)),
        ("unauthenticated_argument_bytes_max", size(UNAUTHENTICATED_ARGUMENT_BYTES_MAX as usize)),
        ("output_bytes_max", size(limits.output_bytes_max)),
        ("scan_count_max", count(&quorate_commands::SCAN_COUNT_MAX)),
        ("keys_listed_max", count(&crate::scan::KEYS_LISTED_MAX)),
        ("change_commands_max", count(&quorate_wire::Command::PER_CHANGE_MAX)),
        ("transaction_bytes_max", size(crate::transaction::TRANSACTION_BYTES_MAX)),
        ("subscriptions_max", count(&crate::subscriptions::CHANNELS_MAX)),
        ("patterns_max", count(&crate::subscriptions::PATTERNS_MAX)),
        ("channels_listed_max", count(&crate::subscriptions::CHANNELS_LISTED_MAX)),
        ("channel_bytes_max", size(quorate_wire::ChannelRequest::NAME_BYTES_MAX)),
        ("script_bytes_max", size(quorate_commands::SCRIPT_BYTES_MAX)),
        ("script_cache_bytes_max", size(crate::script_cache::CACHE_BYTES_MAX)),
        ("commands", commands()),
        ("own_commands", described(|_, command| command.group == Group::Quorate)),
        ("different_commands", described(|name, _| DIFFERENT.contains(&name))),
        ("unsupported", unsupported()),
    ]
    .iter()
    .fold(TEMPLATE.to_owned(), |page, (name, text)| page.replace(&format!("{{{{{name}}}}}"), text))
}

fn size(bytes: usize) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB"), (0, "B")];
    let (shift, unit) = units.into_iter().find(|(shift, _)| bytes.trailing_zeros() >= *shift).unwrap();
    format!("{} {unit}", bytes >> shift)
}

/// `number` with commas between its thousands.
fn count(number: &impl ToString) -> String {
    let digits = number.to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    groups.join(",")
}

/// All commands and subcommands, with their names as clients type them.
fn named_commands() -> impl Iterator<Item = (String, &'static Command)> {
    COMMANDS.iter().flat_map(|command| {
        let subcommands =
            command.subcommands.iter().map(|sub| (format!("{} {}", command.name, sub.name), sub));
        let all = [(command.name.to_owned(), command)].into_iter().chain(subcommands);
        all.map(|(name, command)| (name.to_uppercase(), command))
    })
}

/// A table of the names of all commands, by group and permission.
fn commands() -> String {
    let mut text = "| group | needs | commands |\n|---|---|---|\n".to_owned();
    for &(group, mut heading) in HEADINGS {
        let mut by_needs: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, command) in named_commands() {
            if command.group == group && !command.syntax.ends_with(" subcommand") {
                by_needs.entry(command.needs.to_string()).or_default().push(format!("`{name}`"));
            }
        }
        for (needs, names) in by_needs {
            let needs = if needs.is_empty() { "nothing" } else { &needs };
            let _ = writeln!(text, "| {} | {needs} | {} |", std::mem::take(&mut heading), names.join(", "));
        }
    }
    text
}

/// A table of the syntax and summary of the chosen commands.
fn described(is_chosen: impl Fn(&str, &Command) -> bool) -> String {
    let mut text = "| command | what it does |\n|---|---|\n".to_owned();
    for (_, command) in named_commands().filter(|(name, command)| is_chosen(name, command)) {
        let _ = writeln!(text, "| `{}` | {} |", command.syntax.replace('|', "\\|"), command.summary);
    }
    text
}

fn unsupported() -> String {
    let mut text = "| commands | reason |\n|---|---|\n".to_owned();
    for Refused { parent, names, why } in UNSUPPORTED {
        let names: Vec<String> = names.split(' ').map(|name| format!("`{}`", name.to_uppercase())).collect();
        let parent =
            if parent.is_empty() { String::new() } else { format!("`{}` with ", parent.to_uppercase()) };
        let _ = writeln!(text, "| {parent}{} | {why} |", names.join(", "));
    }
    text
}

#[test]
fn every_command_that_is_described_as_different_exists() {
    for name in DIFFERENT {
        assert!(named_commands().any(|(known, _)| known == name), "{name}");
    }
}

#[test]
fn the_page_for_redis_clients_is_up_to_date() {
    let page = page();
    assert_eq!(page, include_str!("../../../docs/redis.md"), "docs/redis.md should be:\n{page}");
}
