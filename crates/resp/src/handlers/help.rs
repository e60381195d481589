//! The subcommand `HELP`, which every command with subcommands has.

use quorate_commands::{Args, Flag};

use super::cluster;
use crate::call::{Call, Command, Handled};

/// The subcommands of a command, in the format of Redis.
pub(super) fn help(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let Some(command) = Command::find(call.commands, args.at(0)) else { return Ok(()) };
    if command.has(Flag::NeedsCluster) {
        cluster::map(call)?;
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
