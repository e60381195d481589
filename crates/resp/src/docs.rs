//! Checks that the pages in docs/redis have the tables of all commands, and the default limits.

use std::collections::BTreeMap;
use std::fmt::Write;

use quorate_commands::Group;
use quorate_wire::AnyKeys;

use crate::Limits;
use crate::call::Command;
use crate::handlers::table::COMMANDS;
use crate::limits::{UNAUTHENTICATED_ARGUMENT_BYTES_MAX, UNAUTHENTICATED_ARGUMENTS_MAX};
use crate::subscriptions::{CHANNELS_LISTED_MAX, CHANNELS_MAX, PATTERNS_MAX};
use crate::transaction::TRANSACTION_BYTES_MAX;
use crate::unsupported::{Refused, UNSUPPORTED};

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
/// The commands whose syntax or summary differs from Redis in a way that no other page describes.
const DIFFERENT: [&str; 17] = [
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
    "OBJECT",
    "RESTORE",
    "SCAN",
    "SCRIPT KILL",
    "TOUCH",
    "WAIT",
    "WAITAOF",
];

/// The words with which the pages state the limits that this crate defines.
fn stated_limits() -> Vec<String> {
    let limits = Limits::default();
    let row = |name: &str, default: String| format!("| `{name}` | {default}");
    let per_change = count(&quorate_wire::Command::PER_CHANGE_MAX);
    let (channels, patterns) = (count(&CHANNELS_MAX), count(&PATTERNS_MAX));
    vec![
        row("resp.output_bytes_max", size(limits.output_bytes_max)),
        row("keys_listed_max", size(quorate_commands::KEYS_REPLY_BYTES_MAX)),
        row(
            "transaction_size_max",
            format!("{} keys, {}", count(&AnyKeys::WRITTEN_KEYS_MAX), size(TRANSACTION_BYTES_MAX)),
        ),
        format!(
            "more than {} keys or {} of values",
            count(&AnyKeys::DELETED_KEYS_MAX),
            size(AnyKeys::DELETED_BYTES_MAX)
        ),
        row("change_commands_max", per_change + " |"),
        row("subscriptions_max", format!("{channels} channels, as many sharded ones, {patterns} patterns")),
        row("channels_listed_max", count(&CHANNELS_LISTED_MAX) + " |"),
        row("channel_bytes_max", size(quorate_wire::ChannelRequest::NAME_BYTES_MAX)),
        row("script_bytes_max", size(quorate_commands::SCRIPT_BYTES_MAX)),
        row("script_cache_bytes_max", size(crate::script_cache::CACHE_BYTES_MAX)),
        format!("up to {} keys in a call", count(&quorate_commands::SCAN_COUNT_MAX)),
        format!("An inline command can have {}", size(limits.inline_bytes_max as usize)),
        format!(
            "a command can have {} arguments of {} each",
            count(&UNAUTHENTICATED_ARGUMENTS_MAX),
            size(UNAUTHENTICATED_ARGUMENT_BYTES_MAX as usize)
        ),
    ]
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
fn the_tables_of_commands_are_up_to_date() {
    let page = include_str!("../../../docs/redis/commands.md");
    let own = described(|_, command| command.group == Group::Quorate);
    for table in [commands(), own, unsupported(), described(|name, _| DIFFERENT.contains(&name))] {
        assert!(page.contains(&format!("\n\n{table}\n")), "docs/redis/commands.md should have:\n{table}");
    }
}

#[test]
fn the_pages_state_the_default_limits() {
    let pages = concat!(
        include_str!("../../../docs/redis/errors.md"),
        include_str!("../../../docs/redis/transactions.md")
    );
    for words in stated_limits() {
        assert!(pages.contains(&words), "a page in docs/redis should say: {words}");
    }
}
