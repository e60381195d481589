//! Checks the permissions for the commands that native and HTTP clients send, and names their keys in the audit log.

use std::collections::BTreeMap;

use quorate_auth::{Action, Rights, Subject, User};
use quorate_types::{KeyspaceId, Refusal};
use quorate_wire::{Instruction, Program};

use crate::args::Args;
use crate::builtins::Builtin;
use crate::spec::Flag;
use crate::table::find;
use crate::used_keys;

/// The rights that the commands of `program` need, if `user` has them. `authorize` decides on an action, and writes it to the audit log.
#[cold]
pub fn authorize_commands(
    program: &Program,
    keyspace: KeyspaceId,
    user: &User,
    authorize: &dyn Fn(&Action<'_>) -> Result<(), Refusal>,
) -> Result<Rights, Refusal> {
    let unsupported = |what: &str| Refusal::Unsupported { what: what.to_owned() };
    let commands: Option<Vec<_>> = program.instructions.iter().map(name_and_rights).collect();
    let commands = commands.ok_or_else(|| unsupported("an unknown Redis command"))?;
    let mut needs = commands.iter().fold(Rights::LOGIN, |all, (_, needs)| all.with(*needs));
    // As for `EXEC`: the reply to a write, such as `SET` with `GET`, can reveal a value.
    if commands.iter().any(|(name, _)| find(name.as_bytes()).is_some()) {
        needs = needs.with(Rights::READ);
    }
    let verb = commands.last().map_or("multi", |(name, _)| name);
    let authorize =
        |verb, needs, subject| authorize(&Action { verb, needs, keyspace: Some(keyspace), subject });
    let unaudited = user.unaudited_rights(Some(keyspace));
    let keys = audited_keys(program, unaudited);
    // The lines of its keys stand for a request, unless it is denied or needs `operate`.
    if keys.is_empty() || !user.rights(Some(keyspace)).without(Rights::OPERATE).contains(needs) {
        authorize(verb, needs, Subject::None)?;
    }
    if !unaudited.contains(Rights::READ) && used_keys::finder(program).is_some() {
        return Err(unsupported(
            "SORT with a pattern for a user whose reads are audited; use the Redis port",
        ));
    }
    keys.into_iter().try_for_each(|((key, verb), needs)| authorize(verb, needs, Subject::Key(key)))?;
    Ok(needs)
}

/// The keys that get a line in the audit log, each with the name of a command on it and the rights that this uses.
fn audited_keys(program: &Program, unaudited: Rights) -> BTreeMap<(&[u8], &'static str), Rights> {
    let mut keys = BTreeMap::new();
    for instruction in &program.instructions {
        let Some((verb, needs)) = name_and_rights(instruction) else { continue };
        // Every use of `operate` is audited, but a restore has lines for its keys only if the user's writes are.
        let needs = needs.without(Rights::OPERATE);
        if !unaudited.contains(needs) {
            keys.extend(used_keys::named(instruction).into_iter().map(|(key, _)| ((key, verb), needs)));
        }
    }
    keys
}

fn name_and_rights(instruction: &Instruction) -> Option<(&'static str, Rights)> {
    let Instruction::Command(buffer, spans) = instruction else { return None };
    let args = Args::new(buffer, 0, spans);
    Builtin::find(args.at(0))
        .filter(|row| row.has(Flag::FromTools))
        .map(|row| (row.name, row.needs))
        .or_else(|| find(args.at(0)).map(|row| (row.name, row.needs)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Access, COMMANDS, instruction};

    #[test]
    fn a_command_needs_the_rights_of_its_row_and_an_unknown_one_is_refused() {
        let needs = |line: &str| name_and_rights(&instruction(line.split(' '))).map(|(_, needs)| needs);
        assert_eq!(needs("KV.LOAD k v 0"), Some(Rights::WRITE.with(Rights::OPERATE)));
        assert_eq!(needs("lrange k 0 1"), Some(Rights::READ));
        assert_eq!([needs("PUBLISH c m"), needs("EVAL s 0"), needs("FLUSHDB")], [None; 3]);
        for row in COMMANDS.iter() {
            assert!(
                row.subcommands.is_empty(),
                "the rights of the subcommands of {} are not checked",
                row.name
            );
            assert!(row.access != Access::Write || row.needs.contains(Rights::WRITE), "{}", row.name);
        }
    }
}
